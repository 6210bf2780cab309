//! The ids of batches and their files. Their tags differ from those of responses, so no answer of a model can yield one.

use holdfast_proto::ledger::ids::TenantId;

use super::tags::Tags;
use super::{StoredIds, absent};
use crate::answer::ErrorAnswer;

/// The ids of one tenant's batches and files.
pub(in crate::proxy) struct BatchIds(Tags);

impl StoredIds {
    pub(in crate::proxy) fn of_batches(&self, tenant: &TenantId) -> BatchIds {
        BatchIds(self.tags.of(tenant).within("batches"))
    }
}

impl BatchIds {
    /// The provider's id, and the index of the upstream that has the object.
    ///
    /// # Errors
    /// The tenant did not make the object.
    pub(in crate::proxy) fn find<'a>(&self, id: &'a str) -> Result<(&'a str, usize), ErrorAnswer> {
        self.0.find(id).ok_or_else(|| absent("Object", id, "not_found"))
    }

    /// The id that the tenant gets for an object of an upstream.
    pub(in crate::proxy) fn tagged(&mut self, upstream: usize, id: &str) -> Option<String> {
        self.0.answering = upstream;
        self.0.add_to(id)
    }
}
