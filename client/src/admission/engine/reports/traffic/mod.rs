//! Counts refused requests, and reports the sums to the ledger. So operators see who was refused by what.
//!
//! A request only adds to a sum in memory. A background task sends the sums. What is counted depends on whether the
//! cluster has a usage record:
//!
//! | requests | with a usage record | without one |
//! | --- | --- | --- |
//! | answered | not counted: the record has them | by tenant and model |
//! | refused by a limit or a freeze | by tenant, limit and reason; also by user, key and their model | by tenant, limit and reason |
//! | for a model without a price | by tenant, user, key and model | not counted |
//! | refused at a ceiling, or in an outage | by tenant, user, key and ceiling | not counted |
//!
//! Each sum is a *row*. Three ceilings bound the number of rows, one for each level of detail: rows with a caller, rows
//! with a model or a limit, and rows with only a tenant. If a ceiling has no room, the request counts in a row with
//! less detail.

mod outages;
mod reports;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use holdfast_ceiling::{Ceiling, Ceilings, Permit};
use holdfast_proto::ledger::answer::{Reason, Rejection};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName, TenantId, UserId};
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::ledger::plan::TokenClasses;
use holdfast_proto::ledger::{Amounts, SentLabels, Unit};
use holdfast_proto::usage::{FULL_CEILING, NO_PRICE, OUTAGE};
use holdfast_proto::v1::{AnsweredTraffic, NamedRefusals, RefusedTraffic, ReportTrafficRequest};
use parking_lot::{Mutex, MutexGuard};

use crate::admission::engine::limits::{TRAFFIC_PARTS, TRAFFIC_ROWS_MAX};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::policy::LatestPolicy;

pub use outages::OutageResult;
use outages::Outages;
pub use reports::report;

/// What this gateway has counted and not reported yet.
#[derive(Debug)]
pub struct Traffic {
    /// The hash of a tenant selects its part. If another thread has locked that part, the next free part counts the request.
    parts: [Mutex<Rows>; TRAFFIC_PARTS],
    hasher: RandomState,
    policy: LatestPolicy,
    /// Rows that name a user or a key.
    caller_rows: Ceiling,
    /// Rows that name a model or a limit.
    model_or_limit_rows: Ceiling,
    /// Rows that name only a tenant. A tenant has only a few of them.
    tenant_only_rows: Ceiling,
    outages: Outages,
}

/// The few rows without a tenant need no permit.
type Rows = HashMap<Row, (Sum, Option<Permit>)>;

/// What requests are counted by.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Row {
    /// `None`: all tenants for which there was no room.
    tenant: Option<TenantId>,
    user: Option<UserId>,
    /// The name of the caller's credential.
    key: Option<String>,
    /// The model for which a limit has refused this user or key.
    model: Option<ModelName>,
    kind: RowKind,
}

impl Row {
    fn new(tenant: &TenantId, kind: RowKind) -> Row {
        Row { tenant: Some(tenant.clone()), user: None, key: None, model: None, kind }
    }

