//! Prefetching: hints for the processor's cache. They change no result.
//!
//! The book uses them in `book/store/prefetch.rs`. The client crate and the node use them for calls and answers.
//! Without those, a reservation with its settlement takes 3 % more CPU time in `holdfast bench --dev --mix started`.

use crate::exact::Exact;

const CACHE_LINE_BYTES: usize = 64;

/// Begins to load all of a value into the processor's cache, and does not wait for it.
#[inline(always)]
pub fn prefetch<T: ?Sized>(value: &T) {
    let first = std::ptr::from_ref(value).cast::<u8>();
    let bytes = size_of_val(value);
    let prefetch_at = |offset: usize| branches::prefetch_read_data::<u8, 0>(first.wrapping_add(offset));
    for number in 0..bytes.div_ceil(CACHE_LINE_BYTES) {
        prefetch_at(number.times(CACHE_LINE_BYTES));
    }
    // A value need not begin where a cache line begins.
    prefetch_at(bytes.saturating_sub(1));
}

/// As [`prefetch`], with the reference counts, which `Arc` keeps in front of the value.
#[inline(always)]
pub fn prefetch_shared<T>(value: &std::sync::Arc<T>) {
    let counts = std::sync::Arc::as_ptr(value).cast::<usize>().wrapping_sub(2);
    branches::prefetch_read_data::<usize, 0>(counts);
    prefetch(value.as_ref());
}
