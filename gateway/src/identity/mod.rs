//! Identifies callers by their credential or their client certificate, never by anything in the body.

mod certificates;
mod deadline;
mod people;
mod seat;
pub(crate) mod site;
mod visitor;

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, ORIGIN};
use futures_util::future::BoxFuture;
use holdfast_client::admission::engine::Admission;
use holdfast_client::admission::engine::link::ledger_breaker::{CallBarrier, LedgerBreaker};
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::admission::engine::policy::CredentialCache;
use holdfast_client::admission::engine::reports::traffic::OutageResult;
use holdfast_client::v1::{CredentialEntry, HolderRole};
use holdfast_client::{CallError, Client, ErrorReason, Labels};
use holdfast_oidc::{Person, Verifier, is_token};
use holdfast_proto::access::Role;
use holdfast_proto::ledger::credential::KeyOptions;
use holdfast_proto::ledger::ids::{ActorName, CredentialId, IdError, TenantId, UserId};
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::spelling::Spelling;
use holdfast_tls::Peer;
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};

use crate::answer::ErrorAnswer;
use crate::limits::{CHILD_KEY_IDLE, CREDENTIAL_TTL, CREDENTIALS_CACHED_MAX, UNKNOWN_CREDENTIAL_TTL};
use crate::llm::APIS;

pub(crate) use certificates::OwnCertificates;
pub(crate) use seat::{ConnectionSeat, assign_seat};
pub(crate) use visitor::Visitor;

/// An identified caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A tenant, or a user of one.
    Tenant {
        /// The tenant that is charged.
        tenant: TenantId,
        /// The user. If `None`, limits of the user level do not apply.
        user: Option<UserId>,
        /// Whether its key is for forwarded requests only, so that it can neither reserve nor report.
        forward_only: bool,
        /// Whether it may name the user of a forwarded request.
        names_users: bool,
        /// Whether its key makes child keys, or is one.
        kinship: Kinship,
        /// The labels of its key, with the key's name. A certificate has none.
        labels: Labels,
        /// Whether an operator has frozen its person, who can then only cancel work.
        is_frozen: bool,
    },
    /// An operator of the platform. Operators cannot use forwarded paths.
    Operator(ActorName),
    /// A program that reserves for all tenants.
    Gateway(ActorName),
    /// Somebody who reads everything.
    Observer(ActorName),
}

/// The place of a tenant's key among parents and children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// It is neither.
    None,
    /// It makes child keys.
    Parent,
    /// It is the child with this id. Its label `key` names its parent.
    Child(CredentialId),
}

impl Caller {
    /// A tenant or a user that has no key.
    pub(crate) fn without_key(tenant: TenantId, user: Option<UserId>) -> Caller {
        Caller::Tenant {
            tenant,
            user,
            forward_only: false,
            names_users: false,
            kinship: Kinship::None,
            labels: Labels::NONE,
            is_frozen: false,
        }
    }

    /// The name of the caller's credential.
    fn name(&self) -> Option<&str> {
        match self {
            Caller::Tenant { kinship: Kinship::Child(id), .. } => Some(id.as_str()),
            Caller::Tenant { labels, .. } => labels.get(KEY),
            Caller::Operator(name) | Caller::Gateway(name) | Caller::Observer(name) => Some(name.as_str()),
        }
    }

    /// For a child key: the name of its parent.
    pub(crate) fn parent(&self) -> Option<&str> {
        match self {
            Caller::Tenant { kinship: Kinship::Child(_), labels, .. } => labels.get(KEY),
            _ => None,
        }
    }

    /// The tenant whose shares the caller uses. `None` for the platform's own callers.
    pub(crate) fn tenant(&self) -> Option<&TenantId> {
        match self {
            Caller::Tenant { tenant, .. } => Some(tenant),
            Caller::Operator(_) | Caller::Gateway(_) | Caller::Observer(_) => None,
        }
    }

    /// The role in the table of routes.
    pub(crate) fn role(&self) -> Role {
        match self {
            Caller::Tenant { .. } => Role::Caller,
            Caller::Operator(_) => Role::Operator,
            Caller::Gateway(_) => Role::Gateway,
            Caller::Observer(_) => Role::Observer,
        }
    }
}

