//! Finds the day on which each key was last used, in the usage record.

use std::collections::BTreeMap;

use holdfast_proto::json::instant;
use holdfast_proto::v1;

use crate::client::Client;
use crate::error::CallError;
use crate::usage::is;

const DAY_MS: u64 = 86_400_000;

/// The record is read backwards to so many days before now, until every key is found. Most keys that are in use are found at once.
const STEPS_DAYS: [u64; 4] = [2, 16, 128, u64::MAX];

/// The most values of one filter.
const KEYS_PER_REPORT: usize = 256;

impl Client {
    /// For the id of each key with a request in the record, the day of its last one, as `YYYY-MM-DD` in UTC.
    pub async fn find_last_uses(
        &self,
        keys: &[v1::CredentialEntry],
    ) -> Result<BTreeMap<String, String>, CallError> {
        let now_ms = self.ask_ledger_ms().await;
        let mut days: BTreeMap<String, String> = BTreeMap::new();
        let mut until_ms: u64 = 0;
        for step in STEPS_DAYS {
            let from_ms = (now_ms / DAY_MS).saturating_sub(step) * DAY_MS;
            let may_have_rows = |key: &&v1::CredentialEntry| {
                key.tenant.is_some() && (until_ms == 0 || key.created_at_ms < until_ms)
            };
            let open: Vec<&v1::CredentialEntry> =
                keys.iter().filter(may_have_rows).filter(|key| !days.contains_key(&key.id)).collect();
            for keys in open.chunks(KEYS_PER_REPORT) {
                days.extend(self.read_days(keys, from_ms, until_ms).await?);
            }
            until_ms = from_ms;
        }
        Ok(days)
    }

    /// Each key with each day on which it was used. A key's later days come later.
    async fn read_days(
        &self,
        keys: &[&v1::CredentialEntry],
        from_ms: u64,
        until_ms: u64,
    ) -> Result<Vec<(String, String)>, CallError> {
        let filters = vec![
            is("key", keys.iter().map(|key| key.id.as_str())),
            is("kind", ["settlement", "estimate", "report", "refusals"]),
        ];
        let request = v1::UsageReportRequest {
            selection: Some(v1::UsageSelection { from_ms, until_ms, filters, ..Default::default() }),
            by: ["key", "tenant", "day"].map(str::to_owned).into(),
            ..Default::default()
        };
        let lines = self.usage_report(request, |_, _| {}).await?.lines;
        let used = lines.into_iter().filter_map(|line| <[String; 3]>::try_from(line.values).ok());
        // An earlier key may have had the same name.
        let is_own = |[id, tenant, day]: &[String; 3]| {
            let key = keys.iter().find(|key| key.id == *id && key.tenant.as_ref() == Some(tenant));
            key.is_some_and(|key| instant(key.created_at_ms).get(..day.len()) <= Some(day.as_str()))
        };
        Ok(used.filter(is_own).map(|[id, _, day]| (id, day)).collect())
    }
}
