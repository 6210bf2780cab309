//! Restores a book from the records of a snapshot.
//!
//! Each record is put back into its table at its original row index, and the indexes and sums in `derived` are rebuilt.
//! Accounts must be restored before the reservations, disputes and shards that have legs on them. Finally, the digest
//! must equal that of the snapshot.

use std::sync::Arc;

use crate::adjust::AdjustmentRow;
use crate::exact::Exact;
use crate::labels::{AmountVersion, TenantLabels};

use crate::book::accounts::statements::hash_statement;
use crate::book::reservations::shadow::hash_shadow;
use crate::book::store::hashing::{hash_calendar, hash_freeze, hash_plan, hash_tenant};
use crate::book::{Book, BookReservation, CountChange, IdRow, RowKind, Version};
use crate::credential::CredentialRow;
use crate::dispute::Dispute;
use crate::member::RetiredMember;
use crate::query::{PublishedPlan, TenantVersion};
use crate::record::{CalendarRow, ClosedAccount, Freeze, Header, Lane, Lineage, Record, RestoreError};
use crate::record::{ReservationRow, Tombstone};
use crate::rules::RULES_VERSION_MAX;
use crate::shadow::ShadowCounts;
use crate::shard::{GatewayRow, Shard, ShardKeyRow};
use crate::traffic::{TrafficHour, TrafficReporter};
use crate::webhook::WebhookRow;

/// A book that is being restored.
#[derive(Default)]
struct BookRestorer {
    book: Book,
}

impl Book {
    /// Restores a book from the records of a snapshot. It has the digest of the book that the snapshot was made of.
    pub fn restore(records: impl Iterator<Item = Record>) -> Result<Book, RestoreError> {
        let mut records = records;
        let Some(Record::Header(header)) = records.next() else { return Err(RestoreError::Header) };
        if header.rules_version > RULES_VERSION_MAX {
            return Err(RestoreError::RulesVersion(header.rules_version));
        }
        let mut restoring = BookRestorer::default();
        let mut found: u64 = 0;
        for record in records {
            found.increase(1);
            restoring.add(record)?;
        }
        restoring.finish(header, found)
    }
}

impl BookRestorer {
    fn add(&mut self, record: Record) -> Result<(), RestoreError> {
        match record {
            Record::Header(_) => Err(RestoreError::Header),
            Record::Plan(plan) => self.add_plan(plan),
            Record::Tenant(version) => self.add_tenant(version),
            Record::TenantLabels(row) => self.add_tenant_labels(row),
            Record::Amount(version) => self.add_amount(version),
            Record::Value(row_index, row) => {
                if self.book.restore_value(row_index, row) {
                    Ok(())
                } else {
                    Err(RestoreError::Duplicate(format!("the value in slot {row_index}")))
                }
            }
            Record::Calendar(row) => self.add_calendar(row),
            Record::Lineage(row_index, row) => self.add_lineage(row_index, *row),
            Record::ClosedAccount(row_index, row) => self.add_closed(row_index, *row),
            Record::Reservation(row_index, row) => self.add_reservation(row_index, row),
            Record::Tombstone(row_index, row) => self.add_tombstone(row_index, row),
            Record::Freeze(freeze) => self.add_freeze(freeze),
            Record::Dispute(row) => self.add_dispute(row),
            Record::Shadow(counts) => self.add_shadow(counts),
            Record::Adjustment(row) => self.add_adjustment(row),
            Record::ReversedBooking(row) => {
                self.book.put_reversed_booking(row);
                Ok(())
            }
            Record::Entry(row) => {
                self.book.put_entry(*row);
                Ok(())
            }
            Record::Webhook(row) => self.add_webhook(row),
            Record::Credential(row) => self.add_credential(row),
            Record::Gateway(row) => self.add_gateway(row),
            Record::ShardKey(row) => self.add_shard_key(row),
            Record::Shard(row_index, shard) => self.add_shard(row_index, *shard),
            Record::TrafficHour(hour) => self.add_traffic_hour(hour),
            Record::TrafficReporter(row) => self.add_reporter(row),
            Record::LastRun(row) => {
                self.book.put_last_run(row);
                Ok(())
            }
            Record::RetiredMember(row) => self.add_retired(row),
            Record::Statement(statement) => {
                self.add_to_digest(hash_statement(&statement));
                self.book.statements.push(statement);
                Ok(())
            }
            Record::Event(event) => {
                self.book.keep_event(event);
                Ok(())
            }
        }
    }

