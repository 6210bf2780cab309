//! Moves waiting requests through the lines of all limits that apply to them. A waiting request has one place, with a
//! position in each line that it has joined. Its caller repeats the request after a pause.
//!
//! Each balance has its own line, and the book makes the final decision. A place *lapses* if its caller stops asking.
//!
//! This file reads no clock and does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use hashbrown::HashMap;
use holdfast_ceiling::{Ceiling, Permit};
use holdfast_fair::{Ticket, Turn};
use holdfast_ledger::capacity::{BalanceDemand, Demand, LineRefusal, Wait, Waiting};
use holdfast_ledger::command::Reserve;
use holdfast_ledger::ids::{LimitId, TenantId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::{Command, ReservationId};

use super::balance::BalanceLine;
use crate::limits::line::{
    ATTEMPTS_BEFORE_REFILL, ATTEMPTS_BEFORE_RETURN, LAPSE_MS, LIMITS_COUNTED_MAX, NEAR_PAUSE_MS_MIN,
    PAUSE_MS_MAX, PAUSE_MS_MIN,
};
use crate::metrics::counters::LineFigures;

/// A place belongs to one request of one tenant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PlaceKey {
    first_id: ReservationId,
    request_digest: [u8; 32],
    /// A hash of its labels, its upstream and the other names of its model.
    context: u64,
}

/// One reserve, as the lines see it.
pub(super) struct ReserveAttempt<'a> {
    reserve: &'a Reserve,
    wait: Wait,
    key: PlaceKey,
    is_at_upstream: bool,
}

impl ReserveAttempt<'_> {
    pub(super) fn from_command(command: &Command) -> Option<ReserveAttempt<'_>> {
        let Command::Reserve(reserve) = command.plain() else { return None };
        let options = command.options();
        let wait = options.wait.unwrap_or_default();
        let mut context = DefaultHasher::new();
        (&command.labels().named, &command.labels().of_credential, &options.upstream, &options.other_names)
            .hash(&mut context);
        let key = PlaceKey {
            first_id: wait.place.unwrap_or(reserve.id),
            request_digest: reserve.request_digest,
            context: context.finish(),
        };
        Some(ReserveAttempt { reserve, wait, key, is_at_upstream: options.upstream.is_some() })
    }
}

/// Which reserves a line can affect. With it, `may_stop` rules out other reserves quickly.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Scope {
    Upstreams,
    AllTenants,
    Tenant(TenantId),
}

/// A place in one line.
struct Position {
    balance: Arc<LineageId>,
    ticket: Ticket,
    scope: Scope,
}

struct Place {
    since_ms: u64,
    lapses_at_ms: u64,
    /// The place waits in at most one of these lines. The other lines have called it already.
    positions: Vec<Position>,
    /// The reserve that is on its way to the book.
    proposed: Option<ReservationId>,
    /// Set once the request was told to wait: the last limit that has stopped it, and the permit that counts it against
    /// the maximum number of places.
    waited: Option<(LimitId, Permit)>,
}

/// How a wait has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitEnd {
    Admitted,
    Refused,
    /// The caller did not ask again.
    Lapsed,
}

pub(super) struct Places {
    /// Nothing depends on the order of these two maps.
    lines: HashMap<Arc<LineageId>, BalanceLine>,
    positions_by_scope: HashMap<Scope, usize>,
    places: BTreeMap<PlaceKey, Place>,
    /// All places, ordered by the time at which they lapse, ms.
    lapses: BTreeSet<(u64, PlaceKey)>,
    pub(super) ceiling: Ceiling,
    ended: BTreeMap<LimitId, LineFigures>,
}

