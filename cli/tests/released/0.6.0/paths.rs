//! The public paths that release 0.6.0 added to the library crates, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod client {
    use holdfast_client::{
        Admitted, Limiter, LimiterError, LimiterOptions, Meter, ReservingStream, Settling, StreamingLayer,
    };
}

mod client_admission {
    use holdfast_client::admission::{
        Admitted, Limiter, LimiterError, LimiterOptions, NoReceipts, OperationReceipts,
    };
}

mod gateway {
    use holdfast_gateway::{JournalError, Sdk};
}

mod gateway_review {
    use holdfast_gateway::review::edit::{with_entries, write_word};
    use holdfast_gateway::review::{about_new_key, above_a_wider_budget};
}

mod gateway_spans {
    use holdfast_gateway::spans::{DROPPED, LINES_DROPPED, TARGET};
}

mod ledger {
    use holdfast_ledger::event::REFUSING;
    use holdfast_ledger::rules::SPENT_ALERTS;
}

mod node_limits {
    use holdfast_node::limits::raft::COMMIT_NEWS_WAIT;
}

mod open_files {
    use holdfast_open_files::{check, connections_within, limit, patiently, raise};
}

mod proto {
    use holdfast_proto::convert::events::raise_command;
    use holdfast_proto::figures::wait_ms;
    use holdfast_proto::usage::GUESSED_PRICE;
}
