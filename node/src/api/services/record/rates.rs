//! Lists the shared rates, the quotas of providers and the lines, each with the tenants and users that use it. Waiting
//! requests come from the leader's lines, running ones from the book, and ended ones from the usage record.
//!
//! A caller counts only the requests that it may see. Of a balance that it may not see, it learns only while it waits there.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::Book;
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::{CLASSES, OtherNames, Plan, TokenWeights};
use holdfast_ledger::unit::Unit;
use holdfast_proto::usage::{FieldSet, Selector, is, read_row};
use holdfast_proto::{Failure, FieldError, v1};
use tonic::Request;

use super::reading::Selection;
use crate::api::access::{self, Caller, Permissions};
use crate::api::{Context, deadline, fields};
use crate::limits::TOP_SLOTS_PER_LOOK;
use crate::limits::line::{RATE_PARTS_MAX, RATE_ROWS_MAX, RATE_WINDOW_MS, RATES_LISTED_MAX};
use crate::usage::{Reader, RowsError, Scan};

/// The figures of one balance, by tenant and user. Requests without a user have an empty name.
type Parts = BTreeMap<(String, String), v1::RateUse>;

/// A list while its figures are collected.
struct RateList {
    caller: Option<Arc<Caller>>,
    only_tenant: Option<TenantId>,
    only_user: Option<UserId>,
    at_ms: u64,
}

impl Context {
    pub(in crate::api) async fn list_rates(
        self: &Arc<Self>,
        request: Request<v1::SearchRatesRequest>,
    ) -> Result<v1::SearchRatesResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.bounds.deadline)?;
        let only_tenant: Option<TenantId> =
            fields::parse_optional_name("tenant", request.get_ref().tenant.as_deref())?;
        let only_user: Option<UserId> =
            fields::parse_optional_name("user", request.get_ref().user.as_deref())?;
        if only_user.is_some() && only_tenant.is_none() {
            return Err(FieldError::new("user", "needs a tenant").into());
        }
        let mut filters = Vec::from_iter(only_tenant.iter().map(|tenant| is("tenant", [tenant.as_str()])));
        filters.extend(only_user.iter().map(|user| is("user", [user.as_str()])));
        let selection = Selection::new(self, Some(&v1::UsageSelection { filters, ..Default::default() }))?;
        let Selection { selector, tenant, .. } = selection;
        self.wait_for_read_point(false, at).await?;
        let caller = access::caller();
        self.read_record(tenant.as_ref(), move |cx, reader| {
            let list = RateList { caller, only_tenant, only_user, at_ms: cx.now_ms() };
            Ok(list.collect(cx, reader, &selector)?)
        })
        .await
    }
}

impl RateList {
    fn collect(
        &self,
        cx: &Context,
        reader: &mut Reader<'_>,
        selector: &Selector,
    ) -> Result<v1::SearchRatesResponse, RowsError> {
        let mut balances = self.count_waiting(cx);
        let plan = self.read(cx, |permissions, book| {
            for key in book.list_shared_rates(RATES_LISTED_MAX) {
                if sees_balance(permissions, &key) {
                    balances.entry(Arc::new(key)).or_default();
                }
            }
            Some(Arc::clone(&book.plan()?.plan))
        });
        let mut answer =
            v1::SearchRatesResponse { at_ms: self.at_ms, window_ms: RATE_WINDOW_MS, rates: Vec::new() };
        let Some(plan) = plan.filter(|_| !balances.is_empty()) else { return Ok(answer) };

        // Keeps the longest lines, and then the fullest balances.
        let mut rates = Vec::from_iter(
            balances.keys().filter_map(|key| Some((Arc::clone(key), self.describe(cx, key)?))),
        );
        rates.sort_by_cached_key(|(key, rate)| {
            Reverse((
                add_up(balances[key].values()).waiting,
                rate.quota.as_ref().map(|quota| quota.ratio_ppm),
            ))
        });
        for (key, _) in rates.drain(rates.len().min(RATES_LISTED_MAX)..) {
            balances.remove(&key);
        }

        self.count_running(cx, &mut balances);
        answer.window_ms = self.visit_recent_requests(reader, selector, |row| {
            for (key, parts) in balances.iter_mut().filter(|(key, _)| has_used(row, key, &plan)) {
                let part = parts.entry((row.tenant.clone(), row.user.clone())).or_default();
                part.ended += 1;
                let weights = plan.limit(&key.limit).map(|limit| limit.counts).unwrap_or_default();
                part.tokens = part.tokens.saturating_add(weigh_tokens(row, weights));
            }
        })?;
        for (key, rate) in rates {
            let parts = balances.remove(&key).unwrap_or_default();
            if self.only_tenant.is_none() || !parts.is_empty() {
                let counts_tokens = plan.limit(&key.limit).is_some_and(|limit| limit.unit == Unit::Tokens);
                answer.rates.push(v1::Rate {
                    total: Some(add_up(parts.values())),
                    tenants: list_tenants(&parts, counts_tokens),
                    users: list_users(parts, counts_tokens),
                    ..rate
                });
            }
        }
        Ok(answer)
    }

