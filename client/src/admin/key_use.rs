//! Finds the day on which each key was last used, in the usage record.

use std::collections::BTreeMap;

use holdfast_proto::json::instant;
use holdfast_proto::usage::FILTER_VALUES_MAX;
use holdfast_proto::{ErrorReason, v1};

use crate::client::Client;
use crate::error::CallError;
use crate::usage::is;

const DAY_MS: u64 = 86_400_000;

/// The record is read backwards to so many days before now, until every key is found. Most keys that are in use are found at once.
const STEPS_DAYS: [u64; 4] = [2, 16, 128, u64::MAX];

/// The kinds of rows that show that a key was used.
const REQUEST_KINDS: [&str; 8] =
    ["settlement", "estimate", "report", "refusals", "release", "expiry", "shard_run", "open_run"];

/// What the record has shown so far.
#[derive(Default)]
struct Search {
    /// The last day of each key that was found, by its id.
    days: BTreeMap<String, String>,
    /// No row after this time is missing, ms.
    complete_from_ms: u64,
}

/// When a key was last used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LastUse {
    /// The day of its last request in the usage record, as `YYYY-MM-DD` in UTC.
    Day(String),
    /// The record has all rows since the key was made, and none is of this key.
    Never,
    /// The record lacks rows, cannot be read, or does not name such a key. It names only the keys of tenants.
    Unknown,
}

impl LastUse {
    /// The day, if there is one.
    pub fn day(&self) -> Option<&str> {
        if let LastUse::Day(day) = self { Some(day) } else { None }
    }
}

/// The rows of a child have its parent's key.
fn has_own_rows(key: &v1::CredentialEntry) -> bool {
    key.tenant.is_some() && key.parent.is_none()
}

impl Client {
    /// The last use of each key, in the same order.
    pub async fn find_last_uses(&self, keys: &[v1::CredentialEntry]) -> Vec<LastUse> {
        let mut search = Search::default();
        if let Err(error) = self.search_last_uses(keys, &mut search).await {
            tracing::debug!(%error, "the last uses of keys are not known");
            search.complete_from_ms = u64::MAX;
        }
        let judge = |key: &v1::CredentialEntry| match search.days.remove(&key.id) {
            Some(day) => LastUse::Day(day),
            None if has_own_rows(key) && key.created_at_ms >= search.complete_from_ms => LastUse::Never,
            None => LastUse::Unknown,
        };
        keys.iter().map(judge).collect()
    }

    async fn search_last_uses(
        &self,
        keys: &[v1::CredentialEntry],
        search: &mut Search,
    ) -> Result<(), CallError> {
        let now_ms = self.ask_ledger_ms().await;
        let mut until_ms: u64 = 0;
        for step in STEPS_DAYS {
            let from_ms = (now_ms / DAY_MS).saturating_sub(step) * DAY_MS;
            match self.search_range(keys, from_ms, until_ms, search).await {
                // The record begins later. Only a search without a range may begin with its first row.
                Err(error) if error.reason() == Some(ErrorReason::EventsGone) => {
                    return self.search_range(keys, 0, 0, search).await;
                }
                done => done?,
            }
            until_ms = from_ms;
        }
        Ok(())
    }

    /// Looks for the keys that have no day yet.
    async fn search_range(
        &self,
        keys: &[v1::CredentialEntry],
        from_ms: u64,
        until_ms: u64,
        search: &mut Search,
    ) -> Result<(), CallError> {
        let may_have_rows =
            |key: &&v1::CredentialEntry| has_own_rows(key) && (until_ms == 0 || key.created_at_ms < until_ms);
        let open = keys.iter().filter(may_have_rows).filter(|key| !search.days.contains_key(&key.id));
        let open: BTreeMap<&str, &v1::CredentialEntry> = open.map(|key| (key.id.as_str(), key)).collect();
        if open.is_empty() {
            return Ok(());
        }
        let mut filters = vec![is("kind", REQUEST_KINDS)];
        // For more keys, one report of all keys is quicker than several that each read the whole range.
        if open.len() <= FILTER_VALUES_MAX {
            filters.push(is("key", open.keys().copied()));
        }
        let request = v1::UsageReportRequest {
            selection: Some(v1::UsageSelection { from_ms, until_ms, filters, ..Default::default() }),
            by: ["key", "tenant", "day"].map(str::to_owned).into(),
            only_latest_period: true,
            ..Default::default()
        };
        let v1::UsageReport { lines, coverage, .. } = self.usage_report(request, |_, _| {}).await?;
        let complete_from_ms = match coverage.unwrap_or_default() {
            coverage if coverage.rows_in_gaps > 0 => coverage.until_ms,
            coverage if coverage.cause.is_empty() => coverage.cluster_began_ms,
            coverage => coverage.from_ms.max(coverage.cluster_began_ms),
        };
        search.complete_from_ms = search.complete_from_ms.max(complete_from_ms);
        let used = lines.into_iter().filter_map(|line| <[String; 3]>::try_from(line.values).ok());
        // An earlier key may have had the same name.
        let is_own = |[id, tenant, day]: &[String; 3]| {
            let key = open.get(id.as_str()).filter(|key| key.tenant.as_ref() == Some(tenant));
            key.is_some_and(|key| instant(key.created_at_ms).get(..day.len()) <= Some(day.as_str()))
        };
        // A key's later days come later.
        search.days.extend(used.filter(is_own).map(|[id, _, day]| (id, day)));
        Ok(())
    }
}
