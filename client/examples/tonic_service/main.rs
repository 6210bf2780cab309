// Run it beside `holdfast dev --port-base 8080`:
//
//   cargo run --example tonic_service
//   grpcurl -plaintext -proto client/examples/tonic_service/words.proto -H 'x-tenant: acme' \
//     -d '{"text": "one two three"}' localhost:3001 words.Words/Split
//! A gRPC service whose callers pay a token for each word.

use std::error::Error;

use futures_util::stream::{self, BoxStream, StreamExt};
use holdfast_client::{Amounts, Client, Limiter, LimiterOptions, Meter, Request, ReserveLayer, Unit};
use tokio::net::TcpListener;
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Response, Status};

use self::words::Text;
use self::words::words_server::{Words, WordsServer};

/// The code that tonic makes from `words.proto`.
#[allow(missing_docs)]
pub mod words {
    include!("generated/words.rs");
}

const WORDS_MAX: usize = 600;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let limiter =
        Limiter::open(Client::builder(["127.0.0.1:8081"]), LimiterOptions::new("words-1", "words-1.data"))
            .await?;
    let listener = TcpListener::bind("127.0.0.1:3001").await?;
    tokio::select! {
        served = serve(&limiter, listener) => served?,
        _ = tokio::signal::ctrl_c() => {}
        error = limiter.failed() => return Err(error.into()),
    }
    limiter.close().await;
    Ok(())
}

/// A refused caller gets `RESOURCE_EXHAUSTED`, and `retry-after` in the metadata.
pub async fn serve(limiter: &Limiter, listener: TcpListener) -> Result<(), tonic::transport::Error> {
    let limits = ReserveLayer::with_limiter(limiter, |request| {
        // A real service takes the tenant from a credential that it has checked.
        let tenant = request.headers.get("x-tenant").and_then(|tenant| tenant.to_str().ok());
        Some(Request::new(tenant.unwrap_or("nobody"), "chat.generate").tokens(WORDS_MAX as u64))
    });
    let server = Server::builder().layer(limits.streaming()).add_service(WordsServer::new(Splitter));
    server.serve_with_incoming(TcpIncoming::from(listener)).await
}

struct Splitter;

#[tonic::async_trait]
impl Words for Splitter {
    type SplitStream = BoxStream<'static, Result<Text, Status>>;

    async fn split(&self, request: tonic::Request<Text>) -> Result<Response<Self::SplitStream>, Status> {
        let meter = request
            .extensions()
            .get::<Meter>()
            .ok_or_else(|| Status::internal("the layer is missing"))?
            .clone();
        meter.used(Amounts::NONE.with(Unit::Tokens, 0));
        let words: Vec<_> =
            request.get_ref().text.split_whitespace().take(WORDS_MAX).map(str::to_owned).collect();
        // The meter always has the total so far. So a caller that leaves pays for the words that were sent.
        let sent = stream::iter(words.into_iter().zip(1..)).map(move |(text, count)| {
            meter.used(Amounts::NONE.with(Unit::Tokens, count));
            Text { text }
        });
        Ok(Response::new(sent.map(Ok).boxed()))
    }
}
