//! Builds the index of the usage record from the record's files. For each block of rows, Bloom filters let a search
//! skip the block. Sums by hour and by day let a report avoid reading each row.
//!
//! A `Tree` is one table of the index, and its keys are ranges of row numbers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hashbrown::HashSet;
use holdfast_proto::usage::{COLUMNS, FieldSet, REVERSAL, Selector, detail, field, kind_name};
use holdfast_proto::v1::UsageKind;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::UsageRecord;
use super::block_sums::{BlockSums, KeySums};
use super::sums::{OpenSums, StoredSums};
use crate::limits::{USAGE_DAY_KEYS_MAX, USAGE_HOUR_KEYS_MAX, USAGE_HOUR_ROWS_MAX};
use crate::storage::usage::{Block, Numbers, Tree, UsageIndex, View};

const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;

/// With 16 bits for a value and 8 probes, a filter is wrong about one block in 1 700.
const FILTER_BYTES_PER_VALUE: usize = 2;
const FILTER_PROBES: u64 = 8;

/// A column whose values go into Bloom filters. Its number is the seed of their hashes.
#[derive(Clone, Copy)]
enum Filtered {
    Id = 0,
    ProviderId = 1,
    TraceId = 2,
    Tenant = 3,
    User = 4,
    Kind = 5,
}

impl Filtered {
    fn hash(self, value: &[u8]) -> u64 {
        xxh3_64_with_seed(value, self as u64)
    }
}

/// Each with its name, and the tree that stores its filter.
const FILTERED: [(Filtered, &str, Tree); 6] = [
    (Filtered::Id, "id", Tree::Ids),
    (Filtered::ProviderId, "provider_id", Tree::Ids),
    (Filtered::TraceId, "trace_id", Tree::Ids),
    (Filtered::Tenant, "tenant", Tree::Names),
    (Filtered::User, "user", Tree::Names),
    (Filtered::Kind, "kind", Tree::Names),
];

const ID_FIELDS: FieldSet =
    FieldSet::of(&[field::ID]).and(FieldSet::of_details(&[detail::PROVIDER_ID, detail::TRACE_ID]));

/// The hashes of all ids in a view of `ID_FIELDS`.
fn hash_ids(ids: &View, numbers: Numbers) -> Vec<u64> {
    let mut hashes = Vec::new();
    for number in numbers {
        ids.visit_texts(number, |cell, id| match cell.field() {
            field::ID => hashes.push(Filtered::Id.hash(id)),
            detail::PROVIDER_ID => hashes.push(Filtered::ProviderId.hash(id)),
            detail::TRACE_ID => hashes.push(Filtered::TraceId.hash(id)),
            _ => {}
        });
    }
    hashes
}

/// Adds the hashes of the names that some rows have in common.
fn hash_names(keys: &View, rows: &KeySums, hashes: &mut HashSet<u64>) {
    let [tenant, user] = [field::TENANT, field::USER].map(|field| keys.text(keys.value(rows.first, field)));
    let kind = kind_name(rows.kind).as_bytes();
    hashes.extend([Filtered::Tenant.hash(tenant), Filtered::User.hash(user), Filtered::Kind.hash(kind)]);
    if rows.kind == UsageKind::Statement {
        hashes.insert(hash_statement(tenant, user));
    }
}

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
        let needle = |(filtered, column, tree): (Filtered, &str, Tree)| {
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
                .map(|text| filtered.hash(text.as_bytes()))
                .collect();
            Some(Needle { tree, hashes })
        };
        FILTERED.into_iter().filter_map(needle).collect()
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

    /// If the block is malformed, nothing is indexed. Readers get the error when they read its rows themselves.
    fn index_block(&mut self, block: &Block, numbers: Numbers) {
        self.next = numbers.end;
        let key_fields = COLUMNS.iter().filter(|column| column.groups).map(|column| column.fields).collect();
        let (Ok(mut rows), Ok(ids)) = (BlockSums::new(block, key_fields), block.view(ID_FIELDS)) else {
            return;
        };
        let mut names = HashSet::new();
        let mut key = Vec::new();
        let listed = Vec::from_iter(numbers.clone());
        let mut left = listed.as_slice();
        while !left.is_empty() {
            let (of_hour, later) = left.split_at(rows.count_in_first_span(left, HOUR_MS));
            let (first, last) = (of_hour[0], of_hour[of_hour.len() - 1]);
            self.extend_hour(first..last + 1, (rows.time_of(first), rows.time_of(last)));
            for group in rows.add_up(of_hour) {
                hash_names(&rows.keys, &group, &mut names);
                if group.is_summed() {
                    self.hour.add(rows.keys.encode_row(group.first, &mut key), &group.sums);
                }
            }
            left = later;
        }
        self.index.put(Tree::Names, &numbers, &build_bloom_filter(&Vec::from_iter(names)));
        self.index.put(Tree::Ids, &numbers, &build_bloom_filter(&hash_ids(&ids, numbers.clone())));
    }

    /// Lets the hourly sums cover these rows, which are of one hour.
    fn extend_hour(&mut self, more: Numbers, times: (u64, u64)) {
        let OpenSums { numbers, times: (began_ms, _), .. } = &self.hour;
        let is_full = self.hour.key_count() >= USAGE_HOUR_KEYS_MAX
            || numbers.end - numbers.start >= USAGE_HOUR_ROWS_MAX;
        // One entry of hourly sums covers consecutive rows of one hour, and has a limited size. If these rows do
        // not fit, store the entry and begin a new one.
        if is_full || numbers.end != more.start || began_ms / HOUR_MS != times.0 / HOUR_MS {
            let is_new_day = began_ms / DAY_MS != times.0 / DAY_MS;
            self.hour.store(&self.index, Tree::Hours);
            if is_new_day {
                self.add_up_days(more.start, times.0 / DAY_MS);
            }
        }
        self.hour.extend(more, times);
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
