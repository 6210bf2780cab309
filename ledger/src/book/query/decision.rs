//! Previews and explains the decision on a request, without reserving anything. Each lineage on the request's path is
//! projected to the time of the query.

use std::sync::Arc;

use crate::answer::{Refusal, State, Tier};
use crate::apply::request_checks::{check_form, check_gateway_options, no_plan_refusal};
use crate::book::plans::generations::resolve_amount_source;
use crate::book::{Book, IdRow, LineageRequest, Path, amounts_at_full_rate, cut_rate_tokens, judge};
use crate::capacity::ReserveOptions;
use crate::command::{Command, Request, Reserve};
use crate::labels::{ExplainedLimit, Explanation, LineageId};
use crate::plan::OtherNames;
use crate::plan::{Level, Limit, Plan};
use crate::record::{Lane, Lineage};

/// A lineage of a path at an instant.
pub(super) struct ProjectedLineage {
    pub(super) lineage: Lineage,
    /// The amount that must fit; `None`: the request does not ask for this unit.
    pub(super) amount: Option<u64>,
    /// What open reservations of the running period hold on the lineage's earlier accounts.
    pub(super) held_before: u128,
    /// Whether `amount` follows from the reserve's `rate_tokens`.
    pub(super) is_rate_leg: bool,
}

impl ProjectedLineage {
    pub(super) fn to_request(&self) -> LineageRequest<'_> {
        LineageRequest::new(&self.lineage, self.amount, self.held_before)
    }
}

impl Book {
    /// The refusal that a reserve would get at max(book time, `at_ms`); `None`: it would be admitted. Changes nothing.
    pub fn preview(&self, reserve: &Reserve, at_ms: u64) -> Option<Refusal> {
        Some(self.preview_reserve(reserve, at_ms)?.0)
    }

    /// As [`Book::preview`], and `None` for other commands. The flag is true if the
    /// refusal would change the state of a budget's alerts. The reserve must then go through the log.
    pub fn preview_command(&self, command: &Command, at_ms: u64) -> Option<(Refusal, bool)> {
        let Command::Reserve(reserve) = command else { return None };
        self.preview_reserve(reserve, at_ms)
    }

    fn preview_reserve(&self, reserve: &Reserve, at_ms: u64) -> Option<(Refusal, bool)> {
        let in_force = self.header.rules_version;
        let need = reserve.request.need_beyond(reserve.options(), in_force);
        if let Some(need) = need {
            return Some((Refusal::NeedsRules { need, in_force }, false));
        }
        self.try_preview(reserve, at_ms.max(self.header.clock_ms))
            .unwrap_or_else(|refusal| Some((refusal, false)))
    }

    /// `Err`: the request is refused before any balance is checked. `Ok`: the result as in `preview_command`.
    fn try_preview(&self, reserve: &Reserve, now_ms: u64) -> Result<Option<(Refusal, bool)>, Refusal> {
        check_gateway_options(reserve)?;
        if let Some(found) = self.find_by_id_or_key(reserve) {
            if self.find_retried_by_key(found, reserve).is_some() {
                return Ok(None);
            }
            return match found {
                IdRow::Tombstone(_) => Err(Refusal::WrongState { state: State::Released }),
                IdRow::Reservation(row_index) => {
                    let row = self.reservations.get(row_index);
                    if row.request_digest == reserve.request.labels.named.digest_with(reserve.request_digest)
                    {
                        Ok(None)
                    } else {
                        Err(Refusal::Conflict { state: row.state_at(now_ms) })
                    }
                }
            };
        }
        let Some((path, projected)) = self.project_new_reserve(reserve, now_ms)? else { return Ok(None) };
        let changes_alerts = || {
            projected
                .iter()
                .any(|balance| self.find_refusal_alert(&balance.to_request(), &path, now_ms).is_some())
        };
        Ok(self.judge_projected(&path, &projected, now_ms).err().map(|refusal| (refusal, changes_alerts())))
    }

