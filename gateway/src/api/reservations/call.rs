//! One HTTP request to the reservations API. `Call` has the caller and the body, calls the ledger, and builds the
//! response.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::EXPECT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use holdfast_client::admission::engine::link::ledger_breaker::CallBarrier;
use holdfast_client::{CallError, Client, Decided, Done, ErrorReason, Failure, v1};
use holdfast_proto::json::{Limit, Tombstone};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::Report;
use holdfast_proto::ledger::ids::IdempotencyKey;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::problem;
use super::receipt::Answered;
use crate::answer::ErrorAnswer;
use crate::api::{JsonApi, labels};
use crate::idempotency_key;
use crate::identity::Caller;
use crate::limits::{KEY_BYTES_MAX, RESERVATION_BODY_BYTES_MAX};
use crate::trace_id::trace_id;

/// The id of the reservation in the path.
pub(super) struct PathId(pub(super) ReservationId);

impl<S: Send + Sync> FromRequestParts<S> for PathId {
    type Rejection = ErrorAnswer;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<PathId, ErrorAnswer> {
        // /v1/reservations/{id}, and perhaps more.
        let id = parts.uri.path().split('/').nth(3).unwrap_or_default();
        id.parse().map(PathId).map_err(|error| problem::invalid(format!("the id in the path {error}")))
    }
}

/// A request with its caller.
pub(super) struct Call {
    pub(super) api: Arc<JsonApi>,
    pub(super) caller: Arc<Caller>,
    pub(super) body: Bytes,
    /// Whether the answer has the quota rows of the subject.
    pub(super) wants_quota: bool,
    /// From the header `traceparent`.
    pub(super) trace_id: Option<String>,
    /// The header `Idempotency-Key`.
    key: Option<Vec<u8>>,
}

impl FromRequest<Arc<JsonApi>> for Call {
    type Rejection = ErrorAnswer;

    async fn from_request(request: Request, api: &Arc<JsonApi>) -> Result<Call, ErrorAnswer> {
        let (head, body) = request.into_parts();
        // `access::check` has stored the caller in the extensions.
        let caller = head.extensions.get::<Arc<Caller>>().cloned();
        let caller = caller
            .ok_or_else(|| problem::from_identity_error(ErrorAnswer::unauthenticated("no credential")))?;
        if matches!(*caller, Caller::Tenant { forward_only: true, .. }) && !head.method.is_safe() {
            return Err(problem::forward_only());
        }
        let wants_quota = wants_quota(head.uri.query())?;
        let body = read_whole_body(
            Duration::from_millis(api.config.requests.arrival_ms),
            RESERVATION_BODY_BYTES_MAX,
            &head.headers,
            body,
        )
        .await?;
        let trace_id = trace_id(&head.headers).map(str::to_owned);
        Ok(Call {
            api: Arc::clone(api),
            caller,
            body,
            wants_quota,
            trace_id,
            key: idempotency_key::read(&head.headers).map(Vec::from),
        })
    }
}

fn wants_quota(query: Option<&str>) -> Result<bool, ErrorAnswer> {
    match query.unwrap_or_default() {
        "" | "quota=false" => Ok(false),
        "quota=true" => Ok(true),
        _ => Err(problem::invalid("the query of the address may only be ?quota=true or ?quota=false")),
    }
}

/// Reads the whole body, within `arrival_timeout`.
pub(in crate::api) async fn read_whole_body(
    arrival_timeout: Duration,
    bytes_max: usize,
    headers: &HeaderMap,
    mut body: Body,
) -> Result<Bytes, ErrorAnswer> {
    let is_large = body.size_hint().lower() > bytes_max as u64;
    if !is_large {
        let whole = Limited::new(&mut body, bytes_max).collect();
        match timeout(arrival_timeout, whole).await {
            Ok(Ok(whole)) => return Ok(whole.to_bytes()),
            Ok(Err(error)) if error.is::<LengthLimitError>() => {}
            Ok(Err(error)) => {
                return Err(problem::invalid(format!("the body did not arrive completely: {error}")));
            }
            Err(_) => {
                let status = StatusCode::REQUEST_TIMEOUT;
                let detail = "the body did not arrive in time";
                return Err(problem::make_refusal(status, "body_too_slow", ErrorReason::DroppedLate, detail));
            }
        }
    }
    // Many clients read the answer only after they have sent the whole body. A client that waits for `100 Continue` gets the
    // answer instead.
    if !headers.contains_key(EXPECT) {
        let rest = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = timeout(arrival_timeout, rest).await;
    }
    let detail = format!("the body is too large: it has more than {bytes_max} bytes");
    let status = StatusCode::PAYLOAD_TOO_LARGE;
    Err(problem::make_refusal(status, "body_too_large", ErrorReason::Invalid, detail))
}

