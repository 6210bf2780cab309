//! The hashes of the derived indexes. They are the same on every machine, and nothing depends on their order.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::exact::Exact;
use crate::ids::ReservationId;

/// Odd constants from the digits of pi.
const LOW: u64 = 0x243f_6a88_85a3_08d3;
const HIGH: u64 = 0x1319_8a2e_0370_7345;

/// The hash of a reservation id: one folded multiplication, since half of the id is random already.
pub(crate) fn hash_id(id: ReservationId) -> u64 {
    let product = u128::from(id.0 as u64 ^ LOW).times(u128::from((id.0 >> 64) as u64 ^ HIGH));
    product as u64 ^ (product >> 64) as u64
}

/// The hash of two numbers, such as row indexes.
pub(crate) fn hash_pair(a: u32, b: u32) -> u64 {
    let product = u128::from((u64::from(a) << 32 | u64::from(b)) ^ LOW).times(u128::from(HIGH));
    product as u64 ^ (product >> 64) as u64
}

/// The hash of a list of names. A missing name and an empty name give different hashes.
pub(crate) fn hash_names(names: &[Option<&str>]) -> u64 {
    names.iter().fold(LOW, |seed, name| match name {
        Some(name) => hash_more(seed, name),
        None => seed.rotate_left(17).wrapping_mul(HIGH),
    })
}

/// The hash of a list with one more name.
#[inline]
pub(crate) fn hash_more(hash: u64, name: &str) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), hash)
}
