//! Answers how much of its limits a subject has used and has left, with one `QuotaLine` for each lineage.
//!
//! A limit is *split* if it has several lineages for the subject, for example one for each model. The *base* lineage of
//! a subject is the one without route, model and region.

use std::str::FromStr;
use std::sync::Arc;

use crate::answer::{Hold, Tier};
use crate::book::reservations::judge::{LineageRequest, compute_tier, find_refill_time, ratio};
use crate::book::{Book, has_matching_scope};
use crate::command::Request;
use crate::exact::Exact;
use crate::ids::{LimitId, ModelName, RegionName, RouteName, TenantId, UserId};
use crate::labels::{Labels, LineageId, MODEL, REGION, ROUTE, join_dimensions};
use crate::plan::OtherNames;
use crate::plan::{LabelSource, Level, Limit, Rollout, Route, Rule};
use crate::query::{QuerySubject, QuotaLine};
use crate::record::{Freeze, FreezeScope, Lane, LimitKind, Lineage};
use crate::unit::saturate;

/// The ratio that is shown for a limit of 0, in parts per million.
const FULL_PPM: u64 = 1_000_000;

/// The maximum number of freezes that one search for a quota reads. Breaches can freeze a subject once for each of
/// thousands of models.
const FREEZES_PER_LOOK: usize = 8;

impl Book {
    /// Every tenant-level quota of a tenant, and the user-level ones of a user, by limit id, at max(book time,
    /// `at_ms`). The global level is not shown: it would show what other tenants use.
    pub fn quota(&self, tenant: &TenantId, user: Option<&UserId>, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_part(Some(tenant), user, Lane::Enforced, at_ms, None, usize::MAX).0
    }

    /// Like [`Book::quota`], for the shadow lane: only limits on which something was booked there.
    pub fn quota_in_shadow(&self, tenant: &TenantId, user: Option<&UserId>, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_part(Some(tenant), user, Lane::Shadow, at_ms, None, usize::MAX).0
    }

    /// The quotas of the global level in a lane, for operators, at max(book time, `at_ms`).
    pub fn quota_global(&self, lane: Lane, at_ms: u64) -> Vec<QuotaLine> {
        self.quota_part(None, None, lane, at_ms, None, usize::MAX).0
    }

    /// The freezes of a tenant, and of a user if one is named. Freezes of other users are left out.
    pub fn freezes_of(&self, tenant: &TenantId, user: Option<&UserId>) -> impl Iterator<Item = &Freeze> {
        let of_user = user.map(|user| self.list_subject_freezes(tenant, Some(user)));
        self.list_subject_freezes(tenant, None).chain(of_user.into_iter().flatten())
    }

    /// The freezes of exactly this subject. Reads no other freezes, because a book may have thousands and every answer with
    /// quotas calls this function.
    fn list_subject_freezes(
        &self,
        tenant: &TenantId,
        user: Option<&UserId>,
    ) -> impl Iterator<Item = &Freeze> {
        let first = FreezeScope::of_route(tenant.clone(), user.cloned(), RouteName::lower_bound());
        let later = self.freezes.iter_from((first, Labels::NONE)).map(|(_, freeze)| freeze);
        later.take_while(move |Freeze { scope, .. }| scope.tenant == *tenant && scope.user.as_ref() == user)
    }

    /// A part of the quotas of a subject; without a tenant, of the global level. Reads at most `most` accounts that are
    /// keyed by route, model or region, beginning at `from`. The first part also has the quotas of all other accounts.
    /// Also returns where the next part begins, if there is one.
    pub fn quota_part(
        &self,
        tenant: Option<&TenantId>,
        user: Option<&UserId>,
        lane: Lane,
        at_ms: u64,
        from: Option<&(LimitId, u32)>,
        most: usize,
    ) -> (Vec<QuotaLine>, Option<(LimitId, u32)>) {
        self.quota_part_of(QuerySubject::new(tenant, user), lane, at_ms, from, most)
    }

