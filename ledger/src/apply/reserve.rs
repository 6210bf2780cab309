//! The command `Reserve` decides whether a request fits its limits. It finds the request's path and touches each
//! lineage on it. Then it holds the amounts on all of them, or on none. `book/mod.rs` has an example.

use smallvec::SmallVec;

use std::sync::Arc;

use crate::answer::{Extras, Hold, Refusal, State, Tier};
use crate::apply::{CommandOutcome, invalid};
use crate::book::judge;
use crate::book::{
    Book, BookReservation, Ceiling, CountChange, IdRow, Legs, LineageRequest, MissingEpochBounds, Path,
    PathLeg, RowKind, amounts_at_full_rate, can_share, cut_rate_tokens,
};
use crate::capacity::ReserveOptions;
use crate::command::{Request, Reserve};
use crate::exact::Exact;
use crate::ids::TenantId;
use crate::labels::{Labels, SentLabels};
use crate::limits::LEGS_MAX;
use crate::plan::{OtherNames, Route};
use crate::record::{Freeze, FreezeScope, Lane, Leg, Lineage};
use crate::rules::NEIGHBOURS;
use crate::shadow::ShadowDecision;
use crate::unit::{Amounts, Unit};
use crate::usage::Named;

/// The lineages of a path that the book does not have yet. Each is in the state of a newly opened lineage, and comes with its
/// index in the path.
pub(super) type NewLineages = SmallVec<[(usize, Box<Lineage>); 2]>;

/// The decision on a request, ready to be booked.
pub(super) struct Admission {
    pub(super) requested: Amounts,
    pub(super) amounts: Amounts,
    /// What the legs on rates hold; `None`: they hold `tokens`, or there are none.
    pub(super) rate_tokens: Option<u64>,
    pub(super) tier: Tier,
    pub(super) legs: Legs,
    pub(super) shadow: Option<Arc<ShadowDecision>>,
    pub(super) hold_ttl_ms: u64,
    pub(super) grace_ms: u64,
    /// Whether a gateway runs the request itself.
    pub(super) by_gateway: bool,
}

