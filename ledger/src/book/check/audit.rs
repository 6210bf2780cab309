//! The audit: checks every rule of the account equation over the whole book, from the rows alone.
//!
//! It can check a snapshot while the book applies further commands. A snapshot has no index of ids, so the index is compared
//! with the book's own rows, a piece at a time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::adjust::AdjustmentRow;
use crate::book::accounts::adjustments::hash_adjustment;
use crate::book::accounts::statements::hash_statement;
use crate::book::check::carried::check_carried;
use crate::book::check::{check_equation, check_lineage};
use crate::book::events::hash_event;
use crate::book::plans::amounts::AmountRows;
use crate::book::plans::generations::PlanVersion;
use crate::book::reservations::AllReservations;
use crate::book::reservations::shadow::{Shadows, hash_shadow};
use crate::book::store::derived::{Found, Tally};
use crate::book::store::hashing::{hash_calendar, hash_freeze, hash_header, hash_plan, hash_tenant};
use crate::book::store::shared_map::SharedMap;
use crate::book::store::table::AllRows;
use crate::book::traffic::Traffic;
use crate::book::{Book, BookSnapshot, LINEAGES_PER_LEAF};
use crate::book::{Freezes, Version};
use crate::credential::CredentialRow;
use crate::dispute::Dispute;
use crate::event::{Event, Statement};
use crate::exact::{Exact, ExactSum};
use crate::ids::{AdjustmentId, CredentialId, GatewayName, ReservationId, TenantId};
use crate::labels::{LiveValue, TenantLabels};
use crate::limits::VIOLATIONS_SHOWN_MAX;
use crate::member::RetiredMember;
use crate::plan::Calendar;
use crate::query::{AuditReport, TenantVersion, ViolatedRule, Violation};
use crate::record::{Account, ClosedAccount, Columns, Header, Lane, Lineage, Tombstone};
use crate::registry::{EntryKey, EntryRow};
use crate::shard::{GatewayRow, Shard, ShardKeyId, ShardKeyRow};
use crate::usage::LastRun;
use crate::usage::reversal::ReversedBooking;
use crate::webhook::WebhookRow;

/// Violations found so far.
#[derive(Default)]
struct Findings {
    shown: Vec<Violation>,
}

impl Findings {
    fn add(&mut self, violation: Option<Violation>) {
        if let Some(violation) = violation.filter(|_| self.shown.len() < VIOLATIONS_SHOWN_MAX) {
            self.shown.push(violation);
        }
    }

    fn expect<T: PartialEq + std::fmt::Debug>(
        &mut self,
        rule: ViolatedRule,
        place: impl FnOnce() -> String,
        what: &str,
        (kept, computed): (T, T),
    ) {
        if kept != computed {
            let detail = format!("{what}: the book has {kept:?}, its rows give {computed:?}");
            self.add(Some(Violation { rule, place: place(), detail }));
        }
    }
}

/// Sums over the legs on one account.
#[derive(Clone, Copy, Default)]
struct AuditSums {
    open: u128,
    legs: u32,
    /// Legs of shards.
    in_shards: u128,
    /// Legs of gateways' open shards.
    in_open_shards: u128,
    /// Legs of disputes.
    disputed: u128,
}

impl Book {
    /// Checks every rule of the account equation over the whole book, and its indexes. The time grows with the number of rows.
    pub fn audit(&self) -> AuditReport {
        let mut report = self.all_rows().audit();
        report.add(self.audit_index(0, u32::MAX).0);
        report.add(self.audit_sums().into_iter().collect());
        report
    }

