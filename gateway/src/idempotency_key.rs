//! Reads the header `Idempotency-Key`, in the same way for all of the gateway's APIs.

use axum::http::HeaderMap;

/// The key of a request. The IETF's draft writes it in double quotes, and most clients without. Both mean the same key.
pub(crate) fn read(headers: &HeaderMap) -> Option<&[u8]> {
    Some(match headers.get("idempotency-key")?.as_bytes() {
        [b'"', key @ .., b'"'] => key,
        key => key,
    })
}
