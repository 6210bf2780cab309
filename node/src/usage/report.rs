//! Computes a usage report: sums over rows of the usage record, grouped by columns such as tenant or day. Where
//! possible, it uses the daily sums in the index, and then the hourly ones. It reads only the remaining rows.
//! Adjustments are summed apart from the usage.

use std::collections::{BTreeMap, VecDeque};

use hashbrown::HashMap;
use holdfast_proto::usage::{self, Field, FieldSet, Selector, Sums, field, read_row};
use holdfast_proto::{FieldError, v1};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::block_sums::BlockSums;
use super::day_sums::{SummedRange, is_kept};
use super::sums::{StoredSums, add};
use super::{Reader, RowsError, Scan};
use crate::limits::{USAGE_GROUPINGS_MAX, USAGE_KEYS_REMEMBERED_MAX};
use crate::storage::usage::{Numbers, SumsHead, Tree};

/// The shortest period. The offset of every time zone is a multiple of it.
const MINUTE_MS: u64 = 60_000;

#[derive(Debug)]
enum GroupingColumn {
    Field(Field),
    /// With its format.
    Period(&'static str),
}

/// The columns and periods to group by. The report has one *report row* for each combination of their values.
#[derive(Debug)]
pub struct Grouping {
    by: Vec<GroupingColumn>,
    zone: TimeZone,
}

impl Grouping {
    /// `by` has names of columns, labels and periods. An empty `zone` is UTC.
    pub fn new(by: &[impl AsRef<str>], zone: &str) -> Result<Grouping, FieldError> {
        if by.len() > USAGE_GROUPINGS_MAX {
            return Err(FieldError::new(
                "by",
                format!("has {} names; at most {USAGE_GROUPINGS_MAX} are allowed", by.len()),
            ));
        }
        let read = |name: &str| match usage::PERIODS.iter().find(|(period, _)| *period == name) {
            Some((_, format)) => Ok(GroupingColumn::Period(format)),
            None => match Field::named("by", name)? {
                field if field.groups() => Ok(GroupingColumn::Field(field)),
                _ => Err(FieldError::new(
                    "by",
                    format!("has {name}, which differs from row to row; list or export the rows"),
                )),
            },
        };
        let unknown =
            |_| FieldError::new("zone", format!("is {zone:?}; write an IANA name such as Europe/Berlin"));
        let zone = if zone.is_empty() { TimeZone::UTC } else { TimeZone::get(zone).map_err(unknown)? };
        Ok(Grouping { by: by.iter().map(|name| read(name.as_ref())).collect::<Result<_, _>>()?, zone })
    }

    /// The stored fields that [`Grouping::fields`] reads.
    fn stored_fields(&self) -> FieldSet {
        let of_columns = self.by.iter().map(|by| match by {
            GroupingColumn::Field(field) => field.stored_fields(),
            GroupingColumn::Period(_) => FieldSet::default(),
        });
        of_columns.chain([FieldSet::of(&[field::CURRENCY])]).collect()
    }

    /// Whether these daily sums have its columns, and lie in one period.
    fn fits_day_sums(&self, head: &SumsHead) -> bool {
        self.by.iter().all(|by| !matches!(by, GroupingColumn::Field(field) if !is_kept(field)))
            && self.periods(head.times.0) == self.periods(head.times.1)
    }

    /// The value of each period at an instant.
    fn periods(&self, at_ms: u64) -> Vec<String> {
        let at = Timestamp::from_millisecond(at_ms as i64)
            .unwrap_or(Timestamp::MAX)
            .to_zoned_datetime(self.zone.clone());
        self.by
            .iter()
            .filter_map(|by| {
                if let GroupingColumn::Period(format) = by {
                    Some(at.strftime(format).to_string())
                } else {
                    None
                }
            })
            .collect()
    }

