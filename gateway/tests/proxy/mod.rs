//! Tests of forwarded requests, with a real node and a stand-in provider, all in this process.

mod accounts;
mod background;
mod differences;
mod errors;
mod idempotency;
mod large;
mod limits;
mod messages;
mod names;
mod sample_plan;
mod stored;
mod streams;
mod upstreams;
