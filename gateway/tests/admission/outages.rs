//! Failures of the upstream, the ledger and callers, and how the gateway handles them.

use std::time::{Duration, Instant};

use holdfast_gateway::GatewayConfig;
use holdfast_ports::HeldPort;
use serde_json::json;

use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::world::{World, plan, stop_abandoned};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

/// Every way in which an upstream can fail before its first byte.
#[tokio::test(flavor = "multi_thread")]
async fn what_never_began_costs_nothing() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let faults = [
        (json!({"stand_in_status": 500}), 502),
        (json!({"stand_in_status": 503}), 502),
        (json!({"stand_in_status": 429}), 503),
        (json!({"stand_in_status": 401}), 502),
    ];
    for round in 0..10 {
        let (fault, status) = &faults[round % faults.len()];
        for stream in [false, true] {
            let failed =
                gateway.chat("acme", json!({"max_tokens": 900, "stream": stream, "metadata": fault})).await;
            assert_eq!(failed.status.as_u16(), *status, "{fault} {}", failed.text);
            assert!(
                !failed.text.contains("stand-in"),
                "the caller sees nothing of the provider's error: {}",
                failed.text
            );
        }
    }
    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held), (0, 0));
    // If the provider refuses a request as wrong, the caller sees that, and no tokens are charged.
    let refused = gateway.chat("acme", json!({"max_tokens": 9, "metadata": {"stand_in_status": 400}})).await;
    assert_eq!(refused.status, 400);
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 900})).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_knows_what_an_upstream_did_that_said_nothing() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.upstream.first_byte_ms = 200).await;
    let answer =
        gateway.chat("acme", json!({"max_tokens": 500, "metadata": {"stand_in_stall_after": 0}})).await;
    assert_eq!(
        (answer.status.as_u16(), &answer.document()["error"]["code"]),
        (504, &json!("upstream_timeout"))
    );
    assert!(world.used("acme", "tokens").await >= 500, "unknown usage is never treated as unused");
    // The same applies if the connection is lost, or if a proxy in between has timed out.
    for (at, fault) in
        [json!({"stand_in_cut_after": 0}), json!({"stand_in_status": 504})].into_iter().enumerate()
    {
        let tenant = format!("t{at}");
        let lost = gateway.chat(&tenant, json!({"max_tokens": 500, "metadata": fault})).await;
        assert_eq!(
            (lost.status.as_u16(), &lost.document()["error"]["code"]),
            (502, &json!("upstream_failed"))
        );
        assert!(world.used(&tenant, "tokens").await >= 500);
    }
}

/// A proxy on the way gave up, and the provider may still work on the request. A provider's refusal is the caller's.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_status_of_the_upstream_costs() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ask = async |tenant: &str, status: u16| {
        gateway.chat(tenant, json!({"max_tokens": 500, "metadata": {"stand_in_status": status}})).await
    };
    let lost = ask("lost", 524).await;
    assert_eq!((lost.status.as_u16(), &lost.headers["x-should-retry"]), (502, &"false".parse().unwrap()));
    assert!(world.used("lost", "tokens").await >= 500);
    let refused = ask("refused", 403).await;
    assert_eq!(refused.status, 403);
    assert!(
        refused.document()["error"]["message"].as_str().unwrap().contains("forbids this request"),
        "{}",
        refused.text
    );
    let unpaid = ask("refused", 402).await;
    // The platform has to pay first, so a retry does not help.
    assert_eq!((unpaid.status.as_u16(), &unpaid.headers["x-should-retry"]), (502, &"false".parse().unwrap()));
    assert_eq!(world.used("refused", "tokens").await, 0);
}

