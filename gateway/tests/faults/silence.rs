//! Streams that are silent for longer than a proxy waits.

use holdfast_gateway::{GatewayConfig, Requests, Upstream};
use http_body_util::BodyExt;
use serde_json::json;

use super::{CHAT, GOOD, Provider, ROLE, STALL, WAIT, WORD, events, is_good, request, whole, world};
use crate::client::{chat, read};
use crate::cluster::TIMEOUT;
use crate::world::{RunningGateway, World, plan, stop_abandoned};

const KEEP_ALIVE: &str = ": keep-alive\n";
const ACME: &[(&str, &str)] = &[("x-tenant", "acme")];

async fn gateway(
    world: &World,
    name: &str,
    upstreams: &[&Upstream],
    adjust: fn(&mut Requests),
) -> RunningGateway {
    let config = |config: &mut GatewayConfig| {
        (config.upstream, config.upstreams) =
            (Upstream::default(), upstreams.iter().copied().cloned().collect());
        config.requests.keep_alive_ms = 10;
        adjust(&mut config.requests);
    };
    world.gateway(name, config).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_stream_gets_keep_alives_until_its_pause_is_over() {
    let world = world().await;
    let provider = Provider::start(&[events(&[ROLE, WORD, STALL])]).await;
    let upstream = Upstream { pause_ms: 2_000, ..provider.upstream };
    let on = gateway(&world, "on", &[&upstream], |_| {}).await;
    let off = gateway(&world, "off", &[&upstream], |requests| requests.keep_alive_ms = 0).await;
    let body = request();
    let both = async { tokio::join!(on.post(CHAT, ACME, &body), off.post(CHAT, ACME, &body)) };
    let (on, off) = tokio::time::timeout(TIMEOUT, both).await.unwrap();
    assert!(on.text.matches(KEEP_ALIVE).count() > 1 && on.broke_off(), "{}", on.text);
    // No empty line is added, since some SDKs would make an event of it.
    assert_eq!(on.text.replace(KEEP_ALIVE, ""), off.text);
    assert_eq!(on.headers["x-accel-buffering"], "no");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_is_held_back_gets_no_keep_alives() {
    let world = world().await;
    let failing = Provider::start(&[events(&[ROLE, WAIT, WAIT, super::OVERLOADED])]).await;
    let gateway = gateway(&world, "a", &[&failing.upstream], |_| {}).await;
    let answer = gateway.post(CHAT, ACME, &request()).await;
    assert!(answer.status == 502 && !answer.text.contains(KEEP_ALIVE), "{}", answer.text);
    let metrics = gateway.get("/metrics", &[]).await.text;
    let counted = metrics.lines().find(|line| line.contains("requests_total{outcome=\"upstream_failed\"}"));
    assert!(counted.is_some_and(|line| line.ends_with(" 1")), "{counted:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_without_headers_begins_early_and_still_fails_over() {
    let world = world().await;
    let overloaded = events(&[ROLE, WAIT, WAIT, WAIT, super::OVERLOADED]);
    let refusal = r#"{"error": {"message": "too long", "code": "context_length_exceeded"}}"#;
    let (failing, good) = (Provider::start(&[overloaded]).await, Provider::start(&[events(&GOOD)]).await);
    let refusing = Provider::start(&[whole(400, refusal)]).await;
    let early = |requests: &mut Requests| requests.stream_head_ms = 1;
    for (name, spare, code) in [
        ("good", Some(&good), None),
        ("alone", None, Some("upstream_failed")),
        ("refused", Some(&refusing), Some("context_length_exceeded")),
    ] {
        let upstreams =
            Vec::from_iter([Some(&failing), spare].into_iter().flatten().map(|one| &one.upstream));
        let answer = gateway(&world, name, &upstreams, early).await.post(CHAT, ACME, &request()).await;
        assert!(answer.status == 200 && answer.text.starts_with(KEEP_ALIVE), "{name}: {}", answer.text);
        match code {
            None => assert!(is_good(&answer), "{}", answer.text),
            Some(code) => assert_eq!(answer.events(false).pop().unwrap()["error"]["code"], code),
        }
    }

    // A caller that leaves frees its request, and one that wants no stream gets none.
    let gateway = world
        .gateway("b", |config| {
            (config.requests.stream_head_ms, config.requests.keep_alive_ms) = (1, 10);
            stop_abandoned(config);
        })
        .await;
    let never = chat(json!({"stream": true, "max_tokens": 9, "metadata": {"stand_in_stall_after": 0}}));
    let mut stream = tokio::time::timeout(TIMEOUT, gateway.begin("beta", &[], &never)).await.unwrap();
    stream.frame().await.unwrap().unwrap();
    crate::cluster::eventually("the provider has it", async || (world.seen.count() == 1).then_some(())).await;
    drop(stream);
    world.used("beta", "tokens").await;
    let late = gateway.chat("beta", json!({"metadata": {"stand_in_delay_ms": 100}})).await;
    assert_eq!(late.document()["object"], "chat.completion");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_switch_turns_off_all_comments() {
    let limits = "  all: { scope: tenant, unit: requests, period: { limit: 9, every: day } }
prices:
  models: { large: { input: 2 EUR, output: 10 EUR } }
";
    let world = World::new(&plan("", limits)).await;
    let provider = Provider::start(&[events(&[&GOOD[..2], &[WAIT, WAIT], &GOOD[2..]].concat())]).await;
    let usual = gateway(&world, "with", &[&provider.upstream], |_| {}).await;
    let with = usual.post(CHAT, ACME, &request()).await;
    assert!(
        with.text.contains("\n: x-holdfast-cost: ") && with.text.contains("\n: waiting"),
        "{}",
        with.text
    );
    let quiet = gateway(&world, "without", &[&provider.upstream], |requests| {
        (requests.stream_comments, requests.stream_head_ms) = (false, 1);
    })
    .await;
    let without = read(quiet.begin("acme", &[], &request()).await).await;
    let wanted = [GOOD[0], GOOD[1], GOOD[2], GOOD[4]].map(|data| format!("data: {data}\n\n"));
    assert_eq!(without.text, wanted.concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_estimate_names_the_upstream_that_may_bill_it() {
    let world = world().await;
    let lost = Provider::start(&[whole(504, "<html>")]).await;
    let refusing = Provider::start(&[whole(401, "{}")]).await;
    let gateway = gateway(&world, "a", &[&lost.upstream, &refusing.upstream], |_| {}).await;
    assert_eq!(gateway.post(CHAT, ACME, &request()).await.status, 502);
    let row = crate::record::rows(&gateway, "where=kind=estimate", 1).await.remove(0);
    assert_eq!((refusing.count(), &row["upstream"]), (1, &json!(lost.upstream.name)));
}
