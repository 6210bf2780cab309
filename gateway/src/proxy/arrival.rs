//! Reads the body of a request into memory, within its limits.
//!
//! An upload may be far larger than other bodies. A large one has memory of its own, so that it never makes a chat wait.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::CONTENT_ENCODING;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use holdfast_ceiling::Permit;
use holdfast_client::TenantId;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::time::Instant;

use super::reading::{Arrived, Sender};
use super::{Proxy, aside, media};
use crate::answer::ErrorAnswer;
use crate::config::{PathRule, Requests};
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{BODY_ROOM_FACTOR, UPLOAD_BYTES_PER_MS_MIN};
use crate::llm::{Api, Form, Multipart, PathKind};

pub(super) fn too_large(what: &str, bytes_max: u64) -> ErrorAnswer {
    let detail = format!("{what} is too large: it has more than {bytes_max} bytes");
    ErrorAnswer::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", detail)
}

/// Reads the body, and waits for the plan if the gateway has just started.
pub(super) async fn receive(
    proxy: &Arc<Proxy>,
    rule: &PathRule,
    api: &'static Api,
    sender: Sender,
    (mut head, body): (Parts, Body),
) -> Result<Arrived, ErrorAnswer> {
    let (tenant, kind) = (&sender.tenant, rule.kind());
    let mut ids = proxy.stored_ids.of(tenant, sender.owner, rule.form, head.uri.path());
    if let Some(ids) = &mut ids {
        head.uri = ids.address(&head.uri)?;
    }
    if rule.form != Form::Plain || kind.is_some() || ids.is_some() {
        check_encoding(&head.headers)?;
    }
    let is_multipart = kind.is_some() && Multipart::is_announced(&head.headers);
    let (bytes, memory) =
        arrive(proxy, tenant, body, is_multipart || kind.and_then(PathKind::objects).is_some()).await?;
    let (bytes, upload) = if is_multipart {
        let (length, unpacking) =
            (bytes.len(), media::unpack(&mut head.headers, bytes, &proxy.config.requests));
        Box::pin(aside::in_turns(proxy, tenant, length, unpacking)).await?
    } else {
        (bytes, None)
    };
    let policy = proxy
        .admission
        .awaited_policy()
        .await
        .map(|policy| policy.with_model_settings(proxy.model_settings()));
    Ok(Arrived { head, api, sender, ids, bytes, upload, memory: Arc::new(memory), policy })
}

/// The gateway reads bodies, and cannot read compressed ones.
fn check_encoding(headers: &HeaderMap) -> Result<(), ErrorAnswer> {
    let is_plain =
        |value: &&HeaderValue| value.is_empty() || value.as_bytes().eq_ignore_ascii_case(b"identity");
    let Some(encoding) = headers.get_all(CONTENT_ENCODING).iter().find(|value| !is_plain(value)) else {
        return Ok(());
    };
    let encoding = String::from_utf8_lossy(encoding.as_bytes());
    let detail =
        format!("the body has Content-Encoding: {encoding}; send it uncompressed, without this header");
    Err(ErrorAnswer::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_encoding", detail))
}

/// Reads the whole body. The permit is for the memory of the bytes that have arrived, not for the announced length.
pub(super) async fn arrive(
    proxy: &Proxy,
    tenant: &TenantId,
    mut body: Body,
    is_upload: bool,
) -> Result<(Bytes, Permit), ErrorAnswer> {
    let Requests { body_bytes_max, upload_bytes_max, arrival_ms, .. } = proxy.config.requests;
    let bytes_max = if is_upload { upload_bytes_max.max(body_bytes_max) } else { body_bytes_max };
    let announced = body.size_hint().lower();
    if announced > bytes_max {
        return Err(too_large("the body", bytes_max));
    }
    let arrival = Duration::from_millis(arrival_ms);
    let until = Instant::now() + arrival;
    let (mut whole, mut memory) = (BytesMut::new(), proxy.body_memory.nothing(Some(tenant)));
    let mut is_large = false;
    loop {
        let earned_ms = if is_upload { whole.len() as u64 / UPLOAD_BYTES_PER_MS_MIN } else { 0 };
        let left = || (until + Duration::from_millis(earned_ms) - Instant::now()).min(arrival);
        let frame = lazy_timeout(left(), body.frame()).await.map_err(|_| {
            ErrorAnswer::new(StatusCode::REQUEST_TIMEOUT, "body_too_slow", "the body did not arrive in time")
        })?;
        let Some(frame) = frame else { return Ok((whole.freeze(), memory)) };
        let broken = |error| ErrorAnswer::invalid(&format!("the body did not arrive completely: {error}"));
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        let (length, mut more) = ((whole.len() + data.len()) as u64, data.len() as u64);
        if length > bytes_max {
            return Err(too_large("the body", bytes_max));
        }
        if !is_large && length.max(announced) > body_bytes_max {
            (is_large, memory, more) = (true, proxy.upload_memory.nothing(Some(tenant)), length);
        }
        let grown = match is_large {
            // Large uploads do not wait for memory. A few of them could each hold a part of it, and all wait for the rest.
            true => memory.grow(more).now_or_never().unwrap_or_else(|| Err(proxy.upload_memory.no_room())),
            false => lazy_timeout(left(), memory.grow(more))
                .await
                .unwrap_or_else(|_| Err(proxy.body_memory.no_room())),
        };
        grown.map_err(ErrorAnswer::gateway_busy)?;
        if length.saturating_mul(BODY_ROOM_FACTOR) >= announced {
            whole.reserve((announced as usize).saturating_sub(whole.len()));
        }
        whole.extend_from_slice(&data);
        if body.is_end_stream() {
            return Ok((whole.freeze(), memory));
        }
    }
}
