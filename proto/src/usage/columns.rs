//! Defines the columns of the usage record. Each column has a name, a type, and a function that reads its value from a
//! row. Filters, reports and all exports use this one table.
//!
//! In most numeric fields, 0 means that the row has no value.

use std::borrow::Cow;
use std::fmt;

use holdfast_ledger::labels::{KEY, check_name};

use super::{FieldSet, REVERSAL, detail, field, is_reversal};
use crate::field::FieldError;
use crate::json::words::unit;
use crate::json::{instant, lane};
use crate::money::decimal;
use crate::v1::{self, UsageKind, UsageRow};

/// The kinds of rows that have usage.
pub const BOOKINGS: [UsageKind; 10] = [
    UsageKind::Settlement,
    UsageKind::Estimate,
    UsageKind::Correction,
    UsageKind::Report,
    UsageKind::Resolution,
    UsageKind::Confirmation,
    UsageKind::Adjustment,
    UsageKind::ShardRun,
    UsageKind::Shard,
    UsageKind::OpenRun,
];

/// The text of a kind in the column `kind`.
pub fn kind_name(kind: UsageKind) -> &'static str {
    match kind {
        UsageKind::Unspecified => "unknown",
        UsageKind::Settlement => "settlement",
        UsageKind::Estimate => "estimate",
        UsageKind::Correction => "correction",
        UsageKind::Report => "report",
        UsageKind::Resolution => "resolution",
        UsageKind::Confirmation => "confirmation",
        UsageKind::Adjustment => "adjustment",
        UsageKind::ShardRun => "shard_run",
        UsageKind::Shard => "shard",
        UsageKind::OpenRun => "open_run",
        UsageKind::Release => "release",
        UsageKind::Expiry => "expiry",
        UsageKind::Refusals => "refusals",
        UsageKind::Event => "event",
        UsageKind::Statement => "statement",
        UsageKind::Beginning => "beginning",
    }
}

/// A row's text in the column `kind`.
pub fn kind_of_row(row: &UsageRow) -> &'static str {
    if is_reversal(row) { REVERSAL } else { kind_name(row.kind()) }
}

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// Text.
    Text,
    /// A whole number.
    Number,
    /// An instant, as a number of ms since the Unix epoch.
    Time,
    /// Money, as a number of millionths.
    Money,
    /// The text of a JSON object or list.
    Json,
}

/// The value of a column in one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// The row has none.
    None,
    /// Never empty.
    Text(Cow<'a, str>),
    /// See [`ColumnType`].
    Number(i128),
}

impl ColumnType {
    /// A value as people write it: times by RFC 3339, and money with six decimals. Empty if there is none.
    pub fn show<'a>(self, value: Value<'a>) -> Cow<'a, str> {
        match (value, self) {
            (Value::None, _) => "".into(),
            (Value::Text(text), _) => text,
            (Value::Number(ms), ColumnType::Time) => instant(u64::try_from(ms).unwrap_or(0)).into(),
            (Value::Number(micros), ColumnType::Money) => decimal(micros).into(),
            (Value::Number(number), _) => number.to_string().into(),
        }
    }
}

/// A column.
#[derive(Clone, Copy)]
pub struct Column {
    /// Its name.
    pub name: &'static str,
    /// What it holds.
    pub kind: ColumnType,
    /// Whether reports can have a row for each of its values.
    pub groups: bool,
    /// The stored fields that its value depends on.
    pub fields: FieldSet,
    read: fn(&UsageRow) -> Value<'_>,
}

impl Column {
    /// Its value in a row.
    pub fn value<'a>(&self, row: &'a UsageRow) -> Value<'a> {
        (self.read)(row)
    }
}

impl fmt::Debug for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

fn text(text: &str) -> Value<'_> {
    if text.is_empty() { Value::None } else { Value::Text(text.into()) }
}

fn number(number: u64) -> Value<'static> {
    if number == 0 { Value::None } else { Value::Number(number.into()) }
}

fn detail(row: &UsageRow, read: fn(&v1::UsageDetails) -> Value<'_>) -> Value<'_> {
    row.details.as_ref().map_or(Value::None, read)
}

fn label<'a>(row: &'a UsageRow, name: &str) -> Value<'a> {
    row.labels.iter().find(|label| label.name == name).map_or(Value::None, |label| text(&label.value))
}

