//! What becomes due with time: timers, expiry, and forgetting.

mod forget;
mod timer_work;
pub(super) mod timers;
pub(super) mod wakes;
