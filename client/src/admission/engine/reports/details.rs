//! Changes the details that a request has in the usage record.

use crate::usage::{self, Details};
use crate::v1;

/// The mark of a request whose end the gateway has not seen.
const LOST: &str = "lost";

/// The same details without tokens and prices: for another row about the request, which must not count them again.
pub(crate) fn strip_tokens_and_prices(details: &Details) -> Details {
    let all = v1::UsageDetails::of(details).unwrap_or_default();
    let (tokens, fees, factors) = Default::default();
    usage::details(v1::UsageDetails { tokens, fees, factors, price_generation: 0, ..all })
}

/// The same details for a request whose end the gateway has not seen.
pub(crate) fn mark_lost(details: &Details) -> Details {
    let all = v1::UsageDetails::of(details).unwrap_or_default();
    usage::details(v1::UsageDetails { marks: describe_lost_end().marks, ..all })
}

pub(crate) fn describe_lost_end() -> v1::UsageDetails {
    v1::UsageDetails { marks: vec![LOST.to_owned()], ..Default::default() }
}

pub(crate) fn is_marked_lost(details: &Details) -> bool {
    v1::UsageDetails::of(details).unwrap_or_default().marks.iter().any(|mark| mark == LOST)
}
