//! How the naive model books usage: whether it is a breach, what shared limits dispute, and what an operator then decides.

use holdfast_ledger::dispute::{ResolveDispute, Verdict as Decision};
use holdfast_ledger::plan::Level;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use crate::lineage::Fact;
use crate::naive::Model;
use crate::rows::{Happening, Reservation};
use crate::subject::{DEPARTMENT, Dimension, KEY, Key, RUN};
use crate::verdict::Verdict;

/// What a shared limit has disputed of a reservation.
#[derive(Clone, Debug)]
pub struct Disputed {
    pub id: ReservationId,
    pub key: Key,
    pub amount: u64,
    /// An operator has voided it. It still counts as the first part that a correction takes back.
    pub is_void: bool,
}

impl Model {
    /// Books the usage of a reservation on its legs, and freezes its subject at a breach. `before`: the usage that a correction
    /// replaces. Returns the debt after it.
    pub fn book(&mut self, at: usize, used: Amounts, before: Option<Amounts>) -> Amounts {
        let (now, known) = (self.clock_ms, self.reservations[at].clone());
        self.booked.insert(known.id, (known.clone(), used));
        let breached = self.is_breach(&known, used, before);
        let is_for_money = breached && !self.is_breach(&known, used.with(Unit::Micros, 0), before);
        self.meet([("money: breach", is_for_money)]);
        let excess = |(key, _): &(Key, u64)| self.excess(&known, key, used, before);
        let excess: Vec<u64> = known.legs.iter().map(excess).collect();
        let mut debt = Amounts::NONE;
        for ((key, held), more) in known.legs.iter().zip(excess) {
            let unit = self.units[key];
            let (was, mut is) = (before.and_then(|before| before.get(unit)), used.get(unit).unwrap_or(0));
            if known.rates.contains(key) {
                if before.is_some() {
                    self.seen.insert("rates: skipped by a correction");
                    continue;
                }
                is = self.rate_tokens.unwrap_or(is.min(*held));
                self.meet([
                    ("rates: booked their number", self.rate_tokens.is_some()),
                    ("rates: booked without a number", self.rate_tokens.is_none()),
                ]);
            }
            let (old, new) = self.dispute(known.id, key, was.unwrap_or(0).saturating_sub(is), more);
            let fact = match was {
                Some(was) => {
                    let kept = self.withhold(known.id, key, (was - old).saturating_sub(is - new));
                    Fact::Correct(known.id, was - old, is - new + kept, known.receipt.generation)
                }
                None => Fact::End(known.id, is - new, known.receipt.generation),
            };
            self.log.push((now, Happening::Leg(key.clone(), fact)));
            let owed = u64::try_from(self.balance(key, now).debt).unwrap_or(u64::MAX);
            debt.set(unit, debt.get(unit).max(Some(owed)).filter(|owed| *owed > 0));
        }
        let spends =
            |unit| known.legs.iter().any(|(key, _)| self.units[key] == unit) && used.get(unit) > Some(0);
        self.meet([("money: spent with tokens", spends(Unit::Micros) && spends(Unit::Tokens))]);
        if breached {
            self.freeze_subject(&known);
        }
        debt
    }

    /// The part of a correction that does not return to a leg.
    fn withhold(&mut self, id: ReservationId, key: &Key, returned: u64) -> u64 {
        let spent = self.balance(key, self.clock_ms).spent_in_running_epoch_of(id);
        let kept = spent.map_or(0, |spent| returned.saturating_sub(u64::try_from(spent).unwrap_or(u64::MAX)));
        let is_removal = |(_, happening): &(u64, Happening)| matches!(happening, Happening::Leg(on, Fact::Usage(..0, _)) if on == key);
        assert!(kept == 0 || self.log.iter().any(is_removal), "{kept} withheld at {key} without an operator");
        self.withheld.insert((id, key.clone()), kept);
        kept
    }

    /// Takes back `less` of what a leg has disputed, and adds `more`. Returns the sum before and after.
    fn dispute(&mut self, id: ReservationId, key: &Key, mut less: u64, more: u64) -> (u64, u64) {
        let (mut old, mut new) = (0, more);
        for part in self.disputed.iter_mut().filter(|part| part.id == id && part.key == *key) {
            let back = less.min(part.amount);
            (old, less) = (old + part.amount, less - back);
            part.amount -= back;
            new += part.amount;
        }
        self.disputed.push(Disputed { id, key: key.clone(), amount: more, is_void: false });
        self.disputed.retain(|part| part.amount > 0);
        self.meet([("disputed", more > 0), ("money: disputed", more > 0 && self.units[key] == Unit::Micros)]);
        self.meet([("group: disputed", more > 0 && key.subject.has(DEPARTMENT))]);
        (old, new)
    }

    /// The disputed usage of a lineage that waits for an operator.
    pub fn disputed_on(&self, key: &Key) -> u128 {
        let open = self.disputed.iter().filter(|part| part.key == *key && !part.is_void);
        open.map(|part| u128::from(part.amount)).sum()
    }

    /// The scripts only decide when they have seen the right number of bookings.
    pub fn resolve_dispute(&mut self, resolve: &ResolveDispute) -> Verdict {
        let is_its = |part: &Disputed| part.id == resolve.id;
        let open: Vec<Disputed> =
            self.disputed.iter().filter(|part| is_its(part) && !part.is_void).cloned().collect();
        if open.is_empty() {
            return Verdict::NotFound;
        }
        if resolve.verdict == Decision::Void {
            for part in self.disputed.iter_mut().filter(|part| is_its(part)) {
                part.is_void = true;
            }
            self.seen.insert("voided");
            return Verdict::Done;
        }
        for Disputed { id, key, amount, .. } in open {
            let fact = Fact::Correct(id, 0, amount, self.generation());
            self.log.push((self.clock_ms, Happening::Leg(key, fact)));
        }
        self.disputed.retain(|part| !is_its(part) || part.is_void);
        self.seen.insert("confirmed");
        Verdict::Done
    }

