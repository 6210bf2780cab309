//! The JSON documents about plans: the problems in a plan, the differences between two plans, and the state of a
//! roll-out.
//!
//! A change in the plan is *hidden* if it has no effect, because an operator's command has set another value that takes
//! priority.

use std::collections::BTreeMap;

use holdfast_ledger::plan::{Override, PlanError};
use schemars::JsonSchema;
use serde::Serialize;

use super::words::{argument, unit};
use super::{Counts, Instant, LimitAmount, SubjectNames, UnitName, Wide, override_in};
use crate::convert::labels::subject_flags;
use crate::{documents, v1};

/// Problems or warnings of a plan, each with its line
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    /// Makes the document.
    pub fn of(findings: &[PlanError]) -> Self {
        Findings(findings.iter().map(Finding::of).collect())
    }
}

documents! {
    pub struct Finding::of(found: &PlanError) {
        line: u64 = found.line as u64,
        path: String = found.path.clone(),
        problem: String = found.problem.clone(),
    }

    /// The result of a change
    pub struct Changed::of(changed: bool, revision: u64) {
        changed: bool = changed,
        revision: u64 = revision,
        generation?: Option<u64> = None,
        etag?: Option<String> = None,
        secret?: Option<String> = None,
        /// Why the change may not do what was meant
        warning?: Option<String> = None,
    }

    /// A published plan without its document
    pub struct PlanHead::of(head: &v1::PlanHead) {
        generation: u64 = head.generation,
        published_at_ms: u64 = head.published_at_ms,
        published_at: Instant = Instant(head.published_at_ms),
        actor: String = head.actor.clone(),
        restored: Option<u64> = head.restored,
    }

    /// The differences between two plans, and what would be lost
    pub struct Differences::of(diff: &v1::DiffPlansResponse) {
        same: bool = diff.same_content,
        changes: Vec<PlanChange> = diff.changes.iter().map(PlanChange::of).collect(),
        destructive: Vec<LimitLoss> = diff.losses.iter().map(LimitLoss::of).collect(),
        late_periods?: Vec<LatePeriod> = diff.late_periods.iter().map(LatePeriod::of).collect(),
    }

    /// A limit whose new period begins only when the running one ends
    pub struct LatePeriod::of(late: &v1::LatePeriod) {
        limit: String = late.limit.clone(),
        begins_at: Instant = Instant(late.begins_at_ms),
        text: String = late.text.clone(),
    }

    pub struct PlanChange::of(change: &v1::PlanChange) {
        path: String = change.path.clone(),
        before: Option<String> = change.before.clone(),
        after: Option<String> = change.after.clone(),
    }

    pub struct LimitLoss::of(loss: &v1::LimitLoss) {
        limit: String = loss.limit.clone(),
        unit: UnitName = UnitName(loss.unit),
        reservations: u64 = loss.reservations,
        text: String = loss.text.clone(),
        held?: Wide = loss.held.as_str().into(),
        debt?: Wide = loss.debt.as_str().into(),
        credits?: Wide = loss.credits.as_str().into(),
    }

    /// The changes of a plan that have no effect, since a command has set another value
    pub struct Hidden::of(diff: &v1::DiffPlansResponse)
        let amounts = diff.hidden_amounts.iter().map(HiddenAmount::of).map(Box::new).map(HiddenChange::Amount);
    {
        hidden: Vec<HiddenChange> = amounts.chain(diff.hidden_labels.iter().map(HiddenLabel::of).map(HiddenChange::Label)).collect(),
        hidden_more: u64 = diff.hidden_more,
    }

    pub struct HiddenAmount::of(hidden: &v1::HiddenAmount) {
        ..subject: SubjectNames = SubjectNames::of(&hidden.subject.clone().unwrap_or_default()),
        by: &'static str = if hidden.by_record { "record" } else { "amount" },
        before: Option<LimitAmount> = hidden.before.as_ref().map(override_in).map(LimitAmount::of),
        after: Option<LimitAmount> = hidden.after.as_ref().map(override_in).map(LimitAmount::of),
        in_force: Option<LimitAmount> = hidden.in_force.as_ref().map(override_in).map(LimitAmount::of),
        remove: String = removal_of_amount(hidden),
    }

    pub struct HiddenLabel::of(hidden: &v1::HiddenLabel) {
        by: &'static str = "label",
        tenant: String = hidden.tenant.clone(),
        label: String = hidden.label.clone(),
        after: Option<String> = hidden.after.clone(),
        in_force: String = hidden.in_force.clone(),
        remove: String = removal_of_label(hidden),
    }

    /// The state of roll-outs and rollbacks
    pub struct PlanStatus::of(status: &v1::PlanStatusResponse) {
        revision: u64 = status.revision,
        generation: u64 = status.generation,
        rollouts: Vec<RouteRollout> = status.routes.iter().map(RouteRollout::of).collect(),
        rollbacks: Vec<RollbackStatus> = status.rollbacks.iter().map(RollbackStatus::of).collect(),
    }

    pub struct RouteRollout::of(route: &v1::RouteRollout) {
        route: String = route.route.clone(),
        rollout: String = route.rollout.clone(),
        since: Option<Instant> = route.since_ms.map(Instant),
        normal: u64 = route.normal,
        degraded_light: u64 = route.degraded_light,
        degraded_heavy: u64 = route.degraded_heavy,
        undecided: u64 = route.undecided,
        rejected: Counts = route.rejected.iter().map(|one| (&one.limit, one.count)).collect(),
        rejected_by_tenant: BTreeMap<String, Counts> =
            Counts::grouped(route.rejected_by_tenant.iter().map(|one| (one.tenant.clone(), &*one.limit, one.count.into()))),
    }

    pub struct RollbackStatus::of(rollback: &v1::RollbackStatus) {
        generation: u64 = rollback.generation,
        restored: u64 = rollback.restored,
        first: u64 = rollback.first,
        last: u64 = rollback.last,
        at_ms: u64 = rollback.at_ms,
        reserved: u64 = rollback.reserved,
        started: u64 = rollback.started,
        usage_unknown: u64 = rollback.usage_unknown,
        actor: String = rollback.actor.clone(),
        drained: bool = rollback.drained,
        held: Counts = rollback.held.iter().map(|held| (unit(held.unit), &*held.amount)).collect(),
        debts: Counts = rollback.debts.iter().map(|debt| (&debt.limit, &*debt.debt)).collect(),
    }
}

