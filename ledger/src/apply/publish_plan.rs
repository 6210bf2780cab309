//! The command `PublishPlan` activates a new plan, which begins the next generation. A plan that equals the active one
//! changes nothing.

use std::sync::Arc;

use crate::answer::{Answer, Refusal};
use crate::book::{Book, hash_plan};
use crate::command::PublishPlan;
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::ActorName;
use crate::plan::Plan;
use crate::query::{PublishedPlan, RolledBack};

/// The content of a new generation.
pub(super) struct NewGeneration {
    pub(super) document: Arc<str>,
    pub(super) plan: Arc<Plan>,
    pub(super) actor: ActorName,
    pub(super) forced: bool,
    pub(super) roll_back: Option<RolledBack>,
}

impl Book {
    pub(super) fn apply_publish_plan(&mut self, publish: &PublishPlan) -> Result<Answer, Refusal> {
        let generation = self.header.generation;
        if self.plan().is_some_and(|active| active.plan == publish.plan) {
            return Ok(Answer::Published { generation, changed: false });
        }
        self.check_generation(publish.expected_generation)?;
        self.check_old_plans()?;
        // A plan with losses needs `force`, and some changes are refused even then.
        let losses = self.losses_of_publish(&publish.plan);
        let forced = !losses.is_empty();
        let allowed = publish.force && losses.iter().all(|loss| loss.change.is_forceable());
        if forced && !allowed {
            return Err(Refusal::Destructive { losses });
        }
        let PublishPlan { document, plan, actor, .. } = publish.clone();
        Ok(self.activate_plan(NewGeneration { document, plan, actor, forced, roll_back: None }))
    }

    /// Refuses a command that expects another generation than the active one. Quiet generations do not count.
    pub(super) fn check_generation(&self, expected: Option<u64>) -> Result<(), Refusal> {
        let generation = self.header.generation;
        match expected {
            Some(expected) if !(self.announced_generation()..=generation).contains(&expected) => {
                Err(Refusal::GenerationMismatch { generation })
            }
            _ => Ok(()),
        }
    }

    /// The latest generation that an event has announced.
    pub fn announced_generation(&self) -> u64 {
        self.header.generation.minus(self.header.quiet_generations)
    }

    /// Begins the next generation, and returns it.
    pub(super) fn begin_next_generation(&mut self) -> u64 {
        self.header.generation.increase(1);
        self.header.quiet_generations = 0;
        self.derived.wakes.begin_generation(self.header.generation);
        self.header.generation
    }

    /// Activates a plan as the next generation.
    pub(super) fn activate_plan(&mut self, successor: NewGeneration) -> Answer {
        let NewGeneration { document, plan, actor, forced, roll_back } = successor;
        let generation = self.begin_next_generation();
        self.trim_shadows(&plan);
        let published_at_ms = self.header.clock_ms;
        let published =
            PublishedPlan { generation, document, plan, published_at_ms, actor: actor.clone(), roll_back };
        self.small_sum = self.small_sum.wrapping_add(hash_plan(&published));
        self.generations.push_plan(published);
        self.push_event(EventKind::PlanPublished { generation, forced, actor: actor.clone() });
        if let Some(RolledBack { restored, first }) = roll_back {
            self.push_event(EventKind::RolledBack { generation, restored, first, actor });
        }
        // Updates what depends on the plans: the cache of the limits that apply to requests, the oldest accepted id,
        // and the set of old plans to keep.
        self.derived.paths.invalidate();
        self.raise_id_floor();
        self.trim_generations();
        self.find_formative_plans();
        Answer::Published { generation, changed: true }
    }
}
