//! A program as a user of the client crate wrote it against release 0.1. It must build and work, unchanged,
//! with every later one. The first argument is a member's address.

use std::time::Duration;

use holdfast_client::{
    Amounts, CallError, Client, Events, Receipt, Request, Reservation, Scheduler, State, TenantId, Tier,
    Turn, Unit, Waited, v1,
};

/// Every outcome has its branch, without a catch-all.
fn told(error: &CallError) -> &'static str {
    match error {
        CallError::Rejected(_) => "rejected",
        CallError::Invalid(_) => "invalid",
        CallError::Unavailable(_) => "unavailable",
        CallError::Unknown(_) => "unknown",
    }
}

fn shown(state: State, tier: Tier) -> (&'static str, &'static str) {
    let state = match state {
        State::Reserved => "reserved",
        State::Started => "started",
        State::Settled => "settled",
        State::SettledWithDebt => "settled with debt",
        State::Released => "released",
        State::Expiring => "expiring",
        State::Expired => "expired",
        State::UsageUnknown => "unknown",
    };
    let tier = match tier {
        Tier::Normal => "normal",
        Tier::DegradedLight => "light",
        Tier::DegradedHeavy => "heavy",
    };
    (state, tier)
}

async fn one_life(client: &Client) -> Result<Receipt, CallError> {
    let request = Request::new("released", "chat.generate")
        .user("u1")
        .model("large")
        .tokens(600)
        .at_least(Unit::Tokens, 100);
    let mut reservation: Reservation = match client.reserve(request.hold_ttl(Duration::from_secs(30))).await {
        Ok(reservation) => reservation,
        Err(CallError::Unknown(unknown)) => client.adopt(client.resolve(*unknown).await?)?,
        Err(error) => return Err(error),
    };
    assert!(reservation.hold_left() > Duration::ZERO && reservation.revision() > 0);
    reservation.renew(Duration::from_secs(45)).await?;
    reservation.start("op-1").await?;
    reservation.settle(Amounts::NONE.with(Unit::Tokens, 212)).await?;
    assert_eq!(shown(reservation.state(), reservation.tier()).0, "settled");
    Ok(reservation.detach())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let client = Client::builder([address])
        .deadline(Duration::from_secs(10))
        .attempt_timeout(Duration::from_secs(2))
        .connect()
        .await?;
    let receipt = one_life(&client).await?;

    let mut dropped = client.reserve(Request::new("released", "chat.generate").tokens(50)).await?;
    dropped.release().await?;
    let never = client.reserve(Request::new("released", "chat.generate").tokens(999_999_999)).await;
    assert_eq!(never.err().as_ref().map(told), Some("invalid"));

    let scheduler = Scheduler::new(1, 10);
    let turn = Turn { tenant: "released".parse::<TenantId>()?, weight: 1, priority: 0, cost: 5 };
    let slot = scheduler.turn(turn).await?;
    let mut reservation = client.reserve(Request::new("released", "chat.generate").tokens(5)).await?;
    let _: fn(Waited) = |_| {};
    reservation.start("op-2").await?;
    reservation.settle_estimated(Amounts::NONE).await?;
    reservation.correct(Amounts::NONE.with(Unit::Tokens, 3)).await?;
    slot.finish(3);

    let quota: v1::GetQuotaResponse = client.with_stale_reads().quota("released", Some("u1")).await?;
    let used = client.quota("released", None).await?;
    println!("{} limits, {} of the tenant, receipt {}", quota.lines.len(), used.lines.len(), receipt.id);
    let members = client.members().await?;
    assert_eq!(members.members.len(), 3);
    let audit = client.audit().await?;
    println!("revision {}", audit.revision);
    let mut events: Events = client.events(1, false, None);
    assert!(events.next().await?.is_some());
    assert!(client.plan(None).await?.document.starts_with('#'));
    client.tenants().await?;
    client.credentials().await?;
    client.status(false).await?;
    client.close().await;
    println!("works");
    Ok(())
}
