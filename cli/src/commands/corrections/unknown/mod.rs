//! `holdfast unknown`: lists reservations with unknown usage, and lets an operator end them.

mod resolve_many;
mod started;

use std::iter::once_with;

use holdfast_client::{CallError, Done, ErrorReason, Receipt};
use holdfast_ledger::command::{ReportUnknown, ResolveUnknown};
use holdfast_ledger::ids::{OperationId, ReservationId};
use holdfast_proto::json;
use holdfast_proto::v1;
use serde_json::{Map, Value};

use self::resolve_many::{Many, Stated};
use crate::calls::{self, named_actor};
use crate::commands::{money, reservation};
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::document;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;
use crate::show::{Money, amounts_text, format_duration, labels_text, name, receipt_units};

/// Commands on unknown usage.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List reservations with unknown usage, oldest first
    List {
        /// Only reservations of this tenant
        #[arg(long)]
        tenant: Option<String>,
    },
    /// Report that an operation's usage is unknown; its capacity stays held until the usage is settled or resolved
    Report {
        /// The reservation's id
        id: ReservationId,
        /// The operation that the reservation was started with
        #[arg(long)]
        operation: OperationId,
    },
    /// End one reservation or many with the usage that you state; your name and reason are recorded
    Resolve(Resolve),
}

/// Options of `unknown resolve`.
#[derive(Debug, clap::Args)]
pub struct Resolve {
    /// The reservation's id
    #[arg(required_unless_present = "many")]
    id: Option<ReservationId>,
    /// Which reservations, if there is no id.
    #[command(flatten)]
    many: Many,
    /// The usage, if there is no `actual`.
    #[command(flatten)]
    stated: Stated,
    /// Usage of a unit, for example tokens=800; repeat it for every unit that was reserved
    #[arg(long = "actual", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    actual: Vec<UnitAmount>,
    /// How you know the usage; recorded
    #[arg(long)]
    reason: String,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::List { tenant } => list(settings, tenant.as_deref()).await,
        Command::Report { id, operation } => {
            let report = holdfast_client::Command::ReportUnknown(ReportUnknown::new(id, operation));
            reservation::submit(settings, &calls::client(settings)?, &format!("unknown report {id}"), report)
                .await
        }
        Command::Resolve(args) => resolve(settings, args).await,
    }
}

async fn list(settings: &Settings, tenant: Option<&str>) -> Outcome {
    let client = calls::client(settings)?;
    let titles = ["reservation", "age", "tenant", "user", "route", "operation", "held", "labels"];
    let mut list = Listing::new(settings.output, "unknown", titles);
    let mut after = None;
    let mut money = Money::default();
    loop {
        let page = client.unknowns(tenant, after).await;
        let page = page.map_err(|error| calls::failure("unknown list", error))?;
        after = next_page_start(&page);
        let v1::ListUnknownResponse { revision, at_ms, entries, .. } = page;
        let units = entries.iter().filter_map(|entry| entry.receipt.as_ref()).flat_map(receipt_units);
        money = money::load_page_format(settings, &client, money, units).await;
        for entry in &entries {
            list.add(|| document(revision, at_ms, entry), once_with(|| row(at_ms, entry, &money)));
        }
        if !list.end_page()? || after.is_none() {
            let about = Map::from_iter([("revision".to_owned(), revision.into())]);
            return list.end(about, "no reservation has unknown usage\n", "");
        }
    }
}

/// Where the next page begins. `None`: this is the last one.
pub fn next_page_start(page: &v1::ListUnknownResponse) -> Option<v1::UnknownPlace> {
    if !page.more {
        return None;
    }
    let last = page.entries.last()?;
    let id = last.receipt.as_ref().map(|receipt| receipt.id.clone()).unwrap_or_default();
    Some(v1::UnknownPlace { since_ms: last.since_ms, id })
}

fn document(revision: u64, at_ms: u64, entry: &v1::UnknownUsage) -> Map<String, Value> {
    let receipt = entry.receipt.as_ref().map(|receipt| json::Receipt::of(revision, receipt));
    document! { since_ms: entry.since_ms, age_ms: at_ms.saturating_sub(entry.since_ms), receipt }
}

fn row(at_ms: u64, entry: &v1::UnknownUsage, money: &Money) -> [String; 8] {
    let receipt = entry.receipt.clone().unwrap_or_default();
    [
        receipt.id,
        format_duration(at_ms.saturating_sub(entry.since_ms)),
        name(&receipt.tenant),
        name(&receipt.user.unwrap_or_default()),
        name(&receipt.route),
        receipt.operation.unwrap_or_default(),
        amounts_text(receipt.reserved.as_ref(), money.for_legs(&receipt.legs)),
        labels_text(&receipt.labels),
    ]
}

async fn resolve(settings: &Settings, args: Resolve) -> Outcome {
    let Resolve { id, many, stated, actual, reason } = args;
    let Some(id) = id else { return resolve_many::run(settings, &many, stated, &reason).await };
    let failed = |error| calls::failure(&format!("unknown resolve {id}"), error);
    let actor = named_actor()?;
    let client = calls::client(settings)?;
    let actual = if stated.is_given() {
        match client.get(id).await.map_err(failed)?.done {
            Done::Receipt(receipt) => stated.to_usage(&receipt.reserved),
            // The ledger says why it cannot be resolved.
            Done::Tombstone(_) => Default::default(),
        }
    } else {
        money::resolve_amounts(&client, &actual).await?
    };
    let answer = client.resolve_unknown(&ResolveUnknown { id, actual, actor, reason }).await;
    let decided = answer.map_err(failed)?;
    reservation::show(settings, &client, &decided).await
}

fn decode_receipt(receipt: &v1::Receipt) -> Outcome<Receipt> {
    Receipt::try_from(receipt.clone()).map_err(|error| {
        Failure::failed(format!("this version of the program cannot read {}: {error}", receipt.id))
    })
}

/// Whether a command on a listed reservation was refused because its own caller or the ledger has ended it meanwhile.
fn has_ended(error: &CallError) -> bool {
    let CallError::Rejected(failure) = error else { return false };
    matches!(failure.reason, ErrorReason::Conflict | ErrorReason::WrongState | ErrorReason::NotFound)
}
