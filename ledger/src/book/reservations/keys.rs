//! The index of idempotency keys, per tenant. Derived from the rows: a key is forgotten with its reservation.

use crate::book::reservations::Reservations;
use crate::book::reservations::row::BookReservation;
use crate::book::store::index::Index;
use crate::book::store::index_hash::hash_names;
use crate::ids::{IdempotencyKey, TenantId};

/// Row indexes of the reservations that were made with a key.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    by_key: Index,
}

impl Keys {
    /// The reservation that a tenant made with a key.
    pub(crate) fn find(
        &self,
        reservations: &Reservations,
        tenant: &TenantId,
        key: &IdempotencyKey,
    ) -> Option<u32> {
        let is_it = |row_index: u32| {
            let row = reservations.get(row_index);
            row.key() == Some(key) && row.hold.subject.tenant == *tenant
        };
        self.by_key.find(hash(tenant, key), is_it)
    }

    /// Adds a reservation, if it was made with a key. The key must not be there yet.
    pub(crate) fn add(&mut self, row: &BookReservation, row_index: u32) {
        if let Some(hash) = hash_row_key(row) {
            self.by_key.insert(hash, row_index);
        }
    }

    /// Removes a reservation.
    pub(crate) fn remove(&mut self, row: &BookReservation, row_index: u32) {
        if let Some(hash) = hash_row_key(row) {
            self.by_key.remove(hash, row_index);
        }
    }
}

fn hash_row_key(row: &BookReservation) -> Option<u64> {
    row.key().map(|key| hash(&row.hold.subject.tenant, key))
}

fn hash(tenant: &TenantId, key: &IdempotencyKey) -> u64 {
    hash_names(&[Some(tenant.as_str()), Some(key.as_str())])
}
