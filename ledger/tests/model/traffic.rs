//! Traffic reports in the model: a list of all reports that count, from which each hour is summed up again.

use std::collections::BTreeMap;

use holdfast_ledger::Book;
use holdfast_ledger::ids::GatewayName;
use holdfast_ledger::limits::TRAFFIC_KEPT_MS;
use holdfast_ledger::traffic::{AnsweredKey, RefusedKey, ReportTraffic};

use crate::naive::Model;
use crate::verdict::Verdict;

const HOUR_MS: u64 = 3_600_000;

/// Requests and tokens of answered requests by start of the hour, and the number of refused ones.
type Sums = (BTreeMap<(u64, AnsweredKey), (u64, u64)>, BTreeMap<(u64, RefusedKey), u64>);

impl Model {
    pub fn report_traffic(&mut self, report: &ReportTraffic) -> Verdict {
        let last = self.kept_reports().filter(|(_, known)| known.gateway == report.gateway);
        if last.map(|(_, known)| known.sequence).max().is_none_or(|last| last < report.sequence) {
            self.traffic.push((self.clock_ms, report.clone()));
        }
        Verdict::Done
    }

    /// The reports of hours that are kept, with their times.
    fn kept_reports(&self) -> impl Iterator<Item = &(u64, ReportTraffic)> {
        let clock_ms = self.clock_ms;
        self.traffic.iter().filter(move |(at_ms, _)| at_ms / HOUR_MS * HOUR_MS + TRAFFIC_KEPT_MS > clock_ms)
    }
}

/// Compares the sums of every hour.
pub fn compare_traffic(book: &Book, model: &Model) -> Result<(), String> {
    let mut wanted = Sums::default();
    for (at_ms, report) in model.kept_reports() {
        let start_ms = at_ms / HOUR_MS * HOUR_MS;
        for (key, sums) in &report.answered {
            let row = wanted.0.entry((start_ms, key.clone())).or_default();
            *row = (row.0 + sums.requests, row.1 + sums.tokens);
        }
        for (key, requests) in &report.refused {
            *wanted.1.entry((start_ms, key.clone())).or_default() += requests;
        }
    }
    let mut found = Sums::default();
    for hour in book.traffic() {
        let answered = hour.answered.iter();
        found
            .0
            .extend(answered.map(|(key, sums)| ((hour.start_ms, key.clone()), (sums.requests, sums.tokens))));
        found.1.extend(hour.refused.iter().map(|(key, requests)| ((hour.start_ms, key.clone()), *requests)));
    }
    if found == wanted {
        return Ok(());
    }
    Err(format!("the book has the traffic {found:#?}\nand the model {wanted:#?}"))
}

/// The name of one of the gateways that report.
pub fn gateway(number: u8) -> GatewayName {
    format!("g{number}").parse().unwrap()
}
