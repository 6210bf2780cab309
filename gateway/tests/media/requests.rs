//! Requests for media are held, and settled from their answers.

use holdfast_gateway::llm::Form;
use holdfast_gateway::{Method, PathRule};
use serde_json::{Value, json};

use super::{assert_refused, paid, upload, world};
use crate::client::Answer;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan, stop_abandoned};

const IMAGES: &str = "/v1/images/generations";
const SPEECH: &str = "/v1/audio/speech";
const TRANSCRIPTIONS: &str = "/v1/audio/transcriptions";

/// A WAV file with 16 000 samples of 16 bits per second.
fn recording(seconds: usize) -> Vec<u8> {
    let head = b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0\x01\0\x01\0\x80\x3e\0\0\0\x7d\0\0\x02\0\x10\0data\0\0\0\0";
    [&head[..], &vec![0xfe; seconds * 32_000]].concat()
}

async fn post(gateway: &RunningGateway, tenant: &str, path: &str, body: Value) -> Answer {
    gateway.post(path, &[("x-tenant", tenant)], &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_answer_is_booked_at_its_price() {
    let world = world().await;
    let gateway = world.gateway("a", |_| {}).await;
    let documents = vec!["abcd"; 150];
    let cases = [
        // The stand-in counts 2 tokens for this prompt, and 1 000 for an image.
        (IMAGES, json!({"model": "painter", "prompt": "a cat...", "n": 2}), 80_010, 2_002),
        (IMAGES, json!({"model": "painter", "prompt": "a cat...", "stream": true}), 40_010, 1_002),
        (IMAGES, json!({"model": "dall-e-3", "prompt": "a", "n": 3}), 120_000, 0),
        (
            IMAGES,
            json!({"model": "dall-e-3", "prompt": "a", "quality": "hd", "size": "1024x1792"}),
            120_000,
            0,
        ),
        (IMAGES, json!({"model": "dall-e-2", "prompt": "a", "size": "500x500", "n": 2}), 10_000, 0),
        (
            "/v1/images/edits",
            json!({"model": "painter", "prompt": "a cat...", "images": [{}]}),
            50_010,
            2_002,
        ),
        (SPEECH, json!({"model": "tts", "input": "Grüß dich!"}), 150, 0),
        (SPEECH, json!({"model": "speaker", "input": "a".repeat(60), "stream_format": "sse"}), 495, 55),
        // No usage: 20 tokens of text, and 5 seconds of 21 tokens.
        (SPEECH, json!({"model": "speaker", "input": "a".repeat(60)}), 1_280, 125),
        ("/v2/rerank", json!({"model": "searcher", "query": "a", "documents": documents}), 4_000, 0),
        ("/v1/rerank", json!({"model": "searcher", "query": "a", "documents": documents}), 4_000, 150),
        ("/v1/rerank", json!({"model": "ranker", "query": "a", "documents": documents}), 300, 150),
        ("/v1/moderations", json!({"input": "abcdef"}), 0, 2),
    ];
    for (at, (path, body, micros, tokens)) in cases.into_iter().enumerate() {
        let tenant = format!("t{at}");
        let answer = post(&gateway, &tenant, path, body).await;
        let booked = (paid(&world, &tenant, &answer).await, world.used(&tenant, "tokens").await);
        assert_eq!(booked, (micros, tokens), "case {at}");
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_are_booked_in_every_format() {
    let world = world().await;
    let gateway = world.gateway("a", |_| {}).await;
    let sound = recording(30);
    for path in [TRANSCRIPTIONS, "/v1/audio/translations"] {
        for format in ["json", "text", "srt", "vtt", "verbose_json"] {
            let (tenant, fields) =
                (format!("{path}-{format}"), [("model", "whisper"), ("response_format", format)]);
            let answer = upload(&gateway, &tenant, path, &fields, ("file", &sound)).await;
            assert_eq!(paid(&world, &tenant, &answer).await, 3_000, "{tenant}");
            assert!(answer.text.contains("has listened"), "{}", answer.text);
        }
    }
    // 300 tokens of sound, and 20 of text.
    for stream in ["false", "true"] {
        let fields = [("model", "listener"), ("stream", stream)];
        let answer = upload(&gateway, stream, TRANSCRIPTIONS, &fields, ("file", &sound)).await;
        assert_eq!(paid(&world, stream, &answer).await, 2_000);
    }
    let fields = [("model", "painter"), ("prompt", "a cat..."), ("n", "2")];
    let edited = upload(&gateway, "edit", "/v1/images/edits", &fields, ("image[]", b"\x89PNG")).await;
    assert_eq!(paid(&world, "edit", &edited).await, 90_010);
    let fields = [("model", "dall-e-2"), ("size", "500x500")];
    let varied = upload(&gateway, "vary", "/v1/images/variations", &fields, ("image", b"\x89PNG")).await;
    assert_eq!(paid(&world, "vary", &varied).await, 5_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_picture_without_a_model_gets_none() {
    let world = world().await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_refused(&post(&gateway, "acme", IMAGES, json!({"prompt": "a"})).await, 400, "model is missing");
    let varied = upload(&gateway, "acme", "/v1/images/variations", &[], ("image", b"\x89PNG")).await;
    assert_refused(&varied, 400, "model is missing");
    assert_eq!(world.seen.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_abandoned_picture_is_booked_until_the_budget_refuses() {
    let world = world().await;
    let gateways = [world.gateway("a", stop_abandoned).await, world.gateway("b", stop_abandoned).await];
    // 2 EUR each, of 10.
    let body = json!({"model": "dall-e-3", "prompt": "a", "n": 50, "metadata": {"stand_in_stall_after": 0}});
    for (attempt, gateway) in (1..=5).zip(gateways.iter().cycle()) {
        let arrived = eventually("the upstream has the request", async || {
            (world.seen.count() == attempt).then_some(())
        });
        tokio::select! {
            answer = post(gateway, "acme", IMAGES, body.clone()) => panic!("{}", answer.text),
            () = arrived => {}
        }
        assert_eq!(world.used("acme", "money").await, attempt * 2_000_000);
    }
    assert_refused(&post(&gateways[0], "acme", IMAGES, body).await, 429, "money");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_paid_does_not_run() {
    let world = world().await;
    let gateway = world.gateway("a", |_| {}).await;
    for (path, body, status, words) in [
        (IMAGES, json!({"model": "unknown", "prompt": "a"}), 400, "unknown_price"),
        (IMAGES, json!({"model": "only-prompt", "prompt": "a"}), 400, "images, pixels"),
        (IMAGES, json!({"model": "whisper", "prompt": "a"}), 400, "unknown_price"),
        (IMAGES, json!({"model": "dall-e-hd", "prompt": "a", "quality": "low"}), 400, "unknown_price"),
        (
            IMAGES,
            json!({"model": "painter", "prompt": "a", "svg": {"model": "unknown"}}),
            400,
            "unknown_price",
        ),
        (IMAGES, json!({"model": "painter", "prompt": "a", "previous_request_id": "r"}), 400, "whose edit"),
        (IMAGES, json!({"model": "dall-e-3", "prompt": "a", "n": 251}), 429, "money"),
        (SPEECH, json!({"model": "dall-e-3", "input": "a"}), 400, "characters, seconds"),
        (SPEECH, json!({"input": "a"}), 400, "model is missing"),
        (TRANSCRIPTIONS, json!({"model": "whisper", "url": "https://a.internal"}), 400, "file is missing"),
    ] {
        assert_refused(&post(&gateway, "acme", path, body).await, status, words);
    }
    let twice = [("model", "whisper"), ("model", "listener")];
    assert_refused(&upload(&gateway, "acme", TRANSCRIPTIONS, &twice, ("file", b"a")).await, 400, "one part");
    assert_refused(
        &upload(&gateway, "narrow", TRANSCRIPTIONS, &twice[..1], ("file", b"a")).await,
        403,
        "whisper",
    );
    assert_eq!(world.seen.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_has_the_limits_of_its_model_under_every_name() {
    let world = world().await;
    let alias = ("smart".to_owned(), "rare-whisper".to_owned());
    let gateway = world.gateway("a", |config| config.upstream.aliases.extend([alias])).await;
    let (sound, azures) = (recording(1), "/openai/deployments/smart/audio/transcriptions");
    for (path, model) in [(TRANSCRIPTIONS, "smart"), (azures, "listener")] {
        let answer = upload(&gateway, "acme", path, &[("model", model)], ("file", &sound)).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        assert_eq!(world.seen.requests().last().unwrap().model, "rare-whisper");
    }
    assert_eq!(world.used("acme", "money").await, 200);
    let third =
        upload(&gateway, "acme", TRANSCRIPTIONS, &[("model", "rare-whisper")], ("file", &sound)).await;
    assert_refused(&third, 429, "rare");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_pictures_is_read_to_its_end_after_its_caller_has_left() {
    let world = world().await;
    let gateway = world.gateway("a", |_| {}).await;
    let order = json!({"stand_in_tokens_per_s": 4});
    let body = json!({"model": "dall-e-3", "prompt": "a", "n": 2, "stream": true, "metadata": order});
    let begun = gateway.send("POST", IMAGES, &[("x-tenant", "acme")], body.to_string()).await;
    let id = begun.headers()["x-holdfast-reservation"].to_str().unwrap().parse().unwrap();
    drop(begun);
    assert_eq!(world.used("acme", "money").await, 80_000);
    let holdfast_client::Done::Receipt(receipt) = world.ledger.get(id).await.unwrap().done else { panic!() };
    assert!(receipt.extras.as_ref().is_none_or(|extras| extras.estimate.is_none()), "{receipt:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_request_pays_the_hold_and_a_failed_one_is_free() {
    let world = world().await;
    let gateway = world.gateway("a", stop_abandoned).await;
    let body =
        |order: Value| json!({"model": "dall-e-3", "prompt": "a", "n": 2, "stream": true, "metadata": order});
    let stalled = body(json!({"stand_in_stall_after": 2})).to_string();
    let begun = gateway.send("POST", IMAGES, &[("x-tenant", "acme")], stalled).await;
    eventually("one image is sent", async || (world.seen.requests()[0].events == 2).then_some(())).await;
    assert_eq!(world.line("acme", None, "money").await.held, 80_000);
    drop(begun);
    assert_eq!(world.used("acme", "money").await, 80_000);
    for order in [json!({"stand_in_status": 400}), json!({"stand_in_error_after": 1})] {
        post(&gateway, "beta", IMAGES, body(order)).await;
        assert_eq!(world.used("beta", "money").await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_configurations_and_plans_keep_their_meaning() {
    let world = world().await;
    let (path, route) = (IMAGES.to_owned(), "images".to_owned());
    let rule = PathRule { path, route, form: Form::Plain, methods: vec![Method::Post], min_tokens: 0 };
    let gateway = world.gateway("a", |config| config.paths = vec![rule]).await;
    let body = json!({"model": "unknown", "prompt": "a"});
    assert_eq!(paid(&world, "acme", &post(&gateway, "acme", IMAGES, body.clone()).await).await, 0);
    assert_eq!(world.used("acme", "requests").await, 1);

    let tokens = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";
    let world = World::new(&plan("", tokens).replace('*', "chat.generate")).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    let refused = post(&gateway, "acme", IMAGES, body).await;
    assert!(refused.status.is_client_error() && refused.text.contains("route"), "{}", refused.text);
}
