//! Counts refused requests, and reports the sums to the ledger. So operators see who was refused by what.
//!
//! A request only adds to a sum in memory. A background task sends the sums. Answered requests need no sums: the usage
//! record has them.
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
use holdfast_proto::usage::{FULL_CEILING, NO_PRICE, OUTAGE};
use holdfast_proto::v1::{NamedRefusals, ReportTrafficRequest};
use parking_lot::{Mutex, MutexGuard};

use crate::admission::engine::limits::{TRAFFIC_PARTS, TRAFFIC_ROWS_MAX};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;

pub use outages::OutageResult;
use outages::Outages;
pub use reports::report;

/// What this gateway has counted and not reported yet.
#[derive(Debug)]
pub struct Traffic {
    /// The hash of a tenant selects its part. If another thread has locked that part, the next free part counts the request.
    parts: [Mutex<Rows>; TRAFFIC_PARTS],
    hasher: RandomState,
    /// Rows that name a user or a key.
    caller_rows: Ceiling,
    /// Rows that name a model or a limit.
    model_or_limit_rows: Ceiling,
    /// Rows that name only a tenant. A tenant has only a few of them.
    tenant_only_rows: Ceiling,
    outages: Outages,
}

/// The requests of each row. The few rows without a tenant need no permit.
type Rows = HashMap<Row, (u64, Option<Permit>)>;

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
            RowKind::Refused(Some(_), reason) => RowKind::Refused(None, reason),
            RowKind::Unpriced(Some(_)) => RowKind::Unpriced(None),
            _ => return Row { tenant: None, ..self },
        };
        Row { kind, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum RowKind {
    /// Refused requests. `None`: a freeze, or there was no room for the limit.
    Refused(Option<LimitId>, Reason),
    /// Requests for a model without a price. `None`: the request names none, or there was no room for it.
    Unpriced(Option<ModelName>),
    /// Requests that this ceiling has refused. [`OUTAGE`] takes the place of a ceiling too.
    AtCeiling(LimitId),
}

#[cfg(test)]
impl Default for Traffic {
    fn default() -> Self {
        Traffic::new(&Ceilings::new(holdfast_ceiling::limits::SHARE_PERCENT))
    }
}

impl Traffic {
    pub fn new(ceilings: &Ceilings) -> Traffic {
        Traffic {
            parts: Default::default(),
            hasher: RandomState::new(),
            caller_rows: ceilings.add("traffic_callers", TRAFFIC_ROWS_MAX),
            model_or_limit_rows: ceilings.add("traffic_rows", TRAFFIC_ROWS_MAX),
            tenant_only_rows: ceilings.add("traffic_tenants", TRAFFIC_ROWS_MAX),
            outages: Outages::default(),
        }
    }

    /// Counts a request that a limit or a freeze has refused.
    pub fn count_refusal(&self, request: &Request, rejection: &Rejection) {
        let limit = (rejection.reason != Reason::Frozen).then(|| rejection.limit.clone());
        self.add_refusal(request, RowKind::Refused(limit, rejection.reason));
    }

    /// Counts a request that was refused because its model has no price.
    pub fn count_unpriced(&self, request: &Request) {
        self.add_refusal(request, RowKind::Unpriced(request.model.clone()));
    }

    /// Counts a request that a full ceiling has refused.
    pub(crate) fn count_at_ceiling(&self, request: &Request, ceiling: &str) {
        if let Ok(ceiling) = LimitId::of_rejection(ceiling) {
            self.add_refusal(request, RowKind::AtCeiling(ceiling));
        }
    }

    /// Counts a request about which the ledger did not decide.
    pub(crate) fn count_in_outage(&self, request: &Request, result: OutageResult, breaker: &LedgerBreaker) {
        self.outages.count(result, breaker);
        if let OutageResult::Refused = result {
            self.count_at_ceiling(request, OUTAGE);
        }
    }

    pub(crate) fn count_unchecked(&self, result: OutageResult, breaker: &LedgerBreaker) {
        self.outages.count(result, breaker);
    }

    fn add_refusal(&self, request: &Request, kind: RowKind) {
        let mut row = Row::new(&request.tenant, kind);
        row.user = request.user.clone();
        row.key = request.labels.of_credential.get(KEY).map(str::to_owned);
        let has_caller = row.user.is_some() || row.key.is_some();
        let shows_model = has_caller && matches!(row.kind, RowKind::Refused(..));
        row.model = if shows_model { request.model.clone() } else { None };
        self.add(&request.tenant, row);
    }

    fn add(&self, tenant: &TenantId, mut row: Row) {
        let mut rows = self.lock_free_part(tenant);
        let permit = loop {
            if let Some((known, _)) = rows.get_mut(&row) {
                *known += 1;
                return;
            }
            let room = match &row {
                Row { tenant: None, .. } => break None,
                Row { user: Some(_), .. } | Row { key: Some(_), .. } => {
                    self.caller_rows.take(Some(tenant), 1)
                }
                Row { kind: RowKind::Refused(None, _) | RowKind::Unpriced(None), .. } => {
                    self.tenant_only_rows.take(None, 1)
                }
                _ => self.model_or_limit_rows.take(Some(tenant), 1),
            };
            match room {
                Ok(permit) => break Some(permit),
                Err(_) => row = row.generalize(),
            }
        };
        rows.insert(row, (1, permit));
    }

    /// The part of a tenant, or the next one that nobody uses now.
    fn lock_free_part(&self, tenant: &TenantId) -> MutexGuard<'_, Rows> {
        let own = self.hasher.hash_one(tenant) as usize % TRAFFIC_PARTS;
        let (before, after) = self.parts.split_at(own);
        let free = after.iter().chain(before).find_map(Mutex::try_lock);
        free.unwrap_or_else(|| self.parts[own].lock())
    }

    /// Takes out rows for a report, at most `most` of them.
    fn take(&self, most: usize) -> ReportTrafficRequest {
        let rows = self.take_rows(most);
        let mut report = ReportTrafficRequest::default();
        for (Row { tenant, user, key, model: refused_model, kind }, requests) in rows {
            let (model, limit, reason) = match kind {
                RowKind::Refused(limit, reason) => {
                    (to_text(refused_model), to_text(limit), reason.as_str().to_owned())
                }
                RowKind::Unpriced(unpriced_model) => {
                    (to_text(unpriced_model), String::new(), NO_PRICE.to_owned())
                }
                RowKind::AtCeiling(ceiling) => (String::new(), ceiling.to_string(), FULL_CEILING.to_owned()),
            };
            let (tenant, user, key) = (to_text(tenant), to_text(user), to_text(key));
            report.named.push(NamedRefusals { tenant, user, key, model, limit, reason, requests });
        }
        report
    }

    /// Removes up to `most` different rows from the parts, and adds up the sums of equal rows.
    fn take_rows(&self, most: usize) -> HashMap<Row, u64> {
        let mut taken = HashMap::<Row, u64>::new();
        for part in &self.parts {
            let mut rows = part.lock();
            // Equal rows of two parts become one, which leaves room for others.
            while taken.len() < most && !rows.is_empty() {
                let free = most - taken.len();
                for (row, (sum, _)) in rows.extract_if(|_, _| true).take(free) {
                    *taken.entry(row).or_default() += sum;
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
    use holdfast_proto::ledger::{Amounts, Unit};
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn tenant(name: &str) -> TenantId {
        name.parse().unwrap()
    }

    pub(super) fn request(name: &str) -> Request {
        Request {
            tenant: tenant(name),
            user: None,
            route: "r".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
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
            may_degrade: false,
        }
    }

    fn refuse_model(traffic: &Traffic, name: &str, model: &str) {
        traffic.count_unpriced(&Request { model: model.parse().ok(), ..request(name) });
    }

    #[test]
    fn equal_requests_have_one_row() {
        let traffic = Traffic::default();
        for reason in [Reason::NeverFits, Reason::NeverFits, Reason::Frozen, Reason::NeverFits] {
            traffic.count_refusal(&request("acme"), &rejection(reason));
        }
        let mut refused = traffic.take(10).named;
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
            refuse_model(&traffic, "acme", "large");
            drop(busy);
        }
        assert_eq!(traffic.take(10).named.iter().map(|row| row.requests).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn a_tenant_with_many_models_leaves_rows_for_others() {
        let traffic = Traffic::default();
        for model in 0..10_000 {
            refuse_model(&traffic, "loud", &format!("m{model}"));
        }
        // Some of them are in the part of the loud tenant.
        for quiet in 0..100 {
            refuse_model(&traffic, &format!("t{quiet}"), "large");
        }
        assert_eq!(traffic.take(usize::MAX).named.iter().filter(|row| row.model == "large").count(), 100);
    }

    #[test]
    fn a_tenant_with_many_users_loses_only_their_names_and_only_its_own() {
        let traffic = Traffic::new(&Ceilings::new(10));
        let refuse = |name: &str, user: u32| {
            let request = Request { user: format!("u{user}").parse().ok(), ..request(name) };
            traffic.count_refusal(&request, &rejection(Reason::Spent));
        };
        for user in 0..10_000 {
            refuse("loud", user);
        }
        refuse("quiet", 7);
        let named = traffic.take(usize::MAX).named;
        assert!(named.len() <= TRAFFIC_ROWS_MAX as usize);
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
            for _ in 0..40_000 {
                let who = format!("t{}", random.random_range(0..10_000_u32));
                if random.random_range(0..4_u32) == 0 {
                    traffic.count_refusal(&request(&who), &rejection(Reason::Spent));
                } else {
                    refuse_model(&traffic, &who, &format!("m{}", random.random_range(0..5_000_u32)));
                }
            }
            let rows: usize = traffic.parts.iter().map(|part| part.lock().len()).sum();
            assert!(rows <= 2 * TRAFFIC_ROWS_MAX as usize + 6 * TRAFFIC_PARTS, "seed {seed}: {rows}");
            let reports =
                std::iter::repeat_with(|| traffic.take(1_000).named).take_while(|rows| !rows.is_empty());
            let rows = reports.inspect(|rows| assert!(rows.len() <= 1_000)).flatten();
            assert_eq!(rows.map(|row| row.requests).sum::<u64>(), 40_000, "seed {seed}");
        }
    }
}