impl Book {
    /// `by_gateway`: a gateway runs the request itself.
    pub(super) fn apply_reserve(
        &mut self,
        reserve: &Reserve,
        labels: &SentLabels,
        options: &ReserveOptions,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        check_gateway_options(options, by_gateway)?;
        // The labels that the caller names are part of the request's digest. So the same id with other labels is a
        // conflict.
        let labelled;
        let reserve = if labels.named.is_empty() {
            reserve
        } else {
            labelled = Reserve {
                request_digest: labels.named.digest_with(reserve.request_digest),
                ..reserve.clone()
            };
            &labelled
        };
        if let Some(found) = self.find_by_id_or_key(reserve) {
            if let Some(row_index) = self.find_retried_by_key(found, reserve, options) {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            return self.repeat_reserve(found, reserve, by_gateway);
        }
        self.check_id_is_fresh(reserve.id)?;
        self.check_ceiling(Ceiling::OpenReservations, Some(&reserve.request.tenant))?;
        self.check_ceiling(Ceiling::Reservations, Some(&reserve.request.tenant))?;
        let other_names = &options.other_names;
        // A reserve for one attempt at a provider uses the limits of that upstream, and its path is not cached.
        if let Some(upstream) = &options.upstream {
            let mut path = Path::from_upstream_attempt(
                &self.generations,
                &reserve.request,
                other_names,
                upstream,
                by_gateway,
            )?;
            return self.reserve_on_path(&mut path, reserve, options, by_gateway);
        }
        let (cache_index, mut path) =
            self.derived.paths.lend(&self.generations, &reserve.request, other_names, labels)?;
        let answer = match path.lane {
            Lane::Enforced => self.reserve_on_path(&mut path, reserve, options, by_gateway),
            Lane::Shadow => self.reserve_in_shadow(&mut path, reserve, options, by_gateway),
        };
        self.derived.paths.give_back(cache_index, path);
        answer
    }

    /// The row with a reserve's id, else the one with its idempotency key.
    pub(crate) fn find_by_id_or_key(&self, reserve: &Reserve) -> Option<IdRow> {
        self.find_by_id(reserve.id).or_else(|| {
            let row_index = self.find_key(&reserve.request.tenant, reserve.key.as_ref()?)?;
            Some(IdRow::Reservation(row_index))
        })
    }

    /// The row index of `found`, if [`ReserveOptions::key_only`] makes its receipt the answer. A report was never run, so it is
    /// no earlier attempt of a request.
    pub(crate) fn find_retried_by_key(
        &self,
        found: IdRow,
        reserve: &Reserve,
        options: &ReserveOptions,
    ) -> Option<u32> {
        let IdRow::Reservation(row_index) = found else { return None };
        if !options.key_only {
            return None;
        }
        let row = self.reservations.get(row_index);
        let is_report = row.extras.as_ref().is_some_and(|extras| extras.reported);
        (row.id != reserve.id && row.is_run_by_gateway() && !is_report).then_some(row_index)
    }

    /// Answers a known id or key: the same request gets the same receipt, whatever else has changed.
    pub(super) fn repeat_reserve(
        &self,
        found: IdRow,
        reserve: &Reserve,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        match found {
            IdRow::Tombstone(_) => Err(Refusal::WrongState { state: State::Released }),
            IdRow::Reservation(row_index) => {
                let row = self.reservations.get(row_index);
                // A caller can make a reservation with the key that its gateway will use. The gateway must not run under it.
                let is_callers =
                    by_gateway && row.id != reserve.id && row.ended.is_none() && !row.is_run_by_gateway();
                if row.request_digest == reserve.request_digest && !is_callers {
                    Ok(CommandOutcome::Reservation(row_index))
                } else {
                    Err(Refusal::Conflict { state: self.current_state(&row) })
                }
            }
        }
    }

    /// Before [`NEIGHBOURS`], a lane with too many accounts also refuses requests that need no new one.
    pub(super) fn check_accounts_under_old_rules(&self, lane: Lane) -> Result<(), Refusal> {
        if self.header.rules_version < NEIGHBOURS { self.check_new_account(lane, None) } else { Ok(()) }
    }

    /// Refuses to open these lineages if their lane or their tenant has too many accounts, or too many values of a label.
    pub(super) fn check_new_accounts(&self, unopened: &NewLineages) -> Result<(), Refusal> {
        if self.header.rules_version < NEIGHBOURS {
            return Ok(());
        }
        unopened.iter().try_for_each(|(_, new)| {
            self.check_new_values(&new.key)?;
            self.check_new_account(new.key.lane, new.key.tenant.as_ref())
        })
    }

    /// Each lane has its own ceiling, so that accounts of the shadow lane never cause a refusal.
    pub(super) fn check_new_account(&self, lane: Lane, tenant: Option<&TenantId>) -> Result<(), Refusal> {
        self.check_ceiling(
            if lane == Lane::Shadow { Ceiling::ShadowAccounts } else { Ceiling::Accounts },
            tenant,
        )
    }

    /// Refuses a path with more limits than a reservation can have legs.
    pub(crate) fn check_legs(&self, path: &Path) -> Result<(), Refusal> {
        if path.legs.len() > LEGS_MAX && self.header.rules_version < NEIGHBOURS {
            return Err(Refusal::Overloaded { ceiling: "legs" });
        }
        Ok(())
    }

    fn reserve_on_path(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        options: &ReserveOptions,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let route = &plan.routes[path.route];
        let requested = path.check_request(&reserve.request, route)?;
        path.check_labels()?;
        let hold_ttl_ms = reserve.request.hold_ttl_ms.unwrap_or(route.hold_ttl_ms);
        let grace_ms = plan.expiring_grace_ms;
        self.check_accounts_under_old_rules(Lane::Enforced)?;
        self.check_legs(path)?;
        let unopened = self.touch_path(path, &requested)?;
        let rate_tokens = self.find_rate_tokens(path, &reserve.request, options, &unopened);
        let granted = self.grant(path, &requested, rate_tokens, &reserve.request, options, &unopened);
        let (amounts, tier) =
            granted.inspect_err(|_| self.note_refusal(path, &reserve.request.amounts_least()))?;
        self.check_new_accounts(&unopened)?;
        let legs = self.hold_path(path, &amounts, rate_tokens, unopened);
        let admission = Admission {
            requested,
            amounts,
            rate_tokens,
            tier,
            legs,
            shadow: None,
            hold_ttl_ms,
            grace_ms,
            by_gateway,
        };
        Ok(self.book_reservation(path, reserve, admission))
    }

    /// Stores a reservation whose legs are held already.
    pub(super) fn book_reservation(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        admission: Admission,
    ) -> CommandOutcome {
        let row = self.new_reservation(path, reserve, admission);
        let applied = self.answer_with_receipt(&row);
        // If the next command starts this reservation, that command stores the row. So the row is written only once.
        if self.derived.start_follows && self.current_state(&row) == State::Reserved {
            self.derived.unstored = Some(row);
        } else {
            self.store_new_reservation(&row);
        }
        applied
    }

    /// The row of a reservation whose legs are held already.
    #[inline]
    pub(super) fn new_reservation(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        admission: Admission,
    ) -> BookReservation {
        let Admission {
            requested,
            amounts,
            rate_tokens,
            tier,
            legs,
            shadow,
            hold_ttl_ms,
            grace_ms,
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
            expires_at_ms: now_ms.saturating_add(hold_ttl_ms),
            grace_ms,
            operation: None,
            started_at_ms: 0,
            unknown_at_ms: 0,
            shadow,
            ended: None,
            extras: build_extras(reserve, &requested, &amounts, by_gateway),
        }
    }

    /// Adds a reservation to its table, and to all indexes and sums. Returns its row index.
    pub(super) fn store_new_reservation(&mut self, row: &BookReservation) -> u32 {
        self.derived.shares.count_reservation(row, CountChange::Added);
        self.mark_values_used(&row.hold.subject.tenant, &row.hold.labels, row.lane());
        self.derived.sums.add_reservation(row);
        let row_index = self.reservations.insert(row);
        self.derived.add_id(row.id, IdRow::Reservation(row_index));
        self.derived.keys.add(row, row_index);
        self.derived.holds.add(&row.hold, row_index);
        self.derived.tally.increment(row.state);
        self.schedule_reservation_timer(row_index, row);
        self.derived.new_rows.reservations.increase(1);
        row_index
    }

    /// Advances the path's lineages to now. Lineages that the book does not have are returned, not stored, because a refused
    /// request opens no account.
    pub(super) fn touch_path(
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
    fn list_lineages<'a>(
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

    /// What the path's rates hold, if they have an amount of their own.
    #[inline]
    pub(super) fn find_rate_tokens(
        &self,
        path: &Path,
        request: &Request,
        options: &ReserveOptions,
        unopened: &NewLineages,
    ) -> Option<u64> {
        let rates = self.list_lineages(path, unopened).filter(|(leg, _)| leg.is_rate);
        cut_rate_tokens(request, options, rates.map(|(_, lineage)| lineage))
    }

    /// The path's lineages with the amount that is requested of each.
    pub(super) fn list_lineage_requests<'a>(
        &'a self,
        path: &'a Path,
        amounts: &'a Amounts,
        rate_tokens: Option<u64>,
        unopened: &'a NewLineages,
    ) -> impl Iterator<Item = LineageRequest<'a>> + Clone {
        self.list_lineages(path, unopened).map(move |(leg, lineage)| LineageRequest {
            lineage,
            amount: leg.select_amount(amounts, rate_tokens),
            held_before: leg
                .row_index()
                .map_or(0, |row_index| self.held_on_earlier_accounts(row_index, lineage)),
        })
    }

