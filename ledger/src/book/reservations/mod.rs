//! The table of reservations. It has the open ones, and ended ones that are remembered to answer retries. Each is
//! stored in a compact form (`packed.rs`). The submodules decide on new reservations and keep the indexes.

pub(super) mod budgets;
mod freezes;
pub(super) mod grant;
pub(super) mod holds;
pub(crate) mod judge;
pub(super) mod keys;
pub(super) mod legs;
mod money;
pub(super) mod new_row;
mod operation_text;
pub(super) mod packed;
pub(super) mod paths;
pub(super) mod rates;
mod repeats;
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

/// The size of the cache for the hashes of *fixed* fields, which only [`Reservations::replace_open`] changes. With
/// it, an update of a recent reservation hashes only the other fields.
const FIXED_KEPT: usize = 8_192;

/// Reservations by row index, packed.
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
    /// A cache of (row index, hash of the row's fixed fields), at the row index modulo [`FIXED_KEPT`]. Each new row
    /// replaces one entry.
    fixed: Vec<Option<(u32, u128)>>,
}

impl Packer {
    fn pack_new(&mut self, row_index: u32, row: &BookReservation) -> Packed {
        let fixed = hash_fixed(row_index, row, &mut self.row_bytes);
        let at = row_index as usize % FIXED_KEPT;
        if self.fixed.len() <= at {
            self.fixed.resize(at.plus(1), None);
        }
        self.fixed[at] = Some((row_index, fixed));
        let hash = hash_row(fixed, row, &mut self.row_bytes);
        self.sum = self.sum.wrapping_add(hash);
        Packed::new(row, hash, &mut self.scratch)
    }

    fn update(&mut self, row_index: u32, packed: &mut Packed, row: &BookReservation) {
        let bytes = &mut self.row_bytes;
        let fixed = match self.fixed[row_index as usize % FIXED_KEPT] {
            Some((cached_index, fixed)) if cached_index == row_index => fixed,
            _ => hash_fixed(row_index, row, bytes),
        };
        // An ended reservation does not store its hash, so the hash is recomputed. Such reservations rarely change.
        let old_hash = packed.hash().unwrap_or_else(|| hash_row(fixed, &packed.unpack(), bytes));
        let hash = hash_row(fixed, row, bytes);
        self.sum = self.sum.wrapping_sub(old_hash).wrapping_add(hash);
        packed.update(row, hash, &mut self.scratch);
    }
}

impl Reservations {
    /// All taken row indexes are below this one.
    pub(crate) fn index_end(&self) -> u32 {
        self.cells.index_end()
    }

    /// The sum of the rows' hashes.
    pub(crate) fn sum(&self) -> u128 {
        self.packer.sum
    }

    /// Panics if the row index is free, like all functions that expect a taken row index.
    #[inline]
    fn packed(&self, row_index: u32) -> &Packed {
        count("reservation");
        match self.cells.find(row_index) {
            Some(packed) => packed,
            None => panic!("no row has the index {row_index}"),
        }
    }

    #[inline]
    pub(crate) fn id(&self, row_index: u32) -> ReservationId {
        self.packed(row_index).id()
    }

    pub(crate) fn hold(&self, row_index: u32) -> &Arc<Hold> {
        self.packed(row_index).hold()
    }

    pub(crate) fn is_open(&self, row_index: u32) -> bool {
        self.packed(row_index).is_open()
    }

    pub(crate) fn get(&self, row_index: u32) -> BookReservation {
        self.packed(row_index).unpack()
    }

    pub(crate) fn find(&self, row_index: u32) -> Option<BookReservation> {
        self.cells.find(row_index).map(Packed::unpack)
    }

    /// As [`Reservations::find`], but unpacks no reservation that has ended.
    pub(crate) fn find_open(&self, row_index: u32) -> Option<BookReservation> {
        self.cells.find(row_index).filter(|packed| packed.is_open()).map(Packed::unpack)
    }

    /// Begins to load a reservation into the processor's cache, and returns it.
    #[inline]
    pub(crate) fn prefetch(&self, row_index: u32) -> Option<&Packed> {
        self.cells.prefetch(row_index);
        self.cells.find(row_index)
    }

    /// Puts a reservation at the smallest free row index.
    pub(crate) fn insert(&mut self, row: &BookReservation) -> u32 {
        self.cells.insert_with(|row_index| self.packer.pack_new(row_index, row))
    }

    /// Puts a reservation at a given row index, when a book is restored. False: the index is taken.
    pub(crate) fn insert_at(&mut self, row_index: u32, row: &BookReservation) -> bool {
        self.cells.find(row_index).is_none()
            && self.cells.insert_at(row_index, self.packer.pack_new(row_index, row))
    }

    /// Replaces the reservation at a row index with its updated row.
    pub(crate) fn put(&mut self, row_index: u32, row: &BookReservation) {
        count("reservation");
        self.packer.update(row_index, self.cells.get_mut(row_index), row);
    }

    /// As [`Reservations::put`], for an open reservation whose fixed fields have changed too.
    pub(crate) fn replace_open(&mut self, row_index: u32, row: &BookReservation) {
        count("reservation");
        let packed = self.cells.get_mut(row_index);
        let Some(old_hash) = packed.hash() else { panic!("the reservation {} has ended", row.id) };
        self.packer.sum = self.packer.sum.wrapping_sub(old_hash);
        *packed = self.packer.pack_new(row_index, row);
    }

    /// `row`: the reservation at that row index.
    pub(crate) fn remove(&mut self, row_index: u32, row: &BookReservation) {
        count("reservation");
        let packed = self.cells.remove(row_index);
        let hash = packed.hash().unwrap_or_else(|| hash(row_index, row, &mut self.packer.row_bytes));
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

    pub(crate) fn iter(self) -> impl Iterator<Item = (u32, BookReservation)> + use<'a> {
        self.0.iter().map(|(row_index, packed)| (row_index, packed.unpack()))
    }

    pub(crate) fn records(self) -> impl Iterator<Item = (u32, ReservationRow)> + use<'a> {
        self.0.iter().map(|(row_index, packed)| (row_index, packed.to_record()))
    }

    /// The sum computed from all rows, for audits.
    pub(crate) fn recompute_sum(self) -> u128 {
        let mut bytes = RowBytes::default();
        self.iter()
            .fold(0, |sum, (row_index, row)| u128::wrapping_add(sum, hash(row_index, &row, &mut bytes)))
    }
}
