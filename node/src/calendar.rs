//! The start and end times of epochs. The leader computes them, because the ledger has no time zone data.

pub use holdfast_proto::calendar::{CalendarError, bounds_wanted, extend_before_ms, needs_bounds};
