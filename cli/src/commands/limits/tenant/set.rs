//! `holdfast tenant set`: changes a tenant's record, or replaces the whole record.

use std::path::PathBuf;

use holdfast_client::{CallError, Client};
use holdfast_ledger::ids::{LimitId, TierId};
use holdfast_ledger::plan::{Override, TenantRecord, UtcTime};
use holdfast_proto::convert::tenants::parse_anchor;
use holdfast_proto::json;
use holdfast_proto::{ErrorReason, v1};
use holdfast_review::{gains, twins};

use super::{entries_text, entry_document, file, hidden_text, list_gains};
use crate::calls::{self, actor};
use crate::commands::limits::plan::published_text;
use crate::commands::{choices, warnings};
use crate::failure::{Failure, Outcome};
use crate::output::document;
use crate::parse::{self, Amount};
use crate::settings::Settings;

/// Options of `tenant set`.
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = clap::ArgGroup::new("content").required(true).multiple(true).args(["file", "tier", "anchor", "limits", "no_limits", "remove"]))]
pub struct Args {
    /// The tenant
    tenant: String,
    /// Replace the whole record with this document (schema tenantRecord.v1, or what `tenant get --json` prints), and show what
    /// this changes and drops. If the document has `labels`, they replace those that commands have set
    #[arg(long, conflicts_with_all = ["tier", "anchor", "limits", "no_limits", "remove"])]
    file: Option<PathBuf>,
    /// The tenant's tier
    #[arg(long)]
    tier: Option<TierId>,
    /// Where the tenant's billing periods begin, for limits with `starts_on: anchor`; for example 2027-01-31T09:30:00Z. Only
    /// --remove removes it
    #[arg(long, value_name = "INSTANT", value_parser = parse_anchor)]
    anchor: Option<UtcTime>,
    /// Override the amount of a limit for this tenant, for example tenant-qps=20, tenant-qps=unlimited or
    /// tenant-money-month="150 EUR"; may be repeated
    #[arg(long = "limit", value_name = "LIMIT=AMOUNT", value_parser = parse::limit_amount)]
    limits: Vec<(LimitId, OverrideArgument)>,
    /// Remove the override of a limit. The amount of the tenant's tier, or of the limit itself, then applies again; may be
    /// repeated
    #[arg(long = "no-limit", value_name = "LIMIT")]
    no_limits: Vec<LimitId>,
    /// Remove the record. The plan's own record or defaults for the tenant then apply again
    #[arg(long, conflicts_with_all = ["tier", "anchor", "limits", "no_limits"])]
    remove: bool,
    /// Refuse unless this generation is active
    #[arg(long, value_name = "N")]
    expected_generation: Option<u64>,
}

/// The amount of an override as it was typed; `None`: unlimited.
type OverrideArgument = Option<Amount>;

/// Replaces the whole record if a file is given. Otherwise changes only what the options name.
pub async fn run(settings: &Settings, client: &Client, args: Args) -> Outcome {
    match &args.file {
        Some(file) => file::run(settings, client, &args.tenant, file, args.expected_generation).await,
        None if args.remove => remove(settings, client, &args).await,
        None => change(settings, client, &args).await,
    }
}

async fn remove(settings: &Settings, client: &Client, args: &Args) -> Outcome {
    let warnings = list_gains(client, &args.tenant, None).await;
    let answer = client.set_tenant(&args.tenant, None, args.expected_generation, &actor()).await;
    let answer = answer.map_err(|error| failure(&args.tenant, error))?;
    let what = format!("the record of {}", args.tenant);
    warnings::show(settings, json::Changed::published(&answer), &warnings, || {
        if answer.changed {
            format!("{what} is removed: generation {}\n", answer.generation)
        } else {
            format!("nothing changed: no command has set {what}\n")
        }
    })
}

