//! `holdfast audit`: every member checks the account equation over its own state.

use std::collections::BTreeMap;

use holdfast_client::Client;
use holdfast_ledger::rules::RULES_VERSION_FIRST;
use holdfast_proto::v1;
use serde_json::{Map, Value, json};

use crate::calls;
use crate::commands::money;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, grouped, put_u64};
use crate::settings::Settings;
use crate::show::{Money, bytes_hex, instant, unit};

/// Options of `audit`.
#[derive(Debug, clap::Args)]
pub struct Args {}

struct Audited {
    node_id: u64,
    client: String,
    answer: Result<v1::AuditResponse, Failure>,
}

/// Asks every member. Fails if one finds a violation, does not answer, or has another digest at the same revision.
pub async fn run(settings: &Settings) -> Outcome {
    let client = calls::client(settings)?;
    let list = client.members().await.map_err(|error| calls::failure("members", error))?;
    // An audit reads the whole ledger, so each member gets the whole deadline.
    let patient = calls::builder(settings)?.attempt_timeout(settings.deadline);
    let client = patient.connect_lazy().map_err(|error| calls::failure("endpoints", error))?;
    let asked = list.members.into_iter().map(|member| {
        let client = client.clone();
        async move {
            let answer = ask(&client, &member).await;
            Audited { node_id: member.id, client: member.client_address, answer }
        }
    });
    let audited = calls::at_once(asked).await?;
    let problems = problems(&audited);
    let document = json!({
        "ok": problems.is_empty(),
        "nodes": audited.iter().map(node_document).collect::<Vec<_>>(),
        "problems": problems,
    });
    let disputed =
        audited.iter().find_map(|one| one.answer.as_ref().ok()).map(|answer| disputed(&answer.sums));
    let disputed = disputed.unwrap_or_default();
    let money = money::shown(settings, &client, disputed.keys().copied()).await;
    settings.output.show(&document, || text(&audited) + &disputed_text(&disputed, &money))?;
    if problems.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("the audit found problems:\n  {}", problems.join("\n  "))))
}

/// Asks the member for an audit of its own state, so that differences between replicas show.
async fn ask(client: &Client, member: &v1::Member) -> Outcome<v1::AuditResponse> {
    let pinned = client.at(&member.client_address).with_stale_reads().with_one_attempt();
    pinned.audit().await.map_err(|error| calls::failure(&format!("audit of node {}", member.id), error))
}

/// All violations, missing answers and differing digests.
fn problems(audited: &[Audited]) -> Vec<String> {
    let mut problems = Vec::new();
    if audited.is_empty() {
        problems.push("no member was audited: the node that answered belongs to no cluster yet".to_owned());
    }
    let mut digests: BTreeMap<u64, (u64, &[u8])> = BTreeMap::new();
    for one in audited {
        match &one.answer {
            Err(failure) => problems.push(failure.problem.clone()),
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
        Err(failure) => {
            object.insert("ok".into(), false.into());
            object.insert("problem".into(), failure.problem.clone().into());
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
        match sum.sum.parse() {
            Ok(small) => put_u64(columns, &sum.column, small),
            Err(_) => drop(columns.insert(format!("{}_str", sum.column), sum.sum.clone().into())),
        }
    }
    json!(units)
}

/// The disputed usage that waits for an operator, by unit, summed over all accounts.
fn disputed(sums: &[v1::ColumnSum]) -> BTreeMap<i32, u128> {
    let sum = |unit: i32, column: &str| {
        let found = sums.iter().find(|sum| sum.unit == unit && sum.column == column);
        found.and_then(|found| found.sum.parse::<u128>().ok()).unwrap_or(0)
    };
    let open = |unit: i32| {
        sum(unit, "disputed").saturating_sub(sum(unit, "confirmed")).saturating_sub(sum(unit, "voided"))
    };
    sums.iter().map(|sum| (sum.unit, open(sum.unit))).filter(|(_, open)| *open > 0).collect()
}

fn disputed_text(disputed: &BTreeMap<i32, u128>, money: &Money) -> String {
    if disputed.is_empty() {
        return String::new();
    }
    let sums: Vec<String> =
        disputed.iter().map(|(unit, sum)| money.sum_with_unit(*unit, &sum.to_string())).collect();
    format!(
        "\ndisputed, on all accounts together: {}. Usage counts here once for each shared limit; `holdfast disputed list` shows it\n",
        sums.join(", ")
    )
}

fn text(audited: &[Audited]) -> String {
    let mut rows = Rows::new(["node", "verdict", "revision", "digest", "accounts", "open", "book time"]);
    for one in audited {
        match &one.answer {
            Ok(answer) => rows.add([
                one.node_id.to_string(),
                if answer.ok { "clean" } else { "VIOLATED" }.to_owned(),
                grouped(answer.revision),
                bytes_hex(&answer.digest),
                grouped(answer.accounts),
                grouped(answer.reservations_open),
                instant(answer.clock_ms),
            ]),
            Err(_) => {
                let nothing = String::new;
                rows.add([
                    one.node_id.to_string(),
                    "no answer".into(),
                    nothing(),
                    nothing(),
                    nothing(),
                    nothing(),
                    nothing(),
                ]);
            }
        }
    }
    rows.text()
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
        assert!(problems(&[audited(1, 5, b"a"), audited(2, 5, b"a"), audited(3, 4, b"b")]).is_empty());
        let found = problems(&[audited(1, 5, b"a"), audited(2, 5, b"b")]);
        assert_eq!(found.len(), 1);
        assert!(found[0].contains("nodes 1 and 2"), "{found:?}");
    }

    #[test]
    fn a_member_that_does_not_answer_is_a_problem() {
        let silent = Audited { node_id: 2, client: String::new(), answer: Err(Failure::failed("gone")) };
        assert_eq!(problems(&[audited(1, 5, b"a"), silent]), ["gone"]);
    }
}
