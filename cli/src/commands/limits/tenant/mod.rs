//! `holdfast tenant`: sets and shows the records and labels of tenants. A record comes from the plan, unless a command
//! has replaced it.

mod close;
mod file;
mod label;
mod printed_record;
mod set;

use std::collections::BTreeMap;
use std::iter::once_with;
use std::ops::Bound;

use holdfast_client::{CallError, Client};
use holdfast_ledger::plan::{Override, Plan, TenantRecord, UtcTime};
use holdfast_proto::json;
use holdfast_proto::{ErrorReason, v1};
use holdfast_review::{gains, twins};
use serde_json::{Map, Value};

use crate::calls::{self, actor};
use crate::commands::limits::plan::published_text;
use crate::commands::reports::webhook;
use crate::commands::{money, warnings};
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::{Rows, document};
use crate::settings::Settings;
use crate::show::{Money, instant, labels_text, name, one_line, override_in, override_text, tenant_command};

/// Commands on tenants.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Change a tenant's record, replace it, or remove it
    ///
    /// --tier, --anchor, --limit and --no-limit change only what they name; --file replaces the whole record. A record that this
    /// command has set replaces the plan's record of the tenant, also in later plans. `holdfast limit set` changes one amount and
    /// leaves the rest to the plan.
    Set(set::Args),
    /// Set, remove or show the labels of a tenant, such as its department
    ///
    /// A tenant that moves to another group leaves its usage and its open reservations where they were booked.
    Label(label::Args),
    /// Restore an earlier record of a tenant, as a new generation
    ///
    /// Reservations that were admitted in the meantime stay valid; `holdfast quota` shows what is held and owed.
    Rollback {
        /// The tenant
        tenant: String,
        /// Restore the record of this generation [default: the record before the latest change]
        #[arg(long, value_name = "N")]
        to: Option<u64>,
    },
    /// Refuse all requests of a tenant, and remove its keys. Its usage stays in the record
    Close(close::Args),
    /// Admit the requests of a closed tenant again
    Reopen(close::Args),
    /// Show a tenant's record, its labels, and whether it is closed
    Get {
        /// The tenant
        tenant: String,
        /// Show the record that `tenant set` had set as of this generation
        #[arg(long, value_name = "N")]
        generation: Option<u64>,
    },
    /// List the tenants that have a record or labels, or are closed
    List,
    /// Send a tenant's events to a URL
    #[command(subcommand)]
    Webhook(webhook::TenantCommand),
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::Set(args) => set::run(settings, &client, args).await,
        Command::Label(args) => label::run(settings, &client, args).await,
        Command::Rollback { tenant, to } => roll_back(settings, &client, &tenant, to).await,
        Command::Get { tenant, generation } => get(settings, &client, &tenant, generation).await,
        Command::Close(args) => close::close(settings, &client, args).await,
        Command::Reopen(args) => close::reopen(settings, &client, args).await,
        Command::List => list(settings, &client).await,
        Command::Webhook(command) => webhook::run_for_tenant(settings, &client, command).await,
    }
}

async fn get(settings: &Settings, client: &Client, tenant: &str, generation: Option<u64>) -> Outcome {
    let is_latest = generation.is_none();
    // A tenant may have labels or be closed, but have no record. So a missing current record is an error only without those.
    let answer = match read(client, "get", tenant, generation).await {
        Err(failure) if !is_latest || failure.reason != Some(ErrorReason::NotFound) => return Err(failure),
        answer => answer,
    };
    // Labels and closes have no history.
    let labels = if is_latest { label::read_for_tenant(client, tenant).await? } else { Default::default() };
    let close = if is_latest { read_closes(client, Some(tenant)).await?.remove(tenant) } else { None };
    let is_known = !labels.labels.is_empty() || close.is_some();
    let answer = answer.or_else(|failure| if is_known { Ok(Default::default()) } else { Err(failure) })?;
    let entry = answer.tenant.unwrap_or_else(|| v1::TenantEntry { tenant: tenant.to_owned(), record: None });
    let set_by_command = answer.setting.as_ref().map(|v1::TenantSetting { generation, at_ms, actor }| {
        let removed = entry.record.is_none();
        document! { set_by_generation: generation, set_at: instant(*at_ms), actor, removed }
    });
    let document = document! { ..entry_document(&entry, &labels.labels), ..set_by_command, closed?: close.as_ref().map(json::Freeze::of), };
    let money = money::load_table_format(settings, client, true).await;
    settings.output.show(&document, || {
        let planned = if entry.record.is_some() { "This record comes from the plan.\n" } else { "" };
        let absence = if answer.setting.is_some() { "was removed" } else { "does not exist" };
        let origin = answer.setting.map_or(planned.to_owned(), |setting| {
            let v1::TenantSetting { generation, at_ms, actor } = setting;
            let hidden = if is_latest { hidden_text(tenant, &money) } else { String::new() };
            format!("Set by {actor}, {}: generation {generation}.\n{hidden}", instant(at_ms))
        });
        let record = if entry.record.is_some() {
            entries_text(std::slice::from_ref(&entry), &money) + &origin
        } else {
            format!("the record of tenant {tenant} {absence}\n{origin}")
        };
        let record = close.iter().map(close_text).collect::<String>() + &record;
        if labels.labels.is_empty() { record } else { format!("{record}\n{}", label::table(&labels)) }
    })
}