/// What a row adds of a unit, less what it takes back.
fn change(row: &UsageRow, unit: v1::Unit) -> Option<i128> {
    let amount_in = |amounts: &Option<v1::Amounts>| {
        let found = amounts.as_ref()?.amounts.iter().find(|amount| amount.unit == unit as i32)?;
        Some(i128::from(found.amount))
    };
    let used = amount_in(&row.used);
    let returned = amount_in(&row.returned);
    used.or(returned).map(|_| used.unwrap_or(0) - returned.unwrap_or(0))
}

/// The row's usage of a unit. An adjustment has none: it changes one limit's account, not what requests have cost.
pub(super) fn usage(row: &UsageRow, unit: v1::Unit) -> Option<i128> {
    if row.kind() == UsageKind::Adjustment {
        return None;
    }
    change(row, unit)
}

fn amount(row: &UsageRow, unit: v1::Unit) -> Value<'static> {
    usage(row, unit).map_or(Value::None, Value::Number)
}

/// The unit and the amount of an adjustment.
pub fn adjusted(row: &UsageRow) -> Option<(v1::Unit, i128)> {
    if row.kind() != UsageKind::Adjustment {
        return None;
    }
    let units = [v1::Unit::Micros, v1::Unit::Tokens, v1::Unit::Requests];
    units.into_iter().find_map(|unit| Some((unit, change(row, unit)?)))
}

/// The correction of an estimate has the tokens of the whole request, so those of the estimate do not count.
fn tokens_in_class(row: &UsageRow, name: &str) -> Value<'static> {
    if row.kind() == UsageKind::Estimate {
        return Value::None;
    }
    let details = row.details.as_ref();
    let item = details.and_then(|details| details.tokens.iter().find(|item| item.name == name));
    let sign = if is_reversal(row) { -1 } else { 1 };
    item.filter(|item| item.quantity > 0)
        .map_or(Value::None, |item| Value::Number(sign * i128::from(item.quantity)))
}

fn object<'a>(members: impl Iterator<Item = (&'a String, serde_json::Value)>) -> Value<'static> {
    let object: serde_json::Map<_, _> = members.map(|(name, value)| (name.clone(), value)).collect();
    if object.is_empty() {
        Value::None
    } else {
        Value::Text(serde_json::Value::Object(object).to_string().into())
    }
}

fn other_labels(row: &UsageRow) -> Value<'_> {
    object(
        row.labels
            .iter()
            .filter(|label| label.name != KEY)
            .map(|label| (&label.name, label.value.as_str().into())),
    )
}

fn fees(details: &v1::UsageDetails) -> Value<'_> {
    object(details.fees.iter().map(|fee| (&fee.name, fee.quantity.into())))
}

fn attempts(details: &v1::UsageDetails) -> Value<'_> {
    if details.attempts.is_empty() {
        return Value::None;
    }
    let documents = details.attempts.iter().map(|attempt| {
        serde_json::json!({
            "upstream": attempt.upstream,
            "model": attempt.model,
            "outcome": attempt.outcome,
            "status": attempt.status,
            "duration_ms": attempt.duration_ms,
        })
    });
    Value::Text(serde_json::Value::from_iter(documents).to_string().into())
}

/// The column whose text is a list of words. A filter compares each word.
pub(super) const MARKS: &str = "marks";

fn marks(details: &v1::UsageDetails) -> Value<'_> {
    let words = details.marks.join(" ");
    if words.is_empty() { Value::None } else { Value::Text(words.into()) }
}

/// How many fees have no price, if a plan has priced the row.
fn count_unpriced_fees(details: &v1::UsageDetails) -> Value<'_> {
    let fees = details.fees.iter().filter(|fee| fee.price.is_none() && details.price_generation > 0);
    number(fees.count() as u64)
}

impl UsageRow {
    /// How long the reservation has run, if its start and its end are known.
    fn duration_ms(&self) -> Option<u64> {
        self.ended_at_ms.checked_sub(self.started_at_ms).filter(|_| self.started_at_ms > 0)
    }

    /// How long the request has run, also under its earlier reservations.
    pub fn ran_ms(&self) -> Option<u64> {
        let own_ms = self.duration_ms().filter(|_| !self.is_lost())?;
        let attempts = self.details.as_ref().map_or(&[][..], |details| &details.attempts);
        let sent = attempts.iter().filter(|attempt| attempt.outcome != "busy");
        let sent_ms = sent.fold(0, |sum: u64, attempt| sum.saturating_add(attempt.duration_ms));
        // The reservation of a failed attempt can stay open while the request waits for a fallback.
        let may_include_wait =
            self.waited_ms() > 0 && attempts.last().is_some_and(|last| last.outcome != "answered");
        Some(if may_include_wait { sent_ms } else { own_ms.max(sent_ms) })
    }

