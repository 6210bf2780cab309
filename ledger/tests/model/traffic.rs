//! Traffic reports in the model: a list of all reports that count. Each of their refusals must be a row.

use holdfast_ledger::ids::GatewayName;
use holdfast_ledger::traffic::{RefusedKey, ReportTraffic};
use holdfast_ledger::usage::{Booking, BookingKind};

use crate::naive::Model;
use crate::usage_record::UsageRecord;
use crate::verdict::Verdict;

impl Model {
    pub fn report_traffic(&mut self, report: &ReportTraffic) -> Verdict {
        let last = self.traffic.iter().filter(|(_, known)| known.gateway == report.gateway);
        if last.map(|(_, known)| known.sequence).max().is_none_or(|last| last < report.sequence) {
            self.traffic.push((self.clock_ms, report.clone()));
        }
        Verdict::Done
    }
}

/// Compares the refusals, with their times.
pub fn compare_traffic(record: &UsageRecord, model: &Model) -> Result<(), String> {
    let mut wanted = Vec::new();
    for (at_ms, report) in &model.traffic {
        wanted.extend(report.refused.iter().map(|(key, requests)| (*at_ms, key.clone(), *requests)));
    }
    let refusals = |(at_ms, booking): &(u64, Booking)| match booking.kind.clone() {
        BookingKind::Refusals { limit, reason, requests } => Some((
            *at_ms,
            RefusedKey { tenant: booking.who.tenant.clone(), limit, reason: reason? },
            requests,
        )),
        _ => None,
    };
    let found: Vec<_> = record.bookings.iter().filter_map(refusals).collect();
    if found == wanted {
        return Ok(());
    }
    Err(format!("the record has the refusals {found:#?}\nand the model {wanted:#?}"))
}

/// The name of one of the gateways that report.
pub fn gateway(number: u8) -> GatewayName {
    format!("g{number}").parse().unwrap()
}
