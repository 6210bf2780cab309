//! The naive model of the whole book: plain lists, searched from the beginning.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_ledger::answer::{Reason, State, Tier};
use holdfast_ledger::command::{
    Command, Correct, LowerHold, Release, Renew, Report, ReportUnknown, Request, Reserve, ResolveUnknown,
    Sender, Settle, Start,
};
use holdfast_ledger::credential::Credential;
use holdfast_ledger::ids::{CredentialId, LimitId, RouteName, TenantId};
use holdfast_ledger::limits::{ID_AHEAD_MS, ID_WINDOW_MS};
use holdfast_ledger::plan::{Level, Plan, Route, Rule};
use holdfast_ledger::record::Lane;
use holdfast_ledger::traffic::ReportTraffic;
use holdfast_ledger::usage::reversal::{Obstacle, Part};
use holdfast_ledger::webhook::Webhook;
use holdfast_ledger::{Adjust, Amounts, OtherNames, ReservationId, SentLabels, Unit};

use crate::decide::{actual_of, hit, lane_of, reason_rank, route_of, tier_of};
use crate::excess::Disputed;
use crate::labels::Value;
use crate::lineage::Fact;
use crate::rows::{Era, Happening, Reservation};
use crate::subject::{Key, Subject};
use crate::verdict::{Leg, No, Shadow, Sketch, Verdict, words_for};

/// The model.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub clock_ms: u64,
    pub revision: u64,
    pub floor_ms: u64,
    pub eras: Vec<Era>,
    pub reservations: Vec<Reservation>,
    /// Id, and when it is forgotten.
    tombstones: Vec<(ReservationId, u64)>,
    /// The command, its lineage, its answer, and when it is forgotten.
    pub adjustments: Vec<(Adjust, Key, Verdict, u64)>,
    /// Every reservation that was ever settled, with its usage.
    pub booked: BTreeMap<ReservationId, (Reservation, Amounts)>,
    /// What a budget has not got back of a correction, because its usage was 0 by then.
    pub withheld: BTreeMap<(ReservationId, Key), u64>,
    /// All reversals, each with its booking.
    pub reversals: Vec<(ReservationId, Part)>,
    pub frozen: BTreeSet<Subject>,
    pub disputed: Vec<Disputed>,
    pub webhooks: BTreeMap<TenantId, Webhook>,
    pub credentials: Vec<(CredentialId, Credential)>,
    /// The traffic reports that count, with their times.
    pub traffic: Vec<(u64, ReportTraffic)>,
    /// Everything that ever happened to any lineage, in order.
    pub log: Vec<(u64, Happening)>,
    pub units: BTreeMap<Key, Unit>,
    /// Counts of the shadow lane's decisions, by route.
    pub shadow: BTreeMap<(RouteName, Shadow), u64>,
    /// The labels of the command that is being decided.
    pub sent: SentLabels,
    /// The other names of its model.
    pub other_names: OtherNames,
    /// Its `rate_tokens`.
    pub rate_tokens: Option<u64>,
    /// Whether a gateway runs its request.
    by_gateway: bool,
    /// The departments that commands have set.
    pub departments: BTreeMap<TenantId, String>,
    /// The values that may be live, each with the time of its last use.
    pub values: BTreeMap<Value, u64>,
    /// Whether the book has found too many values for the command that is being decided.
    pub book_is_full: bool,
    /// The lineages that have refused a request, and admitted none since.
    pub refused: BTreeSet<Key>,
    /// The rules that this run has met.
    pub seen: BTreeSet<&'static str>,
}

impl Model {
    pub fn generation(&self) -> u64 {
        self.eras.last().map_or(0, |era| era.generation)
    }

    pub fn plan(&self) -> Option<&Arc<Plan>> {
        self.eras.last().map(|era| &era.plan)
    }

    pub fn window_ms(&self) -> u64 {
        self.plan().map_or(ID_WINDOW_MS, |plan| plan.id_window_ms)
    }

    /// Begins a log entry: advances the time and does due timer work.
    pub fn begin_entry(&mut self, stamp_ms: u64) {
        self.clock_ms = self.clock_ms.max(stamp_ms);
        let now = self.clock_ms;
        self.floor_ms = self.floor_ms.max(now.saturating_sub(self.window_ms()));
        let window = self.window_ms();
        for at in 0..self.reservations.len() {
            let state = self.reservations[at].state_at(now);
            if state == self.reservations[at].receipt.state || state == State::Expiring {
                continue;
            }
            self.reservations[at].receipt.state = state;
            if state == State::Expired {
                self.finish(at, window);
            }
        }
        for at in 0..self.reservations.len() {
            self.pass_unknown(at);
        }
        self.forget();
        self.forget_adjustments();
        self.end_values();
    }

