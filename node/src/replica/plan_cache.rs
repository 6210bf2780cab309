//! The large plans that this node has parsed last. A leader parses a plan before it proposes it, and finds it here when it
//! applies the entry. So the commands behind that entry wait for no parser. A plan that is missing only costs time.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_ledger::plan::{Plan, PlanError};
use holdfast_proto::convert::plans::parse_plan;
use parking_lot::Mutex;

use crate::limits::{LARGE_COMMAND_BYTES, PLANS_CACHED_MAX};

#[derive(Default)]
pub(super) struct PlanCache {
    /// The one that was used last comes first. Nothing is parsed or freed under this lock.
    plans: Mutex<VecDeque<CachedPlan>>,
}

struct CachedPlan {
    document: String,
    plan: Arc<Plan>,
}

impl PlanCache {
    pub(super) fn parse(&self, document: &str) -> Result<Arc<Plan>, Vec<PlanError>> {
        if document.len() < LARGE_COMMAND_BYTES {
            return parse_plan(document);
        }
        if let Some(plan) = self.find(document) {
            return Ok(plan);
        }
        let plan = parse_plan(document)?;
        drop(self.insert(CachedPlan { document: document.to_owned(), plan: Arc::clone(&plan) }));
        Ok(plan)
    }

    fn find(&self, document: &str) -> Option<Arc<Plan>> {
        let mut plans = self.plans.lock();
        let index = plans.iter().position(|cached| cached.document == document)?;
        let cached = plans.remove(index)?;
        let plan = Arc::clone(&cached.plan);
        plans.push_front(cached);
        Some(plan)
    }

    /// Returns the plan that had to make room.
    fn insert(&self, cached: CachedPlan) -> Option<CachedPlan> {
        let mut plans = self.plans.lock();
        plans.push_front(cached);
        plans.remove(PLANS_CACHED_MAX)
    }
}
