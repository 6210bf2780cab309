//! A cache of paths, which lets a reserve find its lineages with one look-up.
//!
//! Requests with the same route, tenant, user, model, other names, region and labels share a path. The cache is bounded,
//! is not part of snapshots, and is valid for one plan only.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::{Hold, LABEL_NAMES_FIELD, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::{check_form, check_request, no_plan_refusal, no_route_refusal};
use crate::book::accounts::names::LineageNames;
use crate::book::plans::generations::Generations;
use crate::book::store::index_hash::{hash_more, hash_names};
use crate::book::{Book, HoldTimes};
use crate::cache::prefetch;
use crate::command::{Request, Reserve};
use crate::exact::Exact;
use crate::ids::{ModelName, RegionName, RouteName, UpstreamName, UserId};
use crate::labels::{Labels, SentLabels, join_dimensions};
use crate::limits::{PATHS_AGE_MS_MAX, PATHS_MAX, PATHS_SWEPT_MAX};
use crate::plan::OtherNames;
use crate::plan::{LabelSource, Level, Limit, Route};
use crate::record::{Lane, Subject};
use crate::unit::{Amounts, Unit};

/// A leg of a path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathLeg {
    /// The index of the limit in the plan.
    pub(crate) limit: usize,
    /// The row index at which the lineage was found last, and the row's serial number. The number shows whether the
    /// index has been reused since.
    pub(crate) found: Option<(u32, u32)>,
    pub(crate) unit: Unit,
    /// See [`Limit::is_rate`].
    pub(crate) is_rate: bool,
}

impl PathLeg {
    fn new(index: usize, limit: &Limit) -> PathLeg {
        PathLeg { limit: index, found: None, unit: limit.unit, is_rate: limit.is_rate() }
    }

    /// What the leg needs of a request. `rate_tokens`: what the request's rates hold, if they have an amount of their own.
    #[inline]
    pub(crate) fn select_amount(&self, amounts: &Amounts, rate_tokens: Option<u64>) -> Option<u64> {
        if self.is_rate && rate_tokens.is_some() { rate_tokens } else { amounts.get(self.unit) }
    }

    /// The index of the lineage's row; `None`: the book does not have it.
    pub(crate) fn row_index(&self) -> Option<u32> {
        self.found.map(|(row_index, _)| row_index)
    }
}

/// What a reserve needs to know of the plan.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    /// The edition of the cache when the path was built. [`Paths::invalidate`] begins a new one, which makes the path
    /// out of date.
    edition: u64,
    /// The route that the request names.
    requested_route: RouteName,
    /// The index of the matching route in the plan.
    pub(crate) route: usize,
    pub(crate) subject: Arc<Subject>,
    pub(crate) model: Option<ModelName>,
    pub(crate) other_names: OtherNames,
    pub(crate) region: Option<RegionName>,
    /// Set for an attempt at an upstream. Such paths are not cached.
    pub(crate) upstream: Option<UpstreamName>,
    /// The labels that the request is sent with.
    sent: SentLabels,
    /// The sent labels that the plan accepts, and the labels of the tenant.
    pub(crate) labels: Labels,
    /// Route, model, region and labels, if a leg is keyed by one of them.
    dimensions: Labels,
    /// What is missing or not allowed among the labels. Shards and the shadow lane ignore this problem.
    incomplete: Option<Box<str>>,
    /// Whether the subject's limits are enforced, or only counted in the shadow lane.
    pub(crate) lane: Lane,
    /// Sorted by limit id, as the plan's limits are.
    pub(crate) legs: SmallVec<PathLeg, 8>,
    /// The hold of the last reservation on the path. The next reservation shares it if it holds the same amounts on the same
    /// accounts. `None` once a leg has another row, because account numbers are unique only within one row.
    pub(crate) last: Option<Arc<Hold>>,
}

