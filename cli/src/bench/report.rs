//! The result of a measurement, as a JSON document and as text.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::tally::Tally;
use crate::output::{Rows, group_digits};

/// Everything that was measured.
#[derive(Debug)]
pub struct Report {
    /// Name of the mix.
    pub mix: &'static str,
    /// The size of a request, if the callers send chats.
    pub body_bytes: Option<usize>,
    /// Number of accounts.
    pub accounts: u32,
    /// Callers at the same time.
    pub clients: u32,
    /// Number of additional callers whose requests were always refused.
    pub storm: u32,
    /// Clients of the library, each with its own stream.
    pub gateways: u32,
    /// Gateways that renewed their emergency shards each minute.
    pub shards: u32,
    /// The maximum number of commands in one message of a stream; `None`: the callers speak HTTP.
    pub batch: Option<usize>,
    /// Measured time, in seconds.
    pub seconds: f64,
    /// Counts and latencies.
    pub tally: Tally,
    /// The median latency of the upstream without the gateway, if it was measured.
    pub direct_p50_ms: Option<f64>,
    /// CPU microseconds per operation, by process.
    pub cpu_us_per_op: BTreeMap<String, f64>,
}

impl Report {
    fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.seconds
    }

    /// A quantile of the latency that gateway and ledger add to the upstream's.
    fn added_ms(&self, quantile: f64) -> Option<f64> {
        self.direct_p50_ms.map(|direct_ms| round_for_report(self.tally.latency_ms(quantile) - direct_ms))
    }

    /// CPU milliseconds for a million bytes of requests and answers, by process. Empty unless the callers send chats.
    fn cpu_ms_per_mb(&self) -> BTreeMap<&str, f64> {
        if self.tally.bytes == 0 {
            return BTreeMap::new();
        }
        let bytes_per_op = self.tally.bytes as f64 / self.tally.operations.max(1) as f64;
        let processes = self.cpu_us_per_op.iter();
        processes.map(|(name, us)| (name.as_str(), round_for_report(us * 1_000.0 / bytes_per_op))).collect()
    }

    /// The mean size of the answer to a chat.
    fn answer_bytes(&self) -> Option<u64> {
        self.tally.bytes.checked_div(self.tally.operations)?.checked_sub(self.body_bytes? as u64)
    }

    /// The JSON document.
    pub fn document(&self) -> Value {
        json!({
            "mix": self.mix,
            "accounts": self.accounts,
            "clients": self.clients,
            "storm": self.storm,
            "refused_per_s": self.per_second(self.tally.refused).round(),
            "gateways": self.gateways,
            "gateways_with_shards": self.shards,
            "batch": self.batch,
            "seconds": round_for_report(self.seconds),
            "ops_per_s": self.per_second(self.tally.operations).round(),
            "pairs_per_s": self.per_second(self.tally.rounds).round(),
            "p50_ms": self.tally.latency_ms(0.5),
            "p99_ms": self.tally.latency_ms(0.99),
            "p999_ms": self.tally.latency_ms(0.999),
            "max_ms": self.tally.latency_ms(1.0),
            "added_p50_ms": self.added_ms(0.5),
            "added_p99_ms": self.added_ms(0.99),
            "request_bytes": self.body_bytes,
            "answer_bytes": self.answer_bytes(),
            "cpu_ms_per_mb": self.cpu_ms_per_mb(),
            "settled": self.tally.settled,
            "settled_unknown": self.tally.settled_unknown,
            "errors": self.tally.errors,
            "cpu_us_per_op": self.cpu_us_per_op.iter().map(|(name, us)| (name.clone(), json!(round_for_report(*us))))
                .collect::<serde_json::Map<_, _>>(),
        })
    }

    /// The text for people.
    pub fn text(&self) -> String {
        let batched =
            self.batch.map_or(String::new(), |most| format!(", at most {most} commands per message"));
        let mut text = format!(
            "{} on {} account(s): {} callers, {} gateway(s){batched}, {:.1} s\n\n",
            self.mix,
            group_digits(self.accounts.into()),
            group_digits(self.clients.into()),
            self.gateways,
            self.seconds
        );
        let mut rows = Rows::new(["measure", "value"]);
        rows.add_fact("operations/s", group_digits(self.per_second(self.tally.operations) as u64));
        rows.add_fact("pairs/s", group_digits(self.per_second(self.tally.rounds) as u64));
        if self.storm > 0 {
            let refused = group_digits(self.per_second(self.tally.refused) as u64);
            rows.add_fact(&format!("refused/s, {} storm callers", group_digits(self.storm.into())), refused);
        }
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)] {
            rows.add_fact(&format!("latency {name}"), format!("{:.2} ms", self.tally.latency_ms(quantile)));
        }
        if let (Some(p50), Some(p99)) = (self.added_ms(0.5), self.added_ms(0.99)) {
            rows.add_fact("added by the gateway", format!("p50 {p50:.2} ms, p99 {p99:.2} ms"));
        }
        for (kind, count) in &self.tally.errors {
            rows.add_fact(&format!("errors: {kind}"), group_digits(*count));
        }
        if let (Some(request), Some(answer)) = (self.body_bytes, self.answer_bytes()) {
            let sizes = format!("{} and {} bytes", group_digits(request as u64), group_digits(answer));
            rows.add_fact("request and answer", sizes);
        }
        let per_mb = self.cpu_ms_per_mb();
        for (name, us) in &self.cpu_us_per_op {
            let cpu = match per_mb.get(name.as_str()) {
                Some(ms) => format!("{:.3} ms per request, {ms:.2} ms per megabyte", us / 1_000.0),
                // Microseconds per operation are the same number as seconds per million operations.
                None => format!("{us:.2} s per million operations"),
            };
            rows.add_fact(&format!("CPU of {name}"), cpu);
        }
        text.push_str(&rows.text());
        text
    }
}

fn round_for_report(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}
