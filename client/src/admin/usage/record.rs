//! Reads and verifies the usage record. Also adds rows for the requests that a gateway ran while it could not reach the
//! ledger.
//!
//! Every member has its own copy of the record. If the one that is asked lacks rows, the call goes to the others.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures_util::FutureExt;
use futures_util::future::join_all;
use holdfast_proto::v1::usage_record_client::UsageRecordClient;
use holdfast_proto::v1::{self, methods};
use holdfast_proto::{ErrorReason, Failure};
use tonic::{Status, Streaming};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;
use crate::limits::{USAGE_POLL, USAGE_SILENCE_MAX};
use crate::transport::dial::lock;
use crate::transport::link::status_text;
use crate::transport::unary::{Answer, bounded, translate_earlier_release_status};

/// `open!(client, method, request)` makes a future that calls this streaming method of the `UsageRecord` service, with retries,
/// and returns the stream. In it, `bounded!` makes a gRPC client with our maximum size of messages.
macro_rules! open {
    ($client:expr, $method:ident, $request:expr) => {
        $client.open(&|channel, metadata| {
            let request = metadata.map(|()| $request.clone());
            let mut client = bounded!(UsageRecordClient, channel);
            async move {
                let stream = client.$method(request).await.map_err(translate_earlier_release_status)?;
                Ok(Box::new(stream.into_inner()) as Answer)
            }
            .boxed()
        })
    };
}

/// The pages of the record, one after the other. See [`Client::usage_rows`].
#[derive(Debug)]
pub struct UsageRows {
    client: Client,
    request: v1::ListUsageRequest,
    follow: bool,
    /// The last page had all rows that there were.
    is_at_end: bool,
}

impl UsageRows {
    /// The next page; `None` after the last one. A page without rows tells how far the reader has come.
    ///
    /// After an error, and if the future is dropped, the next call continues at the same position.
    pub async fn next(&mut self) -> Result<Option<v1::UsagePage>, CallError> {
        loop {
            match (self.is_at_end, self.follow) {
                (true, false) => return Ok(None),
                (true, true) => tokio::time::sleep(USAGE_POLL).await,
                (false, _) => {}
            }
            let page = self.client.usage_page(self.request.clone()).await?;
            // The first page fixes the last row, so that new rows cannot keep the reader busy forever.
            if !self.follow && self.request.until_number == 0 {
                self.request.until_number = page.last;
            }
            self.is_at_end = !page.more;
            // Advance the cursor. While following, poll again if the cursor has not moved.
            if std::mem::replace(&mut self.request.after, page.next) != page.next || !self.follow {
                return Ok(Some(page));
            }
        }
    }
}

/// What [`Client::verify_usage`] has found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Verified {
    /// The result of each member, by its node id.
    pub members: Vec<(u64, Result<v1::UsageCheck, CallError>)>,
    /// Where members have different rows, one sentence each.
    pub differences: Vec<String>,
}

impl Verified {
    /// Whether every member has answered and has all rows, and its rows agree with its balances and with the other
    /// members' rows.
    pub fn is_clean(&self) -> bool {
        let is_clean = |check: &v1::UsageCheck| {
            check.problems_found == 0 && check.status.as_ref().is_some_and(|status| status.missing.is_empty())
        };
        self.differences.is_empty()
            && self.members.iter().all(|(_, check)| check.as_ref().is_ok_and(is_clean))
    }
}

impl Client {
    /// Which rows the asked member has. Choose it with [`Client::at`].
    pub async fn record_status(&self) -> Result<v1::RecordStatus, CallError> {
        let request = v1::RecordStatusRequest { stale: self.options.stale };
        self.unary(Kind::Read, request, methods::USAGE_RECORD_STATUS).await
    }