    fn all_rows(&self) -> Everything<'_> {
        Everything {
            header: &self.header,
            digest: self.digest(),
            plans: &self.generations.plans,
            tenants: &self.generations.tenants.rows,
            tenant_labels: &self.generations.tenant_labels,
            amounts: &self.generations.amounts.versions.rows,
            values: self.values.all(),
            calendars: &self.calendars.rows,
            lineages: self.lineages.all(),
            closed: self.closed.all(),
            reservations: self.reservations.all(),
            tombstones: self.tombstones.all(),
            freezes: &self.freezes,
            disputes: &self.disputes,
            shadows: &self.shadows,
            adjustments: &self.adjustments,
            registry: &self.registry,
            reversals: &self.reversals,
            webhooks: &self.webhooks,
            credentials: &self.credentials,
            gateways: &self.gateways,
            shard_keys: &self.shard_keys,
            shards: self.shards.all(),
            traffic: &self.traffic,
            last_runs: &self.last_runs,
            retired: &self.retired,
            statements: self.statements.rows(),
            events: &self.events,
            tally: &self.derived.tally,
        }
    }

    /// Compares the indexes of ids and keys and the timers with at most `most` slots of the rows, from slot `from` on. Returns the
    /// differences and the slot to continue from; `None`: all slots are done.
    pub fn audit_index(&self, from: u32, most: u32) -> (Vec<Violation>, Option<u32>) {
        let mut findings = Findings::default();
        let slots = self.reservations.slots().max(self.tombstones.slots()).max(self.lineages.slots());
        let end = from.saturating_add(most).min(slots);
        let mut keyless = Vec::new();
        let mut expect = |id: ReservationId, found: Found| {
            let place = || format!("reservation {id}");
            findings.expect(ViolatedRule::Index, place, "its slot", (self.find(id), Some(found)));
        };
        for slot in from..end {
            if let Some(row) = self.reservations.find(slot) {
                expect(row.id, Found::Reservation(slot));
                let key = row.key().map(|key| (&row.hold.subject.tenant, key));
                if key.is_some_and(|(tenant, key)| self.find_key(tenant, key) != Some(slot)) {
                    keyless.push(Violation {
                        rule: ViolatedRule::Index,
                        place: format!("reservation {}", row.id),
                        detail: "the index does not find it by its key".to_owned(),
                    });
                }
            }
            if let Some(row) = self.tombstones.find(slot) {
                expect(row.id, Found::Tombstone(slot));
            }
        }
        keyless.into_iter().for_each(|violation| findings.add(Some(violation)));
        (from..end).for_each(|slot| findings.add(self.untimed(slot)));
        (findings.shown, (end < slots).then_some(end))
    }
}

impl Book {
    /// Reports a violation if the row in this slot has a due time but no timer.
    fn untimed(&self, slot: u32) -> Option<Violation> {
        let timers = &self.derived;
        let missing = |place: String| Violation {
            rule: ViolatedRule::Index,
            place,
            detail: "it is due at some time, but has no timer".to_owned(),
        };
        if let Some(row) = self.reservations.find(slot)
            && row.due_ms().is_some_and(|at_ms| !timers.reservation_timers.has(at_ms, row.id.place(), slot))
        {
            return Some(missing(format!("reservation {}", row.id)));
        }
        if let Some(row) = self.tombstones.find(slot)
            && !timers.tombstone_timers.has(row.forget_at_ms, row.id.place(), slot)
        {
            return Some(missing(format!("tombstone {}", row.id)));
        }
        let row = self.lineages.find(slot)?;
        let is_timed = row.drop_at_ms.is_none_or(|at_ms| timers.lineage_timers.has(at_ms, slot, slot));
        let is_seen = timers.seen.has(row.seen_generation, slot, slot);
        (!is_timed || !is_seen).then(|| missing(row.key.to_string()))
    }
}

impl AuditReport {
    /// Adds further violations.
    pub fn add(&mut self, violations: Vec<Violation>) {
        self.ok &= violations.is_empty();
        self.violations.extend(violations);
        self.violations.truncate(VIOLATIONS_SHOWN_MAX);
    }
}

