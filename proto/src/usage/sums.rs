//! Names the sums of a report on the usage record.

use super::CLASSES;

/// The names of the sums. The last ones are the [`CLASSES`] of tokens.
pub const SUMS: [&str; 13] = [
    "rows",
    "requests",
    "tokens",
    "micros",
    "refused",
    "input_tokens",
    "output_tokens",
    "cached_tokens",
    "reasoning_tokens",
    "cache_write_tokens",
    "cache_write_hour_tokens",
    "audio_input_tokens",
    "audio_output_tokens",
];

/// The index of the first class of tokens in [`SUMS`].
pub const FIRST_CLASS: usize = SUMS.len() - CLASSES.len();
/// The index of `rows` in `SUMS`.
pub const ROW_COUNT: usize = 0;
/// The index of `requests` in `SUMS`. `tokens` and `micros` follow it.
pub const FIRST_UNIT: usize = 1;
/// The index of `refused` in `SUMS`.
pub const REFUSED_COUNT: usize = 4;

/// A number for each of [`SUMS`].
pub type Sums = [i128; SUMS.len()];
