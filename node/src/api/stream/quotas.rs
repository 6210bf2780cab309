//! Adds quotas (`QuotaLine`) to the answers of a batched stream. Gateways use them to report the remaining quota with
//! every response.

use holdfast_ledger::command::Request;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::v1;

use crate::api::{Context, pages};
use crate::limits::ANSWER_QUOTA_BYTES_MAX;

/// A request for quotas.
pub(super) struct QuotaRequest {
    /// The request of a reserve. For other commands the reservation's receipt says which quotas are meant.
    request: Option<Box<Request>>,
}

impl QuotaRequest {
    /// A request for the quotas after `command`.
    pub(crate) fn for_command(command: &Command) -> QuotaRequest {
        let request = match command {
            Command::Reserve(reserve) => Some(Box::new(reserve.request.clone())),
            _ => None,
        };
        QuotaRequest { request }
    }

    /// The quotas after the command was decided. Empty if the tenant is not known.
    pub(crate) fn read(&self, cx: &Context, answer: &Answer) -> Vec<v1::QuotaLine> {
        let now_ms = cx.now_ms();
        let quotas = match (self.request.as_deref(), answer) {
            (Some(request), _) => cx.replica().read(|book| book.quota_of_request(request, now_ms)),
            (None, Answer::Reservation(receipt)) => {
                cx.replica().read(|book| book.quota_of_hold(&receipt.hold, now_ms))
            }
            (None, _) => return Vec::new(),
        };
        pages::take_first_entries(quotas.iter().map(v1::QuotaLine::from), usize::MAX, ANSWER_QUOTA_BYTES_MAX)
            .0
    }
}
