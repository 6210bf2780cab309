//! `History` finds ended reservations and events: in the usage record, and before it in the history index.

use holdfast_proto::v1;
use holdfast_proto::v1::read_history_request::Of;

use crate::client::*;
use crate::cluster::{Cluster, eventually};

type History = v1::history_client::HistoryClient<tonic::transport::Channel>;

fn ask(of: Of) -> v1::ReadHistoryRequest {
    v1::ReadHistoryRequest { of: Some(of), ..v1::ReadHistoryRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_reservations_and_events_are_found() {
    found_under(9).await;
    let cluster = found_under(10).await;
    assert!(!cluster.configs[0].data_dir.join("history").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_stays_readable_after_the_upgrade() {
    let mut cluster = found_under(9).await;
    cluster.stop(0);
    cluster.configs[0].rules_version = 10;
    cluster.start(0);
    let channel = cluster.channel(cluster.leader().await);
    let finish = v1::FinishUpgradeRequest { actor: "ops".into(), ..Default::default() };
    v1::upgrades_client::UpgradesClient::new(channel.clone()).finish(finish).await.unwrap();
    let (mut ledger, id) = (Ledger::new(channel.clone()), id());
    ledger.reserve(reserve(&id, "acme", 600)).await.unwrap();
    ledger.release(v1::ReleaseRequest { id }).await.unwrap();
    let read = async || History::new(channel.clone()).read(ask(Of::Tenant("acme".into()))).await.ok();
    let page = eventually("the index is open", read).await.into_inner();
    let state = |entry: &v1::HistoryEntry| match &entry.what {
        Some(v1::history_entry::What::Ended(receipt)) => Some(receipt.state()),
        _ => None,
    };
    let states: Vec<_> = page.entries.iter().filter_map(state).collect();
    assert_eq!(
        (states, page.complete_from_revision),
        (vec![v1::ReservationState::Settled, v1::ReservationState::Released], 1)
    );
}

/// Settles a reservation under a rules version, and finds it before and after a restart.
async fn found_under(rules_version: u32) -> Cluster {
    let mut cluster =
        Cluster::found(1, |config| (config.history.enabled, config.rules_version) = (true, rules_version));
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), &plan_for_earlier_rules()).await;
    let mut ledger = Ledger::new(channel.clone());
    let id = id();
    ledger.reserve(reserve(&id, "acme", 600)).await.unwrap();
    ledger.start(start(&id, "op")).await.unwrap();
    let settled = receipt(ledger.settle(settle(&id, "op", 200)).await.unwrap().into_inner());

    for _ in 0..2 {
        let mut history = History::new(cluster.channel(0));
        let found = eventually("the settlement is in the index", async || {
            let page = History::new(cluster.channel(0))
                .read(ask(Of::Reservation(id.clone())))
                .await
                .ok()?
                .into_inner();
            page.entries.first().cloned()
        })
        .await;
        assert_eq!(found.what, Some(v1::history_entry::What::Ended(settled.clone())));
        let page = history.read(ask(Of::Tenant("acme".into()))).await.unwrap().into_inner();
        assert!(page.complete_from_revision >= 1 && page.indexed_revision >= settled.ended_revision());
        assert!(page.entries.iter().any(|entry| entry.revision == settled.ended_revision()), "{page:#?}");
        assert_invalid(history.read(ask(Of::Reservation("x".into()))).await, "reservation");
        assert_invalid(history.read(v1::ReadHistoryRequest::default()).await, "of");
        cluster.stop(0);
        cluster.start(0);
        cluster.leader().await;
    }
    cluster
}
