//! Writes emergency shards and their runs to the journal. After a crash, the gateway can then still report what was
//! used. node/FORMATS.md describes the entries. They are written in this order:
//!
//! 1. A new shard is written, with the secret of this start, before the ledger is asked for it.
//! 2. Its certificate is added before the shard admits anything. Each renewal is noted before it is sent.
//! 3. A run is written before it goes upstream, and its end soon afterwards. If the end is missing, its usage is unknown.
//!    Its row for the usage record is written together with its end.
//! 4. The report to the ledger is written before it is sent. Then the other entries of the shard are removed.
//! 5. When the ledger has confirmed the report, it moves to another space, where it is kept for a restore.

use std::sync::Arc;

use futures_util::future::try_join_all;
use holdfast_ceiling::Permit;
use holdfast_proto::ledger::ids::ShardId;
use prost::Message;

use crate::admission::engine::journal::{Change, Journal, JournalError, Space};
use crate::admission::engine::reports::Reports;
use crate::admission::engine::reports::runs::Runs;
use crate::core::wallet::RunId;
use crate::v1;

/// A shard that is not closed. Has no `Debug` output, so that its secret cannot reach a log.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct StoredShard {
    /// The secret of the gateway process that the shard was issued to.
    #[prost(string, tag = "1")]
    pub(super) secret: String,
    /// The newest certificate. `None` until the ledger has answered.
    #[prost(message, optional, tag = "2")]
    pub(super) certificate: Option<v1::ShardCertificate>,
    /// The ledger's time at which the gateway last asked for a renewal, until a certificate answers it.
    #[prost(uint64, optional, tag = "3")]
    pub(super) asked_at_ms: Option<u64>,
}

/// Follows the `CloseShardRequest` in the entry of a closed shard. Each of the two messages skips the fields of the other.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredCloseSuffix {
    /// The shard's last certificate.
    #[prost(message, optional, tag = "100")]
    pub(super) certificate: Option<v1::ShardCertificate>,
    /// As in [`StoredShard`].
    #[prost(uint64, optional, tag = "101")]
    pub(super) asked_at_ms: Option<u64>,
}

/// A report that the ledger has confirmed. Has no `Debug` output, because the report contains a secret.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct StoredConfirmedClose {
    #[prost(message, optional, tag = "1")]
    pub(super) request: Option<v1::CloseShardRequest>,
    /// The cluster that issued the shard. `None` if the gateway has no certificate.
    #[prost(string, optional, tag = "2")]
    pub(super) cluster_id: Option<String>,
    /// By the ledger's clock.
    #[prost(uint64, tag = "3")]
    pub(super) confirmed_at_ms: u64,
}

/// A request that was admitted from a shard.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredRun {
    /// What the run holds or, if it has ended, what it used.
    #[prost(message, optional, tag = "1")]
    pub(super) amounts: Option<v1::Amounts>,
    #[prost(bool, tag = "2")]
    pub(super) has_ended: bool,
    /// The idempotency key of the request, if it has one.
    #[prost(message, optional, tag = "3")]
    pub(super) named: Option<v1::ShardRun>,
}

/// The entries of shards in the journal.
pub struct ShardJournal {
    journal: Arc<Journal>,
    pub(super) runs: Arc<Runs>,
    pub(super) reports: Arc<Reports>,
}

impl ShardJournal {
    pub fn new(journal: Arc<Journal>, runs: Arc<Runs>, reports: Arc<Reports>) -> ShardJournal {
        ShardJournal { journal, runs, reports }
    }

    /// Writes shards before the first request for them, so that the next start can close them if the answer never arrives.
    pub(super) async fn write_new_shards(&self, ids: &[ShardId], secret: &str) -> Result<(), JournalError> {
        let value = StoredShard { secret: secret.to_owned(), ..StoredShard::default() }.encode_to_vec();
        try_join_all(ids.iter().map(|id| self.write_shard(*id, value.clone()))).await?;
        Ok(())
    }

    /// Notes the request for a renewal, so that the next start can explain a certificate that it lacks.
    pub(super) async fn write_renewal(
        &self,
        id: ShardId,
        secret: &str,
        certificate: Option<v1::ShardCertificate>,
        asked_at_ms: u64,
    ) -> Result<(), JournalError> {
        let asked = StoredShard { secret: secret.to_owned(), certificate, asked_at_ms: Some(asked_at_ms) };
        self.write_shard(id, asked.encode_to_vec()).await
    }

    /// Removes a shard whose first request the ledger has refused.
    pub(super) async fn remove_refused_shard(&self, id: ShardId) {
        self.journal.forget(Space::SHARDS, &shard_key(id)).await;
    }

    /// Writes the newest certificate of a shard.
    pub(super) async fn write_certificate(
        &self,
        id: ShardId,
        secret: &str,
        certificate: &v1::ShardCertificate,
    ) -> Result<(), JournalError> {
        let issued = StoredShard {
            secret: secret.to_owned(),
            certificate: Some(certificate.clone()),
            asked_at_ms: None,
        };
        self.write_shard(id, issued.encode_to_vec()).await
    }

