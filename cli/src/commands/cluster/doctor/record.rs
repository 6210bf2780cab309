//! Checks whether the bill is complete: rows that members lack, and shards whose usage nobody has reported.

use holdfast_client::v1;

use super::Seen;
use super::findings::Findings;
use super::findings::Level::{Problem, Unchecked, Warning};
use crate::calls;
use crate::failure::Outcome;
use crate::output::grouped;
use crate::settings::Settings;

/// The ids of the shards that count as fully used because their usage is unknown. Needs no quorum.
pub async fn lost_shards(settings: &Settings) -> Outcome<Vec<String>> {
    let (client, mut lost, mut after) = (calls::client(settings)?, Vec::new(), None);
    loop {
        let page = client
            .shards(v1::ListShardsRequest { all: true, stale: true, after, ..Default::default() })
            .await;
        let page = page.map_err(|error| calls::failure("shard list", error))?;
        after = page.shards.last().filter(|_| page.more).map(|last| last.id.clone());
        lost.extend(
            page.shards
                .into_iter()
                .filter(|shard| shard.state() == v1::ShardState::Lost)
                .map(|shard| shard.id),
        );
        if after.is_none() {
            return Ok(lost);
        }
    }
}

pub fn check(seen: &Seen, found: &mut Findings) {
    // Earlier releases have no usage record.
    let missing = seen
        .nodes
        .iter()
        .filter_map(|node| Some((&node.who, node.page()?.value("holdfast_usage_rows_missing")? as u64)));
    let level = if missing.clone().all(|(_, rows)| rows > 0) { Problem } else { Warning };
    for (who, rows) in missing.filter(|(_, rows)| *rows > 0) {
        let others = if level == Problem { "No member that answers" } else { "Another member" };
        let text = format!("It lacks {} rows of the usage record. {others} has all rows.", grouped(rows));
        found.add_of(who, level, text, "See docs/operate/alerts.md#holdfastusagerowsmissing.");
    }
    match seen.lost_shards.as_deref() {
        Ok([]) => {}
        Ok(lost @ [first, ..]) => {
            let text = format!(
                "Emergency shards count as fully used, because their usage is unknown: {}, such as {first}.",
                lost.len()
            );
            found.add(
                Warning,
                text,
                "`holdfast shard list --all` shows them. Enter the real usage with `holdfast shard close`.",
            );
        }
        Err(failure) => found.add(Unchecked, &failure.problem, "Try `holdfast shard list --all`."),
    }
}