    /// The value of each field in a row, and its currency.
    fn fields(&self, row: &v1::UsageRow) -> Vec<String> {
        let fields = self
            .by
            .iter()
            .filter_map(|by| if let GroupingColumn::Field(field) = by { Some(field) } else { None });
        fields
            .map(|field| field.kind().show(field.value(row)).into_owned())
            .chain([row.currency.clone()])
            .collect()
    }
}

/// Numbers for lists of values, so that adding a row needs no text.
#[derive(Default)]
struct ValueInterner(HashMap<Vec<String>, usize>);

impl ValueInterner {
    fn intern(&mut self, values: Vec<String>) -> usize {
        let next = self.0.len();
        *self.0.entry(values).or_insert(next)
    }

    fn into_values(self) -> Vec<Vec<String>> {
        self.0
            .into_iter()
            .map(|(values, number)| (number, values))
            .collect::<BTreeMap<_, _>>()
            .into_values()
            .collect()
    }
}

/// Where the rows with one key are added.
#[derive(Clone, Copy)]
enum Target {
    /// The filters refuse them.
    Nowhere,
    /// To the report rows with these fields.
    ReportRows(usize),
    /// To the adjustments of one limit.
    Adjustments(usize),
}

/// The first sum is the number of rows.
fn counts_only_rows(sums: &Sums) -> bool {
    sums[1..].iter().all(|sum| *sum == 0)
}

/// A report while its rows are added up.
pub struct Lines {
    grouping: Grouping,
    /// The sums of removed rows that are not added yet. They come before the rows.
    day_sums: VecDeque<SumsHead>,
    scan: Scan,
    fields: ValueInterner,
    periods: ValueInterner,
    by_key: HashMap<Vec<u8>, Target>,
    /// A cache: the minute that was looked up last, and its id in `periods`.
    minute: Option<(u64, usize)>,
    /// The sums of each report row, by its ids in `fields` and `periods`.
    sums: HashMap<(usize, usize), Sums>,
    /// If only the latest period is wanted: the id of that period, by the id in `fields`.
    latest_periods: Option<HashMap<usize, usize>>,
    /// Each limit with its currency, and the sums of its adjustments.
    adjustments: Vec<(Vec<String>, String, Sums)>,
}

impl Lines {
    /// A report on a range of rows.
    pub fn new(numbers: Numbers, selector: Selector, grouping: Grouping) -> Lines {
        let (fields, periods, by_key, sums) = Default::default();
        Lines {
            scan: Scan::of(numbers, &selector),
            day_sums: VecDeque::new(),
            grouping,
            fields,
            periods,
            by_key,
            minute: None,
            sums,
            latest_periods: None,
            adjustments: Vec::new(),
        }
    }

    /// A report on a time range, with what it covers. 0 stands for an open end.
    ///
    /// # Errors
    /// As for [`Reader::between`], unless daily sums can replace the removed rows.
    pub fn between(
        reader: &mut Reader<'_>,
        (from_ms, until_ms): (u64, u64),
        now_ms: u64,
        selector: Selector,
        grouping: Grouping,
    ) -> Result<(Lines, v1::UsageCoverage), RowsError> {
        let mut coverage = reader.coverage(from_ms, until_ms, now_ms)?;
        let fits = |head: &SumsHead| selector.tests_only(is_kept) && grouping.fits_day_sums(head);
        let summed = reader.find_day_sums(from_ms, until_ms)?.filter(|range| range.sums.iter().all(fits));
        let Some(SummedRange { sums, first, rows }) = summed else {
            let numbers = reader.between(from_ms, until_ms)?;
            coverage.rows_in_gaps = reader.count_in_accepted_gaps(&numbers);
            return Ok((Lines::new(numbers, selector, grouping), coverage));
        };
        match sums.first() {
            // Earlier rows may have had the same time.
            Some(oldest) if from_ms == 0 && first > 1 => coverage.from_ms = oldest.times.0 + 1,
            _ => (coverage.from_ms, coverage.cause) = (from_ms, String::new()),
        }
        coverage.until_ms = if until_ms == 0 { now_ms } else { until_ms.min(now_ms) }.max(coverage.from_ms);
        coverage.rows_in_gaps = reader.count_in_accepted_gaps(&(first..rows.end));
        coverage.daily_sums_until_ms = sums.last().map_or(0, |newest| newest.times.1 + 1);
        Ok((Lines { day_sums: sums.into(), ..Lines::new(rows, selector, grouping) }, coverage))
    }

