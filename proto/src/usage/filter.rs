//! Parses filters such as `tenant=acme`, and tests rows of the usage record against them.

use std::collections::BTreeSet;

use holdfast_ledger::ids::{TenantId, UserId};
use jiff::Timestamp;

use super::columns::MARKS;
use super::{ColumnType, Field, FieldSet, Value, field, kind_name};
use crate::field::FieldError;
use crate::money::read_decimal;
use crate::v1::usage_filter::Test;
use crate::v1::{self, UsageKind};

/// The most filters of one call.
const FILTERS_MAX: usize = 32;
/// The most values of one filter.
pub const FILTER_VALUES_MAX: usize = 256;

/// The filter for rows whose column has one of these values.
pub fn is<V: Into<String>>(column: &str, values: impl IntoIterator<Item = V>) -> v1::UsageFilter {
    let values = values.into_iter().map(Into::into).collect();
    v1::UsageFilter { column: column.to_owned(), test: Test::Is.into(), values }
}

/// Reads `COLUMN=A,B`, `COLUMN!=A,B`, `COLUMN>=N` or `COLUMN<=N`. In a value, a backslash makes the next character plain text.
pub fn parse_filter(text: &str) -> Result<v1::UsageFilter, FieldError> {
    let Some((column, list)) = text.split_once('=') else {
        let problem =
            format!("is {text:?}; write COLUMN=VALUE, COLUMN!=VALUE, COLUMN>=NUMBER or COLUMN<=NUMBER");
        return Err(FieldError::new("filter", problem));
    };
    let tests = [('!', Test::IsNot), ('>', Test::AtLeast), ('<', Test::AtMost)];
    let marked = tests.into_iter().find_map(|(mark, test)| Some((column.strip_suffix(mark)?, test)));
    let (column, test) = marked.unwrap_or((column, Test::Is));
    let mut values = Vec::new();
    let mut value = String::new();
    let mut letters = list.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ',' => values.push(std::mem::take(&mut value)),
            '\\' => value.push(letters.next().unwrap_or(letter)),
            _ => value.push(letter),
        }
    }
    values.push(value);
    // No name begins or ends with a space.
    let values = values.iter().map(|value| value.trim().to_owned()).collect();
    let filter = v1::UsageFilter { column: column.trim().to_owned(), test: test.into(), values };
    Condition::new(&filter).map(|_| filter)
}

#[derive(Clone, Debug)]
struct Condition {
    field: Field,
    test: Test,
    values: Vec<Value<'static>>,
}

impl Condition {
    fn new(wire: &v1::UsageFilter) -> Result<Condition, FieldError> {
        let field = Field::named("filter", &wire.column)?;
        let wrong = |problem: &str| FieldError::new("filter", format!("on {} {problem}", wire.column));
        let test = Test::try_from(wire.test).map_err(|_| wrong("has a test that is not known here"))?;
        if wire.values.is_empty() || wire.values.len() > FILTER_VALUES_MAX {
            return Err(wrong(&format!("must have 1 to {FILTER_VALUES_MAX} values")));
        }
        let value = |text: &String| {
            let value = read_value(&wire.column, field.kind(), text);
            value.map_err(|expected| wrong(&format!("has the value {text:?}; write {expected}")))
        };
        let values: Vec<_> = wire.values.iter().map(value).collect::<Result<_, _>>()?;
        if matches!(test, Test::AtLeast | Test::AtMost) && !matches!(values[..], [Value::Number(_)]) {
            return Err(wrong("compares, which needs a column of numbers, times or money, and one value"));
        }
        Ok(Condition { field, test, values })
    }

    fn contains_value(&self, value: &Value<'_>) -> bool {
        match (&self.field, value) {
            (Field::Column(column), Value::Text(words)) if column.name == MARKS => {
                words.split(' ').any(|word| self.values.contains(&Value::Text(word.into())))
            }
            _ => self.values.contains(value),
        }
    }

    fn matches(&self, row: &v1::UsageRow) -> bool {
        match (self.test, self.field.value(row), &self.values[0]) {
            (Test::Is, value, _) => self.contains_value(&value),
            (Test::IsNot, value, _) => !self.contains_value(&value),
            (Test::AtLeast, Value::Number(value), Value::Number(bound)) => value >= *bound,
            (Test::AtMost, Value::Number(value), Value::Number(bound)) => value <= *bound,
            _ => false,
        }
    }
}

