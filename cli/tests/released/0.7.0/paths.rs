//! The public paths that release 0.7.0 added to the client crate, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod client {
    use holdfast_client::{Degrade, Usage};
}

mod client_core {
    use holdfast_client::core::{Finding, Lookout};
}

mod client_limits {
    use holdfast_client::limits::KEY_TRIES_MAX;
}
