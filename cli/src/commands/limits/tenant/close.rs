//! `holdfast tenant close` and `holdfast tenant reopen`.

use holdfast_client::{Client, CloseError};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::record::FreezeScope;
use holdfast_proto::json;
use holdfast_review::effects::warn_of_dry_runs;
use holdfast_review::twins;

use crate::calls::{self, named_actor, read_active_plan};
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::{document, format_count};
use crate::settings::Settings;
use crate::show::{name, tenant_command};

/// The tenant, and the reason.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    /// The tenant
    tenant: TenantId,
    /// Why you do it; recorded
    #[arg(long)]
    reason: String,
}

pub async fn close(settings: &Settings, client: &Client, Args { tenant, reason }: Args) -> Outcome {
    let what = format!("tenant close {tenant}");
    if let Some(refusal) = twins::find_tenant_refusal(client, tenant.as_str()).await {
        return Err(Failure::usage(format!("{what}: {refusal}")));
    }
    let plan = read_active_plan(client).await?;
    let mut notes = Vec::from_iter(warnings::unknown_tenant(client, &plan, tenant.as_str()).await);
    notes.extend(warn_of_dry_runs(&plan, &FreezeScope::of_close(tenant.clone())));
    let closed = client.close_tenant(&plan, &tenant, &named_actor()?, &reason).await;
    let (was_open, keys) = closed.map_err(|error| match error {
        CloseError::Close(error) => calls::failure(&what, error),
        CloseError::Keys(error) => calls::failure(&what, error)
            .advise("The tenant is closed, but may still have keys. Repeat the command."),
    })?;
    let count = format_count(keys.len(), "key");
    warnings::show(settings, json::ClosedTenant::of(was_open, keys), &notes, || {
        format!(
            "{} is closed: its requests are refused, and its usage stays in the record. Removed: {count}.\n`{}` admits its requests again.\n",
            name(tenant.as_str()),
            tenant_command("reopen", tenant.as_str(), "--reason TEXT")
        )
    })
}

pub async fn reopen(settings: &Settings, client: &Client, Args { tenant, reason }: Args) -> Outcome {
    let reopened = client.reopen_tenant(&tenant, &named_actor()?, &reason).await;
    let (changed, freezes_left) =
        reopened.map_err(|error| calls::failure(&format!("tenant reopen {tenant}"), error))?;
    let left = (freezes_left > 0).then(|| {
        format!(
            "the tenant still has {}; `holdfast quota {tenant}` shows it",
            format_count(freezes_left, "freeze")
        )
    });
    warnings::show(settings, document! { changed, freezes_left }, left.as_slice(), || {
        let tenant = name(tenant.as_str());
        if changed {
            format!("{tenant} is open again. Its removed keys stay removed.\n")
        } else {
            format!("nothing changed: {tenant} is not closed\n")
        }
    })
}
