//! Tells an operator beforehand what the refund of a request would do.

use holdfast_client::{ErrorReason, v1};
use holdfast_proto::documents;
use holdfast_proto::json::{Instant, SubjectNames, UnitAmounts, UnitName};
use holdfast_proto::ledger::record::Lane;
use holdfast_proto::ledger::usage::reversal::RecordedLeg;
use holdfast_proto::usage::{Refundable, split_bookings, sum_refundable};
use holdfast_proto::words::Word;

use super::read_request_rows;
use crate::api::admin::call::Call;
use crate::api::admin::problem::{Answer, Problem};

documents! {
    /// What a refund of all the rest of a request would do
    pub(in crate::api::admin) struct RefundPreview {
        /// When the request was booked. Reports of that time do not change
        booked_at: Instant,
        /// The ledger's time. The refund is a new row, so it lowers the cost of this day
        at: Instant,
        /// What it would take off the bill
        left: UnitAmounts,
        /// What earlier refunds have taken off
        refunded: UnitAmounts,
        currency: Option<String>,
        budgets: Vec<RefundedBudget>,
    }

    /// A budget that the request has used
    pub(in crate::api::admin) struct RefundedBudget {
        subject: SubjectNames,
        unit: UnitName,
        /// The start of the period that the request was booked in
        epoch: Instant,
        /// False: that period has ended, so the refund only repays debt
        is_running: bool,
        /// How much less the running period would have used
        returned: u64,
    }
}

pub(in crate::api::admin) async fn preview(call: &Call) -> Answer<RefundPreview> {
    let id = call.parse_path_name("id")?;
    let rows = read_request_rows(call, id).await?;
    let Refundable { rest, booked_at_ms, refunded } = sum_refundable(&split_bookings(id, &rows))?
        .ok_or_else(|| Problem::not_found("the rows with this id book no request or report".to_owned()))?;
    let mut budgets = Vec::new();
    for leg in rest.legs.iter().filter(|leg| leg.lineage.lane == Lane::Enforced) {
        budgets.push(preview_budget(call, leg).await?);
    }
    Ok(RefundPreview {
        booked_at: Instant(booked_at_ms),
        at: Instant(call.client.ask_ledger_ms().await),
        left: UnitAmounts::of(Some(&rest.cost.into())),
        refunded: UnitAmounts::of(Some(&refunded.into())),
        currency: rest.currency,
        budgets,
    })
}

async fn preview_budget(call: &Call, leg: &RecordedLeg) -> Answer<RefundedBudget> {
    let quota = match call.client.preview_change(&leg.lineage, None).await {
        // The plan no longer has this budget.
        Err(error) if error.reason() == Some(ErrorReason::Invalid) => None,
        answer => answer?.quota,
    };
    let running = quota.filter(|quota| quota.epoch_start_ms == Some(leg.epoch_start_ms));
    Ok(RefundedBudget {
        subject: SubjectNames::of(&v1::LimitSubject::from(leg.lineage.as_ref())),
        unit: UnitName(leg.unit.number()),
        epoch: Instant(leg.epoch_start_ms),
        is_running: running.is_some(),
        returned: running.map_or(0, |quota| quota.used.min(leg.amount)),
    })
}
