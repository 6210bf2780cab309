//! Checks people who have signed in with SSO against their records in the ledger, and caches these records. A record
//! says whether a session is still valid, and whether an operator has frozen or removed the person.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::v1;
use holdfast_oidc::Person;
use holdfast_proto::ledger::credential::SecretHash;
use holdfast_proto::ledger::ids::{TenantId, UserId};

use super::Credentials;
use super::visitor::refusal;
use crate::answer::ErrorAnswer;
use crate::limits::CREDENTIAL_TTL;

/// A user, and the hash of one of their sessions.
pub(super) type PersonQuery = (UserId, Option<[u8; 32]>);

/// The ledger's last answer.
#[derive(Clone)]
pub(super) struct CachedRecord {
    until: Instant,
    /// See [`Credentials::doubted`].
    doubted: u64,
    record: Arc<v1::PersonRecord>,
}

impl Credentials {
    /// Applies the ledger's record to the holder of a verified token, since an operator may have stopped this person.
    pub(super) async fn apply_person_record(&self, person: Arc<Person>) -> Result<Arc<Person>, ErrorAnswer> {
        match self.load_record((person.user.clone(), None)).await {
            Ok(record) => person.under(&record).map_err(refusal),
            // While the ledger is unreachable, a valid token is enough, because some routes work without the ledger. A
            // ledger that is only busy must not let anybody pass unchecked.
            Err(_) if !self.breaker.is_reachable() => Ok(person),
            Err(error) => Err(error),
        }
    }

    /// Whether an operator has stopped a person whom a proxy in front of the gateway names. False if the ledger is
    /// unreachable and no record is cached.
    pub(crate) async fn is_stopped(&self, tenant: &TenantId, user: &UserId) -> Result<bool, ErrorAnswer> {
        match self.load_record((user.clone(), None)).await {
            Ok(record) => {
                Ok(record.frozen.is_some()
                    || record.stopped_in.iter().any(|stopped| stopped == tenant.as_str()))
            }
            Err(_) if !self.breaker.is_reachable() => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn identify_by_session(
        &self,
        user: UserId,
        secret: &str,
    ) -> Result<Arc<Person>, ErrorAnswer> {
        let hash = SecretHash::of(secret);
        let record = self.load_record((user.clone(), Some(hash.0))).await?;
        let person = Person::of_session(&user, &record, &hash, self.client.ledger_ms());
        let person =
            person.ok_or_else(|| ErrorAnswer::unauthenticated("the session has ended; sign in again"))?;
        Arc::new(person).under(&record).map_err(refusal)
    }

    /// Returns a person's record from the cache or the ledger. A query with a session always goes to the ledger,
    /// because no event tells the gateway of a sign-out. While the ledger does not answer, its last answer stays valid.
    async fn load_record(&self, query: PersonQuery) -> Result<Arc<v1::PersonRecord>, ErrorAnswer> {
        let doubted = self.doubted.load(Ordering::Relaxed);
        let changes_before = self.changes.load(Ordering::SeqCst);
        let cached = self.people.get(&query);
        let (user, session) = &query;
        if let Some(cached) = cached
            .as_ref()
            .filter(|cached| session.is_none() && Instant::now() < cached.until && cached.doubted == doubted)
        {
            return Ok(Arc::clone(&cached.record));
        }

        // Ask the ledger.
        let request = v1::FindPersonRequest {
            user: user.to_string(),
            session_hash: session.map(Vec::from).unwrap_or_default().into(),
        };
        let response = self.ask(self.client.find_person(request)).await.and_then(|response| {
            response
                .map_err(|error| ErrorAnswer::ledger_unavailable(&Outage::from_error(&self.client, &error)))
        });
        let record = match response {
            Ok(record) => Arc::new(record),
            Err(error) => return cached.map(|cached| cached.record).ok_or(error),
        };

        // Cache the record.
        self.people.insert(
            query.clone(),
            CachedRecord { until: Instant::now() + CREDENTIAL_TTL, doubted, record: Arc::clone(&record) },
        );
        // Do not keep an answer that may be older than a change that became known meanwhile. Do not keep an answer
        // about an unknown session either, because anybody can make up sessions.
        if self.changes.load(Ordering::SeqCst) != changes_before
            || session.is_some() && record.sessions.is_empty()
        {
            self.people.remove(&query);
        }
        Ok(record)
    }

    /// Reads the record of a person into the cache. False if it is not there afterwards.
    pub(super) async fn cache_record(&self, user: &str) -> bool {
        let Ok(user) = user.parse() else { return true };
        let key = (user, None);
        self.load_record(key.clone()).await.is_ok() && self.people.contains_key(&key)
    }

    pub(super) fn forget_people(&self, users: &BTreeSet<&str>) {
        self.people.retain(|(user, _), _| !users.contains(user.as_str()));
    }
}
