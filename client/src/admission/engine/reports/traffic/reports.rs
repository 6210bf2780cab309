//! Regularly sends the ledger the counts of refused and answered requests that `Traffic` has collected.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::ledger::limits::NAME_BYTES_MAX;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Traffic;
use crate::admission::engine::limits::{END_DEADLINE, TRAFFIC_LAST_TIMEOUT, TRAFFIC_REPORT_ROWS};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::{CallError, Client, v1};

/// Reports in every round until `stop` is cancelled, then once more. `gateway`: the name of this gateway.
pub async fn report(
    traffic: Arc<Traffic>,
    client: Client,
    breaker: Arc<LedgerBreaker>,
    gateway: String,
    round: Duration,
    stop: CancellationToken,
) {
    let client = client.with_deadline(END_DEADLINE);
    let mut reports = Reporter::new(&gateway);
    loop {
        let next = async {
            sleep(round).await;
            reports.send(&traffic, &client, &breaker).await;
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = next => {}
        }
    }
    if timeout(TRAFFIC_LAST_TIMEOUT, reports.send(&traffic, &client, &breaker)).await.is_err() {
        tracing::warn!(
            "the ledger did not take the last traffic report; its requests are missing in /api/usage"
        );
    }
}

/// The reports of this gateway process.
struct Reporter {
    /// A unique name for this gateway process. The ledger treats a report as a duplicate unless its number is greater than the
    /// last number under the same name. So this process must not share a name with an earlier process or another gateway.
    reporter: String,
    /// The sequence number of the last report.
    last: u64,
    /// A report that the ledger has not confirmed. It may have arrived, so it keeps its number.
    pending: Option<v1::ReportTrafficRequest>,
    /// An outage that has ended, for the next report.
    outage: Option<v1::OutageReport>,
}

impl Reporter {
    fn new(gateway: &str) -> Self {
        let start = format!("/{:016x}", rand::random::<u64>());
        let reporter = gateway.chars().take(NAME_BYTES_MAX - start.len()).chain(start.chars()).collect();
        Reporter { reporter, last: 0, pending: None, outage: None }
    }

    /// Sends all sums, unless the ledger does not answer.
    async fn send(&mut self, traffic: &Traffic, client: &Client, breaker: &LedgerBreaker) {
        // The ledger has not answered this gateway yet, so a report would only wait.
        if client.clock_ahead_ms().is_none() {
            return;
        }
        self.outage = self.outage.or_else(|| traffic.outages.take_ended(breaker));
        loop {
            let is_repeated = self.pending.is_some();
            let Some(report) = self.next(traffic) else { return };
            let is_full = report.named.len() >= TRAFFIC_REPORT_ROWS;
            let answer = client.report_traffic(report).await;
            let has_more = is_repeated || is_full;
            if !self.handle_answer(answer) || !has_more {
                return;
            }
        }
    }

    /// The report to send now. `None` if there is nothing to report.
    fn next(&mut self, traffic: &Traffic) -> Option<v1::ReportTrafficRequest> {
        if self.pending.is_none() {
            let report = traffic.take(TRAFFIC_REPORT_ROWS);
            let outage = self.outage.take();
            if report.named.is_empty() && outage.is_none() {
                return None;
            }
            self.last += 1;
            let gateway = self.reporter.clone();
            let sequence = self.last;
            self.pending = Some(v1::ReportTrafficRequest { gateway, sequence, outage, ..report });
        }
        self.pending.clone()
    }

    /// Handles the answer to the pending report. Returns false if the same report must be sent again.
    fn handle_answer(&mut self, answer: Result<(), CallError>) -> bool {
        match answer.map_err(CallError::without_access) {
            Ok(()) => {}
            Err(error @ (CallError::Rejected(_) | CallError::Invalid(_))) => {
                tracing::warn!(%error, "the ledger refused a traffic report; its requests are missing in /api/usage");
            }
            Err(error @ (CallError::Unavailable(_) | CallError::Unknown(_))) => {
                tracing::debug!(%error, "the ledger did not take a traffic report; the gateway sends it again");
                return false;
            }
        }
        self.pending = None;
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::ids::GatewayName;

    use super::super::tests::request;
    use super::*;
    use crate::{ErrorReason, Failure, Unknown};

    fn counted(requests: u64) -> Traffic {
        let traffic = Traffic::default();
        for _ in 0..requests {
            traffic.count_unpriced(&request("acme"));
        }
        traffic
    }

    fn requests(report: &v1::ReportTrafficRequest) -> u64 {
        report.named.iter().map(|row| row.requests).sum()
    }

    fn lost() -> CallError {
        CallError::Unknown(Box::new(Unknown { command: None, attempts: 1, why: "no answer".into() }))
    }

    #[test]
    fn an_unconfirmed_report_goes_again_unchanged() {
        let mut reports = Reporter::new("a");
        let traffic = counted(3);
        let first = reports.next(&traffic).unwrap();
        assert_eq!((first.sequence, requests(&first)), (1, 3));
        traffic.count_unpriced(&request("beta"));
        assert!(!reports.handle_answer(Err(lost())));
        assert_eq!(reports.next(&traffic).unwrap(), first);
        assert!(reports.handle_answer(Ok(())));
        let second = reports.next(&traffic).unwrap();
        assert_eq!((&second.gateway, second.sequence, requests(&second)), (&first.gateway, 2, 1));
        assert!(reports.handle_answer(Ok(())));
        assert_eq!(reports.next(&traffic), None);
    }

    /// Two gateways may have one name by mistake, and a restarted one may have another time.
    #[test]
    fn each_start_reports_under_its_own_name() {
        for name in ["a", &"a".repeat(NAME_BYTES_MAX)] {
            let reporters = [(); 2].map(|()| Reporter::new(name).reporter.parse::<GatewayName>().unwrap());
            assert!(reporters.iter().all(|reporter| reporter.as_str().starts_with('a')));
            assert_ne!(reporters[0], reporters[1]);
        }
    }

    #[test]
    fn a_refused_report_does_not_stop_later_ones() {
        let mut reports = Reporter::new("a");
        let traffic = counted(1);
        reports.next(&traffic).unwrap();
        let refused = CallError::Invalid(Failure::new(ErrorReason::Invalid, "no"));
        assert!(reports.handle_answer(Err(refused)));
        assert_eq!(reports.next(&traffic), None);
    }
}
