//! Answers the gRPC calls of a `Limiter` from the in-memory ledger for tests. Unlike a real node, it returns each list
//! as one page and has no access control.

use bytes::Bytes;
use holdfast_proto::convert::answers::encode_answer;
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::fast::{self, Decision, DecodedCommand, Detail, Reply};
use holdfast_proto::ledger::command::{Sender, Start};
use holdfast_proto::ledger::query::QuerySubject;
use holdfast_proto::ledger::record::Lane;
use holdfast_proto::ledger::{Answer, Command, Refusal};
use holdfast_proto::unary::{Method, UnaryMessage};
use holdfast_proto::v1::methods;

use super::book::ClockedBook;
use crate::reserve::request::parse_name;
use crate::{ErrorReason, Failure, FieldError, v1};

/// A unary call on its way through the handlers.
struct Dispatch<'a> {
    path: &'a str,
    message: Bytes,
    response: Option<Result<Bytes, Failure>>,
}

impl Dispatch<'_> {
    /// Runs `handle` and keeps its response if the call is for `method`. Otherwise does nothing.
    fn handle_method<M: UnaryMessage, R: UnaryMessage>(
        &mut self,
        method: Method<M, R>,
        handle: impl FnOnce(M) -> Result<R, Failure>,
    ) {
        if method.path == self.path {
            let request = M::from_bytes(self.message.clone())
                .map_err(|status| FieldError::new("message", status.message()).into());
            self.response = Some(request.and_then(handle).map(|response| response.to_bytes()));
        }
    }
}

/// The failure for an answer that the book never gives to this command.
pub(super) fn unexpected_answer_error(answer: &Answer) -> Failure {
    Failure::new(ErrorReason::NodeFailed, format!("unexpected answer: {answer:?}"))
}

impl ClockedBook {
    /// Answers one unary call. Of the handlers below, only the one whose method has this `path` runs.
    pub(super) fn handle_unary(&mut self, path: &str, message: Bytes) -> Result<Bytes, Failure> {
        let ledger_ms = self.now_ms();
        let revision = self.book.revision();
        let generation = self.book.generation();
        let head = v1::PlanHead { generation, ..Default::default() };
        let mut call = Dispatch { path, message, response: None };

        // The cluster and its plan.
        call.handle_method(methods::MEMBERS_LIST, |_| {
            Ok(v1::ListMembersResponse { ledger_ms, ..Default::default() })
        });
        call.handle_method(methods::UPGRADES_STATUS, |_| {
            Ok(v1::UpgradeStatusResponse { rules_version: self.book.rules_version(), ..Default::default() })
        });
        call.handle_method(methods::PLANS_LIST, |_| {
            Ok(v1::ListPlansResponse {
                revision,
                generation,
                plans: vec![head.clone()],
                quiet_generations: 0,
            })
        });
        call.handle_method(methods::PLANS_GET, |_| {
            let document = self.book.plan().map(|plan| plan.document.to_string()).unwrap_or_default();
            Ok(v1::GetPlanResponse { revision, head: Some(head), document })
        });
        // Only the plan has records of tenants, since no call sets one.
        call.handle_method(methods::PLANS_LIST_TENANTS, |_| {
            Ok(v1::ListTenantsResponse { generation, ..Default::default() })
        });

        // Reads of freezes, quotas and reservations.
        call.handle_method(methods::SEARCH_FREEZES, |request| {
            Ok(self.list_freezes(request.tenant.as_deref()))
        });
        call.handle_method(methods::QUOTAS_GET_QUOTA, |request| self.read_quota(&request));
        call.handle_method(methods::LEDGER_GET_RESERVATION, |request| {
            let receipt =
                self.book.reservation(parse_name("id", &request.id)?, ledger_ms).ok_or(&Refusal::NotFound)?;
            Ok(v1::GetReservationResponse { revision, receipt: Some((&receipt).into()) })
        });

        // Reports of usage.
        call.handle_method(methods::LEDGER_REPORT, |request| {
            let report = Command::Report(Box::new((&request).try_into()?))
                .sent_by(request.by_gateway.then_some(&Sender::Gateway));
            encode_answer(&self.apply(&report), self.book.revision(), None)
        });
        call.handle_method(methods::USAGE_REPORT_TRAFFIC, |request| {
            self.try_apply(&Command::ReportTraffic((&request).try_into()?))
                .map(|_| v1::ReportTrafficResponse {})
        });
        call.handle_method(methods::USAGE_RECORD_ADD_RUNS, |request| {
            match self.try_apply(&Command::AddRuns((&request).try_into()?))? {
                Answer::RunsAdded { added } => Ok(v1::AddRunsResponse { added }),
                other => Err(unexpected_answer_error(&other)),
            }
        });

        // Emergency shards.
        call.handle_method(methods::EMERGENCY_REGISTER_GATEWAY, |request| self.register_gateway(&request));
        call.handle_method(methods::EMERGENCY_ISSUE_SHARDS, |request| self.issue_shards(&request));
        call.handle_method(methods::EMERGENCY_CLOSE_SHARD, |request| self.close_shard(&request));
        call.handle_method(methods::EMERGENCY_LIST_SHARDS, |request| Ok(self.list_shards(&request)));

        call.response.unwrap_or_else(|| {
            Err(Failure::new(
                ErrorReason::Unsupported,
                format!("the ledger in memory does not serve {path}; use a cluster from `holdfast dev`"),
            ))
        })
    }

