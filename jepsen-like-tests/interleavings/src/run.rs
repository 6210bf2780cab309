//! Runs many worlds on a few threads. The result depends only on the seed and the number of worlds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;

use super::choices::Choices;
use super::found::{Found, Kind};
use super::parked::listen;
use super::plans::{FAMILIES, Variant};
use super::world::{Counts, Families, WorldReport, play_with};

/// Most failing worlds whose findings are kept.
const FAILING_KEPT_MAX: usize = 20;

/// Most failed assertions of the ledger before the run ends, since each uses up a thread.
const ASSERTIONS_MAX: u64 = 200;

/// Most time for which 99 % of unknown usage may stay unknown, ms.
pub const USAGE_UNKNOWN_P99_MS_MAX: u64 = 10 * 60_000;

/// Interval of progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Number of worlds.
    pub count: u64,
    /// Number of threads.
    pub threads: usize,
    /// End the run at the first failing world.
    pub until_found: bool,
}

/// A world that failed.
#[derive(Clone, Debug)]
pub struct Failing {
    /// Its number.
    pub number: u64,
    /// Its violations.
    pub found: Vec<Found>,
}

/// The result of a run.
pub struct Report {
    /// Number of simulated worlds.
    pub played: u64,
    /// Duration, s.
    pub seconds: f64,
    /// Counts over all worlds.
    pub counts: Counts,
    /// Number of worlds by kind of violation.
    pub by_kind: BTreeMap<Kind, u64>,
    /// The first failing worlds.
    pub failing: Vec<Failing>,
    /// How long outcomes were unknown to gateways, in ms of simulated time.
    pub unknown_ms: Histogram<u64>,
    /// How long usage was unknown to the ledger, in ms of simulated time without the long jumps, in which nothing runs.
    pub usage_unknown_ms: Histogram<u64>,
    /// Commands per world, for the plot.
    pub commands: Histogram<u64>,
    /// Largest distance of a tenant from its weighted share, in thousandths of the bound in client/FAIRNESS.md.
    pub fairness_max: u64,
    /// A hash of all events. It is the same for the same seed and count.
    pub trace: u64,
}

impl Report {
    /// Number of violations: one for each world and kind.
    pub fn violations(&self) -> u64 {
        self.by_kind.values().sum()
    }

    /// The time within which 99 % of unknown usage ended, ms.
    pub fn usage_unknown_p99_ms(&self) -> u64 {
        self.usage_unknown_ms.value_at_quantile(0.99)
    }

    /// Whether no world has a violation, and unknown usage ended in time.
    pub fn passes(&self) -> bool {
        self.violations() == 0 && self.usage_unknown_p99_ms() <= USAGE_UNKNOWN_P99_MS_MAX
    }
}

/// The counts of one thread.
struct WorkerTotals {
    counts: Counts,
    failing: Vec<Failing>,
    by_kind: BTreeMap<Kind, u64>,
    unknown_ms: Histogram<u64>,
    usage_unknown_ms: Histogram<u64>,
    commands: Histogram<u64>,
    fairness_max: u64,
    trace: u64,
}

/// A message from a thread.
enum WorkerMessage {
    Finished,
    Panicked { number: u64, panic_message: String },
}

/// Simulates all worlds. Calls `progress` from time to time with the number of finished worlds.
pub fn run(options: &Options, progress: impl Fn(u64)) -> Report {
    run_with(Variant::families, options, progress)
}

/// The same with other plans for each variant.
pub fn run_with(families: Families, options: &Options, progress: impl Fn(u64)) -> Report {
    // Parse the plans here, so that an invalid one stops the program and does not just block a worker thread.
    LazyLock::force(&FAMILIES);
    let began = Instant::now();
    let (sender, receiver) = channel();
    let mut all_totals = Vec::new();
    let next = Arc::new(AtomicU64::new(0));
    let done = Arc::new(AtomicU64::new(0));
    let mut running = 0;
    for _ in 0..options.threads.max(1) {
        all_totals.push(spawn(families, options, &next, &done, &sender));
        running += 1;
    }

    // Wait until all workers have finished.
    let mut assertions = 0;
    while running > 0 {
        match receiver.recv_timeout(PROGRESS_INTERVAL) {
            Ok(WorkerMessage::Finished) => running -= 1,
            // The worker has stopped for good. Record its world as failed, and start another worker in its place.
            Ok(WorkerMessage::Panicked { number, panic_message }) => {
                assertions += 1;
                done.fetch_add(1, Ordering::Relaxed);
                let totals = all_totals.last().map(Arc::clone);
                if let Some(totals) = totals {
                    add_failing(&mut totals.lock(), number, vec![Found::new(Kind::Assertion, panic_message)]);
                }
                if assertions >= ASSERTIONS_MAX || options.until_found {
                    next.store(options.count, Ordering::Relaxed);
                }
                all_totals.push(spawn(families, options, &next, &done, &sender));
            }
            Err(_) => {}
        }
        progress(done.load(Ordering::Relaxed));
    }
    merge_totals(all_totals, done.load(Ordering::Relaxed), began)
}

/// Adds up the totals of all workers. `played` is the number of finished worlds.
fn merge_totals(all_totals: Vec<Arc<Mutex<WorkerTotals>>>, played: u64, began: Instant) -> Report {
    let mut report = Report {
        played,
        seconds: began.elapsed().as_secs_f64(),
        counts: Counts::default(),
        by_kind: BTreeMap::new(),
        failing: Vec::new(),
        unknown_ms: histogram(),
        usage_unknown_ms: histogram(),
        commands: histogram(),
        fairness_max: 0,
        trace: 0,
    };
    for totals in all_totals {
        add_part(&mut report, &totals.lock());
    }
    report.failing.sort_by_key(|failing| failing.number);
    report.failing.truncate(FAILING_KEPT_MAX);
    report
}

