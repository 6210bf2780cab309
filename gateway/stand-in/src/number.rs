//! Reads numbers as providers do. The stand-in shares no code with the gateway that it tests.

use serde_json::Value;

/// The whole number in a JSON value, which may be written as `2973.0`.
pub fn whole_of(value: &Value) -> Option<u64> {
    // As a float, the largest integer is 2^64.
    let is_whole =
        |number: &f64| number.is_sign_positive() && number.fract() == 0.0 && *number < u64::MAX as f64;
    value.as_u64().or_else(|| value.as_f64().filter(is_whole).map(|number| number as u64))
}
