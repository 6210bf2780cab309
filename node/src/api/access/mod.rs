//! Authenticates callers on the client port and the HTTP port, and checks their roles. `holdfast_proto::access` has the
//! table of calls, routes and roles. Access is *closed* if calls need a role, and *open* if they do not.
//!
//! A *claim* is what a request presents as its identity, before any check.
//!
//! [`GuardedService`](super::guard::GuardedService) asks [`Context::admit`] before it calls a service, and the HTTP
//! port asks [`Context::admit_http`]. So no service can forget the check. The restriction of a caller to its own tenant
//! is checked for each command ([`commands`], [`people`]) and each read ([`Permissions`]).
//!
//! A call with a token of the identity provider, or with the metadata `holdfast-strict`, is checked also if access is open.
//!
//! A member checks credentials against its applied state. So the expiry, rotation or removal of a credential takes effect as soon
//! as the member has applied it. This includes open streams ([`lasting`]).

mod attempts;
mod caller;
mod children;
mod commands;
mod expired;
mod lasting;
mod leads;
mod own_keys;
mod people;
mod reach;
pub(super) mod records;
mod shares;
mod spelling;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_ledger::Command;
use holdfast_ledger::command::Sender;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{ActorName, TenantId, UserId};
use holdfast_oidc::{Person, TokenError, Verifier, is_token, user_of_session};
use holdfast_proto::access::{May, Role, Rule, STRICT_METADATA, of_node_route, rule_of_rpc};
use holdfast_proto::spelling::Spelling;
use holdfast_proto::{ErrorReason, Failure, FieldError};
use holdfast_tls::Peer;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use self::attempts::RefusedCalls;
use self::caller::AuthenticationError;
pub(super) use self::caller::Caller;
pub(super) use self::commands::{OriginalId, REPORTS};
use self::expired::Expiries;
pub(super) use self::lasting::AuthorizedBody;
pub(super) use self::own_keys::foreign_key_failure;
use self::people::ChangeTurns;
pub(super) use self::reach::Permissions;
use self::reach::Scope;
pub(crate) use self::shares::Shares;
use super::{Context, deadline, failures};
use crate::config::{AccessMode, AccessPolicy};
use crate::limits::{CREDENTIAL_CHECK, CREDENTIAL_WAIT};
use crate::metrics::Metrics;
use crate::raft::ReadError;

/// The name under which the ledger records what was done with the secret of `access.admin_hash`.
const FIRST_ADMIN: &str = "first-admin";

/// The header with the credential of a gRPC call.
const METADATA: &str = "authorization";

/// The settings of access, and the refused calls.
pub(crate) struct Access {
    /// Whether calls need a role.
    pub(crate) is_closed: bool,
    /// The secret of `access.admin_hash`, with its name.
    first_admin: Option<(SecretHash, ActorName)>,
    /// `None`: the configuration names no identity provider.
    pub(crate) tokens: Option<Arc<Verifier>>,
    pub(super) spelling: Spelling,
    turns: ChangeTurns,
    attempts: RefusedCalls,
    expiries: Expiries,
}

/// What a request says about its caller.
pub(crate) struct Claim {
    /// The header `Authorization`.
    authorization: Option<HeaderValue>,
    /// The hash of the secret in it.
    secret: Option<SecretHash>,
    /// The secret itself, if it has the form of a token.
    token: Option<String>,
    /// The user that the secret names, if it has the form of a session's.
    session: Option<UserId>,
    /// Whether the call asks to be checked as if access were closed.
    is_strict: bool,
    /// The holder of the connection's certificate.
    peer: Option<Peer>,
    source: IpAddr,
}

/// A call that may be served. Handlers find it among the extensions of the request.
#[derive(Clone, Default)]
pub(super) struct AdmittedCall {
    /// `None`: access is open, or the call is for everybody.
    pub(super) caller: Option<Arc<Caller>>,
    /// Whether the member would refuse the call if access were closed.
    pub(super) lacks_role: bool,
    /// The tenant, if the call has the key or the certificate of one. Also set if access is open.
    pub(super) tenant: Option<TenantId>,
}

impl AdmittedCall {
    /// The sender to record for a command. A caller that belongs to a tenant is always recorded as that tenant,
    /// whatever the request says.
    pub(super) fn sender(&self, claimed: Option<Sender>) -> Option<Sender> {
        self.tenant.clone().map(Sender::Caller).or(claimed)
    }