impl Call {
    /// A frozen person can only end what they have begun.
    pub(super) fn check_not_frozen(&self) -> Result<(), ErrorAnswer> {
        if matches!(*self.caller, Caller::Tenant { is_frozen: true, .. }) {
            Err(problem::person_frozen())
        } else {
            Ok(())
        }
    }

    /// The idempotency key from the body, or else from the header. If the header's value is not a valid key for the
    /// ledger, its hash is used.
    pub(super) fn key(&self, of_body: Option<IdempotencyKey>) -> Result<Option<IdempotencyKey>, ErrorAnswer> {
        let key = if of_body.is_some() { of_body } else { self.key_of_header()? };
        if key.as_ref().and_then(Report::read_late_key).is_some() {
            return Err(problem::invalid(
                "keys of the form late.ID belong to the gateway; choose another key",
            ));
        }
        Ok(key)
    }

    fn key_of_header(&self) -> Result<Option<IdempotencyKey>, ErrorAnswer> {
        let Some(header) = &self.key else { return Ok(None) };
        if header.is_empty() || header.len() > KEY_BYTES_MAX {
            return Err(problem::invalid(format!("Idempotency-Key must have 1 to {KEY_BYTES_MAX} bytes")));
        }
        let hashed = || hex::encode(Sha256::digest(header)).parse().ok();
        Ok(str::from_utf8(header).ok().and_then(|text| text.parse().ok()).or_else(hashed))
    }

    /// The client for calls that the caller waits for.
    pub(super) fn client(&self) -> Client {
        let client = self.api.client.with_deadline(self.api.breaker.deadline).with_fast_failure();
        // The ledger refuses a tenant's commands on reservations that a gateway has made for its own forwarded
        // requests.
        let client =
            self.caller.tenant().into_iter().fold(client, |client, tenant| client.for_caller(tenant));
        if self.wants_quota { client.with_quotas() } else { client }
    }

    /// Calls the ledger, unless too many calls wait for it or it did not answer lately.
    pub(super) async fn ask<T>(
        &self,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let breaker = &self.api.breaker;
        let _permit = breaker.enter(self.caller.tenant()).map_err(|why| {
            CallError::Unavailable(match why {
                CallBarrier::Busy(full) => full.into(),
                CallBarrier::Unreachable(outage) => Failure::new(outage.reason(), "the ledger was not asked"),
            })
        })?;
        let outcome = call.await.map_err(CallError::without_access);
        breaker.record(&self.api.client, &outcome);
        outcome
    }

    /// The answer to a call that the ledger has decided.
    pub(super) fn answer(&self, decided: &Decided) -> Response {
        self.answer_with(self.document(decided), &decided.quota)
    }

    /// The response body for a decision of the ledger. Also tells the emergency shards of the decision, since they
    /// count how many reservations are open.
    pub(super) fn document(&self, decided: &Decided) -> Answered {
        self.api.shards.record_answer(decided);
        match &decided.done {
            Done::Receipt(receipt) => {
                Answered::from_receipt(decided.revision, &v1::Receipt::from(&**receipt))
            }
            Done::Tombstone(id) => {
                Answered { tombstone: Some(Tombstone::of(decided.revision, *id)), ..Answered::default() }
            }
        }
    }

    /// Answers with a document, and with quota rows if the caller wants them.
    pub(super) fn answer_with(&self, mut document: Answered, quota: &[v1::QuotaLine]) -> Response {
        if self.wants_quota {
            // The reservation may have been made with another API key of the tenant, whose limits this caller must not
            // see.
            let policy = self.api.admission.policy();
            let visible =
                quota.iter().filter(|row| labels::may_see_all(&self.caller, &row.labels, policy.as_deref()));
            document.quota = Some(visible.map(Limit::of).collect());
        }
        Json(document).into_response()
    }
}
