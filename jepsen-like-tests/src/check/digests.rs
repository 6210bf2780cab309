//! Checks that nodes have the same digest at the same revision. It covers all applied entries and the final audits.

use std::collections::BTreeMap;

use super::{Finding, Findings};
use crate::applied::NodeApplied;
use crate::evidence::NodeAudit;

/// Maps (revision, log index) to the first node that applied the entry, and its digest.
type EntryDigests = BTreeMap<(u64, u64), (u64, u128)>;

/// Compares the digests by revision and log index. An entry without commands keeps the revision, but its timers may change the
/// state. An audit is compared with the entries and the other audits of its revision.
pub fn check(nodes: &[NodeApplied], audits: &[NodeAudit]) -> Vec<Finding> {
    let mut findings = Findings::new("digests");
    let entry_digests = compare_entries(nodes, &mut findings);
    compare_audits(audits, &entry_digests, &mut findings);
    findings.finish()
}

fn compare_entries(nodes: &[NodeApplied], findings: &mut Findings) -> EntryDigests {
    let mut entry_digests = EntryDigests::new();
    for node in nodes {
        for entry in &node.entries {
            let key = (entry.revision_after(), entry.header.index);
            let (first, digest) = *entry_digests.entry(key).or_insert((node.node, entry.digest));
            if digest != entry.digest {
                findings.violation(format!(
                    "revision {} (index {}): node {first} has digest {digest:032x}, node {} has {:032x}",
                    key.0, key.1, node.node, entry.digest
                ));
            }
        }
    }
    entry_digests
}

fn compare_audits(audits: &[NodeAudit], entry_digests: &EntryDigests, findings: &mut Findings) {
    // Maps a revision to the first node with an audit at it, and its digest.
    let mut audited: BTreeMap<u64, (u64, &str)> = BTreeMap::new();
    for audit in audits {
        let mut entries = entry_digests.range((audit.revision, 0)..=(audit.revision, u64::MAX)).peekable();
        if entries.peek().is_some()
            && !entries.any(|(_, (_, digest))| format!("{digest:032x}") == audit.digest)
        {
            findings.violation(format!(
                "audit at revision {}: node {} has digest {}, but no entry of this revision gave it",
                audit.revision, audit.node, audit.digest
            ));
        }
        let (first, digest) = *audited.entry(audit.revision).or_insert((audit.node, audit.digest.as_str()));
        if digest != audit.digest {
            findings.violation(format!(
                "audit at revision {}: node {first} has digest {digest}, node {} has {}",
                audit.revision, audit.node, audit.digest
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn equal_digests_pass() {
        let entry = fixture::entry(5, 1, 0, &[7]);
        assert_eq!(
            check(&[fixture::node(1, vec![entry.clone()]), fixture::node(2, vec![entry])], &[]),
            vec![]
        );
    }

    #[test]
    fn a_replica_that_went_another_way_is_found() {
        let entry = fixture::entry(5, 1, 0, &[7]);
        let mut odd = entry.clone();
        odd.digest += 1;
        assert_eq!(check(&[fixture::node(1, vec![entry]), fixture::node(2, vec![odd])], &[]).len(), 1);
    }

    #[test]
    fn a_single_audit_is_compared_with_the_entry_of_its_revision() {
        let entry = fixture::entry(5, 1, 0, &[7]);
        let audit = |digest: u128| NodeAudit {
            digest: format!("{digest:032x}"),
            ..fixture::audit(2, entry.revision_after())
        };
        let nodes = [fixture::node(1, vec![entry.clone()])];
        assert_eq!(check(&nodes, &[audit(entry.digest)]), vec![]);
        assert_eq!(check(&nodes, &[audit(entry.digest + 1)]).len(), 1);
    }

    #[test]
    fn audits_that_differ_are_found() {
        let mut audits = vec![fixture::audit(1, 9), fixture::audit(2, 9)];
        assert_eq!(check(&[], &audits), vec![]);
        audits[1].digest = "ff".to_owned();
        assert_eq!(check(&[], &audits).len(), 1);
    }
}
