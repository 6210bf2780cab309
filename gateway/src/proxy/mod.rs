//! Forwarded requests: identify the caller, estimate, reserve, wait for a slot, forward, and settle.

mod answering;
mod arrival;
mod aside;
mod attempts;
mod azure;
mod background;
mod batches;
mod budget_end;
mod exchange;
mod facts;
mod failure;
mod front;
mod job;
mod media;
mod models;
mod named;
mod outgoing;
mod path;
mod prices;
mod reading;
mod replay;
mod request;
mod state;
mod stored;
mod streaming;
mod tally;
mod upstream_errors;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{CONTENT_ENCODING, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::Response;
use exchange::Exchange;
use futures_util::FutureExt;
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::admission::parts::{Grant, Refusal};
use holdfast_client::{Amounts, Reservation, SentLabels, State, Unit};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::Route;
use holdfast_proto::people::PERSON_FROZEN;
use reading::{Arrived, Read, Sender};
use replay::{Begun, InProgress};
use request::Key;
use stored::Owner;
use tokio::sync::oneshot;
use tracing::{Instrument, Span};

use crate::answer::{Agent, ErrorAnswer, Style, shown};
use crate::config::PathRule;
use crate::identity::{Caller, seat};
use crate::limits::KEY_TRIES_MAX;
use crate::llm::{Api, Form, Multipart, PathKind, estimator_digest, satisfies_estimator};
use crate::trace_id::trace_id;
use crate::upstream::FreeSlot;

pub(crate) use azure::make_usual;
pub(crate) use background::{adopt, resume};
pub(crate) use batches::complete_lists;
pub(crate) use path::{right_path, stored_rule};
pub(crate) use state::{CurrentProxy, Proxy};

/// Answers a request to a forwarded path.
pub(crate) async fn forward(proxy: Arc<Proxy>, rule: &PathRule, request: Request) -> Response {
    // All log lines about the request get its trace id. The span has the error level, so it is active at every log level.
    let span = trace_id(request.headers())
        .map_or_else(Span::none, |trace_id| tracing::error_span!("request", %trace_id));
    let api = rule.api().unwrap_or_else(|| Api::of_headers(request.headers()));
    let agent = request.headers().get(USER_AGENT).cloned();
    match Box::pin(handle(&proxy, rule, api, request)).instrument(span).await {
        Ok(response) => streaming::with_comments(response, &proxy.config.requests),
        Err(problem) => {
            proxy.metrics.count(problem.code());
            let (problem, style) =
                (problem.with_longest_wait(proxy.config.retry_after_max_ms), Style::Api(api));
            let agent = String::from_utf8_lossy(agent.as_ref().map_or(&[], HeaderValue::as_bytes));
            Agent::respond(&agent, &proxy.config.requests.status_402_for, &problem, style)
        }
    }
}

async fn handle(
    proxy: &Arc<Proxy>,
    rule: &PathRule,
    api: &'static Api,
    request: Request,
) -> Result<Response, ErrorAnswer> {
    let (mut head, body) = request.into_parts();
    if !path::is_plain(head.uri.path()) {
        let path = shown(head.uri.path());
        return Err(ErrorAnswer::invalid(&format!(
            "the path {path} has empty, `.` or `..` segments; remove them"
        )));
    }
    let mut caller = proxy.credentials.caller(&head.headers, head.extensions.get()).await?;
    if front::is_front(proxy, &caller) {
        caller = Box::pin(front::named_caller(proxy, &caller, &head.headers)).await?;
    }
    let Caller::Tenant { tenant, user, names_users, labels: of_credential, is_frozen, .. } = caller.as_ref()
    else {
        let detail = "the credential is not a tenant's; use a tenant's credential (in dev mode: X-Tenant)";
        return Err(ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail));
    };
    seat(&mut head.extensions, Some(tenant))?;
    if *is_frozen && !budget_end::is_cancel(proxy, &head) {
        return Err(ErrorAnswer::new(StatusCode::FORBIDDEN, "person_frozen", PERSON_FROZEN));
    }
    let owner = match (user, &proxy.config.requests) {
        (Some(user), _) => Some(Owner::of(tenant, user)),
        (None, bounds) if *names_users && bounds.user_header_owns_ids => {
            named::user(&head.headers, &bounds.user_header, rule.form, None)?
                .map(|user| Owner::of(tenant, &proxy.config.access.spelling().user(user)))
        }
        (None, _) => None,
    };
    // Gateways of earlier releases may run until rules version 12 is active, and cannot read the tags of users.
    let owner = owner.filter(|_| proxy.admission.policy().is_none_or(|policy| policy.has_registry()));
    let mut ids = proxy.stored_ids.of(tenant, owner, rule.form, head.uri.path());
    if let Some(ids) = &mut ids {
        head.uri = ids.address(&head.uri)?;
    }
    let kind = rule.kind();
    if rule.form != Form::Plain || kind.is_some() || ids.is_some() {
        check_encoding(&head.headers)?;
    }
    let is_upload =
        kind.is_some_and(|kind| kind.objects().is_some() || Multipart::is_announced(&head.headers));
    let (bytes, memory) = arrival::arrive(proxy, tenant, body, is_upload).await?;
    let (bytes, upload) = match kind {
        Some(_) if Multipart::is_announced(&head.headers) => {
            let (length, unpacking) =
                (bytes.len(), media::unpack(&mut head.headers, bytes, &proxy.config.requests));
            Box::pin(aside::in_turns(proxy, tenant, length, unpacking)).await?
        }
        _ => (bytes, None),
    };
    let policy = proxy.admission.awaited_policy().await.map(|policy| policy.with_aliases(proxy.aliases()));
    let (user, of_credential) = (user.clone(), of_credential.clone());
    let sender = Sender { tenant: tenant.clone(), user, names_users: *names_users, of_credential, owner };
    let arrived = Arrived { head, api, sender, ids, bytes, upload, memory, policy };
    let Read {
        mut head,
        mut parsed,
        mut request,
        mut upstreams,
        models,
        labels,
        policy,
        key,
        fingerprint,
        ids,
        memory,
    } = arrived.read(proxy, rule).await?;
    let note = |problem: &ErrorAnswer| proxy.notices.refused(tenant, models.said(), problem);
    budget_end::set_least(&mut parsed, &head, rule, &policy, &request);
    check_estimator(&policy, &request)?;
    let price = prices::find(&policy, &request, &mut parsed, &proxy.config.requests).inspect_err(note);
    let mut price = price.inspect_err(|_| proxy.traffic.unpriced(&request, &labels))?;
    (request.amounts, request.minimum) = (parsed.amounts(price.as_deref()), parsed.minimum(price.as_deref()));
    let in_progress = match key.map(|key| proxy.replays.begin(key)).transpose()? {
        None => None,
        Some(Begun::Now(in_progress)) => Some(in_progress),
        Some(Begun::Answered(response)) => return Ok(response),
    };
    if let Some(objects) = kind.and_then(PathKind::objects) {
        let (request, price, upstreams) = (&mut request, &mut price, &mut upstreams);
        let asking = batches::Asking { proxy, policy: &policy, labels: &labels, request, price, upstreams };
        Box::pin(batches::prepare(objects, &mut head, &mut parsed, asking)).await?;
    }
    if let Some(response) =
        ids.as_ref().and_then(|ids| ids.response()).filter(|_| head.method == Method::DELETE)
    {
        Box::pin(background::before_delete(proxy, tenant, response)).await?;
    }
    if parsed.is_background {
        proxy.background.check_capacity(tenant).map_err(ErrorAnswer::gateway_busy)?;
    }
    // Lists of batches and files are sorted by the ids of their reservations, and the id of a spare operation is a little older.
    let first = upstreams
        .first()
        .filter(|_| parsed.batch.is_none() && may_start_at_once(proxy, &policy, &request, &labels, key));
    let model = parsed.model.as_ref().map_or("", |model| model.as_str());
    let free = first.and_then(|first| FreeSlot::at(first, model, parsed.estimate.total().max(1)));
    let admitted = match free {
        Some(_) => proxy.admission.admit_at_once(&request, &labels).await,
        None => Box::pin(admit(proxy, &request, &labels, key)).await?,
    };
    let admitted = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => {
            Box::pin(budget_end::despite_debt(proxy, (&head, rule.read_as()), (&request, &labels), refusal))
                .await
                .inspect_err(|refusal| proxy.admission.count_refusal(refusal, &request, &labels))
                .map_err(|refusal| budget_end::refused(proxy, refusal, &request, &parsed, price.as_deref()))?
        }
    };
    let slots = proxy.shards.running(&request, &policy);
    let stream_of = parsed.streams.then_some((api, parsed.form));
    let exchange = Box::new(Exchange {
        proxy: Arc::clone(proxy),
        head,
        parsed,
        models,
        request,
        labels,
        api,
        upstreams,
        free,
        price,
        admitted,
        key,
        fingerprint,
        ids,
        in_progress,
        memory: Some(memory),
    });
    // The exchange continues if the caller hangs up, since what runs has to be settled.
    let (answer, answered) = oneshot::channel();
    proxy.tasks.spawn(Box::pin(exchange.run(answer)).map(|()| drop(slots)).in_current_span());
    let answered = answered.map(|answer| answer.unwrap_or_else(|_| Err(failed())));
    let answer = match stream_of {
        Some(of) => Box::pin(streaming::begin_in_time(answered, &proxy.config.requests, of)).await,
        None => answered.await,
    };
    // The exchange has counted its own errors.
    Ok(answer.unwrap_or_else(|problem| {
        problem.with_longest_wait(proxy.config.retry_after_max_ms).respond(Style::Api(api))
    }))
}

