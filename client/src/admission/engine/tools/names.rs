//! Derives names from hashes.

use sha2::{Digest, Sha256};

/// 128 bits of a hash, which are enough to be unique.
pub fn truncate_hash(hash: Sha256) -> u128 {
    let hash: [u8; 32] = hash.finalize().into();
    let mut half = [0; 16];
    half.copy_from_slice(&hash[..16]);
    u128::from_be_bytes(half)
}
