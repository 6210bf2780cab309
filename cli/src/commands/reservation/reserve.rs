//! `holdfast reserve`: reserves capacity.

use std::time::Duration;

use holdfast_client::{CallError, Client, Request};
use holdfast_ledger::ids::ReservationId;

use crate::calls;
use crate::commands::labels::LabelArgs;
use crate::commands::{money, reservation};
use crate::failure::{Failure, Outcome};
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;

/// Options of `reserve`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("A label of the request, for example run=r1; may be repeated. Gateways and operators may also give key=NAME and other labels of keys")))]
pub struct Args {
    /// The tenant that pays
    tenant: String,
    /// The tenant's user
    #[arg(long)]
    user: Option<String>,
    /// The plan's route, for example chat.generate
    #[arg(long)]
    route: String,
    /// The model of the request
    #[arg(long)]
    model: Option<String>,
    /// The region that serves the request
    #[arg(long)]
    region: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Amount of a unit to reserve, for example tokens=1200; may be repeated. requests and slots are 1 by default
    #[arg(long = "amount", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    amounts: Vec<UnitAmount>,
    /// Accept less than --amount, but at least this, for example tokens=200; may be repeated
    #[arg(long = "min", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    minimum: Vec<UnitAmount>,
    /// How long the capacity is held before `holdfast start` [default: the route's hold time]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    hold_ttl: Option<u64>,
    /// The tenant's idempotency key: the same request with the same key returns the first request's receipt
    #[arg(long)]
    key: Option<String>,
    /// The reservation's id, a ULID; repeat a command with the same id to get the same receipt [default: a new id]
    #[arg(long)]
    id: Option<ReservationId>,
    /// How long to wait for limits that have wait_max, for example 30s [default: do not wait]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms, conflicts_with = "id")]
    wait: Option<u64>,
}

/// Reserves and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let client = calls::client(settings)?;
    // With `--wait`, the client makes a new id for each attempt.
    let id = match args.wait {
        Some(_) => None,
        None => Some(reservation::id_or_new(&client, args.id).await),
    };
    let labels = args.labels.sort_by_source(&client).await?;
    let request = request(&client, id, args).await?;
    let request = labels.named.iter().fold(request, |request, (name, value)| request.label(name, value));
    let request = labels
        .of_credential
        .iter()
        .fold(request, |request, (name, value)| request.credential_label(name, value));
    let mut reserving = std::pin::pin!(client.reserve(request));
    let answer = match tokio::time::timeout(Duration::from_secs(1), &mut reserving).await {
        Ok(answer) => answer,
        Err(_) => {
            if id.is_none() {
                eprintln!("waiting for capacity");
            }
            reserving.await
        }
    };
    match answer {
        Ok(reservation) => {
            let revision = reservation.revision();
            // The reservation must not be released when this program ends: the user ends it by its id.
            reservation::show_receipt(settings, &client, revision, &reservation.detach()).await
        }
        Err(error) => Err(failure(id, error)),
    }
}

async fn request(client: &Client, id: Option<ReservationId>, args: Args) -> Outcome<Request> {
    let mut request =
        Request::new(args.tenant, args.route).wait(Duration::from_millis(args.wait.unwrap_or(0)));
    if let Some(id) = id {
        request = request.id(id);
    }
    for (unit, amount) in money::resolve_amounts(client, &args.amounts).await?.iter() {
        request = request.amount(unit, amount);
    }
    for (unit, amount) in money::resolve_amounts(client, &args.minimum).await?.iter() {
        request = request.at_least(unit, amount);
    }
    if let Some(user) = args.user {
        request = request.user(user);
    }
    if let Some(model) = args.model {
        request = request.model(model);
    }
    if let Some(region) = args.region {
        request = request.region(region);
    }
    if let Some(key) = args.key {
        request = request.idempotency_key(key);
    }
    if let Some(ms) = args.hold_ttl {
        request = request.hold_ttl(Duration::from_millis(ms));
    }
    Ok(request)
}

/// If the outcome is unknown, the advice names the id. The caller can look up the outcome with this id.
fn failure(id: Option<ReservationId>, error: CallError) -> Failure {
    let last_id = if let CallError::Unknown(unknown) = &error { unknown.id() } else { None };
    let Some(id) = id.or(last_id) else { return calls::failure("reserve", error) };
    let unknown = matches!(error, CallError::Unknown(_));
    let failure = calls::failure(&format!("reserve {id}"), error);
    if unknown {
        failure.advise(format!(
            "Check the reservation with `holdfast get {id}`, or end it with `holdfast release {id}`."
        ))
    } else {
        failure
    }
}