/// The answer if a task of the request has ended without a result.
fn failed() -> ErrorAnswer {
    ErrorAnswer::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "internal",
        "the gateway has failed to process the request",
    )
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

/// A plan may require an estimator. Gateways with another one refuse the request.
fn check_estimator(policy: &Policy, request: &command::Request) -> Result<(), ErrorAnswer> {
    let wanted = policy.route_for(request).and_then(|route| route.estimator_digest.as_ref());
    match wanted.filter(|wanted| !satisfies_estimator(wanted)) {
        None => Ok(()),
        Some(wanted) => {
            let detail = format!(
                "the plan requires the estimator {wanted}, but this gateway has {}",
                estimator_digest()
            );
            Err(ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "other_estimator", detail))
        }
    }
}

/// Reserves in the ledger. If the key was used before, the earlier admission decides, unless it had no effect. The outer
/// error is about the key.
async fn admit(
    proxy: &Proxy,
    request: &command::Request,
    labels: &SentLabels,
    key: Option<Key>,
) -> Result<Result<Grant, Refusal>, ErrorAnswer> {
    for attempt in 0..KEY_TRIES_MAX {
        let name = key.map(|key| key.in_ledger(attempt));
        let admitted = match proxy.admission.admit(request, labels, name).await {
            Ok(admitted) => admitted,
            Err(refusal) => return Ok(Err(refusal)),
        };
        match (admitted, key) {
            (Grant { reservation: Some(earlier), is_new: false, .. }, Some(key)) => {
                let known = earlier_outcome(&earlier, key);
                // Another task or gateway has to end the earlier reservation.
                earlier.detach();
                known?;
            }
            (admitted, _) => return Ok(Ok(admitted)),
        }
    }
    let detail = "requests with this Idempotency-Key have failed too often; send a new key";
    Err(ErrorAnswer::new(StatusCode::CONFLICT, "idempotency_key_spent", detail).with_should_retry(false))
}

