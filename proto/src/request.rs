//! The request of a reservation, for the public and the stored reserve command.

use holdfast_ledger::command::Request;

use crate::table::convert;

convert! {
    Request <=> Request { tenant, user, route, model, region, amounts, minimum, hold_ttl_ms }
}
