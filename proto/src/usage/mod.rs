//! The usage record on the wire and on disk: its rows, their details and columns, filters and sums.
//! docs/reference/usage-record.md explains them.

mod arithmetic;
mod balances;
mod columns;
mod coverage;
mod details;
pub mod export;
mod fields;
mod filter;
mod json;
mod lines;
mod reversal;
mod row;
mod runs;
mod sums;

pub use arithmetic::*;
pub use balances::BalanceCheck;
pub use columns::{
    BOOKINGS, COLUMNS, Column, ColumnType, Field, KIND_OF_ROW, OUTCOME_FIELDS, Value, adjusted, kind_name,
    kind_of_row,
};
pub use coverage::Coverage;
pub use details::{CLASSES, GUESSED_PRICE, billed, check_details, cost_of, details, priced, read_details};
pub(crate) use details::{decode_details, optional_details};
pub use fields::{FieldSet, ROW_NESTING, detail, field};
pub use filter::{FILTER_VALUES_MAX, Selector, is, parse_filter};
pub use holdfast_ledger::Details;
pub use json::{UsageRow, put_row_json, row_json};
pub use lines::{LineSums, SumLine, line_sum, lines_csv};
pub use reversal::{
    REVERSAL, Refundable, find_refundable, is_reversal, list_booking_ids, reversal_of, split_bookings,
    sum_refundable,
};
pub use row::{RowContext, history_event, put_row, put_row_of_book, read_row, read_statement};
pub use runs::{FULL_CEILING, NO_PRICE, OUTAGE};
pub use sums::{FIRST_CLASS, FIRST_UNIT, REFUSED_COUNT, ROW_COUNT, SUMS, Sums};

/// The periods by which a report can group, with the formats of their values.
pub const PERIODS: [(&str, &str); 4] =
    [("minute", "%Y-%m-%dT%H:%M%:z"), ("hour", "%Y-%m-%dT%H:00%:z"), ("day", "%Y-%m-%d"), ("month", "%Y-%m")];

/// Whether a report's `by` takes this name as a period.
pub fn is_period(name: &str) -> bool {
    PERIODS.iter().any(|(period, _)| *period == name)
}