    /// Unknown usage is settled as held if its route says so. Otherwise only its slots return.
    fn pass_unknown(&mut self, at: usize) {
        let (now, known) = (self.clock_ms, self.reservations[at].clone());
        if known.receipt.state != State::UsageUnknown {
            return;
        }
        let unknown_ms = now - known.unknown_at_ms.unwrap_or(known.receipt.expires_at_ms);
        let slots: Vec<_> =
            known.held_legs(&self.units).filter(|(key, _)| self.units[key] == Unit::Slots).cloned().collect();
        if unknown_ms >= known.route.settle_unknown_after_ms.unwrap_or(5 * 60_000) {
            self.reservations[at].settled_as_held = true;
            self.end_with(at, known.receipt.reserved.with(Unit::Slots, 0), true);
            self.seen.insert("settled as held");
        } else if unknown_ms >= known.route.usage_deadline_ms && !slots.is_empty() {
            self.reservations[at].slots_returned = true;
            let ends = slots.into_iter().map(|(key, _)| Happening::Leg(key, Fact::End(known.id, 0, 0)));
            self.log.extend(ends.map(|end| (now, end)));
            self.seen.insert("slots returned");
        }
    }

    /// Forgets what is due. An id that would still count as new is remembered longer, because the id window may have grown.
    fn forget(&mut self) {
        let (now, floor) = (self.clock_ms, self.floor_ms);
        let longer = |id: ReservationId| (id.time_ms() + self.window_ms() + ID_AHEAD_MS).max(now + 1);
        let stays = |id: ReservationId| if id.time_ms() >= floor { Some(longer(id)) } else { None };
        let mut forgotten = Vec::new();
        let mut kept = self.reservations.clone();
        for reservation in &mut kept {
            if reservation.forget_at_ms.is_none_or(|when| now < when) {
                continue;
            }
            match stays(reservation.id) {
                Some(later) => reservation.forget_at_ms = Some(later),
                None => forgotten.push(reservation.id),
            }
        }
        kept.retain(|reservation| !forgotten.contains(&reservation.id));
        let mut stones = self.tombstones.clone();
        for (id, when) in stones.iter_mut().filter(|(_, when)| now >= *when) {
            match stays(*id) {
                Some(later) => *when = later,
                None => forgotten.push(*id),
            }
        }
        stones.retain(|(id, _)| !forgotten.contains(id));
        if !forgotten.is_empty() {
            self.seen.insert("forgotten");
        }
        (self.reservations, self.tombstones) = (kept, stones);
    }

    fn mark_ended(&mut self, at: usize, window_ms: u64) {
        let (now, reservation) = (self.clock_ms, &mut self.reservations[at]);
        reservation.receipt.ended_at_ms = Some(now);
        reservation.forget_at_ms = Some(now.max(reservation.id.time_ms()) + window_ms + ID_AHEAD_MS);
        let (subject, lane) = (reservation.subject.clone(), reservation.lane);
        self.use_values(&subject, lane);
    }

    /// Ends every leg of a reservation without usage.
    fn finish(&mut self, at: usize, window_ms: u64) {
        self.mark_ended(at, window_ms);
        let Reservation { id, legs, receipt, .. } = self.reservations[at].clone();
        for (key, _) in legs {
            self.log.push((self.clock_ms, Happening::Leg(key, Fact::End(id, 0, receipt.generation))));
        }
    }

    /// Ends a reservation with its usage.
    fn end_with(&mut self, at: usize, used: Amounts, estimated: bool) -> Verdict {
        self.mark_ended(at, self.window_ms());
        let (now, debt) = (self.clock_ms, self.book(at, used, None));
        let known = &mut self.reservations[at];
        known.receipt.state = if debt.is_empty() { State::Settled } else { State::SettledWithDebt };
        (known.receipt.actual, known.receipt.estimated, known.receipt.debt) = (Some(used), estimated, debt);
        if estimated {
            known.forget_at_ms = known.forget_at_ms.max(Some(now + known.route.correction_window_ms));
        }
        known.sketch(now)
    }