/// Changes the current record as the options say, and shows the new one.
async fn change(settings: &Settings, client: &Client, args: &Args) -> Outcome {
    let limits = args.overrides(client).await?;
    let mut named_limits = args.no_limits.clone();
    named_limits.extend(limits.iter().map(|(limit, _)| limit.clone()));
    // A member cannot tell this change from the creation of a record, which it allows.
    if let Some(refusal) = twins::find_record_refusal(client, &args.tenant, &named_limits).await {
        return Err(Failure::usage(format!("tenant set {}: {refusal}", args.tenant)));
    }
    // The closure below copies out the old and the new record, for the messages.
    let mut before = TenantRecord::default();
    let mut record = TenantRecord::default();
    let changed = client
        .change_tenant(&args.tenant, args.expected_generation, &actor(), |current| {
            before = current.clone();
            args.apply_to(current, &limits);
            record = current.clone();
        })
        .await;
    let answer = match changed {
        Ok(answer) => answer,
        Err(error @ CallError::Invalid(_)) => {
            let advice = choices::advise_on_record(client, &before, &record).await;
            return Err(advice.into_iter().fold(failure(&args.tenant, error), Failure::advise));
        }
        // The record was written by a newer release.
        Err(CallError::Unavailable(answered)) if answered.reason == ErrorReason::Unsupported => {
            return Err(Failure::failed(answered.message));
        }
        Err(error) => return Err(failure(&args.tenant, error)),
    };
    let entry = v1::TenantEntry { tenant: args.tenant.clone(), record: Some((&record).into()) };
    let document = document! { ..json::Changed::published(&answer), ..entry_document(&entry, &[]), };
    let money = crate::commands::money::load_table_format(settings, client, true).await;
    let mut warnings = match args.tenant.parse() {
        Ok(tenant) => file::list_hidden_amount_warnings(client, &tenant, &before, &record, &money).await,
        Err(_) => Vec::new(),
    };
    if !args.no_limits.is_empty()
        && let (Ok(plan), Ok(tenant)) = (calls::read_active_plan(client).await, args.tenant.parse())
    {
        warnings.extend(gains::warn_of_record_change(client, &plan, &tenant, &before, Some(&record)).await);
    }
    if before.tier != record.tier
        && let Ok(plan) = calls::read_active_plan(client).await
    {
        let mut kept = record.clone();
        kept.overrides.retain(|limit, _| !named_limits.contains(limit));
        warnings.extend(holdfast_review::effects::warn_of_tier(client, &plan, &args.tenant, &kept).await);
    }
    if args.anchor.is_some()
        && let Some(plan) = money.plan()
    {
        warnings.extend(holdfast_review::effects::warn_of_anchor(plan, &record));
    }
    warnings::show(settings, document, &warnings, || {
        let what = format!("the record of {}", args.tenant);
        let hidden = if answer.changed { hidden_text(&args.tenant, &money) } else { String::new() };
        format!("{}\n{}{hidden}", published_text(&answer, &what), entries_text(&[entry], &money))
    })?;
    for (limit, typed) in &args.limits {
        crate::commands::money::warn_of_missing_currency(&money, limit, typed.iter());
    }
    Ok(())
}

impl Args {
    /// The overrides that the options set.
    async fn overrides(&self, client: &Client) -> Outcome<Vec<(LimitId, Override)>> {
        let typed = self.limits.iter().filter_map(|(_, typed)| typed.as_ref());
        let plan = crate::commands::money::read_plan_if_needed(client, typed).await?;
        let read = |(limit, typed): &(LimitId, OverrideArgument)| -> Outcome<_> {
            let rule = match typed {
                None => Override::Unlimited,
                Some(typed) => {
                    let amount = crate::commands::money::resolve_limit_amount(typed, limit, plan.as_ref())?;
                    Override::Amount { amount, burst: None }
                }
            };
            Ok((limit.clone(), rule))
        };
        self.limits.iter().map(read).collect()
    }

    /// Changes what the options name. The rest of the record stays as it is.
    fn apply_to(&self, record: &mut TenantRecord, limits: &[(LimitId, Override)]) {
        if let Some(tier) = &self.tier {
            record.tier = Some(tier.clone());
        }
        record.anchor = self.anchor.or(record.anchor);
        record.overrides.retain(|limit, _| !self.no_limits.contains(limit));
        record.overrides.extend(limits.iter().cloned());
    }
}

fn failure(tenant: &str, error: CallError) -> Failure {
    calls::failure(&format!("tenant set {tenant}"), error)
}
