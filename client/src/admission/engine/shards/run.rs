//! A request that was admitted from an emergency shard. The wallet counts it in memory, and the journal has it from its
//! start, for recovery after a crash.

use std::sync::Arc;

use holdfast_ceiling::Permit;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::ledger::shard::ShardSubject;

use super::Shards;
use super::close::encode_named_run;
use super::journal::StoredRun;
use crate::admission::engine::journal::JournalError;
use crate::core::OperationEnd;
use crate::core::wallet::{NamedRun, Run, RunRefusal};
use crate::usage::Details;
use crate::{Amounts, ReservationId, Tier, v1};

/// Holds amounts of a shard. If it is dropped before the request has started, the amounts return to the shard. If it is dropped
/// later, the usage is unknown.
pub struct ShardRun {
    shards: Arc<Shards>,
    run: Run,
    /// The shard ignores its labels. They count in the usage record, and in a report of usage beyond the held amounts.
    request: Request,
    subject: ShardSubject,
    /// The record that the journal has, or that is being written.
    record: StoredRun,
    stage: RunStage,
    /// The id of its row in the usage record.
    pub(super) row_id: ReservationId,
    /// The ledger's time, as far as the gateway knows it.
    started_at_ms: u64,
}

/// Why a request must not go upstream. It no longer holds anything.
#[derive(Debug)]
pub enum ShardStartError {
    /// The journal cannot be written. The gateway is about to stop.
    Journal(JournalError),
    /// The shard has ended. Contains the reason.
    Shard(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunStage {
    Held,
    Started,
    Over,
}

impl std::fmt::Debug for ShardRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.run.id)
    }
}

impl ShardRun {
    pub(super) fn new(shards: Arc<Shards>, run: Run, request: Request, subject: ShardSubject) -> ShardRun {
        let held = request.amounts_asked();
        let record = StoredRun { amounts: Some(held.into()), has_ended: false, named: None };
        let stage = RunStage::Held;
        let row_id = shards.journal.runs.new_id();
        ShardRun { shards, run, request, subject, record, stage, row_id, started_at_ms: 0 }
    }

    /// Gives its row the id that the caller has made.
    pub fn with_id(mut self, id: ReservationId) -> ShardRun {
        self.row_id = id;
        self
    }

    pub fn shard(&self) -> ShardId {
        self.run.id.shard
    }

    /// The request, with the amounts that the shard has granted.
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// [`Shards::set_aside`] for the subject of this request.
    pub fn set_aside(&self, used: &Amounts) {
        self.shards.set_aside(&self.subject, self.request.user.as_ref(), used);
    }

    pub fn tier(&self) -> Tier {
        self.run.tier
    }

    /// Writes to the journal that the request is about to go upstream. It may go only if this succeeds.
    ///
    /// # Errors
    /// The reason why the request must not go upstream.
    pub async fn start(&mut self, named: Option<NamedRun>) -> Result<(), ShardStartError> {
        let id = self.run.id;
        self.record.named = named.as_ref().map(encode_named_run);
        self.shards.journal.write_run_start(id, &self.record).await.map_err(ShardStartError::Journal)?;
        // After the write, since the shard may have expired meanwhile.
        let started = self.shards.with_wallet(|wallet, now_ms| wallet.start(id, named, now_ms));
        let why = match started {
            Some(Ok(())) => {
                self.stage = RunStage::Started;
                self.started_at_ms = self.shards.client.ledger_ms();
                return Ok(());
            }
            Some(Err(refusal)) => refusal.to_string(),
            None => "this gateway has no shards any more".to_owned(),
        };
        self.shards.journal.remove_run(id).await;
        Err(ShardStartError::Shard(why))
    }

    /// Lowers what a started request pays if the gateway is killed. The shard goes on holding all.
    pub(crate) async fn lower_unknown_usage(&mut self, most: Amounts) {
        self.record.amounts = Some(self.request.amounts_asked().capped_at(&most).into());
        // If the journal fails, the gateway stops.
        let _ = self.shards.journal.write_run_start(self.run.id, &self.record).await;
    }

    /// Books the usage of the request on the shard. If it may be more than is held, first call
    /// [`ShardRun::split_overrun`].
    pub fn end(mut self, end: OperationEnd, details: &Details) {
        let id = self.run.id;
        let booked = self.shards.with_wallet(|wallet, _| {
            let used = wallet.settle(id, &end.actual, end.estimated)?;
            let record = StoredRun { amounts: Some(used.into()), has_ended: true, ..self.record.clone() };
            // Write while the wallet is still locked. After the unlock, the shard may be closed and forgotten.
            self.shards.journal.write_run_end(id, &record, self.make_usage_row(used, details));
            Ok::<_, RunRefusal>(())
        });
        match booked {
            Some(Err(refusal)) => {
                tracing::warn!(run = %id, %refusal, "the usage of this request was not booked on its emergency shard")
            }
            Some(Ok(())) | None => self.stage = RunStage::Over,
        }
    }

    /// Its row for the usage record, with a permit for the queue of waiting rows. A run that has used nothing and has
    /// no details gets no row.
    fn make_usage_row(&self, used: Amounts, details: &Details) -> Option<(Permit, v1::UsageRun)> {
        if details.is_empty() && used.iter().all(|(_, amount)| amount == 0) {
            return None;
        }
        let runs = &self.shards.journal.runs;
        let room = runs.take_permit(&self.request)?;
        let row = runs.describe(self.row_id, &self.request, used, details);
        let started_at_ms = self.started_at_ms.min(row.ended_at_ms);
        Some((room, v1::UsageRun { shard: self.shard().to_string(), started_at_ms, ..row }))
    }
}

impl Drop for ShardRun {
    fn drop(&mut self) {
        let id = self.run.id;
        // An error means that the run has already ended.
        let _ = match self.stage {
            RunStage::Held => self.shards.with_wallet(|wallet, _| wallet.release(id).is_ok()),
            RunStage::Started => self.shards.with_wallet(|wallet, _| wallet.lose(id).is_ok()),
            RunStage::Over => None,
        };
    }
}