    /// The lineages of a reserve that the book does not know, with the amounts that must fit. `None` in the shadow lane.
    pub(super) fn project_new_reserve(
        &self,
        reserve: &Reserve,
        now_ms: u64,
    ) -> Result<Option<(Path, Vec<ProjectedLineage>)>, Refusal> {
        let request = &reserve.request;
        check_gateway_options(reserve)?;
        self.check_id_is_fresh_at(reserve.id, now_ms)?;
        let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
        let path = match &reserve.options().upstream {
            Some(upstream) => {
                Path::from_upstream_attempt(&self.generations, request, upstream, reserve.by_gateway)?
            }
            None => Path::from_request(&self.generations, request)?,
        };
        if path.lane == Lane::Shadow {
            return check_form(request, &plan.routes[path.route]).map(|_| None);
        }
        self.check_before_balances(plan, &path, request)?;
        self.check_stated_money(&path, request, reserve.options(), now_ms)?;
        let mut projected = self.project_path(plan, &path, request, reserve.options(), now_ms)?;
        if let Some(worst_case) = &reserve.options().worst_case {
            let without_rates = projected.iter().filter(|balance| !balance.is_rate_leg);
            let route = &plan.routes[path.route];
            let terms = self.compute_budget_terms(
                request,
                worst_case,
                route,
                without_rates.map(ProjectedLineage::to_request),
            );
            for balance in projected.iter_mut().filter(|balance| !balance.is_rate_leg) {
                balance.amount = terms.amount_to_fit(&balance.to_request());
            }
        } else if reserve.options().full_rate {
            let reducing = projected.iter().filter(|balance| !balance.is_rate_leg);
            let amounts = amounts_at_full_rate(request, reducing.map(|balance| &balance.lineage));
            for balance in projected.iter_mut().filter(|balance| !balance.is_rate_leg) {
                balance.amount = amounts.get(balance.lineage.unit);
            }
        }
        Ok(Some((path, projected)))
    }

    /// What the enforced lane checks before it looks at a balance.
    fn check_before_balances(&self, plan: &Plan, path: &Path, request: &Request) -> Result<(), Refusal> {
        path.check_request(request, &plan.routes[path.route])?;
        path.check_labels()?;
        self.check_legs(path)
    }

    fn project_path(
        &self,
        plan: &Plan,
        path: &Path,
        request: &Request,
        options: &ReserveOptions,
        now_ms: u64,
    ) -> Result<Vec<ProjectedLineage>, Refusal> {
        let mut lineages = Vec::with_capacity(path.legs.len());
        for leg in &path.legs {
            let key = Arc::new(path.lineage_names(&plan.limits[leg.limit]).to_key());
            if let Some((lineage, held_before)) = self.project(&key, leg.unit, now_ms)? {
                lineages.push((leg, lineage, held_before));
            }
        }
        let rates = lineages.iter().filter(|(leg, ..)| leg.is_rate).map(|(_, lineage, _)| lineage);
        let rate_tokens = cut_rate_tokens(request, options, rates);
        let amounts = request.amounts_least();
        let projected = lineages.into_iter().map(|(leg, lineage, held_before)| ProjectedLineage {
            lineage,
            amount: leg.select_amount(&amounts, rate_tokens),
            held_before,
            is_rate_leg: leg.is_rate && rate_tokens.is_some(),
        });
        Ok(projected.collect())
    }

    pub(super) fn judge_projected(
        &self,
        path: &Path,
        projected: &[ProjectedLineage],
        now_ms: u64,
    ) -> Result<Tier, Refusal> {
        let requests = projected.iter().map(ProjectedLineage::to_request);
        judge(requests, self.find_freeze_for_path(path), now_ms, &self.header, &self.calendars)
    }

