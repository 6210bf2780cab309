//! The check of `holdfast doctor` for the usage record, from which bills are made. It finds rows that cluster members
//! lack, and emergency shards whose usage nobody has reported.

use holdfast_client::v1;

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{Problem, Unchecked, Warning};
use super::page::Page;
use crate::calls;
use crate::failure::Outcome;
use crate::output::group_digits;
use crate::settings::Settings;

/// A member's own note on missing rows names this page.
pub const MISSING_PAGE: &str = "docs/operate/alerts.md#holdfastusagerowsmissing";

const DAY_S: f64 = 86_400.0;

/// For how many days of rows a node has room at its average rate so far, and its retention in days. `None`: it is too early to say.
fn days_of_rows(page: &Page) -> Option<(f64, f64)> {
    let value = |name: &str| page.value(&format!("holdfast_{name}"));
    let bytes = value("usage_bytes")?;
    let span_s = value("usage_span_seconds")?;
    let capacity_bytes = value("usage_bytes_max")?.min(bytes + value("disk_free_bytes").unwrap_or(f64::MAX));
    let days = (capacity_bytes / bytes * span_s / DAY_S, value("usage_retention_seconds")? / DAY_S);
    // Trust the estimate once the rows cover a day, or fill a tenth of the room.
    (span_s >= DAY_S || (span_s > 0.0 && bytes * 10.0 >= capacity_bytes)).then_some(days)
}

/// The expired and the lost shards of gateways. Needs no quorum.
pub async fn list_unreported_shards(settings: &Settings) -> Outcome<Vec<v1::ShardEntry>> {
    let client = calls::client(settings)?;
    let mut unreported = Vec::new();
    let mut after = None;
    loop {
        let page = client
            .shards(v1::ListShardsRequest { all: true, stale: true, after, ..Default::default() })
            .await;
        let page = page.map_err(|error| calls::failure("shard list", error))?;
        after = if page.more { page.shards.last().map(|last| last.id.clone()) } else { None };
        unreported.extend(page.shards.into_iter().filter(|shard| {
            !shard.limiter && matches!(shard.state(), v1::ShardState::Expired | v1::ShardState::Lost)
        }));
        if after.is_none() {
            return Ok(unreported);
        }
    }
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    // Earlier releases have no usage record.
    let missing = observed
        .nodes
        .iter()
        .filter_map(|node| Some((&node.who, node.page()?.value("holdfast_usage_rows_missing")? as u64)));
    // Missing rows are only a warning while some member has all rows.
    let level = if missing.clone().all(|(_, rows)| rows > 0) { Problem } else { Warning };
    for (who, rows) in missing.filter(|(_, rows)| *rows > 0) {
        let others = if level == Problem { "No node that answers" } else { "Another node" };
        let text =
            format!("It lacks {} rows of the usage record. {others} has all rows.", group_digits(rows));
        findings.add_about(who, level, text, &format!("See {MISSING_PAGE}."));
    }
    for node in &observed.nodes {
        if let Some((days, retention_days)) =
            node.page().and_then(days_of_rows).filter(|(days, retention_days)| days < retention_days)
        {
            let text = format!(
                "It has room for about {days:.0} days of usage rows, but the retention is {retention_days:.0} days."
            );
            findings.add_about(
                &node.who,
                Warning,
                text,
                "Use a larger disk, or export the rows. If you have set `usage.bytes_max`, raise it.",
            );
        }
    }
    match &observed.unreported_shards {
        Ok(shards) => {
            for (text, advice) in describe_shards(shards) {
                findings.add(Warning, text, advice);
            }
        }
        Err(failure) => findings.add(Unchecked, &failure.problem, "Try `holdfast shard list --all`."),
    }
}

/// A finding and its advice for each state that some of these shards have.
fn describe_shards(shards: &[v1::ShardEntry]) -> impl Iterator<Item = (String, &'static str)> {
    let states = [
        (
            v1::ShardState::Lost,
            "count as fully used, because their usage is unknown",
            "`holdfast shard list --all` shows them. First let their gateways run for two minutes: they correct their \
             shards, or log the usage. For the rest, enter the real usage with `holdfast shard close`.",
        ),
        (
            v1::ShardState::Expired,
            "have expired, and still hold capacity",
            "Start their gateway again with its directory. If that is lost, use `holdfast shard close`.",
        ),
    ];
    states.into_iter().filter_map(|(state, problem, advice)| {
        let in_state: Vec<_> = shards.iter().filter(|shard| shard.state() == state).collect();
        let v1::ShardEntry { id, holder, .. } = in_state.first()?;
        Some((format!("Emergency shards {problem}: {}, such as {id} of {holder:?}.", in_state.len()), advice))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_shard_is_named_with_its_gateway() {
        let shard = v1::ShardEntry {
            id: "S1".into(),
            holder: "pod-7".into(),
            state: v1::ShardState::Expired.into(),
            ..Default::default()
        };
        let texts: Vec<_> = describe_shards(&[shard]).map(|(text, _)| text).collect();
        assert_eq!(
            texts,
            ["Emergency shards have expired, and still hold capacity: 1, such as S1 of \"pod-7\"."]
        );
    }

    #[test]
    fn the_days_of_rows_follow_from_the_setting_or_the_disk() {
        let days = |span_s: u64, free: u64| {
            days_of_rows(&Page::read(&format!(
                "holdfast_usage_bytes 10\nholdfast_usage_bytes_max 1000\nholdfast_usage_span_seconds {span_s}\n\
                 holdfast_usage_retention_seconds 34560000\nholdfast_disk_free_bytes {free}\n"
            )))
        };
        assert_eq!(
            [days(172_800, 5_000), days(172_800, 30), days(60, 5_000)],
            [Some((200.0, 400.0)), Some((8.0, 400.0)), None]
        );
    }
}