impl BookSnapshot {
    /// Checks every rule of the account equation over all rows. The time grows with their number.
    pub fn audit(&self) -> AuditReport {
        let everything = Everything {
            header: &self.header,
            digest: self.header.digest,
            plans: &self.plans,
            tenants: &self.tenants,
            tenant_labels: &self.tenant_labels,
            amounts: &self.amounts,
            values: self.values.all(),
            calendars: &self.calendars,
            lineages: self.lineages.all(),
            closed: self.closed.all(),
            reservations: self.reservations.all(),
            tombstones: self.tombstones.all(),
            freezes: &self.freezes,
            disputes: &self.disputes,
            shadows: &self.shadows,
            adjustments: &self.adjustments,
            registry: &self.registry,
            reversals: &self.reversals,
            webhooks: &self.webhooks,
            credentials: &self.credentials,
            gateways: &self.gateways,
            shard_keys: &self.shard_keys,
            shards: self.shards.all(),
            traffic: &self.traffic,
            last_runs: &self.last_runs,
            retired: &self.retired,
            statements: &self.statements,
            events: &self.events,
            tally: &self.tally,
        };
        everything.audit()
    }
}

/// All rows of a book or of a snapshot, with the sums that it keeps of them.
struct Everything<'a> {
    header: &'a Header,
    digest: u128,
    plans: &'a [Arc<PlanVersion>],
    tenants: &'a SharedMap<TenantId, Vec<TenantVersion>>,
    calendars: &'a BTreeMap<Arc<Calendar>, Arc<Vec<u64>>>,
    lineages: AllRows<'a, Lineage, LINEAGES_PER_LEAF>,
    closed: AllRows<'a, ClosedAccount>,
    reservations: AllReservations<'a>,
    tombstones: AllRows<'a, Tombstone>,
    tenant_labels: &'a SharedMap<TenantId, TenantLabels>,
    amounts: &'a AmountRows,
    values: AllRows<'a, LiveValue>,
    freezes: &'a Freezes,
    disputes: &'a SharedMap<ReservationId, Dispute>,
    shadows: &'a Shadows,
    adjustments: &'a SharedMap<AdjustmentId, AdjustmentRow>,
    registry: &'a SharedMap<EntryKey, EntryRow>,
    reversals: &'a SharedMap<ReservationId, ReversedBooking>,
    webhooks: &'a SharedMap<TenantId, WebhookRow>,
    credentials: &'a SharedMap<CredentialId, CredentialRow>,
    gateways: &'a SharedMap<GatewayName, GatewayRow>,
    shard_keys: &'a BTreeMap<ShardKeyId, ShardKeyRow>,
    shards: AllRows<'a, Shard>,
    traffic: &'a Traffic,
    last_runs: &'a SharedMap<(GatewayName, u64), LastRun>,
    retired: &'a BTreeMap<u128, RetiredMember>,
    statements: &'a SharedMap<u64, Arc<Statement>>,
    events: &'a VecDeque<Arc<Event>>,
    tally: &'a Tally,
}

