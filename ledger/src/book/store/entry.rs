//! The buffers and the results of the running log entry. They are not in a snapshot or in the digest.

use crate::book::accounts::lineage::LineageOutput;
use crate::book::check::TouchedAccounts;
use crate::book::store::bytes::RowBytes;
use crate::event::Effect;
use crate::usage::Rows;

#[derive(Debug, Default)]
pub(crate) struct RunningEntry {
    /// The index of the running command in its log entry.
    pub(crate) position: u32,
    pub(crate) touched: TouchedAccounts,
    pub(crate) effects: Vec<Effect>,
    /// Whether nobody takes the effects of ended reservations.
    pub(crate) skips_endings: bool,
    /// The rows that the running entry has added to the usage record.
    pub(crate) rows: Rows,
    pub(crate) sink: LineageOutput,
    pub(crate) bytes: RowBytes,
    pub(crate) work: TimerWork,
    pub(crate) new_rows: NewRows,
}

/// Timer work done for the entry that was begun.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimerWork {
    pub(crate) expired: u32,
    pub(crate) unknown: u32,
    pub(crate) forgotten: u32,
    /// Lineages that the beginning of the entry has checked for dropping.
    pub(crate) checked: usize,
    /// Whether timers of reservations, or of lineages, were still due after the work at the beginning of the entry.
    pub(crate) left_reservations: bool,
    pub(crate) left_lineages: bool,
}

/// Rows that the commands of the running entry have added.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NewRows {
    pub(crate) reservations: usize,
    pub(crate) lineages: usize,
}
