//! Converts the request of a reservation (who asks for how much) between the ledger's type and protobuf. The public
//! reserve command and the stored one both use it.

use holdfast_ledger::command::Request;

use crate::table::convert;

convert! {
    Request <=> Request { tenant, user, route, model, region, amounts, minimum, hold_ttl_ms }
}
