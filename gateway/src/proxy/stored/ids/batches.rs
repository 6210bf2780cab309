//! Adds and checks the tags in the ids of batches and their files. These tags differ from the tags of responses, so a
//! caller cannot get a valid one from a model's answer.

use holdfast_proto::ledger::ids::TenantId;

use super::tags::Tags;
use super::{StoredIds, object_not_found};
use crate::answer::ErrorAnswer;
use crate::proxy::request::owner::Owner;

/// The ids of one tenant's batches and files.
pub(crate) struct BatchIds(Tags);

impl StoredIds {
    pub(crate) fn for_batches(&self, tenant: &TenantId, caller: Option<Owner>) -> BatchIds {
        BatchIds(self.make_tags(tenant, caller).with_scope("batches"))
    }
}

impl BatchIds {
    /// The provider's id, and the index of the upstream that has the object.
    ///
    /// # Errors
    /// The object is another tenant's, or a colleague's.
    pub(crate) fn find<'a>(&self, id: &'a str) -> Result<(&'a str, usize), ErrorAnswer> {
        self.0.find(id).ok_or_else(|| object_not_found("Object", id, "not_found"))
    }

    /// The owner of an object that [`BatchIds::find`] has found.
    pub(crate) fn owner_of(&self, id: &str) -> Option<Owner> {
        self.0.find_owned(id)?.2
    }

    /// The id that the tenant gets for an object of an upstream.
    pub(crate) fn tag_id(&mut self, upstream: usize, id: &str) -> Option<String> {
        self.0.answering = upstream;
        self.0.add_to(id)
    }
}
