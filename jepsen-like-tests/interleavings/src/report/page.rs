//! The HTML page of a run of interleavings.

use std::fmt::Write as _;

use hdrhistogram::Histogram;

use super::bars::bars;
use super::{STYLE, escape};
use crate::run::USAGE_UNKNOWN_P99_MS_MAX;
use crate::{Kind, Report};

/// The page: figures, plots and the shortest failing script.
pub fn html(report: &Report, seed: u64, command: &str, script: &[String]) -> String {
    let verdict = if report.passes() { "pass" } else { "violation" };
    let rows = render_figures(report, seed, command);
    let plots = render_plots(report);
    let findings = render_findings(report, script);
    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>interleavings: {verdict}</title>\
         <style>{STYLE}</style>\
         <h1>interleavings: <span class=\"{verdict}\">{verdict}</span></h1><table>{rows}</table>\
         {plots}<h2>Findings</h2>{findings}</html>\n"
    )
}

/// The rows of the table at the top of the page.
fn render_figures(report: &Report, seed: u64, command: &str) -> String {
    let mut rows = String::new();
    let mut row = |name: &str, value: String| {
        let _ = write!(rows, "<tr><th>{name}</th><td>{}</td></tr>", escape(&value));
    };
    row("worlds", report.played.to_string());
    row("seed", seed.to_string());
    row("seconds", format!("{:.1}", report.seconds));
    row("trace", format!("{:016x}", report.trace));
    for kind in Kind::ALL {
        row(kind.as_str(), report.by_kind.get(&kind).copied().unwrap_or(0).to_string());
    }
    row("largest fairness error", format!("{:.1} % of its bound", report.fairness_max as f64 / 10.0));
    row(
        "p99 of unknown usage",
        format!("{} ms, and at most {USAGE_UNKNOWN_P99_MS_MAX} ms pass", report.usage_unknown_p99_ms()),
    );
    row("reproduce", command.to_owned());
    rows
}

fn render_plots(report: &Report) -> String {
    let counts = &report.counts;
    let happened = [
        ("requests", counts.requests),
        ("settled", counts.settled),
        ("refused", counts.refused),
        ("fast", counts.refused_fast),
        ("lost", counts.lost),
        ("repeated", counts.repeated),
        ("late", counts.late),
        ("leaders", counts.leaders),
        ("cuts", counts.cuts),
        ("deaths", counts.gateways_lost),
        ("clocks", counts.clock_steps),
        ("restores", counts.restores),
        ("publishes", counts.publishes),
        ("receipts", counts.receipts),
        ("shards", counts.shards),
        ("offline", counts.offline),
    ];
    let protections = &counts.protections;
    let protected = [
        ("cheats", counts.cheats),
        ("meddled", protections.meddled),
        ("reports", protections.reports),
        ("repeats", protections.reports_repeated),
        ("breaches", protections.breaches),
        ("unfrozen", protections.unfrozen),
        ("disputed", protections.disputed),
        ("confirmed", protections.confirmed),
        ("voided", protections.voided),
        ("ceilings", protections.at_ceiling),
        ("slots back", protections.slots_returned),
        ("as held", protections.settled_as_held),
    ];
    let owned = |counts: &[(&str, u64)]| -> Vec<_> {
        counts.iter().map(|(word, count)| ((*word).to_owned(), *count)).collect()
    };
    [
        bars(&owned(&happened), "events in all worlds (heights are square roots)"),
        bars(&owned(&protected), "cheats, and what the ledger did to protect neighbours"),
        bars(&parts(&report.commands), "worlds by number of committed commands"),
        bars(&parts(&report.unknown_ms), "unknown outcomes by duration, ms of simulated time"),
        bars(&parts(&report.usage_unknown_ms), "unknown usage by duration, ms of simulated time"),
    ]
    .concat()
}

fn render_findings(report: &Report, script: &[String]) -> String {
    let mut findings = String::new();
    for failing in &report.failing {
        for found in &failing.found {
            let _ = write!(findings, "<li>world {}: {}</li>", failing.number, escape(&found.to_string()));
        }
    }
    if script.is_empty() {
        "<p>Nothing was found.</p>".to_owned()
    } else {
        format!(
            "<ul>{findings}</ul><h2>The shortest failing script</h2><pre>{}</pre>",
            escape(&script.join("\n"))
        )
    }
}

/// A histogram in ranges whose bounds double.
fn parts(histogram: &Histogram<u64>) -> Vec<(String, u64)> {
    let mut parts = Vec::new();
    let mut from = 0;
    let mut to = 1;
    while from <= histogram.max() && !histogram.is_empty() {
        parts.push((format!("< {to}"), histogram.count_between(from, to - 1)));
        from = to;
        to *= 2;
    }
    parts
}
