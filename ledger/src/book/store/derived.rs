//! The part of the book that can be computed from its rows: indexes, timers and sums. None of this is in a snapshot
//! or in the digest; a restore builds it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::answer::State;
use crate::book::Lineages;
use crate::book::accounts::debts::Debts;
use crate::book::accounts::names::LineageNames;
use crate::book::accounts::openings::LineageTemplates;
use crate::book::expiry::timers::Timers;
use crate::book::expiry::wakes::Wakes;
use crate::book::labels::ValueIndex;
use crate::book::neighbours::{DisputeIndex, Shares};
use crate::book::reservations::Reservations;
use crate::book::reservations::holds::Holds;
use crate::book::reservations::keys::Keys;
use crate::book::reservations::paths::Paths;
use crate::book::reservations::sums::Sums;
use crate::book::shards::ShardIndex;
use crate::book::store::id_index::IdIndex;
use crate::book::store::index::Index;
use crate::book::store::index_hash::{hash_more, hash_names};
use crate::book::store::table::Table;
use crate::credential::SecretHash;
use crate::exact::Exact;
use crate::ids::{AdjustmentId, CredentialId, ReservationId, TenantId, UserId};
use crate::labels::{LineageId, is_label};
use crate::record::{ClosedAccount, Tombstone};

/// What a reservation id belongs to, with its row index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdRow {
    Reservation(u32),
    Tombstone(u32),
}

/// How many reservations are in each stored state. It also has two sums of held amounts, which must be equal (C4 in
/// `ledger/INVARIANTS.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) reserved: u64,
    pub(crate) started: u64,
    pub(crate) unknown: u64,
    pub(crate) ended: u64,
    /// Lineages in debt.
    pub(crate) indebted: u64,
    /// Accounts of the shadow lane, open and closed.
    pub(crate) shadow_accounts: usize,
    /// Per unit: `reserved` over all accounts.
    pub(crate) held_on_accounts: [u128; 4],
    /// Per unit: what open reservations hold, summed over all their limits.
    pub(crate) held_by_legs: [u128; 4],
}

impl Tally {
    pub(crate) fn open(&self) -> u64 {
        self.reserved.plus(self.started).plus(self.unknown)
    }

    pub(crate) fn increment(&mut self, state: State) {
        self.counter_mut(state).increase(1);
    }

    pub(crate) fn decrement(&mut self, state: State) {
        self.counter_mut(state).decrease(1);
    }

    fn counter_mut(&mut self, state: State) -> &mut u64 {
        match state {
            State::Reserved | State::Expiring => &mut self.reserved,
            State::Started => &mut self.started,
            State::UsageUnknown => &mut self.unknown,
            State::Expired | State::Released | State::Settled | State::SettledWithDebt => &mut self.ended,
        }
    }
}

/// The id index stores a *location* for each id: a row index, with this bit set if the row is a tombstone.
const TOMBSTONE: u32 = 1 << 31;

#[derive(Debug, Default)]
pub(crate) struct DerivedState {
    pub(crate) registry: crate::book::registry::RegistryIndex,
    ids: IdIndex,
    pub(crate) keys: Keys,
    pub(crate) holds: Holds,
    lineages: Index,
    /// (hash of limit and subject, row index) of the lineages that are keyed by route, model, region or group. With it,
    /// a subject's lineages of a limit are found without a search through all lineages.
    split: BTreeSet<(u64, u32)>,
    /// (tag of the limit, row index) of the lineages that have lasting credits, or have had some.
    pub(crate) credited: BTreeSet<(u32, u32)>,
    /// Closed accounts by the row index of their lineage and their number.
    closed: BTreeMap<(u32, u32), u32>,
    /// Timers with the same due time are ordered by id for reservations and tombstones, and by row index for lineages.
    pub(crate) reservation_timers: Timers<[u64; 2]>,
    pub(crate) tombstone_timers: Timers<[u64; 2]>,
    pub(crate) lineage_timers: Timers<u32>,
    /// Lineages by the last generation that they have seen, in place of a due time.
    pub(crate) seen: Timers<u32>,
    /// Ids of credentials by the hash of their secret.
    pub(crate) secrets: BTreeMap<SecretHash, CredentialId>,
    /// (when it expires, id) of child keys.
    pub(crate) children_due: BTreeSet<(u64, CredentialId)>,
    /// How many remembered adjustments have an idempotency key.
    pub(crate) adjustment_key_count: usize,
    /// (when it may be forgotten, id) of remembered adjustments.
    pub(crate) adjustments_due: BTreeSet<(u64, AdjustmentId)>,
    /// (since when, id) of reservations with unknown usage.
    pub(crate) unknown: BTreeSet<(u64, ReservationId)>,
    /// (when its slots return or it is settled as held, id) of reservations with unknown usage.
    pub(crate) unknown_due: BTreeSet<(u64, ReservationId)>,
    /// Generations of the old plans that untouched lineages depend on.
    pub(crate) formative_plans: BTreeSet<u64>,
    pub(crate) shares: Shares,
    pub(crate) values: ValueIndex,
    pub(crate) disputes: DisputeIndex,
    pub(crate) wakes: Wakes,
    pub(crate) debts: Debts,
    pub(crate) paths: Paths,
    pub(crate) templates: LineageTemplates,
    pub(crate) tally: Tally,
    pub(crate) sums: Sums,
    pub(crate) shards: ShardIndex,
}

