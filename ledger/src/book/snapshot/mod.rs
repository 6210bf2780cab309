//! A snapshot is a read-only view of the book between two log entries. It shares its rows with the running book, so it
//! is cheap to make. It can be read as a list of records while the book applies further commands.

mod new_cluster;
mod restore;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::adjust::AdjustmentRow;
use crate::book::plans::amounts::AmountRows;
use crate::book::plans::generations::PlanVersion;
use crate::book::reservations::ReservationsSnapshot;
use crate::book::reservations::shadow::Shadows;
use crate::book::store::derived::Tally;
use crate::book::store::shared_map::SharedMap;
use crate::book::store::table::TableSnapshot;
use crate::book::traffic::Traffic;
use crate::book::{Book, Freezes, LINEAGES_PER_LEAF};
use crate::credential::CredentialRow;
use crate::dispute::Dispute;
use crate::event::{Event, Statement};
use crate::exact::{Exact, ExactSum};
use crate::ids::{AdjustmentId, CredentialId, GatewayName, ReservationId, TenantId};
use crate::labels::{LiveValue, TenantLabels};
use crate::member::RetiredMember;
use crate::plan::Calendar;
use crate::query::TenantVersion;
use crate::record::{CalendarRow, ClosedAccount, Header, Lineage, Record, Tombstone};
use crate::registry::{EntryKey, EntryRow};
use crate::shard::{GatewayRow, Shard, ShardKeyId, ShardKeyRow};
use crate::usage::LastRun;
use crate::usage::reversal::ReversedBooking;
use crate::webhook::WebhookRow;

/// A book frozen at a revision.
#[derive(Clone, Debug)]
pub struct BookSnapshot {
    pub(super) header: Header,
    pub(super) plans: Vec<Arc<PlanVersion>>,
    pub(super) tenants: SharedMap<TenantId, Vec<TenantVersion>>,
    pub(super) calendars: BTreeMap<Arc<Calendar>, Arc<Vec<u64>>>,
    pub(super) lineages: TableSnapshot<Lineage, LINEAGES_PER_LEAF>,
    pub(super) closed: TableSnapshot<ClosedAccount>,
    pub(super) reservations: ReservationsSnapshot,
    pub(super) tombstones: TableSnapshot<Tombstone>,
    pub(super) tenant_labels: SharedMap<TenantId, TenantLabels>,
    pub(super) amounts: AmountRows,
    pub(super) values: TableSnapshot<LiveValue>,
    pub(super) freezes: Freezes,
    pub(super) disputes: SharedMap<ReservationId, Dispute>,
    pub(super) shadows: Arc<Shadows>,
    pub(super) adjustments: SharedMap<AdjustmentId, AdjustmentRow>,
    pub(super) reversals: SharedMap<ReservationId, ReversedBooking>,
    pub(super) registry: SharedMap<EntryKey, EntryRow>,
    pub(super) webhooks: SharedMap<TenantId, WebhookRow>,
    pub(super) credentials: SharedMap<CredentialId, CredentialRow>,
    pub(super) gateways: SharedMap<GatewayName, GatewayRow>,
    pub(super) shard_keys: Arc<BTreeMap<ShardKeyId, ShardKeyRow>>,
    pub(super) shards: TableSnapshot<Shard>,
    pub(super) traffic: Traffic,
    pub(super) last_runs: SharedMap<(GatewayName, u64), LastRun>,
    pub(super) retired: Arc<BTreeMap<u128, RetiredMember>>,
    pub(super) events: VecDeque<Arc<Event>>,
    pub(super) statements: SharedMap<u64, Arc<Statement>>,
    pub(super) tally: Tally,
}

impl Book {
    /// Freezes the book as it is. Copies no rows of its tables, so it takes hardly longer for a larger book. Call it between entries.
    /// The book's content does not change; its tables only share their rows from now on.
    pub fn snapshot(&mut self) -> BookSnapshot {
        let mut snapshot = BookSnapshot {
            header: self.header.clone(),
            plans: self.generations.plans.clone(),
            tenants: self.generations.tenants.rows.clone(),
            tenant_labels: self.generations.tenant_labels.clone(),
            amounts: self.generations.amounts.versions.rows.clone(),
            values: self.values.snapshot(),
            calendars: self.calendars.rows.clone(),
            lineages: self.lineages.snapshot(),
            closed: self.closed.snapshot(),
            reservations: self.reservations.snapshot(),
            tombstones: self.tombstones.snapshot(),
            freezes: self.freezes.clone(),
            disputes: self.disputes.clone(),
            shadows: Arc::clone(&self.shadows),
            adjustments: self.adjustments.clone(),
            registry: self.registry.clone(),
            reversals: self.reversals.clone(),
            webhooks: self.webhooks.clone(),
            credentials: self.credentials.clone(),
            gateways: self.gateways.clone(),
            shard_keys: Arc::clone(&self.shard_keys),
            shards: self.shards.snapshot(),
            traffic: self.traffic.clone(),
            last_runs: self.last_runs.clone(),
            retired: Arc::clone(&self.retired),
            events: self.events.clone(),
            statements: self.statements.rows().clone(),
            tally: self.derived.tally.clone(),
        };
        snapshot.header.digest = self.digest();
        snapshot.header.records = snapshot.count();
        snapshot
    }
}

