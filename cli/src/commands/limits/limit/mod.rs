//! `holdfast limit`: overrides the amount of a limit for one subject.

mod list;
mod set;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::ids::{LimitId, ModelName, RegionName, RouteName, TenantId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};

pub use self::set::balance;
use crate::commands::labels::{LabelArgs, if_there};
use crate::failure::Outcome;
use crate::parse::{self, Amount};
use crate::settings::Settings;

const EXAMPLES: &str = "Examples:
  holdfast limit set department-month 12000 USD --label department=research
  holdfast limit set user-month 200 USD --tenant web --user ada
  holdfast limit set user-month 80 USD --tenant web               (each user of the tenant)
  holdfast limit set run-cap 20 USD --tenant web --label run=r1
  holdfast limit set tenant-qps 50 --burst 200 --tenant batch
  holdfast limit set key-month unlimited --tenant web --label key=ci";

/// Commands on amounts.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Give one subject its own amount of a limit, and show what it had, has and has left
    ///
    /// The subject is some or all values of the limit's scope. If several amounts are for a request, that of the narrowest subject
    /// counts. An amount stays until `limit unset` removes it, whatever later plans say. What the subject has used stays used.
    #[command(after_help = EXAMPLES)]
    Set {
        /// The limit's id in the plan
        limit: LimitId,
        /// A number, money such as 50 USD, or unlimited
        #[arg(required = true, allow_negative_numbers = true)]
        amount: Vec<String>,
        /// For a bucket: the most that it holds [default: the amount]
        #[arg(long, value_name = "N", value_parser = parse::amount)]
        burst: Option<Amount>,
        #[command(flatten)]
        subject: Subject,
    },
    /// Remove a subject's own amount; that of a wider subject or of the plan then applies again
    #[command(after_help = "Example:\n  holdfast limit unset user-month --tenant web --user ada")]
    Unset {
        /// The limit's id
        limit: LimitId,
        #[command(flatten)]
        subject: Subject,
    },
    /// List the amounts that commands have set; the options choose those whose subjects have these values
    #[command(
        after_help = "Examples:\n  holdfast limit list --tenant web\n  holdfast limit list key-month --label key=ci"
    )]
    List {
        /// Only this limit
        limit: Option<LimitId>,
        #[command(flatten)]
        subject: Subject,
    },
}

/// The values of a limit's scope.
#[derive(Debug, clap::Args)]
pub struct Subject {
    /// The tenant, for limits of tenants and of what is below them
    #[arg(long)]
    tenant: Option<TenantId>,
    /// The user, for limits of users
    #[arg(long)]
    user: Option<UserId>,
    /// The plan's route, if the limit is keyed by it
    #[arg(long)]
    route: Option<RouteName>,
    /// The model, if the limit is keyed by it
    #[arg(long)]
    model: Option<ModelName>,
    /// The region, if the limit is keyed by it
    #[arg(long)]
    region: Option<RegionName>,
    #[command(flatten)]
    labels: LabelArgs,
}

impl Subject {
    /// The subject's lineage of a limit.
    pub fn to_lineage_id(&self, limit: &LimitId) -> Outcome<LineageId> {
        let key = LineageKey {
            limit: limit.clone(),
            tenant: self.tenant.clone(),
            user: self.user.clone(),
            route: self.route.clone(),
            model: self.model.clone(),
            region: self.region.clone(),
            lane: Lane::Enforced,
        };
        Ok(LineageId::new(&key, &self.labels.read()?))
    }

    fn filter(&self, limit: Option<&LimitId>) -> Outcome<v1::LimitSubject> {
        Ok(v1::LimitSubject {
            limit: limit.map(ToString::to_string).unwrap_or_default(),
            tenant: self.tenant.as_ref().map(ToString::to_string),
            user: self.user.as_ref().map(ToString::to_string),
            route: self.route.as_ref().map(ToString::to_string),
            model: self.model.as_ref().map(ToString::to_string),
            region: self.region.as_ref().map(ToString::to_string),
            labels: self.labels.to_wire()?,
        })
    }
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::Set { limit, amount, burst, subject } => {
            set::set(settings, subject.to_lineage_id(&limit)?, &amount.join(" "), burst).await
        }
        Command::Unset { limit, subject } => set::unset(settings, subject.to_lineage_id(&limit)?).await,
        Command::List { limit, subject } => list::run(settings, &subject.filter(limit.as_ref())?).await,
    }
}

/// The amounts that commands have set for exactly these subjects. It reads one sorted list for each pair of limit and
/// tenant, and stops after the last wanted subject in it.
pub async fn read_own_amounts(
    client: &Client,
    subjects: &BTreeSet<LineageId>,
) -> Result<BTreeMap<LineageId, Override>, CallError> {
    // `subjects` is sorted and later entries overwrite earlier ones, so each pair keeps its last subject.
    let last_subjects: BTreeMap<_, _> =
        subjects.iter().map(|subject| ((&subject.limit, &subject.tenant), subject)).collect();
    let mut found = BTreeMap::new();
    for ((limit, tenant), last) in last_subjects {
        let tenant = tenant.as_ref().map(ToString::to_string);
        let filter = v1::LimitSubject { limit: limit.to_string(), tenant, ..Default::default() };
        let mut after = String::new();
        while let Some(page) = if_there(client.amounts_page(&filter, &after).await)? {
            let entries: Vec<_> = page.amounts.iter().filter_map(read_entry).collect();
            let has_reached_last = entries.last().is_some_and(|(subject, _)| subject >= last);
            found.extend(entries.into_iter().filter(|(subject, _)| subjects.contains(subject)));
            after = page.next;
            if has_reached_last || after.is_empty() {
                break;
            }
        }
    }
    Ok(found)
}

/// The subject and the amount of an entry of a list.
pub fn read_entry(entry: &v1::AmountEntry) -> Option<(LineageId, Override)> {
    Some((entry.subject.as_ref()?.try_into().ok()?, entry.amount?.try_into().ok()?))
}
