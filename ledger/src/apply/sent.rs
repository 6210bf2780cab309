//! A command with its sender: a gateway marks what it runs itself, and a caller cannot change that.

use crate::answer::Refusal;
use crate::apply::Applied;
use crate::book::{Book, Found};
use crate::command::{Command, Sender};
use crate::rules::NEIGHBOURS;

impl Book {
    pub(super) fn apply_sent(&mut self, by: &Sender, command: &Command) -> Result<Applied, Refusal> {
        // Members of an earlier release do not read the sender. So the leader can propose it under every rules version.
        if self.header.rules_version < NEIGHBOURS {
            return self.dispatch(command);
        }
        match (by, command) {
            (Sender::Gateway, Command::Reserve(reserve)) => self.apply_reserve(reserve, true),
            (Sender::Gateway, Command::Report(report)) => self.apply_report(report, true),
            (Sender::Caller(_), _) if self.names_a_gateways(command) => Err(Refusal::RunByGateway),
            (Sender::Caller(tenant), Command::Release(release)) => self.apply_release(release, Some(tenant)),
            _ => self.dispatch(command),
        }
    }

    fn names_a_gateways(&self, command: &Command) -> bool {
        let found = command.reservation().and_then(|id| self.find(id));
        matches!(found, Some(Found::Reservation(slot)) if self.reservations.get(slot).is_gateways())
    }
}
