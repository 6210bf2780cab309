//! What a command needs beside its own content.

use crate::answer::Answer;
use crate::apply::CommandOutcome;
use crate::book::BookReservation;
use crate::capacity::ReserveOptions;
use crate::command::{Command, Sender};
use crate::ids::TenantId;
use crate::labels::SentLabels;
use crate::rules::SENDERS;
use crate::usage::Details;

/// What was sent with a command. A plain command has no sender, labels, options or details.
pub(crate) struct CommandContext<'a> {
    pub(crate) sender: Option<&'a Sender>,
    /// Only for a command that has no request.
    pub(crate) labels: &'a SentLabels,
    pub(crate) options: &'a ReserveOptions,
    /// They go into the command's row of the usage record.
    pub(crate) details: &'a Details,
}

impl<'a> CommandContext<'a> {
    /// Takes a command out of [`Command::Sent`].
    #[inline]
    pub(super) fn unpack(command: &'a Command, rules_version: u32) -> (&'a Command, CommandContext<'a>) {
        match command {
            // Nodes of earlier releases ignore these fields, so all nodes must do the same until their version is active. The
            // leader can then include them under every version.
            Command::Sent { by, labels, details, options, command } if rules_version >= SENDERS => {
                let options = options.as_deref().unwrap_or(ReserveOptions::none());
                (command, CommandContext { sender: by.as_ref(), labels, options, details })
            }
            _ => {
                let context = CommandContext {
                    sender: None,
                    labels: SentLabels::none(),
                    options: ReserveOptions::none(),
                    details: const { &Details::NONE },
                };
                (command.plain(), context)
            }
        }
    }

    /// Whether a gateway runs or measures the request itself.
    pub(crate) fn is_by_gateway(&self) -> bool {
        matches!(self.sender, Some(Sender::Gateway))
    }

    /// The tenant of the caller who has sent the command. `None` for gateways and operators.
    pub(crate) fn caller(&self) -> Option<&'a TenantId> {
        if let Some(Sender::Caller(tenant)) = self.sender { Some(tenant) } else { None }
    }
}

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
