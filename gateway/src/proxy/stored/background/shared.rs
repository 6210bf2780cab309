//! Records running work in the registry, so that any gateway can settle it. node/FORMATS.md describes the entries.
//!
//! Each tenant may fill only its share of the registry. A *link* is a second entry, whose key has the provider's id and
//! the reservation's id.
//!
//! 1. Before the provider is called, the work gets its entry, under the id of its reservation. So a full share refuses the request
//!    while it has cost nothing.
//! 2. Before the caller learns the provider's id, the entry has that id, and a link leads from the id to the entry.
//! 3. One gateway follows the work, and keeps its claim in the entry fresh. Another gateway takes over a claim that is overdue.
//! 4. The entry is removed only after the ledger has confirmed the end. So work without an entry holds no usage.

use holdfast_client::admission::engine::Refusal;
use holdfast_client::{ReservationId, TenantId, v1};
use holdfast_proto::ledger::limits::REGISTRY_VALUE_BYTES_MAX;
use prost::Message;

use crate::limits::{WORK_GROWTH_BYTES, WORK_KEPT_MS, WORK_LINKS_PAGE, WORK_UNANSWERED_MS};
use crate::proxy::stored::Store;
use crate::registry::{Registry, key, message, value};

pub(super) const SPACE: &str = "running_work";

/// The value of an entry.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredWork {
    /// The operation id that the reservation was started with.
    #[prost(string, tag = "1")]
    pub(super) operation: String,
    /// The same [`Record`](super::record::Record) as in the journal.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) record: Vec<u8>,
    /// The address of the upstream. It tells apart upstreams that have no name.
    #[prost(string, tag = "3")]
    pub(super) upstream_url: String,
    /// Absent until the provider has named the work.
    #[prost(message, optional, tag = "4")]
    pub(super) claim: Option<Claim>,
    /// How many streams of the response callers are reading, at all gateways.
    #[prost(uint32, tag = "5")]
    pub(super) open_streams: u32,
    /// The estimated tokens in the streams that have ended.
    #[prost(uint64, tag = "6")]
    pub(super) received: u64,
}

/// Who follows the work.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Claim {
    #[prost(string, tag = "1")]
    pub(super) gateway: String,
    /// From this time of the ledger on, another gateway may adopt the work.
    #[prost(uint64, tag = "2")]
    pub(super) overdue_at_ms: u64,
}

/// Work that has a reservation in the ledger.
pub(crate) struct SharedWork {
    pub(super) tenant: TenantId,
    pub(super) reservation: ReservationId,
    pub(super) usage_deadline_ms: u64,
    /// The provider's id. Empty until the provider has answered.
    pub(super) id: String,
    pub(super) stored: StoredWork,
}

/// Who has to settle the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Follower {
    This,
    Other,
    /// It is settled.
    Nobody,
}

fn work_key(tenant: &TenantId, reservation: ReservationId) -> v1::EntryKey {
    key(SPACE, Some(tenant), reservation.to_string())
}

/// The reservations of the unsettled work with a provider's id. Two upstreams may use the same id.
pub(super) async fn reservations_of(registry: &Registry, id: &str) -> Result<Vec<ReservationId>, Refusal> {
    let prefix = format!("{id} ");
    let mut reservations = Vec::new();
    let mut after = Some(key(SPACE, None, prefix.clone()));
    while let Some(from) = after.filter(|after| after.name.starts_with(&prefix)) {
        let page = registry.page(from, false, WORK_LINKS_PAGE).await?;
        let names = page.entries.iter().filter_map(|entry| entry.key.as_ref()?.name.strip_prefix(&prefix));
        reservations.extend(names.filter_map(|name| name.parse::<ReservationId>().ok()));
        after = page.next;
    }
    Ok(reservations)
}

/// The entry of a reservation, if the provider has named its work.
pub(super) async fn read(
    registry: &Registry,
    tenant: &TenantId,
    reservation: ReservationId,
) -> Result<Option<StoredWork>, Refusal> {
    let entry = registry.get(&work_key(tenant, reservation)).await?;
    Ok(entry.as_ref().and_then(message::<StoredWork>).filter(|stored| stored.claim.is_some()))
}

/// Changes the entry of a reservation, if it has one.
pub(super) async fn change(
    registry: &Registry,
    tenant: &TenantId,
    reservation: ReservationId,
    edit: impl Fn(&mut StoredWork),
) -> Result<(), Refusal> {
    let key = work_key(tenant, reservation);
    let mut entry = registry.get(&key).await?;
    while let Some((current, mut stored)) =
        entry.as_ref().and_then(|current| Some((current, message(current)?)))
    {
        edit(&mut stored);
        let ends_at_ms = current.value.as_ref().and_then(|value| value.ends_at_ms).unwrap_or_default();
        let swapped = registry.swap(&key, Some(current.version), Some(value(&stored, ends_at_ms))).await?;
        // After a conflict, try again with the current entry. After a success, this ends the loop.
        entry = swapped.err().flatten();
    }
    Ok(())
}