/// What a command hides
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[non_exhaustive]
pub enum HiddenChange {
    /// The amount of a limit
    Amount(Box<HiddenAmount>),
    /// A label of a tenant
    Label(HiddenLabel),
}

impl Hidden {
    /// `None`: nothing is hidden.
    pub fn if_any(diff: &v1::DiffPlansResponse) -> Option<Self> {
        Some(Hidden::of(diff)).filter(|all| !all.hidden.is_empty())
    }
}

documents! {
    /// A tenant that was closed
    pub struct ClosedTenant::of(was_open: bool, keys: Vec<String>) {
        changed: bool = was_open || !keys.is_empty(),
        /// The ids of the keys that this call has removed
        keys_removed: Vec<String> = keys,
    }
}

impl Changed {
    /// As `of`, with the plan's generation after the change.
    pub fn published(answer: &v1::PublishResponse) -> Self {
        Changed { generation: Some(answer.generation), ..Changed::of(answer.changed, answer.revision) }
    }
}

/// The shell command that gives the subject the plan's amount. It never takes a tenant out of the tier that a command has given it.
pub fn removal_of_amount(hidden: &v1::HiddenAmount) -> String {
    use v1::hidden_amount::Remedy;
    let subject = hidden.subject.clone().unwrap_or_default();
    let limit = &subject.limit;
    if !hidden.by_record {
        return format!("holdfast limit unset {limit}{}", subject_flags(&subject));
    }
    match hidden.remedy() {
        Remedy::RemoveRecord => tenant_command("set", subject.tenant(), "--remove"),
        Remedy::RemoveOverride => tenant_command("set", subject.tenant(), &format!("--no-limit {limit}")),
        Remedy::SetAmount => {
            let amount = match hidden.after.as_ref().map(override_in) {
                Some(Override::Amount { amount, burst: None }) => amount.to_string(),
                Some(Override::Amount { amount, burst: Some(burst) }) => format!("{amount} --burst {burst}"),
                Some(Override::Unlimited) | None => "unlimited".to_owned(),
            };
            format!("holdfast limit set {limit} {amount}{}", subject_flags(&subject))
        }
    }
}

/// The shell command that removes the overriding label, so that the plan's label applies again.
pub fn removal_of_label(hidden: &v1::HiddenLabel) -> String {
    tenant_command("label", &hidden.tenant, &format!("--unset {}", hidden.label))
}

/// A command on a tenant that is safe to paste, also if the name begins like a flag.
pub fn tenant_command(command: &str, tenant: &str, flags: &str) -> String {
    if tenant.starts_with('-') {
        format!("holdfast tenant {command} {flags} -- {}", argument(tenant))
    } else {
        format!("holdfast tenant {command} {} {flags}", argument(tenant)).trim_end().to_owned()
    }
}
