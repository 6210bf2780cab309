//! The example for tonic.

#[path = "../../../client/examples/tonic_service/main.rs"]
#[allow(dead_code)]
mod example;

use example::words::Text;
use example::words::words_client::WordsClient;
use futures_util::TryStreamExt;
use tonic::Code;

use super::{TOKENS, open};
use crate::world::{World, plan};

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_pays_its_words_and_a_refusal_is_a_status() {
    let world = World::new(&plan("", TOKENS)).await;
    let (limiter, listener) =
        (open(&world).await, tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { example::serve(&limiter, listener).await });
    let client = WordsClient::connect(address).await.unwrap();
    let split = async |words: usize| {
        let mut request = tonic::Request::new(Text { text: "word ".repeat(words) });
        request.metadata_mut().insert("x-tenant", "acme".parse().unwrap());
        client.clone().split(request).await
    };
    for (words, used) in [(3, 3), (400, 403)] {
        let answer = split(words).await.unwrap();
        assert_eq!(answer.metadata().get("x-quota-limit").unwrap(), "1000");
        assert_eq!(answer.into_inner().try_collect::<Vec<_>>().await.unwrap().len(), words);
        assert_eq!(world.used("acme", "tokens").await, used);
    }
    let refused = split(1).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    assert!(
        refused.message().contains("tokens") && refused.metadata().contains_key("retry-after"),
        "{refused:?}"
    );
}
