//! The reservations that a gateway has started and not ended. The ledger cannot tell a lost gateway from a slow request, so their
//! usage is not unknown before their deadline, unless somebody reports it.

use holdfast_client::{CallError, Client, Command, Receipt};
use holdfast_ledger::command::ReportUnknown;
use holdfast_ledger::ids::GatewayName;
use holdfast_proto::v1;

use super::{decode_receipt, has_ended};
use crate::calls;
use crate::commands::corrections::CALLS_AT_ONCE;
use crate::commands::reservation::{find_gateway, is_run_by};
use crate::failure::Outcome;

/// The registry's space for batches and background responses. node/FORMATS.md describes its keys.
const RUNNING_WORK: &str = "running_work";

/// The gateway's reservations in the state `STARTED`.
pub async fn list(client: &Client, gateway: &GatewayName, tenant: Option<&str>) -> Outcome<Vec<v1::Receipt>> {
    let started_state = i32::from(v1::ReservationState::Started);
    list_open(client, tenant, |receipt| receipt.state == started_state && is_run_by(receipt, gateway)).await
}

/// The name of a gateway with open reservations, if it differs from this one only in case.
pub async fn find_other_spelling(client: &Client, gateway: &GatewayName) -> Outcome<Option<String>> {
    let is_alike = |name: &str| name != gateway.as_str() && name.eq_ignore_ascii_case(gateway.as_str());
    let receipts = list_open(client, None, |receipt| find_gateway(receipt).is_some_and(is_alike)).await?;
    Ok(receipts.first().and_then(find_gateway).map(str::to_owned))
}

async fn list_open(
    client: &Client,
    tenant: Option<&str>,
    is_wanted: impl Fn(&v1::Receipt) -> bool,
) -> Outcome<Vec<v1::Receipt>> {
    let mut receipts = Vec::new();
    let mut after = String::new();
    loop {
        let page = client.open_reservations_page(tenant, &after).await;
        let mut page = page.map_err(|error| calls::failure("reservations", error))?;
        page.receipts.retain(&is_wanted);
        receipts.extend(page.receipts);
        after = page.next;
        if after.is_empty() {
            return Ok(receipts);
        }
    }
}

/// Reports their usage as unknown. Batches and background responses stay, because another gateway can book their real usage.
pub async fn report_unknown(client: &Client, receipts: &[v1::Receipt]) -> Outcome {
    for part in receipts.chunks(CALLS_AT_ONCE) {
        let mut reports = Vec::new();
        for receipt in part {
            reports.push(report_unless_adoptable(
                client.clone(),
                receipt.tenant.clone(),
                decode_receipt(receipt)?,
            ));
        }
        for (receipt, answer) in part.iter().zip(calls::run_concurrently(reports.into_iter()).await?) {
            answer.map_err(|error| calls::failure(&format!("unknown report {}", receipt.id), error))?;
        }
    }
    Ok(())
}

async fn report_unless_adoptable(client: Client, tenant: String, receipt: Receipt) -> Result<(), CallError> {
    let id = receipt.id;
    let Some(operation) = receipt.operation else { return Ok(()) };
    let work = v1::EntryKey { space: RUNNING_WORK.to_owned(), tenant: Some(tenant), name: id.to_string() };
    if client.entry(work).await?.is_some() {
        return Ok(());
    }
    match client.submit(Command::ReportUnknown(ReportUnknown::new(id, operation))).await {
        Err(error) if !has_ended(&error) => Err(error),
        _ => Ok(()),
    }
}
