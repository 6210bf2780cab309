//! Parses the fields that several request bodies of the admin API share: names, subjects, amounts and points in time.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;
use std::str::FromStr;

use holdfast_client::{Amounts, Labels, Unit, v1};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::labels::LineageId;
use holdfast_proto::ledger::plan::{Override, Plan};
use holdfast_proto::times;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::problem::Problem;
use crate::answer::format_for_message;

/// The value of each label.
pub(super) type LabelValues = Option<BTreeMap<String, Name>>;

/// The name of a tenant, a limit or anything else. The handler checks its syntax
#[derive(Deserialize, JsonSchema)]
pub(super) struct Name(#[schemars(length(min = 1, max = 256))] pub(super) String);

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// A whole number in the limit's unit, where money is in millionths. Or text as in a plan: `12.50 USD`, `unlimited`
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("type" = ["integer", "string"], "minimum" = 0))]
pub(super) struct Quantity(pub(super) Value);

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("enum" = ["caller", "member", "lead", "gateway", "observer", "operator", "admin"]))]
pub(super) struct RoleName(pub(super) String);

/// A quantity for each unit, or for each limit
#[derive(Default, Deserialize, JsonSchema)]
pub(super) struct Quantities(pub(super) BTreeMap<String, Quantity>);

pub(super) fn name<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, Problem> {
    text.parse().map_err(|error| format!("{field} {:?} is wrong: {error}", format_for_message(text)).into())
}

pub(super) fn optional_name<T: FromStr<Err: Display>>(
    field: &str,
    text: Option<&str>,
) -> Result<Option<T>, Problem> {
    text.map(|text| name(field, text)).transpose()
}

pub(super) fn labels(values: &LabelValues) -> Result<Labels, Problem> {
    Ok(Labels::new(values.iter().flatten().map(|(label, value)| (label, &value.0)))
        .map_err(|error| error.to_string())?)
}

pub(super) fn instant_ms(field: &str, text: Option<&str>) -> Result<Option<u64>, Problem> {
    let read = |text| {
        times::instant_ms(text)
            .map_err(|expected| format!("{field} is {:?}; must be {expected}", format_for_message(text)))
    };
    Ok(text.map(read).transpose()?)
}

/// A limit with values of its scope.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    limit: Name,
    tenant: Option<Name>,
    user: Option<Name>,
    route: Option<Name>,
    model: Option<Name>,
    region: Option<Name>,
    labels: LabelValues,
}

impl Subject {
    pub(super) fn read(&self) -> Result<LineageId, Problem> {
        let [tenant, user, route, model, region] =
            [&self.tenant, &self.user, &self.route, &self.model, &self.region]
                .map(|name| Some(name.as_ref()?.0.clone()));
        let labels = encode_labels(&labels(&self.labels)?);
        let wire =
            v1::LimitSubject { limit: self.limit.0.clone(), tenant, user, route, model, region, labels };
        Ok(LineageId::try_from(&wire).map_err(|error| error.inside("subject"))?)
    }
}

/// A whole number, or text as in a plan. A number with a fraction is refused, since it may have been rounded on its way.
pub(super) fn amount(
    field: &str,
    Quantity(value): &Quantity,
    unit: Unit,
    plan: &Plan,
) -> Result<u64, Problem> {
    let read = match value {
        Value::String(text) => Plan::parse_amount(text, unit, plan.currency.as_deref()),
        _ if unit == Unit::Micros => {
            value.as_u64().ok_or_else(|| "must be a whole number, or text such as \"12.50 USD\"".to_owned())
        }
        _ => value.as_u64().ok_or_else(|| "must be a whole number".to_owned()),
    };
    let unit = plan.wording.name_unit(unit);
    read.map_err(|problem| format!("{field}, in {unit}, {}", format_for_message(&problem)).into())
}

/// An object with an amount for some units.
pub(super) fn amounts(field: &str, Quantities(values): &Quantities, plan: &Plan) -> Result<Amounts, Problem> {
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
    value: &Quantity,
    burst: Option<&Quantity>,
    plan: &Plan,
) -> Result<Override, Problem> {
    let unit = unit_of(limit, plan)?;
    let burst = burst.map(|burst| amount("burst", burst, unit, plan)).transpose()?;
    match (value.0 == "unlimited", burst) {
        (true, None) => Ok(Override::Unlimited),
        (true, Some(_)) => Err("an unlimited amount has no burst; leave it out".into()),
        (false, burst) => Ok(Override::Amount {
            amount: amount(&format!("the amount of {limit}"), value, unit, plan)?,
            burst,
        }),
    }
}