    pub fn apply(&mut self, command: &Command) -> Verdict {
        self.revision += 1;
        self.sent = holdfast_ledger::SentLabels {
            named: command.labels().clone(),
            ..command.request_labels().clone()
        };
        self.other_names = command.other_names().clone();
        self.rate_tokens = command.rate_tokens();
        self.by_gateway = command.sender() == Some(Sender::Gateway);
        let verdict = self.decide(command);
        // The timer work of the next entry must not find the number.
        self.rate_tokens = None;
        self.seen.extend(words_for(&verdict));
        verdict
    }

    fn decide(&mut self, command: &Command) -> Verdict {
        match command {
            Command::Reserve(reserve) => self.reserve(reserve),
            Command::Start(start) => self.start(start),
            Command::Settle(settle) => self.settle(settle),
            Command::Correct(correct) => self.correct(correct),
            Command::Release(release) => self.release(release),
            Command::Renew(renew) => self.renew(renew),
            Command::LowerHold(lower) => self.lower_hold(lower),
            Command::ReportUnknown(report) => self.report_unknown(report),
            Command::Report(report) => self.report(report),
            Command::ResolveDispute(resolve) => self.resolve_dispute(resolve),
            Command::SetAmount(set) => self.set_amount(set),
            Command::SetTenantLabels(set) => self.set_tenant_labels(set),
            Command::PublishPlan(publish) => self.publish(publish),
            Command::UnreadablePlan(_) => Verdict::Invalid,
            Command::RollBack(roll_back) => self.roll_back(roll_back),
            Command::SetTenant(set) => self.set_tenant(set),
            Command::Freeze(freeze) => self.freeze(freeze),
            Command::ResolveUnknown(resolve) => self.resolve(resolve),
            Command::Unfreeze(unfreeze) => self.unfreeze(unfreeze),
            Command::Adjust(adjust) => self.adjust(adjust),
            Command::Reverse(reverse) => self.reverse(reverse),
            Command::SetWebhook(set) => self.set_webhook(set),
            Command::SetCredential(set) => self.set_credential(set),
            Command::RemoveCredential(remove) => self.remove_credential(remove),
            Command::ReportTraffic(report) => self.report_traffic(report),
            Command::Tick | Command::RaiseRules { .. } => Verdict::Done,
            other => unreachable!("the scripts of the model do not make {other:?}"),
        }
    }

    fn find(&self, id: ReservationId) -> Option<usize> {
        self.reservations.iter().position(|reservation| reservation.id == id)
    }

    fn has_tombstone(&self, id: ReservationId) -> bool {
        self.tombstones.iter().any(|(stone, _)| *stone == id)
    }

    fn check_fresh(&self, id: ReservationId) -> Result<(), Verdict> {
        let latest = self.clock_ms + ID_AHEAD_MS;
        if id.time_ms() < self.floor_ms {
            Err(Verdict::IdTooOld(self.floor_ms))
        } else if id.time_ms() > latest {
            Err(Verdict::IdInFuture(latest))
        } else {
            Ok(())
        }
    }

    /// The answer to a known id or key, or to an id that is not fresh.
    fn answer_known(&mut self, reserve: &Reserve) -> Option<Verdict> {
        if let Some(at) = self.find(reserve.id) {
            return Some(self.repeat(&self.reservations[at].clone(), reserve));
        }
        if self.has_tombstone(reserve.id) {
            return Some(Verdict::WrongState(State::Released));
        }
        if let Some(first) = self.first_with_key(reserve) {
            self.seen.insert("key");
            return Some(self.repeat(&first, reserve));
        }
        self.check_fresh(reserve.id).err()
    }

    /// The caller's labels are a part of the request. Those of its credential are not.
    fn repeat(&mut self, first: &Reservation, reserve: &Reserve) -> Verdict {
        let (now, is_same) = (self.clock_ms, first.digest == reserve.request_digest);
        let has_same_labels = first.sent.named == self.sent.named;
        self.meet([
            ("labels: repeated with others", is_same && !has_same_labels),
            ("labels: repeated with another key", is_same && has_same_labels && first.sent != self.sent),
        ]);
        if is_same && has_same_labels { first.sketch(now) } else { Verdict::Conflict(first.state_at(now)) }
    }

