//! Who a call comes from, and whose data the caller may see.

use holdfast_ledger::credential::{CredentialRow, Holder, KeyOptions, SecretHash};
use holdfast_ledger::ids::{ActorName, TenantId, UserId};
use holdfast_ledger::plan::LabelSource;
use holdfast_ledger::rules::NEIGHBOURS;
use holdfast_ledger::{Book, Labels};
use holdfast_proto::access::Role;
use holdfast_proto::{ErrorReason, Failure};
use holdfast_tls::Peer;

/// A caller that has proved its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api) struct Caller {
    pub(super) role: Role,
    /// The name of its credential or certificate.
    pub(super) name: ActorName,
    /// The only tenant that it may call for, and perhaps the only user. `None`: all.
    pub(super) subject: Option<(TenantId, Option<UserId>)>,
    /// Whether its key is for forwarded requests only.
    pub(super) forward_only: bool,
    /// The secret that proved the role. `None`: a certificate did.
    pub(super) secret: Option<SecretHash>,
}

/// Why a claim proves no role.
#[derive(Debug)]
pub(super) enum Unproven {
    /// The request has neither a credential nor a certificate.
    Nothing,
    /// The credential is not known.
    Unknown,
    /// The credential has expired.
    Expired,
    /// The certificate is not one for this cluster.
    Certificate(String),
}

impl Caller {
    /// The caller with this credential. `None` if the ledger could not record its name, which never happens: both names have one syntax.
    pub(super) fn of_credential(row: &CredentialRow) -> Option<Caller> {
        let holder = &row.credential.holder;
        let subject = match holder {
            Holder::Tenant { tenant, user } => Some((tenant.clone(), user.clone())),
            Holder::Operator | Holder::Gateway | Holder::Observer | Holder::Admin => None,
        };
        Some(Caller {
            role: holder.into(),
            name: ActorName::new(row.id.as_str()).ok()?,
            subject,
            forward_only: row.options.forward_only,
            secret: Some(row.credential.secret_hash),
        })
    }

    pub(super) fn of_certificate(peer: &Peer, cluster_id: &str) -> Result<Caller, Unproven> {
        let Peer { cluster, role, name } = peer;
        let wrong = |why: String| Unproven::Certificate(format!("the client certificate {why}"));
        if cluster != cluster_id {
            return Err(wrong(format!(
                "is for cluster {cluster:?}, and this member belongs to {cluster_id:?}"
            )));
        }
        let role = match role {
            holdfast_tls::Role::Node => Role::Node,
            holdfast_tls::Role::Gateway => Role::Gateway,
            holdfast_tls::Role::Caller => Role::Caller,
            holdfast_tls::Role::Observer => Role::Observer,
            holdfast_tls::Role::Operator => Role::Operator,
            holdfast_tls::Role::Admin => Role::Admin,
        };
        // The certificate of a caller has the name of its tenant.
        let subject = match role {
            Role::Caller => {
                let tenant = name.parse::<TenantId>();
                Some((tenant.map_err(|error| wrong(format!("names a tenant that {error}")))?, None))
            }
            _ => None,
        };
        let actor = match role {
            // The ledger records no name for what callers do, and a tenant's name may have any characters.
            Role::Caller => ActorName::new(name).or_else(|_| ActorName::new(role.as_str())),
            _ => ActorName::new(name),
        };
        let name = actor.map_err(|error| wrong(format!("has a name that {error}")))?;
        Ok(Caller { role, name, subject, forward_only: false, secret: None })
    }

    /// The tenant whose shares the caller uses. `None` for the platform's own callers.
    pub(in crate::api) fn tenant(&self) -> Option<&TenantId> {
        self.subject.as_ref().map(|(tenant, _)| tenant)
    }

    /// Whether the caller may see and change what belongs to this subject.
    pub(in crate::api) fn may_see(&self, tenant: &TenantId, user: Option<&UserId>) -> bool {
        match &self.subject {
            None => true,
            Some((own, own_user)) => own == tenant && (own_user.is_none() || own_user.as_ref() == user),
        }
    }

    /// Refuses a request for a tenant or a user that is not the caller's. The answer does not depend on whether they exist.
    pub(in crate::api) fn check_subject(
        &self,
        tenant: &TenantId,
        user: Option<&UserId>,
    ) -> Result<(), Failure> {
        match &self.subject {
            Some((own, _)) if own != tenant => {
                Err(Failure::new(ErrorReason::Denied, "the credential is of another tenant"))
            }
            Some(_) if !self.may_see(tenant, user) => {
                let message = "the credential belongs to a single user; the request must name this user";
                Err(Failure::new(ErrorReason::Denied, message))
            }
            _ => Ok(()),
        }
    }