/// The closes of all tenants or of one, by tenant.
async fn read_closes(client: &Client, tenant: Option<&str>) -> Outcome<BTreeMap<String, v1::FreezeInForce>> {
    let closes =
        client.list_closes(tenant).await.map_err(|error| calls::failure("reading the closes", error))?;
    Ok(closes.into_iter().filter_map(|close| Some((close.scope.clone()?.tenant, close))).collect())
}

fn close_text(close: &v1::FreezeInForce) -> String {
    format!(
        "The tenant is closed since {}, by {}: {}\n\n",
        instant(close.at_ms),
        close.actor(),
        one_line(&close.reason)
    )
}

/// A warning if the record set by a command hides the tenant's record in the plan. Edits of the plan then have no effect on the
/// tenant.
pub fn hidden_text(tenant: &str, money: &Money) -> String {
    if money.plan().is_some_and(|plan| plan.tenants.contains_key(tenant)) {
        format!(
            "It replaces the plan's record. `{}` activates that one again.\n",
            tenant_command("set", tenant, "--remove")
        )
    } else {
        String::new()
    }
}

async fn read(
    client: &Client,
    command: &str,
    tenant: &str,
    generation: Option<u64>,
) -> Outcome<v1::GetTenantResponse> {
    let what = format!("tenant {command} {tenant}");
    let mut failure = match client.tenant(tenant, generation).await {
        Ok(answer) => return Ok(answer),
        Err(error) => calls::failure(&what, error),
    };
    if failure.reason == Some(ErrorReason::NotFound)
        && let Some(refusal) = twins::find_tenant_refusal(client, tenant).await
    {
        failure.problem = format!("{what}: {refusal}");
    }
    Err(failure)
}

/// Reads an earlier record and sets it again.
async fn roll_back(settings: &Settings, client: &Client, tenant: &str, to: Option<u64>) -> Outcome {
    // Generation 0 asks for the latest record that a command has set.
    let latest = read(client, "rollback", tenant, Some(0)).await?;
    let set_in_generation = latest.setting.unwrap_or_default().generation;
    let nothing_before = || {
        Failure::failed(format!(
            "no record of tenant {tenant} is stored from before generation {set_in_generation}"
        ))
        .advise(format!("Remove the current record with `{}`.", tenant_command("set", tenant, "--remove")))
    };
    let to = match to {
        Some(to) => to,
        None => set_in_generation.checked_sub(1).filter(|to| *to > 0).ok_or_else(nothing_before)?,
    };
    let before = match client.tenant(tenant, Some(to)).await {
        Err(CallError::Rejected(rejection)) if rejection.reason == ErrorReason::NotFound => {
            return Err(nothing_before());
        }
        answer => answer.map_err(|error| calls::failure(&format!("tenant rollback {tenant}"), error))?,
    };
    let record = extract_record(before)?;
    // Refuse the change if another generation has come into force since `latest` was read.
    let expected = Some(latest.generation);
    let warnings = list_gains(client, tenant, record.as_ref()).await;
    let answer = client.set_tenant(tenant, record.as_ref(), expected, &actor()).await;
    let answer = answer.map_err(|error| calls::failure(&format!("tenant rollback {tenant}"), error))?;
    warnings::show(settings, json::Changed::published(&answer), &warnings, || {
        published_text(&answer, &format!("the record of {tenant} from generation {to}"))
    })
}

/// The warning if the tenant's keys get more once its record is `new`.
async fn list_gains(client: &Client, tenant: &str, new: Option<&TenantRecord>) -> Vec<String> {
    let (Ok(plan), Ok(tenant)) = (calls::read_active_plan(client).await, tenant.parse()) else {
        return Vec::new();
    };
    Vec::from_iter(gains::warn_of_record(client, &plan, &tenant, new).await)
}

/// The record in an answer, if there is one.
pub fn extract_record(answer: v1::GetTenantResponse) -> Outcome<Option<TenantRecord>> {
    let record = answer.tenant.and_then(|entry| entry.record);
    let record = record.as_ref().map(TenantRecord::try_from).transpose();
    record.map_err(|error| Failure::failed(format!("this program cannot read the tenant's record: {error}")))
}

