//! Remembers the nodes that were removed from the cluster, so that their ids and disks are not used again. Also hashes
//! these rows for the digest.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::Book;
use crate::book::store::bytes::RowBytes;
use crate::member::RetiredMember;

impl Book {
    /// Members that were removed, by disk.
    pub fn retired_members(&self) -> impl Iterator<Item = &RetiredMember> {
        self.retired.values()
    }

    /// The removed member that had this disk, or this node id.
    pub fn retired_member(&self, node_id: u64, disk_id: u128) -> Option<&RetiredMember> {
        self.retired.get(&disk_id).or_else(|| self.retired.values().find(|row| row.node_id == node_id))
    }

    /// Stores a row. False: its disk was there already.
    pub(crate) fn insert_retired_member(&mut self, row: RetiredMember) -> bool {
        if self.retired.contains_key(&row.disk_id) {
            return false;
        }
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        Arc::make_mut(&mut self.retired).insert(row.disk_id, row);
        true
    }
}

impl RetiredMember {
    pub(crate) fn hash(&self) -> u128 {
        let RetiredMember { node_id, disk_id, at_ms } = self;
        let mut out = RowBytes::default();
        out.put_u8(55);
        out.put_u64(*node_id);
        out.put_u128(*disk_id);
        out.put_u64(*at_ms);
        xxh3_128(out.as_slice())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::assert_matches;

    use super::*;
    use crate::answer::{Answer, Refusal};
    use crate::command::{Command, EntryHeader};
    use crate::limits::RETIRED_MEMBERS_MAX;
    use crate::member::RetireMember;
    use crate::rules::{MEMBER_CHANGES, TRAFFIC_REPORTS};

    fn retire(book: &mut Book, rules_version: u32, node_id: u64, disk_id: u128) -> Answer {
        let index = book.applied().0 + 1;
        let rules_version = (index == 1).then_some(rules_version);
        let header = EntryHeader { index, term: 1, stamp_ms: 7, epoch_bounds: Vec::new(), rules_version };
        book.apply_entry(&header, &[Command::RetireMember(RetireMember { node_id, disk_id })]).remove(0)
    }

    #[test]
    fn a_removed_member_is_remembered_by_its_id_and_by_its_disk() {
        let mut book = Book::new();
        assert_eq!(retire(&mut book, MEMBER_CHANGES, 3, 30), Answer::MemberRetired { changed: true });
        assert_eq!(retire(&mut book, MEMBER_CHANGES, 3, 30), Answer::MemberRetired { changed: false });
        let removed = RetiredMember { node_id: 3, disk_id: 30, at_ms: 7 };
        assert_eq!(book.retired_member(3, 99), Some(&removed));
        assert_eq!(book.retired_member(9, 30), Some(&removed));
        assert_eq!(book.retired_member(9, 99), None);
        let report = book.audit();
        assert!(report.ok, "{:?}", report.violations);
        let restored = Book::restore(book.snapshot().records()).unwrap();
        assert_eq!(restored.digest(), book.digest());
        assert!(restored.retired_members().eq([&removed]));
    }

    #[test]
    fn the_list_is_bounded_and_never_forgets() {
        let mut book = Book::new();
        for number in 1..=RETIRED_MEMBERS_MAX as u64 {
            retire(&mut book, MEMBER_CHANGES, number, number.into());
        }
        let one_more = retire(&mut book, MEMBER_CHANGES, 1_000_000, 1_000_000);
        assert_matches!(one_more, Answer::Refused(Refusal::Overloaded { .. }));
        assert_eq!(book.retired_members().count(), RETIRED_MEMBERS_MAX);
        assert!(book.retired_member(1, 0).is_some());
    }

    #[test]
    fn earlier_rules_refuse_it_and_the_digest_stays() {
        let mut book = Book::new();
        let refused = retire(&mut book, TRAFFIC_REPORTS, 3, 30);
        assert_matches!(refused, Answer::Refused(Refusal::NeedsRules { .. }));
        assert_eq!((book.retired_members().count(), book.small_sum), (0, 0));
    }
}
