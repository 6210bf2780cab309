//! Random values of traffic reports.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::record::Record;
use holdfast_ledger::traffic::{
    AnsweredKey, AnsweredSums, RefusedKey, ReportTraffic, TrafficHour, TrafficReporter,
};

use super::{REASONS, Random};

impl Random {
    fn answered(&mut self) -> (AnsweredKey, AnsweredSums) {
        let key = AnsweredKey { tenant: self.maybe(Random::name), model: self.maybe(Random::name) };
        let sums = AnsweredSums {
            requests: self.number(),
            tokens: self.number(),
            output_tokens: self.number(),
            micros: self.number(),
        };
        (key, sums)
    }

    fn refused(&mut self) -> (RefusedKey, u64) {
        let (tenant, limit) = (self.maybe(Random::name), self.maybe(Random::name));
        (RefusedKey { tenant, limit, reason: self.one_of(&REASONS) }, self.number())
    }

    pub fn traffic_command(&mut self) -> Command {
        Command::ReportTraffic(ReportTraffic {
            gateway: self.name(),
            sequence: self.number(),
            answered: self.list(4, Random::answered),
            refused: self.list(4, Random::refused),
            named: Vec::new(),
        })
    }

    pub fn traffic_record(&mut self) -> Record {
        if self.flip() {
            Record::TrafficHour(Arc::new(TrafficHour {
                start_ms: self.number(),
                answered: self.list(4, Random::answered).into_iter().collect(),
                refused: self.list(4, Random::refused).into_iter().collect(),
            }))
        } else {
            Record::TrafficReporter(TrafficReporter {
                gateway: self.name(),
                sequence: self.number(),
                at_ms: self.number(),
            })
        }
    }
}
