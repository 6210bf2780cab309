//! The usage record equals the ledger. On every member it has no gap and the same rows. Each booking that a client was told of is in
//! it once, with its amounts, and no booking is in it twice. The legs of each account add up to the book or to the account's statement.
//!
//! This does not use the code of `holdfast usage verify`. The book is a new one that applies the committed order.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, BookSnapshot};
use holdfast_proto::v1::UsageKind;

use super::{Finding, Findings};
use crate::applied::{CommittedOrder, NodeApplied};
use crate::history::{Operation, ReceiptFacts, Words};
use crate::record::{NodeRecord, RowFacts, UNITS, account_name};

/// The names of [`UNITS`] in receipts.
const UNIT_WORDS: [&str; 3] = ["requests", "tokens", "micros"];

/// Checks the record of each member. Without records it finds nothing.
pub fn check(operations: &[Operation], applied: &[NodeApplied], records: &[NodeRecord]) -> Vec<Finding> {
    let mut findings = Findings::new("record");
    for (at, record) in records.iter().enumerate() {
        let mut problems = record.problems.clone();
        // A record that equals an earlier one needs no second check.
        let is_judged =
            records[..at].iter().any(|other| (other.last, &other.rows) == (record.last, &record.rows));
        if !is_judged {
            problems.extend(gaps(record));
            problems.extend(difference(record, &records[0]));
            problems.extend(check_bookings(operations, &record.rows));
            problems.extend(check_amounts_and_legs(&record.rows));
            match book_at(applied, record.last) {
                Some(book) => problems.extend(check_sums(&record.rows, &book)),
                None => {
                    problems.push(format!("no entry of the committed order ends with row {}", record.last))
                }
            }
        }
        for problem in problems {
            findings.violation(format!("node {}: {problem}", record.node));
        }
    }
    findings.finish()
}

fn gaps(record: &NodeRecord) -> Vec<String> {
    let mut problems = Vec::new();
    let mut next = 1;
    for number in record.rows.iter().map(|row| row.number).chain([record.last + 1]) {
        if number > next {
            problems.push(format!("it lacks rows {next} to {}", number - 1));
        } else if number < next {
            problems.push(format!("row {number} comes after row {}", next - 1));
        }
        next = number + 1;
    }
    problems
}

/// The first row that both members have, and that differs.
fn difference(record: &NodeRecord, other: &NodeRecord) -> Option<String> {
    let others: BTreeMap<u64, &RowFacts> = other.rows.iter().map(|row| (row.number, row)).collect();
    let (own, theirs) = record
        .rows
        .iter()
        .find_map(|row| Some((row, others.get(&row.number).filter(|theirs| **theirs != row)?)))?;
    Some(format!("row {} differs from that of node {}: {own:?} against {theirs:?}", own.number, other.node))
}

/// A step in the life of a reservation or a run. The record may have at most one row for each id and step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    End,
    Correction,
    Run,
}

fn step_of(kind: UsageKind) -> Option<Step> {
    use UsageKind::{
        Correction, Estimate, Expiry, OpenRun, Release, Report, Resolution, Settlement, ShardRun,
    };
    match kind {
        Settlement | Estimate | Report | Resolution | Release | Expiry => Some(Step::End),
        Correction => Some(Step::Correction),
        ShardRun | OpenRun => Some(Step::Run),
        _ => None,
    }
}

/// Compares the rows with the receipts that clients got.
fn check_bookings(operations: &[Operation], rows: &[RowFacts]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut by_id = BTreeMap::new();
    for row in rows {
        if let Some(first) = step_of(row.kind).and_then(|step| by_id.insert((row.id.as_str(), step), row)) {
            problems.push(format!("{} is booked twice, in rows {} and {}", row.id, first.number, row.number));
        }
    }
    // The tenant's reservation has the row of a request. Its attempts at upstreams have none.
    let attempts = operations.iter().filter(|operation| operation.call.upstream().is_some());
    let attempts: BTreeSet<&str> = attempts.map(|operation| operation.id.as_str()).collect();
    for row in rows.iter().filter(|row| attempts.contains(row.id.as_str())) {
        problems.push(format!("{} is an attempt at an upstream, but has row {}", row.id, row.number));
    }
    let answered = operations
        .iter()
        .filter(|operation| !operation.is_ahead_of_the_book() && !attempts.contains(operation.id.as_str()));
    let ended = answered.filter_map(Operation::receipt).filter(|receipt| receipt.ended_revision.is_some());
    // One receipt for each step of a reservation. The checker `receipts` finds those that contradict each other.
    let ended: BTreeMap<_, _> =
        ended.map(|receipt| ((&receipt.id, receipt.extras.corrected.is_some()), receipt)).collect();
    for receipt in ended.into_values() {
        let row = |step| by_id.get(&(receipt.id.as_str(), step)).copied();
        let problem = compare(receipt, row(Step::End), row(Step::Correction));
        problems.extend(
            problem.map(|problem| {
                format!("{} was acknowledged as {}, but {problem}", receipt.id, receipt.state)
            }),
        );
    }
    problems
}