    /// As [`Book::quota_part`], for a subject with labels.
    pub fn quota_part_of(
        &self,
        subject: QuerySubject<'_>,
        lane: Lane,
        at_ms: u64,
        from: Option<&(LimitId, u32)>,
        mut most: usize,
    ) -> (Vec<QuotaLine>, Option<(LimitId, u32)>) {
        let now_ms = at_ms.max(self.header.clock_ms);
        let mut quotas = Vec::new();
        let mut next = None;
        for (limit, base) in self.list_base_lineages(subject, lane, false) {
            // If the limit is split, this is the lineage of requests without model and region.
            if from.is_none() {
                quotas.extend(self.find_quota(limit, &base, now_ms));
            }
            // Skips the split lineages if there are none, if this part is full, or if an earlier part had them. A
            // position is a limit with the row index of a lineage.
            if !is_split(limit, &base) || next.is_some() || from.is_some_and(|(first, _)| limit.id < *first) {
                continue;
            }
            let first = from.filter(|(first, _)| *first == limit.id).map_or(0, |(_, row_index)| *row_index);
            let mut split = self.derived.split_lineages(&self.lineages, &base, first);
            let mut keys: Vec<_> = split.by_ref().take(most).map(|(_, key)| key).collect();
            next = split.next().map(|(row_index, _)| (limit.id.clone(), row_index));
            most.decrease(keys.len());
            keys.retain(|key| key.lane == lane);
            keys.sort();
            quotas.extend(keys.into_iter().filter_map(|key| self.find_quota(limit, key, now_ms)));
        }
        (quotas, next)
    }

    /// The balances that tenants share and that are no budgets: buckets, slots and the quotas of providers. Lists at most
    /// `most` split balances of each limit.
    pub fn list_shared_rates(&self, most: usize) -> Vec<LineageId> {
        let mut keys = Vec::new();
        for (limit, base) in self.list_base_lineages(QuerySubject::new(None, None), Lane::Enforced, false) {
            if limit.shape.calendar().is_some() && !limit.is_upstream_limit() {
                continue;
            }
            if is_split(limit, &base) {
                let split = self.derived.split_lineages(&self.lineages, &base, 0).take(most);
                keys.extend(
                    split.map(|(_, key)| LineageId::clone(key)).filter(|key| key.lane == Lane::Enforced),
                );
            }
            if !is_split(limit, &base) || self.derived.find_lineage(&self.lineages, (&base).into()).is_some()
            {
                keys.push(base);
            }
        }
        keys
    }

    /// Like [`Book::quota`] for the subject of a request, but with at most one quota for each limit: the one for the
    /// request's route, model and region. So the work does not depend on how many accounts the subject has.
    pub fn quota_of_request(&self, request: &Request, at_ms: u64) -> Vec<QuotaLine> {
        let Some(plan) = self.plan().map(|published| &published.plan) else { return Vec::new() };
        let labels = plan.accept_labels(&request.labels).unwrap_or_default();
        let route = plan.route_for(request).map(|route| &route.name);
        let dimensions = || join_dimensions(route, request.model.as_ref(), request.region.as_ref(), &labels);
        self.build_request_quotas(
            QuerySubject { tenant: Some(&request.tenant), user: request.user.as_ref(), labels: &labels },
            dimensions,
            request.other_names.iter().map(ModelName::as_str),
            at_ms,
        )
    }

    /// Like [`Book::quota_of_request`], for a reservation of this book.
    pub fn quota_of_hold(&self, hold: &Hold, at_ms: u64) -> Vec<QuotaLine> {
        let subject = &hold.subject;
        let dimensions = || {
            let legs = hold.indexed_legs.iter().zip(&hold.legs);
            let keys = legs.filter_map(|(indexed, leg)| {
                // After the reservation has ended, the row index may belong to another lineage.
                let key = &self.lineages.find(indexed.lineage)?.key;
                (key.limit == leg.limit && key.tenant.as_ref() == Some(&subject.tenant)).then_some(key)
            });
            let model = keys.clone().find_map(|key| key.model());
            let region = keys.clone().find_map(|key| key.region());
            join_dimensions(Some(&subject.route), model.as_ref(), region.as_ref(), &hold.labels)
        };
        self.build_request_quotas(
            QuerySubject { tenant: Some(&subject.tenant), user: subject.user.as_ref(), labels: &hold.labels },
            dimensions,
            hold.named.other_names(),
            at_ms,
        )
    }

