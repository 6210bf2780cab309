//! Settlements over the JSON API while the ledger is away.

use holdfast_client::{Amounts, CallError, Request, ReservationId, Unit, v1};
use holdfast_proto::ledger::command::Report;
use serde_json::json;

use crate::admission::shards::{POOL, ROUTE, cut_off_soon};
use crate::api::on_shards::{started, warm};
use crate::api::reservations::{new_id, post, reserve, with};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str =
    "  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000, every: lifetime } }\n";

/// Whether the gateway says that it has stored the settlement.
async fn is_kept(gateway: &RunningGateway, who: &str, id: ReservationId, tokens: u64) -> bool {
    let answer = post(gateway, who, id, "settle", json!({"used": {"tokens": tokens}})).await;
    assert!(answer.status.is_server_error(), "{}", answer.text);
    let problem = answer.document();
    answer.status == 504 && problem["journaled"] == true && problem["effect"] == "unknown"
}

async fn uses(gateway: &RunningGateway, ceiling: &str, count: u64) -> bool {
    gateway
        .get("/metrics", &[])
        .await
        .text
        .contains(&format!("ceiling_used{{ceiling=\"{ceiling}\"}} {count}\n"))
}

async fn until_nothing_waits(gateway: &RunningGateway) {
    eventually("no settlement waits", async || uses(gateway, "waiting_settlements", 0).await.then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_settlement_outlasts_the_outage_and_a_crash_of_its_gateway() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let (first, other) = (world.gateway("a", cut_off_soon).await, world.gateway("b", cut_off_soon).await);
    let patient = world.gateway("c", |_| {}).await;
    let ids = [(); 3].map(|()| new_id(&world));
    for id in ids {
        with(
            200,
            &reserve(
                &patient,
                "acme/ada",
                id,
                json!({"route": "chat", "amounts": {"tokens": 600}, "start": {}}),
            )
            .await,
        );
    }
    world.cluster.stop(0);
    for _ in 0..2 {
        assert!(is_kept(&first, "acme/ada", ids[0], 200).await);
    }
    assert!(!is_kept(&first, "acme/ada", ids[0], 0).await, "the first usage stays");
    assert!(is_kept(&other, "acme/ada", ids[0], 200).await && is_kept(&first, "acme", ids[1], 30).await);
    assert!(is_kept(&other, "", ids[2], 4).await, "an operator settles");
    drop(first);
    world.cluster.start(0);
    let again = world.gateway("a", |_| {}).await;
    assert_eq!(world.used("acme", "tokens").await, 234);
    until_nothing_waits(&again).await;
    until_nothing_waits(&other).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_lets_nobody_settle_what_is_not_theirs() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let (gateway, patient) = (world.gateway("a", cut_off_soon).await, world.gateway("b", |_| {}).await);
    let of_ada = new_id(&world);
    with(
        200,
        &reserve(
            &patient,
            "acme/ada",
            of_ada,
            json!({"route": "chat", "amounts": {"tokens": 600}, "start": {}}),
        )
        .await,
    );
    let mut forwarded =
        world.ledger.as_gateway().reserve(Request::new("acme", "chat").tokens(50)).await.unwrap();
    forwarded.start("op").await.unwrap();
    world.cluster.stop(0);
    for (who, id) in [("beta", of_ada), ("acme/bob", of_ada), ("acme", forwarded.id())] {
        assert!(is_kept(&gateway, who, id, 0).await);
    }
    assert!(uses(&gateway, "waiting_settlements", 3).await);
    assert!(uses(&gateway, "waiting_reports", 0).await, "they take no room from usage that would be lost");
    world.cluster.start(0);
    until_nothing_waits(&gateway).await;
    assert_eq!(world.line("acme", None, "tokens").await.held, 650);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_on_a_shard_can_be_settled_at_another_gateway() {
    let mut world = World::new(&plan(ROUTE, &format!("{POOL}{TOKENS}"))).await;
    let (gateway, other) = (world.gateway("a", cut_off_soon).await, world.gateway("b", cut_off_soon).await);
    let before = warm(&world, &gateway).await * 10;
    world.cluster.stop(0);
    let id = eventually("a shard admits it", async || {
        let id = new_id(&world);
        (reserve(&gateway, "acme", id, started()).await.status == 200).then_some(id)
    })
    .await;
    // The gateway stores it, also if it promises nothing.
    is_kept(&other, "acme", id, 3).await;
    world.cluster.start(0);
    until_nothing_waits(&other).await;
    assert_eq!(world.used("acme", "tokens").await, before + 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn units_that_were_not_held_are_booked_once_with_and_without_the_ledger() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let (first, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let hasty = world.gateway("c", cut_off_soon).await;
    let [live, late] = [(); 2].map(|()| new_id(&world));
    for id in [live, late] {
        with(
            200,
            &reserve(
                &first,
                "acme/ada",
                id,
                json!({"route": "chat", "amounts": {"requests": 1}, "start": {}}),
            )
            .await,
        );
    }
    for (step, estimated, tokens) in [("settle", json!({"estimated": true}), 40), ("correct", json!({}), 34)]
    {
        let body = |tokens: u64| {
            let mut body = estimated.clone();
            body["used"] = json!({"tokens": tokens});
            body
        };
        for gateway in [&first, &first, &other] {
            with(200, &post(gateway, "acme/ada", live, step, body(tokens)).await);
        }
        with(409, &post(&other, "acme/ada", live, step, body(1)).await);
        assert_eq!(world.used("acme", "tokens").await, tokens);
    }
    // An estimate may lack the unit, or be corrected to nothing. An exact settlement stays.
    for (settled, corrected, status) in [
        (json!({"used": {}, "estimated": true}), 6, 200),
        (json!({"used": {"micros": 9}, "estimated": true}), 60, 200),
        (json!({"used": {"tokens": 9}, "estimated": true}), 0, 200),
        (json!({"used": {}, "estimated": true}), 0, 200),
        (json!({"used": {"tokens": 100}}), 1, 409),
    ] {
        let id = new_id(&world);
        let body = json!({"route": "chat", "amounts": {"requests": 1}, "start": {}});
        with(200, &reserve(&first, "acme/ada", id, body).await);
        with(200, &post(&first, "acme/ada", id, "settle", settled).await);
        with(status, &post(&other, "acme/ada", id, "correct", json!({"used": {"tokens": corrected}})).await);
    }
    // A correction that leaves the unit out confirms it. Held money that is not stated counts, since tokens were used.
    let id = new_id(&world);
    let body = json!({"route": "chat", "amounts": {"micros": 70}, "start": {}});
    with(200, &reserve(&first, "acme/ada", id, body.clone()).await);
    for (step, body, status) in [
        ("settle", json!({"used": {"tokens": 10}, "estimated": true}), 200),
        ("correct", json!({"used": {}}), 200),
        ("correct", json!({"used": {"tokens": 0}}), 409),
    ] {
        with(status, &post(&first, "acme/ada", id, step, body).await);
    }
    let id = new_id(&world);
    with(200, &reserve(&first, "acme/ada", id, body).await);
    let settled = post(&first, "acme/ada", id, "settle", json!({"used": {"tokens": 10}})).await;
    assert_eq!(settled.document()["actual"]["micros"], 70);
    assert_eq!(world.used("acme", "tokens").await, 220);

    world.cluster.stop(0);
    assert!(is_kept(&hasty, "acme/ada", late, 500).await);
    drop(hasty);
    world.cluster.start(0);
    until_nothing_waits(&world.gateway("c", |_| {}).await).await;
    assert_eq!(world.used("acme", "tokens").await, 720);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_includes_the_units_that_were_not_held() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let id = new_id(&world);
    let body = json!({"route": "chat", "amounts": {"micros": 70}, "start": {}});
    with(200, &reserve(&gateway, "acme/ada", id, body).await);
    with(
        200,
        &post(&gateway, "acme/ada", id, "settle", json!({"used": {"tokens": 500}, "estimated": true})).await,
    );
    let refund = async |act: ReservationId, tokens, micros| {
        let mut amounts = Amounts::NONE;
        amounts.set(Unit::Tokens, tokens);
        amounts.set(Unit::Micros, micros);
        let request = v1::ReverseRequest {
            id: act.to_string(),
            booking: id.to_string(),
            amounts: Some(amounts.into()),
            actor: "ops".into(),
            reason: "failed".into(),
        };
        let done = world.ledger.reverse(request).await.ok()?;
        let [returned, left] = [done.returned?, done.left?].map(|wire| {
            let amounts = Amounts::try_from(&wire).unwrap();
            (amounts.get(Unit::Tokens), amounts.get(Unit::Micros))
        });
        Some((returned, left, world.used("acme", "tokens").await))
    };
    let new = || new_id(&world);
    let first = new();
    assert_eq!(refund(first, Some(100), None).await, Some(((Some(100), None), (Some(400), Some(70)), 400)));
    // Neither a correction nor a reused id changes the booking that the first refund has left alone.
    with(409, &post(&gateway, "acme/ada", id, "correct", json!({"used": {"micros": 0}})).await);
    assert_eq!(refund(first, None, None).await, None);
    assert_eq!(refund(first, None, Some(1)).await, None);
    // Too much of one unit refunds nothing of the other.
    assert_eq!(refund(new(), Some(401), Some(1)).await, None);
    assert_eq!(refund(new(), Some(1), Some(71)).await, None);
    let act = new();
    for _ in 0..2 {
        assert_eq!(refund(act, None, None).await, Some(((Some(400), Some(70)), (None, None), 0)));
    }
    assert_eq!(refund(new(), None, None).await, None);
    world.audit().await;
}

/// Refunds these amounts of a request, or all of it.
async fn refund(
    world: &World,
    id: ReservationId,
    booking: ReservationId,
    amounts: Amounts,
) -> Result<v1::ReverseResponse, CallError> {
    let request = v1::ReverseRequest {
        id: id.to_string(),
        booking: booking.to_string(),
        amounts: Some(amounts.into()),
        actor: "ops".into(),
        reason: "failed".into(),
    };
    world.ledger.reverse(request).await
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_shard_has_not_held_is_booked_once_and_can_be_refunded() {
    let mut world = World::new(&plan(ROUTE, &format!("{POOL}{TOKENS}"))).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    let before = warm(&world, &gateway).await * 10;
    world.cluster.stop(0);
    let mut ids = Vec::new();
    for held in [json!({"requests": 1}), json!({"tokens": 10})] {
        let id = eventually("a shard admits it", async || {
            let id = new_id(&world);
            let body = json!({"route": "chat", "amounts": held, "start": {}});
            (reserve(&gateway, "acme", id, body).await.status == 200).then_some(id)
        })
        .await;
        for _ in 0..2 {
            with(200, &post(&gateway, "acme", id, "settle", json!({"used": {"tokens": 500}})).await);
        }
        ids.push(id);
    }
    world.cluster.start(0);
    eventually("no report waits", async || uses(&gateway, "waiting_reports", 0).await.then_some(())).await;
    eventually("the shard's usage is booked", async || {
        let rows = world.ledger.usage_page(v1::ListUsageRequest::default()).await.ok()?.rows;
        let has_row = rows.iter().any(|row| row.id == ids[1].to_string());
        (has_row && world.used("acme", "tokens").await == before + 1_000).then_some(())
    })
    .await;
    refund(&world, new_id(&world), ids[0], tokens(500)).await.unwrap();
    assert_eq!(world.used("acme", "tokens").await, before + 500);

    let too_much = refund(&world, new_id(&world), ids[1], tokens(501)).await.unwrap_err();
    assert!(too_much.to_string().contains(" 500 tokens left"), "{too_much}");
    let id = new_id(&world);
    for is_new in [true, false] {
        let refunded = refund(&world, id, ids[1], tokens(495)).await.unwrap();
        assert_eq!((refunded.changed, refunded.returned), (is_new, Some(tokens(495).into())));
    }
    let rest = refund(&world, new_id(&world), ids[1], Amounts::NONE).await.unwrap();
    assert_eq!(Amounts::try_from(&rest.returned.unwrap()).unwrap().get(Unit::Tokens), Some(5));
    // What the shard has held stays on the limit.
    assert_eq!(world.used("acme", "tokens").await, before + 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_at_the_ledger_includes_the_units_that_were_not_held() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let id = new_id(&world);
    let body = json!({"route": "chat", "amounts": {"micros": 70}, "start": {}});
    with(200, &reserve(&gateway, "acme", id, body).await);
    with(
        200,
        &post(&gateway, "acme", id, "settle", json!({"used": {"tokens": 500}, "estimated": true})).await,
    );
    for (tokens, is_taken) in [(30, true), (30, true), (31, false)] {
        let actual = Amounts::NONE.with(Unit::Tokens, tokens).with(Unit::Micros, 7);
        let corrected = world.ledger.correct_by_id(id, actual, &holdfast_client::Details::NONE).await;
        assert_eq!((corrected.is_ok(), world.used("acme", "tokens").await), (is_taken, 30));
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unheld_units_that_arrive_after_a_refund_or_a_correction_are_not_booked() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    // The ledger has the settlement. Its report arrives when the settlement is repeated, as it does from a journal.
    let settle_without_report = async || {
        let id = new_id(&world);
        let body = json!({"route": "chat", "amounts": {"requests": 1}, "start": {}});
        with(200, &reserve(&gateway, "acme", id, body).await);
        with(200, &post(&gateway, "acme", id, "settle", json!({"used": {}, "estimated": true})).await);
        id
    };
    let estimate = json!({"used": {"tokens": 500}, "estimated": true});

    let id = settle_without_report().await;
    with(200, &post(&gateway, "acme", id, "correct", json!({"used": {"tokens": 0}})).await);
    with(409, &post(&gateway, "acme", id, "settle", estimate.clone()).await);
    assert_eq!(world.used("acme", "tokens").await, 0);

    for (amounts, booked) in [(Amounts::NONE, 0), (Amounts::NONE.with(Unit::Requests, 1), 500)] {
        let id = settle_without_report().await;
        refund(&world, new_id(&world), id, amounts).await.unwrap();
        for _ in 0..2 {
            with(200, &post(&gateway, "acme", id, "settle", estimate.clone()).await);
        }
        assert_eq!(world.used("acme", "tokens").await, booked);
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_covers_a_run_that_arrives_after_its_unheld_units() {
    let world = World::new(&plan("", TOKENS)).await;
    let request = |tenant: &str, amounts: Amounts| v1::Request {
        tenant: tenant.into(),
        route: "chat".into(),
        amounts: Some(amounts.into()),
        ..Default::default()
    };
    let mut sequence = 0;
    // All runs of a case have the same id.
    for (refunded, runs) in [
        (Amounts::NONE, &[("globex", Some(70)), ("acme", None), ("acme", Some(70))][..]),
        (tokens(500), &[("acme", Some(70))]),
    ] {
        let id = new_id(&world);
        let unheld = Report::new(new_id(&world), (&request("acme", tokens(500))).try_into().unwrap());
        world.ledger.report(&Report { key: Report::late_key(id), ..unheld }).await.unwrap();
        refund(&world, new_id(&world), id, refunded).await.unwrap();

        for (tenant, billed) in runs {
            sequence += 1;
            let request = Some(request(tenant, Amounts::NONE.with(Unit::Micros, 70)));
            let runs = vec![v1::UsageRun { sequence, id: id.to_string(), request, ..Default::default() }];
            let added = v1::AddRunsRequest { gateway: "a".into(), boot_epoch: 1, runs };
            world.ledger.add_runs(added).await.unwrap();
            let rows = world.ledger.usage_page(v1::ListUsageRequest::default()).await.unwrap().rows;
            let row =
                rows.iter().filter(|row| row.id == id.to_string()).max_by_key(|row| row.number).unwrap();
            let used = row.used.as_ref().map(|used| Amounts::try_from(used).unwrap());
            assert_eq!(used.and_then(|used| used.get(Unit::Micros)), *billed, "run {sequence}");
        }
    }
    world.audit().await;
    assert!(world.ledger.verify_usage(|_, _, _| {}).await.unwrap().is_clean());
}
