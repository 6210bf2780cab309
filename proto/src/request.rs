//! Converts the request of a reservation (who asks for how much) between the ledger's type and protobuf. The public
//! reserve command and the stored one both use it.

use holdfast_ledger::command::Request;
use holdfast_ledger::{OtherNames, SentLabels};

use crate::table::convert;

// The labels and the other names are fields of the message that has the request.
convert! {
    Request <=> Request {
        tenant, user, route, model, region, amounts, minimum, hold_ttl_ms;
        decode { other_names: OtherNames::NONE, labels: SentLabels::NONE }
    }
}