    /// The quotas of one request. `dimensions` gives its route, model, region and labels.
    fn build_request_quotas<'a>(
        &self,
        subject: QuerySubject<'_>,
        dimensions: impl Fn() -> Labels,
        other_names: impl Iterator<Item = &'a str> + Clone,
        at_ms: u64,
    ) -> Vec<QuotaLine> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let mut cached_dimensions = None;
        let find_quota = |(limit, mut key): (&Limit, LineageId)| {
            if is_split(limit, &key) {
                key.dimensions =
                    cached_dimensions.get_or_insert_with(&dimensions).filter(|name| limit.is_keyed_by(name));
            }
            let mut quota = self.find_quota(limit, &key, now_ms)?;
            self.add_freezes_of_other_names(&mut quota, &key, other_names.clone());
            Some(quota)
        };
        self.list_base_lineages(subject, Lane::Enforced, true).filter_map(find_quota).collect()
    }

    /// The limits of a subject by id, each with the subject's base lineage. `has_all_labels`: the subject's labels are
    /// complete, as those of a request are. A limit that requires a further label is then left out.
    fn list_base_lineages<'a>(
        &'a self,
        subject: QuerySubject<'a>,
        lane: Lane,
        has_all_labels: bool,
    ) -> impl Iterator<Item = (&'a Limit, LineageId)> {
        let QuerySubject { tenant, user, labels } = subject;
        self.plan().into_iter().map(|published| &published.plan).flat_map(move |plan| {
            let tier = tenant.and_then(|tenant| self.generations.tier_to_match(plan, tenant));
            let all_labels = tenant.map_or(Labels::NONE, |tenant| {
                labels.joined(&self.generations.effective_tenant_labels(plan, tenant))
            });
            let is_known =
                move |name: &str| has_all_labels || plan.source_of(name) == Some(LabelSource::Tenant);
            // Without a tenant, only global limits are shown. A tenant sees the other limits that apply to it, and user
            // limits only if a user is named.
            let shown = plan.limits.iter().filter(move |limit| match (tenant, limit.scope.level) {
                (None, level) => {
                    level == Level::Global && labels.iter().all(|(name, _)| limit.is_keyed_by(name))
                }
                (Some(_), Level::Global) => false,
                (Some(_), Level::User) if user.is_none() => false,
                (Some(tenant), _) => {
                    limit.labels.iter().all(|name| labels.get(name).is_some())
                        && limit.audience.find_mismatch(tenant, tier, &all_labels, is_known).is_none()
                }
            });
            shown.map(move |limit| {
                let base = LineageId {
                    limit: limit.id.clone(),
                    tenant: tenant.cloned(),
                    user: user.filter(|_| limit.scope.level == Level::User).cloned(),
                    dimensions: labels.filter(|name| limit.is_keyed_by(name)),
                    lane,
                };
                (limit, base)
            })
        })
    }

    /// The quota of a lineage. A split limit and the shadow lane have quotas only for lineages that exist in the book.
    fn find_quota(&self, limit: &Limit, key: &LineageId, now_ms: u64) -> Option<QuotaLine> {
        // After a change of the scope, the book may still have lineages of the old one.
        if !has_matching_scope(limit, key) {
            return None;
        }
        match self.derived.find_lineage(&self.lineages, key.into()) {
            Some(row_index) => {
                let row = self.lineages.get(row_index);
                // This is usual right after a command, and needs no copy.
                if !row.is_behind(now_ms, self.header.generation) {
                    return Some(self.build_quota(
                        row,
                        self.held_on_earlier_accounts(row_index, row),
                        now_ms,
                    ));
                }
            }
            None if is_split(limit, key) || key.lane == Lane::Shadow => return None,
            None => {}
        }
        // Without the needed epoch bounds the quota is left out. A reserve would be refused then, too.
        let (lineage, held_before) = self.project(&Arc::new(key.clone()), limit.unit, now_ms).ok()??;
        Some(self.build_quota(&lineage, held_before, now_ms))
    }

    pub(super) fn build_quota(&self, lineage: &Lineage, held_before: u128, now_ms: u64) -> QuotaLine {
        let key = &lineage.key;
        let available = lineage.current.columns.available;
        let (used, held, limit_amount) = lineage.used_held_and_limit(held_before);
        let tier = compute_tier(&LineageRequest::new(lineage, None, held_before), self.header.rules_version);
        let frozen = self.is_frozen(key);
        let amount = match lineage.rule {
            Some(Rule::Period { limit, .. } | Rule::Concurrency { limit }) => Some(u128::from(limit)),
            _ => None,
        };
        QuotaLine {
            limit: key.limit.clone(),
            level: key.level(),
            unit: lineage.unit,
            user: key.user.clone(),
            route: key.route(),
            model: key.model(),
            region: key.region(),
            labels: key.labels(),
            lane: key.lane,
            used: saturate(used),
            held: saturate(held),
            in_shards: saturate(lineage.in_open_shards()),
            disputed: saturate(self.derived.disputes.open_amount(key)),
            limit_amount: limit_amount.map(saturate),
            remaining: limit_amount.map(|_| saturate(available)),
            ratio_ppm: limit_amount.map_or(0, |_| ratio(lineage, 0).map_or(FULL_PPM, ratio_to_ppm)),
            tier: if limit_amount.is_some() { tier } else { Tier::Normal },
            debt: saturate(lineage.debt),
            lasting: saturate(lineage.shown_credits()),
            suspended: lineage.debt > 0,
            frozen,
            closed: frozen && key.tenant.as_ref().is_some_and(|tenant| self.find_close(tenant).is_some()),
            stopped: frozen && self.is_stopped(key),
            refusing: lineage.is_refusing(),
            amount: amount.filter(|amount| Some(*amount) != limit_amount).map(saturate),
            reset_at_ms: reset_at(lineage, now_ms),
            generation: lineage.current.generation,
            epoch_start_ms: lineage.current.epoch_start_ms,
            boosts: lineage.operated.as_ref().map_or_else(Vec::new, |operated| operated.boosts.clone()),
        }
    }

    /// For the lineage of one model: marks its quota if one of the model's other names is frozen.
    pub(super) fn add_freezes_of_other_names<'a>(
        &self,
        quota: &mut QuotaLine,
        key: &LineageId,
        other_names: impl Iterator<Item = &'a str>,
    ) {
        if self.freezes.is_empty() || key.dimensions.get(MODEL).is_none() {
            return;
        }
        for name in other_names {
            let dimensions = key.dimensions.joined(&Labels::from_sorted([(MODEL, name)]));
            let renamed = LineageId { dimensions, ..key.clone() };
            if self.is_frozen(&renamed) {
                quota.frozen = true;
                quota.stopped |= self.is_stopped(&renamed);
            }
        }
    }

    /// Whether freezes cover all requests that the lineage counts, on every route that can refuse.
    fn is_stopped(&self, key: &LineageId) -> bool {
        let (Some(tenant), Some(published)) = (&key.tenant, self.plan()) else { return false };
        let Some(Limit { matches, .. }) = published.plan.limit(&key.limit) else { return false };
        let own_route = key.route();
        // A request takes the first route that fits it.
        let routes = &published.plan.routes;
        let last = routes.iter().position(|route| route.matches.contains(matches)).unwrap_or(routes.len());
        let routes = routes.iter().take(last.plus(1)).filter(|route| route.rollout != Rollout::Shadow);
        let mut routes = routes
            .filter(|route| own_route.as_ref().is_none_or(|own| *own == route.name))
            .filter(|route| route.matches.may_overlap(matches))
            .peekable();
        let models = list_counted_names(key.model(), &matches.model);
        let regions = list_counted_names(key.region(), &matches.region);
        let is_frozen = |route: &Route, model: &Option<ModelName>, region: &Option<RegionName>| {
            let of_route = FreezeScope::of_route(tenant.clone(), key.user.clone(), route.name.clone());
            let request = FreezeScope { model: model.clone(), region: region.clone(), ..of_route };
            self.find_widest_freeze(&request, &OtherNames::default(), &key.labels()).is_some()
        };
        routes.peek().is_some()
            && routes.all(|route| {
                models.iter().all(|model| regions.iter().all(|region| is_frozen(route, model, region)))
            })
    }

    /// Whether a freeze covers some of the requests that the lineage counts, even if only on one route or for one model.
    /// A freeze with a label counts only for lineages with that label.
    fn is_frozen(&self, key: &LineageId) -> bool {
        if self.freezes.is_empty() {
            return false;
        }
        let Some(tenant) = key.tenant.as_ref() else { return false };
        // A route, model or region matches unless the freeze and the lineage name different ones.
        let is_compatible = |name: &str, frozen: Option<&str>| {
            frozen.zip(key.dimensions.get(name)).is_none_or(|(frozen, own)| frozen == own)
        };
        let covers = |Freeze { scope, labels, .. }: &Freeze| {
            is_compatible(ROUTE, scope.only_route().map(RouteName::as_str))
                && is_compatible(MODEL, scope.model.as_ref().map(ModelName::as_str))
                && is_compatible(REGION, scope.region.as_ref().map(|region| region.as_str()))
                && key.dimensions.contains(labels)
        };
        let is_frozen = |user: Option<&UserId>| {
            let mut own = self.list_subject_freezes(tenant, user);
            if own.by_ref().take(FREEZES_PER_LOOK).any(covers) {
                return true;
            }
            // If the subject has more freezes, they are not all read. Freezes are sorted by scope, so for each route a
            // few are read at the positions where a matching one would be.
            let has_freeze_near = |route: &RouteName, model: Option<ModelName>, label: Labels| {
                let of_route = FreezeScope::of_route(tenant.clone(), user.cloned(), route.clone());
                let near = self.freezes.iter_from((FreezeScope { model, ..of_route }, label));
                let mut near = near.take(FREEZES_PER_LOOK).map(|(_, freeze)| freeze);
                near.any(|freeze| {
                    freeze.scope.tenant == *tenant && freeze.scope.user.as_ref() == user && covers(freeze)
                })
            };
            let routes = self.plan().into_iter().flat_map(|published| &published.plan.routes);
            own.next().is_some()
                && routes.map(|route| &route.name).chain([&RouteName::all()]).any(|route| {
                    has_freeze_near(route, None, Labels::NONE)
                        || has_freeze_near(route, key.model(), Labels::NONE)
                        || key.labels().iter_single_labels().any(|label| has_freeze_near(route, None, label))
                })
        };
        is_frozen(None) || (key.user.is_some() && is_frozen(key.user.as_ref()))
    }
}