const TOKENS_AND_REQUESTS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n\
                                   \x20 requests: { scope: tenant, unit: requests, period: { limit: 100, every: year } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_question_without_an_answer_is_charged_once() {
    let world = World::new(&plan("", TOKENS_AND_REQUESTS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ask = async |most: u64| {
        let metadata = json!({"stand_in_status": 504});
        let failed = gateway.chat("acme", json!({"max_tokens": most, "metadata": metadata})).await;
        assert_eq!(
            (failed.status.as_u16(), &failed.headers["x-should-retry"]),
            (502, &"false".parse().unwrap())
        );
        world.used("acme", "tokens").await
    };
    let charged = ask(500).await;
    assert!((500..600).contains(&charged), "{charged}");
    for _ in 0..26 {
        assert_eq!(ask(500).await, charged);
    }
    assert_eq!(world.used("acme", "requests").await, 27, "each attempt is a request");
    assert!(ask(501).await > charged + 500, "another question");
    crate::record::rows(&gateway, "where=free_attempts=1", 26).await;
    world.audit().await;
}

/// The caller hangs up before the answer begins, and repeats the request, as official SDKs do after their timeout.
#[tokio::test(flavor = "multi_thread")]
async fn who_stops_waiting_and_asks_again_pays_for_each_attempt() {
    let world = World::new(&plan("", TOKENS_AND_REQUESTS)).await;
    let gateway = world.gateway("a", stop_abandoned).await;
    let slow = chat(json!({"max_tokens": 500, "metadata": {"stand_in_stall_after": 0}}));
    let mut charged = Vec::new();
    for attempt in 1..=3 {
        let arrived = eventually("the upstream has the request", async || {
            (world.seen.count() == attempt).then_some(())
        });
        tokio::select! {
            _ = gateway.begin("acme", &[], &slow) => panic!("the answer never begins"),
            () = arrived => {}
        }
        charged.push(world.used("acme", "tokens").await);
    }
    assert!(charged[0] >= 500 && charged == [1, 2, 3].map(|attempts| attempts * charged[0]), "{charged:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upstream_that_is_not_there_costs_nothing() {
    let world = World::new(&plan("", TOKENS)).await;
    let silent = HeldPort::refusing().unwrap();
    let gone = silent.address();
    let gateway = world.gateway("a", |config| config.upstream.url = format!("http://{gone}")).await;
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 500})).await.status, 502);
    assert_eq!(world.used("acme", "tokens").await, 0);
}

/// Large bodies wait for memory.
#[tokio::test(flavor = "multi_thread")]
async fn bodies_get_memory_or_wait() {
    let world = World::new(&plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        (config.requests.body_bytes_max, config.requests.bodies_bytes_max) = (100_000, 100_000);
        (config.upstream.slots, config.requests.arrival_ms) = (1, 500);
        stop_abandoned(config);
    };
    let gateway = world.gateway("a", adjust).await;
    let first = chat(json!({"stream": true, "max_tokens": 9, "metadata": {"stand_in_stall_after": 2}}));
    let running = gateway.begin("acme", &[], &first).await;
    // The first body was forwarded, so it takes no memory any more. The next request waits for a slot, with its body in memory.
    let large = chat(json!({"max_tokens": 9, "x": "x".repeat(60_000)}));
    let ask = async |tenant| gateway.post("/v1/chat/completions", &[("x-tenant", tenant)], &large).await;
    let (waited, refused) = tokio::join!(ask("beta"), async {
        eventually("the large one waits for its turn", async || {
            (crate::shares::metric(&gateway, "used", "body_bytes").await > 60_000).then_some(())
        })
        .await;
        let refused = ask("gamma").await;
        drop(running);
        refused
    });
    assert_eq!(
        (refused.status.as_u16(), &refused.document()["error"]["code"]),
        (503, &json!("gateway_busy"))
    );
    assert_eq!(waited.status, 200);
}

/// If a caller does not read its stream, its slot is given to others.
#[tokio::test(flavor = "multi_thread")]
async fn who_does_not_read_holds_up_nobody_for_long() {
    let world = World::new(&plan(
        "",
        "  tokens: { scope: tenant, unit: tokens, period: { limit: unlimited, every: day } }\n",
    ))
    .await;
    let adjust = |config: &mut GatewayConfig| {
        (config.upstream.slots, config.requests.unread_ms) = (1, 200);
        stop_abandoned(config);
    };
    let gateway = world.gateway("a", adjust).await;
    // More than all buffers hold.
    let endless =
        chat(json!({"stream": true, "max_tokens": 2_000_000, "metadata": {"stand_in_tokens": 2_000_000}}));
    let unread = gateway.begin("acme", &[], &endless).await;
    assert_eq!(gateway.chat("beta", json!({"max_tokens": 9})).await.status, 200);
    drop(unread);
    assert!(world.used("acme", "tokens").await > 0, "what was sent is charged");
}

