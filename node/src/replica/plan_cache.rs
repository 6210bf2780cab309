//! The large plans that this node has parsed last. A leader parses a plan before it proposes it, and finds it here when it
//! applies the entry. So the commands behind that entry wait for no parser. A plan that is missing only costs time.

use std::collections::VecDeque;

use holdfast_ledger::plan::{ParsedPlan, PlanError};
use parking_lot::Mutex;

use crate::limits::{LARGE_COMMAND_BYTES, PLANS_CACHED_MAX};

#[derive(Default)]
pub(super) struct PlanCache {
    /// The one that was used last comes first. Nothing is parsed or freed under this lock.
    plans: Mutex<VecDeque<ParsedPlan>>,
}

impl PlanCache {
    pub(super) fn parse(&self, document: &str) -> Result<ParsedPlan, Vec<PlanError>> {
        if document.len() < LARGE_COMMAND_BYTES {
            return ParsedPlan::parse(document);
        }
        if let Some(parsed) = self.find(document) {
            return Ok(parsed);
        }
        let parsed = ParsedPlan::parse(document)?;
        drop(self.insert(parsed.clone()));
        Ok(parsed)
    }

    fn find(&self, document: &str) -> Option<ParsedPlan> {
        let mut plans = self.plans.lock();
        let index = plans.iter().position(|parsed| parsed.document() == document)?;
        let parsed = plans.remove(index)?;
        plans.push_front(parsed.clone());
        Some(parsed)
    }

    /// Returns the plan that had to make room.
    fn insert(&self, parsed: ParsedPlan) -> Option<ParsedPlan> {
        let mut plans = self.plans.lock();
        plans.push_front(parsed);
        plans.remove(PLANS_CACHED_MAX)
    }
}
