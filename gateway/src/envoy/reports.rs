//! Books usage that Envoy reports after an answer. The usage is real, so it is always booked, as debt if need be.
//!
//! A reservation of the least amount is settled with all that was used; the ledger books what is over the hold as debt. If the
//! subject has nothing left, or is in debt or frozen, the ledger refuses this reservation. Then each limit is
//! [charged](super::charges). The same happens if the ledger does not answer for longer than an election takes.

use std::fmt::Display;
use std::time::Duration;

use holdfast_client::core::{Asked as Answer, OperationEnd};
use holdfast_client::{ErrorReason, Request, Reservation, State, Unit};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::record::{Lane, LineageKey};
use sha2::{Digest, Sha256};
use tokio::sync::oneshot;

use super::api::service::ratelimit::v3::rate_limit_response::Code;
use super::descriptors::{Asked, Invalid};
use super::half;
use super::outage::Outage;
use super::service::Undecided;
use crate::app::App;
use crate::config::operation_id;
use crate::limits::ENVOY_REPORT_DEADLINE;
use crate::policy::Policy;
use crate::shards::emergency_of;

/// Usage that is missing in the ledger.
#[derive(Debug)]
pub(super) struct Lost {
    pub(super) why: String,
    /// The limits on which the usage was not booked, each with its amount.
    pub(super) usage: String,
}

impl Lost {
    /// A report that was not booked on any limit.
    pub(super) fn whole(policy: Option<&Policy>, asked: &Asked, why: impl Into<String>) -> Lost {
        let usage = policy.map(|policy| usage(policy, asked)).unwrap_or_default();
        let usage = match usage.is_empty() {
            // Without the plan, only the units are known.
            true => listed(asked.reported.iter().map(|(unit, amount)| (unit.as_str(), amount))),
            false => listed(usage),
        };
        Lost { why: why.into(), usage }
    }
}

/// Names and amounts as one text for the log.
fn listed<N: Display>(amounts: impl IntoIterator<Item = (N, u64)>) -> String {
    let amounts = amounts.into_iter().map(|(name, amount)| format!("{name}: {amount}"));
    amounts.collect::<Vec<_>>().join(", ")
}

/// The limits that count a report, each with the reported amount.
fn usage(policy: &Policy, asked: &Asked) -> Vec<(LineageKey, u64)> {
    let lineages = policy.lineages(&asked.request).into_iter();
    lineages.filter_map(|(unit, lineage)| Some((lineage, asked.reported.get(unit)?))).collect()
}

/// Books a report. `decided` gets `OverLimit` if a limit would have refused it, as soon as this is known.
///
/// # Errors
/// The usage that was lost.
pub(super) async fn book(
    app: &App,
    outage: &Outage,
    mut asked: Asked,
    decided: oneshot::Sender<Result<Code, Undecided>>,
) -> Result<(), Lost> {
    let mark = mark(&asked);
    if mark.is_some_and(|mark| app.charges.has(mark)) {
        drop(decided.send(Ok(Code::OverLimit)));
        return Ok(());
    }
    let has_shards =
        app.admission.policy().is_some_and(|policy| emergency_of(&asked.request, &policy).is_some());
    let patience = patience(outage.lasts(), has_shards);
    let answer = match patience.is_zero() {
        true => Answer::OutOfReach { why: "the ledger is out of reach".to_owned(), release: None },
        false => reserve(app, &mut asked, mark, patience).await,
    };
    let refusal = match answer {
        Answer::Held(reservation) => {
            drop(decided.send(Ok(Code::Ok)));
            return settle(app, reservation, &asked).await;
        }
        Answer::Refused(failure) if failure.facts.rejection.is_some() => Ok(Code::OverLimit),
        Answer::Invalid(failure) => match Invalid::of_ledger(&failure) {
            Some(wrong) => {
                drop(decided.send(Err(Undecided::Invalid(wrong))));
                return Ok(());
            }
            None => Err(failure.to_string()),
        },
        Answer::Refused(failure) | Answer::Busy(failure) => Err(failure.to_string()),
        Answer::OutOfReach { why, release } => {
            // If the queue is full, the hold TTL ends the reservation.
            if let Some(id) = release {
                app.client.release_later(id);
            }
            Err(why)
        }
    };
    let is_cut_off = refusal.is_err() && outage.lasts().is_some();
    drop(decided.send(refusal.map_err(Undecided::Unavailable)));
    charge(app, &asked, mark, is_cut_off).await
}

/// How long a report waits for the ledger. `outage`: how long the ledger has been out of reach. Most outages are elections.
fn patience(outage: Option<Duration>, has_shards: bool) -> Duration {
    match outage {
        // The shard must not admit more than is left.
        Some(_) if has_shards => Duration::ZERO,
        outage => ENVOY_REPORT_DEADLINE.saturating_sub(outage.unwrap_or_default()),
    }
}