    /// One page of rows.
    ///
    /// # Errors
    /// - *Rejected* with EVENTS_GONE if retention has removed rows that were asked for. The fact `first_kept` has the first number
    ///   that is left.
    /// - *Rejected* with CONFLICT if the cursor is of another cluster.
    /// - *Invalid* with UNSUPPORTED if no member has the rows.
    pub async fn usage_page(&self, request: v1::ListUsageRequest) -> Result<v1::UsagePage, CallError> {
        self.call_member_with_rows(|client| {
            let request =
                v1::ListUsageRequest { stale: request.stale || client.options.stale, ..request.clone() };
            async move { client.unary(Kind::Read, request, methods::USAGE_RECORD_LIST).await }
        })
        .await
    }

    /// All pages from that of `request` on. They end with the row that is the last one at the first call. With `follow`, they go on
    /// with new rows.
    pub fn usage_rows(&self, request: v1::ListUsageRequest, follow: bool) -> UsageRows {
        UsageRows { client: self.clone(), request, follow, is_at_end: false }
    }

    /// Sums of rows. `progress` is told how many rows are done, and how many there are. The errors are those of
    /// [`Client::usage_page`].
    pub async fn usage_report(
        &self,
        request: v1::UsageReportRequest,
        progress: impl FnMut(u64, u64),
    ) -> Result<v1::UsageReport, CallError> {
        let request = &request;
        let progress = &Mutex::new(progress);
        self.call_member_with_rows(|client| async move {
            let request =
                v1::UsageReportRequest { stale: request.stale || client.options.stale, ..request.clone() };
            let mut stream = open!(client, report, request).await?;
            let mut rows = Vec::new();
            loop {
                let mut part: v1::UsageReport = next_message(&mut stream).await?;
                lock(progress)(part.rows_done, part.rows);
                rows.append(&mut part.lines);
                if part.done {
                    return Ok(v1::UsageReport { lines: rows, ..part });
                }
            }
        })
        .await
    }

    /// Requests, errors, refusals and times of the rows after a cursor, by minute or hour.
    pub async fn usage_activity(&self, request: &v1::ActivityRequest) -> Result<v1::ActivityPage, CallError> {
        self.call_member_with_rows(|client| {
            let request =
                v1::ActivityRequest { stale: request.stale || client.options.stale, ..request.clone() };
            async move { client.unary(Kind::Read, request, methods::USAGE_RECORD_ACTIVITY).await }
        })
        .await
    }

    /// Lets every member compare its usage record with its balances, and compares the members' rows. `progress` gets a
    /// member's id, the number of rows that it has read, and the total number of rows.
    pub async fn verify_usage(&self, progress: impl FnMut(u64, u64, u64)) -> Result<Verified, CallError> {
        let last = self.record_status().await?.last;
        let members = self.list_member_handles().await?;
        let statuses =
            join_all(members.iter().map(async |(_, client)| client.with_stale_reads().record_status().await))
                .await;
        // Members remove old rows independently, so compare only from the first row that all of them still keep.
        let first = statuses.iter().flatten().map(|status| status.first_kept).max().unwrap_or(1);
        let request = &v1::VerifyUsageRequest { compared: Some(v1::RowRange { first, last }) };
        let progress = &Mutex::new(progress);
        let check = async |id: u64, client: &Client| {
            let mut stream = open!(client, verify, request).await?;
            loop {
                let check: v1::UsageCheck = next_message(&mut stream).await?;
                lock(progress)(id, check.rows_done, check.rows);
                if check.done {
                    return Ok(check);
                }
            }
        };
        let checks = join_all(members.iter().map(|(id, client)| check(*id, client))).await;
        let members: Vec<_> = members.iter().map(|(id, _)| *id).zip(checks).collect();
        Ok(Verified { differences: describe_differences(&members), members })
    }

    /// Lets lists and reports go on without rows that no member has. [`Client::verify_usage`] finds them. Returns all accepted gaps.
    pub async fn accept_gaps(&self, request: v1::AcceptGapsRequest) -> Result<v1::AcceptedGaps, CallError> {
        self.unary(Kind::Repeatable, request, methods::USAGE_RECORD_ACCEPT_GAPS).await
    }

