//! Compares book and model. A difference is a text with the values of both.

mod quotas;
mod statements;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::adjust::{AdjustmentReceipt, Standing};
use holdfast_ledger::answer::{LegReceipt, Reason, Receipt, Rejection, State, Tier};
use holdfast_ledger::ids::{LimitId, RouteName, TenantId, UserId};
use holdfast_ledger::query::{Drain, RolledBack};
use holdfast_ledger::record::Lane;
use holdfast_ledger::shadow::ShadowDecision;
use holdfast_ledger::{Amounts, Answer, Book, Labels, Refusal, Unit};

pub use quotas::compare_quotas;
pub use statements::compare_statements;

use crate::naive::Model;
use crate::subject::{Dimension, Key, Subject};
use crate::verdict::{Booked, Leg, No, Shadow, Sketch, Verdict};

/// The parts of a receipt that the model also has.
pub fn sketch_of(receipt: &Receipt) -> Sketch {
    let leg = |leg: &LegReceipt| Leg {
        limit: leg.limit.clone(),
        amount: leg.amount,
        generation: leg.generation,
        epoch_start_ms: leg.epoch_start_ms,
        epoch_end_ms: leg.epoch_end_ms,
    };
    Sketch {
        state: receipt.state,
        generation: receipt.generation,
        route: receipt.hold.subject.route.clone(),
        labels: Subject::default().with_labels(&receipt.hold.labels),
        tier: receipt.tier,
        reserved: receipt.reserved,
        cut: receipt.extras.as_ref().map_or(Amounts::NONE, |extras| extras.asked),
        legs: receipt.hold.legs.iter().map(leg).collect(),
        reserved_at_ms: receipt.reserved_at_ms,
        reserved_revision: receipt.reserved_revision,
        expires_at_ms: receipt.expires_at_ms,
        operation: receipt.operation.clone(),
        started_at_ms: receipt.started_at_ms,
        actual: receipt.actual,
        estimated: receipt.extras.as_ref().is_some_and(|extras| extras.estimate.is_some()),
        resolved: receipt.extras.as_ref().is_some_and(|extras| extras.resolved_by.is_some()),
        corrected: receipt.correction().map(|correction| (correction.actual, correction.debt)),
        ended_at_ms: receipt.ended_at_ms,
        debt: receipt.debt,
        shadow: receipt.shadow.as_deref().map(shadow_of),
    }
}

fn shadow_of(decision: &ShadowDecision) -> Shadow {
    match decision {
        ShadowDecision::Admitted { tier } => Shadow::Admitted(*tier),
        ShadowDecision::Rejected(no) => {
            Shadow::rejected(no.generation, &no.limit, no.level, no.unit, no.reason)
        }
        ShadowDecision::Undecided(_) => Shadow::Undecided,
    }
}

/// Compares the counts of the shadow lane's decisions.
pub fn compare_shadow(book: &Book, model: &Model) -> Result<(), String> {
    let mut found: BTreeMap<RouteName, [u64; 5]> = BTreeMap::new();
    for counts in book.shadow_counts() {
        let [normal, light, heavy] = counts.admitted;
        let rejected = counts.rejected.values().sum();
        found.insert(counts.route.clone(), [normal, light, heavy, rejected, counts.undecided]);
        let mut by_limit: BTreeMap<LimitId, u64> = BTreeMap::new();
        for ((_, limit), times) in &counts.tenants {
            *by_limit.entry(limit.clone()).or_insert(0) += times;
        }
        if by_limit != counts.rejected {
            return Err(format!("refusals in shadow by limit and tenant differ: {counts:?}"));
        }
    }
    let mut wanted: BTreeMap<RouteName, [u64; 5]> = BTreeMap::new();
    for ((route, decision), times) in &model.shadow {
        let index = match decision {
            Shadow::Admitted(Tier::Normal) => 0,
            Shadow::Admitted(Tier::DegradedLight) => 1,
            Shadow::Admitted(Tier::DegradedHeavy) => 2,
            Shadow::Rejected(..) => 3,
            Shadow::Undecided => 4,
        };
        wanted.entry(route.clone()).or_default()[index] += times;
    }
    if found == wanted {
        Ok(())
    } else {
        Err(format!("the book counts {found:?} in shadow\nand the model {wanted:?}"))
    }
}

