//! Quotas for display.

use std::sync::Arc;

use crate::answer::Tier;
use crate::book::Book;
use crate::book::judge::{accrued_at, ratio, tier_with};
use crate::ids::{RouteName, TenantId, UserId};
use crate::plan::{Level, Limit, Rule};
use crate::query::QuotaLine;
use crate::record::{Freeze, FreezeScope, Lane, LimitKind, Lineage, LineageKey};
use crate::unit::saturate;

/// The ratio that is shown for a limit of 0, in parts per million.
const FULL_PPM: u64 = 1_000_000;

impl Book {
    /// Every tenant-level quota of a tenant, and the user-level ones of a user, by limit id, at max(book time,
    /// `at_ms`). The global level is not shown: it would show what other tenants use.
    pub fn quota(&self, tenant: &TenantId, user: Option<&UserId>, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_lines(Some(tenant), user, Lane::Enforced, at_ms)
    }

    /// Like [`Book::quota`], for the shadow lane: only limits on which something was booked there.
    pub fn quota_in_shadow(&self, tenant: &TenantId, user: Option<&UserId>, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_lines(Some(tenant), user, Lane::Shadow, at_ms)
    }

    /// The quotas of the global level in a lane, for operators, at max(book time, `at_ms`).
    pub fn quota_global(&self, lane: Lane, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_lines(None, None, lane, at_ms)
    }

    /// The freezes of a tenant, and of a user if one is named. Freezes of other users are left out.
    pub fn freezes_of(&self, tenant: &TenantId, user: Option<&UserId>) -> impl Iterator<Item = &Freeze> {
        let of_user = user.map(|user| self.freezes_on(tenant, Some(user)));
        self.freezes_on(tenant, None).chain(of_user.into_iter().flatten())
    }

    /// The freezes of exactly this subject. Reads no other freezes, because a book may have thousands and every answer with
    /// quotas calls this function.
    fn freezes_on(&self, tenant: &TenantId, user: Option<&UserId>) -> impl Iterator<Item = &Freeze> {
        let first = FreezeScope::of_route(tenant.clone(), user.cloned(), RouteName::before_all());
        let later = self.freezes.from(first).map(|(_, freeze)| freeze);
        later.take_while(move |Freeze { scope, .. }| scope.tenant == *tenant && scope.user.as_ref() == user)
    }

    fn quota_lines(
        &self,
        tenant: Option<&TenantId>,
        user: Option<&UserId>,
        lane: Lane,
        at_ms: u64,
    ) -> Vec<QuotaLine> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let Some(published) = self.plan() else { return Vec::new() };
        let shown = |limit: &&Limit| match limit.scope.level {
            Level::Global => tenant.is_none(),
            Level::Tenant => tenant.is_some(),
            Level::User => tenant.is_some() && user.is_some(),
        };
        let mut lines = Vec::with_capacity(published.plan.limits.iter().filter(shown).count());
        for limit in published.plan.limits.iter().filter(shown) {
            let base = LineageKey {
                limit: limit.id.clone(),
                tenant: tenant.cloned(),
                user: user.cloned().filter(|_| limit.scope.level == Level::User),
                route: None,
                model: None,
                region: None,
                lane,
            };
            if let Some(line) = self.line_as_stored(limit, &base, now_ms) {
                lines.push(line);
                continue;
            }
            for key in self.keys_of(limit, base) {
                // Without the needed epoch bounds the line is left out. A reserve would be refused then, too.
                if let Ok(Some((lineage, held_before))) = self.project(&key, limit.unit, now_ms) {
                    lines.push(self.quota_line(&lineage, held_before, now_ms));
                }
            }
        }
        lines
    }

    /// The only line of a limit, if its lineage is up to date. This is usual right after a command, and needs no copy.
    fn line_as_stored(&self, limit: &Limit, key: &LineageKey, now_ms: u64) -> Option<QuotaLine> {
        if is_split(limit) {
            return None;
        }
        let slot = self.derived.find_lineage(&self.lineages, key.into())?;
        let row = self.lineages.get(slot);
        (!row.is_behind(now_ms, self.header.generation))
            .then(|| self.quota_line(row, self.held_before(slot, row), now_ms))
    }

    /// The lineages of a limit for a subject, sorted. If the limit is keyed by route, model or region, only those that exist in
    /// the book.
    fn keys_of(&self, limit: &Limit, base: LineageKey) -> Vec<Arc<LineageKey>> {
        let is_split = is_split(limit);
        let is_known = || self.derived.find_lineage(&self.lineages, (&base).into()).is_some();
        let mut keys = Vec::new();
        if is_split {
            let split = self.derived.split_lineages(&self.lineages, &base);
            keys.extend(split.filter(|key| key.lane == base.lane).cloned());
        }
        // Requests without model and region have a lineage of their own.
        if (!is_split && base.lane == Lane::Enforced) || is_known() {
            keys.push(Arc::new(base));
        }
        keys.sort();
        keys
    }

    pub(super) fn quota_line(&self, lineage: &Lineage, held_before: u128, now_ms: u64) -> QuotaLine {
        let key = &lineage.key;
        let available = lineage.current.columns.available;
        let (used, held, limit_amount) = lineage.figures(held_before);
        QuotaLine {
            limit: key.limit.clone(),
            level: key.level(),
            unit: lineage.unit,
            user: key.user.clone(),
            route: key.route.clone(),
            model: key.model.clone(),
            region: key.region.clone(),
            lane: key.lane,
            used: saturate(used),
            held: saturate(held),
            in_shards: saturate(lineage.in_open_shards()),
            limit_amount: limit_amount.map(saturate),
            remaining: limit_amount.map(|_| saturate(available)),
            ratio_ppm: limit_amount.map_or(0, |_| ratio(lineage, 0).map_or(FULL_PPM, ppm)),
            tier: if limit_amount.is_some() { tier_with(lineage, 0) } else { Tier::Normal },
            debt: saturate(lineage.debt),
            suspended: lineage.debt > 0,
            frozen: self.is_frozen(key),
            reset_at_ms: reset_at(lineage, now_ms),
            generation: lineage.current.generation,
            epoch_start_ms: lineage.current.epoch_start_ms,
            boosts: lineage.operated.as_ref().map_or_else(Vec::new, |operated| operated.boosts.clone()),
        }
    }

    /// Whether a freeze covers some of the requests that the lineage counts, even if only on one route or for one model.
    fn is_frozen(&self, key: &LineageKey) -> bool {
        let Some(tenant) = key.tenant.as_ref().filter(|_| !self.freezes.is_empty()) else { return false };
        self.freezes_of(tenant, key.user.as_ref()).any(|Freeze { scope, .. }| {
            key.route.as_ref().is_none_or(|route| *route == scope.route)
                && (scope.model.is_none() || key.model.is_none() || scope.model == key.model)
                && (scope.region.is_none() || key.region.is_none() || scope.region == key.region)
        })
    }
}

