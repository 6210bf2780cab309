//! Replaces the free-form names in a request with ids that are derived from their hashes. This is needed during an
//! upgrade, while the ledger may still accept only names with the strict syntax of an id.

use std::borrow::Borrow;
use std::str::FromStr;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::is_id;
use sha2::{Digest, Sha256};

/// Replaces each name that does not have the syntax of an id with an id. Returns false if no name was replaced.
pub fn replace_names_with_ids(request: &mut Request) -> bool {
    let Request { tenant, user, route, model, region, .. } = request;
    let changed = [
        replace_name_with_id(tenant),
        user.as_mut().is_some_and(replace_name_with_id),
        replace_name_with_id(route),
        model.as_mut().is_some_and(replace_name_with_id),
        region.as_mut().is_some_and(replace_name_with_id),
    ];
    changed.contains(&true)
}

/// Replaces a name that does not have the syntax of an id. The same name always gets the same id.
fn replace_name_with_id<T: Borrow<str> + FromStr>(name: &mut T) -> bool {
    let text = <T as Borrow<str>>::borrow(name);
    if is_id(text) {
        return false;
    }
    let id = format!("name-{:032x}", truncate_hash(Sha256::new().chain_update(text))).parse::<T>();
    id.map(|id| *name = id).is_ok()
}

/// 128 bits of a hash, which are enough to be unique.
pub fn truncate_hash(hash: Sha256) -> u128 {
    let hash: [u8; 32] = hash.finalize().into();
    let mut half = [0; 16];
    half.copy_from_slice(&hash[..16]);
    u128::from_be_bytes(half)
}
