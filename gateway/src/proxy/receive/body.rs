//! Receives the body of a request, and unpacks an upload.

use axum::body::Body;
use axum::http::header::CONTENT_ENCODING;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use super::parse::{RawRequest, Sender};
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::llm::{Api, Form, Multipart, PathKind};
use crate::proxy::request::media;
use crate::proxy::services::bodies::read_body;
use crate::proxy::services::{Services, readers};
use crate::proxy::stored::Store;

/// Reads the body, and waits for the plan if the gateway has just started.
pub(crate) async fn receive_body(
    services: &Services,
    store: &Store,
    rule: &PathRule,
    api: &'static Api,
    sender: Sender,
    (mut head, body): (Parts, Body),
) -> Result<RawRequest, ErrorAnswer> {
    let tenant = &sender.tenant;
    let kind = rule.kind();
    if rule.form.spec().is_stored || rule.form == Form::Plain {
        Box::pin(store.ids.secret.load_if_missing(&services.admission, tenant)).await;
    }
    let mut ids = store.ids.for_request(tenant, sender.owner, rule.form, head.uri.path());
    if let Some(ids) = &mut ids {
        head.uri = ids.address(&head.uri)?;
    }
    if rule.form != Form::Plain || kind.is_some() || ids.is_some() {
        check_encoding(&head.headers)?;
    }
    let is_multipart = kind.is_some() && Multipart::is_announced(&head.headers);
    let (bytes, memory) =
        read_body(services, tenant, body, is_multipart || kind.and_then(PathKind::objects).is_some()).await?;
    let (bytes, upload) = if is_multipart {
        let length = bytes.len();
        let unpacking = media::unpack(&mut head.headers, bytes, &services.config.requests);
        Box::pin(readers::run_in_turns(services, tenant, length, unpacking)).await?
    } else {
        (bytes, None)
    };
    let policy = services
        .admission
        .wait_for_policy()
        .await
        .map(|policy| policy.with_model_settings(services.model_settings()));
    Ok(RawRequest { head, api, sender, ids, bytes, upload, memory, policy })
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
