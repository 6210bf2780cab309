//! Conversions for publishing plans and tenant records.

use std::sync::Arc;

use holdfast_ledger::command::{PublishPlan, RollBack, SetTenant};
use holdfast_ledger::limits::PLAN_BYTES_MAX;
use holdfast_ledger::loss::{LimitLoss, LossyChange};
use holdfast_ledger::plan::{Plan, PlanError};

use crate::field::{FieldError, name, nonzero};
use crate::table::{convert, encode};
use crate::v1;
use crate::words::Word;

/// Gives the result of [`parse_plan`], perhaps from a cache.
pub type PlanParser<'a> = dyn FnMut(&str) -> Result<Arc<Plan>, Vec<PlanError>> + 'a;

/// The [`PlanParser`] that has no cache.
pub fn parse_plan(document: &str) -> Result<Arc<Plan>, Vec<PlanError>> {
    Plan::parse(document).map(Arc::new)
}

convert! {
    RollBack <=> RollbackRequest { to as generation by nonzero, expected_generation, actor }
    RollBack <=> LogRollBack { to, expected_generation, actor }
    SetTenant <=> SetTenantRequest { tenant, record, expected_generation, actor }
    SetTenant <=> LogSetTenant { tenant, record, expected_generation, actor }
}

encode! {
    PublishPlan => PublishRequest { expected_generation, force, document, actor; ledger_only { plan } }
}

impl TryFrom<v1::PublishRequest> for PublishPlan {
    type Error = Vec<FieldError>;

    /// Parses the document. Every problem becomes an error with its line.
    fn try_from(wire: v1::PublishRequest) -> Result<Self, Vec<FieldError>> {
        decode_publish_request(&wire, &mut parse_plan)
    }
}

/// The command of a request, or one error for each problem. `parse` reads its document.
pub fn decode_publish_request(
    wire: &v1::PublishRequest,
    parse: &mut PlanParser<'_>,
) -> Result<PublishPlan, Vec<FieldError>> {
    let actor = name("actor", &wire.actor).map_err(|error| vec![error])?;
    let plan = decode_document("document", &wire.document, parse)?;
    let document = wire.document.as_str().into();
    Ok(PublishPlan {
        expected_generation: wire.expected_generation,
        force: wire.force,
        document,
        plan,
        actor,
    })
}

impl From<&LimitLoss> for v1::LimitLoss {
    fn from(loss: &LimitLoss) -> Self {
        let LimitLoss { limit, unit, change, reservations, held, debt, credits } = loss;
        use v1::LossyChange as Wire;
        let (change, unit_after) = match change {
            LossyChange::Removed => (Wire::Removed, None),
            LossyChange::Rescoped => (Wire::Rescoped, None),
            LossyChange::KindChanged => (Wire::KindChanged, None),
            LossyChange::UnitChanged { to } => (Wire::UnitChanged, Some(*to)),
            LossyChange::CurrencyChanged => (Wire::CurrencyChanged, None),
        };
        v1::LimitLoss {
            limit: limit.as_str().to_owned(),
            unit: unit.number(),
            change: change.into(),
            unit_after: unit_after.map_or(0, Word::number),
            reservations: *reservations,
            held: held.to_string(),
            debt: debt.to_string(),
            credits: if *credits > 0 { credits.to_string() } else { String::new() },
            text: loss.to_string(),
        }
    }
}

/// What `parse` reads from the document of a plan, or one error for each problem.
pub fn decode_document<T>(
    field: &str,
    document: &str,
    parse: impl FnOnce(&str) -> Result<T, Vec<PlanError>>,
) -> Result<T, Vec<FieldError>> {
    if document.len() > PLAN_BYTES_MAX {
        let problem = format!("has {} bytes; at most {PLAN_BYTES_MAX} are allowed", document.len());
        return Err(vec![FieldError::new(field, problem)]);
    }
    let problem =
        |error: PlanError| FieldError::new(format!("{field}:{}:{}", error.line, error.path), error.problem);
    parse(document).map_err(|errors| errors.into_iter().map(problem).collect())
}
