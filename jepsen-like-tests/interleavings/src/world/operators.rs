//! Commands of operators: publish, roll back, set records, freeze, unfreeze, resolve and adjust. Also late corrections by
//! executors.
//!
//! An id is added to `shared` if a second party may end its reservation, so that the first caller's conclusion is not
//! checked.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::adjust::{Adjust, Adjustment};
use holdfast_ledger::answer::State;
use holdfast_ledger::command::{Correct, Freeze, PublishPlan, ResolveUnknown, RollBack, SetTenant, Unfreeze};
use holdfast_ledger::ids::AdjustmentId;
use holdfast_ledger::labels::Labels;
use holdfast_ledger::plan::Level;
use holdfast_ledger::record::FreezeScope;
use holdfast_ledger::{Amounts, Unit};

use super::World;
use super::cluster::Proposal;
use super::network::words;
use super::program::operation_of;
use crate::facts::Limit;
use crate::plans::{MODELS, ROUTES, TENANT_IDS, TENANTS, USER_IDS, USERS, named};
use crate::subject::{Dimension, Subject};

/// The amounts of adjustments.
const ADJUSTED: [u64; 6] = [1, 100, 250, 400, 900, 3];

/// The first grant of an operator, if most limits are too small for requests. It is more than most requests ask for.
const GRANTED_FIRST: u64 = 1_500;

/// The durations of boosts, ms. The first one may be over before the boost is booked.
const BOOSTED_MS: [u64; 5] = [20, 2_500, 9_000, 40_000, 100_000];