impl Everything<'_> {
    fn audit(&self) -> AuditReport {
        let mut findings = Findings::default();
        let by_account = self.audit_reservations(&mut findings);
        let sums = self.audit_accounts(&by_account, &mut findings);
        let digest = self.audit_digest(&mut findings);
        AuditReport {
            ok: findings.shown.is_empty(),
            revision: self.header.revision,
            digest,
            accounts: self.lineages.len().plus(self.closed.len()) as u64,
            open_reservations: self.tally.open(),
            sums,
            violations: findings.shown,
        }
    }

    /// Sums the legs by account, and checks that the tallies agree with the rows.
    fn audit_reservations(&self, findings: &mut Findings) -> BTreeMap<(u32, u32), AuditSums> {
        let mut by_account: BTreeMap<(u32, u32), AuditSums> = BTreeMap::new();
        let mut tally = Tally::default();
        for (_, row) in self.reservations.iter() {
            tally.enter(row.state);
            for leg in row.legs() {
                by_account.entry((leg.lineage, leg.account)).or_default().legs.increase(1);
            }
            for leg in row.held_legs().iter().filter(|_| row.state.is_open()) {
                by_account
                    .entry((leg.lineage, leg.account))
                    .or_default()
                    .open
                    .increase(u128::from(leg.amount));
            }
        }
        for leg in self.disputes.values().flat_map(|row| &row.legs) {
            let sums = by_account.entry((leg.lineage, leg.account)).or_default();
            sums.legs.increase(1);
            sums.disputed.increase(leg.amount);
        }
        for (_, row) in self.shards.iter() {
            for leg in &row.legs {
                let sums = by_account.entry((leg.lineage, leg.account)).or_default();
                sums.legs.increase(1);
                sums.in_shards.increase(u128::from(leg.amount));
                let unit = self.lineages.find(leg.lineage).map(|lineage| lineage.unit);
                if row.state.is_open() && unit.is_some_and(|unit| row.lends(unit)) {
                    sums.in_open_shards.increase(u128::from(leg.amount));
                }
            }
        }
        let states = |tally: &Tally| (tally.reserved, tally.started, tally.unknown, tally.ended);
        findings.expect(
            ViolatedRule::Index,
            || "the tally".to_owned(),
            "reservations by state",
            (states(self.tally), states(&tally)),
        );
        by_account
    }

    fn audit_accounts(
        &self,
        by_account: &BTreeMap<(u32, u32), AuditSums>,
        findings: &mut Findings,
    ) -> [Columns; 4] {
        let mut sums = [Columns::default(); 4];
        let mut in_shadow = 0;
        let mut closed: BTreeMap<u32, Vec<&Account>> = BTreeMap::new();
        for (_, row) in self.closed.iter() {
            closed.entry(row.lineage).or_default().push(&row.account);
        }
        for (slot, row) in self.lineages.iter() {
            let mut earlier = closed.remove(&slot).unwrap_or_default();
            earlier.sort_by_key(|account| account.number);
            if row.key.lane == Lane::Shadow {
                in_shadow.increase(earlier.len().plus(1));
            }
            findings.add(check_lineage(row));
            audit_lineage(row, &earlier, findings);
            let mut in_open_shards = 0;
            for account in earlier.iter().copied().chain([&row.current]) {
                let place = || format!("{} account {}", row.key, account.number);
                findings.add(check_equation(&account.columns, &place));
                let said = by_account.get(&(slot, account.number)).copied().unwrap_or_default();
                let reserved = account.columns.reserved;
                findings.expect(ViolatedRule::C4, place, "reserved", (reserved, said.open));
                findings.expect(ViolatedRule::Index, place, "its number of legs", (account.legs, said.legs));
                let Columns { disputed, confirmed, voided, .. } = account.columns;
                findings.expect(
                    ViolatedRule::C13,
                    place,
                    "disputed",
                    (disputed, said.disputed.plus(confirmed).plus(voided)),
                );
                let to_shards = said.in_shards.plus(account.shards_past);
                findings.expect(ViolatedRule::C5, place, "to_shards", (account.columns.to_shards, to_shards));
                in_open_shards.increase(if row.is_of_epoch(account.number) {
                    said.in_open_shards
                } else {
                    0
                });
                sums[row.unit as usize].add(&account.columns);
            }
            let place = || row.key.to_string();
            findings.expect(ViolatedRule::C10, place, "in unclosed shards", (row.in_shards, in_open_shards));
        }
        findings.expect(
            ViolatedRule::Index,
            || "the tally".to_owned(),
            "accounts of the shadow lane",
            (self.tally.shadow_accounts, in_shadow),
        );
        for slot in closed.into_keys() {
            findings.add(Some(Violation {
                rule: ViolatedRule::Index,
                place: format!("lineage slot {slot}"),
                detail: "closed accounts refer to it, but it is vacant".to_owned(),
            }));
        }
        sums
    }

    fn audit_digest(&self, findings: &mut Findings) -> u128 {
        let plans = self.plans.iter().map(|plan| hash_plan(&plan.published));
        let tenants = self.tenants.values().flatten().map(hash_tenant);
        let calendars = self.calendars.iter().map(|(calendar, bounds)| hash_calendar(calendar, bounds));
        let freezes = self.freezes.values().map(hash_freeze);
        let shadows = self.shadows.values().map(hash_shadow);
        let events = self.events.iter().map(|event| hash_event(event));
        let adjustments = self.adjustments.values().map(hash_adjustment);
        let statements = self.statements.values().map(|statement| hash_statement(statement));
        let small = plans.chain(tenants).chain(calendars).chain(freezes).chain(shadows);
        let webhooks = self.webhooks.values().map(WebhookRow::hash);
        let credentials = self.credentials.values().map(CredentialRow::hash);
        let small =
            small.chain(adjustments).chain(webhooks).chain(credentials).chain(statements).chain(events);
        let small = small.chain(self.tenant_labels.values().map(TenantLabels::hash));
        let small = small.chain(self.amounts.values().flatten().map(Version::hash));
        let small = small.chain(self.disputes.values().map(Dispute::hash));
        let small = small.chain(self.registry.values().map(EntryRow::hash));
        let small = small.chain(self.reversals.values().map(ReversedBooking::hash));
        let small = small.chain(self.gateways.values().map(GatewayRow::hash));
        let small = small.chain(self.shard_keys.values().map(ShardKeyRow::hash));
        let small = small.chain(self.retired.values().map(RetiredMember::hash));
        let small = small.chain(self.last_runs.values().map(LastRun::hash));
        let small = small.fold(self.traffic.hash(), u128::wrapping_add);
        let tables = [
            self.lineages.sum_in_full(),
            self.closed.sum_in_full(),
            self.reservations.sum_in_full(),
            self.tombstones.sum_in_full(),
            self.shards.sum_in_full(),
            self.values.sum_in_full(),
        ];
        let digest =
            tables.into_iter().fold(small.wrapping_add(hash_header(self.header)), u128::wrapping_add);
        findings.expect(ViolatedRule::Digest, || "the book".to_owned(), "its digest", (self.digest, digest));
        digest
    }
}