/// Where a tenant's record comes from.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Plan,
    Command,
    /// The tenant has no record, only labels that a command has set.
    Labels,
    /// The tenant has neither, but is closed.
    Close,
}

impl Origin {
    /// The word in the column `from`.
    fn word(self) -> &'static str {
        match self {
            Origin::Plan => "plan",
            Origin::Command => "record",
            Origin::Labels => "labels",
            Origin::Close => "close",
        }
    }
}

async fn list(settings: &Settings, client: &Client) -> Outcome {
    let money = Money::new(read_optional_plan(client).await?);
    let mut list = Listing::new(
        settings.output,
        "tenants",
        ["tenant", "from", "user", "tier", "limit", "amount", "labels", "note"],
    );
    let labels = label::read_for_all_tenants(client).await?;
    let closes = read_closes(client, None).await?;
    // The tenants that are listed also without a record. Labels come last, so they win.
    let origins: BTreeMap<String, Origin> = closes
        .keys()
        .map(|tenant| (tenant.clone(), Origin::Close))
        .chain(labels.keys().map(|tenant| (tenant.clone(), Origin::Labels)))
        .collect();
    let mut labelled = Vec::new();
    let mut after = String::new();
    let mut generation = None;
    let mut planned = Vec::new();
    loop {
        let page = client.tenants_page(&after).await;
        let page = page.map_err(|error| calls::failure("tenant list", error))?;
        // Use the generation of the first page. A later generation may have changes that earlier pages lack.
        let generation = *generation.get_or_insert(page.generation);
        for (entry, origin) in merge_active_records(&page.tenants, money.plan(), &origins, &after, &page.next)
        {
            let labels = labels.get(&entry.tenant).map_or(&[][..], Vec::as_slice);
            // In JSON, the list `tenants` has only the records that a command has set, as in the first release. The
            // others go into separate fields.
            if settings.output.is_json() && origin != Origin::Command {
                match origin {
                    Origin::Plan => planned.push(entry_document(&entry, labels)),
                    Origin::Labels => labelled.push(entry_document(&entry, labels)),
                    Origin::Command | Origin::Close => {}
                }
                continue;
            }
            let rows = once_with(|| entry_rows(&entry, &money)).flatten();
            let full_row = |[user, tier, limit, amount]: [String; 4]| {
                [
                    name(&entry.tenant),
                    origin.word().to_owned(),
                    user,
                    tier,
                    limit,
                    amount,
                    labels_text(labels),
                    if closes.contains_key(&entry.tenant) { "closed" } else { "" }.to_owned(),
                ]
            };
            list.add(|| entry_document(&entry, labels), rows.map(full_row));
        }
        after = page.next;
        if !list.end_page()? || after.is_empty() {
            let closed: Vec<_> = closes.values().map(json::Freeze::of).collect();
            let about = document! { generation, plan_tenants: planned, labelled_tenants: labelled, closed_tenants: closed };
            return list.end(about, "no tenant has a record\n", "");
        }
    }
}

/// The active plan; `None` if there is none, or if a newer release wrote it.
async fn read_optional_plan(client: &Client) -> Outcome<Option<Plan>> {
    let document = match client.plan(None).await {
        Err(CallError::Rejected(rejection)) if rejection.reason == ErrorReason::NotFound => return Ok(None),
        answer => answer.map_err(|error| calls::failure("tenant list", error))?.document,
    };
    let plan = Plan::parse(&document).ok();
    if plan.is_none() {
        eprintln!(
            "holdfast: this version of the program cannot read the active plan, so its tenants are missing"
        );
    }
    Ok(plan)
}

