//! Decides which responses cost only one request.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use holdfast_proto::ledger::{Amounts, Unit};
use tonic::Code;
use tonic::codegen::http::{StatusCode, response};

use crate::metering::MeterReader;

/// The user's choice, by HTTP status.
#[derive(Clone)]
pub(super) struct FreeResponses(Arc<dyn Fn(u16) -> bool + Send + Sync>);

impl FreeResponses {
    pub(super) fn new(is_free: impl Fn(u16) -> bool + Send + Sync + 'static) -> Self {
        FreeResponses(Arc::new(is_free))
    }

    /// A request is always free if the service has no handler for its method.
    pub(super) fn note_response(&self, response: &response::Parts, reader: &MeterReader) {
        let code = response.headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
        let lacks_handler =
            response.status == StatusCode::METHOD_NOT_ALLOWED || code == Some(Code::Unimplemented);
        if lacks_handler || (self.0)(code.map_or(response.status.as_u16(), convert_grpc_code)) {
            waive_hold(reader);
        }
    }

    /// Runs the service, and takes its error or panic for status 500.
    pub(super) async fn watch_for_failure<T, E>(
        &self,
        service: impl Future<Output = Result<T, E>>,
        reader: &mut MeterReader,
    ) -> Result<T, E> {
        let outcome = AssertUnwindSafe(service).catch_unwind().await;
        if !matches!(outcome, Ok(Ok(_))) && (self.0)(StatusCode::INTERNAL_SERVER_ERROR.as_u16()) {
            waive_hold(reader);
        }
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

fn waive_hold(reader: &MeterReader) {
    if !reader.has_usage() {
        reader.set_usage(Some(Amounts::NONE.with(Unit::Requests, 1).into()));
    }
}

/// The HTTP status that `google.rpc.Code` gives for a code.
fn convert_grpc_code(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    }
}