    fn add_to_digest(&mut self, hash: u128) {
        self.book.small_sum = self.book.small_sum.wrapping_add(hash);
    }

    fn add_plan(&mut self, plan: PublishedPlan) -> Result<(), RestoreError> {
        let last = self.book.generations.plan().map_or(0, |known| known.published.generation);
        if plan.generation <= last {
            return Err(RestoreError::Duplicate(format!("plan generation {}", plan.generation)));
        }
        self.add_to_digest(hash_plan(&plan));
        self.book.generations.push_plan(plan);
        Ok(())
    }

    fn add_tenant(&mut self, version: TenantVersion) -> Result<(), RestoreError> {
        let last =
            self.book.generations.tenants.history(&version.tenant).last().map_or(0, |known| known.generation);
        if version.generation <= last {
            let what = format!("tenant {} generation {}", version.tenant, version.generation);
            return Err(RestoreError::Duplicate(what));
        }
        self.add_to_digest(hash_tenant(&version));
        self.book.generations.tenants.push(version);
        Ok(())
    }

    fn add_tenant_labels(&mut self, row: TenantLabels) -> Result<(), RestoreError> {
        self.add_to_digest(row.hash());
        match self.book.generations.tenant_labels.insert(row.tenant.clone(), row) {
            Some(known) => Err(RestoreError::Duplicate(format!("the labels of tenant {}", known.tenant))),
            None => Ok(()),
        }
    }

    fn add_amount(&mut self, version: AmountVersion) -> Result<(), RestoreError> {
        let last = self.book.generations.amounts.versions.history(&version.subject).last();
        if last.is_some_and(|known| version.generation <= known.generation) {
            return Err(RestoreError::Duplicate(format!(
                "amount {} generation {}",
                version.subject, version.generation
            )));
        }
        self.add_to_digest(version.hash());
        self.book.generations.amounts.push(version);
        Ok(())
    }

    fn add_calendar(&mut self, row: CalendarRow) -> Result<(), RestoreError> {
        self.add_to_digest(hash_calendar(&row.calendar, &row.bounds_ms));
        let what = row.calendar.to_string();
        match self.book.calendars.rows.insert(row.calendar, Arc::new(row.bounds_ms)) {
            Some(_) => Err(RestoreError::Duplicate(format!("calendar {what}"))),
            None => Ok(()),
        }
    }

    fn add_lineage(&mut self, row_index: u32, row: Lineage) -> Result<(), RestoreError> {
        let book = &mut self.book;
        if book.derived.find_lineage(&book.lineages, row.key.as_ref().into()).is_some() {
            return Err(RestoreError::Duplicate(format!("lineage {}", row.key)));
        }
        let tally = &mut book.derived.tally;
        tally.held_on_accounts[row.unit as usize].increase(row.current.columns.reserved);
        tally.indebted.increase(u64::from(row.debt > 0));
        if let Some(drop_at_ms) = row.drop_at_ms {
            book.derived.lineage_timers.schedule(drop_at_ms, row_index, row_index, |row_index| row_index);
        }
        if !book.lineages.insert_at(row_index, row) {
            return Err(RestoreError::Duplicate(format!("lineage slot {row_index}")));
        }
        book.index_lineage(row_index);
        book.count_account(row_index, CountChange::Added);
        Ok(())
    }

    fn add_closed(&mut self, row_index: u32, row: ClosedAccount) -> Result<(), RestoreError> {
        let book = &mut self.book;
        let of_lineage = row.lineage;
        let what = format!("account {} of lineage {}", row.account.number, row.lineage);
        let Some(lineage) = book.lineages.find(row.lineage) else { return Err(RestoreError::Dangling(what)) };
        let known = book.derived.closed_index(row.lineage, row.account.number);
        if known.is_some() || lineage.current.number == row.account.number {
            return Err(RestoreError::Duplicate(what));
        }
        book.derived.tally.held_on_accounts[lineage.unit as usize].increase(row.account.columns.reserved);
        if !book.closed.insert_at(row_index, row) {
            return Err(RestoreError::Duplicate(format!("closed account slot {row_index}")));
        }
        book.derived.add_closed(book.closed.get(row_index), row_index);
        book.count_account(of_lineage, CountChange::Added);
        Ok(())
    }