/// Header names and values.
type Headers<'a> = &'a [(&'a str, &'a str)];

/// Malformed requests.
#[tokio::test(flavor = "multi_thread")]
async fn what_makes_no_sense_holds_nothing() {
    let slots = "  slots: { scope: tenant, unit: slots, concurrency: 1 }\n";
    let world = World::new(&plan("", slots)).await;
    let gateway = world.gateway("a", |config| config.requests.body_bytes_max = 10_000).await;
    let send = async |headers: &[(&str, &str)], body: &str| {
        read(gateway.send("POST", "/v1/chat/completions", headers, body.into()).await).await
    };
    let acme = [("x-tenant", "acme")];
    let large = format!("{{\"model\":\"large\",\"x\":\"{}\"}}", "x".repeat(10_000));
    let table: [(Headers, &str, u16, &str); 9] = [
        (&acme, "", 400, "JSON object"),
        (&acme, "{\"model\":", 400, "JSON object"),
        (&acme, "[]", 400, "JSON object"),
        (&acme, "{}", 400, "model is missing"),
        (&acme, "{\"model\":\"a \"}", 400, "white space"),
        (&acme, "{\"model\":\"large\",\"max_tokens\":\"many\"}", 400, "max_tokens"),
        (&acme, &large, 413, "more than 10000 bytes"),
        (&[("x-tenant", "{a}")], "{\"model\":\"large\"}", 400, "X-Tenant"),
        (&[], "{\"model\":\"large\"}", 403, "use a tenant's credential"),
    ];
    for (headers, body, status, wanted) in table {
        let answer = send(headers, body).await;
        let start = body.get(..40).unwrap_or(body);
        assert_eq!(answer.status.as_u16(), status, "{start}: {}", answer.text);
        assert!(
            answer.document()["error"]["message"].as_str().unwrap().contains(wanted),
            "{start}: {}",
            answer.text
        );
    }
    assert_eq!(world.seen.count(), 0);
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    let missing = gateway.get("/v1/nothing", &acme).await;
    assert_eq!((missing.status.as_u16(), &missing.document()["code"]), (404, &json!("not_found")));
}

/// One member is up, but there is no quorum.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_the_ledger_the_answer_is_quick_and_never_429() {
    let mut world = World::of(3, &plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        (config.ledger.deadline_ms, config.ledger.breaker_failures, config.ledger.breaker_ms) =
            (200, 3, 60_000);
    };
    let gateway = world.gateway("a", adjust).await;
    world.cluster.stop_all(&[0, 1]);
    let began = Instant::now();
    for _ in 0..200 {
        let refused = gateway.chat("acme", json!({})).await;
        assert_eq!(
            (refused.status.as_u16(), &refused.document()["error"]["code"]),
            (503, &json!("limiter_unavailable"))
        );
    }
    // Only three requests wait for their deadline. If all did, this would take 40 s.
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    assert_eq!(gateway.get("/readyz", &[]).await.text, "the ledger is out of reach\n");
    assert_eq!(gateway.get("/livez", &[]).await.status, 200);
    gateway.stop().await;
    assert_eq!(world.seen.count(), 0);
}

