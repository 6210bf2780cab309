//! A stream has the same events and loses no byte, wherever its chunks end.
#![no_main]

#[path = "../gateway/src/llm/events.rs"]
mod events;

mod limits {
    pub const EVENT_BYTES_MAX: usize = 1 << 20;
}

/// The data of each event.
fn read(stream: &[u8], chunk_bytes: usize) -> Vec<Vec<u8>> {
    let (mut reader, mut all) = (events::Events::default(), Vec::new());
    for chunk in stream.chunks(chunk_bytes) {
        reader.push(chunk);
        all.extend(std::iter::from_fn(|| reader.next_event()));
    }
    all.push(reader.rest());
    assert_eq!(all.concat(), stream);
    all.iter().filter_map(|event| Some(events::data_of(event)?.into_owned())).collect()
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Some((size, stream)) = input.split_first() {
        assert_eq!(read(stream, usize::from(*size % 16) + 1), read(stream, usize::MAX));
    }
});
