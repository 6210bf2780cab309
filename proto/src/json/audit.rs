//! The audits of all members, compared.

use std::collections::BTreeMap;

use holdfast_ledger::rules::RULES_VERSION_FIRST;
use serde_json::{Map, Value, json};

use super::words::{bytes_hex, unit};
use super::{put_u64, put_wide};
use crate::v1;

/// The verdict, the answer of each member, and the problems.
pub fn audit_document(audited: &[Audited]) -> Value {
    let problems = audit_problems(audited);
    json!({"ok": problems.is_empty(), "nodes": audited.iter().map(node_document).collect::<Value>(), "problems": problems})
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
        problems.push("no member was audited: the node that answered belongs to no cluster yet".to_owned());
    }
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

fn node_document(one: &Audited) -> Value {
    let mut object = Map::new();
    object.insert("node".into(), one.node_id.into());
    object.insert("client".into(), one.client.clone().into());
    match &one.answer {
        Err(problem) => {
            object.insert("ok".into(), false.into());
            object.insert("problem".into(), problem.clone().into());
        }
        Ok(answer) => {
            object.insert("ok".into(), answer.ok.into());
            object.insert("digest".into(), bytes_hex(&answer.digest).into());
            object.insert("rules_version".into(), answer.rules_version.max(RULES_VERSION_FIRST).into());
            for (name, value) in [
                ("revision", answer.revision),
                ("clock_ms", answer.clock_ms),
                ("generation", answer.generation),
                ("accounts", answer.accounts),
                ("reservations_open", answer.reservations_open),
            ] {
                put_u64(&mut object, name, value);
            }
            object.insert("sums".into(), sums_document(&answer.sums));
            let violations =
                answer.violations.iter().map(|v| json!({"invariant": v.invariant, "text": v.text}));
            object.insert("violations".into(), violations.collect());
        }
    }
    object.into()
}

/// Sums by unit, then column. A sum that does not fit in 64 bits is text only, under its name with `_str`.
fn sums_document(sums: &[v1::ColumnSum]) -> Value {
    let mut units: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for sum in sums {
        let columns = units.entry(unit(sum.unit)).or_default();
        put_wide(columns, &sum.column, &sum.sum);
    }
    json!(units)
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
