//! Reads a body into memory, within its limits.
//!
//! An upload may be far larger than other bodies. A large one has memory of its own, so that it never makes a chat wait.

use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use holdfast_ceiling::Permit;
use holdfast_client::TenantId;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::time::Instant;

use super::Services;
use crate::answer::ErrorAnswer;
use crate::config::Requests;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{BODY_ROOM_FACTOR, UPLOAD_BYTES_PER_MS_MIN};

/// Reads the whole body. The permit is for the memory of the bytes that have arrived, not for the announced length.
pub(crate) async fn read_body(
    services: &Services,
    tenant: &TenantId,
    mut body: Body,
    is_upload: bool,
) -> Result<(Bytes, Permit), ErrorAnswer> {
    let Requests { body_bytes_max, upload_bytes_max, arrival_ms, .. } = services.config.requests;
    let bytes_max = if is_upload { upload_bytes_max.max(body_bytes_max) } else { body_bytes_max };
    let announced_length = body.size_hint().lower();
    if announced_length > bytes_max {
        return Err(ErrorAnswer::too_large("the body", bytes_max));
    }

    let arrival = Duration::from_millis(arrival_ms);
    let deadline = Instant::now() + arrival;
    let mut received = BytesMut::new();
    let mut memory = services.body_memory.nothing(Some(tenant));
    let mut is_large = false;
    loop {
        // An upload gets more time as its bytes arrive, but no single pause may exceed `arrival`.
        let earned_ms = if is_upload { received.len() as u64 / UPLOAD_BYTES_PER_MS_MIN } else { 0 };
        let time_left = || (deadline + Duration::from_millis(earned_ms) - Instant::now()).min(arrival);
        let frame = lazy_timeout(time_left(), body.frame()).await.map_err(|_| {
            ErrorAnswer::new(StatusCode::REQUEST_TIMEOUT, "body_too_slow", "the body did not arrive in time")
        })?;
        let Some(frame) = frame else { return Ok((received.freeze(), memory)) };
        let broken = |error| ErrorAnswer::invalid(&format!("the body did not arrive completely: {error}"));
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };

        // Check the size, and get a permit for the memory of the new bytes.
        let length = (received.len() + data.len()) as u64;
        let mut bytes_to_add = data.len() as u64;
        if length > bytes_max {
            return Err(ErrorAnswer::too_large("the body", bytes_max));
        }
        // From here on, all bytes of this body count in the memory for uploads.
        if !is_large && length.max(announced_length) > body_bytes_max {
            is_large = true;
            memory = services.upload_memory.nothing(Some(tenant));
            bytes_to_add = length;
        }
        let grown = if is_large {
            // Large uploads do not wait for memory. A few of them could each hold a part of it, and all wait for the rest.
            memory.grow(bytes_to_add).now_or_never().unwrap_or_else(|| Err(services.upload_memory.no_room()))
        } else {
            lazy_timeout(time_left(), memory.grow(bytes_to_add))
                .await
                .unwrap_or_else(|_| Err(services.body_memory.no_room()))
        };
        grown.map_err(ErrorAnswer::gateway_busy)?;

        // Allocate the announced length only after a part of it has arrived, since announcing costs the caller nothing.
        if length.saturating_mul(BODY_ROOM_FACTOR) >= announced_length {
            received.reserve((announced_length as usize).saturating_sub(received.len()));
        }
        received.extend_from_slice(&data);
        if body.is_end_stream() {
            return Ok((received.freeze(), memory));
        }
    }
}
