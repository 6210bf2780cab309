//! The trace that a request belongs to, from W3C's header `traceparent`. The gateway passes this header on unchanged.

use axum::http::HeaderMap;
use tracing::Span;

/// A span that adds the trace id to all log lines about a request. Without a trace id, it adds nothing.
pub(super) fn span(headers: &HeaderMap) -> Span {
    match trace_id(headers) {
        // The span has the error level, so it is active at every log level.
        Some(trace_id) => tracing::error_span!("request", %trace_id),
        None => Span::none(),
    }
}

/// The trace id, which is safe to log: 32 hexadecimal digits.
fn trace_id(headers: &HeaderMap) -> Option<&str> {
    let id = headers.get("traceparent")?.to_str().ok()?.split('-').nth(1)?;
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_id = id.len() == 32 && id.bytes().all(is_digit) && id.bytes().any(|byte| byte != b'0');
    is_id.then_some(id)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_valid_id_is_logged() {
        let id_in = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert("traceparent", value.parse().unwrap());
            trace_id(&headers).map(str::to_owned)
        };
        let id = "4bf92f3577b34da6a3ce929d0e0e4736";
        assert_eq!(id_in("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01").as_deref(), Some(id));
        for wrong in [
            "",
            "00",
            "00-1-2-3",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e473\"-00f067aa0ba902b7-01",
        ] {
            assert_eq!(id_in(wrong), None, "{wrong}");
        }
        assert_eq!(trace_id(&HeaderMap::new()), None);
    }
}
