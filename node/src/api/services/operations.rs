//! The `Operations` service: audits, freezes, adjustments, and open, unknown and disputed usage, for operators.

use std::sync::Arc;

use holdfast_ledger::command::{Freeze, ResolveUnknown, Unfreeze};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::{Command, ReservationId};
use holdfast_proto::convert::adjust::encode_adjusted;
use holdfast_proto::convert::answers::encode_answer;
use holdfast_proto::convert::disputes::{encode_dispute, encode_resolved};
use holdfast_proto::convert::operators::decode_place;
use holdfast_proto::convert::queries::encode_audit;
use holdfast_proto::{Failure, FieldError, v1};
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures, fields, pages};
use crate::audit::Audit;
use crate::limits::{OPEN_LOOKS_PER_PAGE, OPEN_SLOTS_PER_LOOK, PAGE_BYTES_MAX};

pub(crate) struct OperationsService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::operations_server::Operations for OperationsService {
    async fn audit(&self, request: Request<v1::AuditRequest>) -> Result<Response<v1::AuditResponse>, Status> {
        self.cx.answer(self.read_audit(request).await)
    }

    async fn freeze(
        &self,
        request: Request<v1::FreezeRequest>,
    ) -> Result<Response<v1::FreezeResponse>, Status> {
        self.cx.answer(self.propose_freeze(request).await)
    }

    async fn list_unknown(
        &self,
        request: Request<v1::ListUnknownRequest>,
    ) -> Result<Response<v1::ListUnknownResponse>, Status> {
        self.cx.answer(self.read_unknown(request).await)
    }

    async fn resolve_unknown(
        &self,
        request: Request<v1::ResolveUnknownRequest>,
    ) -> Result<Response<v1::CommandAnswer>, Status> {
        self.cx.answer(self.propose_resolve(request).await)
    }

    async fn list_open(
        &self,
        request: Request<v1::ListOpenRequest>,
    ) -> Result<Response<v1::ListOpenResponse>, Status> {
        self.cx.answer(self.read_open(request).await)
    }

    async fn list_disputes(
        &self,
        request: Request<v1::ListDisputesRequest>,
    ) -> Result<Response<v1::ListDisputesResponse>, Status> {
        self.cx.answer(self.read_disputes(request).await)
    }

    async fn resolve_dispute(
        &self,
        request: Request<v1::ResolveDisputeRequest>,
    ) -> Result<Response<v1::ResolveDisputeResponse>, Status> {
        self.cx.answer(self.propose_verdict(request).await)
    }

    async fn unfreeze(
        &self,
        request: Request<v1::UnfreezeRequest>,
    ) -> Result<Response<v1::UnfreezeResponse>, Status> {
        self.cx.answer(self.propose_unfreeze(request).await)
    }

    async fn adjust(
        &self,
        request: Request<v1::AdjustRequest>,
    ) -> Result<Response<v1::AdjustResponse>, Status> {
        self.cx.answer(self.propose_adjust(request).await)
    }
}

