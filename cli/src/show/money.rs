//! Amounts in tables. Money is shown in the plan's currency.
//!
//! A parameter named `number` is the protobuf number of a unit (`v1::Unit`).

use holdfast_ledger::plan::Plan;
use holdfast_ledger::unit::Unit;
use holdfast_proto::json::words::{fraction, with_currency};
use holdfast_proto::money::MICROS_IN_ONE;
use holdfast_proto::v1;
use holdfast_proto::words::Word;

use super::unit_name;
use crate::output::{group_digits, grouped_wide};

const MICROS: i32 = v1::Unit::Micros as i32;

/// For money in a currency that is not known.
static UNKNOWN: Money = Money { plan: None };

/// How amounts are shown. Only the active plan knows the currency; without a plan, money is a number of millionths.
#[derive(Debug, Default)]
pub struct Money {
    plan: Option<Plan>,
}

impl Money {
    /// In the currency of this plan.
    pub fn new(plan: Option<Plan>) -> Money {
        Money { plan }
    }

    /// The plan, if it is known.
    pub fn plan(&self) -> Option<&Plan> {
        self.plan.as_ref()
    }

    fn currency(&self, number: i32) -> Option<&str> {
        if number != MICROS {
            return None;
        }
        self.plan.as_ref()?.currency.as_deref()
    }

    /// An amount beside its unit's name: `50 000`, `12.50 EUR`.
    pub fn amount(&self, number: i32, amount: u64) -> String {
        self.currency(number).map_or_else(|| group_digits(amount), |currency| with_currency(amount, currency))
    }

    /// An amount between other words: `50 000 tokens`, `12.50 EUR`.
    pub fn with_unit(&self, number: i32, amount: u64) -> String {
        match self.currency(number) {
            Some(currency) => with_currency(amount, currency),
            None => format!("{} {}", group_digits(amount), unit_name::of(number)),
        }
    }

    /// The name of a unit; for money the currency.
    pub fn unit(&self, number: i32) -> String {
        self.currency(number).map_or_else(|| unit_name::of(number), str::to_owned)
    }

    /// A sum in decimal digits. One with more than 64 bits stays as it is.
    pub fn sum(&self, number: i32, digits: &str) -> String {
        digits.parse::<u64>().map_or_else(|_| digits.to_owned(), |sum| self.amount(number, sum))
    }

    /// As [`Money::sum`], between other words.
    pub fn sum_with_unit(&self, number: i32, digits: &str) -> String {
        digits
            .parse::<u64>()
            .map_or_else(|_| format!("{digits} {}", unit_name::of(number)), |sum| self.with_unit(number, sum))
    }

    /// The format for past amounts of this limit. If the limit no longer counts money in the plan, the amounts may be in the
    /// currency of an earlier plan. A change of currency needs a new limit.
    pub fn for_past_amounts(&self, limit: &str) -> &Money {
        if self.unit_of(limit) == MICROS { self } else { &UNKNOWN }
    }

    /// The format for the amounts of a reservation, which has one leg for each limit. The first leg in money decides.
    pub fn for_legs(&self, legs: &[v1::Leg]) -> &Money {
        legs.iter().find(|leg| leg.unit == MICROS).map_or(self, |leg| self.for_past_amounts(&leg.limit))
    }

    /// A warning about a number of millionths that is worth less than 1 of the currency: its author has probably forgotten the currency.
    pub fn check_missing_currency(&self, typed: u64) -> Option<String> {
        let currency = self.currency(MICROS)?;
        (1..MICROS_IN_ONE).contains(&typed).then(|| {
            let worth = with_currency(typed, currency);
            format!("{typed} is {worth}: money without a currency is in millionths; for {typed} {currency}, write {typed} {currency}")
        })
    }

    /// An amount of a limit, whose unit is in the plan.
    pub fn format_limit_amount(&self, limit: &str, amount: u64) -> String {
        self.amount(self.unit_of(limit), amount)
    }

    /// The number of a limit's unit; 0 if the plan does not have the limit.
    pub fn unit_of(&self, limit: &str) -> i32 {
        let mut limits = self.plan.iter().flat_map(|plan| &plan.limits);
        limits.find(|known| known.id.as_str() == limit).map_or(0, |known| known.unit.number())
    }

    /// The ids of the limits on money.
    pub fn limits(&self) -> impl Iterator<Item = &str> {
        let limits = self.plan.iter().flat_map(|plan| &plan.limits);
        limits.filter(|limit| limit.unit == Unit::Micros).map(|limit| limit.id.as_str())
    }

    /// As `rewrite_text`, for an event about a limit. The event for a newly set amount does not name its unit, so the
    /// unit comes from the limit.
    pub fn rewrite_event_text(&self, limit: &str, text: &str) -> String {
        let set = text.strip_prefix("set to ").and_then(|rest| rest.split_once(','));
        match set.and_then(|(digits, rest)| Some((digits.parse().ok()?, rest))) {
            Some((amount, rest)) => format!("set to {},{rest}", self.format_limit_amount(limit, amount)),
            None => self.for_past_amounts(limit).rewrite_text(text),
        }
    }

