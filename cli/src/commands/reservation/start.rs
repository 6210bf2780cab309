//! `holdfast start`: marks a reservation as started and binds an operation to it.

use holdfast_client::Command;
use holdfast_ledger::command::Start;
use holdfast_ledger::ids::{OperationId, ReservationId};

use crate::calls;
use crate::commands::reservation;
use crate::failure::Outcome;
use crate::settings::Settings;

/// Options of `start`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reservation's id
    id: ReservationId,
    /// A name for the operation; `holdfast settle` must give the same name
    #[arg(long)]
    operation: OperationId,
}

/// Starts and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { id, operation } = args;
    let client = calls::client(settings)?;
    reservation::submit(settings, &client, &format!("start {id}"), Command::Start(Start::new(id, operation)))
        .await
}
