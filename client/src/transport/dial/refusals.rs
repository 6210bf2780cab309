//! Which members refuse connections.

use std::collections::BTreeSet;
use std::sync::Mutex;

use crate::transport::dial::lock;

/// The members that have refused a connection since the last sign of life from any member.
///
/// A sign of life clears all of them, because the client does not call other members while it has a leader. Otherwise members that
/// restart one after the other would look as if all were down.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeSet<String>>);

impl Refusals {
    pub(crate) fn add(&self, address: &str) {
        lock(&self.0).insert(address.to_owned());
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    pub(crate) fn has_all(&self, members: &[String]) -> bool {
        let refusing = lock(&self.0);
        members.iter().all(|member| refusing.contains(member))
    }
}