    fn read<T>(&self, cx: &Context, read: impl FnOnce(Permissions<'_>, &Book) -> T) -> T {
        cx.replica().read(|book| read(Permissions::new(self.caller.as_deref(), book), book))
    }

    fn counts(&self, permissions: Permissions<'_>, tenant: &TenantId, user: Option<&UserId>) -> bool {
        self.only_tenant.as_ref().is_none_or(|only| only == tenant)
            && self.only_user.as_ref().is_none_or(|only| Some(only) == user)
            && permissions.sees(tenant, user)
    }

    fn describe(&self, cx: &Context, key: &Arc<LineageId>) -> Option<v1::Rate> {
        self.read(cx, |permissions, book| {
            let mut quota = v1::QuotaLine::from(&book.explain_balance(key, None, self.at_ms)?.line);
            quota.apply_wording(book.wording());
            let is_visible = sees_balance(permissions, key);
            let (refill, refill_ms) = book.find_refill(key, self.at_ms).filter(|_| is_visible).unzip();
            let limit = book.plan()?.plan.limit(&key.limit)?;
            Some(v1::Rate {
                refill,
                refill_ms,
                upstreams: if is_visible { limit.upstreams().to_vec() } else { Vec::new() },
                subject: Some(key.as_ref().into()),
                quota: is_visible.then_some(quota),
                is_quota: limit.is_upstream_limit(),
                wait_max_ms: limit.wait_max_ms().unwrap_or(0),
                ..Default::default()
            })
        })
    }

    fn count_waiting(&self, cx: &Context) -> BTreeMap<Arc<LineageId>, Parts> {
        let waiting = cx.node.list_waiting();
        let mut requests = Vec::from_iter(waiting.values().flatten());
        self.read(cx, |permissions, _| {
            requests.retain(|request| self.counts(permissions, &request.tenant, request.user.as_ref()));
        });
        let mut balances: BTreeMap<_, Parts> = BTreeMap::new();
        for request in requests {
            let parts = balances.entry(Arc::clone(&request.balance)).or_default();
            let part = find_part(parts, &request.tenant, request.user.as_ref());
            part.waiting += 1;
            part.longest_wait_ms = part.longest_wait_ms.max(self.at_ms.saturating_sub(request.since_ms));
        }
        balances
    }

    fn count_running(&self, cx: &Context, balances: &mut BTreeMap<Arc<LineageId>, Parts>) {
        let mut next = Some(0);
        while let Some(from) = next {
            next = self.read(cx, |permissions, book| {
                book.visit_holds(from, TOP_SLOTS_PER_LOOK, |key, subject| {
                    if let Some(parts) = balances.get_mut(key)
                        && self.counts(permissions, &subject.tenant, subject.user.as_ref())
                    {
                        find_part(parts, &subject.tenant, subject.user.as_ref()).running += 1;
                    }
                })
            });
        }
    }

    /// Returns the time that the rows cover, ms.
    fn visit_recent_requests(
        &self,
        reader: &mut Reader<'_>,
        selector: &Selector,
        mut visit: impl FnMut(&v1::UsageRow),
    ) -> Result<u64, RowsError> {
        let numbers = reader.kept_between(self.at_ms.saturating_sub(RATE_WINDOW_MS), 0)?;
        let start = numbers.start.max(numbers.end.saturating_sub(RATE_ROWS_MAX));
        let mut scan = Scan::of_all(start..numbers.end).with_order(true);
        let mut oldest_ms = self.at_ms;
        loop {
            let step = reader.step(&mut scan, FieldSet::ALL, |number, bytes| {
                let row = read_row(bytes, number, true)?;
                oldest_ms = row.at_ms;
                if row.is_request() && selector.admits(&row) {
                    visit(&row);
                }
                Ok(true)
            });
            match step {
                Ok(true) => {}
                Ok(false) if start == numbers.start => return Ok(RATE_WINDOW_MS),
                // A new leader may still be copying rows, and no other member has the lines.
                Ok(false) | Err(RowsError::Lacks(_)) => return Ok(self.at_ms.saturating_sub(oldest_ms)),
                Err(error) => return Err(error),
            }
        }
    }
}

fn sees_balance(permissions: Permissions<'_>, key: &LineageId) -> bool {
    match &key.tenant {
        Some(tenant) => permissions.sees(tenant, key.user.as_ref()),
        None => permissions.leads_group(&key.labels()),
    }
}

/// Whether the request of a row has counted on a balance. An attempt has no row, so for a quota the row's upstream decides.
fn has_used(row: &v1::UsageRow, key: &LineageId, plan: &Plan) -> bool {
    let (upstream, answered_model) =
        row.details.as_ref().map_or(("", ""), |details| (details.upstream.as_str(), details.model.as_str()));
    let models = [row.model.as_str(), answered_model];
    let [route, model, region] = key.built_in();
    let has_label = |(name, value)| row.labels.iter().any(|label| label.name == name && label.value == value);
    let has_names = key.tenant.as_ref().is_none_or(|tenant| tenant.as_str() == row.tenant)
        && key.user.as_ref().is_none_or(|user| user.as_str() == row.user)
        && route.is_none_or(|route| route == row.route)
        && model.is_none_or(|model| models.contains(&model))
        && region.is_none_or(|region| region == row.region)
        && key.each_label().all(has_label);
    let has_leg =
        || row.receipt.iter().flat_map(|receipt| &receipt.legs).any(|leg| leg.limit == key.limit.as_str());
    let is_quota_of = |model| {
        plan.upstream_limits(upstream, Some(model), OtherNames::none()).any(|limit| limit.id == key.limit)
    };
    has_names && (has_leg() || (!upstream.is_empty() && models.into_iter().any(is_quota_of)))
}

/// Tokens of no class count once. So do all tokens of a program that reserves by itself.
fn weigh_tokens(row: &v1::UsageRow, weights: TokenWeights) -> u64 {
    let mut plain = find_tokens(row.used.as_ref());
    if !row
        .receipt
        .as_ref()
        .and_then(|receipt| receipt.extras.as_ref())
        .is_some_and(|extras| extras.by_gateway)
    {
        return plain;
    }
    // A row lacks `max_tokens`. The unused part of its hold is about the unused part of that maximum.
    let held = find_tokens(row.receipt.as_ref().and_then(|receipt| receipt.reserved.as_ref()));
    let mut weighed: u64 = if weights.counts_max_tokens { held.saturating_sub(plain) } else { 0 };
    for item in row.details.iter().flat_map(|details| &details.tokens) {
        let Some(class) = CLASSES.iter().position(|class| *class == item.name) else { continue };
        plain = plain.saturating_sub(item.quantity);
        weighed = weighed.saturating_add(item.quantity.saturating_mul(weights.by_class[class]));
    }
    weighed.saturating_add(plain)
}

fn find_tokens(amounts: Option<&v1::Amounts>) -> u64 {
    let mut all = amounts.iter().flat_map(|amounts| &amounts.amounts);
    all.find(|one| one.unit() == v1::Unit::Tokens).map_or(0, |one| one.amount)
}

fn find_part<'a>(parts: &'a mut Parts, tenant: &TenantId, user: Option<&UserId>) -> &'a mut v1::RateUse {
    parts.entry((tenant.to_string(), user.map(UserId::to_string).unwrap_or_default())).or_default()
}

