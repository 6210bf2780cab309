//! The command `IssueShard`. The amounts of an emergency shard are taken from all global, group and tenant limits that
//! apply, or from none. The same command extends a shard and fills it up, so a gateway that lost the answer can repeat
//! the command.
//!
//! An operator can also issue a shard as the fixed budget of a limiter. `holder.returns_unused()` is true for a gateway
//! and false for a limiter.

use std::sync::Arc;

use crate::answer::{Answer, Reason, Refusal, Rejection, Tier};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::{Book, LineageRequest, NewLineages, Path, compute_tier};
use crate::command::Request;
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::{GatewayName, LimitId, RouteName};
use crate::limits::{DURATION_MS_MAX, GATEWAY_KEPT_MS, SHARDS_MAX};
use crate::plan::{Emergency, Level, OnUnavailable};
use crate::record::{Lane, Leg, Lineage};
use crate::rules::SHARD_SLOTS;
use crate::shard::{
    Fence, GatewayRow, IssueShard, Shard, ShardHolder, ShardState, ShardStep, ShardSubject, ShardUsage,
    SlotReturn,
};
use crate::unit::{Amounts, Unit, saturate};

/// The plan's terms for a subject's shards.
struct ShardTerms {
    route: RouteName,
    /// `None`: a limiter's budget, which an operator bounds.
    emergency: Option<Emergency>,
    ttl_ms: u64,
    /// How long after its end its usage may still be reported, ms.
    close_grace_ms: u64,
    /// How long after its expiry its slots return, ms. `None`: they return at its end.
    slots_grace_ms: Option<u64>,
}

/// The gateway process that a shard is issued to. All zeros for a limiter.
#[derive(Clone, Copy, Default)]
struct GatewayProcess {
    boot_epoch: u64,
    registration: Fence,
}

impl ShardSubject {
    /// A request of this subject, without a user: limits below the tenant give nothing to shards.
    pub fn request(&self, amounts: Amounts) -> Request {
        Request {
            tenant: self.tenant.clone(),
            user: None,
            route: self.route.clone(),
            model: self.model.clone(),
            region: self.region.clone(),
            other_names: Default::default(),
            labels: Default::default(),
            amounts,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        }
    }
}

impl Book {
    pub(super) fn apply_issue_shard(&mut self, issue: &IssueShard) -> Result<Answer, Refusal> {
        check_amounts(issue)?;
        let start = self.check_holder(issue)?;
        self.extend_registration(issue.holder.name());
        // If the id is known, this command extends the shard at that index. Otherwise it creates a shard.
        let known = self.derived.shards.find(issue.id);
        match known {
            Some(row_index) => self.check_same_shard(row_index, issue)?,
            None => {
                self.check_id_time_is_fresh(issue.id.time_ms(), self.header.clock_ms)?;
                if self.shards.len() >= SHARDS_MAX {
                    return Err(Refusal::Overloaded { ceiling: "shards" });
                }
                self.check_accounts_under_old_rules(Lane::Enforced)?;
            }
        }
        let request =
            Request { other_names: issue.other_names.clone(), ..issue.subject.request(issue.amounts) };
        self.with_path(&request, |book, path| book.issue_on_path(path, issue, start, known))
    }

    /// Only the latest process of a gateway gets shards, and only with a signing key of the book.
    fn check_holder(&self, issue: &IssueShard) -> Result<GatewayProcess, Refusal> {
        let ShardHolder::Gateway { name, boot } = &issue.holder else { return Ok(GatewayProcess::default()) };
        let known = self.gateways.get(name).ok_or(Refusal::NotRegistered)?;
        if known.boot != *boot {
            return Err(Refusal::Fenced { boot_epoch: known.boot_epoch });
        }
        match issue.key {
            Some(key) if self.shard_keys.contains_key(&key) => {
                Ok(GatewayProcess { boot_epoch: known.boot_epoch, registration: known.fence })
            }
            _ => Err(invalid("key", "is not one of the keys that sign shards")),
        }
    }

    /// Extends the registration of a gateway that takes shards. Writes it only if half of the time has passed.
    fn extend_registration(&mut self, name: &GatewayName) {
        let now_ms = self.header.clock_ms;
        let known = self.gateways.get(name).filter(|row| row.forget_at_ms < now_ms.plus(GATEWAY_KEPT_MS / 2));
        if let Some(row) = known.cloned() {
            self.put_gateway(GatewayRow { forget_at_ms: now_ms.saturating_add(GATEWAY_KEPT_MS), ..row });
        }
    }

