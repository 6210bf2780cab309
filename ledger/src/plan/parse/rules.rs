//! The rule of a limit: bucket, period or concurrency.

use std::sync::Arc;

use super::ZoneData;
use super::reader::{Fields, PlanNode, Problems, shorten};
use super::scalars::{
    Quantity, parse_duration_ms, read_amount, read_bool, read_duration_ms, read_integer, read_quantity,
    read_word,
};
use crate::exact::Exact;
use crate::limits::DURATION_MS_MAX;
use crate::plan::{Calendar, Period, Rule, Shape};
use crate::rules::{ANCHORS, Need};
use crate::unit::Unit;

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const ZONE_BYTES_MAX: usize = 64;

/// Reads exactly one of `bucket`, `period` and `concurrency`, which must fit the unit.
pub(super) fn read_rule(
    fields: &Fields<'_>,
    problems: &mut Problems,
    unit: Option<Unit>,
    currency: Option<&str>,
    zones: &ZoneData<'_>,
) -> Option<(Shape, Rule)> {
    let kinds = ["bucket", "period", "concurrency"].map(|key| fields.get(key).map(|node| (key, node)));
    let mut kinds = kinds.into_iter().flatten();
    let Some((kind, node)) = kinds.next() else {
        if fields.whole.is_map() {
            fields.whole.complain(problems, "needs one of \"bucket\", \"period\", \"concurrency\"");
        }
        return None;
    };
    for (other, node) in kinds {
        node.complain(
            problems,
            format!("cannot be combined with {kind:?} in one limit; define {other} as a second limit"),
        );
    }
    check_kind_fits_unit(node, problems, kind, unit);
    // With an unknown unit, the amounts are read as plain numbers, so that their errors are reported, too.
    let unit = unit.unwrap_or(Unit::Requests);
    match kind {
        "bucket" => read_bucket(node, problems, unit, currency),
        "period" => read_period(node, problems, unit, currency, zones),
        _ => read_concurrency(node, problems),
    }
}

/// Slots need the kind `concurrency`, and no other unit may have it.
fn check_kind_fits_unit(node: &PlanNode<'_>, problems: &mut Problems, kind: &str, unit: Option<Unit>) {
    match (unit, kind) {
        (Some(Unit::Slots), "bucket" | "period") => {
            node.complain(
                problems,
                "cannot count slots, which are held and never spent; they need \"concurrency\"",
            );
        }
        (Some(unit), "concurrency") if unit != Unit::Slots => {
            node.complain(
                problems,
                format!("cannot count {unit}; what is held at the same time has the unit slots"),
            );
        }
        _ => {}
    }
}

/// Joins shape and amount to a rule, if they fit together.
fn finish_rule(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    shape: Shape,
    quantity: Quantity,
    burst: Option<u64>,
) -> Option<(Shape, Rule)> {
    let rule = match quantity {
        Quantity::Unlimited if burst.is_some() => {
            node.complain(problems, "is unlimited and has a burst; leave out the burst");
            return None;
        }
        Quantity::Unlimited => shape.unlimited(),
        Quantity::Amount(amount) => {
            if let Err(problem) = check_rule_amounts(&shape, amount, burst) {
                node.complain(problems, problem);
                return None;
            }
            shape.with_amount(amount, burst)
        }
    };
    Some((shape, rule))
}

/// Whether a limit of this shape can have these amounts.
pub(super) fn check_rule_amounts(shape: &Shape, amount: u64, burst: Option<u64>) -> Result<(), String> {
    match (shape, burst) {
        (Shape::Bucket { .. }, Some(0)) if amount > 0 => {
            Err("has burst 0, so it never admits anything".to_owned())
        }
        (Shape::Bucket { .. }, Some(burst)) if amount == 0 && burst > 0 => {
            Err(format!("has amount 0 and burst {burst}; leave out the burst, or set an amount"))
        }
        (Shape::Period { carry_over, .. }, _) if amount.checked_add(*carry_over).is_none() => Err(format!(
            "is {amount} with a carry_over of {carry_over}; together at most {} are possible",
            u64::MAX
        )),
        _ => Ok(()),
    }
}

fn read_bucket(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    unit: Unit,
    currency: Option<&str>,
) -> Option<(Shape, Rule)> {
    let fields = node.fields(problems, &["amount", "per", "burst"]);
    let amount =
        fields.require(problems, "amount").and_then(|node| read_quantity(node, problems, unit, currency));
    let per_ms = match fields.get("per") {
        Some(node) => read_duration_ms(node, problems, 1, DURATION_MS_MAX),
        None => Some(1_000),
    };
    let burst = match fields.get("burst") {
        Some(node) => Some(read_amount(node, problems, unit, currency)?),
        None => None,
    };
    finish_rule(node, problems, Shape::Bucket { per_ms: per_ms? }, amount?, burst)
}

fn read_concurrency(node: &PlanNode<'_>, problems: &mut Problems) -> Option<(Shape, Rule)> {
    let quantity = if node.is_map() {
        let fields = node.fields(problems, &["limit"]);
        fields.require(problems, "limit").and_then(|node| read_quantity(node, problems, Unit::Slots, None))
    } else {
        read_quantity(node, problems, Unit::Slots, None)
    };
    finish_rule(node, problems, Shape::Concurrency, quantity?, None)
}

