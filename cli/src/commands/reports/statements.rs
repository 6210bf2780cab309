//! `holdfast statements`: shows the final usage of epochs that have ended.

use std::iter::once_with;

use holdfast_proto::json;
use holdfast_proto::v1;
use serde_json::{Map, Value};

use crate::calls;
use crate::commands::labels::LabelArgs;
use crate::commands::{choices, money};
use crate::failure::Outcome;
use crate::listing::Listing;
use crate::output::document;
use crate::parse;
use crate::settings::Settings;
use crate::show::{Money, instant, limit_text, name, unit};

/// Options of `statements`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("Only limits that are keyed by this label, for example key=ci, or with --global department=research; may be repeated")))]
pub struct Args {
    /// The tenant
    #[arg(required_unless_present = "global")]
    tenant: Option<String>,
    /// Show the limits of the global level and of groups
    #[arg(long, conflicts_with_all = ["tenant", "user"])]
    global: bool,
    /// A user of the tenant: also shows the limits of the user level
    #[arg(long)]
    user: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Only this limit
    #[arg(long)]
    limit: Option<String>,
    /// Only the epoch that begins at this time
    #[arg(long, value_name = "INSTANT", value_parser = parse::instant_ms)]
    epoch: Option<u64>,
    /// Read from any member without asking the leader; the response may be out of date
    #[arg(long)]
    stale: bool,
}

/// Shows one row for each statement.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { tenant, global, user, labels, limit, epoch, stale } = args;
    let what = format!("statements of {}", tenant.as_deref().unwrap_or("the global level"));
    let tenant = tenant.unwrap_or_default();
    let labels = labels.read()?;
    let request = v1::ListStatementsRequest { tenant, user, limit, epoch_start_ms: epoch, stale };
    let client = calls::client(settings)?;
    choices::check_labels(&client, &labels, !global).await?;
    let titles = ["limit", "user", "epoch", "unit", "used", "held"];
    let mut list = Listing::new(settings.output, "statements", titles);
    let mut after = String::new();
    let mut money = Money::default();
    loop {
        let page = if global {
            client.statements_global(request.clone(), &labels).await
        } else {
            client.statements_page(request.clone(), &labels, &after).await
        };
        let page = page.map_err(|error| calls::failure(&what, error))?;
        let units = page.statements.iter().map(|statement| statement.unit);
        money = money::load_page_format(settings, &client, money, units).await;
        for statement in &page.statements {
            list.add(|| statement_document(statement), once_with(|| row(statement, &money)));
        }
        after = page.next;
        if !list.end_page()? || global || after.is_empty() {
            let about = document! { revision: page.revision, complete_from_ms: page.complete_from_ms };
            let left_out = describe_missing_epochs(page.complete_from_ms);
            let nothing = format!("no statements: no epoch with usage has ended yet\n{left_out}");
            return list.end(about, &nothing, &left_out);
        }
    }
}

fn statement_document(statement: &v1::EpochStatement) -> Map<String, Value> {
    let v1::LimitSubject { limit, user, route, model, region, labels, .. } =
        statement.subject.clone().unwrap_or_default();
    let v1::EpochStatement { used, held, generation, .. } = statement;
    document! {
        limit, user, route, model, region, used, held, generation,
        labels?: json::Labels::of(&labels),
        unit: unit(statement.unit),
        epoch: instant(statement.epoch_start_ms),
        columns: statement.columns,
    }
}

/// Names the epochs whose statements may be missing.
fn describe_missing_epochs(complete_from_ms: u64) -> String {
    match complete_from_ms {
        0 => String::new(),
        from_ms => format!(
            "Epochs that began before {} may be missing or incomplete; `holdfast history` may have them.\n",
            instant(from_ms)
        ),
    }
}

fn row(statement: &v1::EpochStatement, money: &Money) -> [String; 6] {
    let subject = statement.subject.clone().unwrap_or_default();
    let money = money.for_past_amounts(&subject.limit);
    [
        limit_text(&subject),
        name(&subject.user.unwrap_or_default()),
        instant(statement.epoch_start_ms),
        money.unit(statement.unit),
        money.amount(statement.unit, statement.used),
        money.amount(statement.unit, statement.held),
    ]
}
