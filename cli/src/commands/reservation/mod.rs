//! Commands on reservations and shards, and what they share.

pub mod correct;
pub mod get;
pub mod release;
pub mod renew;
pub mod report;
pub mod reservations;
pub mod reserve;
pub mod settle;
pub mod shard;
pub mod start;

use holdfast_client::{Client, Command, Decided, Done, Receipt, v1};
use holdfast_ledger::ids::{GatewayName, ReservationId};
use holdfast_proto::json;

use super::money;
use crate::calls;
use crate::failure::Outcome;
use crate::settings::Settings;
use crate::show::{receipt_text, receipt_units};

group! {
    "Reservations":
    /// Reserve capacity
    reserve(Args) as_client,
    /// Mark a reservation as started and bind an operation to it
    start(Args) as_client,
    /// Extend the deadline of a reservation
    renew(Args) as_client,
    /// End a started reservation and book its usage
    settle(Args) as_client,
    /// Correct the usage of an estimated settlement, once
    correct(Args) as_client,
    /// End a reservation that was not started
    release(Args) as_client,
    /// Book usage that happened without a reservation, whatever is left
    report(Args) as_client,
    /// Show a reservation
    get(Args) as_client,
    /// List the reservations that are open
    reservations(Args) as_client,
    /// List, issue and close shards: capacity that gateways may spend while they cannot reach the cluster
    shard(Command) as_client,
}

/// The id that was typed, or a new one: the ledger's time and 80 random bits.
pub async fn id_or_new(client: &Client, id: Option<ReservationId>) -> ReservationId {
    match id {
        Some(id) => id,
        None => ReservationId::from_parts(client.ask_ledger_ms().await, rand::random()),
    }
}

/// Submits a command and shows the answer.
pub async fn submit(settings: &Settings, client: &Client, what: &str, command: Command) -> Outcome {
    let decided = client.submit(command).await.map_err(|error| calls::failure(what, error))?;
    show(settings, client, &decided).await
}

/// Shows the ledger's decision.
pub async fn show(settings: &Settings, client: &Client, decided: &Decided) -> Outcome {
    match &decided.done {
        Done::Receipt(receipt) => show_receipt(settings, client, decided.revision, receipt).await,
        Done::Tombstone(id) => {
            settings.output.show(&json::Tombstone::of(decided.revision, *id), || {
                format!(
                    "there was no reservation {id}. The id is closed now: a later reserve with this id is refused as RELEASED\n"
                )
            })
        }
    }
}

/// Shows a receipt.
pub async fn show_receipt(settings: &Settings, client: &Client, revision: u64, receipt: &Receipt) -> Outcome {
    let receipt = v1::Receipt::from(receipt);
    // With labels, only the plan tells a group from the global level, and a run from a user.
    let money = if receipt.labels.is_empty() {
        money::load_format(settings, client, receipt_units(&receipt)).await
    } else {
        money::load_table_format(settings, client, true).await
    };
    settings.output.show(&json::Receipt::of(revision, &receipt), || receipt_text(&receipt, &money))
}

/// The gateway that has started a reservation. Its operation ids are `NAME/ID`, or `NAME/ID/DIGEST` for a request with an
/// idempotency key.
pub fn find_gateway(receipt: &v1::Receipt) -> Option<&str> {
    let (gateway, _) = receipt.operation.as_deref()?.split_once(&format!("/{}", receipt.id))?;
    Some(gateway)
}

/// Whether this gateway has started the reservation. People's own gateways may put any text after `NAME/`.
pub fn is_run_by(receipt: &v1::Receipt, gateway: &GatewayName) -> bool {
    let rest = receipt.operation.as_ref().and_then(|operation| operation.strip_prefix(gateway.as_str()));
    rest.is_some_and(|rest| rest.starts_with('/'))
        && find_gateway(receipt).is_none_or(|name| name == gateway.as_str())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_gateway_is_found_also_with_a_digest_or_a_slash_in_its_name() {
        for (operation, gateway, is_of_eu) in [
            ("eu/01M", Some("eu"), true),
            ("eu/01M/f00d", Some("eu"), true),
            ("eu/west/01M", Some("eu/west"), false),
            ("eu/job-7", None, true),
        ] {
            let receipt =
                v1::Receipt { id: "01M".into(), operation: Some(operation.into()), ..Default::default() };
            assert_eq!(find_gateway(&receipt), gateway);
            assert_eq!(is_run_by(&receipt, &"eu".parse().unwrap()), is_of_eu, "{operation}");
        }
    }
}
