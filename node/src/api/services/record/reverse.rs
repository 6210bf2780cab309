//! Refunds booked usage, which the API calls a *reversal*. The leader reads the booking's rows from the usage record
//! and proposes the command. The response also lists what the refund does not undo, such as a freeze.
//!
//! A request has a second booking if it used units that it had not held, or more than it held on a shard. Each booking gets its own command.

use std::sync::Arc;

use holdfast_ledger::command::Report;
use holdfast_ledger::ids::{ShardId, TenantId, UserId};
use holdfast_ledger::record::FreezeKind;
use holdfast_ledger::shard::Shard;
use holdfast_ledger::usage::reversal::{Obstacle, Recorded, RecordedLeg, Reverse, Reversed};
use holdfast_ledger::{Amounts, Answer, Book, Command, Refusal, ReservationId, Unit};
use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::convert::labels::{encode_labels, subject_flags, tenant_flag};
use holdfast_proto::json::words::{argument, grouped_wide, with_currency};
use holdfast_proto::usage::{
    FieldSet, Selector, find_refundable, is, list_booking_ids, read_row, reversal_of, split_bookings,
};
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::time::Instant;
use tonic::Request;

use super::reading::ReadFailure;
use crate::api::{Context, deadline, failures, fields};
use crate::usage::{Reader, Scan};

/// The ledger refuses the command if the booking has changed since its rows were read. That can happen three times: the
/// booking is corrected, a dispute is opened, and the dispute is decided.
const ATTEMPTS_MAX: usize = 4;

/// How far the time in an id may be ahead of its first row, ms. The id of a request on emergency capacity has the time
/// of a gateway's or a caller's clock.
const ID_AHEAD_MS: u64 = 24 * 3_600_000;

pub(super) async fn propose(
    cx: &Arc<Context>,
    request: Request<v1::ReverseRequest>,
) -> Result<v1::ReverseResponse, Failure> {
    let at = deadline::for_call(request.metadata(), cx.bounds.deadline)?;
    let id: ReservationId = fields::parse_name("booking", &request.get_ref().booking)?;
    cx.wait_for_read_point(false, at).await?;
    if cx.replica().read(|book| book.shard(ShardId(id.0)).is_some_and(may_be_corrected)) {
        let message = format!(
            "the usage of this shard is not final; state it with `holdfast shard close {id} --actual tokens=AMOUNT --reason TEXT`"
        );
        return Err(Failure::new(ErrorReason::WrongState, message));
    }
    let mut response = v1::ReverseResponse::default();
    for attempts_left in (0..ATTEMPTS_MAX).rev() {
        let bookings = read_bookings(cx, request.get_ref(), id).await?;
        let left = cx.replica().read(|book| {
            bookings.iter().fold(Amounts::NONE, |sum, one| sum.joined(&book.find_left_before(&one.reverse)))
        });
        match propose_each(cx, bookings, at, &mut response).await? {
            None => break,
            // A booking has changed meanwhile, so read the rows again.
            Some((Refusal::Reversal(Obstacle::Changed), _)) if attempts_left > 0 => {}
            Some((Refusal::Reversal(Obstacle::Left(_)), revision)) if !left.is_empty() => {
                let left = amounts_in_words(&left, response.currency.as_deref());
                let message = format!("the booking has only {left} left");
                return Err(Failure::new(ErrorReason::Conflict, message).at_revision(revision));
            }
            Some((refusal, revision)) => return Err(Failure::from(&refusal).at_revision(revision)),
        }
    }
    Ok(response)
}

/// One booking of a request.
struct Booking {
    rows: Vec<v1::UsageRow>,
    reverse: Reverse,
    /// False: the refund takes nothing from it.
    is_included: bool,
}

/// Reads the bookings of a request, and decides what the refund takes from each.
async fn read_bookings(
    cx: &Arc<Context>,
    request: &v1::ReverseRequest,
    id: ReservationId,
) -> Result<Vec<Booking>, Failure> {
    let late_id = Report::late_id(id);
    let (own_ends, late_ends, last_row) =
        cx.replica().read(|book| (book.open_ends(id), book.open_ends(late_id), book.last_row()));
    let read = move |cx: &Context, reader: &mut Reader<'_>| {
        Ok((read_booking_rows(reader, id, last_row)?, reader.coverage(id.time_ms(), 0, cx.now_ms())?))
    };
    let (rows, coverage) = cx.read_record(None, read).await?;
    let mut bookings = Vec::new();
    for rows in split_bookings(id, &rows) {
        if let Some(mut reverse) = reversal_of(request, &rows, cx.reversal_window_ms, own_ends)? {
            if reverse.booking.id == late_id {
                reverse.booking.open_ends = late_ends;
            }
            bookings.push(Booking { rows, reverse, is_included: true });
        }
    }
    if bookings.is_empty() {
        let message = "the usage record has no booked request or report with this id; `holdfast usage list` shows the ids. \
                       A request gets its row when it ends. To undo an adjustment, book the opposite one";
        let too_old = |why| {
            format!(
                "this id is older than the usage record: {why}. `holdfast adjust` can still correct a balance"
            )
        };
        return Err(Failure::new(
            ErrorReason::NotFound,
            coverage.warning().map_or(message.to_owned(), too_old),
        ));
    }
    if let [own, late] = bookings.as_mut_slice() {
        cx.replica().read(|book| divide_refund(book, own, late));
    }
    Ok(bookings)
}