/// Compares a receipt with the rows of its reservation's end and correction. Returns the first difference.
fn compare(receipt: &ReceiptFacts, end: Option<&RowFacts>, correction: Option<&RowFacts>) -> Option<String> {
    let Some(end) = end else { return Some("has no row".to_owned()) };
    let kind = match receipt.state.as_str() {
        "RELEASED" => UsageKind::Release,
        "EXPIRED" => UsageKind::Expiry,
        _ if receipt.extras.resolved_by.is_some() => UsageKind::Resolution,
        _ if receipt.extras.estimated => UsageKind::Estimate,
        _ => UsageKind::Settlement,
    };
    let in_receipt =
        (kind, receipt.ended_revision, receipt.tenant.as_str(), receipt.user.as_deref().unwrap_or_default());
    if (end.kind, Some(end.revision), end.tenant.as_str(), end.user.as_str()) != in_receipt {
        return Some(format!("its row is {end:?} instead of {in_receipt:?}"));
    }

    if !amounts_fit(receipt.actual.as_ref(), &[end]) {
        return Some(format!(
            "row {} has the amounts {:?} instead of {:?}",
            end.number, end.amounts, receipt.actual
        ));
    }
    let corrected = receipt.extras.corrected.as_ref()?;
    let Some(correction) = correction else { return Some("its correction has no row".to_owned()) };
    (!amounts_fit(Some(corrected), &[end, correction])).then(|| {
        format!("the amounts of rows {} and {} do not add up to {corrected:?}", end.number, correction.number)
    })
}

/// Whether each amount of a receipt lies between the booked amount, and that amount plus the disputed one. It is a range
/// because a part that only limits above the tenant dispute is in both `amounts` and `disputed`.
fn amounts_fit(in_receipt: Option<&Words>, rows: &[&RowFacts]) -> bool {
    UNIT_WORDS.iter().enumerate().all(|(unit, word)| {
        let in_receipt =
            in_receipt.and_then(|in_receipt| in_receipt.get(*word)).map_or(0, |amount| i128::from(*amount));
        let booked: i128 = rows.iter().map(|row| row.amounts[unit]).sum();
        (booked..=booked + rows.last().map_or(0, |row| row.disputed[unit])).contains(&in_receipt)
    })
}

/// Checks that the amounts of each row equal its legs on the tenant's accounts. The rows of one shard are added up
/// first, together with any rows of its runs.
fn check_amounts_and_legs(rows: &[RowFacts]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut shards = BTreeMap::<&str, Vec<&RowFacts>>::new();
    let mut compare = |what: &dyn Fn() -> String, rows: &[&RowFacts]| {
        let mut accounts = BTreeMap::<_, i128>::new();
        for leg in rows.iter().flat_map(|row| &row.legs).filter(|leg| leg.is_of_tenant) {
            *accounts.entry((&leg.account, UNITS.iter().position(|unit| *unit == leg.unit))).or_default() +=
                leg.amount;
        }
        for ((account, unit), booked) in accounts {
            let amount: i128 = rows.iter().filter_map(|row| Some(row.amounts[unit?])).sum();
            // A row cannot show an amount beyond 64 bits, so such amounts are not compared.
            if amount != booked && amount.abs() < u64::MAX.into() {
                problems.push(format!("{} has the amount {amount}, but books {booked} on {account}", what()));
            }
        }
    };
    for row in rows {
        match row.shard.as_str() {
            "" => compare(&|| format!("row {}", row.number), &[row]),
            shard => shards.entry(shard).or_default().push(row),
        }
    }
    for (shard, rows) in &shards {
        compare(&|| format!("shard {shard}"), rows);
    }
    problems
}

/// Replays the entries, and returns the latest state whose last row has the number `last`. The final state may be too
/// new, because timers may have added rows after the record was read.
fn book_at(applied: &[NodeApplied], last: u64) -> Option<BookSnapshot> {
    let mut book = Book::new();
    let mut latest = (last == 0).then(|| book.snapshot());
    for entry in CommittedOrder::merge(applied).entries() {
        if entry.revision_before != book.revision() || book.last_row() > last {
            break;
        }
        book.apply_entry(&entry.header, &entry.commands);
        if book.last_row() == last {
            latest = Some(book.snapshot());
        }
    }
    latest
}

