//! Lets reservations share one `Hold`, the value that names their subject and their accounts. A hold takes five times
//! the memory of a packed reservation, so each subject should have only one. Usually the cache in `paths.rs` has it.
//! Otherwise this index finds it through an earlier reservation of the subject.

use std::sync::Arc;

use crate::answer::Hold;
use crate::book::Book;
use crate::book::reservations::row::{Legs, can_share};
use crate::book::store::index::Index;
use crate::book::store::index_hash::hash_names;
use crate::ids::UserId;
use crate::labels::Labels;
use crate::record::{Lane, Leg, Subject};
use crate::usage::Named;

/// For each subject, the row index of the last reservation that got its hold from `find_or_make_hold`. Derived from the
/// rows.
///
/// An entry is removed when its reservation is forgotten. Of two subjects with the same hash, only one is listed. In
/// both cases the next reservation gets a new hold, which costs memory and changes no answer.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    index: Index,
    /// Whether the next stored reservation got its hold from `find_or_make_hold`, and so must be added to the index.
    is_next_listed: bool,
}

fn hash_subject(Subject { tenant, user, route }: &Subject, labels: &Labels, named: &Named) -> u64 {
    hash_names(&[
        Some(tenant.as_str()),
        user.as_ref().map(UserId::as_str),
        Some(route.as_str()),
        Some(labels.as_text()).filter(|text| !text.is_empty()),
        Some(named.0.as_text()).filter(|text| !text.is_empty()),
    ])
}

fn hash_hold(hold: &Hold) -> u64 {
    hash_subject(&hold.subject, &hold.labels, &hold.named)
}

impl Holds {
    /// Call it for each reservation that is stored.
    #[inline]
    pub(crate) fn add(&mut self, hold: &Hold, row_index: u32) {
        if !std::mem::take(&mut self.is_next_listed) {
            return;
        }
        let hash = hash_hold(hold);
        if let Some(earlier) = self.index.find(hash, |_| true) {
            self.index.remove(hash, earlier);
        }
        self.index.insert(hash, row_index);
    }

    /// Call it for each reservation that is forgotten.
    pub(crate) fn remove(&mut self, hold: &Hold, row_index: u32) {
        self.index.remove(hash_hold(hold), row_index);
    }
}

impl Book {
    /// The hold for the reservation that is stored next: that of an earlier one with the same names and accounts, or a new one.
    pub(crate) fn find_or_make_hold(
        &mut self,
        subject: &Arc<Subject>,
        labels: &Labels,
        named: Named,
        lane: Lane,
        legs: &[Leg],
        rate_lineages: &[u32],
    ) -> Arc<Hold> {
        self.derived.holds.is_next_listed = true;
        let row_index = self.derived.holds.index.find(hash_subject(subject, labels, &named), |_| true);
        // The reservation at that row index keeps its lineages in the book, so equal legs are on the same accounts.
        let existing_hold =
            row_index.map(|row_index| self.reservations.hold(row_index)).filter(|existing_hold| {
                can_share(existing_hold, lane == Lane::Shadow, legs, rate_lineages)
                    && (&existing_hold.subject, &existing_hold.labels, &existing_hold.named)
                        == (subject, labels, &named)
            });
        match existing_hold {
            Some(existing_hold) => Arc::clone(existing_hold),
            None => Arc::new(self.build_hold(subject, labels, named, Legs::from(legs), rate_lineages.into())),
        }
    }
}
