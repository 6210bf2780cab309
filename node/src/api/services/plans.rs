//! The `Plans` service: plans, tenant records, credentials and webhooks.

use std::sync::Arc;

use holdfast_ledger::command::{RollBack, SetTenant};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::plan::{Plan, Route, Rule};
use holdfast_ledger::query::{PublishedPlan, TenantVersion};
use holdfast_ledger::{Book, Command};
use holdfast_proto::convert::answers::encode_published;
use holdfast_proto::convert::plans::{decode_document, decode_publish_request};
use holdfast_proto::convert::shadow::encode_rollout;
use holdfast_proto::failure::FailureCause;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures, fields, pages};
use crate::calendar::bounds_wanted;
use crate::replica::Replica;

pub(crate) struct PlansService {
    pub(crate) cx: Arc<Context>,
    /// Calls parse one document at a time. So they take one core at most, and a retry finds the result of its first attempt.
    parser_turn: Arc<Mutex<()>>,
}

#[tonic::async_trait]
impl v1::plans_server::Plans for PlansService {
    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        self.cx.answer(self.propose_publish(request).await)
    }

    async fn get(
        &self,
        request: Request<v1::GetPlanRequest>,
    ) -> Result<Response<v1::GetPlanResponse>, Status> {
        self.cx.answer(self.read_plan(request).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListPlansRequest>,
    ) -> Result<Response<v1::ListPlansResponse>, Status> {
        self.cx.answer(self.read_plans(request).await)
    }

    async fn diff(
        &self,
        request: Request<v1::DiffPlansRequest>,
    ) -> Result<Response<v1::DiffPlansResponse>, Status> {
        self.cx.answer(self.read_diff(request).await)
    }

    async fn rollback(
        &self,
        request: Request<v1::RollbackRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        self.cx.answer(self.propose_rollback(request).await)
    }

    async fn status(
        &self,
        request: Request<v1::PlanStatusRequest>,
    ) -> Result<Response<v1::PlanStatusResponse>, Status> {
        self.cx.answer(self.read_status(request).await)
    }

    async fn set_tenant(
        &self,
        request: Request<v1::SetTenantRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        self.cx.answer(self.propose_tenant(request).await)
    }

    async fn get_tenant(
        &self,
        request: Request<v1::GetTenantRequest>,
    ) -> Result<Response<v1::GetTenantResponse>, Status> {
        self.cx.answer(self.read_tenant(request).await)
    }

    async fn list_tenants(
        &self,
        request: Request<v1::ListTenantsRequest>,
    ) -> Result<Response<v1::ListTenantsResponse>, Status> {
        self.cx.answer(self.read_tenants(request).await)
    }

    async fn set_credential(
        &self,
        request: Request<v1::SetCredentialRequest>,
    ) -> Result<Response<v1::SetCredentialResponse>, Status> {
        let command = request.get_ref().try_into().map(Command::SetCredential);
        self.cx.answer(self.propose_credential(request.metadata(), command, request.get_ref().only_new).await)
    }

    async fn set_key(
        &self,
        request: Request<v1::SetKeyRequest>,
    ) -> Result<Response<v1::SetCredentialResponse>, Status> {
        let command = request.get_ref().try_into().map(|set| Command::SetKey(Box::new(set)));
        self.cx.answer(
            self.propose_credential(
                request.metadata(),
                command,
                request.get_ref().set.as_ref().is_some_and(|set| set.only_new),
            )
            .await,
        )
    }

    async fn get_credential(
        &self,
        request: Request<v1::GetCredentialRequest>,
    ) -> Result<Response<v1::FindCredentialResponse>, Status> {
        self.cx.answer(self.read_named_credential(request).await)
    }

    async fn remove_credential(
        &self,
        request: Request<v1::RemoveCredentialRequest>,
    ) -> Result<Response<v1::SetCredentialResponse>, Status> {
        let command = request.get_ref().try_into().map(Command::RemoveCredential);
        self.cx.answer(self.propose_credential(request.metadata(), command, false).await)
    }

    async fn set_key_expiry(
        &self,
        request: Request<v1::SetKeyExpiryRequest>,
    ) -> Result<Response<v1::SetCredentialResponse>, Status> {
        let command = request.get_ref().try_into().map(Command::SetKeyExpiry);
        self.cx.answer(self.propose_credential(request.metadata(), command, false).await)
    }

    async fn set_child_key(
        &self,
        request: Request<v1::SetChildKeyRequest>,
    ) -> Result<Response<v1::FindCredentialResponse>, Status> {
        self.cx.answer(self.propose_child_key(request).await)
    }

    async fn list_credentials(
        &self,
        request: Request<v1::ListCredentialsRequest>,
    ) -> Result<Response<v1::ListCredentialsResponse>, Status> {
        self.cx.answer(self.read_credentials(request).await)
    }

    async fn find_credential(
        &self,
        request: Request<v1::FindCredentialRequest>,
    ) -> Result<Response<v1::FindCredentialResponse>, Status> {
        self.cx.answer(self.read_credential(request).await)
    }

    async fn set_webhook(
        &self,
        request: Request<v1::SetWebhookRequest>,
    ) -> Result<Response<v1::SetWebhookResponse>, Status> {
        self.cx.answer(self.propose_webhook(request).await)
    }

    async fn test_webhook(
        &self,
        request: Request<v1::TestWebhookRequest>,
    ) -> Result<Response<v1::TestWebhookResponse>, Status> {
        self.cx.answer(self.propose_test_event(request).await)
    }

    async fn list_webhooks(
        &self,
        request: Request<v1::ListWebhooksRequest>,
    ) -> Result<Response<v1::ListWebhooksResponse>, Status> {
        self.cx.answer(self.read_webhooks(request).await)
    }
}