/// Compares what is still open of every roll-back.
pub fn compare_drains(book: &Book, model: &Model, at_ms: u64) -> Result<(), String> {
    let shown = |drain: &Drain| {
        let RolledBack { restored, first } = drain.rolled_back;
        let debts = drain.debts.iter().map(|(limit, owed)| (limit.clone(), owed.lineages, owed.debt as i128));
        let held = drain.held.map(|held| held as i128);
        let open = [drain.reserved, drain.started, drain.usage_unknown];
        (drain.generation, restored, first, open, held, debts.collect::<Vec<_>>())
    };
    let mut wanted = Vec::new();
    for era in &model.eras {
        let Some((restored, first)) = era.rolled_back else { continue };
        let covers = |generation: u64| generation >= first && generation < era.generation;
        let (mut open, mut held) = ([0; 3], [0; 4]);
        for found in model.reservations.iter().filter(|found| covers(found.receipt.generation)) {
            match found.state_at(at_ms) {
                State::Reserved | State::Expiring => open[0] += 1,
                State::Started => open[1] += 1,
                State::UsageUnknown => open[2] += 1,
                _ => continue,
            }
            for (unit, amount) in found
                .receipt
                .reserved
                .iter()
                .filter(|(unit, _)| *unit != Unit::Slots || !found.slots_returned)
            {
                held[unit as usize] += i128::from(amount);
            }
        }
        let mut debts: BTreeMap<LimitId, (u64, i128)> = BTreeMap::new();
        for key in model.keys().into_iter().filter(|key| key.lane == Lane::Enforced) {
            let balance = model.balance(&key, at_ms);
            if balance.debt > 0 && covers(balance.owed_since) {
                let known = debts.entry(key.limit).or_default();
                *known = (known.0 + 1, known.1 + balance.debt);
            }
        }
        let debts = debts.into_iter().map(|(limit, (lineages, debt))| (limit, lineages, debt)).collect();
        wanted.push((era.generation, restored, first, open, held, debts));
    }
    let found: Vec<_> = book.drains(at_ms).iter().map(shown).collect();
    if found == wanted {
        return Ok(());
    }
    Err(format!("at {at_ms} the book drains {found:#?}\nand the model {wanted:#?}"))
}

/// The parts of an adjustment's receipt that the model also has.
fn booked_of(receipt: &AdjustmentReceipt) -> Booked {
    let figures = |standing: &Standing| {
        let used = receipt.epoch_start_ms.map(|_| i128::from(standing.used));
        let (limit, remaining) = (standing.limit_amount.map(i128::from), standing.remaining.map(i128::from));
        (
            limit,
            remaining,
            i128::from(standing.held),
            used,
            i128::from(standing.debt),
            i128::from(standing.lasting),
        )
    };
    Booked {
        generation: receipt.generation,
        epoch_start_ms: receipt.epoch_start_ms,
        before: figures(&receipt.before),
        after: figures(&receipt.after),
    }
}

/// Compares an answer with the model's.
pub fn compare_answer(answer: &Answer, verdict: &Verdict, model: &Model) -> Result<(), String> {
    let same = match (answer, verdict) {
        (Answer::Reservation(receipt), Verdict::Receipt(sketch)) => sketch_of(receipt) == **sketch,
        (Answer::Tombstone { .. }, Verdict::Tombstone) => true,
        (Answer::Published { generation, changed }, Verdict::Published { generation: g, changed: c }) => {
            generation == g && changed == c
        }
        (Answer::Frozen { changed }, Verdict::Frozen { changed: c }) => changed == c,
        (Answer::Unfrozen { changed }, Verdict::Unfrozen { changed: c }) => changed == c,
        (Answer::Webhook { changed }, Verdict::Webhook { changed: c }) => changed == c,
        (Answer::Credential { changed }, Verdict::Credential { changed: c }) => changed == c,
        (Answer::Adjusted(receipt), Verdict::Adjusted(booked)) => booked_of(receipt) == **booked,
        (Answer::Reversed(done), Verdict::Reversed(part, is_new)) => {
            (done.part, done.is_new) == (**part, *is_new)
        }
        (
            Answer::Ticked { .. } | Answer::Rules { .. } | Answer::TrafficReported | Answer::DisputeResolved,
            Verdict::Done,
        ) => true,
        (
            Answer::Refused(
                refusal @ (Refusal::Rejected(rejection) | Refusal::RejectedFor { rejection, .. }),
            ),
            Verdict::Rejected(no),
        ) => {
            check_wait(rejection, no, model)?;
            // A lineage with labels is named in full.
            let named = if let Refusal::RejectedFor { lineage, .. } = refusal {
                Some(Key::from(&**lineage))
            } else {
                None
            };
            same_rejection(rejection, no)
                && named == no.by.clone().filter(|key| key.subject.each_label().next().is_some())
        }
        (Answer::Refused(refusal), verdict) => same_refusal(refusal, verdict),
        _ => false,
    };
    if same { Ok(()) } else { Err(format!("the book answers {answer:#?}\nand the model says {verdict:#?}")) }
}

