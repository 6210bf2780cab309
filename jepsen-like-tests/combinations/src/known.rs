//! The faults of the product that are known and not yet fixed. Their violations are counted, and fail no run.
//!
//! Remove an entry with the fix of its fault. A long run fails if it no longer meets one.

use crate::case::features::Feature;

pub struct KnownFault {
    pub signature: &'static str,
    pub description: &'static str,
    /// With just these, many seeds meet it.
    pub features: &'static [Feature],
}

pub const KNOWN: &[KnownFault] = &[];

pub fn find_known(signature: &str) -> Option<&'static KnownFault> {
    KNOWN.iter().find(|known| known.signature == signature)
}

pub fn is_known(signature: &str) -> bool {
    find_known(signature).is_some()
}