impl Path {
    /// The path of a request under the active plan.
    pub(crate) fn from_request(generations: &Generations, request: &Request) -> Result<Path, Refusal> {
        check_other_names(request)?;
        let plan = &generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let route = plan.find_route_index(request).ok_or_else(|| no_route_refusal(request))?;
        let subject = Arc::new(Subject {
            tenant: request.tenant.clone(),
            user: request.user.clone(),
            route: plan.routes[route].name.clone(),
        });
        let lane = plan.routes[route].rollout.lane(&subject.route, &subject.tenant, subject.user.as_ref());
        let labels =
            plan.accept_labels(&request.labels).map_err(|problem| invalid(LABEL_NAMES_FIELD, problem))?;
        let labels = labels.joined(&generations.effective_tenant_labels(plan, &request.tenant));
        let sources = [LabelSource::Tenant, LabelSource::Credential, LabelSource::Caller];
        let incomplete = plan.check_complete(&labels, &sources).err().map(String::into_boxed_str);
        let tier = generations.tier_to_match(plan, &request.tenant);
        let applies = |limit: &Limit| limit.applies_with(request, &labels, tier);
        let limits = plan.limits.iter().enumerate().filter(|(_, limit)| applies(limit));
        let legs: SmallVec<PathLeg, 8> = limits.map(|(index, limit)| PathLeg::new(index, limit)).collect();
        let model = request.model.clone();
        let region = request.region.clone();
        let dimensions = if legs.iter().any(|leg| plan.limits[leg.limit].has_dimensions()) {
            join_dimensions(Some(&subject.route), model.as_ref(), region.as_ref(), &labels)
        } else {
            Labels::NONE
        };
        let requested_route = request.route.clone();
        Ok(Path {
            edition: 0,
            requested_route,
            route,
            subject,
            model,
            other_names: request.other_names.clone(),
            region,
            upstream: None,
            sent: request.labels.clone(),
            labels,
            dimensions,
            incomplete,
            lane,
            legs,
            last: None,
        })
    }

    /// The path of one attempt at an upstream. It has only the limits of that upstream.
    pub(crate) fn from_upstream_attempt(
        generations: &Generations,
        request: &Request,
        upstream: &UpstreamName,
        by_gateway: bool,
    ) -> Result<Path, Refusal> {
        if !by_gateway {
            return Err(invalid(
                "upstream",
                "can be named only by a gateway, for a request that it runs itself",
            ));
        }
        check_other_names(request)?;
        let active = generations.plan().ok_or_else(no_plan_refusal)?;
        let plan = &active.published.plan;
        let route = plan
            .routes
            .iter()
            .position(|route| route.name == request.route)
            .ok_or_else(|| no_route_refusal(request))?;
        let limits = plan.upstream_limits(
            upstream.as_str(),
            request.model.as_ref().map(ModelName::as_str),
            &request.other_names,
        );
        let legs = limits.filter_map(|limit| {
            let index = plan.limits.binary_search_by(|known| known.id.cmp(&limit.id)).ok()?;
            Some(PathLeg::new(index, limit))
        });
        Ok(Path {
            edition: 0,
            requested_route: request.route.clone(),
            route,
            subject: Arc::new(Subject {
                tenant: request.tenant.clone(),
                user: request.user.clone(),
                route: request.route.clone(),
            }),
            model: request.model.clone(),
            other_names: request.other_names.clone(),
            region: None,
            upstream: Some(upstream.clone()),
            sent: SentLabels::NONE,
            labels: Labels::NONE,
            dimensions: join_dimensions(None, request.model.as_ref(), None, Labels::none()),
            incomplete: None,
            lane: Lane::Enforced,
            legs: legs.collect(),
            last: None,
        })
    }

    /// Checks a request against its route, whose maximums do not bind an attempt at an upstream. Returns the requested
    /// amounts.
    #[inline]
    pub(crate) fn check_request(&self, request: &Request, route: &Route) -> Result<Amounts, Refusal> {
        if self.upstream.is_some() { check_form(request, route) } else { check_request(request, route) }
    }

