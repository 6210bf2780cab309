//! A program as a user of the client crate wrote it against release 0.7.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use std::time::Duration;

use holdfast_client::{Amounts, Client, Degrade, Limiter, LimiterOptions, Request, Unit, Usage, v1};
use hyper::http::{HeaderMap, Response};

fn chat(input: u64) -> Request {
    Request::new("acme", "chat.generate").model("large").estimate(input, 100).wait(Duration::from_secs(1))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let journal = tempfile::tempdir()?;
    let mut options = LimiterOptions::new("priced-gateway", journal.path());
    options.estimator = Some("by-words".to_owned());
    let limiter = Limiter::open(Client::builder([address]), options).await?;

    let admitted = limiter.admit(chat(1_000)).await?;
    assert!(limiter.is_ready());
    assert_eq!(admitted.reserved().get(Unit::Tokens), Some(1_100));
    assert!(admitted.reserved().get(Unit::Micros).is_some_and(|micros| micros > 0));
    assert!(admitted.headers().contains_key("x-quota-tier"));
    let meter = admitted.meter();
    let Degrade { model, max_tokens, without, .. } = meter.degrade();
    assert!(model.is_none() && max_tokens.is_none() && without.is_empty());
    let details = v1::UsageDetails { upstream: "own".to_owned(), ..Default::default() };
    meter.record(Usage::new("large", 1_000, 20).class("cached", 800).details(details));
    admitted.finish().await;

    for usage in [Usage::from(Amounts::NONE.with(Unit::Tokens, 5)).estimated(), Usage::unknown()] {
        let admitted = limiter.admit(chat(10)).await?;
        admitted.meter().record(usage);
        admitted.finish().await;
    }

    let error = limiter.admit(chat(900_000_000)).await.expect_err("the route allows less");
    let refusal: Response<String> = limiter.refusal(&error, &HeaderMap::new());
    assert!(refusal.status().is_client_error());
    let _: u64 = limiter.client().tunnels_opened();
    limiter.close().await;
    println!("works");
    Ok(())
}