/// What an earlier admission under the same key means for this request. `Ok` if it had no effect, so that the request may run.
fn earlier_outcome(earlier: &Reservation, key: Key) -> Result<(), ErrorAnswer> {
    let receipt = earlier.receipt();
    let content = request::hex(&key.content);
    let other = receipt.operation.as_ref().is_some_and(|operation| !operation.as_str().ends_with(&content));
    if other {
        return Err(ErrorAnswer::key_conflict());
    }
    let nothing =
        |used: Amounts| used.get(Unit::Tokens).unwrap_or(0) == 0 && used.get(Unit::Requests) == Some(0);
    match receipt.state {
        State::Released | State::Expired => Ok(()),
        State::Settled | State::SettledWithDebt if receipt.used().is_some_and(nothing) => Ok(()),
        State::Settled | State::SettledWithDebt => {
            let detail = format!(
                "already charged as {}, and this gateway has no answer to repeat; to run it again, send a new key",
                receipt.id
            );
            Err(ErrorAnswer::new(StatusCode::CONFLICT, "already_done", detail).with_should_retry(false))
        }
        _ => Err(replay::in_progress()),
    }
}

/// Whether the ledger may start a request with its admission. A key may belong to an earlier reservation, and a cheaper model may have
/// another upstream, where the request has to wait.
fn may_start_at_once(
    proxy: &Proxy,
    policy: &Policy,
    request: &command::Request,
    labels: &SentLabels,
    key: Option<Key>,
) -> bool {
    let keeps_model =
        |route: &Route| route.degrade.light.models.is_empty() && route.degrade.heavy.models.is_empty();
    key.is_none()
        && (proxy.upstreams.is_only_one || policy.route_for(request).is_some_and(keeps_model))
        && proxy.admission.expects_to_admit(request, labels)
}

/// Keeps the key of a request in use while it runs.
type KeyInUse = Option<InProgress>;
