//! Builds the index of the usage record from the record's files. For each block of rows, Bloom filters let a search
//! skip the block. Sums by hour and by day let a report avoid reading each row.
//!
//! A `Tree` is one table of the index, and its keys are ranges of row numbers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_proto::usage::{REVERSAL, RowSummary, Selector, kind_name};
use holdfast_proto::v1::UsageKind;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::UsageRecord;
use super::sums::{OpenSums, StoredSums};
use crate::limits::{USAGE_DAY_KEYS_MAX, USAGE_HOUR_KEYS_MAX, USAGE_HOUR_ROWS_MAX};
use crate::storage::usage::{Block, Numbers, Tree, UsageIndex};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// With 16 bits for a value and 8 probes, a filter is wrong about one block in 1 700.
const FILTER_BYTES_PER_VALUE: usize = 2;
const FILTER_PROBES: u64 = 8;

/// The columns whose values go into Bloom filters, each with the tree that stores its filter. A column's position in
/// this list is the seed of its hashes.
const FILTERED: [(&str, Tree); 6] = [
    ("id", Tree::Ids),
    ("provider_id", Tree::Ids),
    ("trace_id", Tree::Ids),
    ("tenant", Tree::Names),
    ("user", Tree::Names),
    ("kind", Tree::Names),
];

/// The bits that stand for a hash in a filter of `bytes` bytes, each as a byte index and a mask.
fn bits(hash: u64, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    (0..FILTER_PROBES).map(move |probe| {
        let spread = hash.wrapping_add(probe.wrapping_mul(hash.rotate_left(32) | 1));
        let bit = ((u128::from(spread) * (bytes as u128 * 8)) >> 64) as usize;
        (bit / 8, 1 << (bit % 8))
    })
}

fn build_bloom_filter(hashes: &[u64]) -> Vec<u8> {
    let mut filter = vec![0; hashes.len() * FILTER_BYTES_PER_VALUE + 8];
    let bytes = filter.len();
    for (byte, bit) in hashes.iter().flat_map(|hash| bits(*hash, bytes)) {
        filter[byte] |= bit;
    }
    filter
}

fn hash_statement(tenant: &[u8], user: &[u8]) -> u64 {
    xxh3_64_with_seed(user, xxh3_64(tenant))
}

/// The hashes of the values that a search looks for. A block that has none of them can be skipped.
#[derive(Debug)]
pub struct Needle {
    tree: Tree,
    hashes: Vec<u64>,
}

impl Needle {
    /// One needle for each indexed column that the selector restricts to certain values.
    pub fn of(selector: &Selector) -> Vec<Needle> {
        let needle = |(seed, (column, tree)): (u64, (&str, Tree))| {
            let hashes = selector
                .demands(column)?
                .iter()
                // A reversal is stored as a correction, so the Bloom filter has it under that kind.
                .map(|text| {
                    if (column, *text) == ("kind", REVERSAL) {
                        kind_name(UsageKind::Correction)
                    } else {
                        *text
                    }
                })
                .map(|text| xxh3_64_with_seed(text.as_bytes(), seed))
                .collect();
            Some(Needle { tree, hashes })
        };
        (0..).zip(FILTERED).filter_map(needle).collect()
    }

    /// The statements of a tenant and of one of its users. Empty text stands for none.
    pub fn of_statements(tenant: &str, user: &str) -> Needle {
        Needle {
            tree: Tree::Names,
            hashes: ["", user].map(|user| hash_statement(tenant.as_bytes(), user.as_bytes())).into(),
        }
    }

    /// Rows around a number that certainly have none of the values.
    pub(super) fn find_skippable_rows(&self, index: &UsageIndex, number: u64) -> Option<Numbers> {
        let numbers = index.range_from(self.tree, number).filter(|numbers| numbers.contains(&number))?;
        let filter = index.get(self.tree, &numbers)?;
        let may_have = |hash: &u64| bits(*hash, filter.len()).all(|(byte, bit)| filter[byte] & bit != 0);
        (!self.hashes.iter().any(may_have)).then_some(numbers)
    }
}

/// Follows the segments, and adds to the index what it lacks.
pub struct Indexer {
    record: Arc<UsageRecord>,
    index: Arc<UsageIndex>,
    /// The rows before this one are indexed or missing.
    next: u64,
    hour: OpenSums,
    /// The hourly sums before this row are already added to daily sums.
    next_of_days: u64,
    /// The first row that was kept at the last step.
    previous_first_kept: u64,
    /// The number of copied rows when it was last checked.
    previous_copied: u64,
}

impl Indexer {
    /// It changes nothing on the disk until the record has a block there.
    pub fn new(record: Arc<UsageRecord>, index: Arc<UsageIndex>) -> Indexer {
        Indexer {
            record,
            index,
            next: 0,
            hour: OpenSums::default(),
            next_of_days: 0,
            previous_first_kept: 0,
            previous_copied: 0,
        }
    }

    /// Indexes one block. Returns false if there is nothing to do now.
    pub fn step(&mut self) -> bool {
        let kept = self.record.kept();
        let segments = Arc::clone(&self.record.segments);
        if self.record.bytes() == 0 {
            return false;
        }
        match self.index.open() {
            // The index was opened just now and may be empty, so start from the beginning.
            Ok(true) => self.reset_progress(),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot open the index of the usage record");
                return false;
            }
        }

