//! The `Limiter`, with which a Rust program admits its own requests. It is a small public interface to
//! [`super::engine`], which Holdfast's gateway uses too.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::{HeaderMap, Response};
use tracing::Instrument;

use super::admitted::Admitted;
use super::engine::policy::CredentialCache;
use super::engine::tools::log_throttle::LogThrottle;
use super::engine::{Accounting, Admission};
use super::options::{LimiterError, LimiterOptions};
use super::request::CheckedRequest;
use super::state::LimiterState;
use super::task::limiter_closed_error;
use crate::layer::answer;
use crate::{CallError, Client, ClientBuilder, ErrorReason, Request};

/// Admits the requests of a gateway, with a journal for crashes and emergency shards for outages. It is cheap to clone.
///
/// - It needs a key or a certificate with the role `gateway`, unless the cluster's access is open.
/// - Each process needs its own name and directory.
/// - If it is opened while the ledger is unreachable, it admits nothing until the ledger is back.
/// - It counts as a gateway in an upgrade. So `holdfast upgrade finish` waits until your program has the new version of this crate.
#[derive(Clone)]
pub struct Limiter(pub(super) Arc<LimiterState>);

impl Limiter {
    /// Opens the journal, and connects to the nodes of `client`. Then books in the background what an earlier process has left.
    ///
    /// It waits for the ledger only up to the deadline, so a program can start during an outage.
    ///
    /// # Errors
    /// An option is wrong, another process uses the directory, or the nodes refuse the key.
    pub async fn open(client: ClientBuilder, options: LimiterOptions) -> Result<Limiter, LimiterError> {
        let estimator = options.estimator.clone();
        let settings = options.into_settings()?;
        let client = client.gateway(&settings.name, settings.rules_version).connect_lazy();
        let client = client.map_err(|error| LimiterError::Invalid(error.to_string()))?;
        let directory = settings.data_dir.clone();
        let opened =
            tokio::task::spawn_blocking(move || Accounting::open(&settings, client, Arc::default(), None))
                .await;
        let opened =
            opened.map_err(|error| error.to_string()).and_then(|opened| opened.map_err(|error| error.0));
        let accounting = opened
            .map_err(|why| LimiterError::Journal(format!("{why} (`data_dir` is {})", directory.display())))?;
        if let Err(refused) = check_role(&accounting).await {
            accounting.close().await;
            return Err(refused);
        }
        Ok(Limiter::start(accounting, estimator))
    }

    pub(super) fn start(accounting: Accounting, estimator: Option<String>) -> Limiter {
        accounting.start(watch::channel(Arc::default()).1, Arc::new(NoCredentials));
        Limiter(Arc::new(LimiterState {
            admission: Admission::new(&accounting, Arc::clone(&accounting.breaker)),
            estimator,
            closing: CancellationToken::new(),
            log_throttle: LogThrottle::default(),
            _stop: accounting.stop.clone().drop_guard(),
            accounting,
        }))
    }

    /// Holds the request's amounts on all its limits, or on none. If the future is dropped, the request costs nothing.
    ///
    /// # Errors
    /// The request must not run, and costs nothing. The error is never [`CallError::Unknown`].
    ///
    /// - *Rejected* if a limit refuses. With the reason `DENIED` if the plan does not allow the model, and with `CONFLICT` if the
    ///   idempotency key was used before.
    /// - *Invalid* if a name, a label or an amount is wrong, if the model looks like an API key, or if it lacks a price that
    ///   a limit needs.
    /// - *Unavailable* if neither the ledger nor an emergency shard can admit it now, or if the route requires another estimator.
    pub async fn admit(&self, request: Request) -> Result<Admitted, CallError> {
        let request = CheckedRequest::new(&request.without_empty_hold())?;
        let (answer, answered) = oneshot::channel();
        // A task of its own outlives the caller, and ends whatever it has begun.
        let running = Arc::clone(&self.0).run(request, answer);
        self.0.accounting.tasks.spawn(Box::pin(running).in_current_span());
        let admitted = answered.await.unwrap_or_else(|_| Err(limiter_closed_error()))?;
        // From here on, the request may run.
        admitted.running.reader.set_usage(None);
        Ok(admitted)
    }

    /// The response for an error of [`Limiter::admit`], as [`ReserveLayer`](crate::ReserveLayer) gives it: for a limit, 429 with
    /// `Retry-After` and the quota headers. If the headers of the `request` are those of gRPC, the response is a gRPC status.
    pub fn refusal(&self, error: &CallError, request: &HeaderMap) -> Response<String> {
        answer::make_refusal_response(error, request, self.client().ledger_ms())
    }

    /// Whether it can admit requests now: by the ledger, from an emergency shard, or uncounted. For a readiness probe.
    pub fn is_ready(&self) -> bool {
        !self.0.closing.is_cancelled()
            && !self.0.accounting.journal.has_failed()
            && self.0.admission.can_admit()
    }

    /// Its client of the ledger, for example to read quotas. Only [`Limiter::close`] may close it.
    pub fn client(&self) -> &Client {
        &self.0.accounting.client
    }

    /// Its metrics in Prometheus' text format. They have the same names as those of Holdfast's gateway, so its alerts fit.
    pub fn metrics(&self) -> String {
        let mut registry = Registry::with_prefix("holdfast_gateway");
        let mut page = String::new();
        self.0.accounting.metrics.register(&mut registry);
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut page, &registry);
        page
    }

    /// Waits until the journal cannot be written any more. The limiter then admits nothing, so end the process.
    pub async fn failed(&self) -> LimiterError {
        LimiterError::Journal(self.0.accounting.journal.wait_for_failure().await.0)
    }

    /// Returns the emergency shards, and closes the journal. What the ledger has not confirmed stays in the journal for the next start.
    ///
    /// Call it after your server has finished its requests. A request that still runs pays its hold as an estimate.
    pub async fn close(self) {
        let LimiterState { accounting, closing, .. } = &*self.0;
        closing.cancel();
        accounting.tasks.close();
        accounting.tasks.wait().await;
        accounting.close().await;
    }
}

impl fmt::Debug for Limiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limiter").field("name", &self.0.accounting.name).finish_non_exhaustive()
    }
}

/// Makes a lookup that only a gateway may make. Without an answer, the role stays unchecked.
async fn check_role(accounting: &Accounting) -> Result<(), LimiterError> {
    let client = accounting.client.with_deadline(accounting.breaker.deadline).with_fast_failure();
    match client.find_credential("no key").await {
        Err(error) if matches!(error.reason(), Some(ErrorReason::Unauthenticated | ErrorReason::Denied)) => {
            Err(LimiterError::Access(error.to_string()))
        }
        _ => Ok(()),
    }
}

/// The program authenticates its callers by itself.
struct NoCredentials;

impl CredentialCache for NoCredentials {
    fn doubt_all(&self) {}

    fn forget(&self, _: &BTreeSet<&str>, _: &BTreeSet<&str>) {}
}