    /// Refuses `other_names`, `rate_tokens` and `next_attempt` from all but gateways and operators. Another name can select an
    /// earlier route, with milder terms and without the freezes of the model's own route. A small `rate_tokens` would pass the
    /// rates, and `next_attempt` would block a quota. A tenant's key is refused also if access is open.
    pub(super) fn check_options(&self, command: &Command) -> Result<(), FieldError> {
        let field = if !command.other_names().is_empty() {
            "other_names"
        } else if command.rate_tokens().is_some() {
            "rate_tokens"
        } else if command.options().next_attempt.is_some() {
            "next_attempt"
        } else {
            return Ok(());
        };
        let has_role = self.caller.as_ref().is_none_or(|caller| caller.role.includes(Role::Gateway));
        if has_role && self.tenant.is_none() {
            return Ok(());
        }
        Err(FieldError::new(field, "can be sent only by gateways and operators"))
    }
}

/// A call that is being served.
#[derive(Clone)]
pub(super) struct CurrentCall {
    /// `None`: access is open, or the call is for everybody.
    caller: Option<Arc<Caller>>,
    claim: Arc<Claim>,
}

tokio::task_local! {
    static SERVED: CurrentCall;
}

impl Access {
    pub(crate) fn new(policy: &AccessPolicy, tokens: Option<Arc<Verifier>>, metrics: &Metrics) -> Self {
        let is_closed = policy.mode == AccessMode::Closed;
        metrics.access_open.set((!is_closed).into());
        metrics.lower_case_users.set(policy.lower_case_users.into());
        // The configuration was checked, so the hash is right.
        let first_admin = policy.admin_hash().ok().flatten().zip(ActorName::new(FIRST_ADMIN).ok());
        Access {
            is_closed,
            first_admin,
            tokens,
            spelling: policy.spelling(),
            turns: ChangeTurns::default(),
            attempts: RefusedCalls::new(),
            expiries: Expiries::default(),
        }
    }
}

impl Claim {
    /// `takes_basic`: also reads the secret as the password of `Basic`, as browsers send it. Use it only for requests that change
    /// nothing, because a browser also sends the password with cross-site requests.
    pub(crate) fn new(
        headers: &HeaderMap,
        peer: Option<&Peer>,
        source: Option<IpAddr>,
        takes_basic: bool,
    ) -> Claim {
        let authorization = headers.get(AUTHORIZATION).cloned();
        let secret = authorization.as_ref().and_then(|value| parse_secret(value.to_str().ok()?, takes_basic));
        Claim {
            secret: secret.as_deref().map(SecretHash::of),
            session: secret.as_deref().and_then(user_of_session),
            token: secret.filter(|secret| is_token(secret)),
            is_strict: headers.contains_key(STRICT_METADATA),
            authorization,
            peer: peer.cloned(),
            source: source.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        }
    }
}

fn parse_secret(authorization: &str, takes_basic: bool) -> Option<String> {
    let (scheme, text) = authorization.split_once(' ')?;
    let text = text.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(text.to_owned());
    }
    if !takes_basic || !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(text).ok()?).ok()?;
    pair.split_once(':').map(|(_, password)| password.to_owned())
}

