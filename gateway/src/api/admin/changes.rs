//! Amounts, adjustments and freezes.

use std::sync::Arc;
use std::time::Instant;

use holdfast_client::{CallError, v1};
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::json::{
    adjustment_document, instant, override_document, published_document, put_u64, subject_document,
};
use holdfast_proto::ledger::command::{Freeze, Unfreeze};
use holdfast_proto::ledger::labels::{LineageId, SetAmount};
use holdfast_proto::ledger::plan::Override;
use holdfast_proto::ledger::{Adjust, Adjustment, AdjustmentId};
use serde::Deserialize;
use serde_json::Value;

use super::call::{Call, changed, listed, ok};
use super::fields::{self, LabelValues, Subject, instant_ms, name, optional_name};
use super::problem::{Answer, Problem};
use crate::limits::RECORD_PAGE_TIME;

pub(super) async fn amounts(call: &Call) -> Answer {
    let (filter, (client, after), began) = (call.subject()?, call.paging()?, Instant::now());
    let mut page = client.amounts_page(&filter, &after).await?;
    // A member looks at a bounded number of amounts for a page.
    while page.amounts.is_empty() && !page.next.is_empty() && began.elapsed() < RECORD_PAGE_TIME {
        page = client.amounts_page(&filter, &page.next).await?;
    }
    listed("amounts", page.amounts.iter().filter_map(amount_document), &page.next)
}

fn amount_document(entry: &v1::AmountEntry) -> Option<Value> {
    let mut object = override_document(Override::try_from(entry.amount?).ok()?);
    object.insert("subject".into(), subject_document(entry.subject.as_ref()?).into());
    object.insert("set_at".into(), instant(entry.set_at_ms).into());
    object.insert("actor".into(), entry.actor.clone().into());
    put_u64(&mut object, "generation", entry.generation);
    Some(object.into())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewAmount {
    subject: Subject,
    amount: Value,
    burst: Option<Value>,
}

pub(super) async fn set_amount(call: &Call) -> Answer {
    let NewAmount { subject, amount, burst } = call.body()?;
    let subject = subject.read()?;
    let amount = fields::rule(&subject.limit, &amount, burst.as_ref(), &*call.needed_plan().await?)?;
    change_amount(call, subject, Some(amount)).await
}

pub(super) async fn remove_amount(call: &Call) -> Answer {
    change_amount(call, LineageId::try_from(&call.subject()?)?, None).await
}

async fn change_amount(call: &Call, subject: LineageId, amount: Option<Override>) -> Answer {
    let set = SetAmount { subject: Arc::new(subject), amount, actor: call.actor()? };
    ok(published_document(&call.client.set_amount(&set).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewAdjustment {
    id: Option<String>,
    subject: Subject,
    reason: String,
    epoch: Option<String>,
    grant: Option<Value>,
    take: Option<Value>,
    charge: Option<Value>,
    correct: Option<Value>,
    set_used: Option<Value>,
    boost: Option<Value>,
    until: Option<String>,
    end_boost: Option<String>,
}

pub(super) async fn adjust(call: &Call) -> Answer {
    let asked: NewAdjustment = call.body()?;
    let (subject, plan) = (asked.subject.read()?, call.needed_plan().await?);
    let unit = fields::unit_of(&subject.limit, &plan)?;
    let amount = |field, value: &Option<Value>| {
        value.as_ref().map(|value| fields::amount(field, value, unit, &plan)).transpose()
    };
    let boost = match (amount("boost", &asked.boost)?, instant_ms("until", asked.until.as_deref())?) {
        (Some(amount), Some(until_ms)) => Some(Adjustment::Boost { amount, until_ms }),
        (None, None) => None,
        _ => return Err("boost and until go only together".into()),
    };
    let kinds = [
        amount("grant", &asked.grant)?.map(Adjustment::Grant),
        amount("take", &asked.take)?.map(Adjustment::Take),
        amount("charge", &asked.charge)?.map(Adjustment::Charge),
        amount("correct", &asked.correct)?.map(Adjustment::Correct),
        amount("set_used", &asked.set_used)?.map(Adjustment::SetUsed),
        boost,
        asked
            .end_boost
            .map(|id| name("end_boost", &id))
            .transpose()?
            .map(|boost| Adjustment::EndBoost { boost }),
    ];
    let [what] = kinds.into_iter().flatten().collect::<Vec<_>>()[..] else {
        return Err("send exactly one of grant, take, charge, correct, set_used, boost and end_boost".into());
    };
    let id = optional_name("id", asked.id.as_deref())?;
    let adjust = Adjust {
        id: id.unwrap_or_else(|| AdjustmentId::from_parts(call.client.ledger_ms(), rand::random())),
        lineage: Arc::new(subject.key()),
        epoch_start_ms: instant_ms("epoch", asked.epoch.as_deref())?,
        what,
        actor: call.actor()?,
        reason: checked_reason(&asked.reason)?,
    };
    let answer =
        call.client.with_labels(subject.labels()).adjust(&adjust).await.map_err(|error| match error {
            // With this id, a repeated request cannot book twice.
            CallError::Unknown(_) => Problem::from(error).with("id", adjust.id.to_string()),
            _ => error.into(),
        })?;
    ok(adjustment_document(answer.revision, &answer.adjustment.unwrap_or_default()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewFreeze {
    tenant: String,
    user: Option<String>,
    route: String,
    model: Option<String>,
    region: Option<String>,
    labels: LabelValues,
    reason: String,
}

/// The freeze in a body, and a client with its labels.
fn read_freeze(call: &Call) -> Result<(Freeze, holdfast_client::Client), Problem> {
    let NewFreeze { tenant, user, route, model, region, labels, reason } = call.body()?;
    let actor = call.actor()?.to_string();
    let wire = v1::FreezeRequest { tenant, user, route, model, region, actor, reason, labels: Vec::new() };
    Ok((Freeze::try_from(&wire)?, call.client.with_labels(fields::labels(&labels)?)))
}

pub(super) async fn freeze(call: &Call) -> Answer {
    let (freeze, client) = read_freeze(call)?;
    let answer = client.freeze(&freeze).await?;
    ok(changed(answer.changed, answer.revision))
}

pub(super) async fn unfreeze(call: &Call) -> Answer {
    let (Freeze { scope, actor, reason }, client) = read_freeze(call)?;
    let answer = client.unfreeze(&Unfreeze { scope, actor, reason }).await?;
    ok(changed(answer.changed, answer.revision))
}
