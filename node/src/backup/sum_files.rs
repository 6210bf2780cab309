//! Backs up the daily sums of removed rows as separate files in `backup.dir`, beside the files of rows. The sums of a day grow while
//! its rows are removed, and each node has its own. So files may overlap.

use std::cmp::Reverse;
use std::io;

use super::folder::Folder;
use super::row_files::RowFiles;
use crate::storage::open_to_read;
use crate::storage::usage::{DaySums, Numbers, SumsHead};
use crate::usage::UsageRecord;

const SUMS_ENDING: &str = ".sums";

impl RowFiles {
    fn read_sums_file(&self, name: &str) -> io::Result<Option<DaySums>> {
        DaySums::read_at(open_to_read(&self.directory.join(name))?.as_ref(), 0)
    }

    /// Writes the node's sums that the directory lacks.
    pub(super) fn write_day_sums(
        &self,
        folder: &Folder,
        record: &UsageRecord,
        free_bytes_min: u64,
        should_stop: impl Fn() -> bool,
    ) -> io::Result<()> {
        let files = self.list_with_ending(SUMS_ENDING)?;
        for head in record.day_sums.list() {
            if !files.contains(&head.numbers)
                && !should_stop()
                && let Some(DaySums { head, stored }) = record.day_sums.read(head.numbers.start)?
            {
                let check = |partial: &str, _| {
                    let sums = self.read_sums_file(partial)?;
                    sums.map(drop).ok_or_else(|| io::Error::other("a new file of sums cannot be read back"))
                };
                let name = self.name_with_ending(&head.numbers, SUMS_ENDING);
                folder.write_file(&name, "sums", [Ok(stored)].into_iter(), free_bytes_min, check)?;
            }
        }
        Ok(())
    }

    /// Passes intact sums to `take`, each row's only once. Leaves out those with rows from after the backup.
    pub(super) fn read_day_sums(&self, mut take: impl FnMut(&DaySums) -> io::Result<()>) -> io::Result<()> {
        let mut files = self.list_with_ending(SUMS_ENDING)?;
        files.sort_by_key(|rows| (rows.start, Reverse(rows.end)));
        let mut next = 0;
        for rows in files.iter().filter(|rows| rows.end <= self.wanted.end) {
            if rows.start >= next
                && let Some(sums) = self.read_sums_file(&self.name_with_ending(rows, SUMS_ENDING))?
            {
                take(&sums)?;
                next = rows.end;
            }
        }
        Ok(())
    }

    /// Removes the files that have expired, and those that a longer one replaces for every backup. `backups` has the rows of each.
    pub(super) fn prune_day_sums(&self, backups: &[Numbers], expired_before_ms: u64) -> io::Result<()> {
        let files = self.list_with_ending(SUMS_ENDING)?;
        for rows in &files {
            let name = self.name_with_ending(rows, SUMS_ENDING);
            let replaces = |longer: &Numbers| {
                let has_more = longer.start == rows.start && longer.end > rows.end;
                has_more && !backups.iter().any(|backup| (rows.end..longer.end).contains(&backup.end))
            };
            let head = open_to_read(&self.directory.join(&name))
                .and_then(|file| SumsHead::read_at(file.as_ref(), 0));
            let has_expired = head.ok().flatten().is_some_and(|head| head.times.1 < expired_before_ms);
            if has_expired || files.iter().any(replaces) {
                self.remove(&name)?;
            }
        }
        Ok(())
    }
}
