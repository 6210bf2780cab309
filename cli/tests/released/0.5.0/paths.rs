//! The public paths that release 0.5.0 added to the library crates, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod gateway_limits {
    use holdfast_gateway::limits::SIGN_IN_DEADLINE;
}

mod ledger_limits {
    use holdfast_ledger::limits::{
        REGISTRY_CREATIONS_MAX, REGISTRY_DEADLINE_MS_MAX, REGISTRY_FORGOTTEN_PER_ENTRY,
        REGISTRY_NAME_BYTES_MAX, REGISTRY_OPERATOR_BYTES, REGISTRY_ROW_BYTES, REGISTRY_SPACE_BYTES,
        REGISTRY_SPACE_NAME_BYTES_MAX, REGISTRY_SPACES_MAX, REGISTRY_VALUE_BYTES_MAX,
    };
}

mod ledger_registry {
    use holdfast_ledger::registry::{Entry, EntryKey, EntryRow, EntryValue, WriteEntry, WriteId, Written};
}

mod ledger_rules {
    use holdfast_ledger::rules::{PLAIN_CHANGES, REGISTRY};
}

mod ledger_usage_refund {
    use holdfast_ledger::usage::refund::{REVERSED, Refund};
}

mod node_backup {
    use holdfast_node::backup::{newest_in, verify_with_gaps};
}

mod oidc {
    use holdfast_oidc::{Explanation, Finding, SignIn, Tokens, is_prefix, session_secret, user_of_session};
}

mod oidc_limits {
    use holdfast_oidc::limits::{REFUSAL_NOTICE_PAUSE, REFUSED_PEOPLE_MAX};
}

mod proto_convert_events {
    use holdfast_proto::convert::events::amounts_in_words;
}

mod proto_people {
    use holdfast_proto::people::{PERSON_EVENT, PERSON_FROZEN};
}

mod proto_spelling {
    use holdfast_proto::spelling::Spelling;
}

mod proto_usage {
    use holdfast_proto::usage::{Coverage, put_row_by_rules};
}