impl SharedWork {
    fn key(&self) -> v1::EntryKey {
        work_key(&self.tenant, self.reservation)
    }

    /// A link has no tenant, since it is made after the provider was called, when no share may refuse it any more. The share
    /// still bounds the links: each one belongs to an entry.
    fn link(&self) -> v1::EntryKey {
        key(SPACE, None, format!("{} {}", self.id, self.reservation))
    }

    /// Whether the provider has not named the work yet.
    pub(crate) fn lacks_id(&self) -> bool {
        self.id.is_empty()
    }

    /// Whether the entry still fits when the provider's answer is added.
    pub(super) fn fits(&self) -> bool {
        self.stored.encoded_len() + WORK_GROWTH_BYTES <= REGISTRY_VALUE_BYTES_MAX
    }

    /// Makes the entry before the provider is called. If this gateway is lost now, the entry ends by itself.
    pub(super) async fn announce(&self, store: &Store, registry: &Registry) -> Result<(), Refusal> {
        let ends_at_ms = store.services.admission.ledger_ms() + WORK_UNANSWERED_MS;
        registry.put(&self.key(), Some(value(&self.stored, ends_at_ms))).await
    }

    /// Makes or renews this gateway's claim, unless another gateway has a fresh one.
    pub(super) async fn claim(&self, store: &Store, registry: &Registry) -> Result<Follower, Refusal> {
        let key = self.key();
        let gateway = &store.services.config.name;
        let mut entry = registry.get(&key).await?;
        loop {
            let now_ms = store.services.admission.ledger_ms();
            let ends_at_ms = now_ms + WORK_KEPT_MS;
            // The follower renews after a third of the usage deadline. So half of the deadline is left for an adoption.
            let overdue_at_ms = now_ms + self.usage_deadline_ms / 2;

            // Look at the current claim.
            let claimed_work =
                entry.as_ref().and_then(message::<StoredWork>).filter(|stored| stored.claim.is_some());
            let StoredWork { open_streams, received, .. } = *claimed_work.as_ref().unwrap_or(&self.stored);
            match claimed_work.and_then(|stored| stored.claim) {
                Some(claim) if claim.gateway != *gateway && now_ms < claim.overdue_at_ms => {
                    return Ok(Follower::Other);
                }
                // This gateway's own claim is still fresh, so nothing has to be written.
                Some(claim) if claim.overdue_at_ms > now_ms + self.usage_deadline_ms / 3 => {
                    return Ok(Follower::This);
                }
                Some(_) => {}
                // A missing entry does not prove that the work is settled: it may have begun under a rules version
                // without a registry. So ask the ledger.
                None if entry.is_none() && self.is_final(store).await => {
                    return Ok(Follower::Nobody);
                }
                None => registry.put(&self.link(), Some(value(&(), ends_at_ms))).await?,
            }

            // Write this gateway's claim. If the entry has changed meanwhile, decide again.
            let claim = Some(Claim { gateway: gateway.clone(), overdue_at_ms });
            let claimed =
                value(&StoredWork { claim, open_streams, received, ..self.stored.clone() }, ends_at_ms);
            match registry.swap(&key, entry.map(|entry| entry.version), Some(claimed)).await? {
                Ok(()) => return Ok(Follower::This),
                Err(current_entry) => entry = current_entry,
            }
        }
    }

    /// Whether nothing is left to book. False also if the ledger does not say.
    pub(super) async fn is_final(&self, store: &Store) -> bool {
        match store.services.operations.is_final(self.reservation).await {
            Some(is_final) => is_final,
            None => {
                store.services.operations.is_lost(self.reservation, &self.tenant, &self.id).await
                    == Some(false)
            }
        }
    }

    /// Removes the entry of work that is settled. If this fails, the gateway that adopts the entry removes it.
    pub(super) async fn remove(&self, registry: &Registry) -> Result<(), Refusal> {
        if !self.lacks_id() {
            registry.put(&self.link(), None).await?;
        }
        registry.put(&self.key(), None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let claim = Some(Claim { gateway: "g".into(), overdue_at_ms: 5 });
        let stored = StoredWork {
            operation: "o".into(),
            record: b"{}".into(),
            upstream_url: "u".into(),
            claim,
            open_streams: 1,
            received: 7,
        };
        assert_eq!(
            stored.encode_to_vec(),
            b"\x0a\x01o\x12\x02{}\x1a\x01u\x22\x05\x0a\x01g\x10\x05\x28\x01\x30\x07"
        );
    }
}