    /// A text of the ledger: `5000000 micros granted, by kim: …` becomes `5 EUR granted, by kim: …`.
    pub fn rewrite_text(&self, text: &str) -> String {
        const UNIT: &str = " micros";
        // An operator's reason stays as it is.
        let (mut rest, reason) = text.split_at(text.find(", by ").unwrap_or(text.len()));
        let mut shown = String::new();
        while let Some(at) = rest.find(UNIT) {
            let before = &rest[..at];
            let after = &rest[at + UNIT.len()..];
            let (words, digits) =
                before.split_at(before.trim_end_matches(|c: char| c.is_ascii_digit()).len());
            shown.push_str(words);
            match (digits.parse::<u64>(), self.currency(MICROS)) {
                (Ok(amount), Some(currency)) => shown.push_str(&with_currency(amount, currency)),
                _ => shown.extend([digits, UNIT]),
            }
            rest = after;
        }
        unit_name::rename_in(&(shown + rest + reason))
    }
}

fn sign(number: i128) -> &'static str {
    if number < 0 { "-" } else { "" }
}

/// A sum or a difference: `-1 200`.
pub fn format_signed(number: i128) -> String {
    format!("{}{}", sign(number), grouped_wide(number.unsigned_abs()))
}

/// A sum or a difference of millionths: `-12.50 EUR`. Without a currency: `-12 500 000 micros`.
pub fn signed_money(micros: i128, currency: &str) -> String {
    match currency {
        "" => format!("{} micros", format_signed(micros)),
        _ => format!("{}{} {currency}", sign(micros), fraction(micros.unsigned_abs(), 6)),
    }
}

/// A sum or a difference with its unit: `-12.50 EUR`, or `7 tokens`.
pub fn signed_amount(of: v1::Unit, amount: i128, currency: &str) -> String {
    match of {
        v1::Unit::Micros => signed_money(amount, currency),
        _ => format!("{} {}", format_signed(amount), unit_name::of(of as i32)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::parse;

    fn euros() -> Money {
        let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nlimits:\n  \
                    month: { scope: tenant, unit: micros, period: { limit: 5 EUR, every: month } }\n";
        Money::new(Some(Plan::parse(plan).unwrap()))
    }

    #[test]
    fn money_is_shown_as_money() {
        let money = euros();
        for (micros, text) in [
            (0, "0 EUR"),
            (1, "0.000001 EUR"),
            (500_000, "0.50 EUR"),
            (1_250_000_000, "1 250 EUR"),
            (1_250_125_000, "1 250.125 EUR"),
        ] {
            assert_eq!(money.amount(MICROS, micros), text);
        }
        assert_eq!(money.amount(v1::Unit::Tokens as i32, 5_000), "5 000");
        assert_eq!(money.with_unit(v1::Unit::Tokens as i32, 5_000), "5 000 tokens");
        assert_eq!(
            (money.format_limit_amount("month", 5_000_000), money.format_limit_amount("gone", 5)),
            ("5 EUR".into(), "5".into())
        );
        assert_eq!(Money::default().with_unit(MICROS, 5_000_000), "5 000 000 micros", "no plan is known");
    }

    #[test]
    fn a_small_number_has_probably_lost_its_currency() {
        let doubt = euros().check_missing_currency(150).unwrap();
        assert!(doubt.starts_with("150 is 0.00015 EUR: ") && doubt.ends_with(" write 150 EUR"), "{doubt}");
        assert_eq!([0, 1_000_000].map(|typed| euros().check_missing_currency(typed)), [None, None]);
        assert_eq!(Money::default().check_missing_currency(150), None);
    }

    #[test]
    fn money_of_a_removed_limit_may_have_another_currency() {
        let money = euros();
        assert_eq!(money.for_past_amounts("month").amount(MICROS, 5_000_000), "5 EUR");
        assert_eq!(money.for_past_amounts("month-cny").with_unit(MICROS, 5_000_000), "5 000 000 micros");
        let leg = |unit: Unit, limit: &str| v1::Leg {
            unit: unit.number(),
            limit: limit.into(),
            ..Default::default()
        };
        let legs = [leg(Unit::Requests, "qps"), leg(Unit::Micros, "month-cny")];
        assert_eq!(money.for_legs(&legs).with_unit(MICROS, 5), "5 micros");
        assert_eq!(money.for_legs(&legs[..1]).with_unit(MICROS, 5), "0.000005 EUR", "only the plan tells it");
    }

    #[test]
    fn texts_of_the_ledger_have_money_too() {
        let money = euros();
        for (text, shown) in [
            ("5000000 micros granted, by kim: took 1 micros", "5 EUR granted, by kim: took 1 micros"),
            (
                "gw used 3 requests, 250000 micros; 1 micros are",
                "gw used 3 requests, 0.25 EUR; 0.000001 EUR are",
            ),
            ("no micros", "no micros"),
            ("99999999999999999999 micros", "99999999999999999999 micros"),
            ("", ""),
        ] {
            assert_eq!(money.rewrite_text(text), shown);
            assert_eq!(Money::default().rewrite_text(text), text);
        }
    }

    #[test]
    fn an_amount_can_be_typed_as_it_is_shown() {
        let (money, mut random) = (euros(), rand::rngs::StdRng::seed_from_u64(130));
        for _ in 0..10_000 {
            let amount = random.random::<u64>() >> random.random_range(0..64);
            let typed = parse::amount(&money.amount(MICROS, amount)).unwrap();
            assert_eq!(typed.number(Some("EUR")), Ok(amount));
            assert_eq!(parse::amount(&group_digits(amount)).unwrap().number(None), Ok(amount));
        }
    }
}
