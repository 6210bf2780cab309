//! The public paths that release 0.8.0 added to the client crate, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod client {
    use holdfast_client::KeyStop;
}