    fn check_same_shard(&self, row_index: u32, issue: &IssueShard) -> Result<(), Refusal> {
        let row = self.shards.get(row_index);
        let same = row.holder == issue.holder
            && row.subject == issue.subject
            && row.other_names == issue.other_names
            && row.amounts.unit_bits() == issue.amounts.unit_bits();
        if same && row.state == ShardState::Issued {
            Ok(())
        } else {
            Err(Refusal::ShardConflict { state: row.state })
        }
    }

    fn issue_on_path(
        &mut self,
        path: &mut Path,
        issue: &IssueShard,
        start: GatewayProcess,
        known: Option<u32>,
    ) -> Result<Answer, Refusal> {
        let terms = self.shard_terms(path, issue)?;
        self.check_legs(path)?;
        let unopened = self.touch_path(path, &issue.amounts)?;
        // A subject that is frozen or in debt gets no shard.
        self.judge_path(path, &Amounts::NONE, None, &unopened)?;
        // `has` is what the shard has already, and `more` below is what this command adds.
        let has = known.map_or(Amounts::NONE, |row_index| self.shards.get(row_index).amounts);
        if let Some(row_index) = known {
            self.check_extension(path, row_index, issue, &terms)?;
            if !has.is_empty() && !issue.holder.returns_unused() {
                // A limiter's budget never grows.
                return Ok(Answer::Shard(Arc::new(self.shards.get(row_index).clone())));
            }
        }
        let more = self.shard_amounts(path, issue, &has, &terms, &unopened).map_err(Refusal::Rejected)?;
        self.check_new_accounts(&unopened)?;
        self.open_legs(path, unopened);
        let legs = self.move_to_shard(path, &more, known.is_none(), issue.holder.returns_unused());
        let row_index = match known {
            Some(row_index) => row_index,
            None => self.insert_shard(issue, &terms),
        };
        self.write_issue(row_index, issue, start, &terms, &more, &legs);
        if let ShardHolder::Limiter { actor, .. } = &issue.holder {
            let row = self.shards.get(row_index);
            let mut event =
                row.to_event(ShardStep::Issued, &ShardUsage { spent: row.amounts, ..ShardUsage::default() });
            event.actor = Some(actor.clone());
            self.push_event(EventKind::Shard(Box::new(event)));
        }
        Ok(Answer::Shard(Arc::new(self.shards.get(row_index).clone())))
    }

    fn shard_terms(&self, path: &Path, issue: &IssueShard) -> Result<ShardTerms, Refusal> {
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let route = &plan.routes[path.route];
        if path.lane == Lane::Shadow {
            return Err(invalid("subject", "is in the shadow lane, where nothing is ever refused"));
        }
        let emergency = route.emergency.clone().filter(|_| route.on_unavailable == OnUnavailable::Shard);
        let (emergency, ttl_ms) = match (&issue.holder, emergency) {
            (ShardHolder::Limiter { .. }, _) => (None, issue.ttl_ms.unwrap_or(DURATION_MS_MAX)),
            (ShardHolder::Gateway { .. }, Some(emergency)) => {
                let ttl_ms = emergency.ttl_ms;
                (Some(emergency), ttl_ms)
            }
            (ShardHolder::Gateway { .. }, None) => {
                let problem = format!(
                    "route {:?} gives no shards: the plan must say `on_unavailable: shard` and `emergency` for it",
                    route.name
                );
                return Err(invalid("subject", problem));
            }
        };
        let returns_slots = self.header.rules_version >= SHARD_SLOTS
            && issue.holder.returns_unused()
            && issue.amounts.get(Unit::Slots).is_some();
        Ok(ShardTerms {
            route: route.name.clone(),
            emergency,
            ttl_ms,
            close_grace_ms: route.usage_deadline_ms_max,
            // As for a reservation: one deadline until its usage is unknown, and one more.
            slots_grace_ms: returns_slots.then(|| route.usage_deadline_ms.saturating_mul(2)),
        })
    }

