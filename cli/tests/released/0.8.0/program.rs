//! A program as a user of the client crate wrote it against release 0.8.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use holdfast_client::{Client, Limiter, LimiterOptions, Request, Unit};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let journal = tempfile::tempdir()?;
    let options = LimiterOptions::new("own-api", journal.path());
    let limiter = Limiter::open(Client::builder([address]), options).await?;
    assert_eq!(limiter.client().unit_name().await?, None);

    let admitted = limiter.admit(Request::new("acme", "chat.generate").units(30)).await?;
    assert_eq!(admitted.reserved().get(Unit::Tokens), Some(30));
    admitted.meter().used_units(12.5);
    admitted.finish().await;
    limiter.close().await;
    println!("works");
    Ok(())
}
