//! Formats a result of `holdfast top`: the tenants, users or other subjects that have used the most of a limit.

use holdfast_ledger::plan::is_too_early_to_forecast;
use holdfast_ledger::plan::{Level, Limit};
use holdfast_proto::figures::used_up_at_ms;
use holdfast_proto::json;
use holdfast_proto::v1;
use holdfast_proto::words::Word;
use serde_json::Value;

use super::Money;
use super::quota::percent;
use super::subject::{join_with_space, keys_text, labels_text, level_of_limit};
use super::words::{format_duration, instant, name};
use crate::output::{Rows, document};

/// As a JSON document, with the names of the gateway's `GET /api/usage`.
pub fn top_document(limit: &Limit, currency: Option<&str>, top: &v1::ListTopResponse) -> Value {
    let entry_document = |entry: &v1::TopLine| {
        let quota = entry.quota.clone().unwrap_or_default();
        document! {
            ..json::Limit::of(&quota),
            tenant: entry.tenant,
            user: quota.user,
            share: share_ppm(&quota, top) as f64 / 1e6,
            used_up_at: used_up_at_ms(&quota, top.at_ms).map(instant),
        }
    };
    Value::from(document! {
        ..json::Counts::from_iter([("used", &*top.used), ("held", &*top.held)]),
        by: if limit.level() == Level::User { "users" } else { "tenants" },
        limit: limit.id.as_str(),
        unit: limit.unit.as_str(),
        currency,
        at: instant(top.at_ms),
        revision: top.revision,
        generation: top.generation,
        subjects: top.subjects,
        lines: Vec::from_iter(top.lines.iter().map(entry_document)),
    })
}

/// A subject's share of the amount that all subjects have used and hold, in millionths.
fn share_ppm(quota: &v1::QuotaLine, top: &v1::ListTopResponse) -> u64 {
    let sum = |digits: &str| digits.parse::<u128>().unwrap_or_default();
    let all = sum(&top.used).saturating_add(sum(&top.held));
    let own = u128::from(quota.used) + u128::from(quota.held);
    u64::try_from((own * 1_000_000).checked_div(all).unwrap_or_default()).unwrap_or_default()
}

/// As text: the sums, and a row for each subject.
pub fn top_text(limit: &Limit, top: &v1::ListTopResponse, money: &Money) -> String {
    let id = &limit.id;
    if top.lines.is_empty() {
        return format!("nobody uses {id} in its running epoch\n");
    }
    let unit = limit.unit.number();
    let with_unit = |digits: &str| match digits.parse::<u64>() {
        Ok(amount) => money.with_unit(unit, amount),
        Err(_) => format!("{digits} {}", limit.unit),
    };
    let shown = top.lines.len() as u64;
    let first =
        if shown < top.subjects { format!(", the first {shown} of {}", top.subjects) } else { String::new() };
    let text = format!("{id}: {} used, {} held{first}\n\n", with_unit(&top.used), with_unit(&top.held));

    let mut rows =
        Rows::new([&level_of_limit(limit), "used", "held", "share", "of", "left", "used up", "resets"]);
    for entry in &top.lines {
        let quota = entry.quota.clone().unwrap_or_default();
        let amount = |amount| money.amount(unit, amount);
        let unlimited = || "unlimited".to_owned();
        let until = |at_ms: u64| format!("in {}", format_duration(at_ms.saturating_sub(top.at_ms)));
        rows.add([
            subject(limit.scope.level, entry, &quota),
            amount(quota.used),
            amount(quota.held),
            percent(share_ppm(&quota, top)),
            quota.limit.map_or_else(unlimited, amount),
            quota.remaining.map_or_else(unlimited, amount),
            match used_up_at_ms(&quota, top.at_ms) {
                Some(at_ms) if at_ms <= top.at_ms => "now".to_owned(),
                Some(at_ms) => until(at_ms),
                None if has_forecast(&quota, top.at_ms) => "after the reset".to_owned(),
                None => String::new(),
            },
            quota.reset_at_ms.map_or_else(String::new, until),
        ]);
    }
    text + &rows.text()
}

fn has_forecast(quota: &v1::QuotaLine, now_ms: u64) -> bool {
    let (Some(start_ms), Some(reset_ms)) = (quota.epoch_start_ms, quota.reset_at_ms) else { return false };
    quota.remaining.is_some() && !is_too_early_to_forecast(&(start_ms..reset_ms), now_ms)
}

fn subject(level: Level, entry: &v1::TopLine, quota: &v1::QuotaLine) -> String {
    let tenant = name(entry.tenant.as_deref().unwrap_or_default());
    let user = name(quota.user.as_deref().unwrap_or_default());
    let subject = match level {
        Level::Global if quota.labels.is_empty() => "everybody".to_owned(),
        Level::Global => String::new(),
        Level::Tenant => tenant,
        Level::User => format!("{tenant}/{user}"),
    };
    let subject = join_with_space(&subject, &labels_text(&quota.labels));
    match keys_text([&quota.route, &quota.model, &quota.region], &[]) {
        none if none.is_empty() => subject,
        keys => format!("{subject} [{keys}]"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::Plan;

    use super::*;

    #[test]
    fn the_largest_usage_has_its_share_and_its_end() {
        const DAY_MS: u64 = 86_400_000;
        let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nlimits:\n  \
                    month: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: month } }\n";
        let plan = Plan::parse(plan).unwrap();
        let limit = plan.limits.first().unwrap().clone();
        let entry = |tenant: &str, euros: u64, of: Option<u64>| v1::TopLine {
            tenant: Some(tenant.into()),
            quota: Some(v1::QuotaLine {
                unit: limit.unit.number(),
                used: euros * 1_000_000,
                limit: of.map(|of| of * 1_000_000),
                remaining: of.map(|of| (of - euros) * 1_000_000),
                epoch_start_ms: Some(0),
                reset_at_ms: Some(31 * DAY_MS),
                ..Default::default()
            }),
        };
        let top = v1::ListTopResponse {
            at_ms: 10 * DAY_MS,
            lines: vec![entry("acme", 80, Some(100)), entry("\u{e9} b", 20, Some(100)), entry("c", 1, None)],
            subjects: 4,
            used: "102000000".into(),
            held: "0".into(),
            ..Default::default()
        };
        let text = top_text(&limit, &top, &Money::new(Some(plan)));
        assert_eq!(
            text,
            "month: 102 EUR used, 0 EUR held, the first 3 of 4\n\n\
             TENANT  USED    HELD   SHARE   OF         LEFT       USED UP          RESETS\n\
             acme    80 EUR  0 EUR  78.4 %    100 EUR     20 EUR  in 2 d 12 h      in 21 d\n\
             \"\u{e9} b\"   20 EUR  0 EUR  19.6 %    100 EUR     80 EUR  after the reset  in 21 d\n\
             c        1 EUR  0 EUR  0.9 %   unlimited  unlimited                   in 21 d\n"
        );
        let document = top_document(&limit, Some("EUR"), &top);
        assert_eq!((&document["unit"], &document["used"]), (&"micros".into(), &102_000_000.into()));
        let first = &document["lines"][0];
        assert_eq!((&first["tenant"], &first["used"]), (&"acme".into(), &80_000_000.into()));
        assert_eq!(first["used_up_at"], "1970-01-13T12:00:00Z");
    }
}