/// The same for callers with credentials: known ones stay valid, and unknown ones are refused without waiting for the ledger.
#[tokio::test(flavor = "multi_thread")]
async fn keys_are_believed_while_the_ledger_is_away() {
    let mut world = World::new(&plan("    on_unavailable: open\n", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        config.dev_identity = false;
        (config.ledger.deadline_ms, config.ledger.breaker_failures, config.ledger.breaker_ms) =
            (200, 3, 60_000);
    };
    // The key comes first: a late event of its creation would make the gateway forget it.
    let known = world.key("k1", "acme").await;
    let gateway = world.gateway("a", adjust).await;
    let ask = async |key: &str| {
        let headers = [("authorization", key)];
        gateway.post("/v1/chat/completions", &headers, &chat(json!({"max_tokens": 9}))).await
    };
    assert_eq!(ask(&known).await.status, 200);
    world.cluster.stop(0);
    let began = Instant::now();
    for _ in 0..200 {
        let open = ask(&known).await;
        assert_eq!((open.status.as_u16(), open.headers.get("x-holdfast-reservation")), (200, None));
        let unknown = ask("Bearer hf_k9_nothing").await;
        assert_eq!(
            (unknown.status.as_u16(), &unknown.document()["error"]["code"]),
            (503, &json!("limiter_unavailable"))
        );
    }
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    assert!(gateway.get("/readyz", &[]).await.text.starts_with("ok\nthe ledger is out of reach"));
    let told = ask("Bearer hf_k9_nothing").await.text;
    assert!(!told.contains("127.0.0.1"), "the answer does not name any node: {told}");
}

/// The ledger fails for a while, and the gateway recovers by itself.
#[tokio::test(flavor = "multi_thread")]
async fn the_breaker_closes_by_itself() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let gateway = world
        .gateway("a", |config| {
            config.ledger.deadline_ms = 20;
            config.ledger.breaker_failures = 3;
            config.ledger.breaker_ms = 100;
        })
        .await;
    world.cluster.stop(0);
    eventually("the breaker is open", async || {
        assert_eq!(gateway.chat("acme", json!({})).await.status, 503);
        (gateway.get("/readyz", &[]).await.status == 503).then_some(())
    })
    .await;
    world.cluster.start(0);
    eventually("it is closed", async || {
        (gateway.chat("acme", json!({"max_tokens": 1})).await.status == 200).then_some(())
    })
    .await;
    assert_eq!(world.seen.count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_may_be_open_while_the_ledger_is_away() {
    let mut world = World::new(&plan("    on_unavailable: open\n", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.ledger.deadline_ms = 20).await;
    world.cluster.stop(0);
    let answer = gateway.chat("acme", json!({})).await;
    assert_eq!((answer.status.as_u16(), answer.headers.get("x-holdfast-reservation")), (200, None));
    assert!(gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_uncounted_total 1"));
}

/// The ledger fails between the reservation of a request and its start.
#[tokio::test(flavor = "multi_thread")]
async fn an_open_route_lets_through_what_has_waited_for_its_turn() {
    let requests = "  requests: { scope: tenant, unit: requests, period: { limit: 100, every: day } }\n";
    let mut world = World::new(&plan("    on_unavailable: open\n", requests)).await;
    let gateway =
        world.gateway("a", |config| (config.upstream.slots, config.ledger.deadline_ms) = (1, 1_000)).await;
    let slow = || gateway.chat("acme", json!({"max_tokens": 9, "metadata": {"stand_in_delay_ms": 2000}}));
    let (first, second, ()) = tokio::join!(slow(), slow(), async {
        eventually("one runs and the other one waits for its turn", async || {
            (world.seen.count() == 1).then_some(())
        })
        .await;
        world.cluster.stop(0);
    });
    assert_eq!((first.status.as_u16(), second.status.as_u16()), (200, 200), "{} {}", first.text, second.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_upstream_is_shared_and_refuses_when_nobody_can_wait() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world
        .gateway("a", |config| {
            (config.upstream.slots, config.upstream.turn_ms) = (1, 100);
            stop_abandoned(config);
        })
        .await;
    let slow = chat(json!({"stream": true, "max_tokens": 100, "metadata": {"stand_in_stall_after": 2}}));
    let running = gateway.begin("acme", &[], &slow).await;
    let busy = gateway.chat("beta", json!({"max_tokens": 9})).await;
    assert_eq!((busy.status.as_u16(), &busy.document()["error"]["code"]), (503, &json!("upstream_busy")));
    assert_eq!(world.used("beta", "tokens").await, 0);
    drop(running);
    eventually("the slot is free again", async || {
        (gateway.chat("beta", json!({"max_tokens": 9})).await.status == 200).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_lasts_as_long_as_the_wait_for_a_turn() {
    let world = World::new(&plan("    hold_ttl: 1s\n", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.upstream.slots = 1).await;
    let first = json!({"max_tokens": 20, "metadata": {"stand_in_delay_ms": 3000}});
    let (first, second) = tokio::join!(gateway.chat("acme", first), async {
        eventually("the first one runs", async || (world.seen.count() == 1).then_some(())).await;
        gateway.chat("beta", json!({"max_tokens": 20})).await
    });
    assert_eq!((first.status.as_u16(), second.status.as_u16()), (200, 200), "{}", second.text);
}
