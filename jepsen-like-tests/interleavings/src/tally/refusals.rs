//! Predicts admissions with their tier and amounts, and checks refusals.

use holdfast_ledger::answer::{Answer, Reason, Refusal, Rejection, Tier};
use holdfast_ledger::command::{Request, Reserve};
use holdfast_ledger::record::{FreezeScope, Lane};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::{AHEAD_MS, Place, Tally};
use crate::found::Kind;
use crate::plans::{ROUTES, TENANTS, USERS};

/// The expected answer to a reserve with a new id.
pub(super) enum Expected {
    TooOld,
    InFuture,
    Invalid,
    Decided(Lane, Decision),
}

/// The decision of a lane's limits.
pub(super) enum Decision {
    /// Admitted with this tier and these amounts.
    Admitted(Tier, Amounts),
    Frozen,
    /// Refused by these lineages.
    Refused(Vec<(Place, Reason)>),
    /// Only in the shadow lane: the request would be invalid.
    Undecided,
}

/// A frozen subject: tenant, user or all users, and route.
pub(super) type Frozen = (usize, Option<usize>, &'static str);

/// A request's subject, as indexes of the harness's lists.
pub(super) struct Subject {
    pub(super) tenant: usize,
    pub(super) user: Option<usize>,
    pub(super) route: &'static str,
}

impl Subject {
    /// The subject with these names; `None`: the harness does not have them.
    pub(super) fn of(tenant: &str, user: Option<&str>, route: &str) -> Option<Subject> {
        let tenant = TENANTS.iter().position(|name| *name == tenant)?;
        let user = match user {
            Some(user) => Some(USERS.iter().position(|name| *name == user)?),
            None => None,
        };
        let route = ROUTES.iter().copied().find(|name| *name == route)?;
        Some(Subject { tenant, user, route })
    }

    /// The subject of a freeze. The harness never freezes a model or region.
    pub(super) fn of_freeze(scope: &FreezeScope) -> Option<Subject> {
        let FreezeScope { tenant, user, route, model: None, region: None } = scope else { return None };
        Subject::of(tenant.as_str(), user.as_ref().map(|user| user.as_str()), route.as_str())
    }

    pub(super) fn of_reserve(reserve: &Reserve) -> Option<Subject> {
        Subject::of_request(&reserve.request)
    }

    pub(super) fn of_request(request: &Request) -> Option<Subject> {
        let user = request.user.as_ref().map(|user| user.as_str());
        Subject::of(request.tenant.as_str(), user, request.route.as_str())
    }

    /// The key in the list of freezes.
    pub(super) fn key(&self) -> Frozen {
        (self.tenant, self.user, self.route)
    }
}

impl Tally {
    /// The lineages of a lane that apply to a request, each with the requested amount.
    pub(super) fn asks<'a>(
        &'a self,
        subject: &Subject,
        lane: Lane,
        amounts: &'a Amounts,
    ) -> impl Iterator<Item = (Place, Option<u64>)> + 'a {
        let limits = self.plan.as_ref().map_or(&[][..], |plan| &plan.limits);
        self.lineages.of_subject(lane, subject.tenant, subject.user).filter_map(|(place, row)| {
            let limit = limits.iter().find(|limit| limit.id == row.limit)?;
            Some((place, amounts.get(limit.unit)))
        })
    }

    /// The refusal of a new id that is too old or in the future.
    pub(super) fn refusal_of_id(&self, id: ReservationId) -> Option<Refusal> {
        let (floor_ms, latest_ms) = (self.floor_ms, self.clock_ms + AHEAD_MS);
        if id.time_ms() < floor_ms {
            return Some(Refusal::IdTooOld { floor_ms });
        }
        (id.time_ms() > latest_ms).then_some(Refusal::IdInFuture { latest_ms })
    }

    pub(super) fn expect(&self, reserve: &Reserve) -> Expected {
        match self.refusal_of_id(reserve.id) {
            Some(Refusal::IdTooOld { .. }) => return Expected::TooOld,
            Some(_) => return Expected::InFuture,
            None => {}
        }
        let Some(subject) = Subject::of_reserve(reserve) else { return Expected::Invalid };
        let Some(route) = self.plan.as_ref().and_then(|plan| plan.route(subject.route)) else {
            return Expected::Invalid;
        };
        let amounts = reserve.request.amounts_asked();
        let over = |(unit, least): (Unit, u64)| amounts.get(unit).is_none_or(|asked| least > asked);
        if reserve.request.minimum.iter().any(over) {
            return Expected::Invalid;
        }
        let tokens = amounts.get(Unit::Tokens);
        let is_large = route.tokens_max.is_some_and(|most| tokens.is_some_and(|tokens| tokens > most));
        let lane = match route.rollout.enforces(subject.route, subject.tenant, subject.user) {
            true if is_large => return Expected::Invalid,
            true => Lane::Enforced,
            false if is_large => return Expected::Decided(Lane::Shadow, Decision::Undecided),
            false => Lane::Shadow,
        };
        Expected::Decided(lane, self.decide(reserve, &subject, lane, amounts))
    }

    pub(super) fn decide(
        &self,
        reserve: &Reserve,
        subject: &Subject,
        lane: Lane,
        asked: Amounts,
    ) -> Decision {
        let frozen = |user| self.frozen.contains(&(subject.tenant, user, subject.route));
        if frozen(None) || frozen(subject.user) {
            return Decision::Frozen;
        }
        let mut no = Vec::new();
        let least = reserve.request.amounts_least();
        let mut granted = asked;
        for (place, amount) in self.asks(subject, lane, &least) {
            let Some(balance) = &self.lineages.at(place).balance else { continue };
            if let Err(reason) = balance.judge(amount) {
                no.push((place, reason));
            }
            // With a minimum, the grant is as much as every limit has.
            let unit = self.unit_at(place);
            if let Some(most) = granted.get(unit).filter(|_| !balance.is_unlimited()) {
                let available = u64::try_from(balance.available()).unwrap_or(u64::MAX);
                granted.set(unit, Some(most.min(available)));
            }
        }
        if !no.is_empty() {
            return Decision::Refused(no);
        }
        let tiers = self
            .asks(subject, lane, &granted)
            .filter_map(|(place, amount)| self.lineages.at(place).balance.as_ref()?.judge(amount).ok());
        Decision::Admitted(tiers.max().unwrap_or(Tier::Normal), granted)
    }

    /// The unit of a lineage's limit under the plan in force.
    pub(super) fn unit_at(&self, place: Place) -> Unit {
        let limit = self.lineages.at(place).limit;
        self.plan.as_ref().map_or(Unit::Requests, |plan| super::lives::unit_of(plan, limit))
    }

    /// Checks the refusal of a reserve with a new id.
    pub(super) fn judge_refusal(&mut self, reserve: &Reserve, answer: &Answer) {
        let expected = self.expect(reserve);
        let right = match (answer, &expected) {
            (Answer::Refused(Refusal::IdTooOld { .. }), Expected::TooOld)
            | (Answer::Refused(Refusal::IdInFuture { .. }), Expected::InFuture)
            | (Answer::Refused(Refusal::Invalid { .. }), Expected::Invalid) => true,
            (Answer::Refused(Refusal::Rejected(said)), Expected::Decided(Lane::Enforced, decision)) => {
                match decision {
                    Decision::Refused(no) => return self.judge_rejection(reserve, said, no, Lane::Enforced),
                    Decision::Frozen => self.is_frozen_by(said),
                    Decision::Admitted(..) | Decision::Undecided => false,
                }
            }
            _ => false,
        };
        if !right {
            let expected = match expected {
                Expected::Decided(lane, decision) => {
                    format!("in {lane:?}: {}", self.describe_decision(&decision))
                }
                Expected::TooOld => "too old".to_owned(),
                Expected::InFuture => "in the future".to_owned(),
                Expected::Invalid => "invalid".to_owned(),
            };
            let id = reserve.id;
            self.find(Kind::WrongRefusal, || format!("{id}: {answer:?}, expected {expected}"));
        }
    }

    /// Whether the rejection is for a freeze. Such a rejection must have no time to wait.
    pub(super) fn is_frozen_by(&self, said: &Rejection) -> bool {
        (said.reason, said.generation, said.reset_at_ms, said.retry_after_ms)
            == (Reason::Frozen, self.generation, None, None)
    }

    pub(super) fn describe_decision(&self, decision: &Decision) -> String {
        match decision {
            Decision::Admitted(tier, granted) => {
                format!("admission at {} with {granted:?}", tier.as_str())
            }
            Decision::Frozen => "frozen".to_owned(),
            Decision::Refused(no) => self.describe(no),
            Decision::Undecided => "undecided".to_owned(),
        }
    }

    pub(super) fn describe(&self, no: &[(Place, Reason)]) -> String {
        let one = |(place, reason): &(Place, Reason)| {
            let row = self.lineages.at(*place);
            let (available, debt) =
                row.balance.as_ref().map_or((0, 0), |balance| (balance.available(), balance.debt));
            format!("{} says {} (available {available}, debt {debt})", row.limit, reason.as_str())
        };
        no.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}
