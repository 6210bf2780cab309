//! The registry of real nodes.

use futures_util::future::join_all;
use holdfast_client::{Client, ErrorReason, v1};
use prost::Message;

use crate::cluster::{Cluster, TIMEOUT};

fn key(space: &str, tenant: &str, name: &str) -> v1::EntryKey {
    v1::EntryKey { space: space.into(), tenant: Some(tenant.into()), name: name.into() }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn one_of_many_writers_wins_and_entries_outlive_their_leader() {
    let mut cluster = Cluster::found(3, |_| {});
    let endpoints = cluster.configs.iter().map(|config| config.client.listen.clone());
    let client = Client::builder(endpoints).connect_lazy().unwrap().with_deadline(TIMEOUT);
    let create = |key| v1::WriteEntryRequest {
        key: Some(key),
        expected: None,
        value: Some(v1::EntryValue { bytes: vec![7; 32_000].into(), ends_at_ms: None }),
        write: Some(v1::WriteId {
            id: rand::random::<[u8; 16]>().to_vec().into(),
            deadline_ms: client.ledger_ms() + 200_000,
        }),
    };
    let claims = Vec::from_iter((0..8).map(|_| create(key("running_work", "acme", "batch"))));
    let claim =
        || join_all(claims.iter().map(async |claim| client.write_entry(claim.clone()).await.unwrap()));
    let (first, entry) = (claim().await, client.entry(key("running_work", "acme", "batch")).await.unwrap());
    assert_eq!(
        Vec::from_iter(first.iter().filter_map(|answer| answer.version)),
        [entry.as_ref().unwrap().version]
    );
    assert_eq!(first.iter().filter(|answer| answer.conflict == entry).count(), 7);
    for name in 0..150 {
        client
            .write_entry(create(key("stored_objects", ["a", "b"][name / 149], &name.to_string())))
            .await
            .unwrap();
    }

    cluster.stop(cluster.leader().await);
    assert!(claim().await == first);
    for (all_tenants, count) in [(false, 149), (true, 150)] {
        let (mut after, mut pages) = (Some(key("stored_objects", "a", "")), Vec::new());
        while after.is_some() {
            let page =
                client.entries(v1::ListEntriesRequest { after, all_tenants, entries_max: 0 }).await.unwrap();
            pages.push(page.entries.len());
            after = page.next;
        }
        assert!(pages.len() > 1 && pages.iter().sum::<usize>() == count, "{pages:?}");
    }

    let mut late = create(key("running_work", "acme", "late"));
    late.write.as_mut().unwrap().deadline_ms = 1;
    assert_eq!(client.write_entry(late).await.unwrap_err().reason(), Some(ErrorReason::IdTooOld));
    let own = key("record", "acme", "gaps");
    let listed =
        client.entries(v1::ListEntriesRequest { after: Some(own.clone()), ..Default::default() }).await;
    for error in
        [listed.err(), client.entry(own.clone()).await.err(), client.write_entry(create(own)).await.err()]
    {
        assert_eq!(error.unwrap().reason(), Some(ErrorReason::Denied));
    }
}

#[test]
fn the_record_of_a_person_has_golden_bytes() {
    let (texts, label) =
        (|text: &str| vec![text.to_owned()], v1::Label { name: "l".into(), value: "v".into() });
    let facts = v1::PersonFacts {
        display_name: Some("A".into()),
        teams: texts("t"),
        labels: vec![label.clone()],
        leads_tenants: texts("u"),
        leads_groups: vec![label],
        role: "r".into(),
    };
    let record = v1::PersonRecord {
        facts: Some(facts),
        rights: Some(v1::PersonFacts::default()),
        claims: vec![v1::PersonClaim { name: "c".into(), values: texts("x") }],
        label_names: texts("l"),
        payer: Some("t".into()),
        signed_in_at_ms: Some(7),
        sessions: vec![v1::PersonSession { hash: vec![9].into(), ends_at_ms: 8 }],
        frozen: Some(v1::PersonStop { at_ms: 1, actor: "k".into(), reason: "w".into(), by_admin: true }),
        removed: Some(v1::PersonStop::default()),
        stopped_in: texts("t"),
        refused_at_ms: Some(9),
    };
    let golden = b"\x0a\x1c\x0a\x01A\x12\x01t\x1a\x06\x0a\x01l\x12\x01v\x22\x01u\x2a\x06\x0a\x01l\x12\x01v\x32\x01r\x12\x00\
        \x1a\x06\x0a\x01c\x12\x01x\x22\x01l\x2a\x01t\x30\x07\x3a\x05\x0a\x01\x09\x10\x08\x42\x0a\x08\x01\x12\x01k\x1a\x01w\x20\x01\x4a\x00\
        \x52\x01t\x58\x09";
    assert_eq!(record.encode_to_vec(), golden);
}

#[test]
fn accepted_gaps_have_golden_bytes() {
    assert_eq!(
        v1::AcceptedGaps { gaps: vec![v1::RowRange { first: 3, last: 5 }] }.encode_to_vec(),
        [0x0a, 4, 0x08, 3, 0x10, 5]
    );
}
