//! Starts, renews and ends an admitted request. The interface is the same whether the request has a reservation in the
//! ledger, runs on an emergency shard, or runs uncounted. The `Backing` of a grant says which of the three cases
//! applies.

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::IdError;

use super::{Admission, AdmitOptions, Backing, Candidate, Grant, KeyClaim, Refusal};
use crate::admission::engine::journal::JournalError;
use crate::admission::engine::link::outage::Outage;
use crate::admission::engine::operations::{OperationStartError, RunningOperation};
use crate::admission::engine::reports::details::describe_lost_end;
use crate::admission::engine::reports::runs::OpenRun;
use crate::admission::engine::shards::{ShardRun, ShardStartError};
use crate::admission::engine::tools::spans;
use crate::core::OperationEnd;
use crate::core::wallet::NamedRun;
use crate::reserve::keys::RequestKey;
use crate::usage::Details;
use crate::{Amounts, ReservationId, v1};

/// A running request, and what counts its usage.
pub enum Execution {
    /// No limit counts the usage: the plan lets requests of this route pass while the ledger does not answer. The value
    /// becomes the request's row in the usage record, if there is room to keep it.
    Uncounted(Option<Box<OpenRun>>),
    /// Its reservation in the ledger.
    ByLedger(Box<RunningOperation>),
    /// An emergency shard.
    ByShard(Box<ShardRun>),
}

/// Why an admitted request must not run.
pub enum StartError {
    /// Neither the ledger nor a shard has started it.
    Refused(Refusal),
    /// Its operation has no valid id.
    Name(IdError),
    /// The journal cannot be written.
    Journal(JournalError),
}

impl Admission {
    /// Starts the reservation or the shard run of a grant. The request may run only if this succeeds.
    pub async fn begin(
        &self,
        mut grant: Grant,
        request: &Request,
        trace_id: &str,
    ) -> Result<(Execution, KeyClaim), StartError> {
        let claim = std::mem::take(&mut grant.claim);
        let execution = self.start(grant, request, trace_id).await?;
        claim.start(execution.id());
        Ok((execution, claim))
    }

    async fn start(&self, grant: Grant, request: &Request, trace_id: &str) -> Result<Execution, StartError> {
        let Grant { backing, policy, key, without_ledger, .. } = grant;
        let key = key.as_ref();
        let usage_deadline_ms = policy.usage_deadline_ms(request);
        let _span = (!matches!(backing, Backing::AtOnce(_))).then(spans::start);
        let begun = match backing {
            Backing::AtOnce(at_once) => {
                at_once.operation.begin(at_once.answer.state, usage_deadline_ms).await
            }
            Backing::Reserved(reservation) => {
                let content = key.and_then(RequestKey::content).map(|content| format!("/{content}"));
                let operation = format!("{}/{}{}", self.name, reservation.id(), content.unwrap_or_default());
                let operation = operation.parse().map_err(StartError::Name)?;
                Box::pin(self.operations.begin(*reservation, operation, usage_deadline_ms)).await
            }
            // This process has nothing to count: the usage is already booked, or the caller settles it.
            Backing::Booked | Backing::CallerOwned(_) => return Ok(Execution::Uncounted(None)),
            Backing::Shard(..) | Backing::Uncounted => {
                return Box::pin(self.begin_without_ledger(backing, request, key, trace_id)).await;
            }
        };
        match begun {
            Ok(running) => Ok(Execution::ByLedger(running)),
            // The ledger became unreachable between the reserve and the start, so the rules for outages apply.
            Err(OperationStartError::OutOfReach(error)) => {
                let options = AdmitOptions { without_ledger, ..AdmitOptions::default() };
                let candidate = Candidate { request, options, policy };
                let refusal = Refusal::from_undecided_call(&self.client, error);
                let backing = self.admit_without_ledger(&candidate, refusal).map_err(StartError::Refused)?;
                Box::pin(self.begin_without_ledger(backing, request, key, trace_id)).await
            }
            Err(OperationStartError::Refused(error)) => {
                Err(StartError::Refused(Refusal::from_undecided_call(&self.client, error)))
            }
            Err(OperationStartError::Journal(error)) => Err(StartError::Journal(error)),
        }
    }

