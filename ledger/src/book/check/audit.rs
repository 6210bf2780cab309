//! The audit: recomputes the book's sums and its digest from the rows alone, and checks every account against the rules
//! in `ledger/INVARIANTS.md` (C1, C4 and so on).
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
use crate::book::store::derived::{IdRow, Tally};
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
    violations: Vec<Violation>,
}

impl Findings {
    fn add(&mut self, violation: Option<Violation>) {
        if let Some(violation) = violation
            && self.violations.len() < VIOLATIONS_SHOWN_MAX
        {
            self.violations.push(violation);
        }
    }

    /// Adds a violation if a stored value differs from the one that is computed from the rows.
    fn check_equal<T: PartialEq + std::fmt::Debug>(
        &mut self,
        rule: ViolatedRule,
        location: impl FnOnce() -> String,
        what: &str,
        (stored, computed): (T, T),
    ) {
        if stored != computed {
            let detail = format!("{what}: the book has {stored:?}, its rows give {computed:?}");
            self.add(Some(Violation { rule, place: location(), detail }));
        }
    }
}

/// Sums over the legs on one account. A leg is the part of a reservation, shard or dispute that is booked on one
/// account.
#[derive(Clone, Copy, Default)]
struct LegSums {
    /// Legs of open reservations.
    open: u128,
    /// The number of all legs.
    legs: u32,
    /// Legs of shards.
    in_shards: u128,
    /// Legs of gateways' open shards.
    in_open_shards: u128,
    /// Legs of disputes.
    disputed: u128,
}

/// The key is (row index of the lineage, account number).
type LegSumsByAccount = BTreeMap<(u32, u32), LegSums>;

impl Book {
    /// Checks every rule of the account equation over the whole book, and its indexes. The time grows with the number of rows.
    pub fn audit(&self) -> AuditReport {
        let mut report = self.all_rows().audit();
        report.add(self.audit_index(0, u32::MAX).0);
        report.add(self.audit_sums().into_iter().collect());
        report
    }

    fn all_rows(&self) -> BookRows<'_> {
        BookRows {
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

    /// Compares the indexes of ids and keys and the timers with the rows, for at most `rows_max` row indexes from
    /// `from` on. Returns the differences and the row index to continue from; `None`: all rows are done.
    pub fn audit_index(&self, from: u32, rows_max: u32) -> (Vec<Violation>, Option<u32>) {
        let mut findings = Findings::default();
        let table_end =
            self.reservations.index_end().max(self.tombstones.index_end()).max(self.lineages.index_end());
        let end = from.saturating_add(rows_max).min(table_end);
        let mut key_violations = Vec::new();
        let mut check_id = |id: ReservationId, found: IdRow| {
            let location = || format!("reservation {id}");
            findings.check_equal(
                ViolatedRule::Index,
                location,
                "its slot",
                (self.find_by_id(id), Some(found)),
            );
        };
        for row_index in from..end {
            if let Some(row) = self.reservations.find(row_index) {
                check_id(row.id, IdRow::Reservation(row_index));
                let key = row.key().map(|key| (&row.hold.subject.tenant, key));
                if key.is_some_and(|(tenant, key)| self.find_key(tenant, key) != Some(row_index)) {
                    key_violations.push(Violation {
                        rule: ViolatedRule::Index,
                        place: format!("reservation {}", row.id),
                        detail: "the index does not find it by its key".to_owned(),
                    });
                }
            }
            if let Some(row) = self.tombstones.find(row_index) {
                check_id(row.id, IdRow::Tombstone(row_index));
            }
        }
        for violation in key_violations {
            findings.add(Some(violation));
        }
        for row_index in from..end {
            findings.add(self.check_timers(row_index));
        }
        (findings.violations, (end < table_end).then_some(end))
    }
}

impl Book {
    /// Reports a violation if the row at this index has a due time but no timer.
    fn check_timers(&self, row_index: u32) -> Option<Violation> {
        let timers = &self.derived;
        let missing = |location: String| Violation {
            rule: ViolatedRule::Index,
            place: location,
            detail: "it is due at some time, but has no timer".to_owned(),
        };
        if let Some(row) = self.reservations.find(row_index)
            && row
                .due_ms()
                .is_some_and(|at_ms| !timers.reservation_timers.has(at_ms, row.id.to_sort_key(), row_index))
        {
            return Some(missing(format!("reservation {}", row.id)));
        }
        if let Some(row) = self.tombstones.find(row_index)
            && !timers.tombstone_timers.has(row.forget_at_ms, row.id.to_sort_key(), row_index)
        {
            return Some(missing(format!("tombstone {}", row.id)));
        }
        let row = self.lineages.find(row_index)?;
        let has_drop_timer =
            row.drop_at_ms.is_none_or(|at_ms| timers.lineage_timers.has(at_ms, row_index, row_index));
        let is_in_seen_index = timers.seen.has(row.seen_generation, row_index, row_index);
        (!has_drop_timer || !is_in_seen_index).then(|| missing(row.key.to_string()))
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
        let rows = BookRows {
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
        rows.audit()
    }
}

/// All rows of a book or of a snapshot, with the sums that it keeps of them.
struct BookRows<'a> {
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

impl BookRows<'_> {
    fn audit(&self) -> AuditReport {
        let mut findings = Findings::default();
        let by_account = self.audit_reservations(&mut findings);
        let sums = self.audit_accounts(&by_account, &mut findings);
        let digest = self.audit_digest(&mut findings);
        AuditReport {
            ok: findings.violations.is_empty(),
            revision: self.header.revision,
            digest,
            accounts: self.lineages.len().plus(self.closed.len()) as u64,
            open_reservations: self.tally.open(),
            sums,
            violations: findings.violations,
        }
    }