fn same_refusal(refusal: &Refusal, verdict: &Verdict) -> bool {
    match (refusal, verdict) {
        (Refusal::Invalid { .. }, Verdict::Invalid)
        | (Refusal::TooManyValues { .. }, Verdict::TooManyValues)
        | (Refusal::NotFound | Refusal::NoDispute, Verdict::NotFound) => true,
        (Refusal::Conflict { state }, Verdict::Conflict(s))
        | (Refusal::WrongState { state }, Verdict::WrongState(s)) => state == s,
        (Refusal::IdTooOld { floor_ms }, Verdict::IdTooOld(floor)) => floor_ms == floor,
        (Refusal::IdInFuture { latest_ms }, Verdict::IdInFuture(latest)) => latest_ms == latest,
        (Refusal::AdjustmentConflict, Verdict::AdjustmentConflict) => true,
        (Refusal::Reversal(obstacle), Verdict::Obstacle(wanted)) => obstacle == wanted,
        (Refusal::EpochClosed { running_start_ms }, Verdict::EpochClosed(running)) => {
            running_start_ms == running
        }
        (Refusal::GenerationMismatch { generation }, Verdict::GenerationMismatch(g)) => generation == g,
        (Refusal::Destructive { losses }, Verdict::Destructive(wanted)) => {
            let shown = losses.iter().map(|loss| {
                let (held, debt) = (loss.held as i128, loss.debt as i128);
                (loss.limit.clone(), loss.change, loss.reservations, held, debt, loss.credits as i128)
            });
            shown.eq(wanted.iter().cloned())
        }
        _ => false,
    }
}

fn same_rejection(found: &Rejection, no: &No) -> bool {
    if found.reason == Reason::Frozen && no.reason == Reason::Frozen {
        return found.generation == no.generation && found.retry_after_ms.is_none();
    }
    let same_limit = found.limit == no.limit && found.level == no.level && found.unit == no.unit;
    found.generation == no.generation
        && same_limit
        && found.reason == no.reason
        && found.may_degrade == no.may_degrade
}

/// How far ahead the test checks "never". The calendars' bounds are known for longer.
const NEVER_MS: u64 = 200_000;

/// Checks the suggested wait on the model: if nothing else happens, the refused request fits after it, and not a millisecond
/// earlier.
fn check_wait(found: &Rejection, no: &No, model: &Model) -> Result<(), String> {
    let now = model.clock_ms;
    let problem = match found.retry_after_ms {
        None if model.fits(&no.needs, now + NEVER_MS) && no.reason != Reason::Frozen => {
            "names no wait, and yet it ends"
        }
        Some(_) if no.hint => return Ok(()),
        Some(wait) if !model.fits(&no.needs, now + wait) => "is too early",
        Some(wait) if wait > 0 && model.fits(&no.needs, now + wait - 1) => "is longer than it has to be",
        _ => return Ok(()),
    };
    Err(format!("the Retry-After {problem}: {found:#?}\nof {no:#?}"))
}

/// Compares who is frozen.
pub fn compare_freezes(book: &Book, model: &Model) -> Result<(), String> {
    let found: BTreeSet<Subject> =
        book.freezes().map(|freeze| Subject::of_freeze(&freeze.scope, &freeze.labels)).collect();
    if found == model.frozen {
        return Ok(());
    }
    Err(format!("the book freezes {found:?}\nand the model {:?}", model.frozen))
}

/// Every tenant of the scripts, alone and with each of its users.
fn readers() -> impl Iterator<Item = (TenantId, Option<UserId>)> {
    ["t0", "t1"].into_iter().flat_map(|tenant| {
        [None, Some("u0"), Some("u1")]
            .map(|user| (tenant.parse().unwrap(), user.map(|user| user.parse().unwrap())))
    })
}

/// The tenant, the user and the labels of a lineage below a tenant, if it has labels. Only who asks for them is shown the lineage.
fn reader_of(key: &Key) -> Option<(TenantId, Option<UserId>, Labels)> {
    let user = key.subject.get(Dimension::User).map(|user| user.parse().unwrap());
    let labels = Some(key.subject.labels()).filter(|labels| !labels.is_empty())?;
    Some((key.subject.get(Dimension::Tenant)?.parse().unwrap(), user, labels))
}

/// Checks that a reader is shown only lineages of its tenant, and none of another user.
fn check_reader(key: &Key, tenant: &TenantId, user: Option<&UserId>) -> Result<(), String> {
    let is_own = |name| user.is_some_and(|user| user.as_str() == name);
    if key.subject.get(Dimension::Tenant) == Some(tenant.as_str())
        && key.subject.get(Dimension::User).is_none_or(is_own)
    {
        return Ok(());
    }
    Err(format!("{tenant} with the user {user:?} is shown {key}"))
}
