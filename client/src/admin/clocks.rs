//! The members' clocks.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// Confirms that the members' clocks are right after a large step, so that the ledger follows them. The clock of this machine
    /// must show the same time. Repeating the call changes nothing.
    ///
    /// # Errors
    /// *Invalid* if the members' clocks show another time than this machine's.
    pub async fn accept_clocks(&self) -> Result<v1::AcceptClocksResponse, CallError> {
        let request = v1::AcceptClocksRequest { clock_ms: self.own_ms() };
        self.later_unary(Kind::Repeatable, request, methods::CLOCKS_ACCEPT).await
    }
}
