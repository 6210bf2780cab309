//! Counts the rows, timers and index entries that commands touch. Tests use the counts to check that the work of a
//! command does not grow with the book. Other builds count nothing.

#[cfg(test)]
use std::{cell::RefCell, collections::BTreeMap};

/// How often something was touched, by its name.
#[cfg(test)]
pub(crate) type Counts = BTreeMap<&'static str, u64>;

#[cfg(test)]
thread_local! {
    static COUNTS: RefCell<Counts> = const { RefCell::new(Counts::new()) };
}

/// Counts one access to `what`.
#[cfg(test)]
pub(crate) fn count(what: &'static str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(what).or_default() += 1);
}

/// Counts nothing.
#[cfg(not(test))]
#[inline(always)]
pub(crate) fn count(_: &'static str) {}

/// Takes what this thread has counted since the last call.
#[cfg(test)]
pub(crate) fn take_counts() -> Counts {
    COUNTS.take()
}