    /// Sums the legs on each account, and checks that the tally agrees with the rows.
    fn audit_reservations(&self, findings: &mut Findings) -> LegSumsByAccount {
        let mut by_account: LegSumsByAccount = BTreeMap::new();
        let mut tally = Tally::default();
        for (_, row) in self.reservations.iter() {
            tally.increment(row.state);
            for leg in row.legs() {
                by_account.entry((leg.lineage, leg.account)).or_default().legs.increase(1);
            }
            if row.state.is_open() {
                for leg in row.held_legs().iter() {
                    by_account
                        .entry((leg.lineage, leg.account))
                        .or_default()
                        .open
                        .increase(u128::from(leg.amount));
                }
            }
        }
        self.add_dispute_legs(&mut by_account);
        self.add_shard_legs(&mut by_account);

        let states = |tally: &Tally| (tally.reserved, tally.started, tally.unknown, tally.ended);
        findings.check_equal(
            ViolatedRule::Index,
            || "the tally".to_owned(),
            "reservations by state",
            (states(self.tally), states(&tally)),
        );
        by_account
    }

    fn add_dispute_legs(&self, by_account: &mut LegSumsByAccount) {
        for leg in self.disputes.values().flat_map(|row| &row.legs) {
            let sums = by_account.entry((leg.lineage, leg.account)).or_default();
            sums.legs.increase(1);
            sums.disputed.increase(leg.amount);
        }
    }

    fn add_shard_legs(&self, by_account: &mut LegSumsByAccount) {
        for (_, row) in self.shards.iter() {
            for leg in &row.legs {
                let sums = by_account.entry((leg.lineage, leg.account)).or_default();
                sums.legs.increase(1);
                sums.in_shards.increase(u128::from(leg.amount));
                let unit = self.lineages.find(leg.lineage).map(|lineage| lineage.unit);
                if row.state.is_open() && unit.is_some_and(|unit| row.returns_unused(unit)) {
                    sums.in_open_shards.increase(u128::from(leg.amount));
                }
            }
        }
    }

