//! Lists disputed usage, and lets an operator resolve it.

use holdfast_proto::ledger::dispute::ResolveDispute;
use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// A page of the disputes that wait for an operator, by id. `after`: `next` of the page before; empty: the first page.
    pub async fn disputes_page(&self, after: &str) -> Result<v1::ListDisputesResponse, CallError> {
        let request =
            v1::ListDisputesRequest { page: self.make_page_request(after), stale: self.options.stale };
        self.unary(Kind::Read, request, methods::OPERATIONS_LIST_DISPUTES).await
    }

    /// Confirms or voids disputed usage. The client does not repeat a call that may have been done.
    pub async fn resolve_dispute(
        &self,
        resolve: &ResolveDispute,
    ) -> Result<v1::ResolveDisputeResponse, CallError> {
        self.unary(Kind::Once, resolve.into(), methods::OPERATIONS_RESOLVE_DISPUTE).await
    }
}
