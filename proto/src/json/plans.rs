//! Plans: their problems, their differences, and their roll-out.

use std::collections::BTreeMap;

use holdfast_ledger::plan::PlanError;
use serde_json::{Map, Value, json};

use super::words::{argument, unit};
use super::{instant, override_document, override_in, put_u64, put_wide, subject_document};
use crate::convert::labels::subject_flags;
use crate::v1;

/// Problems or warnings of a plan, each with its line.
pub fn findings_document(findings: &[PlanError]) -> Value {
    findings
        .iter()
        .map(|found| json!({"line": found.line, "path": found.path, "problem": found.problem}))
        .collect()
}

/// The result of a publish.
pub fn published_document(answer: &v1::PublishResponse) -> Map<String, Value> {
    let mut document = Map::new();
    put_u64(&mut document, "generation", answer.generation);
    put_u64(&mut document, "revision", answer.revision);
    document.insert("changed".into(), answer.changed.into());
    document
}

fn loss_document(loss: &v1::LimitLoss) -> Value {
    let mut object = Map::new();
    object.insert("limit".into(), loss.limit.clone().into());
    object.insert("unit".into(), unit(loss.unit).into());
    object.insert("reservations".into(), loss.reservations.into());
    object.insert("text".into(), loss.text.clone().into());
    put_wide(&mut object, "held", &loss.held);
    put_wide(&mut object, "debt", &loss.debt);
    object.into()
}

/// A published plan without its document.
pub fn plan_head_document(head: &v1::PlanHead) -> Map<String, Value> {
    let mut object = Map::new();
    put_u64(&mut object, "generation", head.generation);
    put_u64(&mut object, "published_at_ms", head.published_at_ms);
    object.insert("published_at".into(), instant(head.published_at_ms).into());
    object.insert("actor".into(), head.actor.clone().into());
    object.insert("restored".into(), head.restored.into());
    object
}

/// The differences between two plans, what would be lost, and what commands hide.
pub fn diff_document(diff: &v1::DiffPlansResponse) -> Value {
    let change = |change: &v1::PlanChange| json!({"path": change.path, "before": change.before, "after": change.after});
    let mut document = json!({
        "same": diff.same_content,
        "changes": diff.changes.iter().map(change).collect::<Value>(),
        "destructive": diff.losses.iter().map(loss_document).collect::<Value>(),
    });
    put_hidden(&mut document, diff);
    document
}

/// Adds `hidden` and `hidden_more` to a result, if anything is hidden.
pub fn put_hidden(result: &mut Value, diff: &v1::DiffPlansResponse) {
    let amounts = diff.hidden_amounts.iter().map(|hidden| {
        let mut object = subject_document(&hidden.subject.clone().unwrap_or_default());
        object.insert("by".into(), if hidden.by_record { "record" } else { "amount" }.into());
        for (key, amount) in
            [("before", &hidden.before), ("after", &hidden.after), ("in_force", &hidden.in_force)]
        {
            object.insert(key.into(), amount.as_ref().map(override_in).map(override_document).into());
        }
        object.insert("remove".into(), removal_of_amount(hidden).into());
        Value::from(object)
    });
    let labels = diff.hidden_labels.iter().map(|hidden| {
        let v1::HiddenLabel { tenant, label, after, in_force } = hidden;
        let remove = removal_of_label(hidden);
        json!({"by": "label", "tenant": tenant, "label": label, "after": after, "in_force": in_force, "remove": remove})
    });
    let all: Vec<Value> = amounts.chain(labels).collect();
    if !all.is_empty() {
        result["hidden"] = all.into();
        result["hidden_more"] = diff.hidden_more.into();
    }
}

/// The command that lets the plan's amount count.
pub fn removal_of_amount(hidden: &v1::HiddenAmount) -> String {
    let subject = hidden.subject.clone().unwrap_or_default();
    match hidden.by_record {
        true => tenant_command("set", subject.tenant(), "--remove"),
        false => format!("holdfast limit unset {}{}", subject.limit, subject_flags(&subject)),
    }
}

/// The command that lets the plan's label count.
pub fn removal_of_label(hidden: &v1::HiddenLabel) -> String {
    tenant_command("label", &hidden.tenant, &format!("--unset {}", hidden.label))
}

/// A command on a tenant that is safe to paste, also if the name begins like a flag.
pub fn tenant_command(command: &str, tenant: &str, flags: &str) -> String {
    match tenant.starts_with('-') {
        true => format!("holdfast tenant {command} {flags} -- {}", argument(tenant)),
        false => format!("holdfast tenant {command} {} {flags}", argument(tenant)).trim_end().to_owned(),
    }
}

/// The state of roll-outs and rollbacks.
pub fn plan_status_document(status: &v1::PlanStatusResponse) -> Value {
    let mut object = Map::new();
    put_u64(&mut object, "revision", status.revision);
    put_u64(&mut object, "generation", status.generation);
    object.insert("rollouts".into(), status.routes.iter().map(rollout_document).collect());
    object.insert("rollbacks".into(), status.rollbacks.iter().map(rollback_document).collect());
    object.into()
}

fn rollout_document(route: &v1::RouteRollout) -> Value {
    let mut object = Map::new();
    object.insert("route".into(), route.route.clone().into());
    object.insert("rollout".into(), route.rollout.clone().into());
    object.insert("since".into(), route.since_ms.map(instant).into());
    for (name, count) in [
        ("normal", route.normal),
        ("degraded_light", route.degraded_light),
        ("degraded_heavy", route.degraded_heavy),
        ("undecided", route.undecided),
    ] {
        put_u64(&mut object, name, count);
    }
    let mut rejected = Map::new();
    for one in &route.rejected {
        put_u64(&mut rejected, &one.limit, one.count);
    }
    object.insert("rejected".into(), rejected.into());
    let mut tenants: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for one in &route.rejected_by_tenant {
        put_u64(tenants.entry(&one.tenant).or_default(), &one.limit, one.count);
    }
    let tenants: Map<String, Value> =
        tenants.into_iter().map(|(tenant, limits)| (tenant.to_owned(), limits.into())).collect();
    object.insert("rejected_by_tenant".into(), tenants.into());
    object.into()
}

fn rollback_document(rollback: &v1::RollbackStatus) -> Value {
    let mut object = Map::new();
    for (name, value) in [
        ("generation", rollback.generation),
        ("restored", rollback.restored),
        ("first", rollback.first),
        ("last", rollback.last),
        ("at_ms", rollback.at_ms),
        ("reserved", rollback.reserved),
        ("started", rollback.started),
        ("usage_unknown", rollback.usage_unknown),
    ] {
        put_u64(&mut object, name, value);
    }
    object.insert("actor".into(), rollback.actor.clone().into());
    object.insert("drained".into(), rollback.drained.into());
    let mut held = Map::new();
    for amount in &rollback.held {
        put_wide(&mut held, &unit(amount.unit), &amount.amount);
    }
    object.insert("held".into(), held.into());
    let mut debts = Map::new();
    for debt in &rollback.debts {
        put_wide(&mut debts, &debt.limit, &debt.debt);
    }
    object.insert("debts".into(), debts.into());
    object.into()
}