/// Starts a worker thread, and returns the totals that it updates. The worker takes the numbers of its worlds from `next`, and
/// counts finished worlds in `done`. Setting `next` to `options.count` stops all workers.
fn spawn(
    families: Families,
    options: &Options,
    next: &Arc<AtomicU64>,
    done: &Arc<AtomicU64>,
    sender: &Sender<WorkerMessage>,
) -> Arc<Mutex<WorkerTotals>> {
    let totals = Arc::new(Mutex::new(WorkerTotals {
        counts: Counts::default(),
        failing: Vec::new(),
        by_kind: BTreeMap::new(),
        unknown_ms: histogram(),
        usage_unknown_ms: histogram(),
        commands: histogram(),
        fairness_max: 0,
        trace: 0,
    }));
    let options = options.clone();
    let next = Arc::clone(next);
    let done = Arc::clone(done);
    let sender = sender.clone();
    let worker_totals = Arc::clone(&totals);
    std::thread::spawn(move || {
        let current = Arc::new(AtomicU64::new(0));
        report_panics(sender.clone(), Arc::clone(&current));
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= options.count {
                break;
            }
            current.store(number, Ordering::Relaxed);
            let mut choices = Choices::seeded(options.seed, number);
            let report = play_with(families, &mut choices, None);
            if options.until_found && !report.found.is_empty() {
                next.store(options.count, Ordering::Relaxed);
            }
            add_world(&mut worker_totals.lock(), number, report, &choices.into_tape());
            done.fetch_add(1, Ordering::Relaxed);
        }
        let _ = sender.send(WorkerMessage::Finished);
    });
    totals
}

/// Makes a panic on this thread send a message with the number of the `current` world.
fn report_panics(sender: Sender<WorkerMessage>, current: Arc<AtomicU64>) {
    listen(move |panic_message| {
        let _ =
            sender.send(WorkerMessage::Panicked { number: current.load(Ordering::Relaxed), panic_message });
    });
}

/// Largest value of a histogram: a day, ms.
const HISTOGRAM_MAX: u64 = 86_400_000;

/// A histogram of simulated time up to a day, with three digits.
fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(HISTOGRAM_MAX, 3)
        .unwrap_or_else(|error| panic!("three digits are allowed: {error}"))
}

fn add_world(part: &mut WorkerTotals, number: u64, report: WorldReport, tape: &[u32]) {
    part.counts.add(&report.counts);
    for unknown_ms in &report.unknown_ms {
        part.unknown_ms.saturating_record(*unknown_ms);
    }
    for unknown_ms in &report.usage_unknown_ms {
        part.usage_unknown_ms.saturating_record(*unknown_ms);
    }
    part.commands.saturating_record(report.counts.commands);
    part.fairness_max = part.fairness_max.max(report.fairness_max);
    // Hash the world's random choices (the factor is the FNV prime). The hashes are added, so the trace does not depend
    // on the order of the worlds.
    let hash = tape.iter().fold(number, |hash, choice| {
        (hash ^ u64::from(*choice)).wrapping_mul(0x0100_0000_01b3).rotate_left(17)
    });
    part.trace = part.trace.wrapping_add(hash);
    if !report.found.is_empty() {
        add_failing(part, number, report.found);
    }
}

fn add_failing(part: &mut WorkerTotals, number: u64, found: Vec<Found>) {
    let mut kinds: Vec<_> = found.iter().map(|found| found.kind).collect();
    kinds.sort_unstable();
    kinds.dedup();
    for kind in kinds {
        *part.by_kind.entry(kind).or_default() += 1;
    }
    part.failing.push(Failing { number, found });
    part.failing.sort_by_key(|failing| failing.number);
    part.failing.truncate(FAILING_KEPT_MAX);
}

fn add_part(report: &mut Report, part: &WorkerTotals) {
    report.counts.add(&part.counts);
    for (kind, count) in &part.by_kind {
        *report.by_kind.entry(*kind).or_default() += count;
    }
    report.failing.extend(part.failing.iter().cloned());
    // Cannot fail, since both histograms have the same bounds.
    let _ = report.unknown_ms.add(&part.unknown_ms);
    let _ = report.usage_unknown_ms.add(&part.usage_unknown_ms);
    let _ = report.commands.add(&part.commands);
    report.fairness_max = report.fairness_max.max(part.fairness_max);
    report.trace = report.trace.wrapping_add(part.trace);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short(threads: usize) -> Report {
        run(&Options { seed: 5, count: 300, threads, until_found: false }, |_| {})
    }

    #[test]
    fn nothing_is_found_and_the_threads_do_not_matter() {
        let (one, three) = (short(1), short(3));
        if let Some(failing) = one.failing.first() {
            let found: Vec<_> = failing.found.iter().map(ToString::to_string).collect();
            panic!("world {} of seed 5: {found:#?}", failing.number);
        }
        assert_eq!((one.played, one.trace, one.counts), (three.played, three.trace, three.counts));
        assert!(one.counts.settled > 200 && one.counts.refused > 100, "{:?}", one.counts);
        assert!(one.counts.leaders > 100 && one.counts.restores > 100 && one.counts.lost > 300);
    }
}
