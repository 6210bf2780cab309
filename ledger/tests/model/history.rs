//! What the model computes from its whole history: rules, balances and reservations at an instant.

use std::sync::Arc;

use holdfast_ledger::ReservationId;
use holdfast_ledger::ids::UserId;
use holdfast_ledger::plan::{Period, Rule, Shape};

use crate::decide::hit;
use crate::lineage::{Balance, Fact};
use crate::naive::Model;
use crate::rows::{Era, Happening};
use crate::subject::{Dimension, Key};
use crate::verdict::{Sketch, Verdict};

impl Model {
    /// Whether amounts that did not fit would fit at a later time, if nothing else happened until then.
    pub fn fits(&self, needs: &[(Key, u64)], at_ms: u64) -> bool {
        needs.iter().all(|(key, amount)| hit(&self.balance(key, at_ms), *amount).is_none())
    }

    /// The rule of a lineage in an era.
    fn rule_in(&self, era: &Era, key: &Key) -> Option<Rule> {
        let limit = era.plan.limit(&key.limit).filter(|limit| key.subject.suits(limit))?;
        let user: Option<UserId> = key.subject.get(Dimension::User).map(|name| name.parse().unwrap());
        let mut rule = match era.amount_of(key) {
            Some(amount) => limit.with_override(amount),
            None => era.plan.effective_rule(limit, era.record_of(&key.subject), user.as_ref()),
        };
        if let Rule::Period { calendar, .. } | Rule::Unlimited { calendar: Some(calendar) } = &mut rule
            && let Period::Anchored { anchor_ms, .. } = &mut Arc::make_mut(calendar).period
        {
            *anchor_ms = era
                .record_of(&key.subject)
                .and_then(|record| record.anchor)
                .map_or(0, |anchor| anchor.unix_ms());
        }
        Some(rule)
    }

    /// The generation in which a lineage's rule last changed.
    pub fn rule_generation(&self, key: &Key) -> u64 {
        let mut last = (0, None);
        for era in &self.eras {
            let rule = self.rule_in(era, key);
            if rule != last.1 {
                last = (era.generation, rule);
            }
        }
        last.0
    }

    /// A lineage at an instant, from everything that ever happened to it.
    pub fn balance(&self, key: &Key, at_ms: u64) -> Balance {
        Balance::of(&self.facts(key), at_ms)
    }

    /// Every lineage that anything happened to.
    pub fn keys(&self) -> Vec<Key> {
        self.units.keys().cloned().collect()
    }

    /// The legs of reservations that hold: lineage and amount.
    pub fn open_legs(&self) -> Vec<(Key, u64)> {
        self.reservations.iter().flat_map(|reservation| reservation.held_legs(&self.units).cloned()).collect()
    }

    /// A reservation at an instant.
    pub fn reservation(&self, id: ReservationId, at_ms: u64) -> Option<Sketch> {
        let found = self.reservations.iter().find(|reservation| reservation.id == id)?;
        match found.sketch(at_ms.max(self.clock_ms)) {
            Verdict::Receipt(sketch) => Some(*sketch),
            _ => None,
        }
    }

    /// Everything that happened to a lineage, changes of its rule included.
    pub fn facts(&self, key: &Key) -> Vec<(u64, Fact)> {
        let mut facts = Vec::new();
        let mut last = None;
        for (when, happening) in &self.log {
            match happening {
                Happening::Era(at) => {
                    let rule = self.rule_in(&self.eras[*at], key);
                    if rule != last {
                        let era = &self.eras[*at];
                        let shape = era.plan.limit(&key.limit).map(|limit| &limit.shape);
                        let is_bucket = matches!(shape, Some(Shape::Bucket { .. }));
                        facts.push((*when, Fact::Rule(rule.clone(), is_bucket)));
                        last = rule;
                    }
                }
                Happening::Leg(of, fact) if of == key => facts.push((*when, fact.clone())),
                Happening::Ended(of) if of == key => facts.retain(|(_, fact)| matches!(fact, Fact::Rule(..))),
                Happening::Leg(..) | Happening::Ended(_) => {}
            }
        }
        facts
    }
}
