//! `holdfast tenant label`: the labels of a tenant, which put it into groups.

use std::collections::BTreeMap;

use holdfast_client::{Client, Labels, v1};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::labels::SetTenantLabels;
use holdfast_proto::json;
use holdfast_review::twins;

use crate::calls::{self, named_actor, read_active_plan};
use crate::commands::labels::{from_pairs, if_there};
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document};
use crate::parse;
use crate::settings::Settings;
use crate::show::name;

/// Options of `tenant label`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  holdfast tenant label web department=research\n  holdfast tenant label web --unset department"
)]
pub struct Args {
    /// The tenant
    tenant: TenantId,
    /// Labels that the plan declares with `from: tenant`. Each replaces the plan's value; other labels stay
    #[arg(value_name = "NAME=VALUE", value_parser = parse::label)]
    set: Vec<(String, String)>,
    /// Remove the value that a command has set, so that the plan's value applies again, or none; may be repeated
    #[arg(long, value_name = "NAME", value_parser = parse::label_name)]
    unset: Vec<String>,
}

/// Changes the labels as the options say, and shows all labels of the tenant.
pub async fn run(settings: &Settings, client: &Client, args: Args) -> Outcome {
    let Args { tenant, set, unset } = args;
    let set = from_pairs(&set)?;
    let shown = name(tenant.as_str());
    if let Some(label) = unset.iter().find(|label| set.get(label).is_some()) {
        return Err(Failure::usage(format!(
            "the label {label} has a value and --unset; give it one of them"
        )));
    }
    let plan = read_active_plan(client).await?;
    let mut warnings = Vec::from_iter(warnings::unknown_tenant(client, &plan, tenant.as_str()).await);
    let before = read_for_tenant(client, tenant.as_str()).await?;
    for label in unset.iter().filter(|label| before.set.iter().all(|own| own.name != **label)) {
        let planned = plan.tenant_labels.get(&tenant).is_some_and(|planned| planned.get(label).is_some());
        let why = if planned { "; its value stands in the plan" } else { "" };
        warnings.push(format!("no command has set the label {label} of {shown}{why}"));
    }
    let (changed, head, now) = if set.is_empty() && unset.is_empty() {
        (None, String::new(), before)
    } else {
        warnings.extend(twins::warn_of_labels(client, &set).await);
        let answer = change(client, &tenant, set, unset).await?;
        let head = if answer.changed {
            format!("the labels of {shown} have changed: generation {}\n\n", answer.generation)
        } else {
            "nothing changed\n\n".to_owned()
        };
        (Some(json::Changed::published(&answer)), head, read_for_tenant(client, tenant.as_str()).await?)
    };
    let [labels, set_by_command] = [&now.labels, &now.set].map(|labels| json::Labels::of(labels));
    let document = document! { ..changed, tenant: tenant.as_str(), labels, set_by_command };
    warnings::show(settings, document, &warnings, || {
        if now.labels.is_empty() { format!("{head}{shown} has no labels\n") } else { head + &table(&now) }
    })
}

/// Sets and removes labels.
pub async fn change(
    client: &Client,
    tenant: &TenantId,
    set: Labels,
    unset: Vec<String>,
) -> Outcome<v1::PublishResponse> {
    let command = SetTenantLabels { tenant: tenant.clone(), set, unset, actor: named_actor()? };
    client
        .set_tenant_labels(&command)
        .await
        .map_err(|error| calls::failure(&format!("tenant label {tenant}"), error))
}

/// The labels of a tenant. Under an earlier release it has none.
pub async fn read_for_tenant(client: &Client, tenant: &str) -> Outcome<v1::TenantLabelsEntry> {
    let page = read_page(client, Some(tenant), "").await?;
    Ok(page.tenants.into_iter().next().unwrap_or_default())
}

/// The labels of all tenants that have some.
pub async fn read_for_all_tenants(client: &Client) -> Outcome<BTreeMap<String, Vec<v1::Label>>> {
    let mut all = BTreeMap::new();
    let mut after = String::new();
    loop {
        let page = read_page(client, None, &after).await?;
        let labelled = page.tenants.into_iter().filter(|entry| !entry.labels.is_empty());
        all.extend(labelled.map(|entry| (entry.tenant, entry.labels)));
        after = page.next;
        if after.is_empty() {
            return Ok(all);
        }
    }
}

async fn read_page(
    client: &Client,
    tenant: Option<&str>,
    after: &str,
) -> Outcome<v1::ListTenantLabelsResponse> {
    let page = if_there(client.tenant_labels_page(tenant, after).await);
    Ok(page.map_err(|error| calls::failure("reading the labels of tenants", error))?.unwrap_or_default())
}

/// Each label with its value and where that comes from.
pub fn table(entry: &v1::TenantLabelsEntry) -> String {
    let mut rows = Rows::new(["label", "value", "from"]);
    for label in &entry.labels {
        let from = if entry.set.contains(label) { "command" } else { "plan" };
        rows.add([label.name.clone(), name(&label.value), from.to_owned()]);
    }
    rows.text()
}
