//! Tests of storage, also with failing disks and power losses.
#![allow(clippy::unwrap_used)]

mod acknowledgements;
mod disk;
mod golden;
mod history;
mod identity;
mod log_basic;
mod log_crash;
mod log_damage;
mod log_random;
mod log_thread;
mod log_world;
mod snapshot;
mod test_disk;
mod usage;
mod usage_columns;
mod usage_reading;
