//! The hand-written readers of protobuf refuse wrong bytes without a panic.
#![no_main]

use holdfast_proto::{fast, usage};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop((fast::read_command(bytes), fast::read_answer(bytes), fast::decided_for(bytes)));
    drop((usage::read_details(bytes), usage::read_row(bytes, 1, false), usage::read_row(bytes, 1, true)));
});