/// The error says what was expected.
fn read_value(column: &str, kind: ColumnType, text: &str) -> Result<Value<'static>, String> {
    let (number, expected) = match kind {
        _ if text.is_empty() => return Ok(Value::None),
        ColumnType::Text if column == "kind" => {
            let kinds: Vec<_> = (1..)
                .map_while(|kind| UsageKind::try_from(kind).ok())
                .map(kind_name)
                .chain([super::REVERSAL])
                .collect();
            let known = kinds.iter().find(|kind| **kind == text).map(|kind| Value::Text((*kind).into()));
            return known.ok_or_else(|| format!("one of {}", kinds.join(", ")));
        }
        ColumnType::Text | ColumnType::Json => return Ok(Value::Text(text.to_owned().into())),
        ColumnType::Number => (text.parse().ok(), "a whole number"),
        ColumnType::Time => {
            let instant = text.parse::<Timestamp>().ok().map(|at| at.as_millisecond().into());
            (instant.or_else(|| text.parse().ok()), "a time such as 2026-11-03T08:00:00Z")
        }
        ColumnType::Money => (read_decimal(text), "an amount with at most six decimals, such as 0.25"),
    };
    number.map(Value::Number).ok_or_else(|| expected.to_owned())
}

/// Checked filters. A row must pass all of them.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    conditions: Vec<Condition>,
    subjects: Option<Subjects>,
}

/// Whole tenants, and one user of another tenant.
#[derive(Clone, Debug)]
struct Subjects {
    tenants: BTreeSet<TenantId>,
    user: Option<(TenantId, UserId)>,
}

impl Subjects {
    fn contains_row(&self, row: &v1::UsageRow) -> bool {
        let is_row =
            |(tenant, user): &(TenantId, UserId)| tenant.as_str() == row.tenant && user.as_str() == row.user;
        self.tenants.contains(row.tenant.as_str()) || self.user.as_ref().is_some_and(is_row)
    }
}

impl Selector {
    /// Checks the filters.
    pub fn new(filters: &[v1::UsageFilter]) -> Result<Selector, FieldError> {
        if filters.len() > FILTERS_MAX {
            return Err(FieldError::new(
                "filters",
                format!("are {}; at most {FILTERS_MAX} are allowed", filters.len()),
            ));
        }
        Ok(Selector {
            conditions: filters.iter().map(Condition::new).collect::<Result<_, _>>()?,
            subjects: None,
        })
    }

    /// Lets only the rows of these tenants and of this user pass.
    #[must_use]
    pub fn within(self, tenants: BTreeSet<TenantId>, user: Option<(TenantId, UserId)>) -> Selector {
        Selector { subjects: Some(Subjects { tenants, user }), ..self }
    }

    /// Whether a row passes.
    pub fn admits(&self, row: &v1::UsageRow) -> bool {
        self.subjects.as_ref().is_none_or(|subjects| subjects.contains_row(row))
            && self.conditions.iter().all(|condition| condition.matches(row))
    }

    /// The stored fields that decide whether a row passes. There are none if all rows pass.
    pub fn stored_fields(&self) -> FieldSet {
        let of_subjects = self.subjects.as_ref().map(|_| FieldSet::of(&[field::TENANT, field::USER]));
        self.conditions.iter().map(|condition| condition.field.stored_fields()).chain(of_subjects).collect()
    }

    /// Whether the filters use only columns by which reports can group. Then they can be applied to stored sums instead
    /// of single rows.
    pub fn fits_sums(&self) -> bool {
        self.tests_only(Field::groups)
    }

    /// Whether the filters use only such columns.
    pub fn tests_only(&self, is_allowed: impl Fn(&Field) -> bool) -> bool {
        self.conditions.iter().all(|condition| is_allowed(&condition.field))
    }

    /// The texts that an `=` filter allows in this column. `None` if no filter restricts the column to a list of texts.
    pub fn demands(&self, column: &str) -> Option<Vec<&str>> {
        let mut on_column = self.conditions.iter().filter(|condition| {
            condition.test == Test::Is
                && matches!(condition.field, Field::Column(known) if known.name == column)
        });
        on_column.find_map(|condition| {
            let texts = condition
                .values
                .iter()
                .map(|value| if let Value::Text(text) = value { Some(&**text) } else { None });
            texts.collect()
        })
    }
}