/// Checks the sums that a lineage keeps over its accounts, and C9 on the accounts that are still there.
fn audit_lineage(row: &Lineage, earlier: &[&Account], findings: &mut Findings) {
    let place = || row.key.to_string();
    let debt_of = |accounts: &mut dyn Iterator<Item = &Account>| -> i128 {
        accounts.map(|account| account.columns.debt()).exact_sum()
    };
    let all = row.archived_debt.plus(debt_of(&mut earlier.iter().copied())).plus(row.current.columns.debt());
    findings.expect(ViolatedRule::Index, place, "its debt", (row.debt as i128, all));
    let of_epoch = || earlier.iter().copied().filter(|account| row.is_of_epoch(account.number));
    let used: i128 = of_epoch().map(|account| account.columns.used()).exact_sum();
    findings.expect(
        ViolatedRule::C7,
        place,
        "the usage of earlier accounts",
        (row.past_used, used.plus(row.archived_used)),
    );
    // The debt of archived accounts is known only as a sum over all epochs, so this needs all accounts of the epoch.
    if of_epoch().count() as u64 == u64::from(row.current.number.minus(row.epoch_first)) {
        let debt = debt_of(&mut of_epoch());
        findings.expect(
            ViolatedRule::C7,
            place,
            "the debt of the epoch's earlier accounts",
            (row.past_debt, debt),
        );
    }
    let legs: u32 = earlier.iter().map(|account| account.legs).exact_sum().plus(row.current.legs);
    findings.expect(ViolatedRule::Index, place, "its number of legs", (row.legs, legs));
    let line: Vec<&Account> = earlier.iter().copied().chain([&row.current]).collect();
    for violation in check_carried(row, &line) {
        findings.add(Some(violation));
    }
}