impl World<'_> {
    /// Does something that an operator can do.
    pub fn operate(&mut self) {
        self.operator_left -= 1;
        self.report.counts.publishes += 1;
        let command = match self.choices.below(14) {
            0..3 => {
                let which = self.choices.index(self.family.plans.len());
                Some(self.publish_command(which))
            }
            3 | 4 => Some(self.record_command()),
            5 => self.unfreeze_command(),
            6 => Some(self.freeze_command()),
            7 | 8 => self.resolve_command(),
            9 => Some(self.roll_back_command()),
            _ => Some(self.adjust_command()),
        };
        if let Some(command) = command {
            self.propose_own(command);
        }
    }

    pub fn record_command(&mut self) -> Command {
        let tenant = self.choices.index(TENANT_IDS.len());
        let records = &self.family.records;

        // The index past the end means no record, which removes the tenant's overrides.
        let which = self.choices.index(records.len() + 1);
        let record = records.get(which).map(|settable| Arc::clone(&settable.parsed));
        let tenant = TENANT_IDS[tenant].clone();
        let actor = named("operator");
        Command::SetTenant(SetTenant { tenant, record, expected_generation: None, actor })
    }

    pub fn unfreeze_command(&mut self) -> Option<Command> {
        let frozen = self.cluster.tally.frozen().first()?;
        Some(
            Command::Unfreeze(Unfreeze {
                scope: frozen.freeze_scope()?,
                actor: named("operator"),
                reason: "for a test".to_owned(),
                labels: Default::default(),
            })
            .with_labels(frozen.labels().into()),
        )
    }

    fn freeze_command(&mut self) -> Command {
        let tenant = self.choices.index(TENANT_IDS.len());

        // The index past the end means no user, which freezes the route for the whole tenant.
        let user = self.choices.index(USER_IDS.len() + 1);
        let route = self.choices.index(ROUTES.len());
        let whole = FreezeScope::of_route(
            TENANT_IDS[tenant].clone(),
            USER_IDS.get(user).cloned(),
            named(ROUTES[route]),
        );
        freeze(FreezeScope { model: self.draw_model().map(named), ..whole })
            .with_labels(self.draw_frozen_labels().into())
    }

    /// An operator begins by freezing one model, or one label. Other freezes come too late for most requests.
    pub fn freeze_first(&mut self) {
        let whole = FreezeScope::of_route(TENANT_IDS[0].clone(), None, named(ROUTES[0]));
        let model = Some(named(MODELS[self.choices.index(2)]));
        let labels = self.draw_frozen_labels();
        let model = model.filter(|_| labels.is_empty());
        self.propose_own(freeze(FreezeScope { model, ..whole }).with_labels(labels.into()));
    }

    /// Resolves the unknown usage of an operation. The executor may report another amount later.
    fn resolve_command(&mut self) -> Option<Command> {
        let unknown: Vec<_> = self
            .cluster
            .tally
            .open()
            .filter(|(_, state, _)| matches!(state, State::Started | State::UsageUnknown))
            .map(|(id, _, _)| id)
            .collect();
        if unknown.is_empty() {
            return None;
        }
        let id = unknown[self.choices.index(unknown.len())];
        self.shared.push(id);
        let tokens = self.truths.iter().find(|truth| truth.id == id).map_or(0, |truth| truth.tokens);
        let mut actual = Amounts::NONE.with(Unit::Tokens, tokens);
        // An operator who forgets the money is refused.
        if self.family.has_prices && !self.choices.chance(15) {
            actual = self.with_cost(id, actual);
        }
        let actor = named("operator");
        let reason = "for a test".to_owned();
        Some(Command::ResolveUnknown(ResolveUnknown { id, actual, actor, reason }))
    }

    fn roll_back_command(&mut self) -> Command {
        let active_generation = self.active_generation();
        let generations_back = u64::from(self.choices.below(4));
        let to = active_generation.unwrap_or(0).saturating_sub(generations_back).max(1);
        let expected_generation = active_generation.filter(|_| self.choices.chance(30));
        Command::RollBack(RollBack { to, expected_generation, actor: named("operator") })
    }

    /// A new adjustment, or an earlier one again, sometimes with other content.
    fn adjust_command(&mut self) -> Command {
        self.report.counts.adjustments += 1;
        let what = self.draw_adjustment();
        let is_new = self.adjustments.is_empty() || self.choices.chance(70);
        if !is_new {
            let (mut again, labels) = self.adjustments[self.choices.index(self.adjustments.len())].clone();
            if self.choices.chance(20) {
                again.what = what;
            }
            return Command::Adjust(Box::new(again)).with_labels(labels.into());
        }
        let (mut adjust, mut labels) = self.new_adjustment(what);

        // Sometimes end an earlier boost instead.
        let boosts =
            self.adjustments.iter().filter(|(known, _)| matches!(known.what, Adjustment::Boost { .. }));
        let boosts: Vec<_> =
            boosts.map(|(known, labels)| (known.id, Arc::clone(&known.lineage), labels.clone())).collect();
        if !boosts.is_empty() && self.choices.chance(30) {
            // Usually the boost's own lineage, sometimes another one.
            let (boost, lineage, boost_labels) = boosts[self.choices.index(boosts.len())].clone();
            adjust.what = Adjustment::EndBoost { boost };
            if !self.choices.chance(10) {
                adjust.lineage = lineage;
                labels = boost_labels;
            }
        }
        self.adjustments.push((adjust.clone(), labels.clone()));
        Command::Adjust(Box::new(adjust)).with_labels(labels.into())
    }

    fn draw_adjustment(&mut self) -> Adjustment {
        let amount = ADJUSTED[self.choices.index(ADJUSTED.len())];
        if self.family.sells_credits && self.choices.chance(50) {
            return if self.choices.chance(75) {
                Adjustment::GrantLasting(amount)
            } else {
                Adjustment::TakeLasting(amount)
            };
        }
        match self.choices.below(8) {
            0 => Adjustment::Grant(amount),
            1 => Adjustment::Take(amount),
            2 => Adjustment::Charge(amount),
            3 => Adjustment::Correct(amount),
            4 => Adjustment::SetUsed(amount),
            _ => {
                let until_ms = self.now_ms + BOOSTED_MS[self.choices.index(BOOSTED_MS.len())];
                Adjustment::Boost { amount, until_ms }
            }
        }
    }

    /// If the limits are too small for most requests, an operator begins with a grant or a boost.
    pub fn adjust_first(&mut self) {
        self.report.counts.adjustments += 1;
        let until_ms = self.now_ms + BOOSTED_MS[1 + self.choices.index(3)];
        let what = match self.choices.below(2) {
            _ if self.family.sells_credits => Adjustment::GrantLasting(GRANTED_FIRST),
            0 => Adjustment::Grant(GRANTED_FIRST),
            _ => Adjustment::Boost { amount: GRANTED_FIRST, until_ms },
        };
        let limits = &self.family.limits;
        let Some(limit) = limits.iter().find(|limit| limit.level() == Level::Tenant) else { return };
        let (adjust, labels) = self.adjustment_of(*limit, 0, 0, what);
        self.adjustments.push((adjust.clone(), labels));
        self.propose_own(Command::Adjust(Box::new(adjust)));
    }

    fn new_adjustment(&mut self, what: Adjustment) -> (Adjust, Labels) {
        let limit = self.family.limits[self.choices.index(self.family.limits.len())];
        // In the same ratio as requests choose tenants.
        let tenant = usize::from(self.choices.chance(25));
        let user = self.choices.index(USER_IDS.len());
        self.adjustment_of(limit, tenant, user, what)
    }

    fn adjustment_of(
        &mut self,
        limit: Limit,
        tenant: usize,
        user: usize,
        what: Adjustment,
    ) -> (Adjust, Labels) {
        let mut subject = Subject::default();
        for dimension in limit.scope {
            let value = match dimension {
                Dimension::Tenant => Some(TENANTS[tenant]),
                Dimension::User => Some(USERS[user]),
                Dimension::Route => Some(ROUTES[usize::from(self.choices.chance(25))]),
                Dimension::Model => self.draw_model(),
                label => Some(self.draw_value(*label)),
            };
            subject = subject.with(*dimension, value);
        }
        let lineage = subject.lineage_key(limit.id);
        let number = self.report.counts.adjustments;
        let id = AdjustmentId::from_parts(self.now_ms, u128::from(number));
        let lineage = Arc::new(lineage);
        let actor = named("operator");
        (
            Adjust {
                id,
                lineage,
                epoch_start_ms: None,
                what,
                actor,
                reason: "for a test".to_owned(),
                labels: Default::default(),
            },
            subject.labels(),
        )
    }

    /// Corrects an estimate, sometimes for the second time.
    pub fn correct(&mut self) {
        let estimated: Vec<_> = self.cluster.tally.estimated().collect();
        if estimated.is_empty() {
            return;
        }
        self.report.counts.corrections += 1;
        let id = estimated[self.choices.index(estimated.len())];
        if self.cluster.tally.stands_as_held(id) {
            // The late settlement of its gateway would have been the one correction.
            self.shared.push(id);
        }
        let tokens = [0, 50, 250, 400, 700, 1_500][self.choices.index(6)];
        let actual = match self.choices.below(4) {
            0 => Amounts::NONE,
            1 => Amounts::NONE.with(Unit::Tokens, tokens),
            _ => self.with_cost(id, Amounts::NONE.with(Unit::Tokens, tokens)),
        };
        let gateway = self.choices.index(self.routes.len());
        let correct = Correct::new(id, operation_of(id), actual);
        self.call(gateway, holdfast_client::Command::Correct(correct), 0);
    }

    /// The active generation on the member that has applied most.
    fn active_generation(&self) -> Option<u64> {
        self.cluster.foremost().map(|member| self.cluster.members[member].book.generation())
    }

    pub fn publish_command(&mut self, which: usize) -> Command {
        let publishable = &self.family.plans[which];
        let active_generation = self.active_generation();
        let force = self.choices.chance(70);
        let expected_generation = active_generation.filter(|_| self.choices.chance(30));
        Command::PublishPlan(PublishPlan {
            expected_generation,
            document: Arc::clone(&publishable.document),
            plan: Arc::clone(&publishable.plan),
            actor: named("operator"),
            force,
        })
    }

    /// Puts a command without a gateway into the queue of a member that acts as leader.
    pub fn propose_own(&mut self, command: Command) {
        self.log_step(|| format!("operator: {}", words(&command)));
        let leads = self.cluster.members.iter().position(|member| member.leads);
        if let Some(member) = leads {
            self.cluster.members[member].queue.push(Proposal { command, origin: None });
        }
    }
}

fn freeze(scope: FreezeScope) -> Command {
    Command::Freeze(Freeze {
        scope,
        actor: named("operator"),
        reason: "for a test".to_owned(),
        labels: Default::default(),
    })
}
