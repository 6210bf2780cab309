//! The caller of a request, with its role and the tenants that it may see. A caller proves who it is with an API key, a
//! certificate, an SSO token or a session.

use std::sync::Arc;

use holdfast_ledger::credential::{CredentialRow, Holder, KeyOptions, SecretHash};
use holdfast_ledger::ids::{ActorName, TenantId};
use holdfast_ledger::{Book, Labels};
use holdfast_oidc::Person;
use holdfast_proto::access::{Rights, Role, Rule};
use holdfast_proto::spelling::Spelling;
use holdfast_proto::{ErrorReason, Failure};
use holdfast_tls::Peer;

use super::reach::Scope;
use super::records::labels_of_key;

/// A caller that has proved its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api) struct Caller {
    pub(super) role: Role,
    /// The name of its credential or certificate.
    pub(super) name: ActorName,
    /// What it is limited to.
    pub(super) scope: Scope,
    /// Whether its key is for forwarded requests only.
    pub(super) forward_only: bool,
    /// Whether its key makes child keys.
    pub(super) is_parent: bool,
    /// For a child key: the label that has its name.
    pub(super) child_label: Option<String>,
    /// Whether the key belongs to a frozen person. Such a caller can end its reservations, but cannot begin new work.
    pub(super) is_frozen: bool,
    /// The secret that proved the role. `None`: a certificate or a token did.
    pub(super) secret: Option<SecretHash>,
    /// What its token says.
    pub(super) person: Option<Arc<Person>>,
    /// The secret of the person's session. `None`: the person has sent a token.
    pub(super) session: Option<SecretHash>,
    /// Whether user names are converted to lower case. A key that is older than this setting may still have capital
    /// letters.
    pub(super) spelling: Spelling,
}

/// Why the caller of a request could not be authenticated.
#[derive(Debug)]
pub(super) enum AuthenticationError {
    /// The request has neither a credential nor a certificate.
    NoCredential,
    /// The credential is not known.
    Unknown,
    /// The credential has expired.
    Expired,
    /// Why the certificate or the token does not count here.
    Refused(String),
}

impl Caller {
    /// The caller with this credential. `None` if the ledger could not record its name, which never happens: both names have one syntax.
    pub(super) fn from_credential(row: &CredentialRow, spelling: Spelling) -> Option<Caller> {
        let holder = &row.credential.holder;
        let scope = match holder {
            Holder::Tenant { tenant, user } => Scope::Tenant(tenant.clone(), spelling.optional(user.clone())),
            Holder::Operator | Holder::Gateway | Holder::Observer | Holder::Admin => Scope::All,
        };
        Some(Caller {
            role: holder.into(),
            name: ActorName::new(row.id.as_str()).ok()?,
            scope,
            forward_only: row.options.forward_only,
            is_parent: row.options.makes_keys.is_some(),
            child_label: row.find_child_label().map(str::to_owned),
            is_frozen: false,
            secret: Some(row.credential.secret_hash),
            person: None,
            session: None,
            spelling,
        })
    }