impl Context {
    /// Checks a call before it is served.
    ///
    /// # Errors
    /// The caller has no role that the call takes, or this member cannot know yet.
    pub(super) async fn admit(&self, path: &str, claim: &Claim) -> Result<AdmittedCall, Failure> {
        let entry = rule_of_rpc(path);
        let rule = entry.map(|(_, _, rule)| rule);
        if rule.is_some_and(|rule| rule.may == May::Everybody) {
            return Ok(AdmittedCall::default());
        }
        // The service itself refuses a call that does not exist.
        let is_allowed = |caller: &Caller| rule.is_none_or(|rule| rule.admits(caller.rights()));

        // Finds out who calls.
        let token = self.verifier_and_token(claim);
        let mut authenticated = match token {
            Some((verifier, token)) => verifier
                .verify(token)
                .await
                .map_err(to_authentication_error)
                .and_then(|person| self.authenticate_person(person, rule)),
            None => self.authenticate(claim, rule),
        };

        // With open access the call is served in any case. A missing role is only counted.
        if !self.access.is_closed && !claim.is_strict && token.is_none() && claim.session.is_none() {
            let lacks_role = !authenticated.as_ref().is_ok_and(is_allowed);
            if lacks_role {
                self.metrics.access_unproven.inc();
            }
            let tenant = authenticated.ok().and_then(|caller| caller.tenant().cloned());
            return Ok(AdmittedCall { caller: None, lacks_role, tenant });
        }
        let began = std::time::Instant::now();
        // The credential may have been set just now, and this member may not have applied that change yet.
        if matches!(authenticated, Err(AuthenticationError::Unknown | AuthenticationError::Expired)) {
            authenticated = self.authenticate_or_wait(claim, rule).await?;
        }

        // Admits the caller, or chooses the refusal.
        let failure = match authenticated {
            Ok(caller) if is_allowed(&caller) => {
                let tenant = caller.tenant().cloned();
                return Ok(AdmittedCall { caller: Some(Arc::new(caller)), lacks_role: false, tenant });
            }
            Ok(caller) => denied_failure(&caller, rule),
            Err(AuthenticationError::Unknown) if claim.token.is_some() => AuthenticationError::Refused(
                "this node takes no tokens: its configuration has no oidc.issuer".into(),
            )
            .into(),
            Err(unproven) => unproven.into(),
        };

        // Records the refusal. After a failed authentication, the answer may be delayed. The wait above counts as a part of that.
        let call =
            entry.map_or("an unknown call".to_owned(), |(service, call, _)| format!("{service}/{call}"));
        let pause = self.note_refused(claim, &call, &failure);
        if failure.reason == ErrorReason::Unauthenticated {
            self.access.attempts.wait(pause.saturating_sub(began.elapsed())).await;
        }
        Err(failure)
    }

    /// Checks a request on the HTTP port. Never waits, because a waiting request would occupy a connection that probes need.
    pub(crate) fn admit_http(&self, path: &str, claim: &Claim) -> Result<(), Failure> {
        let may = of_node_route(path);
        if may == Some(May::Everybody) || !self.access.is_closed {
            return Ok(());
        }
        let authenticated = match self.verifier_and_token(claim) {
            Some((verifier, token)) => verifier
                .verify_now(token)
                .map_err(to_authentication_error)
                .and_then(|person| self.authenticate_person(person, None)),
            None => self.authenticate(claim, None),
        };
        let failure = match authenticated {
            Ok(caller) if may.is_none_or(|may| may.admits(caller.role)) => return Ok(()),
            Ok(caller) => denied_failure(&caller, may),
            Err(unproven) => unproven.into(),
        };
        self.note_refused(claim, "HTTP", &failure);
        Err(failure)
    }

    /// The name that the caller of this task has proved, also if access is open. `None` for another member, which calls for somebody
    /// else.
    pub(super) fn proven_name(&self) -> Option<ActorName> {
        let CurrentCall { caller, claim } = SERVED.try_with(CurrentCall::clone).ok()?;
        let caller = caller.or_else(|| self.authenticate(&claim, None).ok().map(Arc::new))?;
        (caller.role != Role::Node).then(|| caller.name.clone())
    }

