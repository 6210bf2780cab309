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
            self.wait_for_read_point(&request, request.get_ref().stale).await?;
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
            self.wait_for_read_point(&request, first.stale).await?;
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
            self.wait_for_read_point(&request, request.get_ref().stale).await?;
            long::report(&self.cx, request.get_ref())
        };
        self.cx.answer(report.await)
    }

    async fn activity(
        &self,
        request: Request<v1::ActivityRequest>,
    ) -> Result<Response<v1::ActivityPage>, Status> {
        let page = async {
            self.wait_for_read_point(&request, request.get_ref().stale).await?;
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
                    let behind = format!("this node has not applied row {last} yet; try again");
                    return Err(Failure::new(ErrorReason::Overloaded, behind));
                }
                tokio::time::sleep(USAGE_FOLLOW_POLL).await;
            }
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
            let runs = request.into_inner();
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
}

/// Other commands carry their details as opaque bytes, but each member decodes and encodes the details of a *run*: a request that
/// a gateway has served on emergency capacity. A member of the previous release would drop a new field, and store another row.
///
/// So the patterns name every field. A new one does not compile until `add_runs` clears it under the rules of that release.
const _: fn(&v1::UsageDetails) = |details| {
    const {
        assert!(
            holdfast_proto::usage::CLASSES.len() == 8,
            "the previous release refuses a new class of tokens"
        )
    };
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
        free_attempts: _,
        asked_model: _,
        attempts,
        marks: _,
        waited_ms: _,
        waited_for: _,
    } = details;
    for v1::UsageItem { name: _, quantity: _, price: _ } in tokens.iter().chain(fees) {}
    for v1::UsageFactor { name: _, percent: _ } in factors {}
    for v1::UsageAttempt { upstream: _, model: _, outcome: _, status: _, duration_ms: _ } in attempts {}
};
