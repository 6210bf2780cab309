//! Tests of the charges that stand for reports before rules version 10.
#![allow(clippy::unwrap_used)]
use std::path::Path;
use std::time::Duration;

use holdfast_proto::ledger::record::Lane;

use super::*;
use crate::admission::engine::limits::JOURNAL_QUEUE_MAX;

/// The charges of a gateway that cannot reach a ledger.
fn start(dir: &Path) -> (Charges, Arc<Journal>) {
    let (journal, left) = Journal::open(dir, None).unwrap();
    let journal = Arc::new(journal);
    let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
    (
        Charges::new(
            Arc::clone(&journal),
            &left,
            &client,
            Arc::new(AdmissionMetrics::default()),
            Source::ENVOY,
        ),
        journal,
    )
}

fn lineage(limit: &str) -> LineageKey {
    LineageKey {
        limit: limit.parse().unwrap(),
        tenant: Some("acme".parse().unwrap()),
        user: Some("auth0|5f7c".parse().unwrap()),
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    }
}

fn amounts(charges: &[Charge]) -> Vec<(&str, u64)> {
    charges.iter().map(|charge| (charge.lineage.limit.as_str(), charge.amount)).collect()
}

#[tokio::test]
async fn reports_are_added_up_and_survive_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let (charges, journal) = start(dir.path());
    assert!(charges.mark_as_charged(1) && !charges.mark_as_charged(1) && charges.has(1) && !charges.has(2));
    let usage = |amount: u64| ["a", "b"].into_iter().map(move |limit| (lineage(limit), amount));
    charges.add(1, usage(5));
    charges.add(2, usage(7));
    journal.close().await;

    let (charges, journal) = start(dir.path());
    charges.add(3, usage(1));
    let left = charges.take_oldest();
    assert_eq!(amounts(&left), [("a", 12), ("b", 12)]);
    assert_eq!(left[0].id, None);
    let next = charges.take_oldest();
    assert_eq!(amounts(&next), [("a", 1), ("b", 1)]);
    assert_eq!(next.iter().map(|charge| charge.number).collect::<Vec<_>>(), [3, 4]);
    assert_eq!(charges.take_oldest(), []);
    journal.close().await;
}

/// More than the journal can take at once.
#[tokio::test]
async fn a_flood_of_charges_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let (charges, journal) = start(dir.path());
    let most = 5 * JOURNAL_QUEUE_MAX;
    charges.add(1, (0..most).map(|limit| (lineage(&format!("limit-{limit}")), 1)));
    while !charges.write_missing_to_journal() {
        sleep(Duration::from_millis(1)).await;
    }
    journal.close().await;
    let (charges, journal) = start(dir.path());
    assert_eq!(charges.lock_open_charges().left.len(), most);
    journal.close().await;
}

#[tokio::test]
async fn a_round_takes_the_oldest_charges() {
    let dir = tempfile::tempdir().unwrap();
    let (charges, journal) = start(dir.path());
    let limits = (0..2 * ENVOY_CHARGES_AT_ONCE).rev();
    charges.add(1, limits.map(|limit| (lineage(&format!("limit-{limit:02}")), 1)));
    let numbers = |charges: Vec<Charge>| charges.iter().map(|charge| charge.number).max();
    assert_eq!(numbers(charges.take_oldest()), Some(ENVOY_CHARGES_AT_ONCE as u64));
    assert_eq!(numbers(charges.take_oldest()), Some(2 * ENVOY_CHARGES_AT_ONCE as u64));
    journal.close().await;
}

#[test]
fn the_same_report_has_the_same_id_at_every_gateway() {
    let charge = |number: u64, reports: &[u128]| {
        let (lineage, id) = (Arc::new(lineage("a")), None);
        let mut charge = Charge { number, lineage, amount: 0, reports: 0, id, is_kept: true };
        for report in reports.iter() {
            charge.add(*report, 5);
        }
        charge
    };
    let id = charge(1, &[7]).new_id(10_001);
    assert_eq!((id, id.time_ms()), (charge(2, &[7]).new_id(14_999), 10_000));
    assert_ne!(id, charge(1, &[8]).new_id(10_001));
    assert_ne!(id, charge(1, &[7, 7]).new_id(10_001));
    assert_ne!(id, charge(1, &[7]).new_id(15_000));
}

#[test]
fn stored_bytes_do_not_change_by_accident() {
    let lineage = Arc::new(LineageKey { user: None, ..lineage("a") });
    let charge = Charge { number: 258, lineage, amount: 7, reports: 0, id: None, is_kept: true };
    let wanted = [0x12, 9, 0x0A, 1, b'a', 0x12, 4, b'a', b'c', b'm', b'e', 0x22, 2, 0x18, 7];
    assert_eq!(charge.encode(None), wanted);
    assert_eq!(charge.key(), [0, 0, 0, 0, 0, 0, 1, 2]);
    let id = charge.new_id(10_000);
    let entry =
        Entry { space: Space::ENVOY_CHARGES, key: charge.key().to_vec(), value: charge.encode(Some(id)) };
    let read = Charge::read(&entry).unwrap();
    assert_eq!(read, Charge { id: Some(id), reports: read.reports, ..charge });
}