    fn add_reservation(&mut self, row_index: u32, row: ReservationRow) -> Result<(), RestoreError> {
        let id = row.id;
        self.check_new_id(id)?;
        self.check_new_key(&row)?;
        if !row.legs.iter().all(|leg| self.has_account(leg.lineage, leg.account)) {
            return Err(RestoreError::Dangling(format!("reservation {id}")));
        }
        let book = &mut self.book;
        let lane = if row.shadow.is_some() { Lane::Shadow } else { Lane::Enforced };
        let hold = book.find_or_make_hold(
            &row.subject,
            &row.labels,
            row.named.clone(),
            lane,
            &row.legs,
            &row.rate_lineages,
        );
        let row = BookReservation::from_record(row, hold);
        if row.ended.is_none() {
            for leg in row.held_legs().iter() {
                book.derived.tally.held_by_legs[book.lineages.get(leg.lineage).unit as usize]
                    .increase(u128::from(leg.amount));
                book.derived.sums.hold(book.lineages.tag(leg.lineage), leg.amount);
            }
        }
        book.derived.tally.increment(row.state);
        book.derived.shares.count_reservation(&row, CountChange::Added);
        book.derived.sums.add_reservation(&row);
        if row.unknown_at_ms != 0 && row.ended.is_none() {
            book.index_unknown(&row);
        }
        if !book.reservations.insert_at(row_index, &row) {
            return Err(RestoreError::Duplicate(format!("reservation slot {row_index}")));
        }
        book.derived.holds.add(&row.hold, row_index);
        book.derived.add_id(id, IdRow::Reservation(row_index));
        book.derived.keys.add(&row, row_index);
        book.schedule_reservation_timer(row_index, &row);
        Ok(())
    }

    fn has_account(&self, lineage: u32, account: u32) -> bool {
        let is_current = self.book.lineages.find(lineage).is_some_and(|row| row.current.number == account);
        is_current || self.book.derived.closed_index(lineage, account).is_some()
    }

    fn add_dispute(&mut self, row: Dispute) -> Result<(), RestoreError> {
        let what = format!("dispute {}", row.id);
        if !row.legs.iter().all(|leg| self.has_account(leg.lineage, leg.account)) {
            return Err(RestoreError::Dangling(what));
        }
        if self.book.disputes.contains_key(&row.id) {
            return Err(RestoreError::Duplicate(what));
        }
        self.book.put_dispute(row);
        Ok(())
    }

    fn add_tombstone(&mut self, row_index: u32, row: Tombstone) -> Result<(), RestoreError> {
        self.check_new_id(row.id)?;
        let book = &mut self.book;
        if !book.tombstones.insert_at(row_index, row) {
            return Err(RestoreError::Duplicate(format!("tombstone slot {row_index}")));
        }
        book.index_tombstone(row_index);
        Ok(())
    }

    fn check_new_id(&self, id: crate::ids::ReservationId) -> Result<(), RestoreError> {
        match self.book.find_by_id(id) {
            Some(_) => Err(RestoreError::Duplicate(format!("reservation {id}"))),
            None => Ok(()),
        }
    }

    fn check_new_key(&self, row: &ReservationRow) -> Result<(), RestoreError> {
        let Some(key) = row.extras.as_ref().and_then(|extras| extras.key.as_ref()) else { return Ok(()) };
        match self.book.derived.keys.find(&self.book.reservations, &row.subject.tenant, key) {
            Some(_) => Err(RestoreError::Duplicate(format!("key {key} of {}", row.subject.tenant))),
            None => Ok(()),
        }
    }

    fn add_freeze(&mut self, freeze: Freeze) -> Result<(), RestoreError> {
        self.add_to_digest(hash_freeze(&freeze));
        self.book.derived.shares.count(Some(&freeze.scope.tenant), RowKind::Freeze, CountChange::Added);
        let what = format!("freeze of {}", freeze.scope);
        match self.book.freezes.insert((freeze.scope.clone(), freeze.labels.clone()), freeze) {
            Some(_) => Err(RestoreError::Duplicate(what)),
            None => Ok(()),
        }
    }