    /// A report is a reservation that holds nothing, is never refused by a limit, and is settled at once.
    fn report(&mut self, report: &Report) -> Verdict {
        let (id, request, key) = (report.id, report.request.clone(), report.key.clone());
        let reserve = Reserve { key, ..Reserve::new(id, report.digest(), request) };
        if let Some(verdict) = self.answer_known(&reserve) {
            return verdict;
        }
        let Some(plan) = self.plan().cloned() else { return Verdict::Invalid };
        let Some(route) = route_of(&plan, &reserve.request, &self.other_names) else {
            return Verdict::Invalid;
        };
        let used = report.used();
        let nothing = used.iter().fold(Amounts::NONE, |nothing, (unit, _)| nothing.with(unit, 0));
        let in_shadow = lane_of(route, &reserve.request) == Lane::Shadow;
        if self.has_bad_labels(&plan, &reserve.request, in_shadow) {
            return Verdict::Invalid;
        }
        let is_full = self.has_too_many_values(&self.keys_for(&plan, route, &reserve.request, used));
        if is_full && !in_shadow {
            return Verdict::TooManyValues;
        }
        let (held, shadow) = if is_full {
            (Amounts::NONE, Shadow::Undecided)
        } else {
            (nothing, Shadow::Admitted(Tier::Normal))
        };
        let mut row = self.hold(&plan, route, &reserve, held);
        (row.receipt.tier, row.receipt.reserved, row.receipt.shadow) =
            (Tier::Normal, nothing, in_shadow.then_some(shadow));
        (row.receipt.operation, row.receipt.started_at_ms) =
            (id.to_string().parse().ok(), Some(self.clock_ms));
        self.reservations.push(row);
        self.seen.insert("reported");
        self.end_with(self.reservations.len() - 1, used, false)
    }

    fn reserve(&mut self, reserve: &Reserve) -> Verdict {
        let now = self.clock_ms;
        if let Some(verdict) = self.answer_known(reserve) {
            return verdict;
        }
        let Some(plan) = self.plan().cloned() else { return Verdict::Invalid };
        let Some(route) = route_of(&plan, &reserve.request, &self.other_names) else {
            return Verdict::Invalid;
        };
        let requested = reserve.request.amounts_asked();
        let ttl = reserve.request.hold_ttl_ms.unwrap_or(route.hold_ttl_ms);
        let too_large = |(unit, amount)| route.reservation_max.get(unit).is_some_and(|most| amount > most);
        let zero = |(unit, amount)| amount == 0 && unit != Unit::Micros;
        if requested.iter().any(zero) || ttl == 0 || ttl > route.hold_ttl_ms_max {
            return Verdict::Invalid;
        }
        let minimum = reserve.request.minimum;
        let foreign = |(unit, least)| requested.get(unit).is_none_or(|most| least > most);
        if minimum.iter().any(zero) || minimum.iter().any(foreign) {
            return Verdict::Invalid;
        }
        let mut needed = requested;
        for (unit, least) in minimum.iter() {
            needed.set(unit, Some(least));
        }
        let too_large = requested.iter().any(too_large);
        let in_shadow = lane_of(route, &reserve.request) == Lane::Shadow;
        if self.has_bad_labels(&plan, &reserve.request, in_shadow) {
            return Verdict::Invalid;
        }
        let rejection = self.reject(&plan, route, &reserve.request, needed);
        let refused = match (in_shadow, too_large, rejection) {
            (false, true, _) => return Verdict::Invalid,
            (false, false, Some(no)) => {
                self.meet_refusal(&plan, &self.subject_of(&plan, route, &reserve.request), &no);
                return Verdict::Rejected(Box::new(no));
            }
            (true, true, _) => Some(Shadow::Undecided),
            (true, false, Some(no)) => Some(Shadow::of(&no)),
            (_, false, None) => {
                let is_full =
                    self.has_too_many_values(&self.keys_for(&plan, route, &reserve.request, requested));
                if is_full && !in_shadow {
                    return Verdict::TooManyValues;
                }
                is_full.then_some(Shadow::Undecided)
            }
        };
        let (granted, mut cut) = match refused {
            Some(_) => (Amounts::NONE, Amounts::NONE),
            None => self.grant(&plan, route, &reserve.request, requested),
        };
        // In the shadow lane the caller is granted all that it asks; only the held amounts may be less.
        if in_shadow {
            cut = Amounts::NONE;
        }
        // A request that the shadow lane would have refused is granted nothing there, and so holds nothing.
        let mut row = self.hold(&plan, route, reserve, granted);
        (row.receipt.cut, row.receipt.expires_at_ms) = (cut, now + ttl);
        if in_shadow {
            let decision = refused.unwrap_or(Shadow::Admitted(row.receipt.tier));
            self.seen.insert(decision.word());
            *self.shadow.entry((route.name.clone(), decision.clone().counted())).or_default() += 1;
            (row.receipt.tier, row.receipt.reserved, row.receipt.shadow) =
                (Tier::Normal, requested, Some(decision));
        }
        if !in_shadow {
            self.meet_admission(&plan, &row);
        }
        let verdict = row.sketch(now);
        self.reservations.push(row);
        verdict
    }

