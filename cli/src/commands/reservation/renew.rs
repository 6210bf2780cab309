//! `holdfast renew`: extends a reservation.

use holdfast_client::Command;
use holdfast_ledger::command::Renew;
use holdfast_ledger::ids::ReservationId;

use crate::calls;
use crate::commands::reservation;
use crate::failure::Outcome;
use crate::parse;
use crate::settings::Settings;

/// Options of `renew`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reservation's id
    id: ReservationId,
    /// How long from now the reservation is held, or may run if it was started. Never shortens the current deadline
    #[arg(long = "for", value_name = "DURATION", value_parser = parse::duration_ms)]
    extend_ms: u64,
}

/// Renews and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { id, extend_ms } = args;
    let client = calls::client(settings)?;
    reservation::submit(settings, &client, &format!("renew {id}"), Command::Renew(Renew::new(id, extend_ms)))
        .await
}