    async fn write_shard(&self, id: ShardId, value: Vec<u8>) -> Result<(), JournalError> {
        self.journal.put(Space::SHARDS, &shard_key(id), value).await
    }

    /// Writes a run before it goes upstream.
    pub(super) async fn write_run_start(&self, id: RunId, run: &StoredRun) -> Result<(), JournalError> {
        self.journal.put(Space::SHARD_RUNS, &run_key(id), run.encode_to_vec()).await
    }

    /// Writes what a run used, soon, and its row if it gets one.
    pub(super) fn write_run_end(&self, id: RunId, run: &StoredRun, row: Option<(Permit, v1::UsageRun)>) {
        let key = run_key(id);
        let value = run.encode_to_vec();
        match row {
            Some((room, row)) => self.runs.push(room, row, Change::put(Space::SHARD_RUNS, &key, value).ok()),
            None => drop(self.journal.put_soon(Space::SHARD_RUNS, &key, value)),
        }
    }

    /// Removes a run that did not go upstream.
    pub(super) async fn remove_run(&self, id: RunId) {
        self.journal.forget(Space::SHARD_RUNS, &run_key(id)).await;
    }

    /// Writes the report about a shard, then removes its other entries.
    pub(super) async fn write_close(
        &self,
        id: ShardId,
        request: &v1::CloseShardRequest,
        suffix: &StoredCloseSuffix,
        last_run: u64,
    ) -> Result<(), JournalError> {
        let value = [request.encode_to_vec(), suffix.encode_to_vec()].concat();
        self.journal.put(Space::SHARD_CLOSES, &shard_key(id), value).await?;
        for number in 1..=last_run {
            self.journal.forget(Space::SHARD_RUNS, &run_key(RunId { shard: id, number })).await;
        }
        self.journal.forget(Space::SHARDS, &shard_key(id)).await;
        Ok(())
    }

    /// Moves a report to the confirmed ones, without waiting for a sync.
    pub(super) async fn confirm_close(&self, id: ShardId, close: &StoredConfirmedClose) {
        let key = shard_key(id);
        let kept = Change::put(Space::CONFIRMED_SHARD_CLOSES, &key, close.encode_to_vec()).ok();
        // If the journal fails, the gateway stops.
        let _ = self.journal.change([kept, Some(Change::forget(Space::SHARD_CLOSES, &key))]).await;
    }

    pub(super) async fn remove_confirmed_close(&self, id: ShardId) {
        self.journal.forget(Space::CONFIRMED_SHARD_CLOSES, &shard_key(id)).await;
    }

    /// Removes a report that the ledger has refused.
    pub(super) async fn remove_close(&self, id: ShardId) {
        self.journal.forget(Space::SHARD_CLOSES, &shard_key(id)).await;
    }
}

fn shard_key(id: ShardId) -> [u8; 16] {
    id.0.to_be_bytes()
}

fn run_key(id: RunId) -> Vec<u8> {
    [&shard_key(id.shard)[..], &id.number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Amounts, Unit};

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let fence = v1::Fence { term: 1, index: 2, position: 3 };
        let certificate = v1::ShardCertificate { fence: Some(fence), ..Default::default() };
        let issued =
            StoredShard { secret: "ab".to_owned(), certificate: Some(certificate), asked_at_ms: None };
        let wanted = [0x0A, 2, b'a', b'b', 0x12, 8, 0x32, 6, 8, 1, 0x10, 2, 0x18, 3];
        assert_eq!(issued.encode_to_vec(), wanted);

        let asked = StoredShard { asked_at_ms: Some(5), ..StoredShard::default() };
        assert_eq!(asked.encode_to_vec(), [0x18, 5]);

        let suffix = StoredCloseSuffix { certificate: issued.certificate, asked_at_ms: None };
        assert_eq!(suffix.encode_to_vec(), [0xA2, 6, 8, 0x32, 6, 8, 1, 0x10, 2, 0x18, 3]);
        let suffix = StoredCloseSuffix { certificate: None, asked_at_ms: Some(5) };
        assert_eq!(suffix.encode_to_vec(), [0xA8, 6, 5]);

        let request = Some(v1::CloseShardRequest::default());
        let close = StoredConfirmedClose { request, cluster_id: Some("c".to_owned()), confirmed_at_ms: 5 };
        assert_eq!(close.encode_to_vec(), [0x0A, 0, 0x12, 1, b'c', 0x18, 5]);

        let amounts = Some(Amounts::NONE.with(Unit::Tokens, 7).into());
        let named = v1::ShardRun { idempotency_key: "k".to_owned(), request_digest: vec![9].into() };
        let run = StoredRun { amounts, has_ended: true, named: Some(named) };
        let wanted = [0x0A, 6, 0x0A, 4, 8, 2, 0x10, 7, 0x10, 1, 0x1A, 6, 0x0A, 1, b'k', 0x12, 1, 9];
        assert_eq!(run.encode_to_vec(), wanted);

        let id = RunId { shard: ShardId(258), number: 3 };
        let wanted = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 3];
        assert_eq!(run_key(id), wanted);
    }
}
