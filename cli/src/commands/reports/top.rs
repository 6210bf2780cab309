//! `holdfast top`: who uses the most, what each model is used for, and who was refused and why.

use std::time::Duration;

use holdfast_client::{Client, Labels, v1};
use holdfast_ledger::plan::{Level, Limit, Plan};
use holdfast_proto::figures::main_limit;
use holdfast_proto::json;
use holdfast_review::twins;
use serde_json::Value;

use crate::calls::{self, read_active_plan};
use crate::commands::labels::LabelArgs;
use crate::commands::{choices, money, warnings};
use crate::dev::StopSignal;
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;
use crate::show::{Money, Traffic, level_of_limit, rates_text, top_document, top_text};
use crate::terminal::Screen;

/// Pause between two refreshes.
const REFRESH_PAUSE: Duration = Duration::from_secs(2);

const HOUR_MS: u64 = 3_600_000;

/// What can be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum By {
    /// Tenants, by their usage of a limit in its running epoch
    Tenants,
    /// Users, by their usage of a limit in its running epoch
    Users,
    /// Models, with requests, tokens and money of the last hours
    Models,
    /// Refused requests of the last hours, with tenant, limit and reason
    Refusals,
    /// Shared rates, providers' quotas and lines: how full they are, who waits, and who uses them now
    Rates,
}

/// Options of `top`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("Only subjects with this label, for example run=r1; may be repeated")))]
pub struct Args {
    /// What to list [default: tenants, or what --limit counts]
    #[arg(value_enum, value_name = "WHAT")]
    by: Option<By>,
    /// The limit's id in the plan; also one of groups, keys or runs [default: the main total of tenants or users: of tokens, else of money, else of requests]
    #[arg(long)]
    limit: Option<String>,
    /// Only this tenant
    #[arg(long)]
    tenant: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
    /// For models and refusals: how many hours to count, the running one included; at most 48. `usage report` takes any range
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u64).range(1..=48))]
    hours: u64,
    /// Maximum number of rows to show
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    most: u32,
    /// Refresh every 2 seconds until Ctrl-C
    #[arg(long)]
    watch: bool,
}

/// The result of one query to the cluster.
struct QueryResult {
    document: Value,
    text: String,
}

/// Shows one table, or refreshes it until it is stopped.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    if args.limit.is_some() && matches!(args.by, Some(By::Models | By::Refusals | By::Rates)) {
        return Err(Failure::usage("--limit is only for tenants and users"));
    }
    if matches!(args.by, Some(By::Models | By::Refusals | By::Rates)) && !args.labels.read()?.is_empty() {
        return Err(Failure::usage(
            "--label is only for the subjects of a limit; models and refusals are counted by tenant",
        ));
    }
    let client = calls::client(settings)?;
    if let Some(tenant) = &args.tenant
        && let Some(refusal) = twins::find_tenant_refusal(&client, tenant).await
    {
        warnings::write(settings, &[refusal]);
    }
    if args.watch {
        let mut stop = StopSignal::listen(false)?;
        return tokio::select! {
            outcome = watch(settings, &client, &args) => outcome,
            () = stop.wait() => Ok(()),
        };
    }
    let QueryResult { document, text } = run_query(settings, &client, &args).await?;
    settings.output.show(&document, || text)
}

/// Ends only if the first query fails, or if nobody reads the output any more.
async fn watch(settings: &Settings, client: &Client, args: &Args) -> Outcome {
    let mut latest = run_query(settings, client, args).await?;
    let mut screen = if settings.output.is_json() { None } else { Screen::open()? };
    loop {
        match &mut screen {
            Some(screen) => screen.draw(latest.text.clone())?,
            None => {
                if !settings.output.show_one(&latest.document, || format!("{}\n", latest.text))? {
                    return Ok(());
                }
            }
        }
        loop {
            tokio::time::sleep(REFRESH_PAUSE).await;
            match (run_query(settings, client, args).await, &mut screen) {
                (Ok(next), _) => {
                    latest = next;
                    break;
                }
                // A refresh can fail, for example during an election. The last table stays on the screen.
                (Err(failure), Some(screen)) => screen.draw(format!("{}\n{failure}\n", latest.text))?,
                (Err(failure), None) => failure.write(settings.output.is_json()),
            }
        }
    }
}

