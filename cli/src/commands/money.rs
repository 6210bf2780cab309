//! Parses and formats money. Both need the currency of the active plan. The plan is read only if an amount is money.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::plan::Plan;
use holdfast_ledger::unit::{Amounts, Unit};
use holdfast_proto::money::short_decimal;
use holdfast_proto::v1;

use crate::calls::{self, read_active_plan};
use crate::commands::labels::if_there;
use crate::failure::{Failure, Outcome};
use crate::parse::{self, Amount, UnitAmount};
use crate::settings::Settings;
use crate::show::{Money, unit_name};
use holdfast_proto::words::Word;

/// How long to wait for the leader when a table needs the currency. After this time, any member may answer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Converts amounts from the command line to numbers, by unit.
pub async fn resolve_amounts(client: &Client, parts: &[UnitAmount]) -> Outcome<Amounts> {
    let plan = read_plan_if_needed(client, parts.iter().map(|part| &part.amount)).await?;
    let currency = plan.as_ref().and_then(|plan| plan.currency.as_deref());
    if !unit_name::is_known() && parts.iter().any(|part| part.unit_name.is_some()) {
        let name = if_there(client.unit_name().await)
            .map_err(|error| calls::failure("reading the plan's unit", error))?;
        unit_name::remember(name.flatten());
    }
    parse::amounts(parts, currency).map_err(Failure::usage)
}

/// The active plan if one of the amounts is money, names its unit, or may lack its currency.
pub async fn read_plan_if_needed<'a>(
    client: &Client,
    mut typed: impl Iterator<Item = &'a Amount> + Clone,
) -> Outcome<Option<Plan>> {
    if typed.clone().any(|amount| !matches!(amount, Amount::Number(_))) {
        read_active_plan(client).await.map(Some)
    } else if typed.any(is_below_cent) {
        // Not every role may read the plan.
        Ok(read_active_plan(client).await.ok())
    } else {
        Ok(None)
    }
}

/// Converts an amount from the command line to a number in the limit's unit. `plan` comes from `read_plan_if_needed`.
pub fn resolve_limit_amount(typed: &Amount, limit: &LimitId, plan: Option<&Plan>) -> Outcome<u64> {
    if let (Amount::Money(text), Some(known)) = (typed, plan.and_then(|plan| plan.limit(limit)))
        && known.unit != Unit::Micros
    {
        return Err(Failure::usage(format!("limit {limit} counts {}, but {text:?} is money", known.unit)));
    }
    if let (Amount::Counted(number, name), Some(known)) = (typed, plan.and_then(|plan| plan.limit(limit)))
        && known.unit != Unit::Micros
    {
        let unit = unit_name::of(known.unit.number());
        if *name != unit {
            return Err(Failure::usage(format!("limit {limit} counts {unit}, and not {name}")));
        }
        return Ok(*number);
    }
    let currency = plan.and_then(|plan| plan.currency.as_deref());
    let number = typed.number(currency).map_err(Failure::usage)?;
    let counts_money =
        plan.and_then(|plan| plan.limit(limit)).is_some_and(|known| known.unit == Unit::Micros);
    if let Some(currency) = currency
        && counts_money
        && is_below_cent(typed)
    {
        let worth = short_decimal(number);
        return Err(Failure::usage(format!("limit {limit} counts money, but {number} has no currency")).advise(format!(
            "Nothing was changed. Write \"{number} {currency}\", or \"{worth} {currency}\" if you mean millionths."
        )));
    }
    Ok(number)
}

fn is_below_cent(typed: &Amount) -> bool {
    matches!(typed, Amount::Number(number) if holdfast_proto::money::is_below_cent(*number))
}

/// The money format for a result with amounts of these units.
pub async fn load_format(
    settings: &Settings,
    client: &Client,
    units: impl IntoIterator<Item = i32>,
) -> Money {
    let has_money = units.into_iter().any(|unit| unit == v1::Unit::Micros as i32);
    load_table_format(settings, client, has_money).await
}

/// As `load_format`, for one page of a result. `known` is the format of the previous page: the plan is read at the
/// first page with money.
pub async fn load_page_format(
    settings: &Settings,
    client: &Client,
    known: Money,
    units: impl IntoIterator<Item = i32>,
) -> Money {
    if known.plan().is_some() { known } else { load_format(settings, client, units).await }
}

/// The money format for a result that is shown as a table. JSON has numbers only.
pub async fn load_table_format(settings: &Settings, client: &Client, has_money: bool) -> Money {
    load_unit_name(settings, client).await;
    if !has_money || settings.output.is_json() {
        Money::default()
    } else {
        load_currency_format(settings, client).await
    }
}

/// Learns the plan's name for tokens, if the result is a table. Without an answer, the table says `tokens`.
pub async fn load_unit_name(settings: &Settings, client: &Client) {
    if !settings.output.is_json() && !unit_name::is_known() {
        let any_member = client.with_stale_reads().with_deadline(settings.deadline.min(LEADER_TIMEOUT));
        unit_name::remember(any_member.unit_name().await.unwrap_or_default());
    }
}

/// The money format with the currency of the active plan, even if the output is JSON.
pub async fn load_currency_format(settings: &Settings, client: &Client) -> Money {
    let asks_leader = client.with_deadline(settings.deadline.min(LEADER_TIMEOUT));
    let plan = match read_active_plan(&asks_leader).await {
        Ok(plan) => Some(plan),
        // Without the plan, the result still has its amounts in millionths.
        Err(_) => read_active_plan(&client.with_stale_reads()).await.ok(),
    };
    Money::new(plan)
}

/// Warns on standard error about amounts of a money limit where the user probably forgot the currency. `money` comes
/// from `load_table_format`.
pub fn warn_of_missing_currency<'a>(money: &Money, limit: &LimitId, typed: impl Iterator<Item = &'a Amount>) {
    for warning in list_currency_warnings(money, limit, typed) {
        eprintln!("note: {warning}");
    }
}

/// The warnings that `warn_of_missing_currency` prints.
pub fn list_currency_warnings<'a>(
    money: &Money,
    limit: &LimitId,
    typed: impl Iterator<Item = &'a Amount>,
) -> Vec<String> {
    let is_money = money.limits().any(|money_limit| money_limit == limit.as_str());
    let warning_for = |amount: &Amount| match amount {
        Amount::Number(number) if is_money => money.check_missing_currency(*number),
        _ => None,
    };
    typed.filter_map(warning_for).collect()
}
