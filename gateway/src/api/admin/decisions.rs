//! Handlers of the admin API with which an operator decides about doubtful usage. The operator confirms or voids
//! disputed usage, resolves unknown usage, or reverses a wrong booking.

use holdfast_client::v1;
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::documents;
use holdfast_proto::json::{Changed, Dispute, Instant, Labels, Reversal, UnitAmounts};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::ResolveUnknown;
use holdfast_proto::ledger::dispute::{ResolveDispute, Verdict};
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::{Call, NO_CURSOR, page};
use super::fields::{self, Quantities};
use super::problem::{Answer, Problem};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
documents! {
    /// A reservation whose usage is unknown
    pub(super) struct Unknown::of(since_ms: u64, receipt: &v1::Receipt) {
        id: String = receipt.id.clone(),
        tenant: String = receipt.tenant.clone(),
        user: Option<String> = receipt.user.clone(),
        route: String = receipt.route.clone(),
        labels: Labels = Labels::of(&receipt.labels),
        since: Instant = Instant(since_ms),
        reserved: UnitAmounts = UnitAmounts::of(receipt.reserved.as_ref()),
    }
}

page!(Disputes { disputes: Dispute });
page!(Unknowns { unknown: Unknown });

pub(super) async fn disputes(call: &Call) -> Answer<Disputes> {
    let (client, after) = call.paging()?;
    let page = client.disputes_page(&after).await?;
    Ok(Disputes::of(page.disputes.iter().map(Dispute::of), &page.next))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Confirmation {
    bookings: u64,
    reason: String,
}

pub(super) async fn confirm(call: &Call, Confirmation { bookings, reason }: Confirmation) -> Answer<Changed> {
    decide(call, Verdict::Confirm { bookings }, &reason).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Reason {
    pub(super) reason: String,
}

pub(super) async fn void(call: &Call, Reason { reason }: Reason) -> Answer<Changed> {
    decide(call, Verdict::Void, &reason).await
}

async fn decide(call: &Call, verdict: Verdict, reason: &str) -> Answer<Changed> {
    let resolve = ResolveDispute {
        id: call.parse_path_name("id")?,
        verdict,
        actor: call.actor()?,
        reason: checked_reason(reason)?,
    };
    Ok(Changed::of(true, call.client.resolve_dispute(&resolve).await?.revision))
}

pub(super) async fn list_unknown(call: &Call) -> Answer<Unknowns> {
    let (client, after) = call.paging()?;
    let cursor = after
        .split_once(' ')
        .and_then(|(since, id)| Some(v1::UnknownPlace { since_ms: since.parse().ok()?, id: id.to_owned() }));
    if cursor.is_none() && !after.is_empty() {
        return Err(NO_CURSOR.into());
    }
    let page = client.unknowns(call.get("tenant"), cursor).await?;
    let entries = || page.entries.iter().filter_map(|entry| Some((entry.since_ms, entry.receipt.as_ref()?)));
    let next = entries()
        .next_back()
        .filter(|_| page.more)
        .map(|(since_ms, receipt)| format!("{since_ms} {}", receipt.id));
    Ok(Unknowns::of(
        entries().map(|(since_ms, receipt)| Unknown::of(since_ms, receipt)),
        &next.unwrap_or_default(),
    ))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Resolution {
    actual: Quantities,
    reason: String,
}

pub(super) async fn resolve(call: &Call, Resolution { actual, reason }: Resolution) -> Answer<Changed> {
    let actual = fields::amounts("actual", &actual, &*call.require_plan().await?)?;
    let resolve = ResolveUnknown {
        id: call.parse_path_name("id")?,
        actual,
        actor: call.actor()?,
        reason: checked_reason(&reason)?,
    };
    Ok(Changed::of(true, call.client.resolve_unknown(&resolve).await?.revision))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Reversing {
    /// A ULID for this reversal. A repeated call with it changes nothing
    id: Option<String>,
    /// The same as the header `Idempotency-Key`
    key: Option<String>,
    /// Absent: all that is left
    amounts: Option<Quantities>,
    reason: String,
}

pub(super) async fn reverse(
    call: &Call,
    Reversing { id, key, amounts, reason }: Reversing,
) -> Answer<Reversal> {
    let amounts = match amounts {
        Some(named) if named.0.is_empty() => {
            return Err("amounts is empty; leave it out to take back all that is left".into());
        }
        Some(named) => Some(fields::amounts("amounts", &named, &*call.require_plan().await?)?.into()),
        None => None,
    };
    let is_of_key = id.is_none();
    let id = call.choose_change_id(id.as_deref(), key.as_deref(), None)?;
    let booking = call.parse_path_name::<ReservationId>("id")?.to_string();
    let actor = call.actor()?.to_string();
    let request =
        v1::ReverseRequest { id: id.to_string(), booking, amounts, actor, reason: checked_reason(&reason)? };
    let answer = call
        .client
        .reverse(request.clone())
        .await
        .map_err(|error| Problem::from_repeatable_change(error, id, is_of_key))?;
    Ok(Reversal::of(&request, &answer))
}
