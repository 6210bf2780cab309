//! Any file has a length or none, and its measure never panics.
#![no_main]

#[path = "../gateway/src/llm/media/sound.rs"]
mod sound;

libfuzzer_sys::fuzz_target!(|file: &[u8]| assert_ne!(sound::seconds_of(file), Some(0)));