    /// Answers one message of the batched stream.
    pub(super) fn handle_commands(&mut self, message: &Bytes, is_busy: bool) -> Result<Bytes, Failure> {
        let mut replies = Vec::new();
        for command in fast::split(message)? {
            let command = fast::read_command(command)?;
            let correlation = command.head.correlation;
            let reply = if is_busy { Err(Failure::overloaded("commands")) } else { self.decide(command) };
            replies.push(reply.unwrap_or_else(|failure| Reply {
                correlation,
                detail: Detail::Whole,
                outcome: Err(failure),
                quota: Vec::new(),
            }));
        }
        replies.iter_mut().for_each(|reply| reply.apply_wording(self.book.wording()));
        Ok(fast::write_answers(replies))
    }

    fn decide(&mut self, DecodedCommand { head, command }: DecodedCommand) -> Result<Reply, Failure> {
        let command = command?.sent_by(head.by.as_ref());
        let detail = Detail::of(head.want, &command);
        let new_id = command.reservation().filter(|id| !self.book.knows(*id));
        let mut answer = self.apply(&command);
        // A reserve may also ask for the start. Start only if this command has created the reservation.
        if let Some((id, operation)) = new_id.filter(|id| self.book.knows(*id)).zip(head.start) {
            answer = self.apply(&Command::Start(Start::new(id, operation)));
        }
        let rows = match (&command, &answer) {
            _ if !head.want.quota => Vec::new(),
            (Command::Reserve(reserve), _) => self.book.quota_of_request(&reserve.request, self.now_ms()),
            (_, Answer::Reservation(receipt)) => self.book.quota_of_hold(&receipt.hold, self.now_ms()),
            _ => Vec::new(),
        };
        let outcome = Ok(Decision { answer, revision: self.book.revision(), digest: None });
        Ok(Reply {
            correlation: head.correlation,
            detail,
            outcome,
            quota: rows.iter().map(Into::into).collect(),
        })
    }

    fn list_freezes(&self, tenant: Option<&str>) -> v1::SearchFreezesResponse {
        let freezes = self
            .book
            .freezes()
            .filter(|freeze| tenant.is_none_or(|tenant| freeze.scope.tenant.as_str() == tenant));
        v1::SearchFreezesResponse { freezes: freezes.map(Into::into).collect(), next: String::new() }
    }

    fn read_quota(&self, request: &v1::GetQuotaRequest) -> Result<v1::GetQuotaResponse, Failure> {
        let tenant = (!request.global).then(|| parse_name("tenant", &request.tenant)).transpose()?;
        let user = request.user.as_deref().map(|user| parse_name("user", user)).transpose()?;
        let labels = decode_labels("labels", &request.labels)?;
        let subject = QuerySubject { tenant: tenant.as_ref(), user: user.as_ref(), labels: &labels };
        let lane = if request.shadow { Lane::Shadow } else { Lane::Enforced };
        let (rows, _) = self.book.quota_part_of(subject, lane, self.now_ms(), None, usize::MAX);
        let mut lines: Vec<v1::QuotaLine> = rows.iter().map(Into::into).collect();
        lines.iter_mut().for_each(|line| line.apply_wording(self.book.wording()));
        Ok(v1::GetQuotaResponse {
            revision: self.book.revision(),
            at_ms: self.now_ms(),
            generation: self.book.generation(),
            lines,
            plan_tier: tenant
                .as_ref()
                .and_then(|tenant| self.book.plan_tier_of(tenant))
                .map(ToString::to_string),
            freezes: tenant
                .iter()
                .flat_map(|tenant| self.book.freezes_of(tenant, user.as_ref()))
                .map(Into::into)
                .collect(),
            next: String::new(),
        })
    }
}