impl Places {
    pub(super) fn new(ceiling: Ceiling) -> Places {
        Places {
            lines: HashMap::new(),
            positions_by_scope: HashMap::new(),
            places: BTreeMap::new(),
            lapses: BTreeSet::new(),
            ceiling,
            ended: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn find_line(&mut self, balance: &Arc<LineageId>) -> Option<&mut BalanceLine> {
        self.lines.get_mut(balance)
    }

    /// Whether a command may meet a line.
    pub(super) fn may_stop(&self, command: &Command) -> bool {
        let Command::Reserve(reserve) = command.plain() else { return false };
        let has = |scope: Scope| self.positions_by_scope.contains_key(&scope);
        if command.options().upstream.is_some() {
            return has(Scope::Upstreams);
        }
        has(Scope::AllTenants) || has(Scope::Tenant(reserve.request.tenant.clone()))
    }

    /// Decides one attempt. `None`: no line stops it, so it goes to the book.
    pub(super) fn decide(
        &mut self,
        attempt: &ReserveAttempt<'_>,
        demand: &Demand,
        now_ms: u64,
    ) -> Option<LineRefusal> {
        let mut place = self.take(attempt, now_ms);
        // A called place lets only one reserve through. The place is not renewed here, so it expires if the outcome of
        // that reserve is never known.
        if place.proposed.is_some_and(|id| id != attempt.reserve.id) {
            let balance = &demand.balances[0];
            let left_ms = time_left_ms(attempt, &place, balance, now_ms);
            self.put(attempt.key, place);
            return Some(refuse(attempt, balance, (left_ms > 0).then_some((PAUSE_MS_MIN, left_ms))));
        }
        if let Some(balance) = self.find_blocking_balance(attempt, &mut place, demand, now_ms) {
            return Some(self.hold_back(attempt, place, balance, now_ms));
        }
        if place.positions.is_empty() {
            self.close(place, WaitEnd::Admitted);
        } else {
            self.put(
                attempt.key,
                Place { proposed: Some(attempt.reserve.id), lapses_at_ms: now_ms + LAPSE_MS, ..place },
            );
        }
        None
    }

    /// As [`Places::decide`], if the book has just refused the reserve. Its caller has to ask again, even if the
    /// reserve would fit by now.
    pub(super) fn decide_after_refusal(
        &mut self,
        attempt: &ReserveAttempt<'_>,
        demand: &Demand,
        now_ms: u64,
    ) -> Option<Waiting> {
        let mut place = self.take(attempt, now_ms);
        let balance =
            self.find_blocking_balance(attempt, &mut place, demand, now_ms).unwrap_or(&demand.balances[0]);
        self.hold_back(attempt, place, balance, now_ms).waiting
    }

    /// Moves a place through the lines, from the narrowest limit (such as a user's) to the widest. Returns the balance
    /// that stops it.
    fn find_blocking_balance<'a>(
        &mut self,
        attempt: &ReserveAttempt<'_>,
        place: &mut Place,
        demand: &'a Demand,
        now_ms: u64,
    ) -> Option<&'a BalanceDemand> {
        self.keep_positions(place, &demand.balances);
        // A place that waits in a line stays there until that line calls it, whatever happens to the other balances.
        for balance in &demand.balances {
            if let Some((line, ticket)) = self.find_position(place, balance)
                && !line.is_called(ticket)
                && !line.advance(ticket, balance, now_ms)
            {
                return Some(balance);
            }
        }

        // Pass the lines in order, and join each one in which the place has no position yet.
        for (at, balance) in demand.balances.iter().enumerate() {
            // No line is needed if the balance has enough and nobody waits for it.
            if !balance.is_short && !self.lines.contains_key(&balance.key) {
                continue;
            }
            if self.find_position(place, balance).is_none() {
                place.positions.extend(self.join(attempt, demand, balance, now_ms));
            }
            let may_pass = self
                .find_position(place, balance)
                .is_some_and(|(line, ticket)| line.advance(ticket, balance, now_ms));
            if !may_pass {
                // Leaves the lines of wider limits. Capacity that they have set aside would stay unused, and other
                // tenants would wait for this one.
                self.keep_positions(place, &demand.balances[..=at]);
                return Some(balance);
            }
        }
        None
    }

    /// Tells a place to wait for a balance, or ends it.
    fn hold_back(
        &mut self,
        attempt: &ReserveAttempt<'_>,
        mut place: Place,
        balance: &BalanceDemand,
        now_ms: u64,
    ) -> LineRefusal {
        let left_ms = time_left_ms(attempt, &place, balance, now_ms);
        // Only a first attempt is refused as hopeless. A request that waits already may use all of its time.
        let is_hopeless = attempt.wait.place.is_none()
            && place.waited.is_none()
            && self
                .find_position(&place, balance)
                .is_some_and(|(line, ticket)| line.is_hopeless(ticket, balance, left_ms, now_ms));
        let permit = match place.waited.take_if(|_| left_ms > 0) {
            Some((_, permit)) => Some(permit),
            None if left_ms == 0 || is_hopeless => None,
            None => self.ceiling.take(Some(&attempt.reserve.request.tenant), 1).ok(),
        };
        let Some(permit) = permit else {
            self.close(place, WaitEnd::Refused);
            return refuse(attempt, balance, None);
        };
        let pause_ms = self.choose_pause_ms(&place, balance, now_ms);
        let waited = Some((balance.key.limit.clone(), permit));
        self.put(
            attempt.key,
            Place {
                proposed: None,
                waited,
                lapses_at_ms: now_ms + pause_ms.min(left_ms) + LAPSE_MS,
                ..place
            },
        );
        refuse(attempt, balance, Some((pause_ms, left_ms)))
    }

    /// The pause before the next attempt: a quarter of the time waited so far. It is shorter if the turn is near, because
    /// capacity that is set aside stays unused until the next attempt.
    fn choose_pause_ms(&mut self, place: &Place, balance: &BalanceDemand, now_ms: u64) -> u64 {
        let usual_ms = (now_ms.saturating_sub(place.since_ms) / 4).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
        let turn_ms = self
            .find_position(place, balance)
            .and_then(|(line, ticket)| line.estimate_turn_ms(ticket, balance, now_ms));
        let attempts = if balance.refill.is_some() { ATTEMPTS_BEFORE_REFILL } else { ATTEMPTS_BEFORE_RETURN };
        turn_ms.map_or(usual_ms, |turn_ms| (turn_ms / attempts).clamp(NEAR_PAUSE_MS_MIN, usual_ms))
    }

