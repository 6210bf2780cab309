//! The `UsageRecord` service. This folder also answers the calls of other services that read its rows: history,
//! statements, traffic and rates.

mod activity;
mod gaps;
pub(crate) mod history;
mod list;
mod long;
mod rates;
mod reading;
mod reverse;
pub(super) mod statements;
pub(super) mod traffic;
mod turns;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use holdfast_ledger::rules::{FREE_ATTEMPTS, TRAILS, WAIT_CAUSES, WAIT_TIMES};
use holdfast_ledger::usage::AddRuns;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures};
use crate::limits::USAGE_FOLLOW_POLL;
pub(crate) use reading::Readers;

pub(crate) struct RecordService {
    pub(crate) cx: Arc<Context>,
}

type Answers<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl v1::usage_record_server::UsageRecord for RecordService {
    async fn status(
        &self,
        request: Request<v1::RecordStatusRequest>,
    ) -> Result<Response<v1::RecordStatus>, Status> {
        let status = async {
            self.wait_for_read_point(&request, request.get_ref().stale).await?;
            self.cx.read_record(None, |cx, reader| cx.record_status(reader)).await
        };
        self.cx.answer(status.await)
    }

    async fn list(&self, request: Request<v1::ListUsageRequest>) -> Result<Response<v1::UsagePage>, Status> {
        let page = async {
            let listing = list::RowQuery::new(&self.cx, request.get_ref())?;
            self.wait_for_record(&request, request.get_ref().stale).await?;
            Arc::new(listing).read_page(&self.cx, request.get_ref().after).await
        };
        self.cx.answer(page.await)
    }

    async fn watch(
        &self,
        request: Request<v1::WatchUsageRequest>,
    ) -> Result<Response<Answers<v1::UsagePage>>, Status> {
        let pages = async {
            let first = request.get_ref().list.clone().unwrap_or_default();
            let listing = list::RowQuery::new(&self.cx, &first)?;
            self.wait_for_record(&request, first.stale).await?;
            Ok(turns::end_when_unread(listing.stream_pages(
                &self.cx,
                first.after,
                request.get_ref().follow,
            )?))
        };
        self.cx.answer(pages.await)
    }

    async fn report(
        &self,
        request: Request<v1::UsageReportRequest>,
    ) -> Result<Response<Answers<v1::UsageReport>>, Status> {
        let report = async {
            self.wait_for_record(&request, request.get_ref().stale).await?;
            long::report(&self.cx, request.get_ref())
        };
        self.cx.answer(report.await)
    }

    async fn activity(
        &self,
        request: Request<v1::ActivityRequest>,
    ) -> Result<Response<v1::ActivityPage>, Status> {
        let page = async {
            self.wait_for_record(&request, request.get_ref().stale).await?;
            activity::read_page(&self.cx, request.get_ref()).await
        };
        self.cx.answer(page.await)
    }

    async fn verify(
        &self,
        request: Request<v1::VerifyUsageRequest>,
    ) -> Result<Response<Answers<v1::UsageCheck>>, Status> {
        let check = async {
            // Each member checks its own rows, so it does not ask the leader. A follower may not have applied the last one yet.
            let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
            let last = request.get_ref().compared.map_or(0, |compared| compared.last);
            while self.cx.node.record().kept().end <= last {
                if Instant::now() + USAGE_FOLLOW_POLL >= at {
                    let behind = format!("this member has not applied row {last} yet; try again");
                    return Err(Failure::new(ErrorReason::Overloaded, behind));
                }
                tokio::time::sleep(USAGE_FOLLOW_POLL).await;
            }
            self.cx.check_recording()?;
            long::verify(&self.cx, request.get_ref())
        };
        self.cx.answer(check.await)
    }

    async fn add_runs(
        &self,
        request: Request<v1::AddRunsRequest>,
    ) -> Result<Response<v1::AddRunsResponse>, Status> {
        let added = async {
            let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
            let mut runs = request.into_inner();
            let rules_version = self.cx.replica().rules_version();
            for details in runs.runs.iter_mut().flat_map(|run| &mut run.details) {
                clear_unsupported_details(details, rules_version);
            }
            match self.cx.propose_one(Command::AddRuns(AddRuns::try_from(&runs)?), at).await? {
                (Answer::RunsAdded { added }, _) => Ok(v1::AddRunsResponse { added }),
                (Answer::Refused(refusal), revision) => Err(Failure::from(&refusal).at_revision(revision)),
                _ => Err(failures::lost_answer()),
            }
        };
        self.cx.answer(added.await)
    }

    async fn accept_gaps(
        &self,
        request: Request<v1::AcceptGapsRequest>,
    ) -> Result<Response<v1::AcceptedGaps>, Status> {
        self.cx.answer(self.cx.accept_gaps(request).await)
    }

    async fn reverse(
        &self,
        request: Request<v1::ReverseRequest>,
    ) -> Result<Response<v1::ReverseResponse>, Status> {
        self.cx.answer(reverse::propose(&self.cx, request).await)
    }
}

impl RecordService {
    async fn wait_for_read_point<T: Sync>(&self, request: &Request<T>, stale: bool) -> Result<(), Failure> {
        self.cx
            .wait_for_read_point(stale, deadline::for_call(request.metadata(), self.cx.bounds.deadline)?)
            .await
    }

    /// As `wait_for_read_point`, but fails if the active rules version has no usage record yet.
    async fn wait_for_record<T: Sync>(&self, request: &Request<T>, stale: bool) -> Result<(), Failure> {
        self.wait_for_read_point(request, stale).await?;
        self.cx.check_recording()
    }
}

/// Clears those details of a run that the active rules version does not have. A *run* is a request that a gateway has
/// served on emergency capacity.
///
/// Other commands carry their details as opaque bytes, but each member decodes and encodes the details of a run. An
/// older member would drop a new field, and would store a different row than the others.
///
/// The patterns name every field, so that a new one does not compile until it has its rules version here.
fn clear_unsupported_details(details: &mut v1::UsageDetails, rules_version: u32) {
    const _: () = assert!(
        holdfast_proto::usage::CLASSES.len() == 8,
        "an earlier release refuses a new class of tokens"
    );
    let v1::UsageDetails {
        gateway: _,
        model: _,
        upstream: _,
        status: _,
        tokens,
        fees,
        factors,
        price_generation: _,
        provider_id: _,
        trace_id: _,
        free_attempts,
        asked_model,
        attempts,
        marks,
        waited_ms,
        waited_for,
    } = details;
    for v1::UsageItem { name: _, quantity: _, price: _ } in tokens.iter().chain(&*fees) {}
    for v1::UsageFactor { name: _, percent: _ } in &*factors {}
    for v1::UsageAttempt { upstream: _, model: _, outcome: _, status: _, duration_ms: _ } in &*attempts {}
    if rules_version < WAIT_CAUSES {
        waited_for.clear();
    }
    if rules_version < WAIT_TIMES {
        *waited_ms = 0;
    }
    if rules_version < TRAILS {
        asked_model.clear();
        attempts.clear();
        marks.clear();
    }
    if rules_version < FREE_ATTEMPTS {
        *free_attempts = 0;
    }
}