    /// The limits that apply to a request at max(book time, `at_ms`), and the decision that it would get. Changes nothing.
    /// `rate_tokens` is as in [`ReserveOptions::rate_tokens`].
    ///
    /// # Errors
    /// There is no plan, no route takes the request, or it names a label that a caller cannot set. Also if the request needs a
    /// later rules version, or has other names and no model.
    pub fn explain(
        &self,
        request: &Request,
        rate_tokens: Option<u64>,
        at_ms: u64,
    ) -> Result<Explanation, Refusal> {
        let in_force = self.header.rules_version;
        let options = ReserveOptions { rate_tokens, ..ReserveOptions::default() };
        if let Some(need) = request.need_beyond(&options, in_force) {
            return Err(Refusal::NeedsRules { need, in_force });
        }
        let now_ms = at_ms.max(self.header.clock_ms);
        let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
        let path = Path::from_request(&self.generations, request)?;
        let mut projected = self.project_path(plan, &path, request, &options, now_ms)?;
        let decision = self.check_before_balances(plan, &path, request).and_then(|()| {
            let tier = self.judge_projected(&path, &projected, now_ms)?;
            let mut requested = projected.iter().filter(|balance| balance.amount.is_some());
            requested.try_for_each(|balance| self.check_new_values(&balance.lineage.key)).map(|()| tier)
        });
        projected.sort_by(|a, b| a.lineage.key.refusal_order().cmp(&b.lineage.key.refusal_order()));
        let skipped = plan.limits.iter().filter_map(|limit| {
            Some((limit.id.clone(), self.explain_why_skipped(plan, limit, request, &path)?))
        });
        Ok(Explanation {
            route: path.subject.route.clone(),
            lane: path.lane,
            labels: path.labels.clone(),
            limits: projected
                .iter()
                .filter_map(|balance| self.explain_limit(plan, balance, &request.other_names, now_ms))
                .collect(),
            skipped: skipped.collect(),
            decision,
        })
    }

    /// One balance at max(book time, `at_ms`), and whether it has `amount`. `None`: the active plan lacks its limit.
    pub fn explain_balance(
        &self,
        key: &Arc<LineageId>,
        amount: Option<u64>,
        at_ms: u64,
    ) -> Option<ExplainedLimit> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let plan = &self.plan()?.plan;
        let (lineage, held_before) = self.project(key, plan.limit(&key.limit)?.unit, now_ms).ok()??;
        let balance = ProjectedLineage { lineage, amount, held_before, is_rate_leg: false };
        self.explain_limit(plan, &balance, OtherNames::none(), now_ms)
    }

    /// For a bucket: its refill, and the ms that this takes.
    pub fn find_refill(&self, key: &Arc<LineageId>, at_ms: u64) -> Option<(u64, u64)> {
        let unit = self.plan()?.plan.limit(&key.limit)?.unit;
        let (lineage, _) = self.project(key, unit, at_ms.max(self.header.clock_ms)).ok()??;
        lineage.bucket().map(|bucket| (bucket.amount, bucket.per_ms))
    }

    fn explain_limit(
        &self,
        plan: &Plan,
        balance: &ProjectedLineage,
        other_names: &OtherNames,
        now_ms: u64,
    ) -> Option<ExplainedLimit> {
        let key = &balance.lineage.key;
        let command_record = key.tenant.as_ref().and_then(|tenant| self.tenant(tenant)?.record.as_deref());
        let amount = self.generations.amounts.find_for_lineage(key).active_at(u64::MAX);
        let decision_of_limit =
            judge([balance.to_request()].into_iter(), None, now_ms, &self.header, &self.calendars);
        let mut line = self.build_quota(&balance.lineage, balance.held_before, now_ms);
        self.add_freezes_of_other_names(&mut line, key, other_names.iter().map(|name| name.as_str()));
        Some(ExplainedLimit {
            lineage: LineageId::clone(key),
            line,
            asked: balance.amount,
            source: resolve_amount_source(plan, plan.limit(&key.limit)?, key, command_record, amount),
            refuses: decision_of_limit.err().and_then(|refusal| Some(refusal.rejection()?.reason)),
        })
    }

    /// Why a limit does not apply to a request; `None`: it applies.
    fn explain_why_skipped(
        &self,
        plan: &Plan,
        limit: &Limit,
        request: &Request,
        path: &Path,
    ) -> Option<String> {
        if limit.is_upstream_limit() {
            return Some("it counts attempts at an upstream".to_owned());
        }
        if !limit.matches.matches(request) {
            return Some("it matches another route, model or region".to_owned());
        }
        let tier = self.generations.tier_to_match(plan, &request.tenant);
        if let Some(part) = limit.audience.find_mismatch(&request.tenant, tier, &path.labels, |_| true) {
            return Some(format!("it matches another {part}"));
        }
        if limit.scope.level == Level::User && request.user.is_none() {
            return Some("the request has no user".to_owned());
        }
        let missing = limit.labels.iter().find(|name| path.labels.get(name).is_none())?;
        Some(format!("the request has no label {missing}"))
    }
}
