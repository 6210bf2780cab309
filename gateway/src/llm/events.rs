//! Cuts streams into server-sent events.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

use crate::limits::EVENT_BYTES_MAX;

/// Cuts a stream of bytes into events. An event ends with an empty line, which belongs to it.
#[derive(Debug, Default)]
pub struct Events {
    bytes: BytesMut,
    /// Up to where `bytes` was searched for the end of an event.
    searched: usize,
}

impl Events {
    /// Adds bytes that have arrived.
    pub fn push(&mut self, chunk: &[u8]) {
        self.bytes.extend_from_slice(chunk);
    }

    /// The next whole event. An event that is too large is returned in parts, which the gateway does not read.
    pub fn next_event(&mut self) -> Option<Bytes> {
        if let Some(end) = self.end() {
            self.searched = 0;
            return Some(self.bytes.split_to(end).freeze());
        }
        // The last three bytes may belong to the end of the event.
        self.searched = self.bytes.len().saturating_sub(3);
        (self.bytes.len() > EVENT_BYTES_MAX).then(|| self.rest())
    }

    /// What is left when the stream has ended.
    pub fn rest(&mut self) -> Bytes {
        self.searched = 0;
        self.bytes.split().freeze()
    }

    /// The position after the first empty line. Lines end with LF, CR LF or CR.
    fn end(&self) -> Option<usize> {
        let bytes = &self.bytes[..];
        line_ends(&bytes[self.searched..]).map(|at| self.searched + at).find_map(|at| {
            let rest = &bytes[at..];
            let found =
                [&b"\n\n"[..], b"\r\n\r\n", b"\r\r", b"\n\r\n"].into_iter().find(|end| rest.starts_with(end));
            found.map(|end| at + end.len())
        })
    }
}

fn line_ends(bytes: &[u8]) -> impl Iterator<Item = usize> {
    memchr::memchr2_iter(b'\n', b'\r', bytes)
}

/// The data of an event, its lines joined; `None` if it has none.
pub fn data_of(event: &[u8]) -> Option<Cow<'_, [u8]>> {
    let mut data: Option<Cow<'_, [u8]>> = None;
    let mut start = 0;
    for end in line_ends(event).chain([event.len()]) {
        let line = &event[std::mem::replace(&mut start, end + 1)..end];
        let Some(value) = line.strip_prefix(b"data:") else { continue };
        let value = value.trim_prefix(b" ");
        match &mut data {
            None => data = Some(Cow::Borrowed(value)),
            Some(data) => {
                let data = data.to_mut();
                data.push(b'\n');
                data.extend_from_slice(value);
            }
        }
    }
    data
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(chunks: &[&str]) -> Vec<String> {
        let mut events = Events::default();
        let mut found = Vec::new();
        for chunk in chunks {
            events.push(chunk.as_bytes());
            while let Some(event) = events.next_event() {
                found.push(String::from_utf8_lossy(&event).into_owned());
            }
        }
        found.push(String::from_utf8_lossy(&events.rest()).into_owned());
        found
    }

    #[test]
    fn events_are_whole_however_they_arrive() {
        let text = "data: 1\n\n: ping\n\nevent: a\r\ndata: 2\r\n\r\ndata: 3\r\rdata: 4";
        let wanted = ["data: 1\n\n", ": ping\n\n", "event: a\r\ndata: 2\r\n\r\n", "data: 3\r\r", "data: 4"];
        assert_eq!(cut(&[text]), wanted);
        for at in 0..text.len() {
            let (one, other) = text.split_at(at);
            assert_eq!(cut(&[one, other]).concat(), text, "cut at {at}");
            assert_eq!(cut(&[one, other]).last().map(String::as_str), Some("data: 4"), "cut at {at}");
        }
        let bytes: Vec<_> = text.split_inclusive(|_| true).collect();
        assert_eq!(cut(&bytes).concat(), text);
    }

    #[test]
    fn an_event_without_end_is_not_kept() {
        let mut events = Events::default();
        events.push(&vec![b'a'; EVENT_BYTES_MAX + 1]);
        assert_eq!(events.next_event().map(|part| part.len()), Some(EVENT_BYTES_MAX + 1));
        assert!(events.rest().is_empty());
    }

    #[test]
    fn data_may_have_several_lines() {
        assert_eq!(data_of(b"id: 1\ndata: a\ndata:b\n\n").as_deref(), Some(&b"a\nb"[..]));
        assert_eq!(data_of(b": ping\n\n"), None);
    }
}