    /// What a lineage can book until its debt is over `most`.
    fn room(&self, key: &Key, most: i128) -> Option<i128> {
        let balance = self.balance(key, self.clock_ms);
        (!balance.is_unlimited()).then(|| (balance.available + most - balance.debt).max(0))
    }

    fn room_until_breach(&self, known: &Reservation, key: &Key) -> Option<i128> {
        let own = self.plan().and_then(|plan| plan.limit(&key.limit)?.overdraft_max);
        self.room(key, own.or(known.route.debt_max.get(self.units[key]))?.into())
    }

    fn is_breach(&self, known: &Reservation, used: Amounts, before: Option<Amounts>) -> bool {
        let over_cap = used.iter().any(|(unit, used)| {
            let more = before.is_none_or(|before| before.get(unit).is_none_or(|before| used > before));
            more && known.route.execution_max.get(unit).is_some_and(|cap| used > cap)
        });
        let past_debt = known.legs.iter().filter(|(key, _)| !known.rates.contains(key)).any(|(key, held)| {
            let unit = self.units[key];
            let booked = i128::from(before.map_or(*held, |before| before.get(unit).unwrap_or(0)));
            let over = i128::from(used.get(unit).unwrap_or(0)) - booked;
            // The debt of a global limit may be that of other tenants.
            let is_innocent =
                key.level() == Level::Global && self.balance(key, self.clock_ms).debt > 0 && over <= booked;
            !is_innocent && self.room_until_breach(known, key).is_some_and(|room| over > room)
        });
        // The shadow lane freezes nobody.
        (over_cap || past_debt) && known.receipt.shadow.is_none()
    }

    /// The part of the usage that the limit of one leg disputes.
    fn excess(&self, known: &Reservation, on: &Key, used: Amounts, before: Option<Amounts>) -> u64 {
        let is_shared = match on.level() {
            Level::Global => true,
            Level::Tenant => known.request.user.is_some() && !known.receipt.resolved && !known.by_gateway,
            Level::User => false,
        };
        if !is_shared || known.receipt.shadow.is_some() || known.rates.contains(on) {
            return 0;
        }
        let unit: Unit = self.units[on];
        let booked = i128::from(before.unwrap_or(known.receipt.reserved).get(unit).unwrap_or(0));
        let cap = known.route.execution_max.get(unit);
        let mut rooms =
            vec![cap.map(|cap| (i128::from(cap) - booked).max(0)), self.is_frozen(known).then_some(0)];
        for (key, _) in
            known.legs.iter().filter(|(key, _)| self.units[key] == unit && !known.rates.contains(key))
        {
            rooms.push(self.room_until_breach(known, key));
            let balance = self.balance(key, self.clock_ms);
            let has_no_bound = key.level() > on.level() && known.route.debt_max.get(unit).is_none();
            rooms.push(balance.own_amount().filter(|_| has_no_bound).and_then(|amount| match cap {
                None => self.room(key, amount),
                Some(_) => (balance.debt > amount).then_some(0),
            }));
        }
        let over = i128::from(used.get(unit).unwrap_or(0)) - booked;
        rooms.into_iter().flatten().min().map_or(0, |room| u64::try_from(over - room).unwrap_or(0))
    }

    /// A freeze of a model counts if a limit of the reservation is keyed by the model.
    fn is_frozen(&self, known: &Reservation) -> bool {
        let is_on_leg = |dimension| known.legs.iter().any(|(key, _)| key.subject.has(dimension));
        let subject = known.subject.only(|dimension| is_kept(dimension) || is_on_leg(dimension));
        self.is_any_name_frozen(&subject, &known.other_names)
    }

    /// A breach freezes the narrowest lineage of the reservation, and only its user if it has one. It never freezes the global
    /// level. Only a label of the credential narrows it, and only without a user.
    fn freeze_subject(&mut self, known: &Reservation) {
        let keys = known.legs.iter().map(|(key, _)| key).filter(|key| key.level() > Level::Global);
        let label_of = |key: &Key| {
            let mut proven = [KEY, Dimension::named("project")].into_iter();
            proven.find(|label| key.subject.has(*label) && known.request.user.is_none())
        };
        let narrow = |key: &&Key| {
            let values = key.subject.only(|dimension| dimension.label().is_none()).narrowness();
            (key.level(), label_of(key).is_some(), values, std::cmp::Reverse(key.limit.clone()))
        };
        let Some(narrowest) = keys.max_by_key(narrow) else { return };
        let frozen = known.subject.only(|dimension| match dimension {
            Dimension::Tenant | Dimension::User | Dimension::Route => true,
            Dimension::Label(_) => label_of(narrowest) == Some(dimension),
            _ => narrowest.subject.has(dimension),
        });
        self.meet([
            ("model: frozen by a breach", frozen.has(Dimension::Model)),
            ("labels: frozen by a breach", label_of(narrowest).is_some()),
            ("labels: a run's breach froze all runs", narrowest.subject.has(RUN)),
        ]);
        self.frozen.insert(frozen);
    }
}

/// Whether every reservation keeps its value of a dimension. It keeps the others only in the lineages of its legs.
fn is_kept(dimension: Dimension) -> bool {
    !matches!(dimension, Dimension::Model | Dimension::Region)
}
