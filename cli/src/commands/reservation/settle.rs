//! `holdfast settle`: ends a started reservation and books its usage.

use holdfast_client::Command;
use holdfast_ledger::command::Settle;
use holdfast_ledger::ids::{OperationId, ReservationId};

use crate::calls;
use crate::commands::{money, reservation};
use crate::failure::Outcome;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;

/// Options of `settle`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reservation's id
    id: ReservationId,
    /// The operation that the reservation was started with
    #[arg(long)]
    operation: OperationId,
    /// Usage of a unit, for example tokens=800; may be repeated. Tokens and money that are not given count as 0
    #[arg(long = "actual", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    actual: Vec<UnitAmount>,
    /// The usage is an estimate: units that are not given count with their reserved amount. `holdfast correct` can correct it once
    #[arg(long)]
    estimated: bool,
}

/// Settles and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { id, operation, actual, estimated } = args;
    let client = calls::client(settings)?;
    let actual = money::resolve_amounts(&client, &actual).await?;
    let settle = Settle { estimated, ..Settle::new(id, operation, actual) };
    reservation::submit(settings, &client, &format!("settle {id}"), Command::Settle(settle)).await
}
