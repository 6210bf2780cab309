//! Admission for programs: a small front over [`super::parts`].

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use holdfast_proto::figures::wait_ms;
use holdfast_proto::ledger::command::{self, Reserve};
use holdfast_proto::ledger::{Amounts, SentLabels};
use holdfast_proto::v1::QuotaLine;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::Instrument;

use super::admitted::RequestContext;
use super::parts::log_throttle::LogThrottle;
use super::parts::outage::Outage;
use super::parts::policy::{CredentialCache, Policy};
use super::parts::{Accounting, Admission, AdmitOptions, Grant, Owner, Refusal, RequestKey, StartError};
use super::{Admitted, LimiterError, LimiterOptions};
use crate::core::OperationEnd;
use crate::{CallError, ClientBuilder, Request};

/// Admits the requests of a gateway, with a journal for crashes and emergency shards for outages. It is cheap to clone.
///
/// - It needs a key or a certificate with the role `gateway`, unless the cluster's access is open.
/// - Each process needs its own name and directory.
/// - If it is opened while the ledger is unreachable, it admits nothing until the ledger is back.
/// - It counts as a gateway in an upgrade. So `holdfast upgrade finish` waits until your program has the new version of this crate.
#[derive(Clone)]
pub struct Limiter(Arc<LimiterState>);

struct LimiterState {
    accounting: Accounting,
    admission: Admission,
    /// Cancelled by [`Limiter::close`].
    closing: CancellationToken,
    log_throttle: LogThrottle,
    /// Ends the background tasks if the limiter is dropped without a close.
    _stop: DropGuard,
}

/// A request whose names are checked.
struct CheckedRequest {
    request: command::Request,
    labels: SentLabels,
    key: Option<RequestKey>,
}

impl Limiter {
    /// Opens the journal, and connects to the nodes of `client`. Then books in the background what an earlier process has left.
    ///
    /// It waits for the ledger only up to the deadline, so a program can start during an outage.
    ///
    /// # Errors
    /// An option is wrong, another process uses the directory, or the nodes refuse the key.
    pub async fn open(client: ClientBuilder, options: LimiterOptions) -> Result<Limiter, LimiterError> {
        let settings = options.checked()?;
        let client = client.gateway(&settings.name, settings.rules_version).connect_lazy();
        let client = client.map_err(|error| LimiterError::Invalid(error.to_string()))?;
        let directory = settings.data_dir.clone();
        let opened =
            tokio::task::spawn_blocking(move || Accounting::open(&settings, client, Arc::default())).await;
        let opened =
            opened.map_err(|error| error.to_string()).and_then(|opened| opened.map_err(|error| error.0));
        let accounting = opened
            .map_err(|why| LimiterError::Journal(format!("{why} (`data_dir` is {})", directory.display())))?;
        if let Err(refused) = check_role(&accounting).await {
            accounting.close().await;
            return Err(refused);
        }
        accounting.start(watch::channel(Arc::default()).1, Arc::new(NoCredentials));
        Ok(Limiter(Arc::new(LimiterState {
            admission: Admission::new(&accounting, Arc::clone(&accounting.breaker)),
            closing: CancellationToken::new(),
            log_throttle: LogThrottle::default(),
            _stop: accounting.stop.clone().drop_guard(),
            accounting,
        })))
    }

    /// Holds the request's amounts on all its limits, or on none. If the future is dropped, the request costs nothing.
    ///
    /// # Errors
    /// The request must not run, and costs nothing. The error is never [`CallError::Unknown`].
    ///
    /// - *Rejected* if a limit refuses. With the reason `DENIED` if the plan does not allow the model, and with `CONFLICT` if the
    ///   idempotency key was used before.
    /// - *Invalid* if a name, a label or an amount is wrong.
    /// - *Unavailable* if neither the ledger nor an emergency shard can admit it now.
    pub async fn admit(&self, request: Request) -> Result<Admitted, CallError> {
        if request.has_id() {
            return Err(
                FieldError::new("id", "is chosen by the limiter; use an idempotency key instead").into()
            );
        }
        let labels = request.labels_beside(&SentLabels::NONE)?;
        let key = request.key();
        let Reserve { request, .. } = request.to_reserve(0, 0)?;
        let (answer, answered) = oneshot::channel();
        // A task of its own outlives the caller, and ends whatever it has begun.
        let running = Arc::clone(&self.0).run(CheckedRequest { request, labels, key }, answer);
        self.0.accounting.tasks.spawn(Box::pin(running).in_current_span());
        let mut admitted = answered.await.unwrap_or_else(|_| Err(closed()))?;
        admitted.end = OperationEnd::guessed(Amounts::NONE);
        Ok(admitted)
    }

    /// Its metrics in Prometheus' text format. They have the same names as those of Holdfast's gateway, so its alerts fit.
    pub fn metrics(&self) -> String {
        let (mut registry, mut page) = (Registry::with_prefix("holdfast_gateway"), String::new());
        self.0.accounting.metrics.register(&mut registry);
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut page, &registry);
        page
    }

    /// Waits until the journal cannot be written any more. The limiter then admits nothing, so end the process.
    pub async fn failed(&self) -> LimiterError {
        LimiterError::Journal(self.0.accounting.journal.failed().await.0)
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

    /// The ledger's time, as far as it is known.
    pub(crate) fn ledger_ms(&self) -> u64 {
        self.0.admission.ledger_ms()
    }
}

