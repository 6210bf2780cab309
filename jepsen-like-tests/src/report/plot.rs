//! Plots of a run over time as SVG. All have the same time axis.

use std::fmt::Write as _;

use holdfast_interleavings::report::escape;

use crate::history::Outcome;
use crate::torment::{Family, Fault, Run};

const WIDTH: f64 = 960.0;
const LEFT: f64 = 66.0;
const RIGHT: f64 = 18.0;

/// Most points of a line.
const POINTS: u64 = 400;

/// The shortest time that a point stands for, µs.
const BUCKET_US_MIN: u64 = 200_000;

/// Height of a row of faults, and the width of a letter in it.
const ROW: f64 = 18.0;
const LETTER: f64 = 6.4;

/// The distances that marks on the time axis may have, s.
const SECONDS: [u64; 11] = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, 3_600];

/// The classes of outcomes in the style sheet, from the bottom of the plot to its top.
const OUTCOMES: [(Outcome, &str); 4] = [
    (Outcome::Ok, "ok"),
    (Outcome::Rejected, "rejected"),
    (Outcome::Unavailable, "unavailable"),
    (Outcome::Unknown, "unknown"),
];

/// The time axis of a run, and its operations in buckets of equal length.
pub(super) struct Plots<'a> {
    faults: &'a [Fault],
    end_us: u64,
    bucket_us: u64,
    /// Number of operations by outcome, in the order of [`OUTCOMES`].
    counts: Vec<[u64; 4]>,
    /// Latencies of acknowledged operations, µs, sorted.
    latencies: Vec<Vec<u64>>,
}