    /// A more general row, for requests whose own row cannot be added because there are too many rows. Each call
    /// removes one detail: first the caller, then the model or the limit, then the tenant.
    fn generalize(self) -> Row {
        if self.user.is_some() || self.key.is_some() {
            return Row { user: None, key: None, model: None, ..self };
        }
        let kind = match self.kind {
            RowKind::Answered(Some(_)) => RowKind::Answered(None),
            RowKind::Refused(Some(_), reason) => RowKind::Refused(None, reason),
            RowKind::Unpriced(Some(_)) => RowKind::Unpriced(None),
            _ => return Row { tenant: None, ..self },
        };
        Row { kind, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum RowKind {
    /// Answered requests, by the model that answered. `None`: the request names none, or there was no room for it.
    Answered(Option<ModelName>),
    /// Refused requests. `None`: a freeze, or there was no room for the limit.
    Refused(Option<LimitId>, Reason),
    /// Requests for a model without a price. `None`: the request names none, or there was no room for it.
    Unpriced(Option<ModelName>),
    /// Requests that this ceiling has refused. [`OUTAGE`] takes the place of a ceiling too.
    AtCeiling(LimitId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    requests: u64,
    tokens: u64,
    output_tokens: u64,
    micros: u64,
}

impl Sum {
    fn add(&mut self, other: Sum) {
        self.requests = self.requests.saturating_add(other.requests);
        self.tokens = self.tokens.saturating_add(other.tokens);
        self.output_tokens = self.output_tokens.saturating_add(other.output_tokens);
        self.micros = self.micros.saturating_add(other.micros);
    }
}

#[cfg(test)]
impl Default for Traffic {
    fn default() -> Self {
        Traffic::new(
            &Ceilings::new(holdfast_ceiling::limits::SHARE_PERCENT),
            tokio::sync::watch::channel(None).1,
        )
    }
}

impl Traffic {
    pub fn new(ceilings: &Ceilings, policy: LatestPolicy) -> Traffic {
        Traffic {
            parts: Default::default(),
            hasher: RandomState::new(),
            policy,
            caller_rows: ceilings.add("traffic_callers", TRAFFIC_ROWS_MAX),
            model_or_limit_rows: ceilings.add("traffic_rows", TRAFFIC_ROWS_MAX),
            tenant_only_rows: ceilings.add("traffic_tenants", TRAFFIC_ROWS_MAX),
            outages: Outages::default(),
        }
    }

    /// Whether the cluster has a usage record. The table at the top of this file shows what depends on it.
    fn has_record(&self) -> bool {
        self.policy.borrow().as_ref().is_some_and(|policy| policy.has_record())
    }

    /// Counts a request that was answered. `model`: the one that answered.
    pub fn count_answer(&self, tenant: &TenantId, model: Option<&str>, tokens: TokenClasses, micros: u64) {
        if self.has_record() {
            return;
        }
        // The ledger takes only valid names. A plan may have replaced the model by any text.
        let model = model.and_then(|model| model.parse().ok());
        let output_tokens = tokens.completion();
        let sum = Sum { requests: 1, tokens: tokens.total(), output_tokens, micros };
        self.add(tenant, Row::new(tenant, RowKind::Answered(model)), sum);
    }

    /// Counts the usage that Envoy states for a request. Some requests only check the quota and use nothing.
    pub fn count_envoy_usage(&self, request: &Request, used: Amounts) {
        self.count_reported_usage(&request.tenant, request.model.as_ref(), used);
    }

    /// Counts a request whose usage was reported from outside the gateway.
    pub fn count_reported_usage(&self, tenant: &TenantId, model: Option<&ModelName>, used: Amounts) {
        if self.has_record() || used.iter().all(|(_, amount)| amount == 0) {
            return;
        }
        let amount = |unit| used.get(unit).unwrap_or(0);
        let sum = Sum {
            requests: amount(Unit::Requests),
            tokens: amount(Unit::Tokens),
            output_tokens: 0,
            micros: amount(Unit::Micros),
        };
        self.add(tenant, Row::new(tenant, RowKind::Answered(model.cloned())), sum);
    }

    /// Counts a request that a limit or a freeze has refused.
    pub fn count_refusal(&self, request: &Request, labels: &SentLabels, rejection: &Rejection) {
        let limit = (rejection.reason != Reason::Frozen).then(|| rejection.limit.clone());
        self.add_refusal(request, labels, RowKind::Refused(limit, rejection.reason));
    }

    /// Counts a request that was refused because its model has no price.
    pub fn count_unpriced(&self, request: &Request, labels: &SentLabels) {
        if self.has_record() {
            self.add_refusal(request, labels, RowKind::Unpriced(request.model.clone()));
        }
    }

    /// Counts a request that a full ceiling has refused.
    pub(crate) fn count_at_ceiling(&self, request: &Request, labels: &SentLabels, ceiling: &str) {
        if self.policy.borrow().as_ref().is_some_and(|policy| policy.has_ceiling_refusals())
            && let Ok(ceiling) = LimitId::of_rejection(ceiling)
        {
            self.add_refusal(request, labels, RowKind::AtCeiling(ceiling));
        }
    }

    /// Counts a request about which the ledger did not decide.
    pub(crate) fn count_in_outage(
        &self,
        request: &Request,
        labels: &SentLabels,
        result: OutageResult,
        breaker: &LedgerBreaker,
    ) {
        self.outages.count(result, breaker);
        if let OutageResult::Refused = result {
            self.count_at_ceiling(request, labels, OUTAGE);
        }
    }

    pub(crate) fn count_unchecked(&self, result: OutageResult, breaker: &LedgerBreaker) {
        self.outages.count(result, breaker);
    }

    fn add_refusal(&self, request: &Request, labels: &SentLabels, kind: RowKind) {
        let mut row = Row::new(&request.tenant, kind);
        if self.has_record() {
            row.user = request.user.clone();
            row.key = labels.of_credential.get(KEY).map(str::to_owned);
            let has_caller = row.user.is_some() || row.key.is_some();
            let shows_model = has_caller && matches!(row.kind, RowKind::Refused(..));
            row.model = if shows_model { request.model.clone() } else { None };
        }
        self.add(&request.tenant, row, Sum { requests: 1, ..Sum::default() });
    }

    fn add(&self, tenant: &TenantId, mut row: Row, sum: Sum) {
        let mut rows = self.lock_free_part(tenant);
        let permit = loop {
            if let Some((known, _)) = rows.get_mut(&row) {
                return known.add(sum);
            }
            let room = match &row {
                Row { tenant: None, .. } => break None,
                Row { user: Some(_), .. } | Row { key: Some(_), .. } => {
                    self.caller_rows.take(Some(tenant), 1)
                }
                Row {
                    kind: RowKind::Answered(None) | RowKind::Refused(None, _) | RowKind::Unpriced(None),
                    ..
                } => self.tenant_only_rows.take(None, 1),
                _ => self.model_or_limit_rows.take(Some(tenant), 1),
            };
            match room {
                Ok(permit) => break Some(permit),
                Err(_) => row = row.generalize(),
            }
        };
        rows.insert(row, (sum, permit));
    }

    /// The part of a tenant, or the next one that nobody uses now.
    fn lock_free_part(&self, tenant: &TenantId) -> MutexGuard<'_, Rows> {
        let own = self.hasher.hash_one(tenant) as usize % TRAFFIC_PARTS;
        let (before, after) = self.parts.split_at(own);
        let free = after.iter().chain(before).find_map(Mutex::try_lock);
        free.unwrap_or_else(|| self.parts[own].lock())
    }

    /// Forgets everything that was counted.
    fn clear(&self) {
        for part in &self.parts {
            part.lock().clear();
        }
    }

    /// Takes out rows for a report, at most `most` of them.
    fn take(&self, most: usize) -> ReportTrafficRequest {
        let rows = self.take_rows(most);
        let mut report = ReportTrafficRequest::default();
        let has_record = self.has_record();
        for (Row { tenant, user, key, model: refused_model, kind }, sum) in rows {
            let tenant = to_text(tenant);
            let Sum { requests, tokens, output_tokens, micros } = sum;
            let (model, limit, reason) = match kind {
                RowKind::Answered(answering_model) => {
                    report.answered.push(AnsweredTraffic {
                        tenant,
                        model: to_text(answering_model),
                        requests,
                        tokens,
                        output_tokens,
                        micros,
                    });
                    continue;
                }
                RowKind::Refused(limit, reason) => {
                    (to_text(refused_model), to_text(limit), reason.as_str().to_owned())
                }
                RowKind::Unpriced(unpriced_model) => {
                    (to_text(unpriced_model), String::new(), NO_PRICE.to_owned())
                }
                RowKind::AtCeiling(ceiling) => (String::new(), ceiling.to_string(), FULL_CEILING.to_owned()),
            };
            if has_record {
                let user = to_text(user);
                let key = to_text(key);
                // `named` has the refusals with the names of their callers.
                report.named.push(NamedRefusals { tenant, user, key, model, limit, reason, requests });
            } else {
                report.refused.push(RefusedTraffic { tenant, limit, reason, requests });
            }
        }
        report
    }

    /// Removes up to `most` different rows from the parts, and adds up the sums of equal rows.
    fn take_rows(&self, most: usize) -> HashMap<Row, Sum> {
        let mut taken = HashMap::<Row, Sum>::new();
        for part in &self.parts {
            let mut rows = part.lock();
            // Equal rows of two parts become one, which leaves room for others.
            while taken.len() < most && !rows.is_empty() {
                let free = most - taken.len();
                for (row, (sum, _)) in rows.extract_if(|_, _| true).take(free) {
                    taken.entry(row).or_default().add(sum);
                }
            }
        }
        taken
    }
}

fn to_text(name: Option<impl ToString>) -> String {
    name.map_or_else(String::new, |name| name.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::plan::Level;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn tenant(name: &str) -> TenantId {
        name.parse().unwrap()
    }

    fn request(name: &str) -> Request {
        Request {
            tenant: tenant(name),
            user: None,
            route: "r".parse().unwrap(),
            model: None,
            region: None,
            amounts: Amounts::NONE,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        }
    }

    fn rejection(reason: Reason) -> Rejection {
        Rejection {
            generation: 1,
            limit: "tenant-day".parse().unwrap(),
            level: Level::Tenant,
            unit: Unit::Tokens,
            reason,
            reset_at_ms: None,
            retry_after_ms: None,
        }
    }

    #[test]
    fn equal_requests_have_one_row() {
        let traffic = Traffic::default();
        let tokens = TokenClasses { input: 10, output: 5, reasoning: 3, ..TokenClasses::default() };
        for _ in 0..3 {
            traffic.count_answer(&tenant("acme"), Some("large"), tokens, 7);
            traffic.count_refusal(&request("acme"), &SentLabels::NONE, &rejection(Reason::NeverFits));
        }
        traffic.count_refusal(&request("acme"), &SentLabels::NONE, &rejection(Reason::Frozen));
        let ReportTrafficRequest { answered, mut refused, .. } = traffic.take(10);
        let wanted = AnsweredTraffic {
            tenant: "acme".into(),
            model: "large".into(),
            requests: 3,
            tokens: 54,
            output_tokens: 24,
            micros: 21,
        };
        assert_eq!(answered, [wanted]);
        refused.sort_by(|one, other| one.reason.cmp(&other.reason));
        let rows = refused.iter().map(|row| (row.limit.as_str(), row.reason.as_str(), row.requests));
        assert_eq!(rows.collect::<Vec<_>>(), [("", "frozen", 1), ("tenant-day", "never fits", 3)]);
        assert_eq!(traffic.take(10), ReportTrafficRequest::default());
    }

    #[test]
    fn a_request_does_not_wait_for_other_threads() {
        let traffic = Traffic::default();
        for free in [0, 1] {
            let others = traffic.parts.iter().enumerate().filter(|(at, _)| *at != free);
            let busy: Vec<_> = others.map(|(_, part)| part.lock()).collect();
            traffic.count_answer(&tenant("acme"), Some("large"), TokenClasses::default(), 0);
            drop(busy);
        }
        let answered = traffic.take(10).answered;
        assert_eq!(answered.iter().map(|row| row.requests).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn a_name_that_the_ledger_would_refuse_is_left_out() {
        let traffic = Traffic::default();
        traffic.count_answer(&tenant("acme"), Some(" large\n"), TokenClasses::default(), 0);
        assert_eq!(traffic.take(1).answered[0].model, "");
    }

    #[test]
    fn a_tenant_with_many_models_leaves_rows_for_others() {
        let traffic = Traffic::default();
        for model in 0..10_000 {
            traffic.count_answer(&tenant("loud"), Some(&format!("m{model}")), TokenClasses::default(), 0);
        }
        // Some of them are in the part of the loud tenant.
        for quiet in 0..100 {
            traffic.count_answer(&tenant(&format!("t{quiet}")), Some("large"), TokenClasses::default(), 0);
        }
        assert_eq!(traffic.take(usize::MAX).answered.iter().filter(|row| row.model == "large").count(), 100);
    }

    #[test]
    fn a_tenant_with_many_users_loses_only_their_names_and_only_its_own() {
        let plan = "schema: admissionBudget.v1\nroutes: [{ name: all }]\nlimits: { a: { scope: global, unit: slots, concurrency: 9 } }";
        let policy = Some(crate::admission::engine::policy::Policy::from_plan_text(plan, true).into());
        let traffic = Traffic::new(&Ceilings::new(10), tokio::sync::watch::channel(policy).1);
        let refuse = |name: &str, user: u32| {
            let request = Request { user: format!("u{user}").parse().ok(), ..request(name) };
            traffic.count_refusal(&request, &SentLabels::NONE, &rejection(Reason::Spent));
        };
        for user in 0..10_000 {
            refuse("loud", user);
        }
        refuse("quiet", 7);
        traffic.count_answer(&tenant("quiet"), Some("large"), TokenClasses::default(), 0);
        let ReportTrafficRequest { answered, refused, named, .. } = traffic.take(usize::MAX);
        assert!(answered.is_empty() && refused.is_empty() && named.len() <= TRAFFIC_ROWS_MAX as usize);
        assert!(named.iter().all(|row| row.limit == "tenant-day"));
        assert!(named.iter().any(|row| (row.tenant.as_str(), row.user.as_str()) == ("quiet", "u7")));
        assert_eq!(named.iter().map(|row| row.requests).sum::<u64>(), 10_001);
    }

    /// Whatever arrives, memory is bounded, no report is too long, and no request is lost.
    #[test]
    fn random_requests_are_all_reported() {
        for seed in 0..4 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let traffic = Traffic::default();
            let mut sent = (0, 0);
            for _ in 0..40_000 {
                let who = tenant(&format!("t{}", random.random_range(0..10_000_u32)));
                if random.random_range(0..4_u32) == 0 {
                    traffic.count_refusal(
                        &request(who.as_str()),
                        &SentLabels::NONE,
                        &rejection(Reason::Spent),
                    );
                    sent.1 += 1;
                } else {
                    let model = format!("m{}", random.random_range(0..5_000_u32));
                    traffic.count_answer(&who, Some(&model), TokenClasses::default(), 2);
                    sent.0 += 1;
                }
            }
            let rows: usize = traffic.parts.iter().map(|part| part.lock().len()).sum();
            assert!(rows <= 2 * TRAFFIC_ROWS_MAX as usize + 6 * TRAFFIC_PARTS, "seed {seed}: {rows}");
            let mut told = (0, 0);
            loop {
                let ReportTrafficRequest { answered, refused, .. } = traffic.take(1_000);
                assert!(answered.len() + refused.len() <= 1_000);
                if answered.is_empty() && refused.is_empty() {
                    break;
                }
                assert!(answered.iter().all(|row| row.micros == 2 * row.requests));
                told.0 += answered.iter().map(|row| row.requests).sum::<u64>();
                told.1 += refused.iter().map(|row| row.requests).sum::<u64>();
            }
            assert_eq!(told, sent, "seed {seed}");
        }
    }
}
