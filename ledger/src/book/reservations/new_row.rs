//! Makes the row of a new reservation, and adds it to the book.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::{Extras, Hold, State, Tier};
use crate::book::{Book, BookReservation, CountChange, IdRow, Legs, Path, PathLeg, can_share};
use crate::capacity::BudgetHold;
use crate::command::Reserve;
use crate::exact::Exact;
use crate::record::{Lane, Leg};
use crate::shadow::ShadowDecision;
use crate::unit::{Amounts, Unit};
use crate::usage::Named;

/// The decision on a request, ready to be booked.
pub(crate) struct AdmittedTerms {
    pub(crate) requested: Amounts,
    pub(crate) amounts: Amounts,
    /// What the legs on rates hold; `None`: they hold `tokens`, or there are none.
    pub(crate) rate_tokens: Option<u64>,
    pub(crate) budget_hold: Option<BudgetHold>,
    pub(crate) tier: Tier,
    pub(crate) legs: Legs,
    pub(crate) shadow: Option<Arc<ShadowDecision>>,
    pub(crate) hold_times: HoldTimes,
    /// Whether a gateway runs the request itself.
    pub(crate) by_gateway: bool,
}

/// How long a reservation holds its amounts if it is not started.
#[derive(Clone, Copy, Default)]
pub(crate) struct HoldTimes {
    pub(crate) ttl_ms: u64,
    /// It is EXPIRING for this long afterwards.
    pub(crate) grace_ms: u64,
}

impl Book {
    /// The row of a reservation whose legs are held already.
    #[inline]
    pub(crate) fn new_reservation(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        admission: AdmittedTerms,
    ) -> BookReservation {
        let AdmittedTerms {
            requested,
            amounts,
            rate_tokens,
            budget_hold,
            tier,
            legs,
            shadow,
            hold_times,
            by_gateway,
        } = admission;
        let hold = self.share_hold(path, &legs, rate_tokens.is_some());
        let now_ms = self.header.clock_ms;
        BookReservation {
            id: reserve.id,
            request_digest: reserve.request_digest,
            hold,
            generation: self.header.generation,
            tier,
            state: State::Reserved,
            reserved: amounts,
            rate_tokens: rate_tokens.unwrap_or(0),
            reserved_at_ms: now_ms,
            reserved_revision: self.header.revision,
            expires_at_ms: now_ms.saturating_add(hold_times.ttl_ms),
            grace_ms: hold_times.grace_ms,
            operation: None,
            started_at_ms: 0,
            unknown_at_ms: 0,
            shadow,
            ended: None,
            extras: build_extras(reserve, &requested, &amounts, budget_hold, by_gateway),
        }
    }

    /// Adds a reservation to its table, and to all indexes and sums. Returns its row index.
    pub(crate) fn store_new_reservation(&mut self, row: &BookReservation) -> u32 {
        self.derived.shares.count_reservation(row, CountChange::Added);
        self.mark_values_used(&row.hold.subject.tenant, &row.hold.labels, row.lane());
        self.derived.sums.add_reservation(row);
        let row_index = self.reservations.insert(row);
        self.derived.add_id(row.id, IdRow::Reservation(row_index));
        self.derived.keys.add(row, row_index);
        self.derived.holds.add(&row.hold, row_index);
        self.derived.tally.increment(row.state);
        self.schedule_reservation_timer(row_index, row);
        self.entry.new_rows.reservations.increase(1);
        row_index
    }

    /// Returns the hold for a new reservation. To save memory, it reuses the hold of the path's last reservation if
    /// possible. Otherwise the path remembers the new hold.
    fn share_hold(&mut self, path: &mut Path, legs: &[Leg], has_rate_legs: bool) -> Arc<Hold> {
        let in_shadow = path.lane == Lane::Shadow;
        let mut rate_lineages = SmallVec::<u32, 4>::new();
        if has_rate_legs {
            rate_lineages.extend(path.legs.iter().filter(|leg| leg.is_rate).filter_map(PathLeg::row_index));
        }
        if let Some(same) =
            path.last.as_ref().filter(|known| can_share(known, in_shadow, legs, &rate_lineages))
        {
            return Arc::clone(same);
        }
        let mut named = if self.is_recording() {
            Named::new(path.model.as_ref(), path.region.as_ref()).at_upstream(path.upstream.as_ref())
        } else {
            Named::default()
        };
        // Later, a freeze of a model is looked up only for a reservation with a limit that is keyed by the model. The others
        // need not keep the names.
        let is_keyed_by_model = |leg: &Leg| self.lineages.get(leg.lineage).key.model().is_some();
        if !path.other_names.is_empty() && path.upstream.is_none() && legs.iter().any(is_keyed_by_model) {
            named = named.with_other_names(&path.other_names);
        }
        let hold =
            self.find_or_make_hold(&path.subject, &path.labels, named, path.lane, legs, &rate_lineages);
        Arc::clone(path.last.insert(hold))
    }
}

/// The extras of a receipt: the gateway's mark with the hold on budgets, the idempotency key, and the requested amounts of units of which less was granted.
fn build_extras(
    reserve: &Reserve,
    requested: &Amounts,
    granted: &Amounts,
    budget_hold: Option<BudgetHold>,
    by_gateway: bool,
) -> Option<Arc<Extras>> {
    if !by_gateway && requested == granted && reserve.key.is_none() {
        return None;
    }
    let mut cut = *requested;
    for unit in Unit::ALL.into_iter().filter(|unit| requested.get(*unit) == granted.get(*unit)) {
        cut.set(unit, None);
    }
    Some(Arc::new(Extras {
        asked: cut,
        key: reserve.key.clone(),
        by_gateway,
        budget_hold,
        ..Extras::default()
    }))
}
