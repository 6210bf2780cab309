//! Chooses the plan with which `holdfast up` begins.

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::Plan;

use crate::commands::limits::plan::first;

const API_PLAN: &str = include_str!("../../../../plans/api.yaml");

/// What an installation limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PlanKind {
    /// Budgets in money for teams and people, with the prices of models
    Llm,
    /// Tiers with credits, a rate and parallel requests, for the customers of your own API
    Api,
}

/// Publishes a first plan if the ledger has none. Returns the kind of the active plan.
///
/// `chosen` also replaces the other kind in an installation that nobody has used, since people often learn of the choice
/// only at their first start.
pub async fn publish(client: &Client, chosen: Option<PlanKind>) -> Result<PlanKind, CallError> {
    let list = client.plans().await?;
    if !list.plans.is_empty() {
        let document = client.plan(None).await?.document;
        let is_for_api = Plan::parse(&document).is_ok_and(|plan| holdfast_review::is_for_ordinary_api(&plan));
        let active = if is_for_api { PlanKind::Api } else { PlanKind::Llm };
        if chosen.is_none_or(|chosen| chosen == active) {
            return Ok(active);
        }
        if list.generation > 1 || client.search_tenants(v1::SearchTenantsRequest::default()).await?.total > 0
        {
            tracing::warn!(
                "--plan is ignored, because this installation is in use and keeps its plan; for a new one, pass another --dir"
            );
            return Ok(active);
        }
    }
    let kind = chosen.unwrap_or(PlanKind::Llm);
    match kind {
        PlanKind::Llm => first::publish(client, None, "up", str::to_owned).await?,
        PlanKind::Api => client.publish_plan(API_PLAN, None, false, "up").await?,
    };
    Ok(kind)
}
