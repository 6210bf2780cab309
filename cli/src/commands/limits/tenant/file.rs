//! `holdfast tenant set --file`: replaces a tenant's whole record, and names everything that this changes.
//!
//! The tenant's labels are stored apart from its record, and need a second command.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use holdfast_client::{Client, Labels, v1};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::{Override, Plan, TenantRecord};
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::json;
use holdfast_review::{gains, twins};
use serde_json::{Value, json};

use super::{extract_record, hidden_text, label, printed_record};
use crate::calls::{self, actor, read_active_plan};
use crate::commands::labels::{from_pairs, if_there};
use crate::commands::limits::limit;
use crate::commands::limits::plan::{published_text, read_document, with_lookalikes, wrong_document};
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::document;
use crate::settings::Settings;
use crate::show::{Money, name, override_text, owner_text, tenant_command};

/// A difference between two records. Each side has its text and its JSON value.
struct Change {
    path: String,
    before: Option<(String, Value)>,
    after: Option<(String, Value)>,
}

/// Replaces the record. The tenant's labels change only if the file has `labels`.
pub async fn run(
    settings: &Settings,
    client: &Client,
    tenant: &str,
    file: &Path,
    expected: Option<u64>,
) -> Outcome {
    let what = format!("tenant set {tenant}");
    let id: TenantId = tenant.parse().map_err(|error| Failure::usage(format!("the tenant {error}")))?;
    let text = read_document(file)?;
    // A record can only be read with the active plan, which has the limits and tiers.
    let plan = read_active_plan(client).await?;
    let (tenant_in_file, document) = printed_record::as_document(&text).unzip();
    let (record, labels) = TenantRecord::parse_with_labels(document.as_ref().unwrap_or(&text), &plan)
        .map_err(|problems| wrong_document(file, &with_lookalikes(&text, problems)))?;
    let other_tenant = tenant_in_file.filter(|tenant_in_file| tenant_in_file != tenant);
    let mut warnings =
        Vec::from_iter(other_tenant.map(|tenant_in_file| {
            format!("the file has the record of the tenant {}", name(&tenant_in_file))
        }));
    warnings.extend(twins::warn_of_record(client, tenant, &record).await);
    warnings.extend(gains::warn_of_record(client, &plan, &id, Some(&record)).await);

    // Replace the record, and then the labels.
    let current =
        if_there(client.tenant(tenant, None).await).map_err(|error| calls::failure(&what, error))?;
    // A record that a newer release wrote may be unreadable. It then counts as empty, so that it can still be replaced.
    let before = current.and_then(|answer| extract_record(answer).ok().flatten()).unwrap_or_default();
    let answer = client.set_tenant(tenant, Some(&record), expected, &actor()).await;
    let mut answer = answer.map_err(|error| calls::failure(&what, error))?;
    let is_replaced = answer.changed;
    let mut label_changes = Vec::new();
    if let Some(labels) = labels {
        warnings.extend(twins::warn_of_labels(client, &labels).await);
        let changed =
            replace_labels(client, &plan, &id, &labels, &mut warnings).await.map_err(|failure| {
                failure.advise("The record is active, but perhaps not its labels. Repeat the command.")
            })?;
        if let Some((label_answer, changes)) = changed {
            answer = v1::PublishResponse { changed: answer.changed || label_answer.changed, ..label_answer };
            label_changes = changes;
        }
    }

    // Report what has changed.
    let money = Money::new(Some(plan));
    let mut changes = changes(&id, &before, &record, &money);
    warnings.extend(list_hidden_amount_warnings(client, &id, &before, &record, &money).await);
    let dropped = changes.iter().filter(|change| change.after.is_none()).count();
    if dropped > 0 {
        warnings.push(describe_dropped_entries(tenant, dropped));
    }
    changes.extend(label_changes);
    let listed = Vec::from_iter(changes.iter().map(Change::document));
    let document = document! { ..json::Changed::published(&answer), changes: listed };
    warnings::show(settings, document, &warnings, || {
        let mut text = published_text(&answer, &format!("the record of {tenant}"));
        text.extend(changes.iter().map(Change::line));
        match hidden_text(tenant, &money) {
            _ if !is_replaced => text,
            // End with a way to undo the change. If the plan has no record to go back to, offer a rollback of dropped entries.
            undo_hint if undo_hint.is_empty() && dropped > 0 => {
                let rollback = tenant_command("rollback", tenant, "");
                text + &format!("`{rollback}` activates the earlier record again.\n")
            }
            undo_hint => text + &undo_hint,
        }
    })
}

fn describe_dropped_entries(tenant: &str, dropped: usize) -> String {
    format!(
        "--file replaces the whole record, so this dropped {dropped} of its entries. To change one amount and keep the others, \
         use `holdfast limit set LIMIT AMOUNT{} --user USER`",
        subject_flags(&v1::LimitSubject { tenant: Some(tenant.to_owned()), ..Default::default() })
    )
}