    /// The token of a claim with its verifier, if this member takes tokens.
    fn verifier_and_token<'a>(&'a self, claim: &'a Claim) -> Option<(&'a Verifier, &'a str)> {
        self.access.tokens.as_deref().zip(claim.token.as_deref())
    }

    /// The secret of `access.admin_hash` as a key, so that gateways accept it too.
    pub(in crate::api) fn first_admin(
        &self,
        secret: &SecretHash,
    ) -> Option<holdfast_proto::v1::CredentialEntry> {
        let (_, name) = self.access.first_admin.as_ref().filter(|(hash, _)| hash == secret)?;
        let role = holdfast_proto::v1::HolderRole::Admin.into();
        Some(holdfast_proto::v1::CredentialEntry { id: name.to_string(), role, ..Default::default() })
    }

    /// The caller of a claim without a token, as far as this member has applied the credentials.
    fn authenticate(&self, claim: &Claim, rule: Option<Rule>) -> Result<Caller, AuthenticationError> {
        let Some(secret) = claim.secret else {
            return match &claim.peer {
                Some(peer) => Caller::from_certificate(peer, &self.certified_cluster),
                None => Err(AuthenticationError::NoCredential),
            };
        };
        if let Some((_, name)) = self.access.first_admin.as_ref().filter(|(hash, _)| *hash == secret) {
            return Ok(Caller {
                role: Role::Admin,
                name: name.clone(),
                scope: Scope::All,
                forward_only: false,
                is_parent: false,
                child_label: None,
                is_frozen: false,
                secret: Some(secret),
                person: None,
                session: None,
                spelling: self.access.spelling,
            });
        }
        let (Some(user), Some(_)) = (&claim.session, &self.access.tokens) else {
            return self.authenticate_secret(&secret);
        };
        let person = self.holder_of_session(user, &secret).ok_or(AuthenticationError::Unknown)?;
        Ok(Caller { session: Some(secret), ..self.authenticate_person(Arc::new(person), rule)? })
    }

    fn holder_of_session(&self, user: &UserId, secret: &SecretHash) -> Option<Person> {
        Person::of_session(
            user,
            &self.replica().read(|book| records::read_person_record(book, user).0),
            secret,
            self.now_ms(),
        )
    }

    /// The caller for a token or a session. Takes into account whether an operator has frozen or removed the person.
    fn authenticate_person(
        &self,
        person: Arc<Person>,
        rule: Option<Rule>,
    ) -> Result<Caller, AuthenticationError> {
        let (record, _) = self.replica().read(|book| records::read_person_record(book, &person.user));
        Caller::from_person(
            person.under(&record).map_err(to_authentication_error)?,
            rule,
            self.access.spelling,
        )
    }

    fn authenticate_secret(&self, secret: &SecretHash) -> Result<Caller, AuthenticationError> {
        let now_ms = self.now_ms();
        let found = self.replica().read(|book| {
            let row = book.find_credential(secret, now_ms)?;
            let key = self.encode_key_entry(book, row);
            // `stopped` is the reason why the key does not work. A frozen person's key still passes, so that it can end
            // its reservations.
            if !key.stopped.is_empty() && !key.person_frozen {
                return Some(Err(AuthenticationError::Refused(key.stopped)));
            }
            Some(Ok(Caller {
                is_frozen: key.person_frozen,
                ..Caller::from_credential(row, self.access.spelling)?
            }))
        });
        found.unwrap_or_else(|| {
            Err(self
                .expired_at_ms(secret)
                .map_or(AuthenticationError::Unknown, |_| AuthenticationError::Expired))
        })
    }

    /// When the credential with this secret has expired, ms. Ask only about secrets that the book does not find.
    pub(super) fn expired_at_ms(&self, secret: &SecretHash) -> Option<u64> {
        let now_ms = self.now_ms();
        self.replica().read(|book| self.access.expiries.ended_at_ms(book, secret, now_ms))
    }

    /// As [`Context::authenticate`], but waits a little for a credential that was just set.
    ///
    /// # Errors
    /// This member may not have all credentials: it has just started, or it cannot reach the others.
    async fn authenticate_or_wait(
        &self,
        claim: &Claim,
        rule: Option<Rule>,
    ) -> Result<Result<Caller, AuthenticationError>, Failure> {
        let give_up = tokio::time::Instant::now() + CREDENTIAL_WAIT;
        let mut news = self.events.listen();
        match self.node.read_barrier(deadline::to_raft_instant(give_up)).await {
            Ok(()) => return Ok(self.authenticate(claim, rule)),
            Err(ReadError::NotLeader(Some(_))) => {}
            Err(error) => return Err(failures::from_read_error(error)),
        }
        // This member is a follower. It looks for the credential again after each new event, until the wait ends.
        let committed = self.node.status().committed_index;
        loop {
            let found = self.authenticate(claim, rule);
            if found.is_ok() {
                return Ok(found);
            }
            let has_news = tokio::time::timeout_at(give_up, news.changed()).await;
            if !matches!(has_news, Ok(Ok(()))) {
                break;
            }
        }
        // Under load, some later entries are always still to be applied.
        if self.node.status().applied_index < committed {
            let message = "this node has not applied the latest log entries yet; call another node";
            return Err(Failure::new(ErrorReason::NoLeader, message));
        }
        Ok(self.authenticate(claim, rule))
    }

    /// Why the credential of a caller is no longer valid. `None`: the credential is still valid.
    pub(super) fn recheck_credential(&self, caller: &Caller) -> Option<Failure> {
        if let Some(person) = &caller.person {
            let current = match &caller.session {
                Some(secret) => self
                    .holder_of_session(&person.user, secret)
                    .map(Arc::new)
                    .ok_or(AuthenticationError::Unknown),
                None if person.has_expired() => Err(to_authentication_error(TokenError::Expired)),
                None => Ok(Arc::clone(person)),
            };
            return match current.and_then(|current| self.authenticate_person(current, None)) {
                Ok(current) => (current.person != caller.person).then(|| AuthenticationError::Unknown.into()),
                Err(unproven) => Some(unproven.into()),
            };
        }
        let secret = caller.secret?;
        if self.access.first_admin.as_ref().is_some_and(|(hash, _)| *hash == secret) {
            return None;
        }
        match self.authenticate_secret(&secret) {
            Ok(current) => (current != *caller).then(|| AuthenticationError::Unknown.into()),
            Err(unproven) => Some(unproven.into()),
        }
    }

    /// The time until the credential of an open stream is checked again. The check is never later than the credential's
    /// expiry.
    fn time_until_recheck(&self, caller: &Caller) -> Duration {
        let now_ms = self.now_ms();
        let end_ms = caller.secret.and_then(|secret| {
            self.replica().read(|book| book.find_credential_end_ms(book.find_credential(&secret, now_ms)?))
        });
        end_ms.map_or(CREDENTIAL_CHECK, |end_ms| Duration::from_millis(end_ms - now_ms).min(CREDENTIAL_CHECK))
    }

    /// Counts and logs a refused call. Returns the pause that its source gets.
    fn note_refused(&self, claim: &Claim, call: &str, failure: &Failure) -> Duration {
        self.metrics.access_refused.inc();
        self.metrics.count_failure(failure.reason);
        let noted = self.access.attempts.note(claim.source, Instant::now());
        if let Some(refused) = noted.to_log {
            let source = claim.source;
            tracing::warn!(%source, refused, call, why = %failure, "calls from this address were refused; this is the last of them");
        }
        noted.pause
    }
}

