//! `holdfast audit`: asks every cluster member to check its own accounts, and compares their digests. An account is
//! right if the amounts that came into it equal the sum of what became of them.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use holdfast_proto::json::{self, Audited, audit_problems};
use holdfast_proto::v1;

use crate::calls;
use crate::commands::money;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, group_digits, progress};
use crate::settings::Settings;
use crate::show::{Money, instant};

/// Options of `audit`.
#[derive(Debug, clap::Args)]
pub struct Args {}

/// Asks every member. Fails if one finds a violation, does not answer, or has another digest at the same revision.
pub async fn run(settings: &Settings, _: Args) -> Outcome {
    let client = calls::client(settings)?;
    let list = client.members().await.map_err(|error| calls::failure("members", error))?;
    let bar = progress("nodes audited");
    let audits = list.members.into_iter().map(async |member| {
        let audited =
            client.audit_members(vec![member], |what, error| calls::failure(what, error).problem).await;
        bar.inc(1);
        audited
    });
    let audited: Vec<Audited> = join_all(audits).await.into_iter().flatten().collect();
    bar.finish_and_clear();
    let problems = audit_problems(&audited);
    let document = json::Audit::of(&audited);
    let disputed =
        audited.iter().find_map(|one| one.answer.as_ref().ok()).map(|answer| sum_disputed(&answer.sums));
    let disputed = disputed.unwrap_or_default();
    let money = money::load_format(settings, &client, disputed.keys().copied()).await;
    settings.output.show(&document, || text(&audited) + &disputed_text(&disputed, &money))?;
    if problems.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("the audit found problems:\n  {}", problems.join("\n  "))))
}

/// The disputed usage that waits for an operator, by unit, summed over all accounts.
fn sum_disputed(sums: &[v1::ColumnSum]) -> BTreeMap<i32, u128> {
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
                group_digits(answer.revision),
                hex::encode(&answer.digest),
                group_digits(answer.accounts),
                group_digits(answer.reservations_open),
                instant(answer.clock_ms),
            ]),
            Err(_) => rows.add([one.node_id.to_string(), "no answer".into()]),
        }
    }
    rows.text()
}
