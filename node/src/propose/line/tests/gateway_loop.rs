//! The shares of two full upstreams, if many workers ask for both as a gateway does (`gateway/src/proxy/wait.rs`).

use std::collections::BTreeSet;

use super::*;

const UPSTREAMS: [&str; 2] = ["east", "west"];
const WARM_UP_MS: u64 = 5_000;
const COUNTED_MS: u64 = 35_000;
/// The requests that one upstream can serve while they are counted.
const CAPACITY: u64 = COUNTED_MS / 100;

/// Sends one request of 100 tokens after the other.
struct Worker {
    caller: Caller,
    /// When the next ask is due, for each upstream that was asked for. Empty until a quota stops an ask.
    due_ms: Vec<u64>,
    /// The upstream of the attempt that follows an admission.
    admitted_for: Option<usize>,
}

impl Worker {
    fn new(tenant: &'static str) -> Worker {
        Worker { caller: caller(tenant, 100, 600_000), due_ms: Vec::new(), admitted_for: None }
    }

    /// An upstream that was not asked for comes first.
    fn choose_upstream(&self) -> usize {
        (0..UPSTREAMS.len()).min_by_key(|at| self.due_ms.get(*at)).unwrap()
    }

    /// Sends one ask. Returns the time of the next reserve.
    fn ask(&mut self, leader: &mut Leader) -> u64 {
        let upstream = self.choose_upstream();
        let answer = leader.ask_for(&mut self.caller, UPSTREAMS[upstream]);
        if matches!(answer, Answer::Reservation(_)) {
            self.admitted_for = Some(upstream);
            return leader.now_ms + 2;
        }
        let line = expect_line(answer);
        let due_ms = leader.now_ms + line.waiting.unwrap().pause_ms;
        if self.due_ms.is_empty() && !line.is_by_quota {
            return due_ms;
        }
        match self.due_ms.get_mut(upstream) {
            Some(known) => *known = due_ms,
            None => self.due_ms.push(due_ms),
        }
        self.due_ms.get(self.choose_upstream()).map_or(leader.now_ms, |due_ms| leader.now_ms.max(*due_ms))
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    of_job: u64,
    of_all: u64,
}

/// A job of weight 1 competes with 40 workers of weight 9. Returns the attempts at each upstream.
fn serve(limits: &str, job_workers: usize) -> [Attempts; 2] {
    let mut leader = Leader::new(limits);
    let tenants = [vec!["job"; job_workers], vec!["prod"; 40]].concat();
    let mut workers: Vec<_> = tenants.into_iter().map(Worker::new).collect();
    let mut due = BTreeSet::from_iter((0..workers.len()).map(|at| (START_MS, at)));
    let mut served = [Attempts::default(); 2];
    while let Some((now_ms, at)) = due.pop_first()
        && now_ms < START_MS + WARM_UP_MS + COUNTED_MS
    {
        leader.now_ms = now_ms;
        let worker = &mut workers[at];
        if let Some(upstream) = worker.admitted_for {
            // No attempt is refused after its turn.
            expect_id(leader.attempt(&worker.caller, UPSTREAMS[upstream]));
            if now_ms >= START_MS + WARM_UP_MS {
                served[upstream].of_job += u64::from(worker.caller.tenant == "job");
                served[upstream].of_all += 1;
            }
            *worker = Worker::new(worker.caller.tenant);
        }
        due.insert((worker.ask(&mut leader), at));
    }

    assert!(
        served.iter().all(|attempts| attempts.of_all * 10 >= CAPACITY * 8),
        "a quota lies idle: {served:?}"
    );
    assert!(leader.lines.figures(leader.now_ms + 3_000).values().all(|line| line.places == 0));
    assert!(leader.lines.places.lock().is_empty());
    served
}

fn assert_job_gets_a_tenth_of_each(limits: &str) {
    for job_workers in [8, 160] {
        let served = serve(limits, job_workers);
        for Attempts { of_job, of_all } in served {
            assert!((80..=120).contains(&(of_job * 1_000 / of_all)), "{job_workers} workers: {served:?}");
        }
    }
}

/// The quotas, and a line for the job's own tokens.
fn add_own_limit(bucket: &str) -> String {
    format!(
        "{QUOTAS}, own: {{ scope: tenant, match: {{ tenant: job }}, unit: tokens, bucket: {{ {bucket} }}, wait_max: 10m }}"
    )
}

#[test]
#[ignore = "slow"]
fn a_job_gets_its_share_of_both_upstreams_however_many_workers_it_has() {
    assert_job_gets_a_tenth_of_each(QUOTAS);
}

#[test]
#[ignore = "slow"]
fn a_tenants_line_in_front_does_not_change_the_shares() {
    assert_job_gets_a_tenth_of_each(&add_own_limit("amount: 600, per: 1s"));
}

#[test]
#[ignore = "slow"]
fn a_job_that_its_own_limit_slows_down_keeps_no_quota_idle() {
    let served = serve(&add_own_limit("amount: 100, per: 1s, burst: 500"), 160);
    let of_job: u64 = served.iter().map(|attempts| attempts.of_job).sum();
    assert!(of_job.abs_diff(COUNTED_MS / 1_000) <= 6, "{served:?}");
}
