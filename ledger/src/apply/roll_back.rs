//! Roll back: publish the plan of an earlier generation as a new generation.

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::publish_plan::NewGeneration;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::Book;
use crate::command::RollBack;
use crate::query::{PublishedPlan, RolledBack};

impl Book {
    /// Reservations from the rolled-back generations settle on the accounts that hold them. So a roll-back never has to be
    /// forced, even if the restored plan lacks a limit that has holds.
    pub(super) fn apply_roll_back(&mut self, roll_back: &RollBack) -> Result<Answer, Refusal> {
        let generation = self.header.generation;
        let active = self.generations.plan().ok_or_else(no_plan_refusal)?;
        let known = if roll_back.to <= generation { self.generations.plan_at(roll_back.to) } else { None };
        let Some(target) = known else {
            return Err(invalid(
                "generation",
                format!("the plan of generation {} is not kept", roll_back.to),
            ));
        };
        let PublishedPlan { document, plan, .. } = target.published.clone();
        if active.published.plan == plan {
            return Ok(Answer::Published { generation, changed: false });
        }
        self.check_generation(roll_back.expected_generation)?;
        self.check_old_plans()?;
        let restored = target.published.generation;
        let after = self.plans().find(|plan| plan.generation > restored);
        let first = after.map_or(generation, |plan| plan.generation);
        let losses = self.losses_of_publish(&plan);
        if losses.iter().any(|loss| !loss.change.is_forceable()) {
            return Err(Refusal::Destructive { losses });
        }
        let forced = !losses.is_empty();
        let actor = roll_back.actor.clone();
        let roll_back = Some(RolledBack { restored, first });
        Ok(self.activate_plan(NewGeneration { document, plan, actor, forced, roll_back }))
    }
}
