//! Identifies a visitor: the holder of an API key or a certificate, or a person with a token of the identity provider.
//!
//! One person can have a platform role (operator or observer), be a tenant member, and be a lead.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use holdfast_client::{Client, Labels};
use holdfast_oidc::{Person, TokenError, user_of_session};
use holdfast_proto::access::{May, Rights, Role};
use holdfast_proto::ledger::ids::{TenantId, UserId};
use holdfast_tls::Peer;

use super::{Caller, Credentials, Identity, Kinship};
use crate::answer::ErrorAnswer;

/// Somebody who has proved who they are. It has no `Debug`, since it holds the secret.
pub(crate) struct Visitor {
    /// What a token says. `None`: the visitor has no token.
    pub(crate) person: Option<Arc<Person>>,
    /// The visitor as an operator, an observer or a gateway.
    platform_caller: Option<Arc<Caller>>,
    /// The visitor as a tenant, or a user of one.
    tenant_caller: Option<Arc<Caller>>,
    proof: Proof,
}

enum Proof {
    Secret(String),
    /// A certificate, or the headers of dev mode. The ledger can see neither.
    Local,
    /// The operator of dev mode, who sends nothing.
    None,
}

impl Credentials {
    /// The visitor of a request. `peer`: the identity in the client certificate of the connection.
    pub(crate) async fn visitor(
        &self,
        headers: &HeaderMap,
        peer: Option<&Peer>,
    ) -> Result<Visitor, ErrorAnswer> {
        if let Some(secret) = self.secret(headers) {
            return self.visitor_by_headers(secret, headers).await;
        }
        let caller = self.caller(headers, peer).await?;
        let proof = if self.dev_identity && caller.tenant().is_none() { Proof::None } else { Proof::Local };
        Ok(Visitor::from_caller(caller, proof))
    }

    /// The holder of a request's secret. If that is a token which is refused, a key beside it counts: some apps add a token of their own.
    pub(super) async fn visitor_by_headers(
        &self,
        secret: &str,
        headers: &HeaderMap,
    ) -> Result<Visitor, ErrorAnswer> {
        let key = super::secrets(headers).find(|other| other.starts_with(super::KEY_PREFIX));
        match self.verifier_of(secret).zip(key) {
            Some((verifier, key)) if verifier.verify(secret).await.is_err() => {
                self.visitor_by_secret(key).await
            }
            _ => self.visitor_by_secret(secret).await,
        }
    }

    /// The holder of a token that was verified before. The ledger cannot check this visitor.
    pub(super) async fn visitor_by_verified_token(
        &self,
        person: Arc<Person>,
    ) -> Result<Visitor, ErrorAnswer> {
        Ok(Visitor::from_person(self.apply_person_record(person).await?, Proof::Local))
    }

    /// The holder of a key, a token or a session.
    pub(crate) async fn visitor_by_secret(&self, secret: &str) -> Result<Visitor, ErrorAnswer> {
        let proof = Proof::Secret(secret.to_owned());
        let person =
            match (self.verifier_of(secret), user_of_session(secret).filter(|_| self.tokens.is_some())) {
                (Some(verifier), _) => {
                    self.apply_person_record(verifier.verify(secret).await.map_err(refusal)?).await?
                }
                (None, Some(user)) => self.identify_by_session(user, secret).await?,
                (None, None) => {
                    return Ok(Visitor::from_caller(self.identify_by_secret(secret).await?, proof));
                }
            };
        Ok(Visitor::from_person(person, proof))
    }
}

pub(super) fn refusal(error: TokenError) -> ErrorAnswer {
    let detail = error.to_string();
    match error {
        TokenError::NoKeys => {
            ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "identity_provider_unavailable", detail)
        }
        _ => ErrorAnswer::unauthenticated(&detail),
    }
}

impl Visitor {
    fn from_caller(caller: Arc<Caller>, proof: Proof) -> Visitor {
        let (tenant_caller, platform_caller) =
            if caller.tenant().is_some() { (Some(caller), None) } else { (None, Some(caller)) };
        Visitor { person: None, platform_caller, tenant_caller, proof }
    }

