//! Reports of usage that happened without a reservation, and reversals of usage that did not happen.

use holdfast_proto::convert::answers::Decided;
use holdfast_proto::ledger::command::{Report, Sender};
use holdfast_proto::ledger::ids::ActorName;
use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::{CallError, Unknown};

impl Client {
    /// Returns a handle whose [reports](Client::report) are an operator's: they neither freeze nor are
    /// disputed. If the credential lacks the role of an operator, they are ordinary reports.
    #[must_use]
    pub fn as_operator(&self, actor: &ActorName) -> Client {
        let mut client = self.clone();
        client.sender = Some(Sender::Operator(actor.clone()));
        client
    }

    /// Takes back a booking of the usage record, whole or in part. After an *unknown* outcome, repeat the call with the same request.
    ///
    /// # Errors
    /// - *Invalid* with UNSUPPORTED if the leader lacks rows since the booking.
    /// - *Rejected* with NOT_FOUND if there is no such booking, with ID_TOO_OLD if it is too old, and with CONFLICT if less of it is left.
    pub async fn reverse(&self, request: v1::ReverseRequest) -> Result<v1::ReverseResponse, CallError> {
        self.unary(Kind::Repeatable, request, methods::USAGE_RECORD_REVERSE).await
    }

    /// Books usage that has happened already, on every limit that applies and whatever is left. The receipt is that of a
    /// settled reservation. Take the time of the id from [`Client::ledger_ms`].
    ///
    /// The ledger books an id once. So after an *unknown* outcome, repeat the call with the same report.
    ///
    /// # Errors
    /// - *Rejected* with CONFLICT if the id or the key has other content, and with ID_TOO_OLD past the plan's id window.
    /// - *Unavailable* with OVERLOADED if the tenant has its share of a ceiling. Nothing is booked: report again later.
    pub async fn report(&self, report: &Report) -> Result<Decided, CallError> {
        let request = v1::ReportRequest {
            by_gateway: self.sender == Some(Sender::Gateway),
            operator: if let Some(Sender::Operator(name)) = &self.sender {
                Some(name.to_string())
            } else {
                None
            },
            ..report.into()
        };
        let answer = self.unary(Kind::Repeatable, request, methods::LEDGER_REPORT).await?;
        // The call succeeded, but this client cannot read the answer.
        Decided::try_from(answer).map_err(|error| {
            CallError::Unknown(Box::new(Unknown { command: None, attempts: 1, why: error.to_string() }))
        })
    }
}