impl<'a> Plots<'a> {
    pub(super) fn new(run: &'a Run) -> Plots<'a> {
        let operations = &run.evidence.operations;
        let returned = || operations.iter().filter_map(|operation| Some((operation.returned_us?, operation)));
        let end_us = returned().map(|(at, _)| at).max().unwrap_or(0).max(1);
        let bucket_us = (end_us / POINTS).max(BUCKET_US_MIN);
        let buckets = (end_us / bucket_us + 1) as usize;
        let mut counts = vec![[0; 4]; buckets];
        let mut latencies = vec![Vec::new(); buckets];
        for (at, operation) in returned() {
            let bucket = (at / bucket_us) as usize;
            let index = OUTCOMES.iter().position(|(outcome, _)| *outcome == operation.outcome).unwrap_or(0);
            counts[bucket][index] += 1;
            if operation.outcome == Outcome::Ok {
                latencies[bucket].push(at.saturating_sub(operation.invoked_us));
            }
        }
        for bucket in latencies.iter_mut() {
            bucket.sort_unstable();
        }
        Plots { faults: &run.faults, end_us, bucket_us, counts, latencies }
    }

    fn x(&self, us: u64) -> f64 {
        LEFT + (WIDTH - LEFT - RIGHT) * us.min(self.end_us) as f64 / self.end_us as f64
    }

    /// The position of a bucket's point.
    fn bucket_x(&self, bucket: usize) -> f64 {
        self.x(bucket as u64 * self.bucket_us)
    }

    /// Operations a second by outcome, one above the other.
    pub(super) fn rates(&self) -> String {
        let height = 200.0;
        let a_second = 1e6 / self.bucket_us as f64;
        let totals = self.counts.iter().map(|counts| counts.iter().sum::<u64>() as f64 * a_second);
        let top = totals.fold(1.0, f64::max) * 1.05;
        let y = |value: f64| height * (1.0 - value / top);
        let mut svg = self.begin(height, "operations a second over time, by outcome");
        let step = step_of(top / 4.0);
        let mut value = 0.0;
        while value <= top {
            mark(&mut svg, y(value), &format!("{value:.0}"));
            value += step;
        }
        let mut low = vec![0.0; self.counts.len()];
        for (index, (_, class)) in OUTCOMES.iter().enumerate() {
            let high: Vec<f64> = low
                .iter()
                .zip(&self.counts)
                .map(|(low, counts)| low + counts[index] as f64 * a_second)
                .collect();
            let point =
                |(bucket, value): (usize, &f64)| format!("{:.1},{:.1}", self.bucket_x(bucket), y(*value));
            let mut points: Vec<String> = high.iter().enumerate().map(point).collect();
            points.extend(low.iter().enumerate().rev().map(point));
            let _ = write!(svg, "<polygon class=\"{class}\" points=\"{}\"/>", points.join(" "));
            low = high;
        }
        svg + "</svg>"
    }

    /// Latencies of acknowledged operations: the median and the 99th percentile. The axis is logarithmic.
    pub(super) fn latencies(&self) -> String {
        let height = 170.0;
        // The axis has 4.3 powers of ten: from 1 ms to 20 s.
        let y = |us: f64| height * (1.0 - ((us / 1000.0).max(1.0).log10() / 4.3).min(1.0));
        let mut svg = self.begin(height, "latency of acknowledged operations over time");
        for (us, word) in [(1e3, "1 ms"), (1e4, "10 ms"), (1e5, "100 ms"), (1e6, "1 s"), (1e7, "10 s")] {
            mark(&mut svg, y(us), word);
        }
        for (percent, class) in [(50, "p50"), (99, "p99")] {
            let mut path = String::new();
            let mut is_drawing = false;
            for (bucket, latencies) in self.latencies.iter().enumerate() {
                let rank = (latencies.len() * percent).div_ceil(100).max(1) - 1;
                // Without operations the line has a gap.
                if let Some(us) = latencies.get(rank) {
                    let order = if is_drawing { 'L' } else { 'M' };
                    let _ = write!(path, "{order}{:.1} {:.1}", self.bucket_x(bucket), y(*us as f64));
                }
                is_drawing = !latencies.is_empty();
            }
            let _ = write!(svg, "<path class=\"line {class}\" d=\"{path}\"/>");
        }
        svg + "</svg>"
    }

    /// The faults in one row for each family, with their names where there is room.
    pub(super) fn faults(&self) -> String {
        let height = ROW * Family::ALL.len() as f64;
        let mut svg =
            format!("<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"faults over time\">");
        for (row, family) in Family::ALL.into_iter().enumerate() {
            let top = ROW * row as f64;
            mark(&mut svg, top + ROW - 1.0, "");

            // The name of the row.
            let class = family.word();
            let text_y = top + 13.0;
            let _ =
                write!(svg, "<text x=\"{}\" y=\"{text_y}\" text-anchor=\"end\">{class}</text>", LEFT - 6.0);

            // A bar for each fault.
            let mut faults: Vec<&Fault> =
                self.faults.iter().filter(|fault| fault.kind.family() == family).collect();
            faults.sort_by_key(|fault| fault.from_us);
            for (at, fault) in faults.iter().enumerate() {
                let (from, to) = self.span(fault);
                let word = fault.kind.word();
                let title = title_of(fault);
                let _ = write!(
                    svg,
                    "<rect class=\"{class}\" x=\"{from:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"{:.1}\" rx=\"2\">\
                     <title>{title}</title></rect>",
                    top + 2.0,
                    to - from,
                    ROW - 5.0,
                );

                // The fault's name goes on the bar if it fits, or else into the gap before the next bar if it fits there.
                let length = word.len() as f64 * LETTER + 6.0;
                let next = faults.get(at + 1).map_or(WIDTH, |next| self.x(next.from_us));
                if to - from > length {
                    let _ = write!(
                        svg,
                        "<text class=\"on\" x=\"{:.1}\" y=\"{text_y}\">{word}</text>",
                        from + 3.0
                    );
                } else if next - to > length {
                    let _ = write!(svg, "<text x=\"{:.1}\" y=\"{text_y}\">{word}</text>", to + 3.0);
                }
            }
        }
        svg + "</svg>"
    }

    fn span(&self, fault: &Fault) -> (f64, f64) {
        let from = self.x(fault.from_us);
        (from, self.x(fault.to_us).max(from + 2.0))
    }

    /// The beginning of a plot: the faults as bands, and the time axis below.
    fn begin(&self, height: f64, label: &str) -> String {
        let whole = height + 20.0;
        let mut svg = format!("<svg viewBox=\"0 0 {WIDTH} {whole}\" role=\"img\" aria-label=\"{label}\">");
        for fault in self.faults {
            let (from, to) = self.span(fault);
            let _ = write!(
                svg,
                "<rect class=\"band {}\" x=\"{from:.1}\" y=\"0\" width=\"{:.1}\" height=\"{height}\"><title>{}</title></rect>",
                fault.kind.family().word(),
                to - from,
                title_of(fault),
            );
        }
        let seconds = self.end_us / 1_000_000;
        let step = SECONDS.into_iter().find(|step| seconds / step <= 10).unwrap_or(7_200);
        for second in (0..=seconds).step_by(step as usize) {
            let x = self.x(second * 1_000_000);
            let word = if step < 60 { format!("{second} s") } else { format!("{} min", second / 60) };
            let _ = write!(
                svg,
                "<line class=\"grid\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"0\" y2=\"{height}\"/>\
                 <text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{word}</text>",
                height + 14.0,
            );
        }
        svg
    }
}

/// A horizontal line with a word on its left.
fn mark(svg: &mut String, y: f64, word: &str) {
    let _ = write!(
        svg,
        "<line class=\"grid\" x1=\"{LEFT}\" x2=\"{}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>\
         <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{word}</text>",
        WIDTH - RIGHT,
        LEFT - 6.0,
        (y + 4.0).max(10.0),
    );
}

fn title_of(fault: &Fault) -> String {
    escape(&format!("{} ({})", fault.kind.word(), fault.whom))
}

/// The smallest of 1, 2, 5, 10, 20, … that is at least `least`.
fn step_of(least: f64) -> f64 {
    let mut power = 1.0;
    loop {
        for factor in [1.0, 2.0, 5.0] {
            if power * factor >= least {
                return power * factor;
            }
        }
        power *= 10.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_round() {
        assert_eq!([0.3, 1.0, 3.0, 11.0, 1_050.0].map(step_of), [1.0, 1.0, 5.0, 20.0, 2_000.0]);
    }
}
