//! `holdfast usage verify`: asks every cluster member to read its whole usage record and to compare it with its
//! balances. Also checks that all members have the same rows.

use std::collections::BTreeMap;

use holdfast_client::{CallError, Client, Verified, v1};
use serde_json::{Value, json};

use crate::calls;
use crate::export::failure;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document, group_digits};
use crate::settings::Settings;
use crate::show::one_line;

/// A node's id, and the result of its check.
type MemberCheck = (u64, Result<v1::UsageCheck, CallError>);

/// Fails if a member lacks rows, finds a problem or does not answer, or if members have different rows.
pub async fn run(settings: &Settings) -> Outcome {
    let verified = verify(&calls::client(settings)?).await?;
    let problems: Vec<String> =
        verified.members.iter().flat_map(problems).chain(verified.differences.iter().cloned()).collect();
    let is_clean = verified.is_clean() && problems.is_empty();
    let document = json!({
        "ok": is_clean,
        "nodes": verified.members.iter().map(node_document).collect::<Vec<_>>(),
        "differences": verified.differences,
        "problems": problems,
    });
    let verdict = if is_clean {
        "clean: the nodes have the same rows, and the rows add up to the accounts\n"
    } else {
        ""
    };
    settings.output.show(&document, || table(&verified.members) + verdict)?;
    if is_clean {
        return Ok(());
    }
    let lines: String = problems.iter().map(|problem| format!("\n  {}", one_line(problem))).collect();
    let failure = Failure::failed(format!("the usage record is not clean:{lines}"));
    let lacks_rows = verified
        .members
        .iter()
        .any(|(_, check)| check.as_ref().is_ok_and(|check| !missing_ranges(check).is_empty()));
    Err(if lacks_rows {
        failure.advise("A node copies the rows that it lacks from another one. Verify again later.")
    } else {
        failure
    })
}

pub(super) async fn verify(client: &Client) -> Outcome<Verified> {
    let bar = super::progress("verifying");
    let mut progress_by_node = BTreeMap::new();
    let verified = client.verify_usage(|node, done, rows| {
        progress_by_node.insert(node, (done, rows));
        let (done, rows) = progress_by_node.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        super::advance(&bar, done, rows);
    });
    verified.await.map_err(|error| failure("usage verify", error))
}

pub(super) fn missing_ranges(check: &v1::UsageCheck) -> &[v1::RowRange] {
    check.status.as_ref().map_or(&[], |status| &status.missing)
}

pub(super) fn range_text(first: u64, last: u64) -> String {
    if last < first.max(1) {
        "none".to_owned()
    } else {
        format!("{} to {}", group_digits(first), group_digits(last))
    }
}

fn problems((node, check): &MemberCheck) -> Vec<String> {
    let check = match check {
        Ok(check) => check,
        Err(error) => return vec![failure(&format!("node {node}"), error.clone()).problem],
    };
    let gaps =
        missing_ranges(check).iter().map(|gap| format!("lacks the rows {}", range_text(gap.first, gap.last)));
    let unlisted_count = check.problems_found.saturating_sub(check.problems.len() as u64);
    let more = (unlisted_count > 0).then(|| format!("{} more problems", group_digits(unlisted_count)));
    gaps.chain(check.problems.iter().cloned())
        .chain(more)
        .map(|text| format!("node {node}: {text}"))
        .collect()
}

fn node_document(checked @ (node, check): &MemberCheck) -> Value {
    let problems = problems(checked);
    let found = check.as_ref().ok().map(|check| {
        let status = check.status.clone().unwrap_or_default();
        let gaps = status.missing.iter().map(|gap| json!({"first": gap.first, "last": gap.last}));
        document! {
            first: status.first_kept, last: status.last, bytes: status.bytes, missing: Value::from_iter(gaps),
            accounts: check.accounts, opened: check.opened, problems_found: check.problems_found,
        }
    });
    document! { ..found, ok: problems.is_empty(), node, problems }.into()
}

fn table(members: &[MemberCheck]) -> String {
    let mut table = Rows::new(["node", "rows", "gaps", "bytes", "accounts", "with opening sum", "problems"]);
    for (node, check) in members {
        let Ok(check) = check else {
            table.add([node.to_string(), "not checked".to_owned()]);
            continue;
        };
        let status = check.status.clone().unwrap_or_default();
        let figures =
            [status.missing.len() as u64, status.bytes, check.accounts, check.opened, check.problems_found];
        let first = [node.to_string(), range_text(status.first_kept, status.last)];
        table.add(first.into_iter().chain(figures.map(group_digits)));
    }
    table.text()
}
