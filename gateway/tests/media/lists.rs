//! Lists of batches and uploads are the same at every gateway, and need room in the registry.

use futures_util::future::join_all;
use holdfast_client::v1;
use serde_json::{Value, json};

use super::batches::{
    BATCHES, CHATS, MESSAGE_BATCHES, asks, create, id_of, never_asks, plain, send, upload_lines,
};
use super::two_gateways::{RESPONSES, entries, response};
use super::{LIMITS, assert_refused, world};
use crate::admission::shards::cut_off_soon;
use crate::cluster::eventually;
use crate::world::{BalancedGateways, RunningGateway, World, plan};

const FILES: &str = "/v1/files";

pub(super) fn ids(page: &Value) -> Vec<String> {
    page["data"].as_array().unwrap().iter().map(|one| one["id"].as_str().unwrap().to_owned()).collect()
}

/// Reads a list in pages of two, each at the next gateway.
async fn listed(gateways: &BalancedGateways, path: &str, query: &str) -> Vec<String> {
    let cursor = if path == MESSAGE_BATCHES { "after_id" } else { "after" };
    let mut all = Vec::new();
    loop {
        let after = all.last().map(|last| format!("&{cursor}={last}")).unwrap_or_default();
        let page = send(gateways, "acme", "GET", &format!("{path}?limit=2{query}{after}")).await.document();
        all.extend(ids(&page));
        if page["has_more"] == false {
            return all;
        }
    }
}

