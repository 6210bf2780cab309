//! Formats the result of `holdfast quota`: how much of each limit is used, and how much is left.

use holdfast_proto::figures::{Blockage, refilling};
use holdfast_proto::v1;

use super::Money;
use super::subject::{join_with_space, keys_text, labels_text, level_of_balance};
use super::words::{instant, name, one_line, tier};
use crate::output::Rows;

/// As text: one row per limit, then the boosts that run and what is frozen.
pub fn quota_text(quota: &v1::GetQuotaResponse, money: &Money) -> String {
    let mut text =
        if quota.lines.is_empty() { "no limit applies\n".to_owned() } else { balances_text(quota, money) };
    if quota.lines.iter().any(|balance| !balance.boosts.is_empty()) {
        text += &format!("\n{}", boosts_text(&quota.lines, money));
    }
    if !quota.freezes.is_empty() {
        text += &format!("\n{}", freezes_text(&quota.freezes, money));
    }
    if let Some(tier) = &quota.plan_tier {
        text += &format!("\nThe tenant is in the plan's tier {tier}.\n");
    }
    text
}

fn balances_text(quota: &v1::GetQuotaResponse, money: &Money) -> String {
    let mut rows = Rows::new([
        "limit", "level", "unit", "used", "held", "of", "left", "ratio", "tier", "resets", "gen", "note",
    ]);
    for balance in &quota.lines {
        let amount = |amount| money.amount(balance.unit, amount);
        let is_refilling = refilling(balance).is_some_and(|missing| missing > 0);
        let unlimited = || "unlimited".to_owned();
        rows.add([
            limit_name(balance),
            level_of_balance(balance),
            money.unit(balance.unit),
            if is_refilling { "-".to_owned() } else { amount(balance.used) },
            amount(balance.held),
            balance.limit.map_or_else(unlimited, amount),
            balance.remaining.map_or_else(unlimited, amount),
            if is_refilling { "-".to_owned() } else { percent(balance.ratio_ppm) },
            tier(balance.tier).to_owned(),
            balance.reset_at_ms.map_or_else(String::new, instant),
            balance.generation.to_string(),
            note(balance, money),
        ]);
    }
    rows.text()
}

/// Lists the boosts, with the ids that `holdfast adjust --end-boost` takes.
fn boosts_text(balances: &[v1::QuotaLine], money: &Money) -> String {
    let mut rows = Rows::new(["boost", "limit", "more", "until"]);
    for balance in balances {
        for boost in &balance.boosts {
            let more = money.amount(balance.unit, boost.amount);
            rows.add([boost.id.clone(), limit_name(balance), more, instant(boost.until_ms)]);
        }
    }
    rows.text()
}

fn freezes_text(freezes: &[v1::FreezeInForce], money: &Money) -> String {
    let mut rows = Rows::new(["frozen", "on route", "since", "by", "why"]);
    for freeze in freezes {
        let scope = freeze.scope.clone().unwrap_or_default();
        let is_close = scope.kind() == v1::FreezeKind::Close;
        let v1::FreezeScope { tenant, user, route, model, region, labels, .. } = scope;
        let who = [Some(tenant), user].into_iter().flatten().map(|part| name(&part)).collect::<Vec<_>>();
        let on = [Some(route), model, region].into_iter().flatten().map(|part| name(&part));
        let mut why = match (&freeze.limit, freeze.reason.is_empty()) {
            (Some(limit), true) => format!("a settlement exceeded what the plan allows on {limit}"),
            (None, true) => "a settlement exceeded what the plan allows".to_owned(),
            (_, false) if is_close => format!("the tenant is closed: {}", one_line(&freeze.reason)),
            (_, false) => one_line(&freeze.reason),
        };
        if let Some(reservation) = freeze.reservation.as_ref()
            && freeze.used > 0
        {
            why += &format!(": {reservation} used {}", money.with_unit(freeze.unit, freeze.used));
        }
        rows.add([
            join_with_space(&who.join("/"), &labels_text(&labels)),
            on.collect::<Vec<_>>().join(" "),
            instant(freeze.at_ms),
            freeze.actor.clone().unwrap_or_else(|| "the ledger".to_owned()),
            why,
        ]);
    }
    rows.text()
}

/// Millionths as a percentage.
pub fn percent(ppm: u64) -> String {
    format!("{}.{} %", ppm / 10_000, ppm % 10_000 / 1_000)
}

fn limit_name(balance: &v1::QuotaLine) -> String {
    format!("{}{}", balance.limit_id, keys(balance))
}

/// The route, model, region and labels that a limit is keyed by, in brackets.
fn keys(balance: &v1::QuotaLine) -> String {
    let keys = keys_text([&balance.route, &balance.model, &balance.region], &balance.labels);
    if keys.is_empty() { keys } else { format!(" [{keys}]") }
}

fn note(balance: &v1::QuotaLine, money: &Money) -> String {
    let mut notes = Vec::new();
    if balance.shadow {
        notes.push("shadow".to_owned());
    }
    // Freezes have their own table, since they belong to no limit.
    if let Some(blockage @ (Blockage::Spent | Blockage::Held)) = Blockage::find(balance) {
        notes.push(format!("refuses: {}", blockage.as_str()));
    }
    if balance.suspended {
        notes.push("suspended".to_owned());
    }
    if let Some(missing) = refilling(balance).filter(|missing| *missing > 0) {
        notes.push(format!("{} to refill", money.amount(balance.unit, missing)));
    }
    if balance.lasting > 0 {
        notes.push(format!("{} lasting", money.amount(balance.unit, balance.lasting)));
    }
    if balance.debt > 0 {
        notes.push(format!("debt {}", money.amount(balance.unit, balance.debt)));
    }
    if balance.disputed > 0 {
        notes.push(format!("disputed {}", money.amount(balance.unit, balance.disputed)));
    }
    notes.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boosts_have_their_ids_and_freezes_their_operator() {
        let boost =
            v1::RunningBoost { id: "01M8Q9Q53R2JJWPWFWMCK9B8MR".into(), amount: 500, until_ms: 60_000 };
        let balance = v1::QuotaLine {
            limit_id: "month".into(),
            frozen: true,
            boosts: vec![boost],
            ..Default::default()
        };
        let scope = v1::FreezeScope { tenant: "acme".into(), route: "chat".into(), ..Default::default() };
        let freeze = v1::FreezeInForce {
            scope: Some(scope),
            actor: Some("kim".into()),
            reason: "abuse".into(),
            ..Default::default()
        };
        let quota =
            v1::GetQuotaResponse { lines: vec![balance], freezes: vec![freeze], ..Default::default() };
        let text = quota_text(&quota, &Money::default());
        assert!(text.contains("\n01M8Q9Q53R2JJWPWFWMCK9B8MR  month   500  1970-01-01T00:01:00Z\n"), "{text}");
        assert!(text.contains("\nacme    chat      1970-01-01T00:00:00Z  kim  abuse\n"), "{text}");
        assert_eq!(text.matches("frozen").count(), 0, "no limit is to blame: {text}");
    }
}