    /// The amounts that are granted, and their tier. If there is a minimum, a limit refuses only if it cannot give that.
    pub(super) fn grant(
        &self,
        path: &Path,
        requested: &Amounts,
        rate_tokens: Option<u64>,
        request: &Request,
        options: &ReserveOptions,
        unopened: &NewLineages,
    ) -> Result<(Amounts, Tier), Refusal> {
        if request.minimum.is_empty() {
            return Ok((*requested, self.judge_path(path, requested, rate_tokens, unopened)?));
        }
        // A rate that holds `rate_tokens` holds the same whatever is granted, so it never reduces the grant.
        let reducing = self
            .list_lineages(path, unopened)
            .filter(|(leg, _)| !leg.is_rate || rate_tokens.is_none())
            .map(|(_, lineage)| lineage);
        // With this option, a momentary shortage of a rate limit does not reduce the grant.
        if options.full_rate {
            let granted = amounts_at_full_rate(request, reducing);
            return Ok((granted, self.judge_path(path, &granted, rate_tokens, unopened)?));
        }
        self.judge_path(path, &request.amounts_least(), rate_tokens, unopened)?;
        let granted = most_that_fits(requested, &request.minimum, reducing);
        Ok((granted, self.judge_path(path, &granted, rate_tokens, unopened)?))
    }

