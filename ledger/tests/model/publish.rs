//! Operators' commands in the model: plans, tenants' records, freezes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_ledger::command::{
    Freeze, PublishPlan, RemoveCredential, RollBack, SetCredential, SetTenant, SetWebhook, Unfreeze,
};
use holdfast_ledger::credential::Credential;
use holdfast_ledger::ids::{CredentialId, LimitId, RouteName, TenantId};
use holdfast_ledger::loss::LossyChange;
use holdfast_ledger::plan::{LabelSource, Limit, Plan, Rollout, Shape, TenantRecord};
use holdfast_ledger::record::Lane;

use crate::labels::source_of;
use crate::naive::Model;
use crate::rows::{Era, Happening};
use crate::subject::{Dimension, Key, Subject, scope_of};
use crate::verdict::Verdict;

impl Model {
    pub fn publish(&mut self, publish: &PublishPlan) -> Verdict {
        let generation = self.generation();
        // A plan that is active already is no change, whatever generation was expected. So a repeated publish whose answer
        // was lost succeeds.
        if self.plan().is_some_and(|plan| **plan == *publish.plan) {
            return Verdict::Published { generation, changed: false };
        }
        if publish.expected_generation.is_some_and(|expected| expected != generation) {
            return Verdict::GenerationMismatch(generation);
        }
        let losses = self.losses(&publish.plan);
        let never = losses.iter().any(|(_, change, ..)| matches!(change, LossyChange::UnitChanged { .. }));
        if never || !(losses.is_empty() || publish.force) {
            return Verdict::Destructive(losses);
        }
        if !losses.is_empty() {
            self.seen.insert("forced");
        }
        let records = self.eras.last().map(|era| era.records.clone()).unwrap_or_default();
        self.open_era(Arc::clone(&publish.plan), records, None)
    }

    /// What a plan would destroy, computed limit by limit from all reservations and lineages.
    fn losses(&self, next: &Plan) -> Vec<(LimitId, LossyChange, u64, i128, i128, i128)> {
        let Some(plan) = self.plan() else { return Vec::new() };
        let mut losses = Vec::new();
        let ids: BTreeSet<_> = plan.limits.iter().chain(&next.limits).map(|limit| limit.id.clone()).collect();
        for id in ids {
            // The last plan that had a limit decides its unit, even if that plan is no longer in force.
            let last = self.eras.iter().rev().find_map(|era| era.plan.limit(&id));
            let Some((limit, in_force)) = last.zip(Some(plan.limit(&id).is_some())) else { continue };
            let Some(change) = change_of(limit, next.limit(&id)) else { continue };
            if !in_force && !matches!(change, LossyChange::UnitChanged { .. }) {
                continue;
            }
            let stays = |key: &Key| {
                change == LossyChange::Rescoped && next.limit(&id).is_some_and(|next| key.subject.suits(next))
            };
            // Losses in the shadow lane do not count.
            let lost = |key: &Key| key.limit == id && key.lane == Lane::Enforced && !stays(key);
            let (mut reservations, mut held) = (0, 0);
            for reservation in &self.reservations {
                let on_it = reservation.held_legs(&self.units).filter(|(key, _)| lost(key));
                let amounts: Vec<i128> = on_it.map(|(_, amount)| i128::from(*amount)).collect();
                reservations += u64::from(!amounts.is_empty());
                held += amounts.iter().sum::<i128>();
            }
            let of_limit = self.keys().into_iter().filter(lost);
            let balances: Vec<_> = of_limit.map(|key| self.balance(&key, self.clock_ms)).collect();
            let debt: i128 = balances.iter().map(|balance| balance.debt).sum();
            let credits: i128 = balances.iter().map(|balance| balance.unused_credits).sum();
            let never = matches!(change, LossyChange::UnitChanged { .. });
            if never || reservations > 0 || debt > 0 || credits > 0 {
                losses.push((id, change, reservations, held, debt, credits));
            }
        }
        losses
    }

    pub fn set_tenant(&mut self, set: &SetTenant) -> Verdict {
        let generation = self.generation();
        let Some(era) = self.eras.last() else { return Verdict::Invalid };
        // As for plans. This holds even if the record would be invalid under the active plan.
        let kept_anchor = era.records.get(&set.tenant).and_then(|record| record.anchor);
        let record = set
            .record
            .as_deref()
            .map(|record| Arc::new(TenantRecord { anchor: record.anchor.or(kept_anchor), ..record.clone() }));
        if era.records.get(&set.tenant) == record.as_ref() {
            return Verdict::Published { generation, changed: false };
        }
        if set.expected_generation.is_some_and(|expected| expected != generation) {
            return Verdict::GenerationMismatch(generation);
        }
        if set.record.as_ref().is_some_and(|record| !era.plan.check_record(record).is_empty()) {
            return Verdict::Invalid;
        }
        let (plan, mut records) = (Arc::clone(&era.plan), era.records.clone());
        match &record {
            Some(record) => records.insert(set.tenant.clone(), Arc::clone(record)),
            None => records.remove(&set.tenant),
        };
        self.open_era(plan, records, None)
    }