    pub(super) fn from_certificate(peer: &Peer, cluster_id: &str) -> Result<Caller, AuthenticationError> {
        let Peer { cluster, role, name } = peer;
        let refusal = |why: String| AuthenticationError::Refused(format!("the client certificate {why}"));
        if cluster != cluster_id {
            return Err(refusal(format!(
                "is for cluster {cluster:?}, and this node belongs to {cluster_id:?}"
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
        let scope = match role {
            Role::Caller => {
                let tenant = name.parse::<TenantId>();
                Scope::Tenant(tenant.map_err(|error| refusal(format!("names a tenant that {error}")))?, None)
            }
            _ => Scope::All,
        };
        let actor = match role {
            // The ledger records no name for what callers do, and a tenant's name may have any characters.
            Role::Caller => ActorName::new(name).or_else(|_| ActorName::new(role.as_str())),
            _ => ActorName::new(name),
        };
        let name = actor.map_err(|error| refusal(format!("has a name that {error}")))?;
        Ok(Caller {
            role,
            name,
            scope,
            forward_only: false,
            is_parent: false,
            child_label: None,
            is_frozen: false,
            secret: None,
            person: None,
            session: None,
            spelling: Spelling::AsGiven,
        })
    }

    /// The holder of a token, for one call. A person without a role that the call accepts acts as a tenant member or a
    /// lead.
    pub(super) fn from_person(
        person: Arc<Person>,
        rule: Option<Rule>,
        spelling: Spelling,
    ) -> Result<Caller, AuthenticationError> {
        let (role, scope) = match person.role.filter(|role| rule.is_none_or(|rule| rule.may.admits(*role))) {
            Some(role) => (role, Scope::All),
            None => {
                // The lead of a group may belong to no tenant. Then the person's name serves as the tenant for counting
                // shares.
                let share = person.tenant.clone().map_or_else(|| TenantId::new(person.name.as_str()), Ok);
                let share = share.map_err(|error| {
                    AuthenticationError::Refused(format!("the name in the token {error}"))
                })?;
                (Role::Caller, Scope::Person(Arc::clone(&person), share))
            }
        };
        Ok(Caller {
            role,
            name: person.name.clone(),
            scope,
            forward_only: false,
            is_parent: false,
            child_label: None,
            is_frozen: false,
            secret: None,
            person: Some(person),
            session: None,
            spelling,
        })
    }

    /// Whether the caller may do all that an admin may.
    pub(in crate::api) fn is_admin(&self) -> bool {
        self.role == Role::Admin
    }

    /// The rights that are compared with the access rule of a call.
    pub(super) fn rights(&self) -> Rights {
        self.person
            .as_deref()
            .map_or(Rights { is_parent: self.is_parent, ..self.role.into() }, Person::rights)
    }

    /// The tenant whose shares the caller uses. `None` for the platform's own callers.
    pub(in crate::api) fn tenant(&self) -> Option<&TenantId> {
        match &self.scope {
            Scope::All => None,
            Scope::Tenant(tenant, _) | Scope::Person(_, tenant) => Some(tenant),
        }
    }

    /// The labels of a tenant's key, as they are now. None if a certificate proved the role.
    pub(super) fn own_labels(&self, book: &Book) -> Labels {
        // An open stream may live a moment longer than its secret, so the key is looked up by its name.
        let id = if self.tenant().is_some() && self.secret.is_some() {
            self.name.as_str().parse().ok()
        } else {
            None
        };
        let labels = |id| match book.credential(&id) {
            Some(row) => {
                KeyOptions { labels: labels_of_key(book, row, self.spelling), ..row.options.clone() }
                    .labels_of(&id)
            }
            None => KeyOptions::default().labels_of(&id),
        };
        id.map_or(Labels::NONE, labels)
    }
}

impl From<AuthenticationError> for Failure {
    fn from(unproven: AuthenticationError) -> Self {
        let message = match unproven {
            AuthenticationError::NoCredential => {
                "this node needs a credential (`authorization: Bearer …`; HOLDFAST_TOKEN) or a client certificate"
                    .to_owned()
            }
            AuthenticationError::Unknown => {
                "the credential is not valid: it does not exist, or was removed or replaced".to_owned()
            }
            AuthenticationError::Expired => "the credential has expired; ask for a new one".to_owned(),
            AuthenticationError::Refused(why) => why,
        };
        Failure::new(ErrorReason::Unauthenticated, message)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::ids::UserId;

    use super::*;

    #[test]
    fn a_certificate_has_its_role_only_in_its_cluster() {
        let peer = |role, name: &str| Peer { cluster: "prod".into(), role, name: name.into() };
        let admin = Caller::from_certificate(&peer(holdfast_tls::Role::Admin, "kim"), "prod").unwrap();
        assert_eq!((admin.role, admin.name.as_str(), &admin.scope), (Role::Admin, "kim", &Scope::All));
        assert!(Caller::from_certificate(&peer(holdfast_tls::Role::Admin, "kim"), "test").is_err());
        // Events could not name this caller.
        assert!(Caller::from_certificate(&peer(holdfast_tls::Role::Operator, "auth0|5f"), "prod").is_err());
        let tenant = Caller::from_certificate(&peer(holdfast_tls::Role::Caller, "auth0|5f"), "prod").unwrap();
        let (own, other) = ("auth0|5f".parse().unwrap(), "acme".parse().unwrap());
        let book = Book::new();
        let tenant = tenant.permissions(&book);
        assert!(tenant.sees(&own, None) && !tenant.sees(&other, None));
        assert_eq!(tenant.check_subject(&other, None).unwrap_err().reason, ErrorReason::Denied);
    }

    #[test]
    fn a_credential_of_a_user_is_for_this_user_only() {
        let user = |name: &str| name.parse::<UserId>().unwrap();
        let tenant: TenantId = "acme".parse().unwrap();
        let scope = Scope::Tenant(tenant.clone(), Some(user("ada")));
        let name = "k1".parse().unwrap();
        let caller = Caller {
            role: Role::Caller,
            name,
            scope,
            forward_only: false,
            is_parent: false,
            child_label: None,
            is_frozen: false,
            secret: None,
            person: None,
            session: None,
            spelling: Spelling::AsGiven,
        };
        let book = Book::new();
        let caller = caller.permissions(&book);
        assert!(caller.check_subject(&tenant, Some(&user("ada"))).is_ok());
        assert!(caller.check_subject(&tenant, Some(&user("bob"))).is_err());
        assert!(caller.check_subject(&tenant, None).is_err());
    }
}