fn to_authentication_error(error: TokenError) -> AuthenticationError {
    AuthenticationError::Refused(error.to_string())
}

fn denied_failure(caller: &Caller, needed: Option<impl ToString>) -> Failure {
    let needed = needed.map(|needed| needed.to_string()).unwrap_or_default();
    let name = &caller.name;
    let role = caller.rights().as_str();
    Failure::new(ErrorReason::Denied, format!("this takes the role {needed}, and {name} has the role {role}"))
}

impl CurrentCall {
    pub(super) fn new(caller: Option<Arc<Caller>>, claim: Claim) -> Self {
        CurrentCall { caller, claim: Arc::new(claim) }
    }

    /// Runs a service. Meanwhile [`caller`] and [`request_as_caller`] know its caller.
    pub(super) async fn run<F: Future>(self, service: F) -> F::Output {
        SERVED.scope(self, service).await
    }
}

/// The caller of the call that this task serves. `None`: access is open, or the task serves none.
pub(super) fn caller() -> Option<Arc<Caller>> {
    SERVED.try_with(|served| served.caller.clone()).ok().flatten()
}

/// Whether the caller of this task is a key that makes child keys.
pub(super) fn is_parent() -> bool {
    caller().is_some_and(|caller| caller.is_parent)
}

/// The tenant whose shares the caller of this task uses. `None`: the caller is not limited to any.
pub(super) fn tenant() -> Option<TenantId> {
    caller()?.tenant().cloned()
}

/// A call to another member for the caller that this task serves, with the caller's credential.
pub(super) fn request_as_caller<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let sent = SERVED.try_with(|served| served.claim.authorization.clone()).ok().flatten();
    let value = sent.and_then(|value| MetadataValue::<Ascii>::try_from(value.as_bytes()).ok());
    if let Some(mut value) = value {
        value.set_sensitive(true);
        request.metadata_mut().insert(METADATA, value);
    }
    request
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_secret_is_read_from_the_schemes_that_a_port_takes() {
        let basic = format!("Basic {}", STANDARD.encode("kim:hf_k_1:2"));
        for (authorization, takes_basic, secret) in [
            ("Bearer hf_k_1", false, Some("hf_k_1")),
            ("bearer  hf_k_1 ", false, Some("hf_k_1")),
            (basic.as_str(), true, Some("hf_k_1:2")),
            (basic.as_str(), false, None),
            ("Basic !", true, None),
            ("hf_k_1", true, None),
            ("", true, None),
        ] {
            assert_eq!(parse_secret(authorization, takes_basic).as_deref(), secret, "{authorization}");
        }
    }
}
