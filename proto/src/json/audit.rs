//! The JSON document for an *audit*, in which each node of the cluster checks its copy of the ledger. This file also
//! lists the problems: broken invariants, nodes that did not answer, and copies whose hashes differ.

use std::collections::BTreeMap;

use holdfast_ledger::rules::RULES_VERSION_FIRST;

use super::words::unit;
use super::{Bare, Counts};
use crate::{documents, v1};

documents! {
    /// The verdict, the answer of each member, and the problems
    pub struct Audit::of(audited: &[Audited])
        let problems = audit_problems(audited);
    {
        ok: bool = problems.is_empty(),
        nodes: Vec<NodeAudit> = audited.iter().map(NodeAudit::of).collect(),
        problems: Vec<String> = problems,
    }

    pub struct NodeAudit::of(one: &Audited) {
        ..book: Option<AuditedBook> = one.answer.as_ref().ok().map(AuditedBook::of),
        node: Bare = Bare(one.node_id),
        client: String = one.client.clone(),
        ok: bool = one.answer.as_ref().is_ok_and(|answer| answer.ok),
        /// Why the member has not answered
        problem?: Option<String> = one.answer.as_ref().err().cloned(),
    }

    pub struct AuditedBook::of(answer: &v1::AuditResponse) {
        digest: String = hex::encode(&answer.digest),
        rules_version: u32 = answer.rules_version.max(RULES_VERSION_FIRST),
        revision: u64 = answer.revision,
        clock_ms: u64 = answer.clock_ms,
        generation: u64 = answer.generation,
        accounts: u64 = answer.accounts,
        reservations_open: u64 = answer.reservations_open,
        /// By unit, then by column
        sums: BTreeMap<String, Counts> =
            Counts::grouped(answer.sums.iter().map(|sum| (unit(sum.unit), &*sum.column, sum.sum.as_str().into()))),
        violations: Vec<Violation> = answer.violations.iter().map(Violation::of).collect(),
    }

    pub struct Violation::of(violation: &v1::Violation) {
        invariant: String = violation.invariant.clone(),
        text: String = violation.text.clone(),
    }
}

/// The audit of one member.
#[derive(Debug)]
pub struct Audited {
    /// The member.
    pub node_id: u64,
    /// Its address for clients.
    pub client: String,
    /// Its answer, or why there is none.
    pub answer: Result<v1::AuditResponse, String>,
}

/// All violations, missing answers and differing digests.
pub fn audit_problems(audited: &[Audited]) -> Vec<String> {
    let mut problems = Vec::new();
    if audited.is_empty() {
        problems.push("no node was audited: the node that answered belongs to no cluster yet".to_owned());
    }
    // For each revision, the first node that reported it, and that node's digest. Only digests of the same revision can
    // be compared.
    let mut digests: BTreeMap<u64, (u64, &[u8])> = BTreeMap::new();
    for one in audited {
        match &one.answer {
            Err(problem) => problems.push(problem.clone()),
            Ok(answer) => {
                for violation in &answer.violations {
                    problems
                        .push(format!("node {}: {} {}", one.node_id, violation.invariant, violation.text));
                }
                if !answer.ok && answer.violations.is_empty() {
                    problems.push(format!(
                        "node {}: reports a failed audit without naming a violation",
                        one.node_id
                    ));
                }
                let (first, digest) =
                    *digests.entry(answer.revision).or_insert((one.node_id, &answer.digest[..]));
                if digest != &answer.digest[..] {
                    let revision = answer.revision;
                    problems.push(format!(
                        "nodes {first} and {} have different state at revision {revision}",
                        one.node_id
                    ));
                }
            }
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn audited(node_id: u64, revision: u64, digest: &'static [u8]) -> Audited {
        let answer = v1::AuditResponse { ok: true, revision, digest: digest.into(), ..Default::default() };
        Audited { node_id, client: String::new(), answer: Ok(answer) }
    }

    #[test]
    fn different_books_at_one_revision_are_a_problem() {
        assert!(audit_problems(&[audited(1, 5, b"a"), audited(2, 5, b"a"), audited(3, 4, b"b")]).is_empty());
        let found = audit_problems(&[audited(1, 5, b"a"), audited(2, 5, b"b")]);
        assert_eq!(found.len(), 1);
        assert!(found[0].contains("nodes 1 and 2"), "{found:?}");
    }

    #[test]
    fn a_member_that_does_not_answer_is_a_problem() {
        let silent = Audited { node_id: 2, client: String::new(), answer: Err("gone".into()) };
        assert_eq!(audit_problems(&[audited(1, 5, b"a"), silent]), ["gone"]);
    }
}