/// A caller, and what is needed to check it again.
pub(crate) struct Identity {
    pub(crate) caller: Arc<Caller>,
    /// What its token says.
    token: Option<Arc<Person>>,
}

impl Identity {
    fn without_token(caller: Arc<Caller>) -> Identity {
        Identity { caller, token: None }
    }
}

/// Credentials of the ledger. The gateway asks for each one when it is first used, and remembers the answer for a while.
pub(crate) struct Credentials {
    client: Client,
    breaker: Arc<LedgerBreaker>,
    /// The ledger's answers, by the SHA-256 of the secret, so that no secrets are kept.
    callers: Cache<[u8; 32], CachedCaller>,
    people: Cache<people::PersonQuery, people::CachedRecord>,
    /// Increased when all cached answers have to be checked again. An answer that was cached under an older value is
    /// used only if the new lookup fails.
    doubted: AtomicU64,
    /// Increased when credentials have changed. If this happens during a lookup, its result is not kept in the cache.
    changes: AtomicU64,
    dev_identity: bool,
    spelling: Spelling,
    /// The cluster that the gateway's own certificates name. Client certificates count only there.
    cluster: Option<String>,
    /// `None`: the configuration names no identity provider.
    pub(crate) tokens: Option<Arc<Verifier>>,
}

/// The ledger's answer about a secret.
#[derive(Clone)]
struct CachedCaller {
    until: Instant,
    /// The value of [`Credentials::doubted`] when the ledger was asked.
    doubted: u64,
    lookup: CredentialLookup,
}

/// The result of looking up a secret in the ledger.
#[derive(Clone)]
enum CredentialLookup {
    /// A caller, and the ledger's time at which its credential expires, ms.
    Caller(Arc<Caller>, Option<u64>),
    Expired,
    /// Why the key has stopped working.
    Ended(String),
    Nobody,
}

impl CachedCaller {
    fn new(lookup: CredentialLookup, doubted: u64) -> CachedCaller {
        let life = match &lookup {
            _ if lookup.is_child() => CHILD_KEY_IDLE,
            CredentialLookup::Caller(..) => CREDENTIAL_TTL,
            // A new credential may not be known on every member yet, so a refusal is remembered only briefly.
            _ => UNKNOWN_CREDENTIAL_TTL,
        };
        CachedCaller { until: Instant::now() + life, doubted, lookup }
    }

    /// Whether it still counts while the ledger does not answer. An unknown secret may belong to a new key by now.
    fn stays_valid(&self) -> bool {
        !matches!(self.lookup, CredentialLookup::Nobody)
            && (!self.lookup.is_child() || Instant::now() < self.until)
    }
}

impl CredentialLookup {
    fn is_child(&self) -> bool {
        matches!(self, CredentialLookup::Caller(caller, _) if caller.parent().is_some())
    }
}

impl Credentials {
    pub(crate) fn new(
        client: &Client,
        breaker: Arc<LedgerBreaker>,
        dev_identity: bool,
        cluster: Option<String>,
    ) -> Self {
        let client = client.with_deadline(breaker.deadline).with_fast_failure();
        Credentials {
            client,
            breaker,
            callers: Cache::new(CREDENTIALS_CACHED_MAX),
            people: Cache::new(CREDENTIALS_CACHED_MAX),
            doubted: AtomicU64::new(0),
            changes: AtomicU64::new(0),
            dev_identity,
            spelling: Spelling::AsGiven,
            cluster,
            tokens: None,
        }
    }

    /// Also accepts the tokens of an identity provider. `spelling` says whether user names are put into lower case. For
    /// the users of API keys, the node does that.
    pub(crate) fn with_people(self, tokens: Option<Arc<Verifier>>, spelling: Spelling) -> Self {
        Credentials { tokens, spelling, ..self }
    }

    /// The verifier, if a secret is a token for it.
    fn verifier_of(&self, secret: &str) -> Option<&Verifier> {
        self.tokens.as_deref().filter(|_| is_token(secret))
    }

    /// The caller of a request. `peer`: the identity in the client certificate of the connection.
    pub(crate) async fn caller(
        &self,
        headers: &HeaderMap,
        peer: Option<&Peer>,
    ) -> Result<Arc<Caller>, ErrorAnswer> {
        Ok(self.identify(headers, peer).await?.caller)
    }

