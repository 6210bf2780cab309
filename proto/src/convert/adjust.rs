//! Operators' adjustments: conversions of the call, the log entry and the receipt.

use std::sync::Arc;

use holdfast_ledger::adjust::{Adjust, Adjustment, AdjustmentReceipt, AdjustmentRow, Standing};
use holdfast_ledger::answer::Answer;
use holdfast_ledger::labels::{Labels, LineageId};
use holdfast_ledger::record::{Lane, LineageKey};

use crate::convert::answers::answer_to_failure;
use crate::convert::labels::decode_labels;
use crate::convert::operators::decode_operator_reason;
use crate::failure::Failure;
use crate::field::{FieldError, name, required};
use crate::table::{Decode, Encode, convert, encode, nested};
use crate::v1;
use crate::v1::adjustment_kind::Kind as Wire;

convert! {
    // The message has no lane, because operators can adjust only enforced balances, not those of a dry run. The
    // conversion of `LineageId` adds the labels.
    LineageKey <=> LimitSubject {
        limit, tenant, user, route, model, region;
        encode { labels: Vec::new() }
        decode { lane: Lane::Enforced }
    }
    Adjust <=> AdjustRequest {
        id, epoch_start_ms, what, actor, reason by decode_operator_reason;
        encode { subject: LineageId::new(lineage, labels).to_wire() }
        decode { lineage: Decode::from_wire("subject", subject)?, labels: decode_subject_labels(subject)? }
    }
    // The log has the labels in the `LogCommand`, and a receipt has them in the subject.
    Adjust <=> LogAdjust {
        id, lineage as subject, epoch_start_ms, what, actor, reason;
        decode { labels: decode_subject_labels(subject)? }
    }
    // A receipt in an event has no `forget_at_ms`. The conversion of `AdjustmentRow` below sets it.
    AdjustmentReceipt <=> StoredAdjustment {
        unit, at_ms, revision, generation, epoch_start_ms, before, after;
        encode {
            command: Some(v1::LogAdjust { subject: LineageId::new(&command.lineage, &command.labels).to_wire(), ..command.into() }),
            forget_at_ms: 0,
        }
        decode { command: Decode::from_wire("command", command)? }
    }
}

encode! {
    AdjustmentReceipt => Adjustment {
        command as request, unit, at_ms, revision, generation, epoch_start_ms, before, after
    }
}

nested! {
    Adjustment as AdjustmentKind: |it| (*it).into(), |wire| wire.try_into();
    Standing as Standing: |it| (*it).into(), |wire| Ok((*wire).into());
    AdjustmentRow as StoredAdjustment:
        |row| v1::StoredAdjustment { forget_at_ms: row.forget_at_ms, ..row.receipt.as_ref().into() },
        |wire| Ok(AdjustmentRow { receipt: Arc::new(wire.try_into()?), forget_at_ms: wire.forget_at_ms });
}

fn decode_subject_labels(subject: &Option<v1::LimitSubject>) -> Result<Labels, FieldError> {
    decode_labels("subject.labels", &required("subject", subject.as_ref())?.labels)
}

/// The answer to an adjustment.
pub fn encode_adjusted(answer: &Answer, revision: u64) -> Result<v1::AdjustResponse, Failure> {
    match answer {
        Answer::Adjusted(receipt) => {
            Ok(v1::AdjustResponse { revision, adjustment: Some(receipt.as_ref().into()) })
        }
        _ => Err(answer_to_failure(answer, revision)),
    }
}

impl From<Adjustment> for v1::AdjustmentKind {
    fn from(what: Adjustment) -> Self {
        let kind = match what {
            Adjustment::Grant(amount) => Wire::Grant(amount),
            Adjustment::Take(amount) => Wire::Take(amount),
            Adjustment::GrantLasting(amount) => Wire::GrantLasting(amount),
            Adjustment::TakeLasting(amount) => Wire::TakeLasting(amount),
            Adjustment::Charge(amount) => Wire::Charge(amount),
            Adjustment::Correct(amount) => Wire::Correct(amount),
            Adjustment::SetUsed(used) => Wire::SetUsed(used),
            Adjustment::Boost { amount, until_ms } => Wire::Boost(v1::Boost { amount, until_ms }),
            Adjustment::EndBoost { boost } => Wire::EndBoost(boost.to_string()),
        };
        v1::AdjustmentKind { kind: Some(kind) }
    }
}

impl TryFrom<&v1::AdjustmentKind> for Adjustment {
    type Error = FieldError;

    fn try_from(wire: &v1::AdjustmentKind) -> Result<Self, FieldError> {
        Ok(match required("kind", wire.kind.as_ref())? {
            Wire::Grant(amount) => Adjustment::Grant(*amount),
            Wire::Take(amount) => Adjustment::Take(*amount),
            Wire::GrantLasting(amount) => Adjustment::GrantLasting(*amount),
            Wire::TakeLasting(amount) => Adjustment::TakeLasting(*amount),
            Wire::Charge(amount) => Adjustment::Charge(*amount),
            Wire::Correct(amount) => Adjustment::Correct(*amount),
            Wire::SetUsed(used) => Adjustment::SetUsed(*used),
            Wire::Boost(v1::Boost { amount, until_ms }) => {
                Adjustment::Boost { amount: *amount, until_ms: *until_ms }
            }
            Wire::EndBoost(boost) => Adjustment::EndBoost { boost: name("end_boost", boost)? },
        })
    }
}

impl From<Standing> for v1::Standing {
    fn from(Standing { used, held, limit_amount, remaining, debt, lasting }: Standing) -> Self {
        v1::Standing { used, held, limit: limit_amount, remaining, debt, lasting }
    }
}

impl From<v1::Standing> for Standing {
    fn from(v1::Standing { used, held, limit, remaining, debt, lasting }: v1::Standing) -> Self {
        Standing { used, held, limit_amount: limit, remaining, debt, lasting }
    }
}