impl Lineage {
    /// Used and held in the running epoch, and what the limit gives; `None`: unlimited.
    pub(crate) fn used_held_and_limit(&self, held_before: u128) -> (u128, u128, Option<u128>) {
        let held = self.held().plus(held_before);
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

/// The models or regions that a lineage counts: its `own`, or those that its limit's `patterns` name. `None` stands for any.
fn list_counted_names<Name: FromStr>(own: Option<Name>, patterns: &[String]) -> Vec<Option<Name>> {
    if own.is_some() || patterns.is_empty() {
        return vec![own];
    }
    // No freeze names all that fit a wildcard.
    patterns.iter().map(|pattern| pattern.parse().ok().filter(|_| !pattern.contains(['*', '\\']))).collect()
}

/// Whether a limit may have several lineages with the labels of this one.
fn is_split(limit: &Limit, key: &LineageId) -> bool {
    limit.scope.route
        || limit.scope.model
        || limit.scope.region
        || key.each_label().count() < limit.labels.len()
}

fn ratio_to_ppm((used, allowance): (u128, u128)) -> u64 {
    saturate(used.saturating_mul(u128::from(FULL_PPM)).divided_by(allowance))
}

/// When the epoch ends or the bucket is full again.
fn reset_at(lineage: &Lineage, now_ms: u64) -> Option<u64> {
    match lineage.rule {
        Some(Rule::Bucket { burst, .. }) => find_refill_time(lineage, u128::from(burst), now_ms),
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
            kind: Default::default(),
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
            let freeze = Freeze { scope: scope.clone(), labels: Labels::NONE, at_ms: 1, cause };
            book.freezes.insert((scope.clone(), Labels::NONE), freeze);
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
            book.is_frozen(&LineageId::from(crate::record::LineageKey {
                limit: "limit".parse().unwrap(),
                tenant: Some("a".parse().unwrap()),
                user: user.map(|user| user.parse().unwrap()),
                route: route.map(|route| route.parse().unwrap()),
                model: model.map(|model| model.parse().unwrap()),
                region: None,
                lane: Lane::Enforced,
            }))
        };
        assert!(is_frozen(None, None, None) && is_frozen(None, Some("chat"), Some("m1")));
        assert!(!is_frozen(None, Some("chat"), Some("m2")), "only another route or another model is frozen");
        assert!(!is_frozen(None, Some("embed"), None) && is_frozen(Some("u2"), Some("chat"), Some("m2")));
    }
}
