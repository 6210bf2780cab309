//! The table of reservations. It has the open ones, and ended ones that are remembered to answer retries. Each is
//! stored in a compact form (`packed.rs`). The submodules decide on new reservations and keep the indexes.

pub(super) mod holds;
pub(crate) mod judge;
pub(super) mod keys;
mod operation_text;
pub(super) mod packed;
pub(super) mod paths;
pub(super) mod row;
pub(super) mod shadow;
pub(super) mod sums;
mod unknowns;

use std::sync::Arc;

use crate::answer::Hold;
use crate::book::reservations::packed::{Packed, Scratch};
use crate::book::reservations::row::BookReservation;
use crate::book::store::bytes::RowBytes;
use crate::book::store::cells::{AllCells, Cells, FrozenCells};
use crate::book::store::counted::count;
use crate::book::store::table::{hash, hash_fixed, hash_row};
use crate::exact::Exact;
use crate::ids::ReservationId;
use crate::record::ReservationRow;

/// The number of reservations in one copy-on-write block of 2 KiB. A write after a snapshot copies its whole block.
const PER_LEAF: usize = 15;

/// The size of the cache for the hashes of *fixed* fields, which are those that never change. With it, an update of a
/// recent reservation hashes only the other fields.
const FIXED_KEPT: usize = 8_192;

/// Reservations by slot, packed.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    cells: Cells<Packed, PER_LEAF>,
    packer: Packer,
}

/// Packs rows and keeps the sum of their hashes.
#[derive(Debug, Default)]
struct Packer {
    sum: u128,
    row_bytes: RowBytes,
    scratch: Scratch,
    /// A cache of (slot, hash of the row's fixed fields), indexed by the slot modulo [`FIXED_KEPT`]. Each new row
    /// replaces one entry.
    fixed: Vec<Option<(u32, u128)>>,
}

impl Packer {
    fn pack_new(&mut self, slot: u32, row: &BookReservation) -> Packed {
        let fixed = hash_fixed(slot, row, &mut self.row_bytes);
        let at = slot as usize % FIXED_KEPT;
        if self.fixed.len() <= at {
            self.fixed.resize(at.plus(1), None);
        }
        self.fixed[at] = Some((slot, fixed));
        let hash = hash_row(fixed, row, &mut self.row_bytes);
        self.sum = self.sum.wrapping_add(hash);
        Packed::new(row, hash, &mut self.scratch)
    }

    fn update(&mut self, slot: u32, packed: &mut Packed, row: &BookReservation) {
        let bytes = &mut self.row_bytes;
        let fixed = match self.fixed[slot as usize % FIXED_KEPT] {
            Some((cached_slot, fixed)) if cached_slot == slot => fixed,
            _ => hash_fixed(slot, row, bytes),
        };
        // An ended reservation does not store its hash, so the hash is recomputed. Such reservations rarely change.
        let old_hash = packed.hash().unwrap_or_else(|| hash_row(fixed, &packed.unpack(), bytes));
        let hash = hash_row(fixed, row, bytes);
        self.sum = self.sum.wrapping_sub(old_hash).wrapping_add(hash);
        packed.update(row, hash, &mut self.scratch);
    }
}

impl Reservations {
    /// All taken slots are below this one.
    pub(crate) fn slots(&self) -> u32 {
        self.cells.slots()
    }

    /// The sum of the rows' hashes.
    pub(crate) fn sum(&self) -> u128 {
        self.packer.sum
    }

    /// Panics if the slot is free, like all functions that expect a taken slot.
    #[inline]
    fn packed(&self, slot: u32) -> &Packed {
        count("reservation");
        match self.cells.find(slot) {
            Some(packed) => packed,
            None => panic!("slot {slot} is vacant"),
        }
    }

    #[inline]
    pub(crate) fn id(&self, slot: u32) -> ReservationId {
        self.packed(slot).id()
    }