    /// The plan of an earlier era again, with the current tenant records.
    pub fn roll_back(&mut self, roll_back: &RollBack) -> Verdict {
        let generation = self.generation();
        let Some(era) = self.eras.iter().find(|era| era.generation == roll_back.to) else {
            return Verdict::Invalid;
        };
        let target = Arc::clone(&era.plan);
        if self.plan().is_some_and(|plan| *plan == target) {
            return Verdict::Published { generation, changed: false };
        }
        if roll_back.expected_generation.is_some_and(|expected| expected != generation) {
            return Verdict::GenerationMismatch(generation);
        }
        // Finds when that plan came into force, and when the next one did. An era that only changed a tenant's record shares
        // the plan of the era before.
        let mut since = 0;
        let mut first = generation;
        for pair in self.eras.windows(2).rev() {
            if !Arc::ptr_eq(&pair[0].plan, &pair[1].plan) {
                if pair[0].generation >= roll_back.to {
                    first = pair[1].generation;
                } else {
                    since = since.max(pair[1].generation);
                }
            }
        }
        self.seen.insert("rolled back");
        let restored = if since == 0 { self.eras[0].generation } else { since };
        let records = self.eras.last().map(|era| era.records.clone()).unwrap_or_default();
        self.open_era(target, records, Some((restored, first)))
    }

    pub fn open_era(
        &mut self,
        plan: Arc<Plan>,
        records: BTreeMap<TenantId, Arc<TenantRecord>>,
        rolled_back: Option<(u64, u64)>,
    ) -> Verdict {
        let generation = self.generation() + 1;
        self.log.push((self.clock_ms, Happening::Era(self.eras.len())));
        // Keeps the counts of routes that still have a shadow lane.
        let in_shadow = |name: &RouteName| {
            plan.routes.iter().any(|route| route.name == *name && route.rollout != Rollout::Enforce)
        };
        self.shadow.retain(|(route, _), _| in_shadow(route));
        let (before, amounts) = (self.plan().cloned(), self.eras.last().map(|era| era.amounts.clone()));
        let is_new_plan = before.is_none_or(|before| !Arc::ptr_eq(&before, &plan));
        self.eras.push(Era { generation, plan, records, amounts: amounts.unwrap_or_default(), rolled_back });
        self.meet_moves(is_new_plan);
        self.floor_ms = self.floor_ms.max(self.clock_ms.saturating_sub(self.window_ms()));
        Verdict::Published { generation, changed: true }
    }

    pub fn freeze(&mut self, freeze: &Freeze) -> Verdict {
        let route = &freeze.scope.route;
        let is_unknown =
            |plan: &Plan| route.as_str() != "*" && plan.routes.iter().all(|known| known.name != *route);
        if self.plan().is_none_or(|plan| is_unknown(plan)) {
            return Verdict::Invalid;
        }
        let subject = Subject::of_freeze(&freeze.scope, &self.sent.named);
        let source = |(name, _)| source_of(self.plan()?, Dimension::named(name));
        match subject.each_label().map(source).collect::<Vec<_>>()[..] {
            [] | [Some(LabelSource::Credential | LabelSource::Caller)] => {
                Verdict::Frozen { changed: self.frozen.insert(subject) }
            }
            _ => Verdict::Invalid,
        }
    }

    pub fn set_webhook(&mut self, set: &SetWebhook) -> Verdict {
        let before = match &set.webhook {
            Some(webhook) => self.webhooks.insert(set.tenant.clone(), webhook.clone()),
            None => self.webhooks.remove(&set.tenant),
        };
        Verdict::Webhook { changed: before != set.webhook }
    }

    pub fn set_credential(&mut self, set: &SetCredential) -> Verdict {
        let SetCredential { id, credential, .. } = set;
        if self.credentials.contains(&(id.clone(), credential.clone())) {
            return Verdict::Credential { changed: false };
        }
        let same_secret = |(other, known): &(CredentialId, Credential)| {
            other != id && known.secret_hash == credential.secret_hash
        };
        let is_over = credential.expires_at_ms.is_some_and(|end_ms| end_ms <= self.clock_ms);
        if is_over || self.credentials.iter().any(same_secret) {
            return Verdict::Invalid;
        }
        self.credentials.retain(|(known, _)| known != id);
        self.credentials.push((id.clone(), credential.clone()));
        Verdict::Credential { changed: true }
    }

    pub fn remove_credential(&mut self, remove: &RemoveCredential) -> Verdict {
        let before = self.credentials.len();
        self.credentials.retain(|(known, _)| *known != remove.id);
        Verdict::Credential { changed: self.credentials.len() < before }
    }

    pub fn unfreeze(&mut self, unfreeze: &Unfreeze) -> Verdict {
        Verdict::Unfrozen {
            changed: self.frozen.remove(&Subject::of_freeze(&unfreeze.scope, &self.sent.named)),
        }
    }
}

fn change_of(limit: &Limit, next: Option<&Limit>) -> Option<LossyChange> {
    let word = |shape: &Shape| match shape {
        Shape::Bucket { .. } => "bucket",
        Shape::Period { .. } => "period",
        Shape::Concurrency => "concurrency",
    };
    let Some(next) = next else { return Some(LossyChange::Removed) };
    if next.unit != limit.unit {
        Some(LossyChange::UnitChanged { to: next.unit })
    } else if word(&next.shape) != word(&limit.shape) {
        Some(LossyChange::KindChanged)
    } else if scope_of(next) != scope_of(limit) {
        Some(LossyChange::Rescoped)
    } else {
        None
    }
}
