//! Usage that waits for an operator: disputed and unknown.

use std::collections::BTreeMap;

use holdfast_client::v1;
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::json::{amounts_document, dispute_document, instant, labels_document};
use holdfast_proto::ledger::command::ResolveUnknown;
use holdfast_proto::ledger::dispute::{ResolveDispute, Verdict};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, NO_CURSOR, changed, listed, ok};
use super::fields;
use super::problem::Answer;

pub(super) async fn disputes(call: &Call) -> Answer {
    let (client, after) = call.paging()?;
    let page = client.disputes_page(&after).await?;
    listed("disputes", page.disputes.iter().map(dispute_document), &page.next)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Confirmation {
    bookings: u64,
    reason: String,
}

pub(super) async fn confirm(call: &Call) -> Answer {
    let Confirmation { bookings, reason } = call.body()?;
    decide(call, Verdict::Confirm { bookings }, &reason).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reason {
    reason: String,
}

pub(super) async fn void(call: &Call) -> Answer {
    decide(call, Verdict::Void, &call.body::<Reason>()?.reason).await
}

async fn decide(call: &Call, verdict: Verdict, reason: &str) -> Answer {
    let resolve = ResolveDispute {
        id: call.named("id")?,
        verdict,
        actor: call.actor()?,
        reason: checked_reason(reason)?,
    };
    ok(changed(true, call.client.resolve_dispute(&resolve).await?.revision))
}

pub(super) async fn unknown(call: &Call) -> Answer {
    let (client, after) = call.paging()?;
    let place = after
        .split_once(' ')
        .and_then(|(since, id)| Some(v1::UnknownPlace { since_ms: since.parse().ok()?, id: id.to_owned() }));
    if place.is_none() && !after.is_empty() {
        return Err(NO_CURSOR.into());
    }
    let page = client.unknowns(call.get("tenant"), place).await?;
    let entries = || page.entries.iter().filter_map(|entry| Some((entry.since_ms, entry.receipt.as_ref()?)));
    let next = entries()
        .next_back()
        .filter(|_| page.more)
        .map(|(since_ms, receipt)| format!("{since_ms} {}", receipt.id));
    let documents = entries().map(|(since_ms, receipt)| {
        json!({
            "id": receipt.id,
            "tenant": receipt.tenant,
            "user": receipt.user,
            "route": receipt.route,
            "labels": labels_document(&receipt.labels),
            "since": instant(since_ms),
            "reserved": amounts_document(receipt.reserved.as_ref()),
        })
    });
    listed("unknown", documents, &next.unwrap_or_default())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Resolution {
    actual: BTreeMap<String, Value>,
    reason: String,
}

pub(super) async fn resolve(call: &Call) -> Answer {
    let Resolution { actual, reason } = call.body()?;
    let actual = fields::amounts("actual", &actual, &*call.needed_plan().await?)?;
    let resolve = ResolveUnknown {
        id: call.named("id")?,
        actual,
        actor: call.actor()?,
        reason: checked_reason(&reason)?,
    };
    ok(changed(true, call.client.resolve_unknown(&resolve).await?.revision))
}