    /// Refuses a request that lacks a required label, or has a value that the plan does not allow.
    #[inline]
    pub(crate) fn check_labels(&self) -> Result<(), Refusal> {
        self.incomplete.as_deref().map_or(Ok(()), |problem| Err(invalid("labels", problem)))
    }

    fn is_for(&self, request: &Request) -> bool {
        self.sent == request.labels
            && self.subject.user == request.user
            && self.subject.tenant == request.tenant
            && self.requested_route == request.route
            && self.model == request.model
            && self.other_names == request.other_names
            && self.region == request.region
    }

    /// The names of the lineage of a limit.
    pub(crate) fn lineage_names<'a>(&'a self, limit: &'a Limit) -> LineageNames<'a> {
        let scope = limit.scope;
        LineageNames {
            limit: &limit.id,
            tenant: (scope.level >= Level::Tenant).then_some(&self.subject.tenant),
            user: self.subject.user.as_ref().filter(|_| scope.level == Level::User),
            dimensions: if limit.has_dimensions() { &self.dimensions } else { Labels::none() },
            keyed_as: Some(limit),
            lane: self.lane,
        }
    }
}

/// Refuses other names without a counted one. A limit that is keyed by the model would count them as no model.
fn check_other_names(request: &Request) -> Result<(), Refusal> {
    if request.model.is_none() && !request.other_names.is_empty() {
        return Err(invalid("other_names", "can be sent only with a model"));
    }
    Ok(())
}

impl Book {
    /// Runs `work` with the path of a reserve. One for an attempt at a provider has the limits of that upstream, and is not cached.
    #[inline]
    pub(crate) fn with_reserve_path<T>(
        &mut self,
        reserve: &Reserve,
        work: impl FnOnce(&mut Book, &mut Path) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let request = &reserve.request;
        let Some(upstream) = &reserve.options().upstream else {
            return self.with_path(request, work);
        };
        let by_gateway = reserve.by_gateway;
        let mut path = Path::from_upstream_attempt(&self.generations, request, upstream, by_gateway)?;
        work(self, &mut path)
    }

    /// Runs `work` with the path of a request. Meanwhile the path is taken out of the cache, so that `work` can change both it and
    /// the book.
    #[inline]
    pub(crate) fn with_path<T>(
        &mut self,
        request: &Request,
        work: impl FnOnce(&mut Book, &mut Path) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (cache_index, mut path) = self.derived.paths.lend(&self.generations, request)?;
        let result = work(self, &mut path);
        self.derived.paths.give_back(cache_index, path);
        result
    }

    /// The route of a path, and how long it lets this request hold.
    #[inline]
    pub(crate) fn find_route_terms(
        &self,
        path: &Path,
        request: &Request,
    ) -> Result<(&Route, HoldTimes), Refusal> {
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let route = &plan.routes[path.route];
        let ttl_ms = request.hold_ttl_ms.unwrap_or(route.hold_ttl_ms);
        Ok((route, HoldTimes { ttl_ms, grace_ms: plan.expiring_grace_ms }))
    }
}

/// An entry of the cache. It has the fields needed to search and to grow the cache, so that these operations read no
/// other memory.
#[derive(Debug, Default)]
struct CacheEntry {
    hash: u64,
    used_ms: u64,
    /// `None`: the entry is empty, or a reserve has borrowed the path.
    path: Option<Box<Path>>,
}

/// The number of entries in which a path with a given hash can be stored.
const WAYS: usize = 4;

/// The cache grows only while it has at most this many entries for each path. In an emptier cache, paths rarely meet, but sooner
/// or later they do. If that were a reason to grow, a few users who come and go would make the cache as large as it can be.
const ENTRIES_PER_PATH_MAX: usize = 8;

