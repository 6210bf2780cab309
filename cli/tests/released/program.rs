//! Uses the client crate as the manual of release 0.9.0 shows it. The first argument is a node's address.

use std::error::Error;
use std::time::Duration;

use holdfast_client::{
    Amounts, CallError, Client, Limiter, LimiterOptions, Request, ReserveLayer, Unit, Usage,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).ok_or("a node's address is missing")?;
    use_a_limiter(&address).await?;
    use_a_client(&address).await
}

fn chat() -> Request {
    Request::new("acme", "chat.generate").user("ada").model("large")
}

async fn use_a_limiter(address: &str) -> Result<(), Box<dyn Error>> {
    let journal = tempfile::tempdir()?;
    let options = LimiterOptions::new("chat-1", journal.path());
    let limiter = Limiter::open(Client::builder([address]), options).await?;

    let admitted = limiter.admit(chat().estimate(12, 588).wait(Duration::from_secs(1))).await?;
    assert!(!admitted.headers().is_empty());
    let meter = admitted.meter();
    let model = meter.degrade().model.as_deref().unwrap_or("large");
    meter.record(Usage::new(model, 12, 200).class("cached", 4));
    admitted.finish().await;

    let admitted = limiter.admit(Request::new("acme", "chat.generate").units(30)).await?;
    assert_eq!(admitted.reserved().get(Unit::Tokens), Some(30));
    admitted.meter().used_units(12.5);
    admitted.finish().await;

    let too_large = limiter.admit(chat().estimate(1 << 30, 1)).await.err().ok_or("it was admitted")?;
    assert!(limiter.refusal(&too_large, &Default::default()).status().is_client_error());

    let limits = ReserveLayer::with_limiter(&limiter, |_| Some(chat().estimate(100, 500)));
    drop(limits.free(|status| status >= 400).streaming());

    assert!(limiter.is_ready() && !limiter.metrics().is_empty());
    assert!(limiter.client().quota("acme", None).await?.lines.iter().any(|line| line.used > 0));
    limiter.close().await;
    Ok(())
}

async fn use_a_client(address: &str) -> Result<(), Box<dyn Error>> {
    let client = Client::connect([address]).await?;
    let mut reservation = match client.reserve(chat().tokens(600).micros(33_000)).await {
        Ok(reservation) => reservation,
        Err(CallError::Rejected(no)) => panic!("{no}, retry after {:?} ms", no.facts.retry_after_ms),
        Err(CallError::Unknown(lost)) => client.adopt(client.resolve(*lost).await?)?,
        Err(error) => return Err(error.into()),
    };
    reservation.start("op-1").await?;
    reservation.settle(Amounts::NONE.with(Unit::Tokens, 212).with(Unit::Micros, 11_368)).await?;
    client.close().await;
    Ok(())
}