impl DerivedState {
    pub(crate) fn find_id(
        &self,
        reservations: &Reservations,
        tombstones: &Table<Tombstone>,
        id: ReservationId,
    ) -> Option<IdRow> {
        let location = self.ids.find(id, |location| read_id_at(reservations, tombstones, location) == id)?;
        Some(match location & TOMBSTONE {
            0 => IdRow::Reservation(location),
            _ => IdRow::Tombstone(location & !TOMBSTONE),
        })
    }

    /// The row index that probably has this reservation. Reads no row.
    #[inline]
    pub(crate) fn guess_row_index(&self, id: ReservationId) -> Option<u32> {
        self.ids.find(id, |location| location & TOMBSTONE == 0)
    }

    /// Adds an id to the index. It must not be there yet.
    pub(crate) fn add_id(&mut self, id: ReservationId, found: IdRow) {
        self.ids.insert(id, encode_location(found));
    }

    pub(crate) fn remove_id(&mut self, id: ReservationId, found: IdRow) {
        self.ids.remove(id, encode_location(found));
    }

    pub(crate) fn find_lineage(&self, lineages: &Lineages, names: LineageNames<'_>) -> Option<u32> {
        self.lineages.find(names.hash(), |row_index| names.matches(&lineages.get(row_index).key))
    }

    /// The row index that probably has the lineage whose names have this hash. Reads no row.
    #[inline]
    pub(crate) fn guess_lineage(&self, hash: u64) -> Option<u32> {
        self.lineages.find(hash, |_| true)
    }

    pub(crate) fn add_lineage(&mut self, lineages: &Lineages, row_index: u32) {
        let key = &lineages.get(row_index).key;
        self.lineages.insert(LineageNames::from(key.as_ref()).hash(), row_index);
        if is_split(key) {
            self.split.insert((hash_subject(key), row_index));
        }
    }

    /// A limit's lineages for the subject of `base` that are keyed by route, model or region, in both lanes, with their
    /// row indexes, from `first` on.
    pub(crate) fn split_lineages<'a>(
        &'a self,
        lineages: &'a Lineages,
        base: &'a LineageId,
        first: u32,
    ) -> impl Iterator<Item = (u32, &'a Arc<LineageId>)> {
        let hash = hash_subject(base);
        let keys = self
            .split
            .range((hash, first)..=(hash, u32::MAX))
            .map(|(_, row_index)| (*row_index, &lineages.get(*row_index).key));
        keys.filter(|(_, key)| {
            (&key.limit, &key.tenant, &key.user) == (&base.limit, &base.tenant, &base.user)
                && base.each_label().all(|(name, value)| key.dimensions.get(name) == Some(value))
        })
    }

    pub(crate) fn remove_lineage(&mut self, key: &LineageId, row_index: u32) {
        self.lineages.remove(LineageNames::from(key).hash(), row_index);
        if is_split(key) {
            self.split.remove(&(hash_subject(key), row_index));
        }
    }

    pub(crate) fn closed_index(&self, lineage: u32, account: u32) -> Option<u32> {
        self.closed.get(&(lineage, account)).copied()
    }

    /// The closed accounts of a lineage from one number on, by number.
    pub(crate) fn closed_indexes(
        &self,
        lineage: u32,
        first: u32,
    ) -> impl DoubleEndedIterator<Item = u32> + '_ {
        self.closed.range((lineage, first)..=(lineage, u32::MAX)).map(|(_, row_index)| *row_index)
    }

    pub(crate) fn add_closed(&mut self, row: &ClosedAccount, row_index: u32) {
        self.closed.insert((row.lineage, row.account.number), row_index);
    }

    pub(crate) fn remove_closed(&mut self, row: &ClosedAccount) {
        self.closed.remove(&(row.lineage, row.account.number));
    }
}

fn encode_location(id_row: IdRow) -> u32 {
    match id_row {
        IdRow::Reservation(row_index) => row_index,
        IdRow::Tombstone(row_index) => row_index | TOMBSTONE,
    }
}

fn read_id_at(reservations: &Reservations, tombstones: &Table<Tombstone>, location: u32) -> ReservationId {
    match location & TOMBSTONE {
        0 => reservations.id(location),
        _ => tombstones.get(location & !TOMBSTONE).id,
    }
}

/// Whether a lineage is keyed by route, model or region, or is a group's.
fn is_split(key: &LineageId) -> bool {
    key.dimensions.iter().any(|(name, _)| key.tenant.is_none() || !is_label(name))
}

/// The key in the index `split`. For a tenant's lineages it includes the label values. So a query for the tenant does
/// not go through all its agent runs and API keys.
fn hash_subject(key: &LineageId) -> u64 {
    let owner = hash_names(&[
        Some(key.limit.as_str()),
        key.tenant.as_ref().map(TenantId::as_str),
        key.user.as_ref().map(UserId::as_str),
    ]);
    key.each_label().filter(|_| key.tenant.is_some()).fold(owner, |hash, (_, value)| hash_more(hash, value))
}

const _: () = assert!(crate::limits::RESERVATIONS_KEPT_MAX < TOMBSTONE as usize);