    /// The lineages that would hold these amounts.
    fn keys_for(&self, plan: &Plan, route: &Route, request: &Request, amounts: Amounts) -> Vec<Key> {
        let lineages = self.lineages_of(plan, route, request).into_iter();
        lineages.filter(|(limit, _)| amounts.get(limit.unit).is_some()).map(|(_, key)| key).collect()
    }

    /// Holds the amounts on every limit of a request.
    fn hold(&mut self, plan: &Plan, route: &Route, reserve: &Reserve, granted: Amounts) -> Reservation {
        let (now, mut tier) = (self.clock_ms, Tier::Normal);
        let (mut legs, mut keys) = (Vec::new(), Vec::new());
        let mut rates = Vec::new();
        for (limit, key, amount) in self.list_needs(plan, route, &reserve.request, granted) {
            let Some(amount) = amount else { continue };
            if self.takes_rate_tokens(limit) {
                rates.push(key.clone());
                self.meet([
                    ("rates: cut to the burst", Some(amount) < self.rate_tokens),
                    ("rates: hold less than the tokens", Some(amount) < granted.get(Unit::Tokens)),
                    ("rates: hold more than the tokens", Some(amount) > granted.get(Unit::Tokens)),
                    ("rates: in shadow", key.lane == Lane::Shadow),
                ]);
            }
            self.units.insert(key.clone(), limit.unit);
            self.begin_values(&key);
            self.log.push((now, Happening::Leg(key.clone(), Fact::Hold(reserve.id, amount))));
            let balance = self.balance(&key, now);
            tier =
                tier.max(tier_of(limit, &balance, reserve.request.minimum.get(limit.unit).unwrap_or(amount)));
            legs.push(Leg {
                limit: limit.id.clone(),
                amount,
                generation: self.rule_generation(&key),
                epoch_start_ms: balance.epoch.map(|(start, _)| start),
                epoch_end_ms: balance.epoch.map(|(_, end)| end).filter(|end| *end < u64::MAX),
            });
            keys.push((key, amount));
        }
        let (subject, lane) =
            (self.subject_of(plan, route, &reserve.request), lane_of(route, &reserve.request));
        self.use_values(&subject, lane);
        Reservation {
            id: reserve.id,
            sent: self.sent.clone(),
            other_names: self.other_names.clone(),
            lane,
            digest: reserve.request_digest,
            key: reserve.key.clone(),
            request: reserve.request.clone(),
            subject: subject.clone(),
            route: route.clone(),
            grace_ms: plan.expiring_grace_ms,
            legs: keys,
            rates,
            by_gateway: self.by_gateway,
            receipt: Sketch {
                state: State::Reserved,
                generation: self.generation(),
                route: route.name.clone(),
                labels: subject.only(|dimension| dimension.label().is_some()),
                tier,
                reserved: granted,
                cut: Amounts::NONE,
                legs,
                reserved_at_ms: now,
                reserved_revision: self.revision,
                expires_at_ms: now,
                operation: None,
                started_at_ms: None,
                actual: None,
                estimated: false,
                resolved: false,
                corrected: None,
                ended_at_ms: None,
                debt: Amounts::NONE,
                shadow: None,
            },
            forget_at_ms: None,
            unknown_at_ms: None,
            slots_returned: false,
            settled_as_held: false,
        }
    }

    /// The reservation with a tenant's key. At most one remembered reservation has it.
    fn first_with_key(&self, reserve: &Reserve) -> Option<Reservation> {
        let tenant = &reserve.request.tenant;
        let mut known = self.reservations.iter().filter(|known| known.request.tenant == *tenant);
        known.find(|known| known.key.is_some() && known.key == reserve.key).cloned()
    }

