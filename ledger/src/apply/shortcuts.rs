//! Lets the commands of one log entry save work.

use crate::answer::Answer;
use crate::apply::CommandOutcome;
use crate::book::BookReservation;

/// Work that the commands of one log entry can save. The book and the answers are the same without it.
#[derive(Default)]
pub(crate) struct Shortcuts {
    /// Whether nobody reads the answers.
    pub(crate) is_quiet: bool,
    /// Whether the running command is a reserve, and the next command is its start.
    pub(crate) start_follows: bool,
    /// The reservation that such a reserve has made. The start stores it, so the row is packed, hashed and scheduled only once.
    pub(crate) unstored: Option<BookReservation>,
}

impl Shortcuts {
    /// The result of a command that has `row` at hand. Saves unpacking the row again for its receipt.
    #[inline]
    pub(super) fn answer_with_receipt(&self, row: &BookReservation, now_ms: u64) -> CommandOutcome {
        if self.is_quiet {
            CommandOutcome::Unread
        } else {
            Answer::Reservation(row.receipt(now_ms).into()).into()
        }
    }
}
