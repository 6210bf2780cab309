//! The types for reversals: an operator refunds the booking of one request, whole or in part.
//! docs/reference/ledger-rules.md has the rules.

use std::sync::Arc;

use super::{Details, Who};
use crate::answer::State;
use crate::ids::{ActorName, AdjustmentId, ReservationId};
use crate::labels::LineageId;
use crate::record::Lane;
use crate::unit::{Amounts, Unit};

/// See [`crate::Command::Reverse`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reverse {
    /// The id that the operator chose for this act. The same act again changes nothing.
    pub id: AdjustmentId,
    /// What to take back. Empty: all that is left.
    pub amounts: Amounts,
    /// Who asked for it.
    pub actor: ActorName,
    /// Why.
    pub reason: String,
    /// The booking. The book may have forgotten it, so the leader reads it from the usage record.
    pub booking: Recorded,
}

/// A booking as the sum of its rows, without its reversals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The id of its reservation, report or run.
    pub id: ReservationId,
    /// Its subject.
    pub who: Who,
    /// Its lane.
    pub lane: Lane,
    /// The currency of its cost.
    pub currency: Option<String>,
    /// The generation that it was admitted under.
    pub generation: u64,
    /// When it ended, ms.
    pub ended_at_ms: u64,
    /// Its usage as reports show it. No amount is 0.
    pub cost: Amounts,
    /// What it has spent on each total.
    pub legs: Vec<RecordedLeg>,
    /// The details for the new row if the refund is partial.
    pub details_of_part: Details,
    /// The details for the new row if the refund takes all that is left.
    pub details_of_rest: Details,
    /// From this time on, the booking is too old for a reversal, ms.
    pub until_ms: u64,
    /// Whether the record has a reversal of it.
    pub is_reversed: bool,
    /// [`crate::Book::open_ends`] at the last row that the leader has read.
    pub open_ends: OpenEnds,
}

/// What a booking has spent on one total.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedLeg {
    /// The lineage.
    pub lineage: Arc<LineageId>,
    /// Its unit.
    pub unit: Unit,
    /// Start of the epoch, ms.
    pub epoch_start_ms: u64,
    /// The amount.
    pub amount: u64,
}

/// The ways in which a booking can still change. Each such change also alters this value. So the ledger can detect that
/// the leader has read an outdated booking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenEnds {
    /// It is an estimate that may be corrected.
    pub is_estimate: bool,
    /// It has a dispute that may be confirmed.
    pub is_disputed: bool,
}

/// One reversal of a booking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// [`Reverse::id`].
    pub id: AdjustmentId,
    /// [`Reverse::amounts`].
    pub asked: Amounts,
    /// What it took back.
    pub returned: Amounts,
    /// What was left of the booking's cost afterwards.
    pub left: Amounts,
}

/// What the book keeps of a booking with reversals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReversedBooking {
    /// [`Recorded::id`].
    pub id: ReservationId,
    /// [`Recorded::until_ms`].
    pub until_ms: u64,
    /// Its reversals in order.
    pub parts: Vec<Part>,
}

/// The answer to a reversal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reversed {
    /// What was booked.
    pub part: Part,
    /// False: it was booked when its id was first used.
    pub is_new: bool,
    /// The legs whose epoch has ended. Each has the part of its amount that the running epoch has repaid as debt.
    pub ended: Vec<RecordedLeg>,
}

/// See [`crate::Refusal::Reversal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The time for reversals of the booking has passed.
    TooOld,
    /// The booking may have got another row since the leader has read it.
    Changed,
    /// Less is left of the booking than the reversal asks for, or nothing.
    Left(Amounts),
    /// The booking already has the maximum number of partial reversals.
    TooManyParts,
    /// A booking with a reversal cannot be corrected. It is in this state.
    Final(State),
    /// A reversal in part must wait until the booking's dispute is decided.
    Disputed,
}
