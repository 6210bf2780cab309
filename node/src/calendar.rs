//! The bounds of accounting epochs, which the leader computes.

pub use holdfast_proto::calendar::{CalendarError, bounds_wanted, extend_before_ms, needs_bounds};