    /// As [`Caller::check_subject`], for reads of quotas: a user may also see what its tenant has left.
    pub(in crate::api) fn check_quota(
        &self,
        tenant: &TenantId,
        user: Option<&UserId>,
    ) -> Result<(), Failure> {
        match &self.subject {
            Some((own, _)) if own == tenant && user.is_none() => Ok(()),
            _ => self.check_subject(tenant, user),
        }
    }

    /// The tenant and the user that the caller is limited to.
    pub(in crate::api) fn subject(&self) -> Option<&(TenantId, Option<UserId>)> {
        self.subject.as_ref()
    }

    /// The labels of a tenant's key, as they are now. None if a certificate proved the role.
    pub(super) fn own_labels(&self, book: &Book) -> Labels {
        let counts = self.subject.is_some() && book.rules_version() >= NEIGHBOURS;
        // An open stream may outlast its secret by a moment, so this goes by the name.
        let id = self.secret.filter(|_| counts).and_then(|_| self.name.as_str().parse().ok());
        let labels = |id| {
            book.credential(&id)
                .map_or(KeyOptions::default().labels_of(&id), |row| row.options.labels_of(&id))
        };
        id.map_or(Labels::NONE, labels)
    }

    /// The labels whose quotas a caller gets if it asks for these. A tenant's key sees no other key or project than its own.
    pub(in crate::api) fn labels_to_read(&self, asked: &Labels, book: &Book) -> Result<Labels, Failure> {
        let own = self.own_labels(book);
        let is_credentials = |name: &str| {
            book.plan().and_then(|published| published.plan.source_of(name)) == Some(LabelSource::Credential)
        };
        match self.subject.is_none() || own.contains(&asked.filter(is_credentials)) {
            true => Ok(asked.joined(&own)),
            false => Err(Failure::new(ErrorReason::Denied, "the labels are those of another credential")),
        }
    }

    /// Refuses a tenant's caller access to data that all tenants share.
    pub(in crate::api) fn check_global(&self) -> Result<(), Failure> {
        match self.subject {
            None => Ok(()),
            Some(_) => Err(Failure::new(
                ErrorReason::Denied,
                "the credential belongs to one tenant, but this request concerns all tenants",
            )),
        }
    }
}

impl From<Unproven> for Failure {
    fn from(unproven: Unproven) -> Self {
        let message = match unproven {
            Unproven::Nothing => {
                "this member needs a credential (`authorization: Bearer …`; --token or HOLDFAST_TOKEN) or a client certificate"
                    .to_owned()
            }
            Unproven::Unknown => {
                "the credential is not valid: it does not exist, or was removed or replaced".to_owned()
            }
            Unproven::Expired => "the credential has expired; ask for a new one".to_owned(),
            Unproven::Certificate(why) => why,
        };
        Failure::new(ErrorReason::Unauthenticated, message)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_certificate_has_its_role_only_in_its_cluster() {
        let peer = |role, name: &str| Peer { cluster: "prod".into(), role, name: name.into() };
        let admin = Caller::of_certificate(&peer(holdfast_tls::Role::Admin, "kim"), "prod").unwrap();
        assert_eq!((admin.role, admin.name.as_str(), &admin.subject), (Role::Admin, "kim", &None));
        assert!(Caller::of_certificate(&peer(holdfast_tls::Role::Admin, "kim"), "test").is_err());
        // Events could not name this caller.
        assert!(Caller::of_certificate(&peer(holdfast_tls::Role::Operator, "auth0|5f"), "prod").is_err());
        let tenant = Caller::of_certificate(&peer(holdfast_tls::Role::Caller, "auth0|5f"), "prod").unwrap();
        let (own, other) = ("auth0|5f".parse().unwrap(), "acme".parse().unwrap());
        assert!(tenant.may_see(&own, None) && !tenant.may_see(&other, None));
        assert_eq!(tenant.check_subject(&other, None).unwrap_err().reason, ErrorReason::Denied);
    }

    #[test]
    fn a_credential_of_a_user_is_for_this_user_only() {
        let user = |name: &str| name.parse::<UserId>().unwrap();
        let tenant: TenantId = "acme".parse().unwrap();
        let subject = Some((tenant.clone(), Some(user("ada"))));
        let name = "k1".parse().unwrap();
        let caller = Caller { role: Role::Caller, name, subject, forward_only: false, secret: None };
        assert!(caller.check_subject(&tenant, Some(&user("ada"))).is_ok());
        assert!(caller.check_subject(&tenant, Some(&user("bob"))).is_err());
        assert!(caller.check_subject(&tenant, None).is_err());
    }
}