impl Lineage {
    /// Used and held in the running epoch, and what the limit gives; `None`: unlimited.
    pub(crate) fn figures(&self, held_before: u128) -> (u128, u128, Option<u128>) {
        let held = self.held() + held_before;
        if let Some(bucket) = self.bucket() {
            let burst = u128::from(bucket.burst);
            let missing = burst.saturating_sub(self.current.columns.available).saturating_sub(held);
            return (missing, held, Some(burst));
        }
        match self.kind {
            LimitKind::Concurrency => (0, held, self.allowance()),
            _ => (u128::try_from(self.settled_usage(held_before)).unwrap_or(0), held, self.allowance()),
        }
    }
}

fn is_split(limit: &Limit) -> bool {
    limit.scope.route || limit.scope.model || limit.scope.region
}

fn ppm((used, allowance): (u128, u128)) -> u64 {
    saturate(used.saturating_mul(u128::from(FULL_PPM)) / allowance)
}

/// When the epoch ends or the bucket is full again.
fn reset_at(lineage: &Lineage, now_ms: u64) -> Option<u64> {
    match lineage.rule {
        Some(Rule::Bucket { burst, .. }) => accrued_at(lineage, u128::from(burst), now_ms),
        Some(Rule::Period { .. } | Rule::Unlimited { .. }) => lineage.epoch_end_ms,
        Some(Rule::Concurrency { .. }) | None => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::record::FreezeCause;

    fn scope(tenant: &str, user: Option<&str>, route: &str, model: Option<&str>) -> FreezeScope {
        FreezeScope {
            tenant: tenant.parse().unwrap(),
            user: user.map(|user| user.parse().unwrap()),
            route: route.parse().unwrap(),
            model: model.map(|model| model.parse().unwrap()),
            region: None,
        }
    }

    #[test]
    fn a_subject_has_its_own_freezes_and_those_of_its_tenant() {
        let scopes = [
            scope("a", None, "!", None),
            scope("a", None, "chat", Some("m1")),
            scope("a", Some("u1"), "chat", None),
            scope("a", Some("u2"), "chat", None),
            scope("a2", None, "chat", None),
        ];
        let mut book = Book::new();
        for scope in &scopes {
            let cause = FreezeCause::Operator { actor: "ops".parse().unwrap(), reason: String::new() };
            let freeze = Freeze { scope: scope.clone(), at_ms: 1, cause };
            book.freezes.insert(scope.clone(), freeze);
        }
        let found = |tenant: &str, user: Option<&str>| {
            let user = user.map(|user| user.parse().unwrap());
            let freezes: Vec<Freeze> =
                book.freezes_of(&tenant.parse().unwrap(), user.as_ref()).cloned().collect();
            freezes.into_iter().map(|freeze| freeze.scope).collect::<Vec<_>>()
        };
        assert_eq!(found("a", None), scopes[..2]);
        assert_eq!(found("a", Some("u1")), scopes[..3]);
        assert_eq!(found("a", Some("u3")), scopes[..2]);
        assert_eq!(found("a2", Some("u1")), scopes[4..]);
        assert!(found("b", None).is_empty());

        let is_frozen = |user: Option<&str>, route: Option<&str>, model: Option<&str>| {
            book.is_frozen(&LineageKey {
                limit: "limit".parse().unwrap(),
                tenant: Some("a".parse().unwrap()),
                user: user.map(|user| user.parse().unwrap()),
                route: route.map(|route| route.parse().unwrap()),
                model: model.map(|model| model.parse().unwrap()),
                region: None,
                lane: Lane::Enforced,
            })
        };
        assert!(is_frozen(None, None, None) && is_frozen(None, Some("chat"), Some("m1")));
        assert!(!is_frozen(None, Some("chat"), Some("m2")), "only another route or another model is frozen");
        assert!(!is_frozen(None, Some("embed"), None) && is_frozen(Some("u2"), Some("chat"), Some("m2")));
    }
}