/// A cache of paths. A new path replaces the least recently used path among its possible entries. So the cache is never
/// cleared as a whole.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    now_ms: u64,
    edition: u64,
    /// The length is a power of two.
    entries: Vec<CacheEntry>,
    /// The number of entries that have a path.
    path_count: usize,
    /// The last entry that `drop_unused` has checked, and the time of that check, ms.
    swept: usize,
    swept_ms: u64,
}

impl Paths {
    /// Drops paths that are no longer used. Each call checks a part of the cache in proportion to the elapsed time, so
    /// that all entries are checked about once in [`PATHS_AGE_MS_MAX`].
    pub(crate) fn drop_unused(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        let passed_ms = now_ms.minus(self.swept_ms).min(PATHS_AGE_MS_MAX);
        let due = ((self.entries.len() as u64).times(passed_ms) / PATHS_AGE_MS_MAX) as usize;
        if due == 0 && !self.entries.is_empty() {
            return;
        }
        self.swept_ms = now_ms;
        for _ in 0..due.min(PATHS_SWEPT_MAX) {
            self.swept = self.swept.plus(1).modulo(self.entries.len());
            if self.entries[self.swept].used_ms.saturating_add(PATHS_AGE_MS_MAX) <= now_ms {
                self.take_path(self.swept);
            }
        }
    }

    /// Marks all paths as out of date. Call it after a change of the plan, or of a tenant's tier or labels.
    pub(crate) fn invalidate(&mut self) {
        self.edition.increase(1);
    }

    /// Takes the path of a request out of the cache, or builds it. Also returns the index of its entry, for
    /// [`Paths::give_back`].
    fn lend(&mut self, generations: &Generations, request: &Request) -> Result<(usize, Box<Path>), Refusal> {
        let hash = hash_request(request);
        let known = self.candidate_entries(hash).find(|at| {
            let entry = &self.entries[*at];
            entry.hash == hash && entry.path.as_ref().is_some_and(|path| path.is_for(request))
        });
        if let Some(at) = known {
            self.entries[at].used_ms = self.now_ms;
            if let Some(path) = self.take_path(at).filter(|path| path.edition == self.edition) {
                return Ok((at, path));
            }
        }
        let path = Path { edition: self.edition, ..Path::from_request(generations, request)? };
        let at = known.unwrap_or_else(|| self.make_room(hash));
        self.entries[at] = CacheEntry { hash, used_ms: self.now_ms, path: None };
        Ok((at, Box::new(path)))
    }

    /// Begins to load the entries of a hash into the processor's cache.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        prefetch(&self.entries[self.candidate_entries(hash)]);
    }

    /// The path that a request with this hash probably has.
    #[inline]
    pub(crate) fn guess(&self, hash: u64) -> Option<&Path> {
        self.entries[self.candidate_entries(hash)].iter().find(|entry| entry.hash == hash)?.path.as_deref()
    }

    /// The path that a new one with this hash probably replaces.
    pub(crate) fn guess_next_evicted(&self, hash: u64) -> Option<&Path> {
        self.entries[self.candidate_entries(hash)].iter().min_by_key(|entry| entry.used_ms)?.path.as_deref()
    }

    fn give_back(&mut self, at: usize, path: Box<Path>) {
        self.entries[at].path = Some(path);
        self.path_count.increase(1);
    }

    #[inline]
    fn take_path(&mut self, at: usize) -> Option<Box<Path>> {
        let path = self.entries[at].path.take()?;
        self.path_count.decrease(1);
        Some(path)
    }

    /// The entries that a path with this hash can be in.
    fn candidate_entries(&self, hash: u64) -> std::ops::Range<usize> {
        let sets = self.entries.len() / WAYS;
        let first = if sets == 0 { 0 } else { (hash as usize & sets.minus(1)).times(WAYS) };
        first..first.plus(WAYS.min(self.entries.len()))
    }

    /// Finds an empty entry for a new path. If all its possible entries are taken, the cache doubles or drops a path.
    fn make_room(&mut self, hash: u64) -> usize {
        loop {
            let vacant = self.candidate_entries(hash).find(|at| self.entries[*at].path.is_none());
            if let Some(at) = vacant {
                return at;
            }
            if !self.may_grow() {
                let oldest =
                    self.candidate_entries(hash).min_by_key(|at| self.entries[*at].used_ms).unwrap_or(0);
                self.take_path(oldest);
                return oldest;
            }
            self.double();
        }
    }

    fn may_grow(&self) -> bool {
        self.entries.len() < PATHS_MAX && self.entries.len() <= self.path_count.times(ENTRIES_PER_PATH_MAX)
    }

    fn double(&mut self) {
        let count = self.entries.len().times(2).max(WAYS);
        let before = std::mem::take(&mut self.entries);
        self.entries.resize_with(count, CacheEntry::default);
        for entry in before.into_iter().filter(|entry| entry.path.is_some()) {
            // Paths that share a set of new entries also shared a set of old entries, so there is room.
            if let Some(at) = self.candidate_entries(entry.hash).find(|at| self.entries[*at].path.is_none()) {
                self.entries[at] = entry;
            }
        }
    }
}