impl PlansService {
    pub(crate) fn new(cx: Arc<Context>) -> Self {
        PlansService { cx, parser_turn: Arc::default() }
    }

    /// Runs `parse` in its turn. If it has begun, it runs to its end, also after the deadline.
    async fn run_parser<T: Send + 'static>(
        &self,
        at: Instant,
        parse: impl FnOnce(&Replica) -> Result<T, Vec<FieldError>> + Send + 'static,
    ) -> Result<T, Failure> {
        let turn = timeout_at(at, Arc::clone(&self.parser_turn).lock_owned())
            .await
            .map_err(|_| make_late_failure())?;
        let cx = Arc::clone(&self.cx);
        let parsing = run_blocking(at, move || {
            let _turn = turn;
            parse(cx.replica())
        });
        parsing.await?.map_err(Failure::invalid)
    }

    async fn propose_publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<v1::PublishResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let decode = move |replica: &Replica| {
            decode_publish_request(&wire, &mut |document: &str| replica.parse_plan(document))
        };
        let publish = self.run_parser(at, decode).await?;
        check_zones(&publish.plan)?;
        let (answer, revision) = self.cx.propose_one(Command::PublishPlan(publish), at).await?;
        encode_published(&answer, revision)
    }

    async fn propose_rollback(
        &self,
        request: Request<v1::RollbackRequest>,
    ) -> Result<v1::PublishResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let roll_back = RollBack::try_from(request.get_ref())?;
        let (answer, revision) = self.cx.propose_one(Command::RollBack(roll_back), at).await?;
        encode_published(&answer, revision)
    }

    async fn read_status(
        &self,
        request: Request<v1::PlanStatusRequest>,
    ) -> Result<v1::PlanStatusResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        let now_ms = self.cx.now_ms();
        Ok(self.cx.replica().read(|book| {
            let counts = |route: &Route| book.shadow_counts().find(|counts| counts.route == route.name);
            let routes = book.plan().map(|published| published.plan.routes.as_slice()).unwrap_or_default();
            let mut rollbacks: Vec<_> = book.drains(now_ms).iter().map(v1::RollbackStatus::from).collect();
            rollbacks.reverse();
            v1::PlanStatusResponse {
                revision: book.revision(),
                generation: book.generation(),
                routes: routes.iter().filter_map(|route| encode_rollout(route, counts(route))).collect(),
                rollbacks,
            }
        }))
    }

    async fn propose_tenant(
        &self,
        request: Request<v1::SetTenantRequest>,
    ) -> Result<v1::PublishResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let set = Command::SetTenant(SetTenant::try_from(request.get_ref())?);
        self.cx.refuse_twins_in(&set, at).await?;
        let (answer, revision) = self.cx.propose_one(set, at).await?;
        encode_published(&answer, revision)
    }

    async fn read_plan(&self, request: Request<v1::GetPlanRequest>) -> Result<v1::GetPlanResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let (revision, plan) = self
            .find_plan(wire.generation.unwrap_or(0), |book, generation| book.plan_at(generation).cloned());
        let plan = plan.map_err(|failure| failure.at_revision(revision))?;
        let document = plan.document.as_ref().to_owned();
        Ok(v1::GetPlanResponse { revision, head: Some(encode_head(&plan)), document })
    }

    async fn read_plans(
        &self,
        request: Request<v1::ListPlansRequest>,
    ) -> Result<v1::ListPlansResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        Ok(self.cx.replica().read(|book| {
            let mut plans: Vec<_> = book.plans().map(encode_head).collect();
            plans.reverse();
            let generation = book.generation();
            let quiet_generations = generation - book.announced_generation();
            v1::ListPlansResponse { revision: book.revision(), generation, plans, quiet_generations }
        }))
    }

    async fn read_diff(
        &self,
        request: Request<v1::DiffPlansRequest>,
    ) -> Result<v1::DiffPlansResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let from = self.resolve_plan_ref("from", wire.from, at).await?;
        let to = self.resolve_plan_ref("to", wire.to, at).await?;
        let cx = Arc::clone(&self.cx);
        run_blocking(at, move || compare_plans(&cx, &from, &to)).await
    }

    async fn read_tenant(
        &self,
        request: Request<v1::GetTenantRequest>,
    ) -> Result<v1::GetTenantResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let tenant: TenantId = fields::parse_name("tenant", &wire.tenant)?;
        self.cx.wait_for_read_point(wire.stale, at).await?;
        self.cx.read_with_permissions(|permissions, book| {
            permissions.check_lead(Some(&tenant))?;
            let planned = || book.plan().and_then(|published| published.plan.tenants.get(&tenant));
            // Without a generation, a record that a command has set comes first, and then the plan's record. With a
            // generation (0: the current one), only records set by commands count.
            let set_by_command = match wire.generation {
                None => book.tenant(&tenant),
                Some(0) => book.tenant_at(&tenant, book.generation()),
                Some(generation) => book.tenant_at(&tenant, generation),
            };
            let command_record = set_by_command.and_then(|version| version.record.as_deref());
            let record =
                if wire.generation.is_none() { command_record.or_else(planned) } else { command_record };
            if set_by_command.is_none() && record.is_none() {
                let suffix = if wire.generation.is_some() { " that was set by then and is kept" } else { "" };
                let nothing = failures::not_found(format!("record of tenant {tenant}{suffix}"));
                return Err(nothing.at_revision(book.revision()));
            }
            let entry = v1::TenantEntry { tenant: wire.tenant.clone(), record: record.map(Into::into) };
            Ok(v1::GetTenantResponse {
                revision: book.revision(),
                generation: book.generation(),
                tenant: Some(entry),
                setting: set_by_command.map(encode_setting),
            })
        })
    }

    async fn read_tenants(
        &self,
        request: Request<v1::ListTenantsRequest>,
    ) -> Result<v1::ListTenantsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListTenantsRequest { stale, page } = request.into_inner();
        let after = pages::parse_after::<TenantId>(page.as_ref())?;
        self.cx.wait_for_read_point(stale, at).await?;
        let (revision, generation, listed) = self.cx.read_with_permissions(|permissions, book| {
            let entry = |version: &TenantVersion| {
                let record = version.record.as_deref()?;
                let tenant = version.tenant.as_str().to_owned();
                Some(v1::TenantEntry { tenant, record: Some(record.into()) })
            };
            let tenants = book
                .tenants_after(after.as_ref())
                .filter(|version| permissions.leads(&version.tenant))
                .filter_map(entry);
            let listed = self.cx.fill_page(page.as_ref(), tenants, |entry| entry.tenant.clone());
            (book.revision(), book.generation(), listed)
        });
        let (tenants, next) = listed?;
        Ok(v1::ListTenantsResponse { revision, generation, tenants, next })
    }

    /// The plan of a generation (0: the active one) in this node's book, with the book's revision.
    fn find_plan<T>(
        &self,
        generation: u64,
        plan_at: impl FnOnce(&Book, u64) -> Option<T>,
    ) -> (u64, Result<T, Failure>) {
        self.cx.replica().read(|book| {
            let found = match generation {
                0 => plan_at(book, book.generation()),
                // `plan_at` would give the active plan for a future generation.
                future if future > book.generation() => None,
                past => plan_at(book, past),
            };
            let missing = || match generation {
                0 => failures::not_found("active plan").with_cause(FailureCause::NoPlan),
                _ => failures::not_found(format!("plan of generation {generation}")),
            };
            (book.revision(), found.ok_or_else(missing))
        })
    }

    async fn resolve_plan_ref(
        &self,
        field: &str,
        side: Option<v1::PlanRef>,
        at: Instant,
    ) -> Result<Arc<Plan>, Failure> {
        match side.and_then(|side| side.plan) {
            None => Err(FieldError::missing(field).into()),
            Some(v1::plan_ref::Plan::Generation(generation)) => {
                self.find_plan(generation, |book, generation| {
                    Some(Arc::clone(&book.plan_at(generation)?.plan))
                })
                .1
            }
            Some(v1::plan_ref::Plan::Document(document)) => {
                let field = format!("{field}.document");
                let decode = move |replica: &Replica| {
                    decode_document(&field, &document, |document| replica.parse_plan(document))
                };
                self.run_parser(at, decode).await
            }
        }
    }
}