async fn run_query(settings: &Settings, client: &Client, args: &Args) -> Outcome<QueryResult> {
    let most = args.most as usize;
    match args.by {
        None | Some(By::Tenants | By::Users) => query_limit(settings, client, args).await,
        Some(By::Models) => {
            let traffic = traffic(client, args).await?;
            let money = money::load_currency_format(settings, client).await;
            let text = traffic.models_text(most, &money);
            Ok(QueryResult { document: traffic.models_document(most, &money), text })
        }
        Some(By::Rates) => {
            let request = v1::SearchRatesRequest { tenant: args.tenant.clone(), user: None };
            let found = client.search_rates(request).await;
            let mut found = found.map_err(|error| calls::failure("top", error))?;
            found.rates.truncate(most);
            let units = found.rates.iter().filter_map(|rate| Some(rate.quota.as_ref()?.unit));
            let money = money::load_format(settings, client, units).await;
            Ok(QueryResult {
                document: json::value(json::Rates::of(&found)),
                text: rates_text(&found, &money),
            })
        }
        Some(By::Refusals) => {
            let traffic = traffic(client, args).await?;
            Ok(QueryResult { document: traffic.refusals_document(most), text: traffic.refusals_text(most) })
        }
    }
}

async fn traffic(client: &Client, args: &Args) -> Outcome<Traffic> {
    let first_hour_ms = |now_ms: u64| (now_ms / HOUR_MS * HOUR_MS).saturating_sub((args.hours - 1) * HOUR_MS);
    let mut from_ms = first_hour_ms(client.ledger_ms());
    loop {
        let answer = client.traffic(from_ms, args.tenant.as_deref()).await;
        let answer = answer.map_err(|error| calls::failure("top", error))?;
        // The first request uses this machine's clock, which may be wrong. Ask again if the ledger's time in the answer
        // gives another first hour.
        if first_hour_ms(answer.at_ms) == from_ms {
            return Ok(Traffic::from_response(&answer, from_ms, args.hours));
        }
        from_ms = first_hour_ms(answer.at_ms);
    }
}

async fn query_limit(settings: &Settings, client: &Client, args: &Args) -> Outcome<QueryResult> {
    let plan = read_active_plan(client).await?;
    let limit = choose_limit(&plan, args)?.clone();
    let top = client.top(limit.id.as_str(), args.tenant.as_deref(), &args.labels.read()?, args.most).await;
    let top = top.map_err(|error| calls::failure(&format!("top of {}", limit.id), error))?;
    let document = top_document(&limit, plan.currency.as_deref(), &top);
    let text = if settings.output.is_json() {
        String::new()
    } else {
        top_text(&limit, &top, &Money::new(Some(plan)))
    };
    Ok(QueryResult { document, text })
}