    /// What is granted if the minimum fits, and what was asked for units with less. Each limit in turn lowers the amount to
    /// what it has.
    fn grant(&self, plan: &Plan, route: &Route, request: &Request, requested: Amounts) -> (Amounts, Amounts) {
        let (mut granted, mut cut) = (requested, Amounts::NONE);
        for (limit, key) in self.lineages_of(plan, route, request) {
            let balance = self.balance(&key, self.clock_ms);
            let bounded =
                !matches!(balance.rule, Some(Rule::Unlimited { .. })) && !self.takes_rate_tokens(limit);
            let over = i128::from(granted.get(limit.unit).unwrap_or(0)) - balance.available;
            if request.minimum.get(limit.unit).is_some() && bounded && over > 0 {
                granted.set(limit.unit, u64::try_from(balance.available).ok());
                cut.set(limit.unit, requested.get(limit.unit));
            }
        }
        (granted, cut)
    }

    pub fn is_any_name_frozen(&self, subject: &Subject, other_names: &OtherNames) -> bool {
        let subjects = subject.under_each_name(other_names);
        self.frozen.iter().any(|frozen| subjects.iter().any(|subject| frozen.covers(subject)))
    }

    /// The refusal by a limit, if there is one. The order of reporting is that of docs/reference/ledger-rules.md.
    fn reject(&self, plan: &Plan, route: &Route, request: &Request, requested: Amounts) -> Option<No> {
        let now = self.clock_ms;
        let generation = self.generation();
        let subject = self.subject_of(plan, route, request);
        if self.is_any_name_frozen(&subject, &self.other_names) {
            // The specification leaves open which limit the rejection by a freeze names.
            let limit = LimitId::new("frozen").ok()?;
            let (level, unit, reason) = (Level::Tenant, Unit::Requests, Reason::Frozen);
            return Some(No {
                generation,
                limit,
                level,
                unit,
                reason,
                by: None,
                by_breadth: false,
                needs: Vec::new(),
                hint: false,
                may_degrade: false,
            });
        }
        let (mut hits, mut needs, mut hint) = (Vec::new(), Vec::new(), false);
        let mut may_degrade = true;
        for (limit, key, amount) in self.list_needs(plan, route, request, requested) {
            let balance = self.balance(&key, now);
            // A limit in debt suspends the subject, also for requests of other units.
            if amount.is_none() && balance.debt == 0 {
                continue;
            }
            let amount = amount.unwrap_or(0);
            let kind = match &balance.rule {
                Some(Rule::Bucket { .. }) => 0,
                Some(Rule::Concurrency { .. }) => 1,
                _ => 2,
            };
            let reason = hit(&balance, amount);
            let slots_are_free = kind == 1 && reason.is_none();
            hint |= kind == 1 && reason.is_some();
            if let Some(reason) = reason {
                may_degrade &=
                    (reason, kind, limit.unit) == (Reason::Spent, 2, Unit::Micros) && limit.ladder.is_some();
                let rank = reason_rank(reason);
                hits.push((
                    rank,
                    kind,
                    key.subject.breadth(),
                    limit.id.clone(),
                    limit.unit,
                    reason,
                    key.clone(),
                ));
            }
            // Limits that fit now are included, because they may no longer fit later. Slots are not, because the time at which
            // they come back is unknown.
            if !slots_are_free {
                needs.push((key, amount));
            }
        }
        hits.sort_by(|a, b| (a.0, a.1, a.2, &a.3).cmp(&(b.0, b.1, b.2, &b.3)));
        let by_breadth =
            matches!(&hits[..], [a, b, ..] if (a.0, a.1) == (b.0, b.1) && a.3 > b.3 && a.2.1.is_some());
        let (_, _, (level, _), limit, unit, reason, key) = hits.into_iter().next()?;
        Some(No {
            generation,
            limit,
            level,
            unit,
            reason,
            by: Some(key),
            by_breadth,
            needs,
            hint,
            may_degrade,
        })
    }

