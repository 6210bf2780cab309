//! Small tools that know nothing of the floors above.

pub mod clock;
pub mod log_throttle;
pub mod names;
pub mod spans;
