//! `holdfast release`: ends a reservation that was not started, or closes an unused id forever.

use holdfast_client::Command;
use holdfast_ledger::command::Release;
use holdfast_ledger::ids::ReservationId;

use crate::calls;
use crate::commands::reservation;
use crate::failure::Outcome;
use crate::settings::Settings;

/// Options of `release`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reservation's id
    id: ReservationId,
}

/// Releases and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { id } = args;
    let client = calls::client(settings)?;
    reservation::submit(settings, &client, &format!("release {id}"), Command::Release(Release::new(id))).await
}
