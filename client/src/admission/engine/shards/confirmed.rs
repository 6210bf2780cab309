//! Keeps the closes that the ledger has confirmed, and repeats them after a restore. If the backup is older than a close, the
//! new cluster counts the whole shard as used.
//!
//! A repeated close never becomes a usage report. The ledger closes a shard only once, so nothing is booked twice.

use std::collections::BTreeMap;

use holdfast_proto::ledger::ids::ShardId;
use prost::Message;

use super::Shards;
use super::journal::StoredConfirmedClose;
use super::refused_close::{add_up, log_usage};
use crate::admission::engine::journal::{Entry, Space};
use crate::admission::engine::limits::{
    SHARD_CLOSE_KEPT_MS, SHARD_CLOSES_KEPT_MAX, SHARD_RESTORE_CHECK_ROUNDS,
};
use crate::{CallError, v1};

/// The confirmed closes that the journal has.
pub(super) struct ConfirmedCloses {
    /// By the time of the confirmation.
    closes: BTreeMap<(u64, ShardId), StoredConfirmedClose>,
    /// The cluster that is known to need none of them.
    checked_cluster_id: Option<String>,
    next_check_ms: u64,
}

impl ConfirmedCloses {
    pub(super) fn recover(entries: &[Entry]) -> ConfirmedCloses {
        let entries = entries.iter().filter(|entry| entry.space == Space::CONFIRMED_SHARD_CLOSES);
        let closes = entries.filter_map(|entry| {
            let id = ShardId(u128::from_be_bytes(*entry.key.first_chunk()?));
            // An entry that cannot be read gets the time 0, so it is removed first.
            let close = StoredConfirmedClose::decode(entry.value.as_slice()).unwrap_or_default();
            Some(((close.confirmed_at_ms, id), close))
        });
        ConfirmedCloses { closes: closes.collect(), checked_cluster_id: None, next_check_ms: 0 }
    }

    /// Removes the closes that are too old or too many, and returns their shards.
    fn trim(&mut self, ledger_ms: u64) -> Vec<ShardId> {
        let mut removed = Vec::new();
        while let Some(&(at_ms, id)) = self.closes.keys().next()
            && (self.closes.len() > SHARD_CLOSES_KEPT_MAX
                || ledger_ms.saturating_sub(at_ms) > SHARD_CLOSE_KEPT_MS)
        {
            self.closes.pop_first();
            removed.push(id);
        }
        removed
    }

    /// The closes that this cluster may lack, by shard id. Empty unless another cluster has issued one of the shards.
    fn list_unchecked(&self, cluster_id: &str) -> BTreeMap<String, v1::CloseShardRequest> {
        let mut issuers = self.closes.values().filter_map(|close| close.cluster_id.as_deref());
        if self.checked_cluster_id.as_deref() == Some(cluster_id)
            || issuers.all(|issuer| issuer == cluster_id)
        {
            return BTreeMap::new();
        }
        let requests = self.closes.values().filter_map(|close| close.request.clone());
        requests.map(|request| (request.id.clone(), request)).collect()
    }
}

impl Shards {
    /// Keeps a close that the ledger has just confirmed.
    pub(super) async fn keep_confirmed_close(
        &self,
        id: ShardId,
        request: v1::CloseShardRequest,
        certificate: Option<v1::ShardCertificate>,
    ) {
        let close = StoredConfirmedClose {
            // The names of the runs can be large, and they change no amount.
            request: Some(v1::CloseShardRequest { runs: Vec::new(), ..request }),
            cluster_id: certificate.map(|certificate| certificate.cluster_id),
            confirmed_at_ms: self.client.ledger_ms(),
        };
        self.journal.confirm_close(id, &close).await;
        self.lock_state().confirmed.closes.insert((close.confirmed_at_ms, id), close);
        self.trim_confirmed_closes().await;
    }

    async fn trim_confirmed_closes(&self) {
        let ledger_ms = self.client.ledger_ms();
        let removed = self.lock_state().confirmed.trim(ledger_ms);
        for id in removed {
            self.journal.remove_confirmed_close(id).await;
        }
    }

    /// Looks for a restore every few rounds. A gateway that has no open shard would get no other sign of it.
    pub(super) async fn check_confirmed_closes(&self) {
        let now_ms = self.clock.now_ms();
        {
            let mut state = self.lock_state();
            if state.confirmed.closes.is_empty() || now_ms < state.confirmed.next_check_ms {
                return;
            }
            let pause_ms = self.round_ms.saturating_mul(SHARD_RESTORE_CHECK_ROUNDS);
            state.confirmed.next_check_ms = now_ms.saturating_add(pause_ms);
        }
        match self.repeat_lost_closes().await {
            Ok(()) => self.trim_confirmed_closes().await,
            Err(error) => {
                tracing::debug!(%error, "the gateway could not check its closed emergency shards and tries again");
            }
        }
    }

    async fn repeat_lost_closes(&self) -> Result<(), CallError> {
        let cluster_id = self.client.shard_keys_page("").await?.cluster_id;
        let mut unchecked = self.lock_state().confirmed.list_unchecked(&cluster_id);
        let mut after = None;
        while !unchecked.is_empty() {
            // List the shards of all gateways, since this one may have had another name.
            let request = v1::ListShardsRequest { all: true, after, ..Default::default() };
            let page = self.client.shards(request).await?;
            for shard in &page.shards {
                // The shards of a backup are expired at first, and lost with the next log entry.
                if let Some(close) = unchecked.remove(&shard.id)
                    && matches!(shard.state(), v1::ShardState::Expired | v1::ShardState::Lost)
                {
                    self.repeat_close(shard, &close).await?;
                }
            }
            if !page.more {
                break;
            }
            after = page.shards.last().map(|last| last.id.clone());
        }
        self.lock_state().confirmed.checked_cluster_id = Some(cluster_id);
        Ok(())
    }

    async fn repeat_close(
        &self,
        shard: &v1::ShardEntry,
        close: &v1::CloseShardRequest,
    ) -> Result<(), CallError> {
        match self.client.close_shard(close.clone()).await.map_err(CallError::without_access) {
            Ok(_) => Ok(()),
            Err(CallError::Rejected(failure) | CallError::Invalid(failure)) => {
                log_usage(shard, add_up([close.spent.as_ref(), None]), close, &failure);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closes_are_bounded_and_only_a_new_cluster_is_checked() {
        let mut confirmed = ConfirmedCloses::recover(&[]);
        for at_ms in 0..=SHARD_CLOSES_KEPT_MAX as u64 {
            let close = StoredConfirmedClose {
                request: Some(v1::CloseShardRequest::default()),
                cluster_id: Some("old".to_owned()),
                confirmed_at_ms: at_ms,
            };
            confirmed.closes.insert((at_ms, ShardId(at_ms.into())), close);
        }
        assert_eq!(confirmed.trim(0), [ShardId(0)]);
        assert_eq!(confirmed.trim(SHARD_CLOSE_KEPT_MS + 2), [ShardId(1)]);
        assert!(confirmed.list_unchecked("old").is_empty());
        assert!(!confirmed.list_unchecked("new").is_empty());
        confirmed.checked_cluster_id = Some("new".to_owned());
        assert!(confirmed.list_unchecked("new").is_empty());
    }
}