    /// Compares each account with the legs on it. Returns the sums of all columns, for each unit.
    fn audit_accounts(&self, by_account: &LegSumsByAccount, findings: &mut Findings) -> [Columns; 4] {
        let mut sums = [Columns::default(); 4];
        let mut shadow_accounts = 0;
        let mut closed_by_lineage: BTreeMap<u32, Vec<&Account>> = BTreeMap::new();
        for (_, row) in self.closed.iter() {
            closed_by_lineage.entry(row.lineage).or_default().push(&row.account);
        }

        for (row_index, row) in self.lineages.iter() {
            let mut earlier = closed_by_lineage.remove(&row_index).unwrap_or_default();
            earlier.sort_by_key(|account| account.number);
            if row.key.lane == Lane::Shadow {
                shadow_accounts.increase(earlier.len().plus(1));
            }
            findings.add(check_lineage(row));
            audit_lineage(row, &earlier, findings);
            let mut in_open_shards = 0;
            for account in earlier.iter().copied().chain([&row.current]) {
                let leg_sums = by_account.get(&(row_index, account.number)).copied().unwrap_or_default();
                audit_account(row, account, &leg_sums, findings);
                if row.is_in_running_epoch(account.number) {
                    in_open_shards.increase(leg_sums.in_open_shards);
                }
                sums[row.unit as usize].add(&account.columns);
            }
            let location = || row.key.to_string();
            findings.check_equal(
                ViolatedRule::C10,
                location,
                "in unclosed shards",
                (row.in_shards, in_open_shards),
            );
        }
        findings.check_equal(
            ViolatedRule::Index,
            || "the tally".to_owned(),
            "accounts of the shadow lane",
            (self.tally.shadow_accounts, shadow_accounts),
        );

        // Each lineage has taken its closed accounts out of the map. Those that remain have no lineage.
        for row_index in closed_by_lineage.into_keys() {
            findings.add(Some(Violation {
                rule: ViolatedRule::Index,
                place: format!("lineage slot {row_index}"),
                detail: "closed accounts refer to it, but it is vacant".to_owned(),
            }));
        }
        sums
    }

    fn audit_digest(&self, findings: &mut Findings) -> u128 {
        let hash_sum = self.sum_hashes_outside_tables();
        let tables = [
            self.lineages.recompute_sum(),
            self.closed.recompute_sum(),
            self.reservations.recompute_sum(),
            self.tombstones.recompute_sum(),
            self.shards.recompute_sum(),
            self.values.recompute_sum(),
        ];
        let digest =
            tables.into_iter().fold(hash_sum.wrapping_add(hash_header(self.header)), u128::wrapping_add);
        findings.check_equal(
            ViolatedRule::Digest,
            || "the book".to_owned(),
            "its digest",
            (self.digest, digest),
        );
        digest
    }