    /// Refuses to extend a shard if its accounts are no longer the current ones, or if too much is in shards.
    fn check_extension(
        &self,
        path: &Path,
        row_index: u32,
        issue: &IssueShard,
        terms: &ShardTerms,
    ) -> Result<(), Refusal> {
        let row = self.shards.get(row_index);
        // The accounts that the shard would use now must be those that it was taken from. Each is identified by its
        // lineage and its account number.
        let counted = path.legs.iter().filter(|leg| row.amounts.get(leg.unit).is_some());
        let now = counted.map(|leg| {
            leg.row_index().map(|row_index| (row_index, self.lineages.get(row_index).current.number))
        });
        if row.route != terms.route || !now.eq(row.legs.iter().map(|leg| Some((leg.lineage, leg.account)))) {
            let starts = row.legs.iter().map(|leg| self.lineages.get(leg.lineage).current.epoch_start_ms);
            return Err(Refusal::EpochClosed { running_start_ms: starts.flatten().max() });
        }
        let Some(emergency) = &terms.emergency else { return Ok(()) };
        for leg in &row.legs {
            let lineage = self.lineages.get(leg.lineage);
            if lineage.is_over_shared(emergency.share_percent) {
                return Err(Refusal::Rejected(self.build_shard_rejection(
                    Some(lineage),
                    terms,
                    lineage.unit,
                    Reason::Held,
                )));
            }
        }
        for unit in Unit::ALL {
            if self.room_under_shard_caps(terms, issue.holder.name(), unit).is_some_and(|left| left < 0) {
                return Err(Refusal::Rejected(self.build_shard_rejection(None, terms, unit, Reason::Held)));
            }
        }
        Ok(())
    }

    /// The amount of a unit that is still free under the plan's caps on shards. `None`: there is no cap. Negative: the caps were
    /// lowered.
    fn room_under_shard_caps(&self, terms: &ShardTerms, gateway: &GatewayName, unit: Unit) -> Option<i128> {
        let emergency = terms.emergency.as_ref()?;
        // What the route's shards hold: those of all gateways, and those of this gateway.
        let (all, one) = self.derived.shards.held_amounts(&terms.route, gateway, unit);
        let left = |cap: Option<u64>, out: u128| cap.map(|cap| i128::from(cap).minus(out as i128));
        let lefts =
            [left(emergency.total_max.get(unit), all), left(emergency.per_gateway_max.get(unit), one)];
        lefts.into_iter().flatten().min()
    }

    /// The amounts to add to a shard. For each unit, this is the smallest amount that any limit or cap allows.
    fn shard_amounts(
        &self,
        path: &Path,
        issue: &IssueShard,
        has: &Amounts,
        terms: &ShardTerms,
        unopened: &NewLineages,
    ) -> Result<Amounts, Rejection> {
        let mut more = Amounts::NONE;
        for (unit, wanted) in issue.amounts.iter() {
            let has = u128::from(has.get(unit).unwrap_or(0));
            let mut gives = u128::from(wanted).saturating_sub(has);
            // The lineage that allows the least, and the reason, for a refusal. `None`: no limit has lowered the
            // amount.
            let mut least_by = (None, Reason::Held);
            if let Some(left) = self.room_under_shard_caps(terms, issue.holder.name(), unit) {
                gives = gives.min(u128::try_from(left).unwrap_or(0));
            }
            // This amount only selects the lineages that count the unit.
            let one = Amounts::NONE.with(unit, 1);
            for request in self
                .list_lineage_requests(path, &one, None, unopened)
                .filter(|request| request.amount.is_some())
            {
                let (most, reason) = match &terms.emergency {
                    Some(emergency) => request.lineage.max_shard_amount(emergency.share_percent),
                    None => (u128::from(request.lineage.clamp_to_available(u64::MAX)), Reason::Spent),
                };
                if most < gives {
                    gives = most;
                    least_by = (Some(request.lineage), reason);
                }
            }
            // A gateway accepts less than it wants, down to its minimum. A limiter gets its whole budget or nothing.
            let least =
                if issue.holder.returns_unused() { issue.minimum.get(unit).unwrap_or(1) } else { wanted };
            if has.plus(gives) < u128::from(least) {
                let (lineage, reason) = least_by;
                return Err(self.build_shard_rejection(lineage, terms, unit, reason));
            }
            more.set(unit, Some(saturate(gives)));
        }
        Ok(more)
    }

    /// The refusal of a shard. `by`: the limit that refuses. `None`: a cap of the plan refuses, and the refusal names the
    /// route.
    fn build_shard_rejection(
        &self,
        by: Option<&Lineage>,
        terms: &ShardTerms,
        unit: Unit,
        reason: Reason,
    ) -> Rejection {
        Rejection {
            generation: self.header.generation,
            limit: by.map_or_else(|| LimitId::from(&terms.route), |lineage| lineage.key.limit.clone()),
            level: by.map_or(Level::Global, |lineage| lineage.key.level()),
            unit,
            reason,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        }
    }

