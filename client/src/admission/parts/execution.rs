//! An admitted request from its start to its end, whatever has admitted it.

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{IdError, IdempotencyKey};
use holdfast_proto::ledger::plan::Route;

use super::journal::JournalError;
use super::operations::{NotBegun, Running};
use super::runs::OpenRun;
use super::shards::{NotStarted, ShardRun};
use super::{Admission, Grant, spans};
use crate::core::OperationEnd;
use crate::core::wallet::NamedRun;
use crate::usage::Details;
use crate::{SentLabels, v1};

/// A running request, and what counts its usage.
pub enum Execution {
    /// Nothing. The plan admits requests of this route uncounted while the ledger does not answer. It has what
    /// becomes the request's row, if there is room for one.
    Uncounted(Option<Box<OpenRun>>),
    /// Its reservation in the ledger.
    ByLedger(Box<Running>),
    /// An emergency shard.
    ByShard(Box<ShardRun>),
}

/// How others recognise a request.
#[derive(Default)]
pub struct Names<'a> {
    pub key: Option<IdempotencyKey>,
    /// A digest of the request, which ends its operation id. With it, every gateway can tell whether another request with the
    /// same key has the same content.
    pub content: Option<&'a str>,
    pub trace_id: &'a str,
}

/// Why an admitted request must not run.
pub enum NotRun {
    /// Neither the ledger nor a shard has started it.
    Unavailable(String),
    /// Its operation has no valid id.
    Name(IdError),
    /// The journal cannot be written.
    Journal(JournalError),
}

impl Admission {
    /// Starts the reservation or the shard run of a grant. The request may run only if this succeeds.
    pub async fn begin(
        &self,
        grant: &mut Grant,
        request: &Request,
        labels: &SentLabels,
        route: Option<&Route>,
        names: &Names<'_>,
    ) -> Result<Execution, NotRun> {
        // This gateway does not know the route yet. A minute is shorter than any sensible deadline.
        let usage_deadline_ms = route.map_or(60_000, |route| route.usage_deadline_ms);
        let _span = grant.at_once.is_none().then(spans::start);
        let begun = if let Some(at_once) = grant.at_once.take() {
            at_once.operation.begin(at_once.answer.state, usage_deadline_ms).await
        } else if let Some(reservation) = grant.reservation.take() {
            let content = names.content.map(|content| format!("/{content}")).unwrap_or_default();
            let operation = format!("{}/{}{content}", self.name, reservation.id());
            self.operations
                .begin(reservation, operation.parse().map_err(NotRun::Name)?, usage_deadline_ms)
                .await
        } else if grant.is_booked {
            return Ok(Execution::Uncounted(None));
        } else {
            return Box::pin(self.begin_without_ledger(grant.shard.take(), request, labels, names)).await;
        };
        match begun {
            Ok(running) => Ok(Execution::ByLedger(running)),
            Err(NotBegun::OutOfReach(error)) => {
                let other = self.without_ledger(request, labels, grant.policy.clone(), error.to_string());
                let shard = other.map_err(|_| NotRun::Unavailable(error.to_string()))?.shard;
                Box::pin(self.begin_without_ledger(shard, request, labels, names)).await
            }
            Err(NotBegun::Refused(error)) => Err(NotRun::Unavailable(error.to_string())),
            Err(NotBegun::Journal(error)) => Err(NotRun::Journal(error)),
        }
    }

    async fn begin_without_ledger(
        &self,
        shard: Option<ShardRun>,
        request: &Request,
        labels: &SentLabels,
        names: &Names<'_>,
    ) -> Result<Execution, NotRun> {
        let Some(mut run) = shard else {
            let details =
                self.details(v1::UsageDetails { trace_id: names.trace_id.to_owned(), ..Default::default() });
            return Ok(Execution::Uncounted(self.runs.begin(request, labels, &details).map(Box::new)));
        };
        let named = names
            .key
            .clone()
            .map(|key| NamedRun { key, request_digest: labels.named.digest_with(request.digest()) });
        match run.start(named).await {
            Ok(()) => Ok(Execution::ByShard(Box::new(run))),
            Err(NotStarted::Shard(why)) => Err(NotRun::Unavailable(why)),
            Err(NotStarted::Journal(error)) => Err(NotRun::Journal(error)),
        }
    }
}

impl Execution {
    /// Renews its usage deadline until the future is dropped.
    pub async fn renew(&self, admission: &Admission) -> std::convert::Infallible {
        match self {
            Execution::ByLedger(running) => {
                admission.operations.renew(running.id(), running.usage_deadline_ms()).await
            }
            Execution::ByShard(_) | Execution::Uncounted(_) => std::future::pending().await,
        }
    }

    /// Books the usage. Returns the new quota lines, if the ledger has confirmed it.
    pub async fn end(
        self,
        admission: &Admission,
        end: OperationEnd,
        details: Details,
    ) -> Option<Vec<v1::QuotaLine>> {
        let _span = spans::settle(&end);
        match self {
            Execution::ByLedger(running) => return admission.operations.end(running, end, details).await,
            Execution::ByShard(run) => Box::pin(admission.reports.end_on_shard(*run, end, &details)).await,
            Execution::Uncounted(Some(run)) => run.end(end, &details),
            Execution::Uncounted(None) => {}
        }
        None
    }
}
