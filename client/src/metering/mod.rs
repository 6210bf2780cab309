//! A request while a handler works on it: what the handler says about its usage, and when that is settled.

mod meter;
mod running;
mod started;
mod unheld;
mod usage;

pub(crate) use self::meter::{Bookkeeper, LATE_USAGE, MeterReader, Terms, UsageToBook};
pub use self::meter::{Degrade, Meter};
pub(crate) use self::running::{OpenBooking, RunningRequest};
pub(crate) use self::started::admit_with_client;
pub(crate) use self::unheld::UnheldUsage;
pub use self::usage::Usage;
