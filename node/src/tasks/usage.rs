//! The background task of the usage record. It writes rows that have waited too long in memory, removes rows whose
//! retention has ended, looks for damage, and copies missing rows from other members.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, Instant};

use crate::limits::{USAGE_COPY_TIMEOUT, USAGE_GAPS_MAX, USAGE_KEEPER_POLL};
use crate::peers::transport::{Lane, Peer, PeerError, Transport};
use crate::raft::Offload;
use crate::raft::shared::Shared;
use crate::storage::Identity;
use crate::storage::disk::is_full;
use crate::storage::usage::{Appender, Block, DaySums, Numbers, SumsHead, overlap};
use crate::usage::UsageRecord;

/// The task.
pub(crate) struct RowRepair<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) record: Arc<UsageRecord>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) offload: Offload,
}

impl<R: AsyncRuntime> RowRepair<R> {
    /// Runs until a write fails. Then the node stops.
    pub(crate) async fn run(self) {
        let mut next_row_to_check = 0;
        let mut was_missing = false;
        let error = loop {
            // Do the disk work, and find out which rows are missing.
            let record = Arc::clone(&self.record);
            let now_ms = self.shared.replica.clock_ms();
            let needed_bytes = self.shared.disk_usage.last().map_or(0, |usage| usage.needed_bytes);
            let tidy = move || {
                record.segments.close_left()?;
                record.write_old(now_ms)?;
                record.fit_to_disk(needed_bytes);
                record.remove_old(now_ms)?;
                let oldest_ms = record.segments.time_of(record.kept().start).unwrap_or(now_ms);
                record.span_ms.store(now_ms.saturating_sub(oldest_ms), Ordering::Relaxed);
                Ok((record.check_next(next_row_to_check), record.count_missing()))
            };
            let missing;
            (next_row_to_check, missing) = match self.offload.run::<R, _>(tidy).await {
                Ok(tidied) => tidied,
                Err(error) => break error,
            };

            // Log only changes: when rows begin to be missing, and when the record is complete again.
            match (missing.first(), std::mem::replace(&mut was_missing, !missing.is_empty())) {
                (Some(Numbers { start, end }), false) => {
                    tracing::info!(
                        first = start,
                        last = end - 1,
                        "this node lacks rows of the usage record, and copies them"
                    );
                }
                (None, true) => tracing::info!("this node has the whole usage record"),
                _ => {}
            }
            if let Err(error) = self.copy_all(missing).await {
                break error;
            }
            R::sleep(USAGE_KEEPER_POLL).await;
        };

        if is_full(error.kind()) {
            self.shared.disk_usage.note_full();
        }
        self.shared.fail(format!("{error}. Repair the disk or make room, then start the node again"));
    }

    /// Asks each other member for each range, as far as it is still missing.
    async fn copy_all(&self, missing: Vec<Numbers>) -> io::Result<()> {
        if missing.is_empty() {
            return Ok(());
        }
        let Some(membership) = self.shared.membership() else {
            return Ok(());
        };
        let mut removed_before = 0;
        for (id, member) in membership.nodes().filter(|(id, _)| **id != self.shared.me()) {
            let address = self.shared.peer_address(*id).unwrap_or_else(|| member.peer_address.clone());
            let peer = self.transport.peer(*id, &address, Lane::Snapshot);
            let to = Identity {
                cluster_id: self.shared.identity.cluster_id.clone(),
                node_id: *id,
                disk_id: member.disk_id,
            };
            for numbers in
                missing.iter().take(USAGE_GAPS_MAX).flat_map(|numbers| self.record.missing(numbers.clone()))
            {
                match self.copy(peer.as_ref(), &to, numbers).await? {
                    Ok(first_kept) => removed_before = removed_before.max(first_kept),
                    Err(error) => {
                        tracing::debug!("cannot copy rows of the usage record from node {id}: {error}");
                        break;
                    }
                }
            }
        }

        let record = Arc::clone(&self.record);
        let give_up = move || give_up_removed_rows(&record, removed_before);
        self.offload.run::<R, _>(give_up).await
    }

