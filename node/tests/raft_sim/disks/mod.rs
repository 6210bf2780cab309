//! Disks that fail, fill up, are copied or are rolled back.

mod copied_disks;
mod failures;
mod full_disk;
mod old_copies;
mod read_errors;
mod slow_disks;