/// Gives the tenant the labels of a file. A value that the plan has too is left to the plan. `None`: it has these labels already.
async fn replace_labels(
    client: &Client,
    plan: &Plan,
    tenant: &TenantId,
    wanted: &Labels,
    warnings: &mut Vec<String>,
) -> Outcome<Option<(v1::PublishResponse, Vec<Change>)>> {
    let planned = plan.tenant_labels.get(tenant).cloned().unwrap_or_default();
    for (label, _) in planned.iter().filter(|(label, _)| wanted.get(label).is_none()) {
        warnings.push(format!("the file has no label {label}, but the tenant has it from the plan"));
    }
    let current = label::read_for_tenant(client, tenant.as_str()).await?;
    let pairs: Vec<_> = current.labels.into_iter().map(|label| (label.name, label.value)).collect();
    let before = from_pairs(&pairs)?;
    let after = planned.joined(wanted);
    let names: BTreeSet<&str> = before.iter().chain(after.iter()).map(|(label, _)| label).collect();
    let names: Vec<&str> = names.into_iter().filter(|label| before.get(label) != after.get(label)).collect();
    if names.is_empty() {
        return Ok(None);
    }
    // Of the changed labels, set those that differ from the plan. Unset the others, so that they get the plan's value
    // or none.
    let set = after.filter(|label| names.contains(&label) && after.get(label) != planned.get(label));
    let unset = names.iter().filter(|label| set.get(label).is_none()).map(ToString::to_string).collect();
    let answer = label::change(client, tenant, set, unset).await?;
    let change = |label: &&str| {
        let [before, after] =
            [&before, &after].map(|labels| labels.get(label).map(|value| (name(value), value.into())));
        Change { path: format!("labels.{label}"), before, after }
    };
    Ok(Some((answer, names.iter().map(change).collect())))
}

/// The amounts of a record, by subject.
fn amounts(tenant: &TenantId, record: &TenantRecord) -> BTreeMap<LineageId, Override> {
    let of_users = record.users.iter().map(|(user, overrides)| (Some(user), overrides));
    let mut amounts = BTreeMap::new();
    for (user, overrides) in of_users.chain([(None, &record.overrides)]) {
        for (limit, amount) in overrides {
            let limit = limit.clone();
            let tenant = Some(tenant.clone());
            let user = user.cloned();
            let key = LineageKey {
                limit,
                tenant,
                user,
                route: None,
                model: None,
                region: None,
                lane: Lane::Enforced,
            };
            amounts.insert(key.into(), *amount);
        }
    }
    amounts
}

fn changes(tenant: &TenantId, before: &TenantRecord, after: &TenantRecord, money: &Money) -> Vec<Change> {
    let mut changes = Vec::new();
    if before.tier != after.tier {
        let [before, after] = [before, after]
            .map(|record| record.tier.as_ref().map(|tier| (tier.to_string(), tier.as_str().into())));
        changes.push(Change { path: "tier".to_owned(), before, after });
    }
    // A record without an anchor keeps the earlier one.
    if after.anchor.is_some() && before.anchor != after.anchor {
        let [before, after] = [before, after]
            .map(|record| record.anchor.map(|anchor| (anchor.to_string(), anchor.to_string().into())));
        changes.push(Change { path: "anchor".to_owned(), before, after });
    }
    let before = amounts(tenant, before);
    let after = amounts(tenant, after);
    let subjects: BTreeSet<&LineageId> = before.keys().chain(after.keys()).collect();
    for subject in subjects.into_iter().filter(|subject| before.get(subject) != after.get(subject)) {
        let side = |amount: &Override| {
            (
                override_text(subject.limit.as_str(), *amount, money),
                json::value(json::LimitAmount::of(*amount)),
            )
        };
        let user = subject.user.as_ref().map(|user| format!("users.{user:?}.")).unwrap_or_default();
        let path = format!("{user}limits.{}", subject.limit);
        changes.push(Change {
            path,
            before: before.get(subject).map(side),
            after: after.get(subject).map(side),
        });
    }
    changes
}

/// Warnings about new amounts of a record that have no effect, since `limit set` has given the same subject another one.
pub async fn list_hidden_amount_warnings(
    client: &Client,
    tenant: &TenantId,
    before: &TenantRecord,
    after: &TenantRecord,
    money: &Money,
) -> Vec<String> {
    let before = amounts(tenant, before);
    let mut after = amounts(tenant, after);
    after.retain(|subject, amount| before.get(subject) != Some(amount));
    let set_by_command =
        limit::read_own_amounts(client, &after.keys().cloned().collect()).await.unwrap_or_default();
    let warning = |(subject, amount): (LineageId, Override)| {
        let wire = v1::LimitSubject::from(&subject);
        let limit = &wire.limit;
        let amount = override_text(&wire.limit, amount, money);
        format!(
            "{limit} for {} stays {amount}, since a command has set this amount; to remove it: holdfast limit unset {limit}{}",
            owner_text(&wire),
            subject_flags(&wire)
        )
    };
    set_by_command
        .into_iter()
        .filter(|(subject, amount)| after.get(subject) != Some(amount))
        .map(warning)
        .collect()
}

impl Change {
    fn document(&self) -> Value {
        let [before, after] = [&self.before, &self.after].map(|side| side.as_ref().map(|(_, value)| value));
        json!({"path": self.path, "before": before, "after": after})
    }

    fn line(&self) -> String {
        let path = &self.path;
        match (&self.before, &self.after) {
            (Some((before, _)), Some((after, _))) => format!("~ {path}: {before} -> {after}\n"),
            (None, Some((after, _))) => format!("+ {path}: {after}\n"),
            (Some((before, _)), None) => format!("- {path}: {before} (dropped)\n"),
            (None, None) => String::new(),
        }
    }
}
