//! Plans in the book: which one was in force when, and what a change of plan does.

pub(super) mod amounts;
pub(super) mod calendars;
mod catch_up;
mod drain;
pub(super) mod generations;
mod history;
mod losses;

pub(super) mod versions;
