//! Finds the plan that has admitted resumed work. The record of the work has only the prices of the models that its request names. If
//! another model has answered, only the plan has its price.

use std::sync::{Arc, Weak};

use holdfast_client::CallError;
use holdfast_client::admission::engine::Admission;
use holdfast_client::admission::engine::policy::{Policy, parse_plan};
use holdfast_proto::ledger::plan::Plan;
use parking_lot::Mutex;
use quick_cache::sync::Cache;

use crate::limits::{EARLIER_PLANS_CACHED_MAX, RECONCILE_INTERVAL};

type PlansByGeneration = Cache<u64, Arc<Plan>>;

/// Plans that are no longer active. After a restart, many tasks need the same one.
pub(super) struct EarlierPlans(Mutex<Option<CachedPlans>>);

/// After a restore, a generation may mean another plan. The gateway then reads the active plan again, which ends this cache.
struct CachedPlans {
    active: Weak<Plan>,
    earlier: Arc<PlansByGeneration>,
}

impl EarlierPlans {
    pub(super) fn new() -> EarlierPlans {
        EarlierPlans(Mutex::default())
    }

    fn find_cache(&self, active: &Policy) -> Arc<PlansByGeneration> {
        let active = Arc::downgrade(&active.shared_plan());
        let mut cached = self.0.lock();
        cached.take_if(|cached| !cached.active.ptr_eq(&active));
        let make_empty = || CachedPlans { active, earlier: Arc::new(Cache::new(EARLIER_PLANS_CACHED_MAX)) };
        Arc::clone(&cached.get_or_insert_with(make_empty).earlier)
    }

    /// The policy with this generation of the plan, or the active one if that generation is gone or cannot be parsed.
    /// Waits while the ledger does not answer. `None` if the gateway stops before it has a plan.
    pub(super) async fn find_policy(&self, admission: &Admission, generation: u64) -> Option<Arc<Policy>> {
        let active = admission.watch_policy().wait_for(Option::is_some).await.ok()?.clone()?;
        // The records of early releases have no generation.
        if generation == 0 || generation == active.generation() {
            return Some(active);
        }
        match self
            .find_cache(&active)
            .get_or_insert_async(&generation, read_plan(admission, generation))
            .await
        {
            Ok(plan) => Some(Arc::new(active.with_plan(generation, plan))),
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

async fn read_plan(admission: &Admission, generation: u64) -> Result<Arc<Plan>, String> {
    let published = loop {
        match admission.client().plan(Some(generation)).await.map_err(CallError::without_access) {
            Err(CallError::Unavailable(_) | CallError::Unknown(_)) => {
                tokio::time::sleep(RECONCILE_INTERVAL).await
            }
            answered => break answered.map_err(|error| error.to_string())?,
        }
    };
    parse_plan(published.document).await
}
