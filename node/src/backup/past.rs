//! Creates the data of a new cluster that already has usage at earlier dates, for `holdfast dev`.
//!
//! The commands go through the book as those of a log would, each at the time that the caller names. The members then start from
//! that book and its rows, as from a backup. This works only on empty directories, and no port of a node leads here. So nobody
//! can book at an earlier time in a cluster that exists.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Answer, Book, Command, EntryHeader};

use super::error::BackupError;
use crate::calendar::{bounds_wanted, extend_before_ms};
use crate::config;
use crate::raft::{Member, write_founder};
use crate::storage::{Disk, DiskId, Identity, RealDisk};
use crate::usage::{Retention, UsageRecord};

/// The book and the usage record of a cluster that does not run yet.
pub struct Past {
    cluster_id: String,
    founders: Vec<(config::Member, Arc<dyn Disk>)>,
    book: Book,
    /// The usage record of the first founding member. The others get a copy at the end.
    record: UsageRecord,
}

impl Past {
    /// An empty book for these members, each with its data directory.
    ///
    /// # Errors
    /// There is no member, or a directory is not empty or cannot be made.
    pub fn new(cluster_id: &str, members: Vec<(config::Member, PathBuf)>) -> Result<Past, BackupError> {
        let mut founders: Vec<(config::Member, Arc<dyn Disk>)> = Vec::new();
        for (member, directory) in members {
            let disk = RealDisk::new(&directory)?;
            if !disk.list("")?.is_empty() {
                return Err(BackupError::Refused(format!("{} is not empty", directory.display())));
            }
            founders.push((member, Arc::new(disk)));
        }
        let (_, first) =
            founders.first().ok_or_else(|| BackupError::Refused("there is no node".to_owned()))?;
        let record = UsageRecord::open(Arc::clone(first), cluster_id, Retention::default())?;
        Ok(Past { cluster_id: cluster_id.to_owned(), founders, book: Book::new(), record })
    }

    /// The book after the commands so far.
    pub fn book(&self) -> &Book {
        &self.book
    }

    /// Applies a command at a time, after the timers that are due by then. The book's clock never goes back.
    pub fn apply(&mut self, at_ms: u64, command: Command) -> Answer {
        while self.book.next_timer_ms().is_some_and(|due_ms| due_ms <= at_ms)
            && matches!(self.apply_entry(at_ms, Command::Tick), Answer::Ticked { more: true, .. })
        {}
        self.apply_entry(at_ms, command)
    }

    fn apply_entry(&mut self, stamp_ms: u64, command: Command) -> Answer {
        let mut calendars: Vec<_> = self.book.calendars().collect();
        if let Command::PublishPlan(publish) = &command {
            let mut new = publish.plan.calendars();
            new.retain(|calendar| calendars.iter().all(|(known, _)| known != calendar));
            calendars.extend(new.into_iter().map(|calendar| (calendar, None)));
        }
        calendars.retain(|(calendar, known)| {
            known.is_none_or(|known| stamp_ms >= extend_before_ms(known, calendar))
        });
        // The book has no time zone data, so the entry carries the start and end times of budget periods. Without them,
        // the book refuses the requests that need them.
        let bounds = calendars
            .iter()
            .filter_map(|(calendar, known)| bounds_wanted(calendar, stamp_ms, *known).ok()?);
        let header = EntryHeader {
            index: self.book.applied().0 + 1,
            term: 1,
            stamp_ms,
            epoch_bounds: bounds.collect(),
            rules_version: Some(RULES_VERSION_MAX),
        };
        let answer = self.book.apply_entry(&header, &[command]).swap_remove(0);
        self.record.take_rows(&self.book);
        self.book.drain_effects();
        answer
    }

    /// Writes the data of all members. They start without `--bootstrap`.
    ///
    /// # Errors
    /// A disk failed or is full. The directories may have a part of the data then.
    pub fn write(mut self) -> Result<(), BackupError> {
        self.record.sync()?;
        self.copy_usage_record()?;
        let member = |config::Member { id, peer, client, http }| {
            let disk_id = DiskId(rand::random());
            (
                id,
                Member {
                    peer_address: peer,
                    client_address: client,
                    http_address: http,
                    disk_id,
                    ..Member::default()
                },
            )
        };
        let members: BTreeMap<_, _> =
            self.founders.iter().map(|(founder, _)| member(founder.clone())).collect();
        let book = self.book.snapshot();
        for (founder, disk) in &self.founders {
            let node_id = founder.id;
            let disk_id = members[&founder.id].disk_id;
            let identity = Identity { cluster_id: self.cluster_id.clone(), node_id, disk_id };
            write_founder(disk, &identity, members.clone(), &book)
                .map_err(|error| BackupError::Refused(error.to_string()))?;
        }
        Ok(())
    }

    /// Copies the first member's usage record to the disks of the others.
    fn copy_usage_record(&self) -> Result<(), BackupError> {
        for (_, disk) in &self.founders[1..] {
            let mut copy =
                UsageRecord::open(Arc::clone(disk), &self.cluster_id, Retention::default())?.begin_at(1)?;
            let mut next = 1;
            while let Some(block) = self.record.block(next)? {
                copy.append(&block)?;
                next = block.numbers().end;
            }
            copy.close()?;
        }
        Ok(())
    }
}
