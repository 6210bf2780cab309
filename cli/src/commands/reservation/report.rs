//! `holdfast report`: books usage that happened without a reservation.

use holdfast_client::CallError;
use holdfast_ledger::command::{Report, Request};
use holdfast_ledger::ids::{
    IdempotencyKey, ModelName, RegionName, ReservationId, RouteName, TenantId, UserId,
};
use holdfast_ledger::unit::Amounts;

use crate::calls::{self, named_actor};
use crate::commands::labels::LabelArgs;
use crate::commands::{money, reservation};
use crate::failure::Outcome;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;

/// Options of `report`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("A label of the request, for example run=r1; may be repeated. Gateways and operators may also give key=NAME and other labels of keys")))]
pub struct Args {
    /// The tenant that pays
    tenant: TenantId,
    /// The tenant's user
    #[arg(long)]
    user: Option<UserId>,
    /// The plan's route, for example chat.generate
    #[arg(long)]
    route: RouteName,
    /// The model of the request
    #[arg(long)]
    model: Option<ModelName>,
    /// The region that served the request
    #[arg(long)]
    region: Option<RegionName>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Usage of a unit, for example tokens=1200; may be repeated. requests is 1 by default
    #[arg(long = "amount", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    amounts: Vec<UnitAmount>,
    /// The tenant's idempotency key: the same report with the same key returns the first report's receipt
    #[arg(long)]
    key: Option<IdempotencyKey>,
    /// The report's id, a ULID; repeat a command with the same id to get the same receipt [default: a new id]
    #[arg(long)]
    id: Option<ReservationId>,
}

/// Reports and shows the receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { tenant, user, route, model, region, labels, amounts, key, id } = args;
    let client = calls::client(settings)?;
    let id = reservation::id_or_new(&client, id).await;
    let amounts = money::resolve_amounts(&client, &amounts).await?;
    let request = Request {
        tenant,
        user,
        route,
        model,
        region,
        other_names: Default::default(),
        labels: labels.sort_by_source(&client).await?,
        amounts,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    let operator = client.as_operator(&named_actor()?);
    let decided = operator.report(&Report { key, ..Report::new(id, request) }).await.map_err(|error| {
        let is_unknown = matches!(error, CallError::Unknown(_));
        let failure = calls::failure(&format!("report {id}"), error);
        if is_unknown {
            failure.advise(format!("Repeat the command with `--id {id}`: the ledger books an id only once."))
        } else {
            failure
        }
    })?;
    reservation::show(settings, &client, &decided).await
}
