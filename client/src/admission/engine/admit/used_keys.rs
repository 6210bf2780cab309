//! Remembers the idempotency keys of the requests that this process has run. Normally the ledger detects a repeated
//! key, but it does not see requests that run during an outage. With this memory, the process still runs each key only
//! once.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ceiling::{Ceilings, Recent};
use holdfast_proto::ledger::plan::OnUnavailable;
use holdfast_proto::ledger::record::Lane;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::Candidate;
use crate::admission::engine::limits::USED_KEYS_MAX;
use crate::admission::engine::tools::names::truncate_hash;
use crate::core::OperationEnd;
use crate::reserve::keys::Repetition;
use crate::reserve::keys::is_unused;
use crate::{ReservationId, State};

/// The last use of each idempotency key, indexed by a hash of the tenant and the key.
pub(crate) struct UsedKeys(Mutex<Recent<u128, Arc<Mutex<KeyUse>>>>);

/// The last request under a key.
struct KeyUse {
    /// A hash of the request, which tells a repetition from another request with the same key.
    content: [u8; 32],
    /// `None`: the ledger does not know the request.
    id: Option<ReservationId>,
    state: State,
}

/// Keeps the key of a request in use, if it has one. If this is dropped before the start, the key is free again.
#[derive(Default)]
pub struct KeyClaim(Option<Arc<Mutex<KeyUse>>>);

impl UsedKeys {
    pub(crate) fn new(ceilings: &Ceilings) -> UsedKeys {
        UsedKeys(Mutex::new(Recent::new(ceilings.add("replay_keys", USED_KEYS_MAX), Duration::ZERO)))
    }

    /// Refuses a request whose key is in use.
    pub(super) fn check(&self, candidate: &Candidate<'_>) -> Result<(), Repetition> {
        let Some((key_hash, content)) = hash_key(candidate) else { return Ok(()) };
        self.0
            .lock()
            .get(key_hash, Instant::now().into_std())
            .map_or(Ok(()), |earlier| earlier.lock().check(content))
    }

    /// Refuses a request that has run without the ledger before, so that the ledger holds nothing for it.
    pub(super) fn check_unknown_to_ledger(&self, candidate: &Candidate<'_>) -> Result<(), Repetition> {
        match self.check(candidate) {
            Err(repetition @ Repetition::SameRequest { id: None, .. }) => Err(repetition),
            _ => Ok(()),
        }
    }

    /// Takes the key of an admitted request. `id` is that of its reservation.
    pub(super) fn claim(
        &self,
        candidate: &Candidate<'_>,
        id: Option<ReservationId>,
    ) -> Result<KeyClaim, Repetition> {
        let Some((key_hash, content)) = hash_key(candidate) else { return Ok(KeyClaim(None)) };
        let now = Instant::now().into_std();
        let mut keys = self.0.lock();
        if let Some(earlier) = keys.get(key_hash, now) {
            let earlier = earlier.lock();
            // If both requests have a reservation, the ledger has already checked the key.
            if id.is_none() || earlier.id.is_none() {
                earlier.check(content)?;
            }
        }
        let key_use = Arc::new(Mutex::new(KeyUse { content, id, state: State::Reserved }));
        keys.set_life(Duration::from_millis(candidate.policy.plan().id_window_ms));
        keys.insert(&candidate.request.tenant, key_hash, Arc::clone(&key_use), 1, now);
        Ok(KeyClaim(Some(key_use)))
    }
}

/// The hashes of a request's key and of its content. `None` if it has no key, or never runs without the ledger.
fn hash_key(Candidate { request, options, policy }: &Candidate<'_>) -> Option<(u128, [u8; 32])> {
    let key = options.owner.process_key()?;
    if policy.route_for(request)?.on_unavailable == OnUnavailable::Closed
        && policy.lane(request) == Some(Lane::Enforced)
    {
        return None;
    }
    // A line break is a safe separator, since no name contains one.
    let key_hash = truncate_hash(Sha256::new().chain_update(format!("{}\n{}", request.tenant, key.name(0))));
    let content = match key.content() {
        Some(content) => Sha256::digest(content).into(),
        None => request.digest_with_labels(),
    };
    Some((key_hash, content))
}

impl KeyUse {
    fn check(&self, content: [u8; 32]) -> Result<(), Repetition> {
        match self.state {
            State::Released => Ok(()),
            _ if self.content != content => Err(Repetition::OtherRequest),
            state => Err(Repetition::SameRequest { id: self.id, state }),
        }
    }
}

impl KeyClaim {
    /// Notes that the request runs. `id` is that of its reservation.
    pub(super) fn start(&self, id: Option<ReservationId>) {
        if let Some(key_use) = &self.0 {
            let mut key_use = key_use.lock();
            key_use.id = id;
            key_use.state = State::Started;
        }
    }

    /// Notes the end of the request. If it had no effect, the key is free again.
    pub fn end(self, end: &OperationEnd) {
        if let Some(key_use) = &self.0
            && !end.estimated
            && is_unused(end.actual)
        {
            key_use.lock().state = State::Released;
        }
    }
}

impl Drop for KeyClaim {
    fn drop(&mut self) {
        if let Some(key_use) = &self.0 {
            let mut key_use = key_use.lock();
            key_use.state = if key_use.state == State::Started { State::Settled } else { State::Released };
        }
    }
}
