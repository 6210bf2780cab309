//! A program as a user of the client crate wrote it against release 0.6.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use std::convert::Infallible;

use holdfast_client::{Amounts, Client, Limiter, LimiterOptions, Meter, Request, ReserveLayer, Tier, Unit};
use hyper::http;
use tower::{Layer, ServiceExt};

fn chat(tokens: u64) -> Request {
    Request::new("kappa", "chat.generate").tokens(tokens)
}

async fn handle(request: http::Request<()>) -> Result<http::Response<String>, Infallible> {
    let meter = request.extensions().get::<Meter>().expect("the layer adds a meter");
    meter.used(Amounts::NONE.with(Unit::Tokens, 17));
    Ok(http::Response::new("done".to_owned()))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let journal = tempfile::tempdir()?;
    let options = LimiterOptions::new("own-gateway", journal.path());
    let limiter = Limiter::open(Client::builder([address]), options).await?;

    let admitted = limiter.admit(chat(300)).await?;
    assert_eq!(admitted.tier(), Tier::Normal);
    assert_eq!(admitted.reserved().get(Unit::Tokens), Some(300));
    admitted.settle(Amounts::NONE.with(Unit::Tokens, 120)).await;
    limiter.admit(chat(1)).await?.release().await;
    assert!(limiter.admit(chat(900_000_000_000)).await.is_err());

    let service = ReserveLayer::with_limiter(&limiter, |_| Some(chat(50))).layer(tower::service_fn(handle));
    let served: http::Response<String> = service.oneshot(http::Request::get("/").body(())?).await?;
    assert_eq!(served.body(), "done");
    assert!(served.headers().contains_key("x-quota-tier"));
    limiter.close().await;
    println!("works");
    Ok(())
}