fn add_part(total: &mut v1::RateUse, part: &v1::RateUse) {
    total.waiting += part.waiting;
    total.longest_wait_ms = total.longest_wait_ms.max(part.longest_wait_ms);
    total.running += part.running;
    total.ended += part.ended;
    total.tokens = total.tokens.saturating_add(part.tokens);
}

fn add_up<'a>(parts: impl Iterator<Item = &'a v1::RateUse>) -> v1::RateUse {
    let mut total = v1::RateUse::default();
    parts.for_each(|part| add_part(&mut total, part));
    total
}

fn measure_part(part: &v1::RateUse, counts_tokens: bool) -> (Option<u64>, u64) {
    (counts_tokens.then_some(part.tokens), part.waiting + part.running + part.ended)
}

fn list_tenants(parts: &Parts, counts_tokens: bool) -> Vec<v1::RateUse> {
    let mut by_tenant: BTreeMap<&String, v1::RateUse> = BTreeMap::new();
    for ((tenant, _), part) in parts {
        add_part(by_tenant.entry(tenant).or_default(), part);
    }
    let named = by_tenant.into_iter().map(|(tenant, part)| v1::RateUse { tenant: tenant.clone(), ..part });
    let mut tenants = keep_foremost(named.collect(), counts_tokens);
    tenants.sort_by_key(|part| Reverse(measure_part(part, counts_tokens)));
    tenants
}

fn list_users(parts: Parts, counts_tokens: bool) -> Vec<v1::RateUse> {
    let named = parts.into_iter().map(|((tenant, user), part)| v1::RateUse { tenant, user, ..part });
    keep_foremost(named.filter(|part| !part.user.is_empty()).collect(), counts_tokens)
}

/// Those with the most waiting requests, and then those that use most.
fn keep_foremost(mut parts: Vec<v1::RateUse>, counts_tokens: bool) -> Vec<v1::RateUse> {
    parts.sort_by_key(|part| Reverse((part.waiting, measure_part(part, counts_tokens))));
    parts.truncate(RATE_PARTS_MAX);
    parts
}