impl fmt::Debug for Limiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limiter").field("name", &self.0.accounting.name).finish_non_exhaustive()
    }
}

impl LimiterState {
    /// Takes a request from its admission to its end.
    async fn run(
        self: Arc<Self>,
        checked: CheckedRequest,
        answer: oneshot::Sender<Result<Admitted, CallError>>,
    ) {
        let CheckedRequest { request, labels, .. } = &checked;
        let admission = &self.admission;
        let grant = match self.reserve(&checked).await {
            Ok(grant) => grant,
            Err(error) => return drop(answer.send(Err(error))),
        };
        let policy = Arc::clone(&grant.policy);
        let _slots = self.accounting.shards.count_slots(request, &policy);
        let tier = grant.tier();
        let reserved = grant.reserved();
        let quota = counting(&policy, request, grant.quota());
        let (execution, claim) = match admission.begin(grant, request, labels, "").await {
            Ok(begun) => begun,
            Err(why) => return drop(answer.send(Err(convert_start_error(why, request, &policy)))),
        };
        let id = execution.id();
        let reserved = reserved.filter(|_| id.is_some()).unwrap_or(request.amounts_asked());
        let (task, ended) = oneshot::channel();
        // Until the caller has it, nothing has run.
        drop(answer.send(Ok(Admitted {
            id,
            tier,
            reserved,
            quota,
            context: Arc::new(RequestContext {
                request: request.clone(),
                labels: labels.clone(),
                policy,
                reports: Arc::downgrade(&self.accounting.reports),
            }),
            end: OperationEnd::unused(),
            task: Some(task),
        })));
        let ended = tokio::select! {
            biased;
            ended = ended => ended.ok(),
            () = self.closing.cancelled() => None,
            never = execution.renew(admission) => match never {},
        };
        let (end, _done) = ended.unzip();
        let end = end
            .map_or(OperationEnd::guessed(Amounts::NONE), |end| self.drop_unreserved_units(end, &reserved));
        self.accounting.traffic.counted(request, end.actual);
        claim.end(&end);
        execution.end(admission, end, admission.details(v1::UsageDetails::default())).await;
    }

    async fn reserve(
        &self,
        CheckedRequest { request, labels, key }: &CheckedRequest,
    ) -> Result<Grant, CallError> {
        let admission = &self.admission;
        if self.closing.is_cancelled() {
            return Err(closed());
        }
        let Some(policy) = admission.awaited_policy().await else {
            return Err(unavailable(admission.breaker().why_no_plan()));
        };
        // The ledger does not know the lists of allowed models.
        if let Some(model) = request.model.as_ref().map(|model| model.as_str())
            && let Some((list, _)) = policy.allowed(request, labels).refusing(model, model)
        {
            let why = format!("the model {model} is not in the caller's list {list} of allowed models");
            return Err(CallError::Rejected(Failure::new(ErrorReason::Denied, why)));
        }
        let options = AdmitOptions {
            may_start: true,
            owner: Owner::Process { key: key.as_ref() },
            ..AdmitOptions::default()
        };
        admission
            .admit(request, labels, options)
            .await
            .map_err(|refusal| convert_refusal(refusal, request, &policy))
    }

    /// The ledger would refuse a settlement with another unit, and the hold would never end.
    fn drop_unreserved_units(&self, mut end: OperationEnd, reserved: &Amounts) -> OperationEnd {
        let said = end.actual;
        for (unit, amount) in said.iter().filter(|(unit, _)| reserved.get(*unit).is_none()) {
            end.actual.set(unit, None);
            if amount > 0
                && let Some(requests) = self.log_throttle.due("unit")
            {
                tracing::warn!(requests, %unit, "the usage of a unit is not booked, because the request has not reserved that unit");
            }
        }
        end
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

/// Those of the caller's lines that count a request.
fn counting(policy: &Policy, request: &command::Request, lines: &[QuotaLine]) -> Vec<QuotaLine> {
    policy.counting(request, lines).map(|counted| counted.line.clone()).collect()
}

fn convert_refusal(refusal: Refusal, request: &command::Request, policy: &Policy) -> CallError {
    match refusal {
        Refusal::Limit(mut failure) => {
            failure.facts.quota = counting(policy, request, &failure.facts.quota);
            failure.facts.retry_after_ms =
                wait_ms(&failure, failure.facts.quota.iter(), request.amounts_least());
            CallError::Rejected(failure)
        }
        Refusal::Repeated(repetition) => repetition.into(),
        Refusal::Invalid(failure) => CallError::Invalid(failure),
        Refusal::Unavailable(outage) => unavailable(outage),
        Refusal::Busy(failure) => CallError::Unavailable(failure),
    }
}

fn convert_start_error(why: StartError, request: &command::Request, policy: &Policy) -> CallError {
    match why {
        StartError::Refused(refusal) => convert_refusal(refusal, request, policy),
        StartError::Name(error) => FieldError::new("operation", error.to_string()).into(),
        StartError::Journal(error) => {
            CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, error.to_string()))
        }
    }
}

fn unavailable(outage: Outage) -> CallError {
    CallError::Unavailable(Failure::new(outage.cause.reason(), outage.why))
}

fn closed() -> CallError {
    CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, "the limiter is closed"))
}