    /// The sum of the hashes of the rows that are kept in maps and lists.
    fn sum_hashes_outside_tables(&self) -> u128 {
        let plans = self.plans.iter().map(|plan| hash_plan(&plan.published));
        let tenants = self.tenants.values().flatten().map(hash_tenant);
        let calendars = self.calendars.iter().map(|(calendar, bounds)| hash_calendar(calendar, bounds));
        let freezes = self.freezes.values().map(hash_freeze);
        let shadows = self.shadows.values().map(hash_shadow);
        let events = self.events.iter().map(|event| hash_event(event));
        let adjustments = self.adjustments.values().map(hash_adjustment);
        let statements = self.statements.values().map(|statement| hash_statement(statement));
        let hashes = plans.chain(tenants).chain(calendars).chain(freezes).chain(shadows);
        let webhooks = self.webhooks.values().map(WebhookRow::hash);
        let credentials = self.credentials.values().map(CredentialRow::hash);
        let hashes =
            hashes.chain(adjustments).chain(webhooks).chain(credentials).chain(statements).chain(events);
        let hashes = hashes.chain(self.tenant_labels.values().map(TenantLabels::hash));
        let hashes = hashes.chain(self.amounts.values().flatten().map(Version::hash));
        let hashes = hashes.chain(self.disputes.values().map(Dispute::hash));
        let hashes = hashes.chain(self.registry.values().map(EntryRow::hash));
        let hashes = hashes.chain(self.reversals.values().map(ReversedBooking::hash));
        let hashes = hashes.chain(self.gateways.values().map(GatewayRow::hash));
        let hashes = hashes.chain(self.shard_keys.values().map(ShardKeyRow::hash));
        let hashes = hashes.chain(self.retired.values().map(RetiredMember::hash));
        let hashes = hashes.chain(self.last_runs.values().map(LastRun::hash));
        hashes.fold(self.traffic.hash(), u128::wrapping_add)
    }
}

/// Checks the sums that a lineage keeps over its accounts, and C9 on the accounts that are still there.
fn audit_lineage(row: &Lineage, earlier: &[&Account], findings: &mut Findings) {
    let location = || row.key.to_string();
    let sum_debt = |accounts: &mut dyn Iterator<Item = &Account>| -> i128 {
        accounts.map(|account| account.columns.debt()).exact_sum()
    };
    let all = row.archived_debt.plus(sum_debt(&mut earlier.iter().copied())).plus(row.current.columns.debt());
    findings.check_equal(ViolatedRule::Index, location, "its debt", (row.debt as i128, all));
    let epoch_accounts = || earlier.iter().copied().filter(|account| row.is_in_running_epoch(account.number));
    let used: i128 = epoch_accounts().map(|account| account.columns.used()).exact_sum();
    findings.check_equal(
        ViolatedRule::C7,
        location,
        "the usage of earlier accounts",
        (row.past_used, used.plus(row.archived_used)),
    );
    if let Some(credits) = &row.credits {
        let held = epoch_accounts().map(|account| account.columns.reserved).exact_sum();
        findings.check_equal(
            ViolatedRule::C4,
            location,
            "the holds of earlier accounts",
            (credits.held_before, held),
        );
    }
    // The debt of archived accounts is known only as a sum over all epochs, so this needs all accounts of the epoch.
    if epoch_accounts().count() as u64 == u64::from(row.current.number.minus(row.epoch_first)) {
        let debt = sum_debt(&mut epoch_accounts());
        findings.check_equal(
            ViolatedRule::C7,
            location,
            "the debt of the epoch's earlier accounts",
            (row.past_debt, debt),
        );
    }
    let legs: u32 = earlier.iter().map(|account| account.legs).exact_sum().plus(row.current.legs);
    findings.check_equal(ViolatedRule::Index, location, "its number of legs", (row.legs, legs));
    let accounts: Vec<&Account> = earlier.iter().copied().chain([&row.current]).collect();
    for violation in check_carried(row, &accounts) {
        findings.add(Some(violation));
    }
}

/// Checks the equation of one account, and compares its columns with the legs on it.
fn audit_account(row: &Lineage, account: &Account, leg_sums: &LegSums, findings: &mut Findings) {
    let location = || format!("{} account {}", row.key, account.number);
    findings.add(check_equation(&account.columns, &location));
    let reserved = account.columns.reserved;
    findings.check_equal(ViolatedRule::C4, location, "reserved", (reserved, leg_sums.open));
    findings.check_equal(ViolatedRule::Index, location, "its number of legs", (account.legs, leg_sums.legs));
    let Columns { disputed, confirmed, voided, .. } = account.columns;
    findings.check_equal(
        ViolatedRule::C13,
        location,
        "disputed",
        (disputed, leg_sums.disputed.plus(confirmed).plus(voided)),
    );
    let to_shards = leg_sums.in_shards.plus(account.shards_past);
    findings.check_equal(ViolatedRule::C5, location, "to_shards", (account.columns.to_shards, to_shards));
}
