//! Callers that close a stream before its usage has come.

use http_body_util::BodyExt;

use super::*;

/// Reads a stream until it has this text, and closes it. Returns what the caller pays.
async fn leave_at(trial: &Trial<'_>, path: &str, text: &str) -> u64 {
    let begun =
        trial.gateway.send("POST", path, &[("x-tenant", trial.tenant())], request().to_string()).await;
    let (mut body, mut read) = (begun.into_body(), String::new());
    while !read.contains(text) {
        read.push_str(str::from_utf8(&body.frame().await.unwrap().unwrap().into_data().unwrap()).unwrap());
    }
    drop(body);
    trial.used().await
}

#[tokio::test(flavor = "multi_thread")]
async fn who_leaves_when_the_model_has_finished_pays_the_usage() {
    let world = world().await;
    let delta = r#"{"type":"message_delta","usage":{"output_tokens":6000}}"#;
    let completed =
        r#"{"type":"response.completed","response":{"usage":{"input_tokens":10,"output_tokens":6000}}}"#;
    for (path, all) in [
        (CHAT, [ROLE, WORD, FINISH, WAIT, USAGE]),
        (MESSAGES, [START, BLOCK_WORD, r#"{"type":"content_block_stop"}"#, WAIT, delta]),
        (RESPONSES, [CREATED, ITEM_WORD, r#"{"type":"response.output_text.done"}"#, WAIT, completed]),
    ] {
        let trial = Trial::alone(&world, &[events(&all)], |_| {}).await;
        assert_eq!(leave_at(&trial, path, all[2]).await, USED, "{path}");
    }
    let silent = Trial::alone(&world, &[events(&[WORD, FINISH, STALL])], |_| {}).await;
    assert!((1..100).contains(&leave_at(&silent, CHAT, FINISH).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn by_a_setting_every_abandoned_stream_is_read_to_its_end() {
    let world = world().await;
    let long = events(&[ROLE, WAIT, WORD, WAIT, WORD, WAIT, FINISH, USAGE]);
    for text in [ROLE, WORD] {
        let trial = Trial::alone(&world, std::slice::from_ref(&long), |it| {
            (it.finish_abandoned_streams, it.hold_back_ms) = (true, 0)
        })
        .await;
        assert_eq!(leave_at(&trial, CHAT, text).await, USED);
    }
    // The caller leaves while the stream is held back.
    let trial = Trial::alone(&world, &[long], |it| it.finish_abandoned_streams = true).await;
    tokio::select! {
        _ = trial.ask(CHAT) => {}
        () = crate::cluster::eventually("it runs", async || (trial.first.count() == 1).then_some(())) => {}
    }
    assert_eq!(trial.used().await, USED);
}