/// Takes a refund from the late booking first, because only that one lowers the limits after a request on a shard. If the ledger
/// would refuse one booking, only that one is proposed, so that the refusal changes nothing.
fn divide_refund(book: &Book, own: &mut Booking, late: &mut Booking) {
    let asked = own.reverse.amounts;
    let late_left = book.find_left_before(&late.reverse);
    for (unit, amount) in asked.iter() {
        let late_share = amount.min(late_left.get(unit).unwrap_or(0));
        late.reverse.amounts.set(unit, (late_share > 0).then_some(late_share));
        // The ledger refuses an amount of 0.
        own.reverse.amounts.set(unit, (late_share < amount || amount == 0).then_some(amount - late_share));
    }
    let refusals = [&own, &late].map(|booking| book.find_reversal_refusal(&booking.reverse));
    let has_nothing_left = Some(Refusal::Reversal(Obstacle::Left(Amounts::NONE)));
    for (booking, refusal) in [&mut *own, &mut *late].into_iter().zip(&refusals) {
        let has_share =
            if asked.is_empty() { *refusal != has_nothing_left } else { !booking.reverse.amounts.is_empty() };
        // An id that has refunded something else from either booking is refused.
        booking.is_included = has_share || *refusal == Some(Refusal::AdjustmentConflict);
    }
    let is_late_refused = late.is_included && refusals[1].is_some();
    own.is_included = !late.is_included || (own.is_included && !is_late_refused);
}

/// Proposes the commands in order, and describes their sum in `response`. Stops at the first refusal, and returns it with its revision.
async fn propose_each(
    cx: &Arc<Context>,
    bookings: Vec<Booking>,
    at: Instant,
    response: &mut v1::ReverseResponse,
) -> Result<Option<(Refusal, u64)>, Failure> {
    let (mut returned, mut left) = (Amounts::NONE, Amounts::NONE);
    response.stays.clear();
    for Booking { rows, reverse, is_included } in bookings {
        let booking = reverse.booking.clone();
        response.tenant = booking.who.tenant.as_ref().map(TenantId::to_string).unwrap_or_default();
        response.user = booking.who.user.as_ref().map(UserId::to_string);
        response.currency = response.currency.take().or(booking.currency.clone());
        if !is_included {
            left = left.joined(&find_refundable(&rows)?.map_or(Amounts::NONE, |found| found.rest.cost));
            continue;
        }
        let (answer, revision) = cx.propose_one(Command::Reverse(Box::new(reverse)), at).await?;
        let reversed = match answer {
            Answer::Reversed(reversed) => reversed,
            Answer::Refused(refusal) => return Ok(Some((refusal, revision))),
            _ => return Err(failures::lost_answer()),
        };
        let mut notes =
            cx.replica().read(|book| describe_remaining_effects(book, &booking, &rows, &reversed));
        notes.retain(|note| !response.stays.contains(note));
        response.stays.extend(notes);
        response.revision = revision;
        response.changed |= reversed.is_new;
        returned = returned.joined(&reversed.part.returned);
        left = left.joined(&reversed.part.left);
    }
    response.returned = Some(returned.into());
    response.left = Some(left.into());
    Ok(None)
}

/// A correction after a refund would give the same usage back twice.
fn may_be_corrected(shard: &Shard) -> bool {
    shard.end.as_ref().is_none_or(|end| !end.said.unknown.is_empty() && end.correction.is_none())
}

/// All rows of the request with this id, up to the number `last_row`. Fails at missing rows, even if an admin has accepted their loss,
/// because one of them may belong to the booking.
fn read_booking_rows(
    reader: &mut Reader<'_>,
    id: ReservationId,
    last_row: u64,
) -> Result<Vec<v1::UsageRow>, ReadFailure> {
    reader.accepted.clear();
    let mut rows = Vec::new();
    let first = reader.search_time(id.time_ms().saturating_sub(ID_AHEAD_MS))?;
    let mut scan = Scan::of(first..last_row + 1, &Selector::new(&[is("id", list_booking_ids(id))])?);
    while reader.step(&mut scan, FieldSet::ALL, |number, stored| {
        rows.push(read_row(stored, number, true)?);
        Ok(true)
    })? {}
    Ok(rows)
}

