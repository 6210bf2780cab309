//! Plans in the book: which one was active when, and what a change of plan does.

pub(super) mod amounts;
pub(super) mod calendars;
mod catch_up;
mod drain;
pub(super) mod generations;
mod history;
mod losses;

pub(super) mod versions;