    async fn begin_without_ledger(
        &self,
        backing: Backing,
        request: &Request,
        key: Option<&RequestKey>,
        trace_id: &str,
    ) -> Result<Execution, StartError> {
        let Backing::Shard(mut run, outage) = backing else {
            let details =
                self.make_details(v1::UsageDetails { trace_id: trace_id.to_owned(), ..Default::default() });
            return Ok(Execution::Uncounted(self.runs.begin(request, &details).map(Box::new)));
        };
        let named_run = key
            .and_then(|key| key.name(0).parse().ok())
            .map(|key| NamedRun { key, request_digest: request.digest_with_labels() });
        match run.start(named_run).await {
            Ok(()) => Ok(Execution::ByShard(run)),
            Err(ShardStartError::Shard(why)) => {
                Err(StartError::Refused(Refusal::Unavailable(Outage { why, ..outage })))
            }
            Err(ShardStartError::Journal(error)) => Err(StartError::Journal(error)),
        }
    }
}

impl Execution {
    /// The id of its reservation.
    pub fn id(&self) -> Option<ReservationId> {
        if let Execution::ByLedger(running) = self { Some(running.id()) } else { None }
    }

    /// Renews its usage deadline until the future is dropped.
    pub async fn renew(&self, admission: &Admission) -> ! {
        match self {
            Execution::ByLedger(running) => {
                admission.operations.renew(running.id(), running.usage_deadline_ms()).await
            }
            Execution::ByShard(_) | Execution::Uncounted(_) => std::future::pending().await,
        }
    }

    /// Lowers the hold to `most`, in the units that this has. If the gateway is lost, the request pays no more than that.
    /// Budgets that hold a worst case may keep up to `on_budgets`.
    ///
    /// Returns false if the hold may be unchanged.
    pub async fn lower_hold(&mut self, admission: &Admission, most: Amounts, on_budgets: Amounts) -> bool {
        match self {
            Execution::ByLedger(running) => {
                return admission.operations.lower_hold(running, most, on_budgets).await;
            }
            Execution::ByShard(run) => run.lower_unknown_usage(most).await,
            Execution::Uncounted(Some(run)) => run.lower_estimate(most),
            Execution::Uncounted(None) => {}
        }
        true
    }

    /// Writes to the journal what the request pays if the gateway crashes. An absent unit stands for the whole hold. Without the
    /// ledger, a crash always costs the hold.
    pub async fn write_provisional_end(&self, admission: &Admission, amounts: Amounts) {
        if let Execution::ByLedger(running) = self {
            let details = admission.make_details(describe_lost_end());
            admission.operations.write_provisional_end(running, amounts, details).await;
        }
    }

    /// Sets the amount that its end books on rates. Call it only if its reserve had `rate_tokens`. Shards and uncounted requests
    /// ignore it.
    pub fn set_rate_tokens(&mut self, rate_tokens: Option<u64>) {
        if let Execution::ByLedger(running) = self {
            running.set_rate_tokens(rate_tokens);
        }
    }

    /// Books the usage. Returns the new quota rows, if the ledger has confirmed it.
    pub async fn end(
        self,
        admission: &Admission,
        end: OperationEnd,
        details: Details,
    ) -> Option<Vec<v1::QuotaLine>> {
        let _span = spans::settle(&end);
        match self {
            Execution::ByLedger(running) => return admission.operations.end(running, end, details).await,
            Execution::ByShard(run) => {
                Box::pin(run.end_with_overrun(&admission.reports, end, &details)).await
            }
            Execution::Uncounted(Some(run)) => run.end(end, &details),
            Execution::Uncounted(None) => {}
        }
        None
    }
}