    /// Whether nobody has seen the request end. Its end is then only the time at which the ledger, an operator or a
    /// restarted gateway gave it up.
    fn is_lost(&self) -> bool {
        self.kind() == UsageKind::Resolution || self.has_mark("lost")
    }

    /// How long the request has waited before it ran.
    pub fn waited_ms(&self) -> u64 {
        self.details.as_ref().map_or(0, |details| details.waited_ms)
    }

    /// Whether its details have this mark, such as `passed_on`.
    pub fn has_mark(&self, mark: &str) -> bool {
        self.details.as_ref().is_some_and(|details| details.marks.iter().any(|known| known == mark))
    }

    /// Whether this is the first booking of a request.
    pub fn is_request(&self) -> bool {
        use UsageKind::{Estimate, OpenRun, Report, Resolution, Settlement, ShardRun};
        let is_booking =
            matches!(self.kind(), Settlement | Estimate | Report | Resolution | ShardRun | OpenRun);
        // A request that has given up a reservation, for a fallback or to wait again, counts with its later row or its refusal.
        is_booking && !self.has_mark("passed_on")
    }

    /// Whether it also is a request whose caller got an error, that broke off, or that was lost.
    pub fn is_failed_request(&self) -> bool {
        self.is_request() && (self.has_error_status() || self.has_mark("failed") || self.is_lost())
    }

    /// Whether the caller got an HTTP status of 400 or more.
    pub fn has_error_status(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.status >= 400)
    }
}

fn duration(row: &UsageRow) -> Value<'static> {
    row.duration_ms().map_or(Value::None, |ms| Value::Number(ms.into()))
}

fn add_up_time(row: &UsageRow) -> Value<'static> {
    match row.ran_ms() {
        Some(ran_ms) => Value::Number(i128::from(ran_ms) + i128::from(row.waited_ms())),
        None => number(row.waited_ms()),
    }
}

fn source(row: &UsageRow) -> Value<'_> {
    match row.kind() {
        UsageKind::Estimate | UsageKind::Shard => text("estimated"),
        kind if BOOKINGS.contains(&kind) => text("reported"),
        _ => Value::None,
    }
}

fn note(row: &UsageRow) -> Value<'_> {
    // A restored record goes on with the next number.
    if row.kind() == UsageKind::Beginning && row.number > 1 {
        return Value::Text(format!("restored from a backup that ends with row {}", row.number - 1).into());
    }
    row.event
        .as_ref()
        .map_or(Value::None, |event| Value::Text(format!("{}: {}", event.kind, event.text).into()))
}

/// Returns `own`, a field of the row. If that is empty, reads the value from the row's details.
fn own_text_or_detail<'a>(
    own: &'a str,
    row: &'a UsageRow,
    read: fn(&v1::UsageDetails) -> Value<'_>,
) -> Value<'a> {
    if own.is_empty() { detail(row, read) } else { text(own) }
}

const fn plain_column(
    name: &'static str,
    kind: ColumnType,
    fields: FieldSet,
    read: fn(&UsageRow) -> Value<'_>,
) -> Column {
    Column { name, kind, groups: false, fields, read }
}

/// A column by which reports can group.
const fn groupable_column(
    name: &'static str,
    kind: ColumnType,
    fields: FieldSet,
    read: fn(&UsageRow) -> Value<'_>,
) -> Column {
    Column { name, kind, groups: true, fields, read }
}

use ColumnType::{Json, Money, Number, Text, Time};

/// The fields that tell a row's kind. A refund is stored as a correction.
pub const KIND_OF_ROW: FieldSet = FieldSet::of(&[field::KIND, field::REASON, field::REVERSAL]);
/// The fields that tell whether a row is a request, whether that has failed, and how long it has waited.
pub const OUTCOME_FIELDS: FieldSet = FieldSet::of(&[field::KIND]).and(FieldSet::of_details(&[
    detail::STATUS,
    detail::ATTEMPTS,
    detail::MARKS,
    detail::WAITED_MS,
]));
const CHANGE: FieldSet = FieldSet::of(&[field::KIND, field::USED, field::RETURNED]);
const CLASS_TOKENS: FieldSet = KIND_OF_ROW.and(FieldSet::of_details(&[detail::TOKENS]));
const TIMES: FieldSet = FieldSet::of(&[field::STARTED_AT_MS, field::ENDED_AT_MS]);

