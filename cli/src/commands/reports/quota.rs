//! `holdfast quota`: usage and remaining quota of a tenant, a user, a label, the groups or everybody together.

use holdfast_proto::json;
use serde_json::Value;

use crate::calls;
use crate::commands::labels::LabelArgs;
use crate::commands::{choices, money};
use crate::failure::Outcome;
use crate::settings::Settings;
use crate::show::quota_text;

/// Options of `quota`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("Also show the limits that are keyed by this label, for example key=ci or run=r1; with --global, only this group; may be repeated")))]
pub struct Args {
    /// The tenant
    #[arg(required_unless_present = "global")]
    tenant: Option<String>,
    /// Show the limits of the global level and of groups, which count the requests of several tenants together
    #[arg(long, conflicts_with_all = ["tenant", "user", "shadow"])]
    global: bool,
    /// A user of the tenant: also shows the limits of the user level
    #[arg(long)]
    user: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Show the accounts of the shadow lane, which never refuses a request
    #[arg(long)]
    shadow: bool,
    /// Read from any member without asking the leader; the response may be out of date
    #[arg(long)]
    stale: bool,
}

/// Shows one row for each limit that applies.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { tenant, global: _, user, labels, shadow, stale } = args;
    let tenant = tenant.as_deref();
    let user = user.as_deref();
    let labels = labels.read()?;
    let client = calls::client(settings)?;
    choices::check_labels(&client, &labels, tenant.is_some()).await?;
    let client = if stale { client.with_stale_reads() } else { client };
    let answer = match (tenant, shadow) {
        (None, _) => client.quota_global(&labels).await,
        (Some(tenant), false) => client.quota_with(tenant, user, &labels).await,
        (Some(tenant), true) => client.quota_in_shadow(tenant, user, &labels).await,
    };
    let whose = tenant.unwrap_or("the global level");
    let quota = answer.map_err(|error| calls::failure(&format!("quota of {whose}"), error))?;
    let mut document = json::object(json::SubjectQuota::of(tenant.unwrap_or_default(), user, &quota));
    if tenant.is_none() {
        document.insert("tenant".into(), Value::Null);
    }
    let units =
        quota.lines.iter().map(|balance| balance.unit).chain(quota.freezes.iter().map(|freeze| freeze.unit));
    let money = money::load_format(settings, &client, units).await;
    settings.output.show(&document, || quota_text(&quota, &money))
}