    /// As [`Credentials::caller`], for a request that may be checked again.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
        peer: Option<&Peer>,
    ) -> Result<Identity, ErrorAnswer> {
        if let Some(secret) = self.secret(headers) {
            return match self.verifier_of(secret) {
                Some(_) => Box::pin(self.visitor_by_headers(secret, headers)).await?.into_payer(),
                None => self.identify_by_secret(secret).await.map(Identity::without_token),
            };
        }
        if self.dev_identity {
            return identify_by_headers(headers, self.spelling).map(Identity::without_token);
        }
        // A browser also shows its user's certificate for requests of other sites. Such requests name their origin.
        match peer {
            Some(peer) if !headers.contains_key(ORIGIN) => {
                self.identify_by_certificate(peer).map(Identity::without_token)
            }
            _ => Err(ErrorAnswer::unauthenticated(
                "the request has no credential; send `Authorization: Bearer …` or `api-key: …`",
            )),
        }
    }

    /// The caller of a request that has waited, by what the ledger says now. A token that has expired meanwhile still counts,
    /// because clients renew their tokens only between requests.
    pub(crate) async fn identify_again(
        &self,
        headers: &HeaderMap,
        earlier: &Identity,
    ) -> Result<Arc<Caller>, ErrorAnswer> {
        match &earlier.token {
            Some(person) => {
                Ok(self.visitor_by_verified_token(Arc::clone(person)).await?.into_payer()?.caller)
            }
            None if self.secret(headers).is_some() => self.caller(headers, None).await,
            // The ledger knows nothing of certificates and of the headers of dev mode.
            None => Ok(Arc::clone(&earlier.caller)),
        }
    }

    /// The holder of a client certificate.
    fn identify_by_certificate(&self, peer: &Peer) -> Result<Arc<Caller>, ErrorAnswer> {
        let refused = |why: String| {
            ErrorAnswer::unauthenticated(&format!("the client certificate {why}; send a credential instead"))
        };
        match &self.cluster {
            Some(own_cluster) if *own_cluster == peer.cluster => {}
            Some(own_cluster) => {
                return Err(refused(format!(
                    "is for cluster {:?}, and this gateway for {own_cluster:?}",
                    peer.cluster
                )));
            }
            None => {
                let why = "cannot be used, since no certificate of the gateway itself names its cluster";
                return Err(refused(why.to_owned()));
            }
        }
        let name = || {
            let name = peer.name.parse::<ActorName>();
            name.map_err(|error| refused(format!("has a name that {error}")))
        };
        Ok(Arc::new(match peer.role {
            holdfast_tls::Role::Caller => {
                let tenant = peer.name.parse::<TenantId>();
                let tenant = tenant.map_err(|error| refused(format!("names a tenant that {error}")))?;
                Caller::without_key(tenant, None)
            }
            holdfast_tls::Role::Operator | holdfast_tls::Role::Admin => Caller::Operator(name()?),
            holdfast_tls::Role::Gateway => Caller::Gateway(name()?),
            holdfast_tls::Role::Observer => Caller::Observer(name()?),
            holdfast_tls::Role::Node => return Err(refused("is that of a node".to_owned())),
        }))
    }

    /// The secret of a credential in a request. `Authorization` comes first, unless only another header has a secret that looks like ours.
    ///
    /// SDKs always send some key. In dev mode, a key that is not one of ours is ignored.
    pub(crate) fn secret<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let is_ours = |secret: &&str| secret.starts_with(KEY_PREFIX) || self.verifier_of(secret).is_some();
        secrets(headers).find(is_ours).or_else(|| secrets(headers).next().filter(|_| !self.dev_identity))
    }

    /// The holder of a key.
    async fn identify_by_secret(&self, secret: &str) -> Result<Arc<Caller>, ErrorAnswer> {
        let hash: [u8; 32] = Sha256::digest(secret).into();
        let doubted = self.doubted.load(Ordering::Relaxed);
        let changes_before = self.changes.load(Ordering::SeqCst);
        let lookup = match self.callers.get(&hash) {
            // The expiry may have been changed a moment ago.
            Some(cached)
                if Instant::now() < cached.until
                    && cached.doubted == doubted
                    && !cached.lookup.is_child()
                    && !self.has_just_expired(&cached.lookup) =>
            {
                cached.lookup
            }
            cached => {
                let (lookup, is_to_keep) = match self.find(secret).await {
                    Ok(lookup) => (lookup, true),
                    Err(error) => {
                        let last = cached.filter(CachedCaller::stays_valid).ok_or(error)?.lookup;
                        let is_child = last.is_child();
                        (last, is_child)
                    }
                };
                if is_to_keep {
                    self.callers.insert(hash, CachedCaller::new(lookup.clone(), doubted));
                    // The answer may be older than a change that became known meanwhile.
                    if self.changes.load(Ordering::SeqCst) != changes_before {
                        self.callers.remove(&hash);
                    }
                }
                lookup
            }
        };
        self.check_lookup(lookup)
    }

    fn has_just_expired(&self, lookup: &CredentialLookup) -> bool {
        matches!(lookup, CredentialLookup::Caller(_, end_ms) if self.client.has_expired(*end_ms))
    }

    /// The caller that a lookup has found, if its credential is still valid.
    fn check_lookup(&self, lookup: CredentialLookup) -> Result<Arc<Caller>, ErrorAnswer> {
        match lookup {
            CredentialLookup::Caller(caller, end_ms)
                if end_ms.is_none_or(|end_ms| self.client.ledger_ms() < end_ms) =>
            {
                Ok(caller)
            }
            CredentialLookup::Caller(..) | CredentialLookup::Expired => {
                Err(ErrorAnswer::credential_expired())
            }
            CredentialLookup::Ended(why) => Err(ErrorAnswer::unauthenticated(&why)),
            CredentialLookup::Nobody => Err(ErrorAnswer::unauthenticated(
                "the credential is not valid: it does not exist or was removed",
            )),
        }
    }

    /// Calls the ledger for a caller who is not identified yet. The outer error means that the call was not sent,
    /// because the ledger is busy or unreachable.
    async fn ask<T>(
        &self,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<Result<T, CallError>, ErrorAnswer> {
        let _permit = self.breaker.enter_unnamed().map_err(|why| match why {
            CallBarrier::Busy(full) => ErrorAnswer::limiter_busy(&full.into()),
            CallBarrier::Unreachable(cause) => ErrorAnswer::ledger_unavailable(&cause.into()),
        })?;
        let found = call.await.map_err(CallError::without_access);
        self.breaker.record(&self.client, &found);
        Ok(found)
    }

    async fn find(&self, secret: &str) -> Result<CredentialLookup, ErrorAnswer> {
        match self.ask(self.client.find_credential(secret)).await? {
            Ok(found) => caller_of(&found)
                .map(|caller| CredentialLookup::Caller(Arc::new(caller), found.expires_at_ms)),
            Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::NotFound => {
                let has = |fact: &str| failure.facts.metadata.contains_key(fact);
                Ok(match (has("expired_at_ms"), has("stopped")) {
                    (true, _) => CredentialLookup::Expired,
                    (_, true) => CredentialLookup::Ended(failure.message),
                    _ => CredentialLookup::Nobody,
                })
            }
            Err(CallError::Invalid(_)) => Ok(CredentialLookup::Nobody),
            Err(error) => Err(ErrorAnswer::ledger_unavailable(&Outage::from_error(&self.client, &error))),
        }
    }
}

