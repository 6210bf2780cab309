//! Formats the values in a comparison of two plans for people. Millionths become money such as `2.50 EUR`, and
//! milliseconds become durations such as `90m`.

use holdfast_ledger::plan::Plan;
use holdfast_ledger::unit::Unit;

use super::words::{grouped_wide, with_currency};

/// Keys of a limit that are amounts of its unit.
const AMOUNTS: [&str; 4] = ["amount", "burst", "overdraft_max", "period.carry_over"];

/// The words before the amounts of a price.
const PRICES: [&str; 8] = [
    "input",
    "output",
    "cached",
    "reasoning",
    "cache_write",
    "cache_write_hour",
    "audio_input",
    "audio_output",
];

/// Writes the money and the durations of a value as people write them in a plan. The value of a whole limit, route or record is a
/// list of its keys, such as `amount: 5000000, unit: micros`.
pub fn change_text(path: &str, value: &str, plan: Option<&Plan>) -> String {
    if path.split('.').next() == Some("prices") {
        return price_text(value, plan);
    }
    let parts = value.split(", ").map(|part| match part.split_once(": ") {
        Some((key, value)) => format!("{key}: {}", amount_text(&format!("{path}.{key}"), value, plan)),
        None => amount_text(path, part, plan),
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// Prices with money: `input 2500000, output 10000000` becomes `input 2.50 EUR, output 10 EUR`.
fn price_text(value: &str, plan: Option<&Plan>) -> String {
    let mut is_price = false;
    let words = value.split(' ').map(|word| {
        let digits = word.trim_end_matches([',', ')']);
        let shown = match digits.parse::<u64>() {
            Ok(amount) if is_price => format_money(amount, plan) + &word[digits.len()..],
            _ => word.to_owned(),
        };
        is_price = PRICES.contains(&word.trim_start_matches('('));
        shown
    });
    words.collect::<Vec<_>>().join(" ")
}

fn amount_text(path: &str, value: &str, plan: Option<&Plan>) -> String {
    if let Some(ms) = value.strip_suffix(" ms").and_then(|ms| ms.parse().ok()) {
        return format_duration(ms);
    }
    match value.parse::<u64>() {
        Ok(amount) if is_money(path, plan) => format_money(amount, plan),
        _ => value.to_owned(),
    }
}

/// An exact duration as plans have it: `90m`, `1500ms`.
fn format_duration(ms: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let whole = units.into_iter().find(|(_, factor)| ms > 0 && ms.is_multiple_of(*factor));
    whole.map_or_else(|| format!("{ms}ms"), |(unit, factor)| format!("{}{unit}", ms / factor))
}

/// Whether the document has money at this path: an amount by unit, an override of a limit on money, or an amount of such a limit.
fn is_money(path: &str, plan: Option<&Plan>) -> bool {
    path.ends_with(".micros")
        || plan.iter().flat_map(|plan| &plan.limits).filter(|limit| limit.unit == Unit::Micros).any(|limit| {
            let limit_path = format!("limits.{}", limit.id);
            path.ends_with(&format!(".{limit_path}"))
                || path.strip_prefix(&format!("{limit_path}.")).is_some_and(|key| AMOUNTS.contains(&key))
        })
}

fn format_money(micros: u64, plan: Option<&Plan>) -> String {
    let currency = plan.and_then(|plan| plan.currency.as_deref());
    currency.map_or_else(|| grouped_wide(micros.into()), |currency| with_currency(micros, currency))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_exact_and_can_stand_in_a_plan() {
        for (ms, text) in [
            (0, "0ms"),
            (1_500, "1500ms"),
            (90_000, "90s"),
            (5_400_000, "90m"),
            (93_600_000, "26h"),
            (604_800_000, "7d"),
        ] {
            assert_eq!(format_duration(ms), text);
            assert_eq!(
                change_text("routes.chat", &format!("hold_ttl: {ms} ms"), None),
                format!("hold_ttl: {text}")
            );
        }
    }
}