    pub(super) fn judge_path(
        &self,
        path: &Path,
        amounts: &Amounts,
        rate_tokens: Option<u64>,
        unopened: &NewLineages,
    ) -> Result<Tier, Refusal> {
        let lineage_requests = self.list_lineage_requests(path, amounts, rate_tokens, unopened);
        let freeze = self.find_freeze_for_path(path);
        judge(lineage_requests, freeze, self.header.clock_ms, self.header.generation, &self.calendars)
    }

    /// The freeze that applies to requests on a path.
    pub(crate) fn find_freeze_for_path(&self, path: &Path) -> Option<&Freeze> {
        if self.freezes.is_empty() || path.upstream.is_some() {
            return None;
        }
        let subject = &path.subject;
        let of_route =
            FreezeScope::of_route(subject.tenant.clone(), subject.user.clone(), subject.route.clone());
        self.find_widest_freeze(
            &FreezeScope { model: path.model.clone(), region: path.region.clone(), ..of_route },
            &path.other_names,
            &path.labels,
        )
    }

    /// The widest freeze that covers requests with exactly these names and labels. It may name any name of the model.
    pub(crate) fn find_widest_freeze(
        &self,
        request: &FreezeScope,
        other_names: &OtherNames,
        labels: &Labels,
    ) -> Option<&Freeze> {
        if self.derived.shares.row_count(Some(&request.tenant), RowKind::Freeze) == 0 {
            return None;
        }
        [Labels::NONE]
            .into_iter()
            .chain(labels.iter_single_labels())
            .find_map(|label| self.find_freeze_with_label(request, other_names, label))
    }

    /// As [`Book::find_widest_freeze`], among the freezes with exactly this label.
    fn find_freeze_with_label(
        &self,
        request: &FreezeScope,
        other_names: &OtherNames,
        label: Labels,
    ) -> Option<&Freeze> {
        // A freeze without a user, a model or a region covers all of them. So each is tried as `None` first.
        let mut key = (request.clone(), label);
        for user in iter_none_then_value(&request.user) {
            key.0.user = user;
            let names = other_names.all_names(request.model.as_ref()).cloned();
            for model in std::iter::once(None).chain(names.map(Some)) {
                key.0.model = model;
                for region in iter_none_then_value(&request.region) {
                    key.0.region = region;
                    if let Some(freeze) = self.freezes.get(&key) {
                        return Some(freeze);
                    }
                }
            }
        }
        None
    }

    /// Returns the hold for a new reservation. To save memory, it reuses the hold of the path's last reservation if
    /// possible. Otherwise the path remembers the new hold.
    fn share_hold(&mut self, path: &mut Path, legs: &[Leg], has_rate_legs: bool) -> Arc<Hold> {
        let in_shadow = path.lane == Lane::Shadow;
        let mut rate_lineages = SmallVec::<[u32; 4]>::new();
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

    /// Holds the amounts on the path's lineages. The caller has checked that they fit.
    pub(super) fn hold_path(
        &mut self,
        path: &mut Path,
        amounts: &Amounts,
        rate_tokens: Option<u64>,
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
            row.hold(amount);
            legs.push(Leg { lineage: row_index, account: row.current.number, amount });
            self.derived.tally.held_by_legs[leg.unit as usize].increase(u128::from(amount));
            self.derived.sums.hold(tag, amount);
        }
        legs
    }

    /// Stores the lineages that `touch_path` opened.
    pub(super) fn open_legs(&mut self, path: &mut Path, unopened: NewLineages) {
        for (leg_index, lineage) in unopened {
            let row_index = self.lineages.insert(*lineage);
            self.index_lineage(row_index);
            self.count_account(row_index, CountChange::Added);
            self.note_opened(row_index);
            self.derived.new_rows.lineages.increase(1);
            path.legs[leg_index].found = self.lineages.number(row_index).map(|number| (row_index, number));
            path.last = None;
        }
    }
}

/// For each unit with a minimum, the smallest amount available on any of the lineages, up to the requested amount. The caller
/// has checked that the minimum fits.
fn most_that_fits<'a>(
    requested: &Amounts,
    minimum: &Amounts,
    lineages: impl Iterator<Item = &'a Lineage>,
) -> Amounts {
    let mut granted = *requested;
    for lineage in lineages.filter(|lineage| minimum.get(lineage.unit).is_some()) {
        let fitting = granted.get(lineage.unit).map(|wanted| lineage.clamp_to_available(wanted));
        granted.set(lineage.unit, fitting);
    }
    granted
}