/// Counts a request for admission that is refused with `error`, if an outage has kept the gateway from identifying its caller.
pub(crate) fn count_unchecked(admission: &Admission, error: &ErrorAnswer) {
    if error.outage.is_some() {
        admission.count_unchecked(OutageResult::Refused);
    }
}

/// The caller that a credential belongs to.
fn caller_of(entry: &CredentialEntry) -> Result<Caller, ErrorAnswer> {
    let invalid_entry = |error: IdError| {
        ErrorAnswer::ledger_unavailable(&Outage::other(format!("the credential {:?} {error}", entry.id)))
    };
    if let Some(tenant) = &entry.tenant {
        let user = entry.user.as_ref().map(|user| user.parse().map_err(invalid_entry)).transpose()?;
        let options = KeyOptions::try_from(entry);
        let options =
            options.map_err(|error| ErrorAnswer::ledger_unavailable(&Outage::other(error.to_string())))?;
        let id: CredentialId = entry.id.parse().map_err(invalid_entry)?;
        let kinship = match (&options.parent, &options.makes_keys) {
            (Some(_), _) => Kinship::Child(id.clone()),
            (None, Some(_)) => Kinship::Parent,
            (None, None) => Kinship::None,
        };
        return Ok(Caller::Tenant {
            kinship,
            tenant: tenant.parse().map_err(invalid_entry)?,
            user,
            forward_only: options.forward_only,
            names_users: options.names_users,
            is_frozen: entry.person_frozen,
            labels: options.labels_of(&id),
        });
    }
    let name: ActorName = entry.id.parse().map_err(invalid_entry)?;
    match entry.role() {
        // The gateway does not manage the cluster, so it treats an admin as an operator.
        HolderRole::Admin => Ok(Caller::Operator(name)),
        HolderRole::Unspecified if entry.operator => Ok(Caller::Operator(name)),
        HolderRole::Gateway => Ok(Caller::Gateway(name)),
        HolderRole::Observer => Ok(Caller::Observer(name)),
        HolderRole::Unspecified => {
            Err(ErrorAnswer::unauthenticated("the credential has a role that this gateway does not know"))
        }
    }
}

