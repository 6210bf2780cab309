//! Stores disputes. A dispute has a leg on each affected account, so the book keeps these accounts until an operator
//! has decided. If a tenant has too many disputes, further ones on the same accounts are merged into a *sum*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::store::bytes::{RowBytes, pack_pair};
use crate::book::{Book, BookReservation, CountChange, Lineages, RowKind, keep_largest_debt};
use crate::dispute::{Dispute, DisputeEvent, DisputeStep, DisputedAmount, DisputedLeg, Excess};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::{ActorName, ReservationId, RouteName, TenantId, UserId};
use crate::labels::LineageId;
use crate::limits::DISPUTES_PER_TENANT_MAX;
use crate::record::{Account, Leg, Subject};
use crate::unit::Amounts;

/// A tenant, with the (lineage, account) of each leg of a dispute.
type DisputeAccounts = (TenantId, Vec<(u32, u32)>);

/// Derived from the disputes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct DisputeIndex {
    /// The disputed amount that no operator has decided yet, by lineage.
    open: BTreeMap<Arc<LineageId>, u128>,
    /// The disputes that are sums.
    sums: BTreeSet<(DisputeAccounts, ReservationId)>,
}

fn list_dispute_accounts(tenant: &TenantId, legs: &[DisputedLeg]) -> DisputeAccounts {
    (tenant.clone(), legs.iter().map(|leg| (leg.lineage, leg.account)).collect())
}

impl DisputeIndex {
    /// The disputed usage of a lineage that waits for an operator.
    pub(crate) fn open_amount(&self, lineage: &LineageId) -> u128 {
        self.open.get(lineage).copied().unwrap_or(0)
    }

    fn count(&mut self, lineages: &Lineages, row: &Dispute, counted: CountChange) {
        for leg in &row.legs {
            let key = &lineages.get(leg.lineage).key;
            let open = match counted {
                CountChange::Added => self.open_amount(key).plus(leg.amount),
                CountChange::Removed => self.open_amount(key).minus(leg.amount),
            };
            match open {
                0 => self.open.remove(key),
                _ => self.open.insert(Arc::clone(key), open),
            };
        }
        if row.is_sum {
            let sum = (list_dispute_accounts(&row.tenant, &row.legs), row.id);
            match counted {
                CountChange::Added => self.sums.insert(sum),
                CountChange::Removed => self.sums.remove(&sum),
            };
        }
    }

    fn find_summed_dispute(&self, accounts: DisputeAccounts) -> Option<ReservationId> {
        let first = (accounts.clone(), ReservationId(0));
        let last = (accounts, ReservationId(u128::MAX));
        self.sums.range(first..=last).next().map(|(_, id)| *id)
    }
}

impl DisputedLeg {
    /// A `Leg` with the amount 0, which only identifies the account.
    pub(crate) fn make_leg(&self) -> Leg {
        Leg { lineage: self.lineage, account: self.account, amount: 0 }
    }
}

impl Dispute {
    pub(crate) fn hash(&self) -> u128 {
        let Dispute { id, tenant, user, route, at_ms, bookings, is_sum, legs } = self;
        let mut out = RowBytes::default();
        out.put_u8(60);
        out.put_u128(id.0);
        out.put_text(tenant.as_str());
        out.put_optional_text(user.as_ref().map(UserId::as_str));
        out.put_optional_text(route.as_ref().map(RouteName::as_str));
        out.put_words([*at_ms, *bookings, u64::from(*is_sum)]);
        for DisputedLeg { lineage, account, amount } in legs {
            out.put_u64(pack_pair(*lineage, *account));
            out.put_u128(*amount);
        }
        xxh3_128(out.as_slice())
    }
}

impl Book {
    /// The disputes that wait for an operator, by id. `after`: continues after this one.
    pub fn disputes_after(&self, after: Option<&ReservationId>) -> impl Iterator<Item = &Dispute> {
        self.disputes.iter_after(after).map(|(_, dispute)| dispute)
    }

    /// What a dispute of this book has on each limit.
    pub fn disputed_amounts(&self, dispute: &Dispute) -> Vec<DisputedAmount> {
        let named = |leg: &DisputedLeg| {
            let row = self.lineages.get(leg.lineage);
            let epoch_start_ms = self.account(&leg.make_leg()).0.epoch_start_ms;
            DisputedAmount {
                lineage: Arc::clone(&row.key),
                unit: row.unit,
                epoch_start_ms,
                amount: leg.amount,
            }
        };
        dispute.legs.iter().map(named).collect()
    }

    pub(crate) fn put_dispute(&mut self, row: Dispute) {
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.derived.disputes.count(&self.lineages, &row, CountChange::Added);
        self.derived.shares.count(Some(&row.tenant), RowKind::Dispute, CountChange::Added);
        self.disputes.insert(row.id, row);
    }

    pub(crate) fn take_dispute(&mut self, id: ReservationId) -> Option<Dispute> {
        let row = self.disputes.remove(&id)?;
        self.small_sum = self.small_sum.wrapping_sub(row.hash());
        self.derived.disputes.count(&self.lineages, &row, CountChange::Removed);
        self.derived.shares.count(Some(&row.tenant), RowKind::Dispute, CountChange::Removed);
        Some(row)
    }