/// The extras of a receipt: the gateway's mark, the idempotency key, and the requested amounts of units of which less was granted.
fn build_extras(
    reserve: &Reserve,
    requested: &Amounts,
    granted: &Amounts,
    by_gateway: bool,
) -> Option<Arc<Extras>> {
    if !by_gateway && requested == granted && reserve.key.is_none() {
        return None;
    }
    let mut cut = *requested;
    for unit in Unit::ALL.into_iter().filter(|unit| requested.get(*unit) == granted.get(*unit)) {
        cut.set(unit, None);
    }
    Some(Arc::new(Extras { asked: cut, key: reserve.key.clone(), by_gateway, ..Extras::default() }))
}

/// Refuses `key_only` and `rate_tokens` from all but a gateway. Nobody else could tell whether the receipt is for the same
/// request, and a caller could pass its rates with a small number.
pub(crate) fn check_gateway_options(options: &ReserveOptions, by_gateway: bool) -> Result<(), Refusal> {
    const PROBLEM: &str = "can be set only by a gateway, for a request that it runs itself";
    if options.key_only && !by_gateway {
        return Err(invalid("key_only", PROBLEM));
    }
    if options.rate_tokens.is_some() && !by_gateway {
        return Err(invalid("rate_tokens", PROBLEM));
    }
    Ok(())
}

pub(crate) fn no_plan_refusal() -> Refusal {
    invalid("plan", "no plan is published yet")
}

pub(crate) fn no_route_refusal(request: &Request) -> Refusal {
    invalid("route", format!("no route of the active plan matches {:?}", request.route))
}

impl Route {
    /// Makes the checks of a reserve that need no book: amounts, minimum, hold TTL and `reservation_max`.
    ///
    /// # Errors
    /// The ledger would refuse the request as invalid.
    pub fn check_request(&self, request: &Request, lane: Lane) -> Result<Amounts, Refusal> {
        match lane {
            Lane::Enforced => check_request(request, self),
            Lane::Shadow => check_form(request, self),
        }
    }
}

/// Checks a request against its route. Returns the requested amounts, with defaults.
pub(crate) fn check_request(request: &Request, route: &Route) -> Result<Amounts, Refusal> {
    let amounts = check_form(request, route)?;
    match find_unit_over_reservation_max(&amounts, route) {
        Some(unit) => {
            let problem = format!("{unit} is over the largest single reservation of route {:?}", route.name);
            Err(invalid("amounts", problem))
        }
        None => Ok(amounts),
    }
}

/// The first unit of which a request asks for more than the route's `reservation_max`.
pub(super) fn find_unit_over_reservation_max(amounts: &Amounts, route: &Route) -> Option<Unit> {
    let over =
        |(unit, amount): &(Unit, u64)| route.reservation_max.get(*unit).is_some_and(|most| *amount > most);
    amounts.iter().find(over).map(|(unit, _)| unit)
}

/// Like `check_request`, but accepts a request over the route's `reservation_max`.
pub(crate) fn check_form(request: &Request, route: &Route) -> Result<Amounts, Refusal> {
    let amounts = request.amounts_asked();
    if let Some((unit, _)) = amounts.iter().find(|(unit, amount)| *amount == 0 && *unit != Unit::Micros) {
        return Err(invalid("amounts", format!("{unit} must be at least 1")));
    }
    check_minimum(&request.minimum, &amounts)?;
    match request.hold_ttl_ms {
        Some(0) => Err(invalid("hold_ttl_ms", "must be at least 1")),
        Some(ttl) if ttl > route.hold_ttl_ms_max => Err(invalid(
            "hold_ttl_ms",
            format!("is over the route's maximum of {} ms", route.hold_ttl_ms_max),
        )),
        _ => Ok(amounts),
    }
}

/// Checks that each minimum is of a requested unit, and not larger than the requested amount.
fn check_minimum(minimum: &Amounts, requested: &Amounts) -> Result<(), Refusal> {
    for (unit, least) in minimum.iter() {
        let problem = match requested.get(unit) {
            _ if least == 0 && unit != Unit::Micros => format!("{unit} must be at least 1"),
            None => format!("{unit} is not asked for"),
            Some(requested) if least > requested => format!("{unit} is over what is asked"),
            Some(_) => continue,
        };
        return Err(invalid("minimum", problem));
    }
    Ok(())
}

/// Yields `None`, and then the value if there is one.
fn iter_none_then_value<T: Clone>(value: &Option<T>) -> impl Iterator<Item = Option<T>> {
    std::iter::once(None).chain(value.clone().map(Some))
}