impl CredentialCache for Credentials {
    fn doubt_all(&self) {
        self.doubted.fetch_add(1, Ordering::Relaxed);
    }

    fn reload_person<'a>(&'a self, user: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(self.cache_record(user))
    }

    fn forget(&self, names: &BTreeSet<&str>, users: &BTreeSet<&str>) {
        self.changes.fetch_add(1, Ordering::SeqCst);
        self.forget_people(users);
        let is_of_person = |caller: &Caller| matches!(caller, Caller::Tenant { user: Some(user), .. } if users.contains(user.as_str()));
        // A secret that was refused may be one of these credentials now.
        self.callers.retain(|_, cached| match &cached.lookup {
            CredentialLookup::Caller(caller, _) => {
                caller.name().is_some_and(|name| !names.contains(name))
                    && caller.parent().is_none_or(|parent| !names.contains(parent))
                    && !is_of_person(caller)
            }
            CredentialLookup::Expired | CredentialLookup::Ended(_) | CredentialLookup::Nobody => false,
        });
    }
}

/// Headers that carry nothing but the secret: Azure's, and those of the APIs.
fn key_headers() -> impl Iterator<Item = &'static str> {
    ["api-key"].into_iter().chain(APIS.iter().filter_map(|api| api.key_header))
}

/// How the keys begin that Holdfast makes.
const KEY_PREFIX: &str = "hf_";

