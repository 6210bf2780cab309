//! A program as a user of the client crate wrote it against release 0.2.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use std::error::Error;
use std::time::Duration;

use holdfast_client::{
    Amounts, Backup, Brief, CallError, Client, Command, Decided, Done, ErrorReason, Request, ReserveLayer,
    ShardKeys, State, TlsMode, Unit, Used, operation_of, v1,
};

/// A name that is no id.
const TENANT: &str = "auth0|released";

fn request(tokens: u64) -> Request {
    Request::new(TENANT, "chat.generate").user("_ada").model("large").tokens(tokens)
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

/// Every outcome has its branch, without a catch-all.
fn state(decided: Decided) -> Option<State> {
    let Decided { revision: _, digest: _, done, quota: _ } = decided;
    match done {
        Done::Receipt(receipt) => Some(receipt.state),
        Done::Tombstone(_) => None,
    }
}

fn accepts_plain_text(mode: TlsMode) -> bool {
    match mode {
        TlsMode::Required => false,
        TlsMode::Optional => true,
    }
}

async fn reservations(client: &Client) -> Result<(), Box<dyn Error>> {
    let mut started = client.reserve_started(request(600).idempotency_key("order-1"), "op-1").await?;
    assert_eq!(started.state(), State::Started);
    started.settle(tokens(212)).await?;

    // A program that keeps only the id.
    let mut reserved = client.reserve(request(50)).await?;
    reserved.start(operation_of(reserved.id())?.as_str()).await?;
    let id = reserved.detach().id;
    assert_eq!(state(client.settle_by_id(id, tokens(40), true).await?), Some(State::Settled));
    assert_eq!(state(client.correct_by_id(id, tokens(30)).await?), Some(State::Settled));

    let refused = client.reserve(request(999_999_999)).await.err().map(CallError::without_access);
    let Some(CallError::Invalid(failure)) = refused else { panic!("{refused:?}") };
    assert_eq!(failure.reason, ErrorReason::Invalid);

    let layer = ReserveLayer::new(client, |parts| parts.headers.get("x-tenant").map(|_| request(1)));
    drop(layer.settle_with(|response| response.extensions.get::<Used>().map(|Used(amounts)| *amounts)));
    Ok(())
}

/// Compiled, never run: it would change the cluster.
#[expect(dead_code, reason = "that it compiles is the test")]
async fn operate(client: &Client, command: Command) -> Result<(), CallError> {
    let _: v1::MemberChange = client.add_member(4, "10.0.0.4:7421", true).await?;
    let _: v1::MemberChange = client.promote_member(4).await?;
    let _: v1::MemberChange = client.replace_member(3, 5, "10.0.0.5:7421").await?;
    let _: v1::MemberChange = client.remove_member(4, false).await?;
    let _: v1::FinishUpgradeResponse = client.finish_upgrade("ada", false).await?;
    let brief: Brief = client.submit_brief(command).await?;
    println!("{} holds {:?} until {}", brief.id, brief.reserved, brief.expires_at_ms);
    Ok(())
}

async fn lists(client: &Client) -> Result<(), Box<dyn Error>> {
    client.change_tenant(TENANT, None, "ada", |_| {}).await?;
    client.tenants_page("").await?;
    client.credentials_page("").await?;
    client.webhooks_page(None, "").await?;
    client.quota_global().await?;
    client.traffic(0, Some(TENANT)).await?;
    // Programs name all fields of a request, so it gets no new ones.
    let shards = v1::ListShardsRequest {
        tenant: Some(TENANT.to_owned()),
        gateway: None,
        all: true,
        after: None,
        entries_max: 10,
        stale: false,
    };
    assert!(client.shards(shards).await?.shards.is_empty());
    ShardKeys::new(&client.shard_keys().await?)?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let client = Client::builder([address])
        .deadline(Duration::from_secs(10))
        .members_interval(Duration::from_secs(5))
        .connect()
        .await?;
    assert!(accepts_plain_text(TlsMode::Optional));
    reservations(&client).await?;
    lists(&client).await?;

    let upgrade: v1::UpgradeStatusResponse = client.upgrade_status().await?;
    assert!(upgrade.rules_version >= 9 && upgrade.members.len() == 3);
    let mut backup: Backup = client.backup().await?;
    let mut bytes = 0;
    while let Some(part) = backup.next().await? {
        bytes += part.len() as u64;
    }
    assert!(bytes > 0 && bytes == backup.received_bytes());
    client.close().await;
    println!("works");
    Ok(())
}