    /// Ends the place of a reserve, if it has one.
    pub(super) fn end(&mut self, attempt: &ReserveAttempt<'_>, end: WaitEnd) {
        if let Some(place) = self.remove(attempt.key) {
            self.close(place, end);
        }
    }

    /// Ends the places whose callers have left.
    pub(super) fn end_lapsed(&mut self, now_ms: u64) {
        while let Some(&(at_ms, key)) = self.lapses.first()
            && at_ms <= now_ms
            && let Some(place) = self.remove(key)
        {
            self.close(place, WaitEnd::Lapsed);
        }
    }

    pub(super) fn figures(&self) -> BTreeMap<LimitId, LineFigures> {
        let mut all = self.ended.clone();
        for (balance, line) in &self.lines {
            all.entry(balance.limit.clone()).or_default().places += line.len() as u64;
        }
        all
    }

    /// Removes and returns the place of an attempt, or makes a new one. A new leader has no places, so it reads the start
    /// of the wait from the request's first id.
    fn take(&mut self, attempt: &ReserveAttempt<'_>, now_ms: u64) -> Place {
        self.remove(attempt.key).unwrap_or_else(|| Place {
            since_ms: attempt.wait.place.map_or(now_ms, |id| id.time_ms().min(now_ms)),
            lapses_at_ms: now_ms,
            positions: Vec::new(),
            proposed: None,
            waited: None,
        })
    }

    fn remove(&mut self, key: PlaceKey) -> Option<Place> {
        let place = self.places.remove(&key)?;
        self.lapses.remove(&(place.lapses_at_ms, key));
        Some(place)
    }

    fn put(&mut self, key: PlaceKey, place: Place) {
        self.lapses.insert((place.lapses_at_ms, key));
        self.places.insert(key, place);
    }

    fn close(&mut self, place: Place, end: WaitEnd) {
        for position in place.positions {
            self.leave(position);
        }
        let Some((limit, _)) = place.waited else { return };
        if self.ended.len() > LIMITS_COUNTED_MAX {
            self.ended.clear();
        }
        let figures = self.ended.entry(limit).or_default();
        match end {
            WaitEnd::Admitted => figures.admitted += 1,
            WaitEnd::Refused => figures.refused += 1,
            WaitEnd::Lapsed => figures.lapsed += 1,
        }
    }

    fn find_position(
        &mut self,
        place: &Place,
        balance: &BalanceDemand,
    ) -> Option<(&mut BalanceLine, Ticket)> {
        let position = place.positions.iter().find(|position| position.balance == balance.key)?;
        Some((self.lines.get_mut(&balance.key)?, position.ticket))
    }

    /// Leaves the lines of all other balances.
    fn keep_positions(&mut self, place: &mut Place, balances: &[BalanceDemand]) {
        let is_other =
            |position: &mut Position| balances.iter().all(|balance| balance.key != position.balance);
        for position in place.positions.extract_if(.., is_other) {
            self.leave(position);
        }
    }

    fn join(
        &mut self,
        attempt: &ReserveAttempt<'_>,
        demand: &Demand,
        balance: &BalanceDemand,
        now_ms: u64,
    ) -> Option<Position> {
        let request = &attempt.reserve.request;
        let turn = Turn {
            tenant: request.tenant.clone(),
            weight: demand.weight,
            priority: demand.priority,
            cost: balance.cost,
        };
        let line = self.lines.entry(Arc::clone(&balance.key)).or_insert_with(|| BalanceLine::new(now_ms));
        let ticket = line.join(turn, request.user.clone())?;
        let scope = if attempt.is_at_upstream {
            Scope::Upstreams
        } else {
            balance.key.tenant.clone().map_or(Scope::AllTenants, Scope::Tenant)
        };
        *self.positions_by_scope.entry(scope.clone()).or_default() += 1;
        Some(Position { balance: Arc::clone(&balance.key), ticket, scope })
    }

    fn leave(&mut self, Position { balance, ticket, scope }: Position) {
        if let Some(line) = self.lines.get_mut(&balance) {
            line.leave(ticket);
            if line.len() == 0 {
                self.lines.remove(&balance);
            }
        }
        self.positions_by_scope
            .entry(scope)
            .and_replace_entry_with(|_, count| (count > 1).then(|| count - 1));
    }
}

/// The caller's time or the limit's, whichever ends first.
fn time_left_ms(attempt: &ReserveAttempt<'_>, place: &Place, balance: &BalanceDemand, now_ms: u64) -> u64 {
    attempt.wait.left_ms.min(balance.wait_max_ms.saturating_sub(now_ms.saturating_sub(place.since_ms)))
}

/// `times`: the pause and the time left, if the request waits.
fn refuse(attempt: &ReserveAttempt<'_>, balance: &BalanceDemand, times: Option<(u64, u64)>) -> LineRefusal {
    let waiting = times.map(|(pause_ms, left_ms)| Waiting {
        place: attempt.key.first_id,
        pause_ms: pause_ms.min(left_ms),
        left_ms,
    });
    LineRefusal { refusal: balance.refusal.clone(), is_behind_others: !balance.is_short, waiting }
}