    fn from_person(person: Arc<Person>, proof: Proof) -> Visitor {
        let platform_caller = person.role.map(|role| {
            if role.includes(Role::Operator) {
                Caller::Operator(person.name.clone())
            } else {
                Caller::Observer(person.name.clone())
            }
        });
        let tenant_caller = person.tenant.clone().map(|tenant| Caller::Tenant {
            tenant,
            user: Some(person.user.clone()),
            forward_only: true,
            names_users: false,
            kinship: Kinship::None,
            labels: person.labels_as_key(),
            is_frozen: person.is_frozen,
        });
        Visitor {
            platform_caller: platform_caller.map(Arc::new),
            tenant_caller: tenant_caller.map(Arc::new),
            person: Some(person),
            proof,
        }
    }

    /// Who pays for a forwarded request.
    pub(super) fn into_payer(self) -> Result<Identity, ErrorAnswer> {
        let detail = "the token gives no tenant (oidc.rules), so nobody could pay for this request";
        let caller =
            self.tenant_caller.ok_or_else(|| ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail))?;
        Ok(Identity { caller, token: self.person })
    }

    /// The visitor in their platform role if the route admits that role, else as a member of their tenant.
    pub(crate) fn caller_for(&self, may: May) -> Option<Arc<Caller>> {
        self.platform_caller
            .clone()
            .filter(|caller| may.admits(caller.role()))
            .or_else(|| self.tenant_caller.clone())
    }

    fn caller(&self) -> Option<&Caller> {
        self.platform_caller.as_deref().or(self.tenant_caller.as_deref())
    }

    /// The role of the credential; an admin counts as an operator. `None`: a person who is only a member or a lead.
    pub(crate) fn role(&self) -> Option<Role> {
        self.caller().map(Caller::role).filter(|role| self.person.is_none() || *role != Role::Caller)
    }

    /// What the table of access asks for.
    pub(crate) fn rights(&self) -> Rights {
        let is_parent =
            matches!(self.tenant_caller.as_deref(), Some(Caller::Tenant { kinship: Kinship::Parent, .. }));
        Rights {
            role: self.role(),
            is_parent,
            ..self.person.as_deref().map(Person::rights).unwrap_or_default()
        }
    }

    /// The name of the highest right.
    pub(crate) fn role_name(&self) -> &'static str {
        self.rights().as_str()
    }

    /// The name under which events record the visitor: that of the person, else of the credential, else of the tenant.
    pub(crate) fn name(&self) -> &str {
        let of_person = self.person.as_ref().map(|person| person.name.as_str());
        of_person
            .or_else(|| self.caller()?.name())
            .or(self.tenant().map(TenantId::as_str))
            .unwrap_or_default()
    }

    /// The tenant that the visitor belongs to.
    pub(crate) fn tenant(&self) -> Option<&TenantId> {
        self.tenant_caller.as_deref()?.tenant()
    }

    /// Whether an operator has frozen the visitor's person.
    pub(crate) fn is_frozen(&self) -> bool {
        matches!(self.tenant_caller.as_deref(), Some(Caller::Tenant { is_frozen: true, .. }))
    }

    /// The user within that tenant.
    pub(crate) fn user(&self) -> Option<&UserId> {
        match self.tenant_caller.as_deref()? {
            Caller::Tenant { user, .. } => user.as_ref(),
            _ => None,
        }
    }

    /// The labels of the visitor's requests, `key` included.
    pub(crate) fn labels(&self) -> &Labels {
        match self.tenant_caller.as_deref() {
            Some(Caller::Tenant { labels, .. }) => labels,
            _ => Labels::none(),
        }
    }

    /// A client that has the visitor's rights and no others: the ledger checks the visitor's credential, and records its name.
    /// `gateway_client`: the gateway's client.
    pub(crate) fn client(&self, gateway_client: &Client) -> Result<Client, ErrorAnswer> {
        match &self.proof {
            Proof::Secret(secret) => gateway_client
                .on_behalf(secret)
                .map_err(|error| ErrorAnswer::unauthenticated(&error.to_string())),
            Proof::None => Ok(gateway_client.clone()),
            Proof::Local => Err(ErrorAnswer::unauthenticated(
                "the ledger checks this call itself, and cannot see your certificate or X-Tenant; send a key or a token",
            )),
        }
    }
}