    fn add_shadow(&mut self, counts: ShadowCounts) -> Result<(), RestoreError> {
        self.add_to_digest(hash_shadow(&counts));
        let what = format!("shadow counts of {}", counts.route);
        match Arc::make_mut(&mut self.book.shadows).insert(counts.route.clone(), counts) {
            Some(_) => Err(RestoreError::Duplicate(what)),
            None => Ok(()),
        }
    }

    fn add_adjustment(&mut self, row: AdjustmentRow) -> Result<(), RestoreError> {
        let id = row.receipt.command.id;
        if !self.book.insert_adjustment(row) {
            return Err(RestoreError::Duplicate(format!("adjustment {id}")));
        }
        Ok(())
    }

    fn add_webhook(&mut self, row: WebhookRow) -> Result<(), RestoreError> {
        self.add_to_digest(row.hash());
        let what = format!("webhook of {}", row.tenant);
        match self.book.webhooks.insert(row.tenant.clone(), row) {
            Some(_) => Err(RestoreError::Duplicate(what)),
            None => Ok(()),
        }
    }

    fn add_credential(&mut self, row: CredentialRow) -> Result<(), RestoreError> {
        self.add_to_digest(row.hash());
        let id = row.id.clone();
        let what = format!("credential {}", row.id);
        match (self.book.index_credential(&row), self.book.credentials.insert(id, row)) {
            (true, None) => Ok(()),
            _ => Err(RestoreError::Duplicate(what)),
        }
    }

    fn add_gateway(&mut self, row: GatewayRow) -> Result<(), RestoreError> {
        if self.book.gateways.contains_key(&row.name) {
            return Err(RestoreError::Duplicate(format!("gateway {}", row.name)));
        }
        self.book.put_gateway(row);
        Ok(())
    }

    fn add_shard_key(&mut self, row: ShardKeyRow) -> Result<(), RestoreError> {
        self.add_to_digest(row.hash());
        let what = format!("shard key {}", row.id);
        match Arc::make_mut(&mut self.book.shard_keys).insert(row.id, row) {
            Some(_) => Err(RestoreError::Duplicate(what)),
            None => Ok(()),
        }
    }

    fn add_shard(&mut self, row_index: u32, row: Shard) -> Result<(), RestoreError> {
        let id = row.id;
        if !row.legs.iter().all(|leg| self.has_account(leg.lineage, leg.account)) {
            return Err(RestoreError::Dangling(format!("shard {id}")));
        }
        let book = &mut self.book;
        if book.shard(id).is_some() || !book.shards.insert_at(row_index, row) {
            return Err(RestoreError::Duplicate(format!("shard {id}")));
        }
        book.derived.shards.add(row_index, book.shards.get(row_index));
        Ok(())
    }

    fn add_traffic_hour(&mut self, hour: Arc<TrafficHour>) -> Result<(), RestoreError> {
        self.add_to_digest(hour.hash());
        let start_ms = hour.start_ms;
        match self.book.traffic.hours.insert(start_ms, hour) {
            Some(_) => Err(RestoreError::Duplicate(format!("traffic of the hour from {start_ms} ms"))),
            None => Ok(()),
        }
    }

    fn add_reporter(&mut self, row: TrafficReporter) -> Result<(), RestoreError> {
        if self.book.last_report_number(&row.gateway).is_some() {
            return Err(RestoreError::Duplicate(format!("traffic reporter {}", row.gateway)));
        }
        self.book.put_reporter(row);
        Ok(())
    }

    fn add_retired(&mut self, row: RetiredMember) -> Result<(), RestoreError> {
        if !self.book.insert_retired_member(row) {
            return Err(RestoreError::Duplicate(format!("removed member {}", row.node_id)));
        }
        Ok(())
    }

    fn finish(self, header: Header, found: u64) -> Result<Book, RestoreError> {
        let mut book = self.book;
        if header.records != found {
            return Err(RestoreError::Records { announced: header.records, found });
        }
        book.generations.forget_plan_comparisons();
        let announced = header.digest;
        book.header = Header { digest: 0, records: 0, ..header };
        book.reindex_unknowns();
        book.find_wakes();
        book.find_formative_plans();
        book.end_entry();
        match book.digest() {
            found if found == announced => Ok(book),
            found => Err(RestoreError::Digest { announced, found }),
        }
    }
}