/// Reserves the least amounts.
async fn reserve(
    app: &App,
    asked: &mut Asked,
    mark: Option<u128>,
    patience: Duration,
) -> Answer<Reservation> {
    let client = app.client.with_deadline(patience);
    loop {
        let mut request = Request::from(asked.request.clone());
        if let Some(mark) = mark {
            request = request.idempotency_key(format!("envoy.{mark:032x}"));
        }
        match Answer::from(client.reserve(request).await) {
            Answer::Invalid(failure) if failure.reason == ErrorReason::Unsupported && asked.use_ids() => {}
            answer => return answer,
        }
    }
}

/// Settles a reservation with all that was used.
async fn settle(app: &App, reservation: Reservation, asked: &Asked) -> Result<(), Lost> {
    if reservation.state() != State::Reserved {
        // The same report came before, and whoever received it books it.
        reservation.detach();
        return Ok(());
    }
    // On an error, dropping the reservation releases it.
    let policy = app.admission.policy();
    let operation = operation_id(&app.config.name, reservation.id())
        .map_err(|error| Lost::whole(policy.as_deref(), asked, format!("the operation id {error}")))?;
    // Otherwise the same report came before, and whoever received it has counted it.
    if reservation.is_new() {
        app.traffic.counted(&asked.request, asked.used);
        if let Some(policy) = policy {
            // The size of emergency shards is based on the actual usage.
            let used = command::Request { amounts: asked.used, ..asked.request.clone() };
            app.shards.admitted(&used, &policy);
        }
    }
    app.operations.book(reservation, operation, asked.used).await;
    Ok(())
}

/// Charges the reported amounts on each limit that counts the request.
async fn charge(app: &App, asked: &Asked, mark: Option<u128>, is_cut_off: bool) -> Result<(), Lost> {
    let policy = app.admission.awaited_policy().await;
    let policy = policy.ok_or_else(|| Lost::whole(None, asked, "the plan was not read yet"))?;
    if mark.is_some_and(|mark| !app.charges.begin(mark)) {
        return Ok(());
    }
    app.traffic.counted(&asked.request, asked.used);
    if policy.lane(&asked.request) == Some(Lane::Shadow) {
        // The shadow lane has no adjustments and never refuses. So the ledger did not answer, and the shadow lane misses this
        // usage.
        return Ok(());
    }
    // A shard reports its usage to the global and tenant limits when it is closed.
    let by_shard = is_cut_off && book_on_shard(app, asked, &policy).await;
    let usage = usage(&policy, asked).into_iter().filter(|(lineage, _)| !by_shard || lineage.user.is_some());
    let lost = app.charges.add(mark.unwrap_or_else(rand::random), usage);
    if lost.is_empty() {
        return Ok(());
    }
    Err(Lost { why: "too many limits wait to be charged".to_owned(), usage: listed(lost) })
}

/// Books a report on the emergency shard of its subject, so that the shard admits no more than it has. Returns false if there is no
/// shard with anything left.
async fn book_on_shard(app: &App, asked: &Asked, policy: &Policy) -> bool {
    if emergency_of(&asked.request, policy).is_none() {
        return false;
    }
    let Ok(mut run) = app.shards.admit(&asked.request, policy) else { return false };
    let is_started = run.start(None).await.is_ok();
    if is_started {
        run.end(OperationEnd::used(asked.used));
    }
    is_started
}

/// A hash that identifies a report. `None` if Envoy sends no request id.
fn mark(asked: &Asked) -> Option<u128> {
    let request_id = asked.request_id.as_ref()?;
    let mut hash = Sha256::new();
    hash.update(asked.request.digest());
    for unit in Unit::ALL {
        hash.update(asked.used.get(unit).unwrap_or(0).to_le_bytes());
    }
    hash.update(request_id);
    Some(half(hash))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// `holdfast adjust` needs both the limit and the amount.
    #[test]
    fn lost_usage_is_told_by_limit_and_amount() {
        let lineage = |limit: &str| LineageKey {
            limit: limit.parse().unwrap(),
            tenant: Some("acme".parse().unwrap()),
            user: Some("ada".parse().unwrap()),
            route: None,
            model: None,
            region: None,
            lane: Lane::Enforced,
        };
        let told = listed([(lineage("day"), 500), (lineage("month"), 7)]);
        assert_eq!(told, "day tenant=acme user=ada: 500, month tenant=acme user=ada: 7");
    }

    /// Otherwise each election would leave one adjustment for each user and limit, which take minutes.
    #[test]
    fn a_report_outlasts_an_election() {
        let after = |ms: u64| Some(Duration::from_millis(ms));
        assert_eq!(patience(None, false), ENVOY_REPORT_DEADLINE);
        assert_eq!(patience(after(1_000), false), ENVOY_REPORT_DEADLINE - Duration::from_secs(1));
        assert_eq!(patience(after(60_000), false), Duration::ZERO);
        assert_eq!((patience(None, true), patience(after(0), true)), (ENVOY_REPORT_DEADLINE, Duration::ZERO));
    }
}
