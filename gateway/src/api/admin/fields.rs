//! Values that several bodies have: names, subjects, amounts and instants.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use holdfast_client::{Amounts, Labels, Unit, v1};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::labels::LineageId;
use holdfast_proto::ledger::plan::{Override, Plan};
use serde::Deserialize;
use serde_json::Value;

use super::problem::Problem;
use crate::answer::shown;

/// The value of each label.
pub(super) type LabelValues = Option<BTreeMap<String, String>>;

pub(super) fn name<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, Problem> {
    text.parse().map_err(|error| format!("{field} {:?} is wrong: {error}", shown(text)).into())
}

pub(super) fn optional_name<T: FromStr<Err: Display>>(
    field: &str,
    text: Option<&str>,
) -> Result<Option<T>, Problem> {
    text.map(|text| name(field, text)).transpose()
}

pub(super) fn labels(values: &LabelValues) -> Result<Labels, Problem> {
    Ok(Labels::new(values.iter().flatten()).map_err(|error| error.to_string())?)
}

pub(super) fn instant_ms(field: &str, text: Option<&str>) -> Result<Option<u64>, Problem> {
    let read = |text: &str| {
        let ms = text.parse::<jiff::Timestamp>().ok().and_then(|at| u64::try_from(at.as_millisecond()).ok());
        ms.ok_or_else(|| {
            format!("{field} is {:?}; must be an instant such as 2026-12-01T00:00:00Z", shown(text))
        })
    };
    Ok(text.map(read).transpose()?)
}

/// A limit with values of its scope.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    limit: String,
    tenant: Option<String>,
    user: Option<String>,
    route: Option<String>,
    model: Option<String>,
    region: Option<String>,
    labels: LabelValues,
}

impl Subject {
    pub(super) fn read(self) -> Result<LineageId, Problem> {
        let Subject { limit, tenant, user, route, model, region, labels: values } = self;
        let wire = v1::LimitSubject {
            limit,
            tenant,
            user,
            route,
            model,
            region,
            labels: encode_labels(&labels(&values)?),
        };
        Ok(LineageId::try_from(&wire).map_err(|error| error.inside("subject"))?)
    }
}

/// A whole number, or text as in a plan. A number with a fraction is refused, since it may have been rounded on its way.
pub(super) fn amount(field: &str, value: &Value, unit: Unit, plan: &Plan) -> Result<u64, Problem> {
    let read = match value {
        Value::String(text) => Plan::parse_amount(text, unit, plan.currency.as_deref()),
        _ => value.as_u64().ok_or_else(|| "must be a whole number, or text such as \"12.50 USD\"".to_owned()),
    };
    read.map_err(|problem| format!("{field}, in {unit}, {}", shown(&problem)).into())
}

/// An object with an amount for some units.
pub(super) fn amounts(
    field: &str,
    values: &BTreeMap<String, Value>,
    plan: &Plan,
) -> Result<Amounts, Problem> {
    values.iter().try_fold(Amounts::NONE, |all, (unit, value)| {
        let unit = name("the unit", unit)?;
        Ok(all.with(unit, amount(field, value, unit, plan)?))
    })
}

pub(super) fn unit_of(limit: &LimitId, plan: &Plan) -> Result<Unit, Problem> {
    Ok(plan.limit(limit).ok_or_else(|| plan.no_limit(limit))?.unit)
}

/// The amount of a limit for a subject, which may be `unlimited`.
pub(super) fn rule(
    limit: &LimitId,
    value: &Value,
    burst: Option<&Value>,
    plan: &Plan,
) -> Result<Override, Problem> {
    let unit = unit_of(limit, plan)?;
    let burst = burst.map(|burst| amount("burst", burst, unit, plan)).transpose()?;
    match (value == "unlimited", burst) {
        (true, None) => Ok(Override::Unlimited),
        (true, Some(_)) => Err("an unlimited amount has no burst; leave it out".into()),
        (false, burst) => Ok(Override::Amount {
            amount: amount(&format!("the amount of {limit}"), value, unit, plan)?,
            burst,
        }),
    }
}