    fn start(&mut self, start: &Start) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(start.id) else { return self.missing(start.id) };
        let state = self.reservations[at].state_at(now);
        let known = &mut self.reservations[at];
        match (&known.receipt.operation, state) {
            (Some(bound), _) if *bound == start.operation => known.sketch(now),
            (Some(_), _) => Verdict::Conflict(state),
            (None, State::Reserved) => {
                known.receipt.state = State::Started;
                known.receipt.operation = Some(start.operation.clone());
                known.receipt.started_at_ms = Some(now);
                known.receipt.expires_at_ms = now + known.route.usage_deadline_ms;
                known.sketch(now)
            }
            (None, _) => Verdict::WrongState(state),
        }
    }

    fn missing(&self, id: ReservationId) -> Verdict {
        if self.has_tombstone(id) { Verdict::WrongState(State::Released) } else { Verdict::NotFound }
    }

    fn settle(&mut self, settle: &Settle) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(settle.id) else { return self.missing(settle.id) };
        let known = &self.reservations[at];
        let state = known.state_at(now);
        if known.receipt.operation.is_none() {
            return Verdict::WrongState(state);
        }
        if known.receipt.operation.as_ref() != Some(&settle.operation) {
            return Verdict::Conflict(state);
        }
        let mut said = settle.actual;
        for unit in [Unit::Tokens, Unit::Micros].into_iter().filter(|_| settle.estimated) {
            said.set(unit, said.get(unit).or(known.receipt.reserved.get(unit)));
        }
        let stated = actual_of(known.receipt.reserved, said);
        // Money that is left out follows the tokens.
        let held = |unit: Unit| known.receipt.reserved.get(unit).map(u128::from);
        if let (None, Some(tokens), Some(micros), Some(held_tokens @ 1..)) =
            (said.get(Unit::Micros), said.get(Unit::Tokens), held(Unit::Micros), held(Unit::Tokens))
        {
            let share = (micros * u128::from(tokens)).div_ceil(held_tokens);
            said.set(Unit::Micros, Some(u64::try_from(share).unwrap_or(u64::MAX)));
        }
        let actual = actual_of(known.receipt.reserved, said);
        if settle.actual.iter().any(|(unit, used)| used > 0 && actual.get(unit).is_none()) {
            return Verdict::Invalid;
        }
        if known.settled_as_held {
            return self.correct_to(at, actual);
        }
        if let Some(settled) = known.receipt.actual {
            let same =
                (settled == actual || settled == stated) && known.receipt.estimated == settle.estimated;
            return if same { known.sketch(now) } else { Verdict::Conflict(state) };
        }
        self.end_with(at, actual, settle.estimated)
    }

    /// An operator may settle a reservation with unknown usage, and no other.
    fn resolve(&mut self, resolve: &ResolveUnknown) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(resolve.id) else { return self.missing(resolve.id) };
        let known = &self.reservations[at];
        let state = known.state_at(now);
        let (reserved, said) = (known.receipt.reserved, resolve.actual);
        if known.receipt.operation.is_none() {
            return Verdict::WrongState(state);
        }
        let silent = [Unit::Tokens, Unit::Micros].into_iter();
        let mut silent = silent.filter(|unit| reserved.get(*unit).is_some() && said.get(*unit).is_none());
        let used = actual_of(reserved, said);
        let foreign = said.iter().any(|(unit, amount)| amount > 0 && used.get(unit).is_none());
        match known.receipt.actual {
            _ if silent.next().is_some() || foreign => return Verdict::Invalid,
            Some(settled) if settled == used => return known.sketch(now),
            Some(_) => return Verdict::Conflict(state),
            None if state != State::UsageUnknown => return Verdict::WrongState(state),
            None => {}
        }
        self.reservations[at].receipt.resolved = true;
        self.seen.insert("resolved");
        self.end_with(at, used, false)
    }

    fn correct(&mut self, correct: &Correct) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(correct.id) else { return self.missing(correct.id) };
        let known = &self.reservations[at];
        let state = known.state_at(now);
        match &known.receipt.operation {
            None => return Verdict::WrongState(state),
            Some(bound) if *bound != correct.operation => return Verdict::Conflict(state),
            Some(_) => {}
        }
        let Some(said) = known.receipt.actual else { return Verdict::WrongState(state) };
        if correct.actual.iter().any(|(unit, used)| used > 0 && said.get(unit).is_none()) {
            return Verdict::Invalid;
        }
        let mut used = said;
        for (unit, amount) in correct.actual.iter() {
            if said.get(unit).is_some() && unit != Unit::Slots {
                used.set(unit, Some(amount));
            }
        }
        self.correct_to(at, used)
    }

    fn correct_to(&mut self, at: usize, used: Amounts) -> Verdict {
        let (now, window, known) = (self.clock_ms, self.window_ms(), &self.reservations[at]);
        let (state, said) = (known.state_at(now), known.receipt.actual.unwrap());
        let final_already = known.receipt.corrected.map(|(used, _)| used);
        let final_already = final_already.or((!known.receipt.estimated).then_some(said));
        match final_already {
            Some(known_used) if known_used == used => return known.sketch(now),
            Some(_) => return Verdict::Conflict(state),
            None => {}
        }
        if self.reversals.iter().any(|(id, _)| *id == known.id) {
            self.seen.insert("reversal: corrected afterwards");
            return Verdict::Obstacle(Obstacle::Final(state));
        }
        let debt = self.book(at, used, Some(said));
        let known = &mut self.reservations[at];
        known.receipt.state = if debt.is_empty() { State::Settled } else { State::SettledWithDebt };
        known.receipt.corrected = Some((used, debt));
        // It is remembered as if it had ended now, because the correction may be repeated.
        known.forget_at_ms = known.forget_at_ms.max(Some(now.max(known.id.time_ms()) + window + ID_AHEAD_MS));
        self.seen.insert("corrected");
        self.reservations[at].sketch(now)
    }

    fn release(&mut self, release: &Release) -> Verdict {
        let now = self.clock_ms;
        let window = self.window_ms();
        let Some(at) = self.find(release.id) else {
            if self.has_tombstone(release.id) {
                return Verdict::Tombstone;
            }
            if let Err(refusal) = self.check_fresh(release.id) {
                return refusal;
            }
            self.tombstones.push((release.id, now.max(release.id.time_ms()) + window + ID_AHEAD_MS));
            return Verdict::Tombstone;
        };
        match self.reservations[at].state_at(now) {
            State::Released => self.reservations[at].sketch(now),
            State::Reserved | State::Expiring => {
                self.reservations[at].receipt.state = State::Released;
                self.finish(at, window);
                self.reservations[at].sketch(now)
            }
            state => Verdict::WrongState(state),
        }
    }

    fn renew(&mut self, renew: &Renew) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(renew.id) else { return self.missing(renew.id) };
        let known = &mut self.reservations[at];
        let most = match known.state_at(now) {
            State::Reserved => known.route.hold_ttl_ms_max,
            State::Started => known.route.usage_deadline_ms_max,
            state => return Verdict::WrongState(state),
        };
        if renew.extend_ms == 0 || renew.extend_ms > most {
            return Verdict::Invalid;
        }
        known.receipt.expires_at_ms = known.receipt.expires_at_ms.max(now + renew.extend_ms);
        known.sketch(now)
    }

    fn lower_hold(&mut self, lower: &LowerHold) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(lower.id) else { return self.missing(lower.id) };
        let known = &mut self.reservations[at];
        let state = known.state_at(now);
        if known.receipt.operation.as_ref().is_some_and(|bound| *bound != lower.operation) {
            return Verdict::Conflict(state);
        }
        if state != State::Started {
            return Verdict::WrongState(state);
        }
        let mut lowered = Amounts::NONE;
        for (unit, most) in lower.amounts.iter() {
            if known.receipt.reserved.get(unit) > Some(most) {
                known.receipt.reserved.set(unit, Some(most));
                lowered.set(unit, Some(most));
            }
        }
        for ((key, held), shown) in known.legs.iter_mut().zip(&mut known.receipt.legs) {
            let Some(most) = lowered.get(self.units[&*key]).filter(|most| *most < *held) else {
                continue;
            };
            self.log.push((now, Happening::Leg(key.clone(), Fact::Lower(lower.id, *held - most))));
            self.seen.insert(if known.rates.contains(key) { "rates: lowered" } else { "hold lowered" });
            *held = most;
            shown.amount = most;
        }
        known.sketch(now)
    }

    fn report_unknown(&mut self, report: &ReportUnknown) -> Verdict {
        let now = self.clock_ms;
        let Some(at) = self.find(report.id) else { return self.missing(report.id) };
        let known = &mut self.reservations[at];
        let state = known.state_at(now);
        match &known.receipt.operation {
            None => Verdict::WrongState(state),
            Some(bound) if *bound != report.operation => Verdict::Conflict(state),
            Some(_) if matches!(state, State::Started | State::UsageUnknown) => {
                known.unknown_at_ms.get_or_insert(now.min(known.receipt.expires_at_ms));
                known.receipt.state = State::UsageUnknown;
                known.sketch(now)
            }
            Some(_) => Verdict::WrongState(state),
        }
    }
}
