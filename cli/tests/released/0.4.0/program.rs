//! A program as a user of the client crate wrote it against release 0.4.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use holdfast_client::{Amounts, Client, Key, Request, ReservationId, Unit, v1};
use holdfast_ledger::credential::Holder;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let client = Client::builder([address]).connect().await?;

    let mut key = Key::new("app-66".parse()?, Holder::Tenant { tenant: "epsilon".parse()?, user: None });
    key.description = "made by a program".into();
    assert!(client.issue_key(&key, "ops".parse()?).await.is_ok());
    assert_eq!(client.key(&key.id).await?.description, key.description);

    let mut reservation =
        client.reserve_started(Request::new("epsilon", "chat.generate").tokens(40), "op-1").await?;
    let booking = reservation.id().to_string();
    reservation.settle(Amounts::NONE.with(Unit::Tokens, 31)).await?;
    let refund = v1::ReverseRequest {
        id: ReservationId::from_parts(client.ledger_ms(), 66).to_string(),
        booking,
        actor: "ops".into(),
        reason: "a refund".into(),
        ..Default::default()
    };
    assert!(client.reverse(refund.clone()).await?.changed);
    assert!(!client.reverse(refund).await?.changed);
    client.close().await;
    println!("works");
    Ok(())
}
