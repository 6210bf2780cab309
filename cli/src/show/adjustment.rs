//! Formats the result of `holdfast adjust`.

use holdfast_proto::v1;
use holdfast_proto::v1::adjustment_kind::Kind;

use super::Money;
use super::subject::keys_text;
use super::words::epoch;
use crate::output::{Rows, group_digits};

/// As text.
pub fn adjustment_text(adjustment: &v1::Adjustment, money: &Money) -> String {
    let request = adjustment.request.clone().unwrap_or_default();
    let v1::LimitSubject { limit, tenant, user, route, model, region, labels } =
        request.subject.unwrap_or_default();
    let whose = keys_text([&tenant, &user, &route, &model, &region], &labels);
    let mut text = format!(
        "adjustment {} of {limit}{}{whose} ({}, epoch {}), booked at revision {}\n\n",
        request.id,
        if whose.is_empty() { "" } else { " for " },
        money.unit(adjustment.unit),
        epoch(adjustment.epoch_start_ms),
        group_digits(adjustment.revision)
    );
    let mut rows = Rows::new(["", "used", "held", "of", "left", "debt"]);
    for (when, standing) in [("before", &adjustment.before), ("after", &adjustment.after)] {
        let standing = (*standing).unwrap_or_default();
        let amount = |amount| money.amount(adjustment.unit, amount);
        let unlimited = || "unlimited".to_owned();
        rows.add([
            when.to_owned(),
            amount(standing.used),
            amount(standing.held),
            standing.limit.map_or_else(unlimited, amount),
            standing.remaining.map_or_else(unlimited, amount),
            amount(standing.debt),
        ]);
    }
    text.push_str(&rows.text());
    let [before, after] =
        [adjustment.before, adjustment.after].map(|standing| standing.unwrap_or_default().lasting);
    if before > 0 || after > 0 {
        let [before, after] = [before, after].map(|amount| money.amount(adjustment.unit, amount));
        text.push_str(&format!("\nLasting credits: {before} before, {after} after.\n"));
    }
    let used = |standing: &Option<v1::Standing>| standing.map_or(0, |standing| standing.used);
    let is_boost = matches!(request.what.and_then(|what| what.kind), Some(Kind::Boost(_)));
    // For a rate, a boost raises the used amount at first. Explain that.
    if is_boost && used(&adjustment.after) > used(&adjustment.before) {
        text.push_str("\nThe added capacity refills at the limit's rate; until then it counts as used.\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boosted_rate_says_that_its_new_room_refills() {
        let boosted = |used_after| {
            let kind = Some(Kind::Boost(v1::Boost { amount: 50, until_ms: 1 }));
            let what = Some(v1::AdjustmentKind { kind });
            let standing = |used| Some(v1::Standing { used, ..Default::default() });
            let subject = Some(v1::LimitSubject {
                limit: "qps".into(),
                tenant: Some("acme".into()),
                user: Some("Zoë M".into()),
                ..Default::default()
            });
            let request = Some(v1::AdjustRequest { what, subject, ..Default::default() });
            let (before, after) = (standing(1), standing(used_after));
            adjustment_text(
                &v1::Adjustment { request, before, after, ..Default::default() },
                &Money::default(),
            )
        };
        assert!(boosted(51).contains("refills"), "{}", boosted(51));
        assert!(boosted(1).contains(" of qps for acme \"Zoë M\" ("), "a typing error shows: {}", boosted(1));
        assert!(!boosted(1).contains("refills"), "a total has it at once: {}", boosted(1));
    }
}