    /// Copies the rows in `numbers` that another member has. Returns the first row which that member keeps. The outer
    /// error comes from this node's disk, and the inner one from the call.
    async fn copy(
        &self,
        peer: &dyn Peer,
        to: &Identity,
        mut numbers: Numbers,
    ) -> io::Result<Result<u64, PeerError>> {
        let mut appender = Appender::new(Arc::clone(&self.record.segments), self.record.bounds);
        let peer_result = loop {
            let request =
                v1::CopyRowsRequest { first: numbers.start, last: numbers.end - 1, ..Default::default() };
            let v1::CopyRowsResponse { first_kept, lost_before, blocks, .. } =
                match self.ask(peer, to, request).await {
                    Ok(answer) => answer,
                    Err(error) => break Err(error),
                };
            if let Err(error) =
                self.copy_day_sums(peer, to, numbers.start..numbers.end.min(first_kept)).await?
            {
                break Err(error);
            }

            // Append the received blocks. The closure takes the appender, and returns it with the next row to ask for.
            let record = Arc::clone(&self.record);
            let wanted = numbers.clone();
            let now_ms = self.shared.replica.clock_ms();
            let append = move || {
                record.segments.note_lost_before(lost_before)?;
                let mut next_row = wanted.start;
                for block in blocks.into_iter().map_while(Block::decode) {
                    let block = block.part(wanted.clone())?;
                    let Numbers { start, end } = block.numbers();
                    if appender.append(&block)? {
                        record.copied.fetch_add(end - start, Ordering::Relaxed);
                    }
                    next_row = next_row.max(end);
                }
                // The other member may keep more than this one has room for.
                record.remove_old(now_ms)?;
                // Shows the progress. The last rows count only when they are synced.
                if next_row < wanted.end {
                    record.count_missing();
                }
                Ok((appender, next_row))
            };
            let next_row;
            (appender, next_row) = self.offload.run::<R, _>(append).await?;

            // Stop if the member had no more rows, or if the range is complete.
            if next_row == numbers.start || next_row >= numbers.end {
                break Ok(first_kept);
            }
            numbers.start = next_row;
        };
        self.offload.run::<R, _>(move || appender.close()).await.map(|()| peer_result)
    }

    /// Copies the daily sums that another member has of rows that it has removed. The errors are as for [`RowRepair::copy`].
    async fn copy_day_sums(
        &self,
        peer: &dyn Peer,
        to: &Identity,
        removed: Numbers,
    ) -> io::Result<Result<(), PeerError>> {
        for mut numbers in self.record.day_sums.missing(removed) {
            while !numbers.is_empty() {
                let sums = match self.fetch_day_sums(peer, to, numbers.start).await {
                    Ok(Some(sums)) if overlap(&sums.head.numbers, &numbers) => sums,
                    Ok(_) => break,
                    Err(error) => return Ok(Err(error)),
                };
                numbers.start = sums.head.numbers.end;
                let record = Arc::clone(&self.record);
                self.offload.run::<R, _>(move || record.day_sums.put(&sums)).await?;
            }
        }
        Ok(Ok(()))
    }

    /// The member's first daily sums that end after a row. They may need several messages.
    async fn fetch_day_sums(
        &self,
        peer: &dyn Peer,
        to: &Identity,
        row: u64,
    ) -> Result<Option<DaySums>, PeerError> {
        let mut stored = Vec::new();
        loop {
            let sums = Some(v1::WantedSums { row, offset: stored.len() as u32 });
            let part = self.ask(peer, to, v1::CopyRowsRequest { sums, ..Default::default() }).await?.sums;
            stored.extend_from_slice(&part);
            if part.is_empty() || SumsHead::read(&stored).is_none_or(|head| head.bytes <= stored.len()) {
                break;
            }
        }
        if stored.is_empty() {
            return Ok(None);
        }
        let changed = || PeerError::Unreachable("its daily sums have changed during the copy".to_owned());
        DaySums::decode(stored.into()).map(Some).ok_or_else(changed)
    }

    async fn ask(
        &self,
        peer: &dyn Peer,
        to: &Identity,
        request: v1::CopyRowsRequest,
    ) -> Result<v1::CopyRowsResponse, PeerError> {
        let request = v1::CopyRowsRequest { envelope: Some(self.shared.envelope(to)), ..request };
        let sent = R::Instant::now();
        let answer = peer.copy_rows(request, USAGE_COPY_TIMEOUT).await?;
        self.shared.check_answer(&answer.envelope, to, Some(sent))?;
        Ok(answer)
    }
}

/// If the oldest rows are still missing and another member has already removed them, marks them as removed here too.
/// Then this node stops asking for them.
fn give_up_removed_rows(record: &UsageRecord, removed_before: u64) -> io::Result<()> {
    let missing = record.count_missing();
    let oldest_rows = missing.first().filter(|numbers| numbers.start == record.kept().start);
    match oldest_rows {
        Some(numbers) if removed_before > numbers.start => {
            record.segments.remove_before(removed_before.min(numbers.end))
        }
        _ => Ok(()),
    }
}
