//! Finds the lineages of a path, opens those that are new, and holds amounts on them.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::Refusal;
use crate::book::{Book, Ceiling, CountChange, Legs, MissingEpochBounds, Path, PathLeg};
use crate::capacity::BudgetHold;
use crate::exact::Exact;
use crate::ids::TenantId;
use crate::limits::LEGS_MAX;
use crate::record::{Lane, Leg, Lineage};
use crate::rules::{MANY_LEGS, TENANT_SHARES};
use crate::unit::Amounts;

/// The lineages of a path that the book does not have yet. Each is in the state of a newly opened lineage, and comes with its
/// index in the path.
pub(crate) type NewLineages = SmallVec<(usize, Box<Lineage>), 2>;

impl Book {
    /// Advances the path's lineages to now. Lineages that the book does not have are returned, not stored, because a refused
    /// request opens no account.
    pub(crate) fn touch_path(
        &mut self,
        path: &mut Path,
        amounts: &Amounts,
    ) -> Result<NewLineages, MissingEpochBounds> {
        let mut unopened = NewLineages::new();
        for leg_index in 0..path.legs.len() {
            self.find_leg(path, leg_index);
            let leg = path.legs[leg_index];
            match leg.row_index() {
                Some(row_index) => self.touch(row_index)?,
                None if amounts.get(leg.unit).is_some() => {
                    let opened = self.open_leg(path, &leg)?;
                    unopened.extend(opened.map(|lineage| (leg_index, Box::new(lineage))));
                }
                None => {}
            }
        }
        Ok(unopened)
    }

    /// Creates a new lineage for a leg of a path.
    fn open_leg(&mut self, path: &Path, leg: &PathLeg) -> Result<Option<Lineage>, MissingEpochBounds> {
        let Some(plan) = self.generations.plan() else { return Ok(None) };
        let key = Arc::new(path.lineage_names(&plan.published.plan.limits[leg.limit]).to_key());
        self.open_from_template(&key, leg.unit)
    }

    /// Finds the row of a path's leg, if it is no longer where it was found last.
    fn find_leg(&self, path: &mut Path, leg_index: usize) {
        let leg = path.legs[leg_index];
        // A row index can be reused for another lineage. The row's number shows whether it is still the same one.
        if leg.found.is_some_and(|(row_index, number)| self.lineages.number(row_index) == Some(number)) {
            return;
        }
        let Some(plan) = self.generations.plan() else { return };
        let names = path.lineage_names(&plan.published.plan.limits[leg.limit]);
        let row_index = self.derived.find_lineage(&self.lineages, names);
        let found = row_index.and_then(|row_index| Some((row_index, self.lineages.number(row_index)?)));
        if found != leg.found {
            path.legs[leg_index].found = found;
            path.last = None;
        }
    }

    /// The path's legs that have a lineage, each with that lineage.
    pub(super) fn list_lineages<'a>(
        &'a self,
        path: &'a Path,
        unopened: &'a NewLineages,
    ) -> impl Iterator<Item = (&'a PathLeg, &'a Lineage)> + Clone {
        path.legs.iter().enumerate().filter_map(move |(leg_index, leg)| {
            let lineage: &Lineage = match leg.row_index() {
                Some(row_index) => self.lineages.get(row_index),
                None => &unopened.iter().find(|(known, _)| *known == leg_index)?.1,
            };
            Some((leg, lineage))
        })
    }

    /// Before [`TENANT_SHARES`], a lane with too many accounts also refuses requests that need no new one.
    pub(crate) fn check_accounts_under_old_rules(&self, lane: Lane) -> Result<(), Refusal> {
        if self.header.rules_version < TENANT_SHARES { self.check_new_account(lane, None) } else { Ok(()) }
    }

    /// Refuses to open these lineages if their lane or their tenant has too many accounts, or too many values of a label.
    pub(crate) fn check_new_accounts(&self, unopened: &NewLineages) -> Result<(), Refusal> {
        if self.header.rules_version < TENANT_SHARES {
            return Ok(());
        }
        unopened.iter().try_for_each(|(_, new)| {
            self.check_new_values(&new.key)?;
            self.check_new_account(new.key.lane, new.key.tenant.as_ref())
        })
    }

    /// Each lane has its own ceiling, so that accounts of the shadow lane never cause a refusal.
    pub(crate) fn check_new_account(&self, lane: Lane, tenant: Option<&TenantId>) -> Result<(), Refusal> {
        self.check_ceiling(
            if lane == Lane::Shadow { Ceiling::ShadowAccounts } else { Ceiling::Accounts },
            tenant,
        )
    }

    /// Refuses a path with more limits than a reservation can have legs.
    pub(crate) fn check_legs(&self, path: &Path) -> Result<(), Refusal> {
        if path.legs.len() > LEGS_MAX && self.header.rules_version < MANY_LEGS {
            return Err(Refusal::Overloaded { ceiling: "legs" });
        }
        Ok(())
    }

    /// Holds the amounts on the path's lineages. The caller has checked that they fit.
    pub(crate) fn hold_path(
        &mut self,
        path: &mut Path,
        amounts: &Amounts,
        rate_tokens: Option<u64>,
        budget_hold: Option<&BudgetHold>,
        unopened: NewLineages,
    ) -> Legs {
        self.open_legs(path, unopened);
        let mut legs = Legs::new();
        for leg in &path.legs {
            let (Some(row_index), Some(amount)) = (leg.row_index(), leg.select_amount(amounts, rate_tokens))
            else {
                continue;
            };
            self.cancel_drop(row_index);
            let (row, tag) = self.lineages.get_mut_with_tag(row_index);
            let on_budget =
                budget_hold.filter(|_| row.is_budget()).and_then(|hold| hold.amounts.get(leg.unit));
            let amount = on_budget.unwrap_or(amount);
            row.hold(amount);
            legs.push(Leg { lineage: row_index, account: row.current.number, amount });
            self.derived.tally.held_by_legs[leg.unit as usize].increase(u128::from(amount));
            self.derived.sums.hold(tag, amount);
        }
        legs
    }

    /// Stores the lineages that `touch_path` opened.
    pub(crate) fn open_legs(&mut self, path: &mut Path, unopened: NewLineages) {
        for (leg_index, lineage) in unopened {
            let row_index = self.lineages.insert(*lineage);
            self.index_lineage(row_index);
            self.count_account(row_index, CountChange::Added);
            self.note_opened(row_index);
            self.entry.new_rows.lineages.increase(1);
            path.legs[leg_index].found = self.lineages.number(row_index).map(|number| (row_index, number));
            path.last = None;
        }
    }
}