async fn make(gateway: &RunningGateway, path: &str) -> String {
    id_of(&match path {
        FILES => upload_lines(gateway, "acme", CHATS, &[plain("small")]).await,
        _ => create(gateway, "acme", path, &[plain("small")]).await,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_may_go_to_any_gateway() {
    let world = world().await;
    let gateways = world.gateways(asks).await;
    for path in [FILES, BATCHES, MESSAGE_BATCHES] {
        let mut made = Vec::new();
        for _ in 0..6 {
            made.push(make(&gateways, path).await);
        }
        assert_eq!(listed(&gateways, path, "&order=asc").await, made, "{path}");
        made.reverse();
        assert_eq!(listed(&gateways, path, "").await, made, "{path}");
        assert_eq!(send(&gateways, "beta", "GET", path).await.document()["data"], json!([]));
        if path == FILES {
            // A caller deletes what it has read, and asks for the next page.
            for id in &made[..4] {
                assert_eq!(send(&gateways, "acme", "DELETE", &format!("{path}/{id}")).await.status, 200);
            }
            let page = send(&gateways, "acme", "GET", &format!("{path}?limit=2&after={}", made[1])).await;
            assert_eq!(ids(&page.document()), made[4..]);
        }
    }
    let days = |entry: &v1::RegistryEntry| {
        (entry.value.as_ref().unwrap().ends_at_ms.unwrap() - world.ledger.ledger_ms()).div_ceil(86_400_000)
    };
    let stored = entries(&world, "stored_objects").await;
    assert_eq!(stored.iter().filter(|entry| days(entry) == 30).count(), 24 - 4, "four are deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_ledger_an_open_route_takes_uploads_and_responses_and_refuses_lists() {
    let mut world = World::new(&plan("    on_unavailable: open\n", LIMITS)).await;
    let gateways = world
        .gateways(|config| {
            asks(config);
            cut_off_soon(config);
        })
        .await;
    world.cluster.stop(0);
    let file = make(&gateways, FILES).await;
    id_of(&gateways.post(RESPONSES, &[("x-tenant", "acme")], &response("acme", json!({}))).await);
    for (method, path) in [("GET", FILES.to_owned()), ("DELETE", format!("{FILES}/{file}"))] {
        assert_refused(&send(&gateways, "acme", method, &path).await, 503, "limiter_unavailable");
    }
    world.cluster.start(0);
    let other = world.gateway("c", asks).await;
    eventually("another gateway lists the upload", async || {
        let page = send(&other, "acme", "GET", FILES).await;
        (page.status == 200 && ids(&page.document()) == [file.clone()]).then_some(())
    })
    .await;
}

/// Writes large entries until the tenant has its share of a space.
async fn fill(world: &World, space: &str, tenant: &str) {
    let write = async |name: usize| {
        let request = v1::WriteEntryRequest {
            key: Some(v1::EntryKey {
                space: space.into(),
                tenant: Some(tenant.into()),
                name: format!("~{name}"),
            }),
            expected: None,
            value: Some(v1::EntryValue { bytes: vec![0; 32 << 10].into(), ends_at_ms: None }),
            write: Some(v1::WriteId {
                id: rand::random::<[u8; 16]>().to_vec().into(),
                deadline_ms: world.ledger.ledger_ms() + 200_000,
            }),
        };
        let client = world.ledger.with_patience(crate::cluster::TIMEOUT);
        client
            .write_entry(request)
            .await
            .is_err_and(|error| error.failure().is_some_and(|no| no.is_over_share()))
    };
    for round in 0..300 {
        if join_all((8 * round..8 * round + 8).map(write)).await.contains(&true) {
            return;
        }
    }
    panic!("the share has no end");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_full_share_of_the_registry_refuses_work_before_the_provider_gets_it() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    fill(&world, "running_work", "runs").await;
    fill(&world, "stored_objects", "stores").await;
    let lines = [plain("small")];
    for answer in [
        create(&gateway, "runs", MESSAGE_BATCHES, &lines).await,
        gateway.post(RESPONSES, &[("x-tenant", "runs")], &response("runs", json!({}))).await,
        create(&gateway, "stores", MESSAGE_BATCHES, &lines).await,
        upload_lines(&gateway, "stores", CHATS, &lines).await,
    ] {
        assert_refused(&answer, 503, "share of registry");
    }
    for tenant in ["runs", "stores"] {
        assert_eq!(world.used(tenant, "requests").await, 0);
    }
    assert_eq!(world.seen.count(), 0);
    // The provider numbers its objects, so this is its first one.
    assert!(make(&gateway, MESSAGE_BATCHES).await.starts_with("msgbatch_0000000000000001"));
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_and_refused_uploads_leave_their_room_to_new_ones() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let astray = world
        .gateway("b", |config| {
            never_asks(config);
            config.upstream.url.push_str("/nowhere/v1");
        })
        .await;
    assert_eq!(upload_lines(&astray, "acme", CHATS, &[plain("small")]).await.status, 404);
    eventually("no room is kept", async || entries(&world, "stored_objects").await.is_empty().then_some(()))
        .await;

    // Removing one large entry makes room for some hundred uploads.
    fill(&world, "stored_objects", "acme").await;
    let mut made = Vec::new();
    for large in entries(&world, "stored_objects").await {
        let answer = upload_lines(&gateway, "acme", CHATS, &[plain("small")]).await;
        if answer.status == 200 {
            made.push(id_of(&answer));
            break;
        }
        let write = Some(v1::WriteId {
            id: rand::random::<[u8; 16]>().to_vec().into(),
            deadline_ms: world.ledger.ledger_ms() + 200_000,
        });
        world
            .ledger
            .write_entry(v1::WriteEntryRequest {
                key: large.key,
                expected: Some(large.version),
                value: None,
                write,
            })
            .await
            .unwrap();
    }
    loop {
        match upload_lines(&gateway, "acme", CHATS, &[plain("small")]).await {
            answer if answer.status == 200 => made.push(id_of(&answer)),
            answer => break assert_refused(&answer, 503, "share of registry"),
        }
    }
    for id in &made[made.len() - 3..] {
        assert_eq!(send(&gateway, "acme", "DELETE", &format!("{FILES}/{id}")).await.status, 200);
    }
    make(&gateway, FILES).await;
}