fn read_period(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    unit: Unit,
    currency: Option<&str>,
    zones: &ZoneData<'_>,
) -> Option<(Shape, Rule)> {
    let fields = node.fields(problems, &["limit", "every", "starts_on", "zone", "carry_over", "carry_debt"]);
    let limit =
        fields.require(problems, "limit").and_then(|node| read_quantity(node, problems, unit, currency));
    let period = fields
        .require(problems, "every")
        .and_then(|node| read_every(node, fields.get("starts_on"), problems));
    let zone = match fields.get("zone") {
        Some(node) => read_zone(node, problems, period, zones),
        None => Some("UTC".to_owned()),
    };
    let carry_over = match fields.get("carry_over") {
        Some(node) => read_amount(node, problems, unit, currency),
        None => Some(0),
    };
    let carry_debt = match fields.get("carry_debt") {
        Some(node) => read_bool(node, problems),
        None => Some(true),
    };
    if period == Some(Period::Lifetime) {
        for key in ["carry_over", "carry_debt"] {
            if let Some(node) = fields.get(key) {
                node.complain(problems, "does not apply to a lifetime, which has no next period");
            }
        }
    }
    let calendar = Arc::new(Calendar { period: period?, zone: zone? });
    let shape = Shape::Period { calendar, carry_over: carry_over?, carry_debt: carry_debt? };
    finish_rule(node, problems, shape, limit?, None)
}

/// Reads `hour`, `day`, `week`, `month`, `year`, `lifetime`, days such as `30d`, or whole seconds such as `90s`.
fn read_every(
    node: &PlanNode<'_>,
    starts_on: Option<&PlanNode<'_>>,
    problems: &mut Problems,
) -> Option<Period> {
    let (text, _) = node.scalar(problems, "a period such as month, day, 30d or 60s")?;
    if let Some(start) = starts_on
        .filter(|start| start.scalar(&mut Problems::default(), "").is_some_and(|(text, _)| text == "anchor"))
    {
        problems.needs.add(Need { rules_version: ANCHORS, what: "starts_on: anchor".into() });
        let months = match text {
            "month" => 1,
            "year" => 12,
            _ => {
                start.complain(problems, "is anchor, which needs every: month or every: year");
                return None;
            }
        };
        return Some(Period::Anchored { months, anchor_ms: 0 });
    }
    let period = match text {
        "hour" => Period::Hour,
        "day" => Period::Day,
        "week" => Period::Week(read_start(starts_on, problems, "a weekday", &WEEKDAYS, 7)?),
        "month" => Period::Month(read_start(starts_on, problems, "a day of the month", &[], 28)?),
        "year" => Period::Year(read_start(starts_on, problems, "a month", &MONTHS, 12)?),
        "lifetime" => Period::Lifetime,
        _ => match parse_length(text) {
            Ok(period) => period,
            Err(problem) => {
                let words = ["hour", "day", "week", "month", "year", "lifetime"];
                let hint = problems.hint(text, words);
                node.complain(problems, format!("is {:?}; {problem}{hint}", shorten(text)));
                return None;
            }
        },
    };
    if let Some(node) = starts_on
        && !matches!(period, Period::Week(_) | Period::Month(_) | Period::Year(_))
    {
        node.complain(problems, "applies only to a week, a month or a year");
    }
    Some(period)
}

fn parse_length(text: &str) -> Result<Period, String> {
    let general =
        "a period is hour, day, week, month, year, lifetime, days such as 30d, or seconds such as 60s";
    let duration_ms = parse_duration_ms(text).map_err(|_| general.to_owned())?;
    if !text.ends_with(|c: char| c.is_ascii_alphabetic()) {
        return Err(general.to_owned());
    }
    if let Some(days) = text.strip_suffix('d') {
        let days = days.trim().parse::<u16>().ok().filter(|days| (1..=366).contains(days));
        return days
            .map(Period::Days)
            .ok_or_else(|| "at most 366 days are possible, and at least 1".to_owned());
    }
    let seconds = u32::try_from(duration_ms / 1_000).ok().filter(|_| duration_ms <= DURATION_MS_MAX);
    match seconds {
        Some(seconds) if seconds > 0 && duration_ms % 1_000 == 0 => Ok(Period::Seconds(seconds)),
        _ => Err("a period is a whole number of seconds, at least 1, at most 366 days".to_owned()),
    }
}

/// Reads the start of a week, month or year: a word, or its number from 1.
fn read_start(
    node: Option<&PlanNode<'_>>,
    problems: &mut Problems,
    what: &str,
    words: &[&'static str],
    most: u64,
) -> Option<u8> {
    let Some(node) = node else { return Some(1) };
    let (text, _) = node.scalar(problems, what)?;
    let number = if !words.is_empty() && text.starts_with(|c: char| c.is_ascii_alphabetic()) {
        let word = read_word(node, problems, words)?;
        words.iter().position(|known| *known == word).map(|at| (at as u64).plus(1))
    } else {
        read_integer(node, problems, 1, most)
    };
    number.and_then(|number| u8::try_from(number).ok())
}

/// Reads a time zone. Checks its syntax, and whether it exists if the caller has time zone data.
fn read_zone(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    period: Option<Period>,
    zones: &ZoneData<'_>,
) -> Option<String> {
    let (text, _) = node.scalar(problems, "a time zone such as UTC or Asia/Shanghai")?;
    let allowed = |c: char| c.is_ascii_alphanumeric() || "_+-/".contains(c);
    let well_formed = text.len() <= ZONE_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(allowed)
        && text.split('/').all(|part| !part.is_empty());
    if !well_formed {
        node.complain(
            problems,
            format!("is {:?}; a time zone is written like UTC or Asia/Shanghai", shorten(text)),
        );
        return None;
    }
    if period.is_some_and(Period::is_anchored) {
        node.complain(problems, "does not apply with starts_on: anchor, whose periods are in UTC");
        return None;
    }
    if period.is_some_and(|period| !period.wants_bounds()) {
        node.complain(problems, "does not apply to a lifetime or to a period in seconds");
        return None;
    }
    if !zones(text) {
        node.complain(problems, format!("is {text:?}; the time zone data does not have it"));
        return None;
    }
    Some(text.to_owned())
}
