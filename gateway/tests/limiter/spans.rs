//! What the subscriber of a program with a `Limiter` gets.

use std::io::{Read, Seek};
use std::sync::Arc;

use tracing::Instrument;
use tracing_subscriber::fmt::format::FmtSpan;

use super::*;

/// All tasks of this runtime run on the test's thread, which has the subscriber.
#[tokio::test]
async fn the_spans_of_the_ledger_are_children_of_the_callers_span() {
    let file = Arc::new(tempfile::tempfile().unwrap());
    let subscriber = tracing_subscriber::fmt().with_env_filter("holdfast_client::spans,gateway::limiter");
    let subscriber =
        subscriber.with_span_events(FmtSpan::CLOSE).with_ansi(false).with_writer(Arc::clone(&file));
    // With only one subscriber, `tracing` would let the threads of other tests decide for all whether a span is wanted.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _set = tracing::subscriber::set_default(subscriber.finish());
    let world = World::new(&plan("", TOKENS)).await;
    let limiter = open(&world).await;
    let handler = async {
        limiter.admit(asking(2_000)).await.unwrap_err();
        let admitted = limiter.admit(asking(600)).await.unwrap();
        let id = admitted.id().unwrap();
        admitted.settle(tokens(200)).await;
        id
    };
    let id = handler.instrument(tracing::info_span!("handler")).await;
    limiter.close().await;
    let mut log = String::new();
    (&*file).rewind().unwrap();
    (&*file).read_to_string(&mut log).unwrap();
    for (span, field) in [
        ("reserve", "holdfast.limit=\"tokens\""),
        ("reserve", &format!("holdfast.reservation={id}")),
        ("start", ""),
        ("settle", "holdfast.tokens=200"),
    ] {
        assert!(
            log.lines().any(|line| line.contains(&format!("handler:{span}")) && line.contains(field)),
            "{log}"
        );
    }
}