    pub(crate) fn hold(&self, slot: u32) -> &Arc<Hold> {
        self.packed(slot).hold()
    }

    pub(crate) fn is_open(&self, slot: u32) -> bool {
        self.packed(slot).is_open()
    }

    pub(crate) fn get(&self, slot: u32) -> BookReservation {
        self.packed(slot).unpack()
    }

    pub(crate) fn find(&self, slot: u32) -> Option<BookReservation> {
        self.cells.find(slot).map(Packed::unpack)
    }

    /// As [`Reservations::find`], but unpacks no reservation that has ended.
    pub(crate) fn find_open(&self, slot: u32) -> Option<BookReservation> {
        self.cells.find(slot).filter(|packed| packed.is_open()).map(Packed::unpack)
    }

    /// Begins to load a reservation into the processor's cache, and returns it.
    #[inline]
    pub(crate) fn prefetch(&self, slot: u32) -> Option<&Packed> {
        self.cells.prefetch(slot);
        self.cells.find(slot)
    }

    /// Puts a reservation into the smallest free slot.
    pub(crate) fn insert(&mut self, row: &BookReservation) -> u32 {
        self.cells.insert_with(|slot| self.packer.pack_new(slot, row))
    }

    /// Puts a reservation into a given slot, when a book is restored. False: the slot is taken.
    pub(crate) fn insert_at(&mut self, slot: u32, row: &BookReservation) -> bool {
        self.cells.find(slot).is_none() && self.cells.insert_at(slot, self.packer.pack_new(slot, row))
    }

    /// Replaces the reservation in a slot with its updated row.
    pub(crate) fn put(&mut self, slot: u32, row: &BookReservation) {
        count("reservation");
        self.packer.update(slot, self.cells.get_mut(slot), row);
    }

    /// `row`: the reservation in the slot.
    pub(crate) fn remove(&mut self, slot: u32, row: &BookReservation) {
        count("reservation");
        let packed = self.cells.remove(slot);
        let hash = packed.hash().unwrap_or_else(|| hash(slot, row, &mut self.packer.row_bytes));
        self.packer.sum = self.packer.sum.wrapping_sub(hash);
    }

    /// Does one log entry's share of the clean-up after a snapshot.
    pub(crate) fn merge_layers(&mut self) {
        self.cells.merge_layers();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, BookReservation)> {
        self.all().iter()
    }

    /// All reservations as they are now. Call it between entries.
    pub(crate) fn snapshot(&mut self) -> ReservationsSnapshot {
        ReservationsSnapshot(self.cells.snapshot())
    }

    pub(crate) fn all(&self) -> AllReservations<'_> {
        AllReservations(self.cells.all())
    }
}

/// The reservations at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ReservationsSnapshot(FrozenCells<Packed, PER_LEAF>);

impl ReservationsSnapshot {
    pub(crate) fn all(&self) -> AllReservations<'_> {
        AllReservations(self.0.all())
    }
}

/// The reservations of a book or of its snapshot, for reading all of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllReservations<'a>(AllCells<'a, Packed, PER_LEAF>);

impl<'a> AllReservations<'a> {
    pub(crate) fn len(self) -> usize {
        self.0.len()
    }

    pub(crate) fn find(self, slot: u32) -> Option<BookReservation> {
        self.0.find(slot).map(Packed::unpack)
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = (u32, BookReservation)> + use<'a> {
        self.0.iter().map(|(slot, packed)| (slot, packed.unpack()))
    }

    pub(crate) fn records(self) -> impl Iterator<Item = (u32, ReservationRow)> + use<'a> {
        self.0.iter().map(|(slot, packed)| (slot, packed.to_record()))
    }

    /// The sum computed from all rows, for audits.
    pub(crate) fn recompute_sum(self) -> u128 {
        let mut bytes = RowBytes::default();
        self.iter().fold(0, |sum, (slot, row)| u128::wrapping_add(sum, hash(slot, &row, &mut bytes)))
    }
}
