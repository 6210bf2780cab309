//! Small tools that know nothing of the floors above.

pub mod clock;
pub mod log_throttle;
pub mod misplaced_keys;
pub mod names;
pub mod spans;
