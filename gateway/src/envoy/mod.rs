//! The port for Envoy: its rate limit service v3. Envoy asks before it lets a request through. It may report afterwards what was
//! used.
//!
//! A request counts as what Envoy says and is settled at once, unless Envoy asks for a [`hold`]. docs/guides/envoy.md says how to
//! configure Envoy, and what the descriptors mean.

mod access;
mod answer;
mod booking;
mod deadline;
mod descriptors;
mod hold;
mod outage;
mod reports;
mod service;
mod state;
mod statuses;
mod unchecked;

use std::sync::Arc;

use holdfast_tls::{Acceptor, Incoming, grpc};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use self::api::service::ratelimit::v3::rate_limit_service_server::{RateLimitServiceServer, SERVICE_NAME};
pub(crate) use self::state::EnvoyState;
use crate::limits::{ENVOY_CLOSING, ENVOY_MESSAGE_BYTES_MAX, ENVOY_STREAMS_MAX, HANDSHAKES_MAX};
use service::EnvoyService;

/// The generated code for the parts of Envoy's packages that are in `proto/`.
#[allow(missing_docs, clippy::all)]
mod api {
    include!("generated/mod.rs");
    pub(super) use self::envoy::*;
}

/// Answers until `closed` is cancelled, then finishes the open requests. Health checks fail as soon as `leaving` is cancelled.
pub(crate) async fn serve(
    state: Arc<EnvoyState>,
    listener: TcpListener,
    acceptor: Acceptor,
    leaving: CancellationToken,
    closed: CancellationToken,
) {
    let (reporter, health) = tonic_health::server::health_reporter();
    set_health(&reporter, ServingStatus::NotServing).await;
    let decisions = RateLimitServiceServer::new(EnvoyService::new(Arc::clone(&state), closed.clone()));
    let server = grpc::build_server()
        .max_concurrent_streams(ENVOY_STREAMS_MAX)
        .add_service(health)
        .add_service(decisions.max_decoding_message_size(ENVOY_MESSAGE_BYTES_MAX));
    let incoming = Incoming::new(listener, acceptor, HANDSHAKES_MAX);
    let served = grpc::serve(server, incoming, closed.clone().cancelled_owned());

    let watch_while_serving = async {
        // All requests are refused until the plan is known.
        let is_known = state.policy.clone().wait_for(Option::is_some).await.is_ok();
        if is_known {
            set_health(&reporter, ServingStatus::Serving).await;
        }
        state.outage.watch().await
    };
    let watch_health_and_outages = async {
        leaving.run_until_cancelled(watch_while_serving).await;
        set_health(&reporter, ServingStatus::NotServing).await;
        state.outage.watch().await
    };
    let grace_period = async {
        closed.cancelled().await;
        sleep(ENVOY_CLOSING).await;
    };

    tokio::select! {
        served = served => if let Err(error) = served {
            tracing::error!(%error, "the port for Envoy has failed; restart the gateway");
        },
        () = grace_period => tracing::debug!("a connection of Envoy is still open and is closed now"),
        never = watch_health_and_outages => match never {},
    }
}

/// Sets the answer to health checks of this port and of its service.
async fn set_health(reporter: &HealthReporter, status: ServingStatus) {
    for service in ["", SERVICE_NAME] {
        reporter.set_service_status(service, status).await;
    }
}