/// The active records on a page, by tenant. `set` are those that commands have set; each replaces the plan's. The page begins after
/// the tenant `after` and ends with the tenant `last`, which is empty on the last page.
fn merge_active_records(
    set: &[v1::TenantEntry],
    plan: Option<&Plan>,
    without_record: &BTreeMap<String, Origin>,
    after: &str,
    last: &str,
) -> Vec<(v1::TenantEntry, Origin)> {
    let end = if last.is_empty() { Bound::Unbounded } else { Bound::Included(last) };
    let planned =
        plan.into_iter().flat_map(|plan| plan.tenants.range::<str, _>((Bound::Excluded(after), end)));
    let of_plan = planned.map(|(tenant, record)| {
        let entry = v1::TenantEntry { tenant: tenant.to_string(), record: Some(record.into()) };
        (entry.tenant.clone(), (entry, Origin::Plan))
    });
    let set = set.iter().map(|entry| (entry.tenant.clone(), (entry.clone(), Origin::Command)));
    let others = without_record.range::<str, _>((Bound::Excluded(after), end)).map(|(tenant, origin)| {
        (tenant.clone(), (v1::TenantEntry { tenant: tenant.clone(), record: None }, *origin))
    });
    // For the same tenant, the later source wins.
    others.chain(of_plan).chain(set).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// A record and the labels of its tenant as a JSON document.
pub fn entry_document(entry: &v1::TenantEntry, labels: &[v1::Label]) -> Map<String, Value> {
    let record = entry.record.clone().unwrap_or_default();
    let users: Map<String, Value> =
        record.users.iter().map(|user| (user.user.clone(), overrides_document(&user.overrides))).collect();
    let limits = overrides_document(&record.overrides);
    let labels = json::Labels::of(labels);
    let anchor = find_anchor(entry).map(|anchor| anchor.to_string());
    document! { tenant: entry.tenant, tier: record.tier, anchor?, limits, users, labels? }
}

/// Values by limit: an amount, an object with amount and burst, or null for unlimited. All keys are limits, so a plain amount
/// over 2^53 has no `_str` key beside it.
fn overrides_document(overrides: &[v1::LimitOverride]) -> Value {
    let value = |one| match override_in(one) {
        Override::Amount { amount, burst: None } => amount.into(),
        Override::Unlimited => Value::Null,
        with_burst => json::value(json::LimitAmount::of(with_burst)),
    };
    overrides.iter().map(|one| (one.limit.clone(), value(one))).collect()
}

/// Records as text.
pub fn entries_text(entries: &[v1::TenantEntry], money: &Money) -> String {
    let mut rows = Rows::new(["tenant", "user", "tier", "limit", "amount"]);
    for entry in entries {
        for [user, tier, limit, amount] in entry_rows(entry, money) {
            rows.add([name(&entry.tenant), user, tier, limit, amount]);
        }
    }
    let anchors = entries
        .iter()
        .filter_map(find_anchor)
        .map(|anchor| format!("Billing periods follow the anchor {anchor}.\n"));
    rows.text() + &anchors.collect::<String>()
}

fn find_anchor(entry: &v1::TenantEntry) -> Option<UtcTime> {
    UtcTime::from_unix_ms(entry.record.as_ref()?.anchor_ms?)
}

/// User, tier, limit and amount of each row; one row if the record sets no amounts.
fn entry_rows(entry: &v1::TenantEntry, money: &Money) -> Vec<[String; 4]> {
    let record = entry.record.clone().unwrap_or_default();
    let mut tier = record.tier.unwrap_or_default();
    if !tier.is_empty()
        && money.plan().is_some_and(|plan| plan.tiers.keys().all(|known| known.as_str() != tier))
    {
        tier.push_str(" (not in the plan)");
    }
    let of_tenant = record.overrides.iter().map(|limit_override| (String::new(), limit_override));
    let of_users = record.users.iter().flat_map(|user| {
        let user_name = name(&user.user);
        user.overrides.iter().map(move |limit_override| (user_name.clone(), limit_override))
    });
    let rows = of_tenant.chain(of_users);
    let mut rows: Vec<[String; 4]> = rows
        .map(|(user, limit_override)| {
            [
                user,
                tier.clone(),
                limit_override.limit.clone(),
                override_text(&limit_override.limit, override_in(limit_override), money),
            ]
        })
        .collect();
    if rows.is_empty() {
        rows.push([String::new(), tier, String::new(), String::new()]);
    }
    rows
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_plans_tenants_are_listed_unless_a_command_has_set_their_record() {
        let plan = "schema: admissionBudget.v1\nroutes:\n  - name: chat\nlimits:\n  \
                    qps: { scope: tenant, unit: requests, bucket: { amount: 5 } }\n\
                    tiers: { big: { limits: { qps: 10 } } }\n\
                    tenants: { beta: { tier: big }, acme: { tier: big } }\n";
        let plan = Plan::parse(plan).unwrap();
        let set = |tenant: &str| v1::TenantEntry { tenant: tenant.into(), record: Some(Default::default()) };
        let records =
            merge_active_records(&[set("beta"), set("zeta")], Some(&plan), &BTreeMap::new(), "", "");
        let shown = |records: &[(v1::TenantEntry, Origin)]| {
            records
                .iter()
                .map(|(entry, origin)| format!("{} {}", entry.tenant, origin.word()))
                .collect::<Vec<_>>()
        };
        assert_eq!(shown(&records), ["acme plan", "beta record", "zeta record"]);
        assert_eq!(
            shown(&merge_active_records(&[set("aaa")], Some(&plan), &BTreeMap::new(), "", "aaa")),
            ["aaa record"]
        );
        assert_eq!(
            shown(&merge_active_records(&[], Some(&plan), &BTreeMap::new(), "aaa", "")),
            ["acme plan", "beta plan"]
        );
        let tier = |at: usize| records[at].0.record.as_ref().unwrap().tier.clone();
        assert_eq!((tier(0), tier(1)), (Some("big".into()), None));
    }
}