    /// The account of a leg, for changes of its columns of disputed usage and of its number of legs.
    pub(crate) fn disputed_account(&mut self, leg: &DisputedLeg) -> &mut Account {
        if self.lineages.get(leg.lineage).current.number == leg.account {
            return &mut self.lineages.get_mut(leg.lineage).current;
        }
        let row_index = self.find_closed_index(&leg.make_leg());
        &mut self.closed.get_mut(row_index).account
    }

    /// Books the excess of a reservation's usage as disputed.
    pub(crate) fn book_as_disputed(&mut self, row: &BookReservation, excess: &Excess) {
        let legs = self.disputed_legs(row, excess);
        if legs.is_empty() {
            return;
        }
        let Subject { tenant, user, route } = row.hold.subject.as_ref();
        let is_sum = self.derived.shares.row_count(Some(tenant), RowKind::Dispute) >= DISPUTES_PER_TENANT_MAX;
        // Adds to the reservation's own dispute if it has one. Otherwise, if the tenant has too many disputes, adds to
        // the sum on the same accounts. If neither exists, a new dispute begins.
        let existing = self.take_dispute(row.id).or_else(|| {
            if !is_sum {
                return None;
            }
            let sum = self.derived.disputes.find_summed_dispute(list_dispute_accounts(tenant, &legs))?;
            self.take_dispute(sum)
        });
        let mut dispute = existing.unwrap_or_else(|| Dispute {
            id: row.id,
            tenant: tenant.clone(),
            user: user.clone(),
            route: Some(route.clone()),
            at_ms: self.header.clock_ms,
            bookings: 0,
            is_sum,
            legs: Vec::new(),
        });

        dispute.bookings.increase(1);
        // A sum names a user or a route only while all its bookings have the same one.
        dispute.user.take_if(|existing| Some(&*existing) != user.as_ref());
        dispute.route.take_if(|existing| existing != route);
        for leg in legs {
            self.add_disputed_leg(&mut dispute, leg);
        }
        if dispute.bookings == 1 {
            self.push_dispute_event(&dispute, DisputeStep::Opened, None, "");
        }
        self.put_dispute(dispute);
    }

    /// Books the leg's amount as disputed on its account, and adds it to the dispute, which has one leg for each account.
    fn add_disputed_leg(&mut self, dispute: &mut Dispute, leg: DisputedLeg) {
        self.disputed_account(&leg).columns.disputed.increase(leg.amount);
        match dispute.legs.iter_mut().find(|existing| existing.make_leg() == leg.make_leg()) {
            Some(existing) => existing.amount.increase(leg.amount),
            None => {
                self.disputed_account(&leg).legs.increase(1);
                self.lineages.get_mut(leg.lineage).legs.increase(1);
                dispute.legs.push(leg);
            }
        }
    }

    /// Voids the part of a reservation's dispute that its correction takes back. A sum stays as it is, for the operator.
    pub(crate) fn reduce_dispute(&mut self, row: &BookReservation, taken_back: &Excess) {
        let legs = self.disputed_legs(row, taken_back);
        let has_own_dispute =
            !legs.is_empty() && self.disputes.get(&row.id).is_some_and(|dispute| !dispute.is_sum);
        let Some(mut dispute) = has_own_dispute.then(|| self.take_dispute(row.id)).flatten() else { return };
        let before = dispute.clone();
        for stored_leg in &mut dispute.legs {
            let Some(leg) = legs.iter().find(|leg| leg.make_leg() == stored_leg.make_leg()) else { continue };
            stored_leg.amount.decrease(leg.amount);
            self.disputed_account(leg).columns.voided.increase(leg.amount);
        }
        // The reservation has a leg on these accounts too, so none of them is archived.
        for leg in dispute.legs.extract_if(.., |leg| leg.amount == 0) {
            self.forget_leg(&leg.make_leg());
        }
        if dispute.legs.is_empty() {
            self.push_dispute_event(&before, DisputeStep::Voided, None, "");
        } else {
            self.put_dispute(dispute);
        }
    }

    pub(crate) fn push_dispute_event(
        &mut self,
        dispute: &Dispute,
        step: DisputeStep,
        actor: Option<&ActorName>,
        reason: &str,
    ) {
        let mut amounts = Amounts::NONE;
        for leg in &dispute.legs {
            keep_largest_debt(&mut amounts, self.lineages.get(leg.lineage).unit, leg.amount);
        }
        let Dispute { id, tenant, user, route, .. } = dispute.clone();
        let actor = actor.cloned();
        let reason = reason.to_owned();
        self.push_event(EventKind::Dispute(Box::new(DisputeEvent {
            step,
            id,
            tenant,
            user,
            route,
            amounts,
            actor,
            reason,
        })));
    }

    /// Compares the index with that of all rows.
    pub(crate) fn are_disputes_indexed(&self) -> bool {
        let mut fresh = DisputeIndex::default();
        for row in self.disputes.values() {
            fresh.count(&self.lineages, row, CountChange::Added);
        }
        fresh == self.derived.disputes
    }

    /// The accounts of a reservation that have a part of the excess.
    fn disputed_legs(&self, row: &BookReservation, excess: &Excess) -> Vec<DisputedLeg> {
        let legs = row.each_leg_but_rates().map(|(leg, leg_receipt)| DisputedLeg {
            lineage: leg.lineage,
            account: leg.account,
            amount: excess.on(self.leg_owner(&leg), leg_receipt.unit).into(),
        });
        legs.filter(|leg| leg.amount > 0).collect()
    }
}
