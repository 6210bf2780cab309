//! What a parent key may do with its children. The ledger checks the creation of a child by itself.

use std::sync::Arc;

use holdfast_ledger::command::RemoveCredential;
use holdfast_ledger::credential::{SecretHash, is_child_id};
use holdfast_ledger::ids::CredentialId;
use holdfast_ledger::{Book, Labels};
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::usage::is;
use holdfast_proto::{Failure, v1};
use tokio::time::Instant;

use super::reach::denied_failure;
use super::{Caller, SERVED};
use crate::api::{Context, failures};

impl Caller {
    /// A child that has expired is gone, so the removal of an unknown name is allowed.
    pub(super) fn check_child_removal(&self, book: &Book, remove: &RemoveCredential) -> Result<(), Failure> {
        let is_own = match book.credential(&remove.id) {
            Some(row) => self.permissions(book).sees_key(row),
            None => is_child_id(remove.id.as_str(), self.name.as_str()),
        };
        if is_own {
            Ok(())
        } else {
            Err(denied_failure(format!(
                "{0} can remove only its children, whose ids are {0}.NAME",
                self.name
            )))
        }
    }

    /// For a child key: the filter for its own rows of the usage record. A sandbox has no business with the others.
    pub(in crate::api) fn make_child_filter(&self) -> Option<v1::UsageFilter> {
        Some(is(&format!("label:{}", self.child_label.as_ref()?), [self.name.as_str()]))
    }

    /// The label of `requested` that names a child of the caller's key, also a child that is gone.
    pub(super) fn select_child_label(&self, book: &Book, requested: &Labels) -> Labels {
        let own = CredentialId::new(self.name.as_str()).ok().and_then(|id| book.credential(&id));
        let label = own.filter(|_| self.is_parent).and_then(|row| row.options.makes_keys.as_deref());
        requested.filter(|name| {
            Some(name) == label && requested.get(name).is_some_and(|id| is_child_id(id, self.name.as_str()))
        })
    }
}

impl Context {
    /// A child's rows have its parent as their key. So a filter for the key of one child, also of a child that is gone, must
    /// look at the parent's label.
    pub(in crate::api) fn direct_filter_to_child(&self, filter: &mut v1::UsageFilter) {
        let ("key", [id]) = (filter.column.as_str(), filter.values.as_slice()) else { return };
        let label = self.replica().read(|book| {
            let options_of = |id: &str| Some(&book.credential(&CredentialId::new(id).ok()?)?.options);
            let is_child = options_of(id).is_none_or(|options| options.parent.is_some());
            options_of(id.rsplit_once('.').filter(|_| is_child)?.0)?.makes_keys.clone()
        });
        if let Some(label) = label {
            filter.column = format!("label:{label}");
        }
    }

    /// The secret of the parent key that makes this call, also if access is open. The call counts as one of that key's changes.
    pub(in crate::api) async fn admit_parent(&self, at: Instant) -> Result<SecretHash, Failure> {
        self.wait_for_read_point(false, at).await?;
        let claim = SERVED.try_with(|served| Arc::clone(&served.claim));
        let claim = claim.map_err(|_| failures::node_failed("the caller of a command is not known"))?;
        let parent = self.authenticate(&claim, None)?;
        if parent.is_frozen {
            return Err(denied_failure(PERSON_FROZEN));
        }
        let Some(secret) = parent.secret.filter(|_| parent.is_parent) else {
            let name = &parent.name;
            return Err(denied_failure(format!(
                "{name} makes no keys; call this with a key that was created with --makes-keys"
            )));
        };
        self.count_change(&parent.name, at).await.map(drop)?;
        Ok(secret)
    }
}
