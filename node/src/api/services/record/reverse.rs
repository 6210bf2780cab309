//! Refunds booked usage, which the API calls a *reversal*. The leader reads the booking's rows from the usage record
//! and proposes the command. The response also lists what the refund does not undo, such as a freeze.

use std::sync::Arc;

use holdfast_ledger::ids::{ShardId, TenantId};
use holdfast_ledger::record::FreezeKind;
use holdfast_ledger::shard::Shard;
use holdfast_ledger::usage::reversal::{Obstacle, Recorded, RecordedLeg, Reversed};
use holdfast_ledger::{Answer, Book, Command, Refusal, ReservationId, Unit};
use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::convert::labels::{encode_labels, subject_flags, tenant_flag};
use holdfast_proto::json::words::{argument, grouped_wide, with_currency};
use holdfast_proto::usage::{Selector, is, read_row, reversal_of};
use holdfast_proto::{ErrorReason, Failure, v1};
use tonic::Request;

use super::reading::ReadFailure;
use crate::api::{Context, deadline, failures, fields};
use crate::usage::{Needle, Reader, Scan};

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
    let mut attempts = 1;
    loop {
        // Build the command from the booking's rows.
        let (open_ends, last_row) = cx.replica().read(|book| (book.open_ends(id), book.last_row()));
        let read = move |cx: &Context, reader: &mut Reader<'_>| {
            Ok((read_booking_rows(reader, id, last_row)?, reader.coverage(id.time_ms(), 0, cx.now_ms())?))
        };
        let (rows, coverage) = cx.read_record(None, read).await?;
        let reverse = reversal_of(request.get_ref(), &rows, cx.reversal_window_ms, open_ends)?.ok_or_else(|| {
            let message = "the usage record has no booked request or report with this id; `holdfast usage list` shows the ids. \
                           A request gets its row when it ends. To undo an adjustment, book the opposite one";
            let too_old = |why| format!("this id is older than the usage record: {why}. `holdfast adjust` can still correct a balance");
            Failure::new(ErrorReason::NotFound, coverage.warning().map_or(message.to_owned(), too_old))
        })?;

        // Propose it. If the booking has changed meanwhile, read its rows again.
        let booking = reverse.booking.clone();
        match cx.propose_one(Command::Reverse(Box::new(reverse)), at).await? {
            (Answer::Reversed(reversed), revision) => {
                return Ok(v1::ReverseResponse {
                    revision,
                    stays: cx
                        .replica()
                        .read(|book| describe_remaining_effects(book, &booking, &rows, &reversed)),
                    tenant: booking.who.tenant.map(|name| name.to_string()).unwrap_or_default(),
                    user: booking.who.user.map(|name| name.to_string()),
                    currency: booking.currency,
                    returned: Some(reversed.part.returned.into()),
                    left: Some(reversed.part.left.into()),
                    changed: reversed.is_new,
                });
            }
            (Answer::Refused(Refusal::Reversal(Obstacle::Changed)), _) if attempts < ATTEMPTS_MAX => {
                attempts += 1
            }
            (Answer::Refused(Refusal::Reversal(Obstacle::Left(left))), revision) if !left.is_empty() => {
                let message = format!(
                    "the booking has only {} left",
                    amounts_in_words(&left, booking.currency.as_deref())
                );
                return Err(Failure::new(ErrorReason::Conflict, message).at_revision(revision));
            }
            (Answer::Refused(refusal), revision) => return Err(Failure::from(&refusal).at_revision(revision)),
            _ => return Err(failures::lost_answer()),
        }
    }
}

/// A correction after a refund would give the same usage back twice.
fn may_be_corrected(shard: &Shard) -> bool {
    shard.end.as_ref().is_none_or(|end| !end.said.unknown.is_empty() && end.correction.is_none())
}

/// All rows with this id, up to the number `last_row`. Fails at missing rows, even if an admin has accepted their loss,
/// because one of them may belong to the booking.
fn read_booking_rows(
    reader: &mut Reader<'_>,
    id: ReservationId,
    last_row: u64,
) -> Result<Vec<v1::UsageRow>, ReadFailure> {
    reader.accepted.clear();
    let text = id.to_string();
    let mut rows = Vec::new();
    let first = reader.search_time(id.time_ms().saturating_sub(ID_AHEAD_MS))?;
    let mut scan = Scan::of(first..last_row + 1, Needle::of(&Selector::new(&[is("id", [&text])])?));
    while reader.step(&mut scan, |number, stored| {
        if read_row(stored, number, false)?.id == text {
            rows.push(read_row(stored, number, true)?);
        }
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
