//! `holdfast correct`: corrects the usage of an estimated settlement, once.

use holdfast_client::Command;
use holdfast_ledger::command::Correct;
use holdfast_ledger::ids::{OperationId, ReservationId};

use crate::calls;
use crate::commands::{money, reservation};
use crate::failure::Outcome;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;

/// Options of `correct`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reservation's id
    id: ReservationId,
    /// The operation that the reservation was started with
    #[arg(long)]
    operation: OperationId,
    /// Actual usage of a unit, for example tokens=511; may be repeated. Units that are not given keep their estimate
    #[arg(long = "actual", value_name = "UNIT=AMOUNT", required = true, value_parser = parse::unit_amount)]
    actual: Vec<UnitAmount>,
}

/// Corrects and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { id, operation, actual } = args;
    let client = calls::client(settings)?;
    let actual = money::resolve_amounts(&client, &actual).await?;
    let correct = Correct::new(id, operation, actual);
    reservation::submit(settings, &client, &format!("correct {id}"), Command::Correct(correct)).await
}
