//! Takes rows of the usage record out of the cluster: cursors, pages and PostgreSQL.

mod cursor;
mod pages;
pub mod postgres;

use holdfast_client::{CallError, ErrorReason};

pub use cursor::Cursor;
pub use holdfast_proto::usage::export::{Focus, Layout, amount, put_number};
pub use pages::{ExportProgress, Pages};

use crate::calls;
use crate::failure::Failure;

/// Turns the error of a call on the record into a failure, with advice that fits the record.
pub fn failure(what: &str, error: CallError) -> Failure {
    let has = |fact: &str| error.failure().is_some_and(|failure| failure.facts.metadata.contains_key(fact));
    let lacks_rows = has("lacks_from");
    let failure = calls::failure(what, error);
    match failure.reason {
        _ if lacks_rows => failure
            .advise("No node that answers has these rows. Choose another time range. If the rows are lost, an admin can run `holdfast usage accept-gaps --reason TEXT`."),
        Some(ErrorReason::EventsGone) => {
            failure.advise("Set --from to the record's beginning or later, and leave out --after.")
        }
        Some(ErrorReason::Conflict) => failure.advise(
            "The cursor is from another cluster, or from this one before a restore. Check --endpoints, or leave out --after.",
        ),
        _ => failure,
    }
}