impl BookSnapshot {
    /// The header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The number of records without the header.
    fn count(&self) -> u64 {
        let small =
            self.plans.len().plus(self.calendars.len()).plus(self.freezes.len()).plus(self.disputes.len());
        let small = small.plus(self.shadows.len()).plus(self.adjustments.len()).plus(self.webhooks.len());
        let small = small.plus(self.credentials.len()).plus(self.events.len()).plus(self.statements.len());
        let small = small.plus(self.gateways.len()).plus(self.shard_keys.len()).plus(self.shards.len());
        let small =
            small.plus(self.traffic.count_records()).plus(self.retired.len()).plus(self.last_runs.len());
        let small = small.plus(self.tenant_labels.len()).plus(self.values.len()).plus(self.reversals.len());
        let small = small.plus(self.registry.len());
        let versions: usize =
            self.tenants.values().map(Vec::len).chain(self.amounts.values().map(Vec::len)).exact_sum();
        let rows = self.lineages.len().plus(self.closed.len()).plus(self.tombstones.len());
        small.plus(versions).plus(rows).plus(self.reservations.all().len()) as u64
    }

    /// All records, the header first.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let plans = self.plans.iter().map(|plan| Record::Plan(plan.published.clone()));
        let tenants = self.tenants.values().flatten().map(|version| Record::Tenant(version.clone()));
        let calendars = self.calendars.iter().map(|(calendar, bounds_ms)| {
            Record::Calendar(CalendarRow { calendar: Arc::clone(calendar), bounds_ms: bounds_ms.to_vec() })
        });
        let lineages =
            self.lineages.iter().map(|(row_index, row)| Record::Lineage(row_index, Box::new(row.clone())));
        let closed = self
            .closed
            .iter()
            .map(|(row_index, row)| Record::ClosedAccount(row_index, Box::new(row.clone())));
        let reservations =
            self.reservations.all().records().map(|(row_index, row)| Record::Reservation(row_index, row));
        let tombstones =
            self.tombstones.iter().map(|(row_index, row)| Record::Tombstone(row_index, row.clone()));
        let freezes = self.freezes.values().map(|freeze| Record::Freeze(freeze.clone()));
        let shadows = self.shadows.values().map(|counts| Record::Shadow(counts.clone()));
        let adjustments = self.adjustments.values().map(|row| Record::Adjustment(row.clone()));
        let webhooks = self.webhooks.values().map(|row| Record::Webhook(row.clone()));
        let credentials = self.credentials.values().map(|row| Record::Credential(row.clone()));
        let gateways = self.gateways.values().map(|row| Record::Gateway(row.clone()));
        let shard_keys = self.shard_keys.values().map(|row| Record::ShardKey(row.clone()));
        let shards =
            self.shards.iter().map(|(row_index, row)| Record::Shard(row_index, Box::new(row.clone())));
        let hours = self.traffic.hours.values().map(|hour| Record::TrafficHour(Arc::clone(hour)));
        let reporters = self.traffic.reporters.values().map(|row| Record::TrafficReporter(row.clone()));
        let retired = self.retired.values().map(|row| Record::RetiredMember(*row));
        let statements = self.statements.values().map(|statement| Record::Statement(Arc::clone(statement)));
        let events = self.events.iter().map(|event| Record::Event(Arc::clone(event)));
        std::iter::once(Record::Header(self.header.clone()))
            .chain(plans)
            .chain(tenants)
            .chain(self.tenant_labels.values().map(|row| Record::TenantLabels(row.clone())))
            .chain(self.amounts.values().flatten().map(|version| Record::Amount(version.clone())))
            .chain(calendars)
            .chain(self.values.iter().map(|(row_index, row)| Record::Value(row_index, row.clone())))
            .chain(lineages)
            .chain(closed)
            .chain(reservations)
            .chain(tombstones)
            .chain(freezes)
            .chain(self.disputes.values().map(|row| Record::Dispute(row.clone())))
            .chain(shadows)
            .chain(adjustments)
            .chain(self.reversals.values().map(|row| Record::ReversedBooking(row.clone())))
            .chain(webhooks)
            .chain(credentials)
            .chain(gateways)
            .chain(shard_keys)
            .chain(shards)
            .chain(hours)
            .chain(reporters)
            .chain(self.last_runs.values().map(|row| Record::LastRun(row.clone())))
            .chain(retired)
            .chain(self.registry.values().map(|row| Record::Entry(Box::new(row.clone()))))
            .chain(statements)
            .chain(events)
    }
}