pub(crate) fn hash_request(request: &Request) -> u64 {
    let hash = hash_names(&[
        Some(request.tenant.as_str()),
        request.user.as_ref().map(UserId::as_str),
        Some(request.route.as_str()),
        request.model.as_ref().map(ModelName::as_str),
        request.region.as_ref().map(RegionName::as_str),
    ]);
    let sent = &request.labels;
    let hash = request.other_names.iter().fold(hash, |hash, name| hash_more(hash, name.as_str()));
    if sent.is_empty() {
        hash
    } else {
        hash_more(hash_more(hash, sent.named.as_text()), sent.of_credential.as_text())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::command::{Command, EntryHeader, PublishPlan};
    use crate::plan::Plan;

    const PLAN: &str = "
schema: admissionBudget.v1
routes: [{ name: chat }]
limits:
  total: { scope: user, unit: tokens, period: { limit: 10, every: 1h } }
";

    /// The cache after `user_count` users have sent one request each, one every `interval_ms`.
    fn serve_users(user_count: u64, interval_ms: u64) -> Paths {
        let publish = Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            document: PLAN.into(),
            plan: Arc::new(Plan::parse(PLAN).unwrap()),
            actor: "test".parse().unwrap(),
        });
        let header =
            EntryHeader { index: 1, term: 1, stamp_ms: 1, epoch_bounds: Vec::new(), rules_version: None };
        let mut book = Book::new();
        book.apply_entry(&header, &[publish]);

        let mut paths = Paths::default();
        for number in 0..user_count {
            let request = Request {
                tenant: "acme".parse().unwrap(),
                user: Some(format!("user-{number}").parse().unwrap()),
                route: "chat".parse().unwrap(),
                model: None,
                region: None,
                other_names: Default::default(),
                labels: Default::default(),
                amounts: Amounts::NONE,
                minimum: Amounts::NONE,
                hold_ttl_ms: None,
            };
            paths.drop_unused(number.times(interval_ms));
            let (at, path) = paths.lend(&book.generations, &request).unwrap();
            paths.give_back(at, path);
        }
        assert_eq!(paths.path_count, paths.entries.iter().filter(|entry| entry.path.is_some()).count());
        paths
    }

    #[test]
    fn the_cache_does_not_grow_while_users_come_and_go() {
        // A path stays for twice the age at most, so the cache never has more than 200.
        let paths = serve_users(100_000, PATHS_AGE_MS_MAX / 100);
        assert!(paths.entries.len() <= 200 * 2 * ENTRIES_PER_PATH_MAX, "{} entries", paths.entries.len());
    }

    #[test]
    fn the_cache_keeps_nearly_all_paths_of_users_who_stay() {
        let paths = serve_users(5_000, 0);
        assert!(paths.path_count >= 4_950, "{} paths", paths.path_count);
    }
}
