//! A plan's document together with all that it means. Parsing the largest document takes long, so its result is shared.

use std::sync::Arc;

use super::{Change, Plan, PlanExtension};
use crate::command::PublishPlan;
use crate::ids::ActorName;

/// The result of [`ParsedPlan::parse`]. It depends on the document alone. Copies are cheap.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ParsedPlan {
    pub(crate) document: Arc<str>,
    pub(crate) plan: Arc<Plan>,
    pub(crate) extension: Arc<PlanExtension>,
}

impl ParsedPlan {
    /// The document, word for word.
    pub fn document(&self) -> &str {
        &self.document
    }

    /// As [`Plan::parse`] gives it.
    pub fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    /// As [`PlanExtension::read`] gives it.
    pub fn extension(&self) -> &Arc<PlanExtension> {
        &self.extension
    }

    /// Whether both documents mean the same, however they are written.
    pub fn has_same_meaning(&self, other: &ParsedPlan) -> bool {
        self.plan == other.plan && self.extension == other.extension
    }

    /// The changes from this plan to another.
    pub fn diff(&self, other: &ParsedPlan) -> Vec<Change> {
        self.plan.diff_extended(&self.extension, &other.plan, &other.extension)
    }

    /// The command that publishes this plan.
    pub fn into_command(
        self,
        expected_generation: Option<u64>,
        force: bool,
        actor: ActorName,
    ) -> PublishPlan {
        PublishPlan { expected_generation, force, document: self.document, plan: self.plan, actor }
    }
}