    /// The number of the last row that it covers.
    pub fn last_row(&self) -> u64 {
        self.scan.numbers.end - 1
    }

    /// Of the report rows that differ only in their period, keeps only the latest.
    pub fn keep_only_latest_period(&mut self) {
        self.latest_periods = Some(HashMap::new());
    }

    /// How many rows are not added yet.
    pub fn rows_left(&self) -> u64 {
        let ranges = self.day_sums.iter().map(|head| &head.numbers).chain([&self.scan.numbers]);
        ranges.map(|numbers| numbers.end - numbers.start).sum()
    }

    /// The number of report rows so far.
    pub fn count(&self) -> usize {
        self.sums.len()
    }

    /// Adds the next rows. Returns false after the last one.
    pub fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, RowsError> {
        match self.day_sums.pop_front() {
            Some(head) => self.add_day_sums(reader, &head)?,
            None => self.add_next(reader)?,
        }
        Ok(self.rows_left() > 0)
    }

    fn add_day_sums(&mut self, reader: &Reader<'_>, head: &SumsHead) -> Result<(), RowsError> {
        let gone = || RowsError::Gone(reader.kept.start);
        let stored = reader.record.day_sums.read(head.numbers.start)?.ok_or_else(gone)?;
        if stored.head.numbers != head.numbers {
            // The record has removed more rows of that day meanwhile. The sums replace them too, if the report has them all.
            let rows = &mut self.scan.numbers;
            let goes_on =
                rows.start == head.numbers.end && (rows.start..=rows.end).contains(&stored.head.numbers.end);
            if !goes_on || !self.grouping.fits_day_sums(&stored.head) {
                return Err(gone());
            }
            rows.start = stored.head.numbers.end;
        }
        let plain = stored.decompress()?;
        let period = self.period(head.times.0);
        for (key, sums) in &StoredSums::decode(&plain).ok_or_else(gone)?.sums {
            self.add(key, period, sums)?;
        }
        Ok(())
    }

    fn add_next(&mut self, reader: &mut Reader<'_>) -> Result<(), RowsError> {
        let Numbers { start, end } = self.scan.numbers.clone();
        // Stored sums can replace rows if the filters need only the key, and if the sums begin at the next row, end
        // within the report and lie in one period. Otherwise read rows, but only up to where the next stored sums may
        // begin.
        let mut until = end;
        let usable_index = if self.scan.selector.fits_sums() { reader.index } else { None };
        let days_then_hours =
            usable_index.into_iter().flat_map(|index| [(index, Tree::Days), (index, Tree::Hours)]);
        for (index, tree) in days_then_hours {
            let Some(numbers) = index.range_from(tree, start) else { continue };
            let value =
                (numbers.start == start && numbers.end <= end).then(|| index.get(tree, &numbers)).flatten();
            if let Some(stored) = value.as_deref().and_then(StoredSums::decode)
                && let period = self.period(stored.times.0)
                && period == self.period(stored.times.1)
            {
                self.scan.numbers.start = numbers.end;
                for (key, sums) in &stored.sums {
                    self.add(key, period, sums)?;
                }
                return Ok(());
            }
            until = until.min(if numbers.start > start { numbers.start } else { numbers.end });
        }

        // No stored sums fit, so read the rows.
        self.scan.numbers.end = until;
        let added = self.add_next_block(reader);
        self.scan.numbers.end = end;
        added
    }

    fn add_next_block(&mut self, reader: &mut Reader<'_>) -> Result<(), RowsError> {
        let Some(block) = reader.next_block(&mut self.scan)? else { return Ok(()) };
        // An adjustment is summed by its limit.
        let key_fields = self.grouping.stored_fields().and(FieldSet::of(&[field::LIMIT]));
        let (numbers, key_fields) = if self.scan.selector.fits_sums() {
            (self.scan.list_rows(&block), key_fields.and(self.scan.selector.stored_fields()))
        } else {
            (self.scan.select_rows(&block)?, key_fields)
        };
        let mut rows = BlockSums::new(&block, key_fields)?;
        let mut key = Vec::new();
        let has_periods = self.grouping.by.iter().any(|by| matches!(by, GroupingColumn::Period(_)));
        let span_ms = if has_periods { MINUTE_MS } else { u64::MAX };
        let mut left = numbers.as_slice();
        while let Some(first) = left.first() {
            let period = self.period(rows.time_of(*first));
            let mut count = 0;
            while left.get(count).is_some_and(|next| self.period(rows.time_of(*next)) == period) {
                count += rows.count_in_first_span(&left[count..], span_ms);
            }
            for group in rows.add_up(&left[..count]).iter().filter(|group| group.is_summed()) {
                self.add(rows.keys.encode_row(group.first, &mut key), period, &group.sums)?;
            }
            left = &left[count..];
        }
        self.scan.advance_past(block.numbers());
        Ok(())
    }

