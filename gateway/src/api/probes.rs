//! Health checks and metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use holdfast_client::admission::engine::link::outage::OutageCause;
use holdfast_tls::Certificates;

use super::JsonApi;
use crate::limits::CLOCK_OFF_MAX;
use crate::metrics::{CertificateLabels, UpstreamLabel};

/// Says that the process works. Checks nothing else, since a restart would not repair what the gateway depends on.
pub(super) async fn live() -> &'static str {
    "ok\n"
}

/// Says whether requests should be sent to this gateway: whether it can serve any route.
///
/// With `during_outage=true`, it stays ready without the ledger, so that callers get a refusal with its reason. A gateway that
/// has never heard from the ledger has no plan, and is not ready. So an update with wrong settings stops at the first gateway.
pub(super) async fn ready(State(api): State<Arc<JsonApi>>, RawQuery(query): RawQuery) -> Response {
    let pairs = query.iter().flat_map(|query| query.split('&'));
    let values = Vec::from_iter(pairs.filter_map(|pair| pair.strip_prefix("during_outage=")));
    let stays_ready = match values[..] {
        [] | ["false"] => false,
        ["true"] => true,
        _ => return (StatusCode::BAD_REQUEST, "give during_outage once, as true or false\n").into_response(),
    };
    let refusal = api.breaker.outage().and_then(OutageCause::operator_message);
    let outage_text = refusal.unwrap_or("the ledger is out of reach");
    let why = match api.admission.policy() {
        _ if api.leaving.is_cancelled() => "the gateway is stopping",
        _ if api.upstreams.borrow().are_signing_in() => {
            "the gateway waits for its first credential from a cloud"
        }
        None => refusal.unwrap_or(OutageCause::NoPlan.describe()),
        Some(_) if api.breaker.is_reachable() => return format!("ok\n{}", warnings(&api)).into_response(),
        Some(_) if api.admission.can_admit() => {
            let only = "only open routes and emergency shards admit requests, and dry runs pass";
            return format!("ok\n{outage_text}; {only}\n{}", warnings(&api)).into_response();
        }
        Some(_) if stays_ready => {
            return format!("ok\n{outage_text}; requests are refused\n{}", warnings(&api)).into_response();
        }
        Some(_) => outage_text,
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response()
}

/// The further lines of a gateway that is ready.
fn warnings(api: &JsonApi) -> String {
    let open = "this gateway is open to the network: its metrics, its pages and Envoy's port need no credential (access.mode)\n";
    clock_note(api) + if api.config.is_exposed() { open } else { "" }
}

/// A line about a wrong clock. Empty if the clock is right, or if the ledger has not told its time yet.
fn clock_note(api: &JsonApi) -> String {
    let ahead_ms = api.client.clock_ahead_ms().unwrap_or(0);
    if u128::from(ahead_ms.unsigned_abs()) <= CLOCK_OFF_MAX.as_millis() {
        return String::new();
    }
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let seconds = ahead_ms.unsigned_abs() / 1_000;
    format!(
        "the clock of this machine is {seconds} s {side} the ledger's: correct it. Requests are admitted all the same\n"
    )
}

/// The page for Prometheus.
pub(super) async fn metrics(State(api): State<Arc<JsonApi>>) -> Response {
    api.metrics.clock_ahead_seconds.set(api.client.clock_ahead_ms().unwrap_or(0) as f64 / 1_000.0);
    api.metrics.ledger_tunnels.inner().store(api.client.tunnels_opened(), Ordering::Relaxed);
    for (shown_to, certificates) in
        [("callers", &api.certificates.callers), ("ledger", &api.certificates.ledger)]
    {
        for (certificate, left_s) in certificates.iter().flat_map(Certificates::left_s) {
            api.metrics.certificates.get_or_create(&CertificateLabels { shown_to, certificate }).set(left_s);
        }
    }
    let lists = [&api.certificates.callers, &api.certificates.ledger];
    let revoked = lists.into_iter().flatten().map(Certificates::revoked).max().unwrap_or_default();
    api.metrics.certificates_revoked.set(i64::try_from(revoked).unwrap_or(i64::MAX));
    let is_outdated = lists.into_iter().flatten().any(Certificates::misses_revocations);
    api.metrics.revocation_list_outdated.set(is_outdated.into());
    measure_upstreams(&api);
    match api.metrics.page() {
        Ok(page) => ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

/// Updates the metrics of upstreams, and of the credentials with which the gateway signs in there. A missing cloud credential
/// shows as expired at time 0.
fn measure_upstreams(api: &JsonApi) {
    api.metrics.upstreams.set(i64::try_from(api.upstreams.borrow().iter().count()).unwrap_or(i64::MAX));
    for upstream in api.upstreams.borrow().iter() {
        let labels = UpstreamLabel { upstream: upstream.label().unwrap_or("default").to_owned() };
        let is_refused = upstream.health().is_credential_refused();
        api.metrics.credential_refused.get_or_create(&labels).set(is_refused.into());
        let is_failing = upstream.health().keeps_failing();
        api.metrics.upstream_failing.get_or_create(&labels).set(is_failing.into());
        let Some(identity) = upstream.identity() else { continue };
        api.metrics
            .identity_failures
            .get_or_create(&labels)
            .inner()
            .store(identity.count_failures(), Ordering::Relaxed);
        if let Some(end) = identity.credential().map_or(Some(UNIX_EPOCH), |credential| credential.ends_at()) {
            let end_s = end.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
            api.metrics.identity_expiry.get_or_create(&labels).set(end_s.floor());
        }
    }
}
