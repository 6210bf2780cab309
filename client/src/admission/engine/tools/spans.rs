//! The `tracing` spans of a request's calls to the ledger. They are never entered: each lasts until it is dropped.
//!
//! Numbers are `i64`, since OpenTelemetry has no other integers.

use holdfast_proto::ledger::command::Request;
use tracing::field::Empty;
use tracing::{Span, info_span};

use crate::Unit;
use crate::core::OperationEnd;

/// The target of these spans. docs/guides/rust.md promises it.
pub const TARGET: &str = "holdfast_client::spans";

pub(crate) fn reserve(request: &Request) -> Span {
    info_span!(
        target: TARGET,
        "reserve",
        holdfast.tenant = request.tenant.as_str(),
        holdfast.user = request.user.as_ref().map(|user| user.as_str()),
        holdfast.route = request.route.as_str(),
        holdfast.model = request.model.as_ref().map(|model| model.as_str()),
        holdfast.outcome = Empty,
        holdfast.reservation = Empty,
        holdfast.limit = Empty,
    )
}

/// For a request whose reserve has not started it.
pub(crate) fn start() -> Span {
    info_span!(target: TARGET, "start")
}

pub(crate) fn settle(end: &OperationEnd) -> Span {
    let used = |unit| end.actual.get(unit).and_then(|amount| i64::try_from(amount).ok());
    info_span!(
        target: TARGET,
        "settle",
        holdfast.tokens = used(Unit::Tokens),
        holdfast.micros = used(Unit::Micros),
        holdfast.estimated = end.estimated,
    )
}