    fn period(&mut self, at_ms: u64) -> usize {
        match self.minute {
            Some((minute, period)) if minute == at_ms / MINUTE_MS => period,
            _ => self.minute.insert((at_ms / MINUTE_MS, self.periods.intern(self.grouping.periods(at_ms)))).1,
        }
    }

    fn add(&mut self, key: &[u8], period: usize, more: &Sums) -> Result<(), RowsError> {
        let target = match self.by_key.get(key) {
            Some(target) => *target,
            None => {
                let target = self.choose_target(read_row(key, 0, true)?);
                if self.by_key.len() >= USAGE_KEYS_REMEMBERED_MAX {
                    self.by_key.clear();
                }
                *self.by_key.entry(key.to_vec()).or_insert(target)
            }
        };
        match target {
            Target::Nowhere => {}
            Target::ReportRows(fields) => self.add_to_report_row(fields, period, more),
            Target::Adjustments(index) => add(&mut self.adjustments[index].2, more),
        }
        Ok(())
    }

    fn add_to_report_row(&mut self, fields: usize, period: usize, more: &Sums) {
        // Rows come in the order of their time.
        if let Some(latest_periods) = &mut self.latest_periods {
            if counts_only_rows(more) {
                return;
            }
            if let Some(earlier) = latest_periods.insert(fields, period).filter(|earlier| *earlier != period)
            {
                self.sums.remove(&(fields, earlier));
            }
        }
        add(self.sums.entry((fields, period)).or_default(), more);
    }

    fn choose_target(&mut self, row: v1::UsageRow) -> Target {
        // Filters that need only the key are checked here. `add_next_block` has checked any others on each row.
        if self.scan.selector.fits_sums() && !self.scan.selector.admits(&row) {
            return Target::Nowhere;
        }
        if row.kind() != v1::UsageKind::Adjustment {
            return Target::ReportRows(self.fields.intern(self.grouping.fields(&row)));
        }
        let limit = vec![row.limit];
        let currency = row.currency;
        let known = self.adjustments.iter().position(|known| known.0 == limit && known.1 == currency);
        Target::Adjustments(known.unwrap_or_else(|| {
            self.adjustments.push((limit, currency, Sums::default()));
            self.adjustments.len() - 1
        }))
    }

    /// What the report rows leave out: the sums of adjustments, as a row for each limit.
    pub fn adjustments(&self) -> Vec<(Vec<String>, String, Sums)> {
        let mut report_rows = self.adjustments.clone();
        report_rows.sort_unstable();
        report_rows
    }

    /// The report rows in order: the values of the grouping, the currency, and the sums. Those that only count rows are
    /// left out.
    pub fn finish(self) -> Vec<(Vec<String>, String, Sums)> {
        let fields = self.fields.into_values();
        let periods = self.periods.into_values();
        let report_row = |((field, period), sums): ((usize, usize), Sums)| {
            let mut fields = fields[field].iter();
            let mut periods = periods[period].iter();
            let next = |by: &GroupingColumn| {
                if matches!(by, GroupingColumn::Field(_)) { fields.next() } else { periods.next() }
            };
            let values = self.grouping.by.iter().filter_map(next).cloned().collect();
            (values, fields.next().cloned().unwrap_or_default(), sums)
        };
        let mut report_rows: Vec<_> =
            self.sums.into_iter().filter(|(_, sums)| !counts_only_rows(sums)).map(report_row).collect();
        report_rows.sort_unstable();
        report_rows
    }
}
