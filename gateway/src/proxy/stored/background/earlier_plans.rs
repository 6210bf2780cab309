//! Finds the plan that has admitted resumed work. The record of the work has only the prices of the models that its request names. If
//! another model has answered, only the plan has its price.

use std::sync::Arc;

use holdfast_client::admission::engine::Admission;
use holdfast_client::admission::engine::policy::{Policy, parse_plan};
use holdfast_proto::ledger::plan::ParsedPlan;
use quick_cache::sync::Cache;

use crate::limits::EARLIER_PLANS_CACHED_MAX;

/// Plans that are no longer active, by generation. After a restart, many tasks need the same one.
pub(super) struct EarlierPlans(Cache<u64, Arc<ParsedPlan>>);

impl EarlierPlans {
    pub(super) fn new() -> EarlierPlans {
        EarlierPlans(Cache::new(EARLIER_PLANS_CACHED_MAX))
    }

    /// The policy with this generation of the plan, or the active one if that generation cannot be read. A gateway that has just
    /// started waits for the active plan. `None` if the gateway stops meanwhile.
    pub(super) async fn find_policy(&self, admission: &Admission, generation: u64) -> Option<Arc<Policy>> {
        let active = admission.watch_policy().wait_for(Option::is_some).await.ok()?.clone()?;
        // The records of early releases have no generation.
        if generation == 0 || generation == active.generation() {
            return Some(active);
        }
        match self.0.get_or_insert_async(&generation, read_plan(admission, generation)).await {
            Ok(plan) => Some(Arc::new(active.with_parsed_plan(generation, &plan))),
            Err(error) => {
                tracing::warn!(
                    generation,
                    error,
                    "the plan of resumed work cannot be read; the active plan prices it"
                );
                Some(active)
            }
        }
    }
}

async fn read_plan(admission: &Admission, generation: u64) -> Result<Arc<ParsedPlan>, String> {
    let published = admission.client().plan(Some(generation)).await.map_err(|error| error.to_string())?;
    parse_plan(published.document).await.map(Arc::new)
}