/// Work on a large plan takes too long for a thread that serves other calls. `work` must change nothing in the ledger.
async fn run_blocking<T: Send + 'static>(
    at: Instant,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let joined = timeout_at(at, tokio::task::spawn_blocking(work)).await.map_err(|_| make_late_failure())?;
    joined.map_err(|error| failures::node_failed(error.to_string()))
}

fn make_late_failure() -> Failure {
    Failure::new(ErrorReason::DroppedLate, "the deadline passed before this node had read the plan")
}

/// If `from` is the active plan, the answer also warns about the effects of publishing `to`: lost balances,
/// periods that begin late, and values of the plan that are hidden by values set with commands.
fn compare_plans(cx: &Context, from: &Plan, to: &Plan) -> v1::DiffPlansResponse {
    let changes = from.diff(to).into_iter();
    let changes = changes
        .map(|change| v1::PlanChange { path: change.path, before: change.before, after: change.after })
        .collect();
    let differences = v1::DiffPlansResponse { same_content: from == to, changes, ..Default::default() };
    let now_ms = cx.now_ms();
    let effects = cx.replica().read(|book| {
        let is_active = book.plan().is_some_and(|published| *published.plan == *from);
        is_active.then(|| (book.losses(to), book.late_periods(to, now_ms), book.set_by_commands()))
    });
    let Some((losses, late_periods, overrides)) = effects else { return differences };
    let late_periods = late_periods
        .into_iter()
        .map(|(limit, begins_at_ms)| encode_late_period(limit.to_string(), begins_at_ms));
    let hidden = overrides.hide(from, to);
    v1::DiffPlansResponse {
        losses: losses.iter().map(v1::LimitLoss::from).collect(),
        hidden_amounts: hidden.amounts.iter().map(Into::into).collect(),
        hidden_labels: hidden.labels.iter().map(Into::into).collect(),
        hidden_more: hidden.more,
        late_periods: late_periods.collect(),
        ..differences
    }
}