        // Forget the rows that the record has removed.
        if std::mem::replace(&mut self.previous_first_kept, kept.start) != kept.start {
            self.index.remove_before(kept.start);
        }
        self.next = self.next.max(kept.start);

        // Skip rows that are indexed already.
        let indexed = self.index.range_from(Tree::Hours, self.next);
        if let Some(indexed) = indexed.as_ref().filter(|indexed| indexed.start <= self.next) {
            self.next = indexed.end;
            return true;
        }

        // Index the next block, but only up to the next indexed row.
        let end = indexed.map_or(kept.end, |indexed| indexed.start);
        match segments.read(self.next) {
            Ok(Some(block)) if self.next < end => {
                self.index_block(&block, self.next..end.min(block.numbers().end))
            }
            // Skip missing rows if later rows exist.
            Ok(None) => match segments.missing(self.next..kept.end).first() {
                Some(missing) if missing.end < kept.end => self.next = missing.end,
                _ => return self.restart_if_rows_copied(),
            },
            _ => return self.restart_if_rows_copied(),
        }
        true
    }

    fn reset_progress(&mut self) {
        self.next = 0;
        self.next_of_days = 0;
        self.hour = OpenSums::default();
        self.previous_first_kept = 0;
        self.previous_copied = 0;
    }

    /// Goes back to the beginning if rows were copied, since they may lie before those that are indexed.
    fn restart_if_rows_copied(&mut self) -> bool {
        let copied = self.record.copied.load(Ordering::Relaxed);
        let has_copies = std::mem::replace(&mut self.previous_copied, copied) != copied;
        if has_copies {
            self.hour.store(&self.index, Tree::Hours);
            self.next = 0;
            self.next_of_days = 0;
        }
        has_copies
    }

    fn index_block(&mut self, block: &Block, numbers: Numbers) {
        let mut key = Vec::new();
        let mut names = Vec::new();
        let mut ids = Vec::new();
        self.next = numbers.end;
        for (number, bytes) in block.rows(numbers.clone()) {
            // Readers get the error when they read the rows themselves.
            let Ok(row) = RowSummary::of(bytes, &mut key) else { return };
            self.add_to_hour(number, &row, &key);

            // Collect the hashes for the Bloom filters of the block.
            let kind = UsageKind::try_from(row.kind).unwrap_or_default();
            // The values must be in the order of `FILTERED`.
            let values = row.ids.into_iter().chain([row.tenant, row.user, kind_name(kind).as_bytes()]);
            for ((seed, value), (_, tree)) in (0..).zip(values).zip(FILTERED) {
                if !value.is_empty() {
                    let hashes = if tree == Tree::Ids { &mut ids } else { &mut names };
                    hashes.push(xxh3_64_with_seed(value, seed));
                }
            }
            names.extend((kind == UsageKind::Statement).then(|| hash_statement(row.tenant, row.user)));
        }
        names.sort_unstable();
        names.dedup();
        self.index.put(Tree::Names, &numbers, &build_bloom_filter(&names));
        self.index.put(Tree::Ids, &numbers, &build_bloom_filter(&ids));
    }

    /// Adds a row to the hourly sums, in the group `key`.
    fn add_to_hour(&mut self, number: u64, row: &RowSummary<'_>, key: &[u8]) {
        let OpenSums { numbers, times: (began_ms, _), .. } = &self.hour;
        let is_full = self.hour.key_count() >= USAGE_HOUR_KEYS_MAX
            || numbers.end - numbers.start >= USAGE_HOUR_ROWS_MAX;
        // One entry of hourly sums covers consecutive rows of one hour, and has a limited size. If this row does
        // not fit, store the entry and begin a new one.
        if is_full || numbers.end != number || began_ms / HOUR_MS != row.at_ms / HOUR_MS {
            let is_new_day = began_ms / DAY_MS != row.at_ms / DAY_MS;
            self.hour.store(&self.index, Tree::Hours);
            if is_new_day {
                self.add_up_days(number, row.at_ms / DAY_MS);
            }
        }
        self.hour.extend(number..number + 1, (row.at_ms, row.at_ms));
        if row.is_summed() {
            self.hour.add(key, &row.sums);
        }
    }

    /// Merges the hourly sums before the row `end` into daily sums, but only for days before `today`. Days are counted
    /// in UTC since 1970.
    fn add_up_days(&mut self, end: u64, today: u64) {
        let index = &*self.index;
        let mut day = OpenSums::default();
        while let Some(numbers) =
            index.range_from(Tree::Hours, self.next_of_days).filter(|numbers| numbers.end <= end)
        {
            if let Some(already_summed) = index
                .range_from(Tree::Days, numbers.start)
                .filter(|already_summed| already_summed.start < numbers.end)
            {
                self.next_of_days = already_summed.end.max(numbers.end);
                continue;
            }
            let value = index.get(Tree::Hours, &numbers).unwrap_or_default();
            let Some(hour) = StoredSums::decode(&value).filter(|hour| hour.times.0 / DAY_MS < today) else {
                break;
            };
            let continues_day =
                day.numbers.end == numbers.start && day.times.0 / DAY_MS == hour.times.0 / DAY_MS;
            if !continues_day || day.key_count() >= USAGE_DAY_KEYS_MAX {
                day.store(index, Tree::Days);
            }
            self.next_of_days = numbers.end;
            day.extend(numbers, hour.times);
            for (key, sums) in &hour.sums {
                day.add(key, sums);
            }
        }
        day.store(index, Tree::Days);
    }
}
