//! Unfreeze: an operator lifts a freeze.

use crate::answer::Answer;
use crate::book::{Book, CountChange, RowKind, hash_freeze};
use crate::command::Unfreeze;
use crate::event::EventKind;
use crate::ids::{ActorName, TenantId};
use crate::labels::Labels;
use crate::record::{Freeze, FreezeScope};

impl Book {
    pub(super) fn apply_unfreeze(&mut self, unfreeze: &Unfreeze) -> Answer {
        let labels = unfreeze.labels.clone();
        let Some(freeze) = self.remove_freeze(unfreeze.scope.clone(), labels) else {
            return Answer::Unfrozen { changed: false };
        };
        self.push_event(EventKind::Unfrozen {
            scope: freeze.scope,
            labels: freeze.labels,
            actor: unfreeze.actor.clone(),
            reason: unfreeze.reason.clone(),
        });
        Answer::Unfrozen { changed: true }
    }

    /// Lifts the freezes of a removed key, which would otherwise stop a new key with its name.
    pub(super) fn lift_key_freezes(
        &mut self,
        tenant: &TenantId,
        actor: &ActorName,
        is_of_key: impl Fn(&Labels) -> bool,
    ) {
        let of_tenant = self.freezes_from(tenant).take_while(|freeze| freeze.scope.tenant == *tenant);
        let lifts = of_tenant.filter(|freeze| is_of_key(&freeze.labels)).map(|freeze| Unfreeze {
            scope: freeze.scope.clone(),
            actor: actor.clone(),
            reason: "the key is removed".to_owned(),
            labels: freeze.labels.clone(),
        });
        for unfreeze in Vec::from_iter(lifts) {
            self.apply_unfreeze(&unfreeze);
        }
    }

    pub(super) fn remove_freeze(&mut self, scope: FreezeScope, labels: Labels) -> Option<Freeze> {
        let freeze = self.freezes.remove(&(scope, labels))?;
        self.small_sum = self.small_sum.wrapping_sub(hash_freeze(&freeze));
        self.derived.shares.count(Some(&freeze.scope.tenant), RowKind::Freeze, CountChange::Removed);
        Some(freeze)
    }
}
