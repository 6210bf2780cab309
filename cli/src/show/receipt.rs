//! Formats a receipt, with its legs.

use holdfast_ledger::Plan;
use holdfast_proto::v1;
use holdfast_proto::words::Word;

use super::Money;
use super::subject::{labels_text, level_of_limit};
use super::words::{epoch, instant, level, reason, state, tier, undecided};
use crate::output::Rows;

fn shadow_text(decision: &v1::ShadowDecision) -> String {
    use v1::shadow_decision::Decision;
    match &decision.decision {
        Some(Decision::Admitted(found)) => format!("would be admitted, {}", tier(*found)),
        Some(Decision::Rejected(rejection)) => {
            format!("would be refused: {} by {}", reason(rejection.reason), rejection.limit)
        }
        Some(Decision::Undecided(why)) => format!("not decided: {}", undecided(*why)),
        None => String::new(),
    }
}

/// The units of a receipt's amounts.
pub fn receipt_units(receipt: &v1::Receipt) -> impl Iterator<Item = i32> {
    let amounts = [&receipt.reserved, &receipt.actual, &receipt.debt].into_iter().flatten();
    amounts.flat_map(|amounts| &amounts.amounts).map(|part| part.unit)
}

/// As text.
pub fn receipt_text(receipt: &v1::Receipt, money: &Money) -> String {
    let plan = money.plan();
    let money = money.for_legs(&receipt.legs);
    let mut rows = Rows::new(["reservation", &receipt.id]);
    let mut row = |name: &str, value: String| rows.add_fact(name, value);

    // The decision, and the request that it is about.
    row("state", state(receipt.state).to_owned());
    row("tier", tier(receipt.tier).to_owned());
    if let Some(decision) = &receipt.shadow {
        row("shadow lane", shadow_text(decision));
    }
    row("tenant", receipt.tenant.clone());
    if let Some(user) = &receipt.user {
        row("user", user.clone());
    }
    if !receipt.labels.is_empty() {
        row("labels", labels_text(&receipt.labels));
    }
    row("route", receipt.route.clone());
    row("generation", receipt.generation.to_string());
    row("reserved", amounts_text(receipt.reserved.as_ref(), money));
    let extras = receipt.extras.clone().unwrap_or_default();
    if extras.asked.is_some() {
        row("asked", amounts_text(extras.asked.as_ref(), money));
    }
    if let Some(key) = &extras.idempotency_key {
        row("idempotency key", key.clone());
    }

    // The times.
    row("reserved at", instant(receipt.reserved_at_ms));
    if let Some(operation) = &receipt.operation {
        row("operation", operation.clone());
    }
    if let Some(at_ms) = receipt.started_at_ms {
        row("started at", instant(at_ms));
    }
    match receipt.ended_at_ms {
        Some(at_ms) => row("ended at", instant(at_ms)),
        // Only a reservation that was not started expires. A started one stays held until its usage is reported.
        None if receipt.started_at_ms.is_some() => row("usage due", instant(receipt.expires_at_ms)),
        None => row("expires at", instant(receipt.expires_at_ms)),
    }

    // The usage, with its corrections, debts and disputes.
    if receipt.actual.is_some() {
        let name = if extras.estimated { "estimated" } else { "actual" };
        row(name, amounts_text(receipt.actual.as_ref(), money));
    }
    if let Some(operator) = &extras.resolved_by {
        row("resolved by", operator.clone());
    }
    if let Some(correction) = &extras.correction {
        row("corrected to", amounts_text(correction.actual.as_ref(), money));
        row("corrected at", instant(correction.at_ms));
    }
    if receipt.debt.as_ref().is_some_and(|debt| !debt.amounts.is_empty()) {
        row("debt", amounts_text(receipt.debt.as_ref(), money));
    }
    let widest = if receipt.labels.is_empty() { "global" } else { "global and group" };
    for (limits, disputed) in [(widest, &extras.disputed_global), ("tenant", &extras.disputed_tenant)] {
        if disputed.is_some() {
            row("disputed", format!("{} on {limits} limits", amounts_text(disputed.as_ref(), money)));
        }
    }

    for (applies, note) in [
        (extras.by_gateway, "a gateway measures its usage; its caller cannot change it"),
        (extras.reported, "a report of usage; it held nothing"),
        (extras.slots_returned, "its slots have returned, since its usage was unknown for too long"),
        (extras.settled_as_held, "settled as held, since its usage was unknown for too long"),
    ] {
        if applies {
            row("note", note.to_owned());
        }
    }

    let mut text = rows.text();
    if !receipt.legs.is_empty() {
        text.push('\n');
        text.push_str(&legs_text(receipt, plan, money));
    }
    text
}

/// The level of a leg for people. On the wire, a group of tenants has the global level, and a key or an agent's run has
/// the user level. So for a receipt with labels, the exact level is known only from the plan.
fn level_of_leg(leg: &v1::Leg, receipt: &v1::Receipt, plan: Option<&Plan>) -> String {
    let limit = plan.and_then(|plan| plan.limit(&leg.limit.parse().ok()?));
    match (limit, leg.level()) {
        _ if receipt.labels.is_empty() => level(leg.level),
        (Some(limit), _) if limit.level().number() == leg.level => level_of_limit(limit),
        (_, v1::Level::Global) => "global or group".to_owned(),
        (_, v1::Level::User) => "below tenant".to_owned(),
        _ => level(leg.level),
    }
}

fn legs_text(receipt: &v1::Receipt, plan: Option<&Plan>, money: &Money) -> String {
    let mut rows = Rows::new(["limit", "level", "unit", "reserved", "epoch", "resets"]);
    for leg in &receipt.legs {
        rows.add([
            leg.limit.clone(),
            level_of_leg(leg, receipt, plan),
            money.unit(leg.unit),
            money.amount(leg.unit, leg.amount),
            epoch(leg.epoch_start_ms),
            leg.epoch_end_ms.map(instant).unwrap_or_default(),
        ]);
    }
    rows.text()
}

/// Amounts for people.
pub fn amounts_text(amounts: Option<&v1::Amounts>, money: &Money) -> String {
    let parts: Vec<String> = amounts
        .into_iter()
        .flat_map(|amounts| &amounts.amounts)
        .map(|part| money.with_unit(part.unit, part.amount))
        .collect();
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_amounts_are_named_for_what_they_are() {
        let leg = v1::Leg { limit: "month".into(), amount: 1_200, ..Default::default() };
        let reserved = v1::Receipt { expires_at_ms: 60_000, legs: vec![leg], ..Default::default() };
        let started = v1::Receipt { started_at_ms: Some(1_000), ..reserved.clone() };
        let settled = v1::Receipt { ended_at_ms: Some(2_000), ..started.clone() };
        for (receipt, line) in [
            (&reserved, "expires at   1970-01-01T00:01:00Z"),
            (&started, "usage due    1970-01-01T00:01:00Z"),
            (&settled, "ended at     1970-01-01T00:00:02Z"),
        ] {
            let text = receipt_text(receipt, &Money::default());
            assert!(text.lines().any(|found| found == line), "{line}: {text}");
            assert!(
                text.contains("RESERVED") && !text.contains("HELD"),
                "an ended one holds nothing: {text}"
            );
        }
    }
}