/// The warning that a limit gets its new period only when the running period ends.
fn encode_late_period(limit: String, begins_at_ms: u64) -> v1::LatePeriod {
    v1::LatePeriod {
        text: format!(
            "gets its new period only at {}, when the running period ends. Until then it does not reset, but a new amount applies at \
             once. To begin the new period now, give the limit a new id. Or change the amount only after that time",
            holdfast_proto::json::instant(begins_at_ms)
        ),
        limit,
        begins_at_ms,
    }
}

/// Refuses a plan with unknown time zones. The ledger has no time zone data, so the node checks them.
fn check_zones(plan: &Plan) -> Result<(), Failure> {
    let mut violations = Vec::new();
    for limit in &plan.limits {
        if let Rule::Period { calendar, .. } = &limit.rule
            && let Err(error) = bounds_wanted(calendar, 0, None)
        {
            violations.push(FieldError::new(
                format!("document:limits.{}.zone", limit.id),
                format!("is wrong: {error}"),
            ));
        }
    }
    if violations.is_empty() { Ok(()) } else { Err(Failure::invalid(violations)) }
}

fn encode_setting(version: &TenantVersion) -> v1::TenantSetting {
    let TenantVersion { tenant: _, generation, record: _, set_at_ms, actor } = version;
    v1::TenantSetting { generation: *generation, at_ms: *set_at_ms, actor: actor.as_str().to_owned() }
}

fn encode_head(plan: &PublishedPlan) -> v1::PlanHead {
    let PublishedPlan { generation, document: _, plan: _, published_at_ms, actor, roll_back } = plan;
    v1::PlanHead {
        generation: *generation,
        published_at_ms: *published_at_ms,
        actor: actor.as_str().to_owned(),
        restored: roll_back.map(|roll_back| roll_back.restored),
    }
}