    /// Adds rows for requests that a gateway ran without the ledger. Repeating the call adds nothing twice.
    pub async fn add_runs(&self, runs: v1::AddRunsRequest) -> Result<v1::AddRunsResponse, CallError> {
        self.unary(Kind::Repeatable, runs, methods::USAGE_RECORD_ADD_RUNS).await
    }

    /// A handle for each member.
    async fn list_member_handles(&self) -> Result<Vec<(u64, Client)>, CallError> {
        let members = self.members().await?.members;
        Ok(members.iter().map(|member| (member.id, self.at(&member.client_address))).collect())
    }

    /// Makes a call. If the asked member lacks rows, repeats it as a stale read at each member whose record reaches at
    /// least the same last row. Returns the first error if no member can answer.
    pub(crate) async fn call_member_with_rows<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        call: impl Fn(Client) -> F,
    ) -> Result<T, CallError> {
        let has_fact = |error: &CallError, fact: &str| {
            error.failure().is_some_and(|failure| failure.facts.metadata.contains_key(fact))
        };
        let first_error = match call(self.clone()).await {
            Err(error)
                if self.pinned().is_none()
                    && (has_fact(&error, "lacks_from") || has_fact(&error, "first_kept")) =>
            {
                error
            }
            answered => return answered,
        };
        let Ok(v1::RecordStatus { last, .. }) = self.record_status().await else { return Err(first_error) };
        for (_, member) in self.list_member_handles().await.unwrap_or_default() {
            let member = member.with_stale_reads().with_one_attempt();
            let has_caught_up = async || member.record_status().await.map(|status| status.last >= last);
            if has_caught_up().await == Ok(false) {
                tokio::time::sleep(USAGE_POLL).await;
            }
            if has_caught_up().await == Ok(true)
                && let Ok(answer) = call(member).await
            {
                return Ok(answer);
            }
        }
        Err(first_error)
    }
}

/// The next message of a stream that has not sent its last one.
async fn next_message<T>(stream: &mut Streaming<T>) -> Result<T, CallError> {
    let broken = |why: String| {
        CallError::Unavailable(Failure::new(
            ErrorReason::Unreachable,
            format!("the node's answer broke off: {why}; try again"),
        ))
    };
    let failed = |status: Status| match Failure::from_status(&status) {
        None => broken(status_text(&status)),
        Some(failure) if failure.reason.is_retryable() => CallError::Unavailable(failure),
        Some(failure) if matches!(failure.reason, ErrorReason::Invalid | ErrorReason::Unsupported) => {
            CallError::Invalid(failure)
        }
        Some(failure) => CallError::Rejected(failure),
    };
    let silent = |_| broken(format!("nothing came for {:?}", USAGE_SILENCE_MAX));
    let message = tokio::time::timeout(USAGE_SILENCE_MAX, stream.message()).await.map_err(silent)?;
    message.map_err(failed)?.ok_or_else(|| broken("it ended early".to_owned()))
}

fn describe_differences(members: &[(u64, Result<v1::UsageCheck, CallError>)]) -> Vec<String> {
    // For each range of rows (first, last), and for each digest of that range: the members that report it.
    let mut by_range: BTreeMap<(u64, u64), BTreeMap<u64, Vec<String>>> = BTreeMap::new();
    for (id, check) in members {
        for v1::RowsDigest { rows, digest } in check.iter().flat_map(|check| &check.digests) {
            let v1::RowRange { first, last } = rows.unwrap_or_default();
            by_range.entry((first, last)).or_default().entry(*digest).or_default().push(format!("node {id}"));
        }
    }
    let differing = by_range.into_iter().filter(|(_, digests)| digests.len() > 1);
    let sentence = |((first, last), digests): ((u64, u64), BTreeMap<u64, Vec<String>>)| {
        let sides: Vec<String> = digests.into_values().map(|nodes| nodes.join(" and ")).collect();
        format!("rows {first} to {last} differ: {}", sides.join(" against "))
    };
    differing.map(sentence).collect()
}
