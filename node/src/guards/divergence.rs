//! Finds cluster members whose book is wrong. It compares the members' digests at the same log index. A book that
//! differs from that of a majority is wrong.

use std::collections::BTreeMap;
use std::fmt;

use crate::peers::member::NodeId;
use crate::replica::EntryDigest;

/// A member whose book differs from a majority's, with the first log index that shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DivergedMember {
    pub(crate) node_id: NodeId,
    /// The log index of the digests.
    pub(crate) index: u64,
    pub(crate) digest: u128,
    /// The majority's digest.
    pub(crate) majority: u128,
}

impl fmt::Display for DivergedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DivergedMember { node_id, index, digest, majority } = self;
        write!(
            f,
            "node {node_id}'s book differs from that of a majority after log index {index}: \
             its digest is {digest:032x}, theirs {majority:032x}. That node stops. Keep its data directory to find \
             the cause: a bug, or broken hardware"
        )
    }
}

/// A digest with the rules version that was active when it was computed.
type VersionedDigest = (u32, u128);

/// The voters whose book differs from that of a majority, by id. Empty if no majority of the voters agrees.
///
/// The active rules version at an index decides how the digest is computed. All correct books have the same version
/// there, so a digest with another version also counts as different.
pub(crate) fn find_diverged(
    voters: &[NodeId],
    digests: &BTreeMap<NodeId, Vec<EntryDigest>>,
) -> Vec<DivergedMember> {
    let mut by_index: BTreeMap<u64, Vec<(NodeId, VersionedDigest)>> = BTreeMap::new();
    for id in voters {
        for at in digests.get(id).into_iter().flatten() {
            by_index.entry(at.index).or_default().push((*id, (at.rules_version, at.digest)));
        }
    }
    let mut diverged = BTreeMap::new();
    for (index, reported) in by_index {
        let has_majority =
            |versioned| reported.iter().filter(|(_, other)| *other == versioned).count() > voters.len() / 2;
        let Some((_, majority)) = reported.iter().copied().find(|(_, versioned)| has_majority(*versioned))
        else {
            continue;
        };
        for (node_id, (_, digest)) in reported.into_iter().filter(|(_, versioned)| *versioned != majority) {
            diverged.entry(node_id).or_insert(DivergedMember {
                node_id,
                index,
                digest,
                majority: majority.1,
            });
        }
    }
    diverged.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(of: &[(NodeId, &[(u64, u128)])]) -> BTreeMap<NodeId, Vec<EntryDigest>> {
        let at = |(index, digest): &(u64, u128)| EntryDigest {
            index: *index,
            revision: *index,
            rules_version: 1,
            digest: *digest,
        };
        of.iter().map(|(id, kept)| (*id, kept.iter().map(at).collect())).collect()
    }

    #[test]
    fn the_one_that_differs_is_named_where_it_differs_first() {
        let found = find_diverged(
            &[1, 2, 3],
            &digests(&[
                (1, &[(256, 7), (512, 8), (768, 9)]),
                (2, &[(256, 7), (512, 80), (768, 90)]),
                (3, &[(512, 8), (768, 9)]),
            ]),
        );
        assert_eq!(found, [DivergedMember { node_id: 2, index: 512, digest: 80, majority: 8 }]);
        assert!(found[0].to_string().contains("node 2's book differs"), "{}", found[0]);
    }

    #[test]
    fn a_book_that_is_kept_by_other_rules_is_odd() {
        let mut kept = digests(&[(1, &[(256, 7)]), (2, &[(256, 7)]), (3, &[(256, 7)])]);
        assert_eq!(find_diverged(&[1, 2, 3], &kept), []);
        for at in kept.get_mut(&3).into_iter().flatten() {
            at.rules_version = 2;
        }
        assert_eq!(find_diverged(&[1, 2, 3], &kept).len(), 1);
    }

    #[test]
    fn without_a_majority_of_all_voters_nobody_is_named() {
        // Two of three differ, and the third has no digest for that index.
        let of_two = digests(&[(1, &[(256, 7)]), (2, &[(256, 8)]), (3, &[(512, 1)])]);
        assert_eq!(find_diverged(&[1, 2, 3], &of_two), []);
        // Three that agree are not a majority of six.
        let half = digests(&[(1, &[(256, 7)]), (2, &[(256, 7)]), (3, &[(256, 7)]), (4, &[(256, 8)])]);
        assert_eq!(find_diverged(&[1, 2, 3, 4, 5, 6], &half), []);
        // A learner does not count, and is not checked.
        let learner = digests(&[(1, &[(256, 7)]), (2, &[(256, 7)]), (4, &[(256, 8)])]);
        assert_eq!(find_diverged(&[1, 2, 3], &learner), []);
    }
}