/// All columns, in the order of exports. New ones come last, since programs may read CSV by position.
pub const COLUMNS: &[Column] = &[
    plain_column("record", Text, FieldSet::of(&[field::RECORD]), |row| {
        Value::Text(format!("{:016x}", row.record).into())
    }),
    plain_column("number", Number, FieldSet::of(&[field::NUMBER]), |row| number(row.number)),
    plain_column("revision", Number, FieldSet::of(&[field::REVISION]), |row| {
        Value::Number(row.revision.into())
    }),
    groupable_column("kind", Text, KIND_OF_ROW, |row| text(kind_of_row(row))),
    plain_column("at", Time, FieldSet::of(&[field::AT_MS]), |row| Value::Number(row.at_ms.into())),
    plain_column("started_at", Time, FieldSet::of(&[field::STARTED_AT_MS]), |row| number(row.started_at_ms)),
    plain_column("ended_at", Time, FieldSet::of(&[field::ENDED_AT_MS]), |row| number(row.ended_at_ms)),
    groupable_column("tenant", Text, FieldSet::of(&[field::TENANT]), |row| text(&row.tenant)),
    groupable_column("user", Text, FieldSet::of(&[field::USER]), |row| text(&row.user)),
    groupable_column("key", Text, FieldSet::of(&[field::LABELS]), |row| label(row, KEY)),
    groupable_column("labels", Json, FieldSet::of(&[field::LABELS]), other_labels),
    groupable_column(
        "gateway",
        Text,
        FieldSet::of(&[field::GATEWAY]).and(FieldSet::of_details(&[detail::GATEWAY])),
        |row| own_text_or_detail(&row.gateway, row, |details| text(&details.gateway)),
    ),
    plain_column("id", Text, FieldSet::of(&[field::ID]), |row| text(&row.id)),
    plain_column("shard", Text, FieldSet::of(&[field::SHARD]), |row| text(&row.shard)),
    groupable_column("route", Text, FieldSet::of(&[field::ROUTE]), |row| text(&row.route)),
    groupable_column("region", Text, FieldSet::of(&[field::REGION]), |row| text(&row.region)),
    groupable_column(
        "model",
        Text,
        FieldSet::of(&[field::MODEL]).and(FieldSet::of_details(&[detail::MODEL])),
        |row| own_text_or_detail(&row.model, row, |details| text(&details.model)),
    ),
    groupable_column("answered_model", Text, FieldSet::of_details(&[detail::MODEL]), |row| {
        detail(row, |details| text(&details.model))
    }),
    groupable_column("upstream", Text, FieldSet::of_details(&[detail::UPSTREAM]), |row| {
        detail(row, |details| text(&details.upstream))
    }),
    plain_column("provider_id", Text, FieldSet::of_details(&[detail::PROVIDER_ID]), |row| {
        detail(row, |details| text(&details.provider_id))
    }),
    groupable_column("status", Number, FieldSet::of_details(&[detail::STATUS]), |row| {
        detail(row, |details| number(details.status.into()))
    }),
    plain_column("trace_id", Text, FieldSet::of_details(&[detail::TRACE_ID]), |row| {
        detail(row, |details| text(&details.trace_id))
    }),
    plain_column("requests", Number, CHANGE, |row| amount(row, v1::Unit::Requests)),
    plain_column("tokens", Number, CHANGE, |row| amount(row, v1::Unit::Tokens)),
    plain_column("input_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "input")),
    plain_column("output_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "output")),
    plain_column("cached_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "cached")),
    plain_column("reasoning_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "reasoning")),
    plain_column("cache_write_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "cache_write")),
    plain_column("cache_write_hour_tokens", Number, CLASS_TOKENS, |row| {
        tokens_in_class(row, "cache_write_hour")
    }),
    plain_column("audio_input_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "audio_input")),
    plain_column("audio_output_tokens", Number, CLASS_TOKENS, |row| tokens_in_class(row, "audio_output")),
    plain_column("fees", Json, FieldSet::of_details(&[detail::FEES]), |row| detail(row, fees)),
    plain_column(
        "unpriced",
        Number,
        FieldSet::of_details(&[detail::FEES, detail::PRICE_GENERATION]),
        |row| detail(row, count_unpriced_fees),
    ),
    plain_column("cost", Money, CHANGE, |row| amount(row, v1::Unit::Micros)),
    groupable_column("currency", Text, FieldSet::of(&[field::CURRENCY]), |row| text(&row.currency)),
    plain_column("generation", Number, FieldSet::of(&[field::GENERATION]), |row| number(row.generation)),
    groupable_column("price_generation", Number, FieldSet::of_details(&[detail::PRICE_GENERATION]), |row| {
        detail(row, |details| number(details.price_generation))
    }),
    groupable_column("source", Text, FieldSet::of(&[field::KIND]), source),
    groupable_column("lane", Text, FieldSet::of(&[field::SHADOW]), |row| text(lane(row.shadow))),
    groupable_column("limit", Text, FieldSet::of(&[field::LIMIT]), |row| text(&row.limit)),
    groupable_column("reason", Text, FieldSet::of(&[field::REASON]), |row| text(&row.reason)),
    plain_column("refused", Number, FieldSet::of(&[field::REFUSED]), |row| number(row.refused)),
    groupable_column("actor", Text, FieldSet::of(&[field::ACTOR]), |row| text(&row.actor)),
    plain_column("text", Text, FieldSet::of(&[field::KIND, field::NUMBER, field::EVENT]), note),
    plain_column("adjusted", Number, CHANGE, |row| {
        adjusted(row).map_or(Value::None, |(_, amount)| Value::Number(amount))
    }),
    plain_column("adjusted_unit", Text, CHANGE, |row| {
        adjusted(row).map_or(Value::None, |(of, _)| Value::Text(unit(of as i32).into()))
    }),
    plain_column("free_attempts", Number, FieldSet::of_details(&[detail::FREE_ATTEMPTS]), |row| {
        detail(row, |details| number(details.free_attempts.into()))
    }),
    plain_column("asked_model", Text, FieldSet::of_details(&[detail::ASKED_MODEL]), |row| {
        detail(row, |details| text(&details.asked_model))
    }),
    plain_column("attempts", Json, FieldSet::of_details(&[detail::ATTEMPTS]), |row| detail(row, attempts)),
    plain_column(MARKS, Text, FieldSet::of_details(&[detail::MARKS]), |row| detail(row, marks)),
    plain_column("duration_ms", Number, TIMES, duration),
    plain_column("waited_ms", Number, FieldSet::of_details(&[detail::WAITED_MS]), |row| {
        detail(row, |details| number(details.waited_ms))
    }),
    plain_column("ran_ms", Number, OUTCOME_FIELDS.and(TIMES), |row| {
        row.ran_ms().map_or(Value::None, |ms| Value::Number(ms.into()))
    }),
    groupable_column("tier", Text, FieldSet::of(&[field::TIER]), |row| text(&row.tier)),
    plain_column("waited_for", Text, FieldSet::of_details(&[detail::WAITED_FOR]), |row| {
        detail(row, |details| text(&details.waited_for))
    }),
];

/// Columns that only filters have, since a row shows their parts.
const FILTER_COLUMNS: &[Column] = &[
    plain_column("total_ms", Number, OUTCOME_FIELDS.and(TIMES), add_up_time),
    plain_column("request_failed", Number, OUTCOME_FIELDS, |row| {
        Value::Number(row.is_failed_request().into())
    }),
];

/// A column or a label.
#[derive(Clone, Debug)]
pub enum Field {
    /// A column.
    Column(&'static Column),
    /// The label with this name.
    Label(String),
}

impl Field {
    /// The column with this name, or else the label. `label:NAME` is always a label.
    pub fn named(field: &str, name: &str) -> Result<Field, FieldError> {
        if let Some(column) = COLUMNS.iter().chain(FILTER_COLUMNS).find(|column| column.name == name) {
            return Ok(Field::Column(column));
        }
        let label = name.trim_prefix("label:");
        check_name(label)
            .map_err(|error| FieldError::new(field, format!("is neither a column nor a label: {error}")))?;
        Ok(Field::Label(label.to_owned()))
    }

    /// What it holds.
    pub fn kind(&self) -> ColumnType {
        if let Field::Column(column) = self { column.kind } else { Text }
    }

    /// See [`Column::fields`].
    pub fn stored_fields(&self) -> FieldSet {
        if let Field::Column(column) = self { column.fields } else { FieldSet::of(&[field::LABELS]) }
    }

    /// See [`Column::groups`].
    pub fn groups(&self) -> bool {
        !matches!(self, Field::Column(Column { groups: false, .. }))
    }

    /// Its value in a row.
    pub fn value<'a>(&self, row: &'a UsageRow) -> Value<'a> {
        match self {
            Field::Column(column) => column.value(row),
            Field::Label(name) => label(row, name),
        }
    }
}
