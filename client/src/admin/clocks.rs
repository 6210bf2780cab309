//! Calls about time: asks a cluster member for the ledger's time, and lets an operator confirm that the members' clocks
//! are right after they have jumped.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;
use crate::limits::CLOCK_QUESTION_TIMEOUT;

impl Client {
    /// As [`Client::ledger_ms`], but first asks a member if no answer has reported the ledger's time yet. If none answers soon, this
    /// is the time of this machine; the next call then reports what is wrong.
    pub async fn ask_ledger_ms(&self) -> u64 {
        if self.clock_ahead_ms().is_none() {
            let client = self.with_deadline(self.options.deadline.min(CLOCK_QUESTION_TIMEOUT));
            let sent_ms = self.local_time_ms();
            if let Ok(list) = client.with_fast_failure().members().await {
                self.core().clock.heard(list.ledger_ms, sent_ms, self.local_time_ms());
            }
        }
        self.ledger_ms()
    }

    /// Confirms that the members' clocks are right after a large step, so that the ledger follows them. The clock of this machine
    /// must show the same time. Repeating the call changes nothing.
    ///
    /// # Errors
    /// *Invalid* if the members' clocks show another time than this machine's.
    pub async fn accept_clocks(&self) -> Result<v1::AcceptClocksResponse, CallError> {
        let request = v1::AcceptClocksRequest { clock_ms: self.local_time_ms() };
        self.unary(Kind::Repeatable, request, methods::CLOCKS_ACCEPT).await
    }
}