/// Compares the legs of each account with what the book and the statements have.
fn check_sums(rows: &[RowFacts], book: &BookSnapshot) -> Vec<String> {
    // For each account, index 0 is the sum of its legs. Index 1 is its usage in the book or in its statement.
    let mut accounts = BTreeMap::<String, [i128; 2]>::new();
    for row in rows {
        for (side, usage) in row.legs.iter().map(|leg| (0, leg)).chain(row.statement.iter().map(|it| (1, it)))
        {
            accounts.entry(usage.account.clone()).or_default()[side] += usage.amount;
        }
    }
    book.each_total(|lineage, account, booked| {
        let subject = (&*lineage.key).into();
        let shadow = lineage.key.lane == Lane::Shadow;
        let name = account_name(&subject, shadow, account.epoch_start_ms.unwrap_or(0), account.generation);
        accounts.entry(name).or_default()[1] += i128::from(booked.balance) + booked.by_shards;
    });
    // Legs and balances have 64 bits.
    let differing = accounts.into_iter().filter(|(_, [legs, booked])| *legs as u64 != *booked as u64);
    differing
        .map(|(account, [legs, booked])| {
            format!("the legs of {account} add up to {legs}, but the ledger has {booked}")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::fixture::Story;
    use crate::record::AccountUsage;

    /// The findings after a change of the second member's record.
    fn details(change: impl FnOnce(&mut NodeRecord)) -> String {
        let story = Story::with_corrected_estimate();
        let mut records = [story.record(1), story.record(2)];
        change(&mut records[1]);
        let findings = check(&story.operations, &story.applied(), &records);
        findings.into_iter().map(|finding| finding.detail + "\n").collect()
    }

    fn row(record: &mut NodeRecord, kind: UsageKind) -> &mut RowFacts {
        record.rows.iter_mut().find(|row| row.kind == kind).unwrap()
    }

    #[track_caller]
    fn assert_finds(details: &str, all: &[&str]) {
        assert!(details.lines().all(|line| line.starts_with("node 2: ")), "{details}");
        for words in all {
            assert!(details.contains(words), "{words:?} is not in:\n{details}");
        }
    }

    #[test]
    fn the_rows_of_the_book_pass() {
        assert_eq!(details(|_| {}), "");
    }

    #[test]
    fn a_missing_row_is_found() {
        let found = details(|record| record.rows.retain(|row| row.kind != UsageKind::Estimate));
        assert_finds(&found, &["it lacks rows", "but has no row", "add up to -8, but the ledger has 12"]);
        assert_finds(
            &details(|record| drop(record.rows.pop())),
            &["it lacks rows", "its correction has no row"],
        );
    }

    #[test]
    fn a_booking_that_never_got_a_number_is_found() {
        let found = details(|record| record.last = record.rows.pop().unwrap().number - 1);
        assert_finds(&found, &["its correction has no row"]);
    }

    #[test]
    fn a_doubled_row_is_found() {
        let found = details(|record| {
            let again = row(record, UsageKind::Estimate).clone();
            record.rows.push(again);
        });
        assert_finds(&found, &["comes after row", "is booked twice", "add up to 32, but the ledger has 12"]);
    }

    #[test]
    fn a_doubled_row_that_nobody_was_told_of_is_found() {
        let story = Story::with_corrected_estimate();
        let mut record = story.record(2);
        let again = row(&mut record, UsageKind::Estimate).clone();
        record.rows[0] = RowFacts { number: 1, legs: Vec::new(), ..again };
        let findings = check(&[], &story.applied(), &[record]);
        assert!(findings.len() == 1 && findings[0].detail.contains("is booked twice"), "{findings:?}");
    }

    #[test]
    fn a_wrong_amount_is_found() {
        let found = details(|record| row(record, UsageKind::Estimate).amounts[1] += 1);
        assert_finds(&found, &["has the amounts", "has the amount 21, but books 20"]);
        let found = details(|record| row(record, UsageKind::Correction).amounts[1] -= 1);
        assert_finds(&found, &["do not add up to"]);
        let found = details(|record| row(record, UsageKind::Estimate).legs[0].amount += 1);
        assert_finds(&found, &["add up to 13, but the ledger has 12"]);
    }

    #[test]
    fn a_row_of_another_tenant_is_found() {
        let found = details(|record| row(record, UsageKind::Estimate).tenant = "other".into());
        assert_finds(&found, &["its row is"]);
    }

    #[test]
    fn members_that_differ_are_found() {
        assert_finds(&details(|record| record.rows[0].hash ^= 1), &["row 1 differs from that of node 1"]);
    }

    #[test]
    fn what_a_member_reports_is_a_finding() {
        assert_finds(&details(|record| record.problems.push("it is broken".into())), &["it is broken"]);
    }

    #[test]
    fn a_shard_adds_up_with_and_without_its_runs() {
        let any = Story::with_corrected_estimate().record(1).rows.remove(0);
        let leg = AccountUsage { account: "pool".into(), is_of_tenant: true, unit: UNITS[0], amount: 7 };
        let of_shard =
            |requests, legs| RowFacts { shard: "s".into(), amounts: [requests, 0, 0], legs, ..any.clone() };
        let (run, end) = (of_shard(2, vec![]), |requests| of_shard(requests, vec![leg.clone()]));
        assert_eq!(check_amounts_and_legs(&[end(7)]), [""; 0]);
        assert_eq!(check_amounts_and_legs(&[run.clone(), end(5)]), [""; 0]);
        assert_eq!(check_amounts_and_legs(&[end(7), run.clone(), of_shard(-2, vec![])]), [""; 0]);
        assert_eq!(check_amounts_and_legs(&[run, end(7)]), ["shard s has the amount 9, but books 7 on pool"]);
    }
}