/// The secrets that the caller has sent: that of `Authorization`, then those of [`key_headers`].
fn secrets(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let bare = key_headers().filter_map(|name| headers.get(name)?.to_str().ok()).map(str::trim);
    bearer(headers).into_iter().chain(bare)
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Only in dev mode: the headers name the tenant and the user. A caller without them is an operator.
fn identify_by_headers(headers: &HeaderMap, spelling: Spelling) -> Result<Arc<Caller>, ErrorAnswer> {
    let caller = match name_in(headers, "X-Tenant")? {
        Some(tenant) => Caller::without_key(tenant, spelling.optional(name_in(headers, "X-User")?)),
        None => Caller::Operator("dev".parse().map_err(|error| ErrorAnswer::invalid(&format!("{error}")))?),
    };
    Ok(Arc::new(caller))
}

/// The name in a header, which is UTF-8.
fn name_in<T: FromStr<Err = IdError>>(headers: &HeaderMap, header: &str) -> Result<Option<T>, ErrorAnswer> {
    let Some(value) = headers.get(header) else { return Ok(None) };
    let text = std::str::from_utf8(value.as_bytes());
    let text = text.map_err(|_| ErrorAnswer::invalid(&format!("{header} is not UTF-8 text")))?;
    text.parse::<T>().map(Some).map_err(|error| ErrorAnswer::invalid(&format!("{header} {error}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::http::HeaderValue;
    use holdfast_client::admission::engine::BreakerSettings;

    use super::*;

    #[test]
    fn headers_name_callers_in_utf_8() {
        let by = |user: &[u8]| {
            let mut headers = HeaderMap::new();
            headers.insert("x-tenant", HeaderValue::from_static("auth0|acme"));
            headers.insert("x-user", HeaderValue::from_bytes(user).unwrap());
            identify_by_headers(&headers, Spelling::AsGiven)
        };
        let zoe = Caller::without_key("auth0|acme".parse().unwrap(), Some("_Zoë, \"元\"".parse().unwrap()));
        assert_eq!(*by("_Zoë, \"元\"".as_bytes()).unwrap(), zoe);
        for wrong in [&b"Zo\xeb"[..], b"", b"{zoe}", b"a\tb", &[b'x'; 257]] {
            assert_eq!(by(wrong).unwrap_err().code(), "invalid_request", "{wrong:?}");
        }
    }

    #[tokio::test]
    async fn a_certificate_names_a_caller_only_in_the_cluster_of_the_gateway() {
        use holdfast_tls::Role;
        let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
        let of = async |own: Option<&str>, headers: &HeaderMap, role, name: &str| {
            let breaker = LedgerBreaker::new(&BreakerSettings::default(), Arc::default());
            let credentials = Credentials::new(&client, breaker, false, own.map(str::to_owned));
            let peer = Peer { cluster: "prod".into(), role, name: name.into() };
            credentials.caller(headers, Some(&peer)).await.ok().map(|caller| (*caller).clone())
        };
        let (own, none) = (Some("prod"), HeaderMap::new());
        let tenant = Caller::without_key("auth0|acme".parse().unwrap(), None);
        assert_eq!(of(own, &none, Role::Caller, "auth0|acme").await, Some(tenant));
        let operator = Caller::Operator("ada".parse().unwrap());
        assert_eq!(of(own, &none, Role::Admin, "ada").await, Some(operator));
        for (own, role) in [(own, Role::Node), (Some("test"), Role::Admin), (None, Role::Admin)] {
            assert_eq!(of(own, &none, role, "3").await, None, "{role} at {own:?}");
        }
        // A request from a web page that the certificate's holder has opened.
        let of_page = HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static("https://my.internal"))]);
        assert_eq!(of(own, &of_page, Role::Admin, "ada").await, None);
    }

    #[tokio::test]
    async fn who_was_known_last_is_believed_while_the_ledger_is_away() {
        let silent = holdfast_ports::HeldPort::refusing().unwrap();
        let nobody = silent.address();
        let client = Client::builder([nobody]).connect_lazy().unwrap();
        let bounds = BreakerSettings { deadline_ms: 20, ..BreakerSettings::default() };
        let breaker = LedgerBreaker::new(&bounds, Arc::default());
        let credentials = Credentials::new(&client, breaker, false, None);
        let remember = |secret: &str, caller: Option<Caller>| {
            let found = caller
                .map_or(CredentialLookup::Nobody, |caller| CredentialLookup::Caller(Arc::new(caller), None));
            let known = CachedCaller { until: Instant::now(), doubted: 0, lookup: found };
            credentials.callers.insert(Sha256::digest(secret).into(), known);
        };
        let operator = Caller::Operator("ops".parse().unwrap());
        remember("hf_known", Some(operator.clone()));
        remember("hf_removed", None);
        remember("hf_changed", Some(Caller::Gateway("edge".parse().unwrap())));
        // A child counts only while it is in use, and ends with its parent.
        let mut child = Caller::without_key("acme".parse().unwrap(), None);
        if let Caller::Tenant { kinship, labels, .. } = &mut child {
            *kinship = Kinship::Child("edge.t7".parse().unwrap());
            *labels = Labels::new([(KEY, "edge")]).unwrap();
        }
        remember("hf_idle", Some(child.clone()));
        assert!(credentials.identify_by_secret("hf_idle").await.is_err());
        let active = CachedCaller::new(CredentialLookup::Caller(Arc::new(child.clone()), None), 0);
        credentials.callers.insert(Sha256::digest("hf_child").into(), active);
        assert_eq!(*credentials.identify_by_secret("hf_child").await.unwrap(), child);
        // Where keys are made all day, a change of one must not cost the others their answers.
        credentials.forget(&BTreeSet::from(["edge"]), &BTreeSet::new());
        assert_eq!(*credentials.identify_by_secret("hf_known").await.unwrap(), operator);
        for secret in ["hf_removed", "hf_new", "hf_changed", "hf_child"] {
            assert_eq!(
                credentials.identify_by_secret(secret).await.unwrap_err().code(),
                "limiter_unavailable"
            );
        }
    }
}
