//! Applies a command that comes with its sender, its labels and its options. The sender matters because a gateway marks
//! the reservations of requests that it runs itself. A caller's command on such a reservation is refused.

use crate::answer::Refusal;
use crate::apply::CommandOutcome;
use crate::apply::request_checks::check_gateway_options;
use crate::book::{Book, IdRow};
use crate::capacity::ReserveOptions;
use crate::command::{Command, Sender};
use crate::labels::SentLabels;
use crate::rules::NEIGHBOURS;

impl Book {
    pub(super) fn apply_with_sender(
        &mut self,
        by: Option<&Sender>,
        labels: &SentLabels,
        options: Option<&ReserveOptions>,
        command: &Command,
    ) -> Result<CommandOutcome, Refusal> {
        // Nodes of releases before the rules version `NEIGHBOURS` ignore the sender and the labels of a credential. All
        // nodes must do the same until that version is active. So the leader can include these fields under every
        // version.
        if self.header.rules_version < NEIGHBOURS {
            return self.dispatch(command);
        }
        let options = options.unwrap_or(ReserveOptions::none());
        let by_gateway = by == Some(&Sender::Gateway);
        match (by, command) {
            (_, Command::Reserve(reserve)) => self.apply_reserve(reserve, labels, options, by_gateway),
            (_, Command::Report(report)) => self.apply_report(report, labels, &options.other_names, by),
            (Some(Sender::Caller(_)), _) if self.targets_gateway_reservation(command) => {
                Err(Refusal::RunByGateway)
            }
            (Some(Sender::Caller(tenant)), Command::Release(release)) => {
                self.apply_release(release, Some(tenant))
            }
            (_, Command::Settle(settle)) => {
                // A gateway's settlement has no sender.
                check_gateway_options(options, !matches!(by, Some(Sender::Caller(_))))?;
                self.apply_settle(settle, options.rate_tokens)
            }
            (_, Command::IssueShard(issue)) => {
                self.apply_issue_shard(issue, &options.other_names).map(CommandOutcome::from)
            }
            (_, Command::Adjust(adjust)) => {
                self.apply_adjust(adjust, &labels.all()).map(CommandOutcome::from)
            }
            (_, Command::Freeze(freeze)) => self.apply_freeze(freeze, labels.all()).map(CommandOutcome::from),
            (_, Command::Unfreeze(unfreeze)) => Ok(self.apply_unfreeze(unfreeze, labels.all()).into()),
            _ => self.dispatch(command),
        }
    }

    fn targets_gateway_reservation(&self, command: &Command) -> bool {
        let found = command.reservation().and_then(|id| self.find_by_id(id));
        matches!(found, Some(IdRow::Reservation(row_index)) if self.reservations.get(row_index).is_run_by_gateway())
    }
}