impl OperationsService {
    async fn read_audit(&self, request: Request<v1::AuditRequest>) -> Result<v1::AuditResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        // The audit reads a snapshot, so apply continues.
        let audit = Audit::begin(self.cx.replica());
        let header = audit.header().clone();
        // The audit reads the whole book, which takes too long for a thread that serves other calls.
        let node = self.cx.node.clone();
        let report = tokio::task::spawn_blocking(move || audit.run(node.replica())).await;
        let report = report.map_err(|error| failures::node_failed(error.to_string()))?;
        let at_ms = self.cx.now_ms();
        let violations = report.violations.len() as u64;
        self.cx.last_audit.send_replace(Some(v1::LastAudit {
            at_ms,
            revision: report.revision,
            ok: report.ok,
            violations,
        }));
        Ok(encode_audit(self.cx.node_id, &header, &report))
    }

    async fn propose_freeze(
        &self,
        request: Request<v1::FreezeRequest>,
    ) -> Result<v1::FreezeResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let freeze = Command::Freeze(Freeze::try_from(request.get_ref())?);
        self.cx.refuse_twins_in(&freeze, at).await?;
        let (changed, revision) = self.cx.change_freeze(freeze, at).await?;
        Ok(v1::FreezeResponse { revision, changed })
    }

    async fn read_unknown(
        &self,
        request: Request<v1::ListUnknownRequest>,
    ) -> Result<v1::ListUnknownResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListUnknownRequest { tenant, after, entries_max, stale } = request.into_inner();
        let tenant = tenant.map(|tenant| fields::parse_name::<TenantId>("tenant", &tenant)).transpose()?;
        self.cx.read_with_permissions(|permissions, _| permissions.check_lead(tenant.as_ref()))?;
        let after = after.as_ref().map(decode_place).transpose()?;
        let most = self.cx.entries_max(entries_max);
        self.cx.wait_for_read_point(stale, at).await?;
        let now_ms = self.cx.now_ms();
        // Reads one entry more than the page holds, to know whether there are more.
        let (revision, clock_ms, found) = self.cx.replica().read(|book| {
            (book.revision(), book.clock_ms(), book.unknowns(tenant.as_ref(), after, now_ms, most + 1))
        });
        let (entries, more) =
            pages::take_first_entries(found.iter().map(v1::UnknownUsage::from), most, PAGE_BYTES_MAX);
        Ok(v1::ListUnknownResponse { revision, at_ms: now_ms.max(clock_ms), entries, more })
    }

    async fn propose_resolve(
        &self,
        request: Request<v1::ResolveUnknownRequest>,
    ) -> Result<v1::CommandAnswer, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let resolve = ResolveUnknown::try_from(request.get_ref())?;
        let (answer, revision) = self.cx.propose_one(Command::ResolveUnknown(resolve), at).await?;
        encode_answer(&answer, revision, None)
    }

    async fn read_open(
        &self,
        request: Request<v1::ListOpenRequest>,
    ) -> Result<v1::ListOpenResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListOpenRequest { tenant, page, stale } = request.into_inner();
        let tenant: Option<TenantId> = fields::parse_optional_name("tenant", tenant.as_deref())?;
        self.cx.read_with_permissions(|permissions, _| permissions.check_lead(tenant.as_ref()))?;
        let v1::Page { after, entries_max } = page.unwrap_or_default();
        let from = if after.is_empty() { Ok(0) } else { after.parse::<u32>() };
        let from =
            from.map_err(|_| FieldError::new("page.after", "is not the `next` of a page of this list"))?;
        self.cx.wait_for_read_point(stale, at).await?;
        let now_ms = self.cx.now_ms();
        let receipts_max = self.cx.entries_max(entries_max);
        let mut matching = Vec::new();
        let mut next = Some(from);

        // The book has no index of open reservations, so this scans its table, in several looks.
        for _ in 0..OPEN_LOOKS_PER_PAGE {
            if matching.len() >= receipts_max {
                break;
            }
            let Some(from) = next else { break };
            let (open, next_index) =
                self.cx.replica().read(|book| book.open_reservations(from, OPEN_SLOTS_PER_LOOK, now_ms));
            matching.extend(open.into_iter().filter(|(_, receipt)| {
                tenant.as_ref().is_none_or(|tenant| receipt.hold.subject.tenant == *tenant)
            }));
            next = next_index;
            tokio::task::yield_now().await;
        }
        let (receipts, _) = pages::take_first_entries(
            matching.iter().map(|(_, receipt)| v1::Receipt::from(receipt)),
            receipts_max,
            PAGE_BYTES_MAX,
        );
        // The next page begins with the first receipt that did not fit, or else where the scan has stopped.
        let next = matching
            .get(receipts.len())
            .map(|(index, _)| *index)
            .or(next)
            .map(|index| index.to_string())
            .unwrap_or_default();
        let revision = self.cx.replica().read(|book| book.revision());
        Ok(v1::ListOpenResponse { revision, at_ms: now_ms, receipts, next })
    }

    async fn read_disputes(
        &self,
        request: Request<v1::ListDisputesRequest>,
    ) -> Result<v1::ListDisputesResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListDisputesRequest { page, stale } = request.into_inner();
        let after = pages::parse_after::<ReservationId>(page.as_ref())?;
        self.cx.wait_for_read_point(stale, at).await?;
        let (revision, listed) = self.cx.replica().read(|book| {
            let disputes = book
                .disputes_after(after.as_ref())
                .map(|row| encode_dispute(row, &book.disputed_amounts(row)));
            (book.revision(), self.cx.fill_page(page.as_ref(), disputes, |dispute| dispute.id.clone()))
        });
        let (disputes, next) = listed?;
        Ok(v1::ListDisputesResponse { revision, disputes, next })
    }

    async fn propose_verdict(
        &self,
        request: Request<v1::ResolveDisputeRequest>,
    ) -> Result<v1::ResolveDisputeResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let (answer, revision) =
            self.cx.propose_one(Command::ResolveDispute(request.get_ref().try_into()?), at).await?;
        encode_resolved(&answer, revision)
    }

    async fn propose_unfreeze(
        &self,
        request: Request<v1::UnfreezeRequest>,
    ) -> Result<v1::UnfreezeResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let unfreeze = Command::Unfreeze(Unfreeze::try_from(request.get_ref())?);
        self.cx.refuse_twins_in(&unfreeze, at).await?;
        let (changed, revision) = self.cx.change_freeze(unfreeze, at).await?;
        Ok(v1::UnfreezeResponse { revision, changed })
    }

    async fn propose_adjust(
        &self,
        request: Request<v1::AdjustRequest>,
    ) -> Result<v1::AdjustResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let adjust = Command::Adjust(Box::new(request.get_ref().try_into()?));
        self.cx.refuse_twins_in(&adjust, at).await?;
        let (answer, revision) = self.cx.propose_one(adjust, at).await?;
        encode_adjusted(&answer, revision)
    }
}
