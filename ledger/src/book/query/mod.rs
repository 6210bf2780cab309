//! Reads of reservations, previews of refusals, and counts. They project the book to an instant and change nothing.

mod pages;
mod quota;
pub(super) mod top;

use crate::answer::{Receipt, Refusal, State};
use crate::apply::reserve::{check_form, check_request, no_plan, no_route};
use crate::book::accounts::lineage::Sink;
use crate::book::judge;
use crate::book::{Ask, Book, Found, Path, Uncovered};
use crate::command::Reserve;
use crate::exact::{Exact, ExactSum};
use crate::ids::ReservationId;
use crate::query::Counts;
use crate::record::{Lane, Lineage, LineageKey};
use crate::unit::Unit;
use std::sync::Arc;

impl Book {
    /// A reservation with its state at max(book time, `at_ms`).
    pub fn reservation(&self, id: ReservationId, at_ms: u64) -> Option<Receipt> {
        match self.find(id)? {
            Found::Reservation(slot) => {
                Some(self.reservations.get(slot).receipt(at_ms.max(self.header.clock_ms)))
            }
            Found::Tombstone(_) => None,
        }
    }

    /// Whether the id has a reservation or a tombstone.
    pub fn knows(&self, id: ReservationId) -> bool {
        self.find(id).is_some()
    }

    /// The refusal that a reserve would get at max(book time, `at_ms`); `None`: it would be admitted. Changes nothing.
    pub fn preview(&self, reserve: &Reserve, at_ms: u64) -> Option<Refusal> {
        let in_force = self.header.rules_version;
        if let Some(need) = reserve.request.need_beyond(in_force) {
            return Some(Refusal::NeedsRules { need, in_force });
        }
        self.try_preview(reserve, at_ms.max(self.header.clock_ms)).err()
    }

    fn try_preview(&self, reserve: &Reserve, now_ms: u64) -> Result<(), Refusal> {
        if let Some(found) = self.find_reserved(reserve) {
            return match found {
                Found::Tombstone(_) => Err(Refusal::WrongState { state: State::Released }),
                Found::Reservation(slot) => {
                    let row = self.reservations.get(slot);
                    match row.request_digest == reserve.request_digest {
                        true => Ok(()),
                        false => Err(Refusal::Conflict { state: row.state_at(now_ms) }),
                    }
                }
            };
        }
        self.check_fresh_at(reserve.id, now_ms)?;
        let plan = self.generations.plan().ok_or_else(no_plan)?;
        let path = Path::of(plan, &reserve.request).ok_or_else(|| no_route(&reserve.request))?;
        let route = &plan.published.plan.routes[path.route];
        if path.lane == Lane::Shadow {
            return check_form(&reserve.request, route).map(|_| ());
        }
        check_request(&reserve.request, route)?;
        self.check_legs(&path)?;
        let amounts = reserve.request.amounts_least();
        let mut projected = Vec::with_capacity(path.legs.len());
        for leg in &path.legs {
            let key = Arc::new(path.names(&plan.published.plan.limits[leg.limit]).to_key());
            if let Some((lineage, held_before)) = self.project(&key, leg.unit, now_ms)? {
                projected.push((lineage, amounts.get(leg.unit), held_before));
            }
        }
        let asks = projected.iter().map(|(lineage, amount, held_before)| Ask {
            lineage,
            amount: *amount,
            held_before: *held_before,
        });
        judge(asks, self.freeze_on(&path), now_ms, self.header.generation, &self.calendars)
            .map(|_| ())
            .map_err(Refusal::Rejected)
    }

    /// A lineage at an instant, whether the book has it or not, and what open reservations of its epoch hold on earlier
    /// accounts. `None`: its limit never existed.
    pub(crate) fn project(
        &self,
        key: &Arc<LineageKey>,
        unit: Unit,
        now_ms: u64,
    ) -> Result<Option<(Lineage, u128)>, Uncovered> {
        let Some(slot) = self.derived.find_lineage(&self.lineages, key.as_ref().into()) else {
            let opened = self.open_lineage(key, unit, now_ms)?;
            return Ok(opened.map(|lineage| (lineage, 0)));
        };
        self.project_slot(slot, now_ms).map(Some)
    }

    /// As [`Book::project`], for a lineage that the book has.
    pub(crate) fn project_slot(&self, slot: u32, now_ms: u64) -> Result<(Lineage, u128), Uncovered> {
        let mut copy = self.lineages.get(slot).clone();
        let mut sink = Sink::default();
        copy.replay(now_ms, self.header.generation, &self.generations, &self.calendars, &mut sink)?;
        let closed_now = sink.closed.iter().filter(|(account, _)| copy.is_of_epoch(account.number));
        let held: u128 = closed_now.map(|(account, _)| account.columns.reserved).exact_sum();
        let held_before = held.plus(self.held_before(slot, &copy));
        Ok((copy, held_before))
    }

    /// How many rows of each kind the book holds.
    pub fn counts(&self) -> Counts {
        let tally = &self.derived.tally;
        Counts {
            reserved: tally.reserved,
            started: tally.started,
            usage_unknown: tally.unknown,
            remembered: tally.ended,
            tombstones: self.tombstones.len() as u64,
            accounts: self.lineages.len().plus(self.closed.len()) as u64,
            lineages: self.lineages.len() as u64,
            indebted: tally.indebted,
            frozen: self.freezes.len() as u64,
            disputes: self.disputes.len() as u64,
            oldest_unknown_ms: self.derived.unknown.first().map(|(since_ms, _)| *since_ms),
        }
    }
}