/// Lists what the refund does not undo.
fn describe_remaining_effects(
    book: &Book,
    booking: &Recorded,
    rows: &[v1::UsageRow],
    reversed: &Reversed,
) -> Vec<v1::ReversalNote> {
    let mut notes = Vec::new();
    let Some(tenant) = &booking.who.tenant else { return Vec::new() };
    note_freezes(&mut notes, book, booking, tenant);
    note_buckets(&mut notes, rows);
    let has_summed_dispute =
        || book.disputes_after(None).any(|dispute| dispute.is_sum && dispute.tenant == *tenant);
    if rows.iter().any(|row| row.disputed.is_some()) && has_summed_dispute() {
        let text =
            "The tenant has a sum of disputes, which may have the disputed part of this booking. It stays.";
        add_note(
            &mut notes,
            "summed_dispute",
            text.into(),
            Some(format!("disputed list{}", tenant_flag(tenant.as_str()))),
        );
    }
    note_ended_epochs(&mut notes, booking, reversed);
    if rows.iter().any(|row| row.kind() == v1::UsageKind::ShardRun) {
        add_note(
            &mut notes,
            "shard",
            "The request ran on an emergency shard, whose usage stays on the limits.".into(),
            None,
        );
    }
    notes
}

/// Adds a note for each freeze of the booking's route that covers its user.
fn note_freezes(notes: &mut Vec<v1::ReversalNote>, book: &Book, booking: &Recorded, tenant: &TenantId) {
    for freeze in book.freezes().filter(|freeze| freeze.scope.tenant == *tenant) {
        let v1::FreezeScope { tenant, user, route, model, region, .. } = (&freeze.scope).into();
        let covers_user = freeze.scope.user.is_none() || freeze.scope.user == booking.who.user;
        let covers_route =
            freeze.scope.only_route().is_none_or(|only| Some(only) == booking.who.route.as_ref());
        // A close, or the stop of a person, is no effect of a booking.
        if covers_user && covers_route && freeze.scope.kind == FreezeKind::Ordinary {
            let labels = encode_labels(&freeze.labels);
            let flags = subject_flags(&v1::LimitSubject {
                tenant: Some(tenant),
                user,
                model,
                region,
                labels,
                ..Default::default()
            });
            let command = format!("route unfreeze {}{flags} --reason reversed", argument(&route));
            add_note(notes, "freeze", format!("The route {route} stays frozen."), Some(command));
        }
    }
}

/// Adds a note for each rate limit of the booking.
fn note_buckets(notes: &mut Vec<v1::ReversalNote>, rows: &[v1::UsageRow]) {
    let legs = rows.iter().find_map(|row| row.receipt.as_ref()).into_iter().flat_map(|receipt| &receipt.legs);
    // A leg that has no epoch and counts no slots belongs to a bucket, a rate limit.
    for leg in legs.filter(|leg| leg.epoch_start_ms.is_none() && leg.unit() != v1::Unit::Slots) {
        let text = format!(
            "The bucket {} gets nothing back. It refills by itself; a grant ends its debt at once.",
            leg.limit
        );
        add_note(notes, "bucket", text, None);
    }
}

/// Adds notes for each leg whose epoch has ended.
fn note_ended_epochs(notes: &mut Vec<v1::ReversalNote>, booking: &Recorded, reversed: &Reversed) {
    for RecordedLeg { lineage, unit, amount, .. } in &reversed.ended {
        let limit = &lineage.limit;
        add_note(
            notes,
            "ended_epoch",
            format!("The booking's period of {limit} has ended, so the refund only repays debt there."),
            None,
        );
        let shown = match (unit, &booking.currency) {
            (Unit::Micros, Some(currency)) => with_currency(*amount, currency),
            _ => format!("{} {unit}", grouped_wide((*amount).into())),
        };
        if *amount > 0 {
            let command = format!(
                "adjust {limit}{} --grant {amount} --reason reversed",
                subject_flags(&lineage.as_ref().into())
            );
            add_note(
                notes,
                "repaid_debt",
                format!("The running period of {limit} has repaid {shown} of earlier debt. That stays used."),
                Some(command),
            );
        }
    }
}

/// `command` has the arguments of a `holdfast` command that deals with the effect.
fn add_note(notes: &mut Vec<v1::ReversalNote>, kind: &str, text: String, command: Option<String>) {
    notes.push(v1::ReversalNote {
        kind: kind.into(),
        text,
        command: command.map(|words| format!("holdfast {words}")),
    });
}