/// Chooses the limit to rank by: the one that `--limit` names, else the only one whose scope has the given labels, else
/// the plan's main budget for tenants or users.
fn choose_limit<'a>(plan: &'a Plan, args: &Args) -> Outcome<&'a Limit> {
    let wanted_level = args.by.map(|by| if by == By::Users { Level::User } else { Level::Tenant });
    let labels = args.labels.read()?;
    let is_plain_limit_of =
        |limit: &Limit, level: Level| limit.scope.level == level && limit.labels.is_empty();
    let list_limits = |level: Option<Level>| {
        choices::limits(plan, |known| level.is_none_or(|level| is_plain_limit_of(known, level)))
    };
    let Some(id) = &args.limit else {
        if !labels.is_empty() {
            return find_limit_by_labels(plan, &labels);
        }
        let level = wanted_level.unwrap_or(Level::Tenant);
        return main_limit(plan, level).ok_or_else(|| {
            let name = level.as_str();
            let advice = if plan.limits.iter().any(|limit| is_plain_limit_of(limit, level)) {format!("Name another limit with --limit: {}.", list_limits(Some(level)))} else {format!(
                    "To count usage by {name}, add a limit with `scope: {name}` to the plan. With the amount `unlimited` it refuses nobody."
                )};
            Failure::failed(format!("the active plan has no total of the {name} level")).advise(advice)
        });
    };
    let named_limit = plan.limits.iter().find(|limit| limit.id.as_str() == id).ok_or_else(|| {
        Failure::usage(format!("the active plan has no limit {id:?}"))
            .advise(format!("Limits of the plan: {}.", list_limits(None)))
    })?;
    match wanted_level {
        Some(level) if !is_plain_limit_of(named_limit, level) => {
            let problem = format!("limit {id} is of the {} level", level_of_limit(named_limit));
            Err(Failure::usage(problem).advise(format!(
                "Limits of the {} level: {}.",
                level.as_str(),
                list_limits(wanted_level)
            )))
        }
        _ if is_keyed_by(named_limit, &labels) => Ok(named_limit),
        _ => Err(Failure::usage(format!(
            "limit {id} is keyed by {}, so its subjects lack these labels",
            named_limit.scope_text()
        ))),
    }
}

fn is_keyed_by(limit: &Limit, labels: &Labels) -> bool {
    labels.iter().all(|(name, _)| limit.labels.iter().any(|own| own == name))
}

/// The one limit that is keyed by the labels.
fn find_limit_by_labels<'a>(plan: &'a Plan, labels: &Labels) -> Outcome<&'a Limit> {
    let mut found = plan.limits.iter().filter(|limit| is_keyed_by(limit, labels));
    match (found.next(), found.next()) {
        (Some(limit), None) => Ok(limit),
        (None, _) => Err(Failure::usage(format!("no limit of the active plan has subjects with {labels}"))),
        _ => Err(Failure::usage(format!("several limits have subjects with {labels}")).advise(format!(
            "Name one with --limit: {}.",
            choices::limits(plan, |limit| is_keyed_by(limit, labels))
        ))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn the_limit_fits_what_is_listed() {
        let plan = "schema: admissionBudget.v1\nroutes:\n  - name: chat\nlimits:\n  \
                    all: { scope: global, unit: tokens, period: { limit: 5, every: day } }\n  \
                    day: { scope: tenant, unit: tokens, period: { limit: 5, every: day } }\n  \
                    user-qps: { scope: user, unit: requests, bucket: { amount: 5 } }\n";
        let plan = Plan::parse(plan).unwrap();
        let of = |line: &str| {
            let args = CommandLine::try_parse_from(line.split(' ')).unwrap().args;
            choose_limit(&plan, &args).map(|limit| limit.id.to_string())
        };
        assert_eq!(of("top").unwrap(), "day");
        assert_eq!(of("top tenants").unwrap(), "day");
        assert_eq!(of("top --limit user-qps").unwrap(), "user-qps");
        assert_eq!(of("top --limit all").unwrap(), "all");
        for (line, advice) in [
            ("top users", "user-qps"),
            ("top users --limit day", "user-qps"),
            ("top tenants --limit all", "day"),
            ("top --limit month", "all, day, user-qps"),
        ] {
            let failure = of(line).unwrap_err();
            assert!(failure.advice.as_ref().unwrap().contains(advice), "{line}: {failure}");
        }
        let only_tenants = Plan { limits: plan.limits[1..2].to_vec(), ..plan.clone() };
        let args = CommandLine::try_parse_from(["top", "users"]).unwrap().args;
        let failure = choose_limit(&only_tenants, &args).unwrap_err();
        assert!(failure.advice.as_ref().unwrap().contains("`scope: user`"), "{failure}");
    }
}