    /// Moves the amounts from the limits to the shard and returns the legs. The caller has checked that they fit.
    fn move_to_shard(&mut self, path: &Path, more: &Amounts, is_new: bool, is_lent: bool) -> Vec<Leg> {
        let mut legs = Vec::new();
        for leg in &path.legs {
            let (Some(row_index), Some(amount)) = (leg.row_index(), more.get(leg.unit)) else { continue };
            self.cancel_drop(row_index);
            let row = self.lineages.get_mut(row_index);
            row.move_to_shard(u128::from(amount), is_lent || leg.unit == Unit::Slots);
            if is_new {
                row.add_leg();
            }
            legs.push(Leg { lineage: row_index, account: row.current.number, amount });
        }
        legs
    }

    /// An empty row, for [`Book::write_issue`] to fill.
    fn insert_shard(&mut self, issue: &IssueShard, terms: &ShardTerms) -> u32 {
        let shard = Shard {
            id: issue.id,
            holder: issue.holder.clone(),
            subject: issue.subject.clone(),
            route: terms.route.clone(),
            state: ShardState::Issued,
            in_runs: Amounts::NONE,
            amounts: Amounts::NONE,
            legs: Default::default(),
            generation: 0,
            epoch_start_ms: 0,
            tier: Tier::Normal,
            boot_epoch: 0,
            registration: Fence::default(),
            fence: Fence::default(),
            issued_at_ms: 0,
            expires_at_ms: 0,
            lost_at_ms: 0,
            key: None,
            end: None,
            slot_return: SlotReturn::AtEnd,
            other_names: issue.other_names.clone(),
        };
        let row_index = self.shards.insert(shard);
        self.derived.shards.add(row_index, self.shards.get(row_index));
        row_index
    }

    fn write_issue(
        &mut self,
        row_index: u32,
        issue: &IssueShard,
        start: GatewayProcess,
        terms: &ShardTerms,
        more: &Amounts,
        legs: &[Leg],
    ) {
        let now_ms = self.header.clock_ms;
        let generation = self.header.generation;
        let fence = self.fence();
        let lineages = || legs.iter().map(|leg| self.lineages.get(leg.lineage));
        let tiers = legs.iter().zip(lineages()).map(|(leg, lineage)| {
            let held_before = self.held_on_earlier_accounts(leg.lineage, lineage);
            compute_tier(&LineageRequest::new(lineage, None, held_before), self.header.rules_version)
        });
        let tier = tiers.max().unwrap_or_default();
        let epoch_start_ms = lineages().filter_map(|lineage| lineage.current.epoch_start_ms).max();
        self.change_shard(row_index, |row| {
            for (unit, amount) in more.iter() {
                row.amounts.set(unit, Some(row.amounts.get(unit).unwrap_or(0).plus(amount)));
            }
            if row.legs.is_empty() {
                row.legs = legs.iter().copied().collect();
            } else {
                for (leg, more) in row.legs.iter_mut().zip(legs) {
                    leg.amount.increase(more.amount);
                }
            }
            row.generation = generation;
            row.epoch_start_ms = epoch_start_ms.unwrap_or(0);
            row.tier = tier;
            row.boot_epoch = start.boot_epoch;
            row.registration = start.registration;
            row.fence = fence;
            row.issued_at_ms = now_ms;
            row.expires_at_ms = now_ms.saturating_add(terms.ttl_ms);
            row.lost_at_ms = row.expires_at_ms.saturating_add(terms.close_grace_ms);
            row.slot_return = terms
                .slots_grace_ms
                .map_or(SlotReturn::AtEnd, |ms| SlotReturn::At(row.expires_at_ms.saturating_add(ms)));
            row.key = issue.key;
        });
    }
}

fn check_amounts(issue: &IssueShard) -> Result<(), Refusal> {
    if issue.amounts.is_empty() {
        return Err(invalid("amounts", "are missing"));
    }
    if let Some((unit, _)) = issue.amounts.iter().find(|(_, amount)| *amount == 0) {
        return Err(invalid("amounts", format!("{unit} must be at least 1")));
    }
    for (unit, least) in issue.minimum.iter() {
        match issue.amounts.get(unit) {
            None => return Err(invalid("minimum", format!("{unit} is not asked for"))),
            Some(requested) if least > requested => {
                return Err(invalid("minimum", format!("{unit} is over what is asked")));
            }
            Some(_) => {}
        }
    }
    match issue.ttl_ms {
        Some(_) if issue.holder.returns_unused() => {
            Err(invalid("ttl_ms", "is the plan's for a gateway's shard"))
        }
        Some(ttl_ms) if ttl_ms == 0 || ttl_ms > DURATION_MS_MAX => {
            Err(invalid("ttl_ms", format!("must be 1 to {DURATION_MS_MAX}")))
        }
        _ => Ok(()),
    }
}
