//! A program as a user of the client crate wrote it against release 0.3.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use std::error::Error;
use std::time::Duration;

use holdfast_client::{
    Amounts, Backup, CallError, Client, Details, Request, ReservationId, State, Unit, UsageRows, Verified, v1,
};
use holdfast_ledger::{command, dispute, labels};

const TENANT: &str = "released-0-3";

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

async fn bookings(client: &Client) -> Result<(), Box<dyn Error>> {
    let request =
        Request::new(TENANT, "chat.generate").user("noor").credential_label("key", "app-7").tokens(40);
    assert!(format!("{:?}", client.explain(&request).await?).contains("tenant-tokens-month"));
    let mut reservation = client.reserve_started(request, "op-1").await?;
    reservation.set_details(Details::NONE);
    client.quota_of_reservation(TENANT, Some("noor"), reservation.id()).await?;
    assert_eq!(reservation.settle(tokens(31)).await?.state, State::Settled);

    // Programs name all fields of a command, so it gets no new ones.
    let report = command::Report {
        id: ReservationId::from_parts(client.ledger_ms(), 9),
        request: command::Request {
            tenant: TENANT.parse()?,
            user: None,
            route: "chat.generate".parse()?,
            model: None,
            region: None,
            amounts: tokens(987_654),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        },
        key: None,
    };
    client.report(&report).await?;
    client.report(&report).await?;
    Ok(())
}

async fn record(client: &Client) -> Result<(), Box<dyn Error>> {
    let newest = v1::ListUsageRequest { newest_first: true, rows_max: 5, ..Default::default() };
    let rows = client.usage_page(newest).await?.rows;
    assert_eq!(rows.iter().filter(|row| format!("{row:?}").contains("987654")).count(), 1);
    let mut all: UsageRows = client.usage_rows(v1::ListUsageRequest::default(), false);
    let mut count = 0;
    while let Some(page) = all.next().await? {
        count += page.rows.len();
    }
    assert!(count >= rows.len());
    let verified: Verified = client.verify_usage(|_, _, _| {}).await?;
    assert!(verified.is_clean(), "{:?}", verified.differences);
    let _: v1::RecordStatus = client.record_status().await?;
    let mut backup: Backup = client.backup_with_usage().await?;
    while backup.next().await?.is_some() {}
    assert!(backup.received_bytes() > 0);
    Ok(())
}

async fn lists(client: &Client) -> Result<(), CallError> {
    let _: v1::ListDisputesResponse = client.disputes_page("").await?;
    client.amounts_page(&v1::LimitSubject::default(), "").await?;
    let _: v1::ListTenantLabelsResponse = client.tenant_labels_page(None, "").await?;
    let _: v1::ListOpenResponse = client.open_reservations_page(Some(TENANT), "").await?;
    let _: v1::GetQuotaResponse = client.with_page_size(2).quota_page(TENANT, None, "").await?;
    let _: Option<v1::LastAudit> = client.last_audit().await?;
    Ok(())
}

/// Compiled, never run: it would change the cluster.
#[expect(dead_code, reason = "that it compiles is the test")]
async fn operate(
    client: &Client,
    (amount, labels): (&labels::SetAmount, &labels::SetTenantLabels),
    (key, dispute): (&command::SetKey, &dispute::ResolveDispute),
) -> Result<(), CallError> {
    let _: v1::PublishResponse = client.set_amount(amount).await?;
    let _: v1::PublishResponse = client.set_tenant_labels(labels).await?;
    let _: v1::SetCredentialResponse = client.on_behalf("a token")?.set_key(key).await?;
    let _: v1::ResolveDisputeResponse = client.resolve_dispute(dispute).await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let client = Client::builder([address]).connect().await?.with_patience(Duration::from_secs(30));
    assert!(client.rules_in_force().await? >= 10);
    bookings(&client).await?;
    record(&client).await?;
    lists(&client).await?;
    client.close().await;
    println!("works");
    Ok(())
}
