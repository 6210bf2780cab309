//! Plans the made-up past of a demo cluster: the times of all requests on working days and weekends, and a few
//! incidents.

use std::ops::Range;

use holdfast_ledger::plan::TokenClasses;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::cast::{CALLERS, Caller, GRACE, NIGHTLY, NOOR, OPUS, REVIEW, SCRAPER};
use crate::dev::line::{JOB_ANSWER_MS, JOB_MODEL};
use crate::dev::sample::Sample;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
pub const DAY_MS: u64 = 24 * HOUR_MS;

/// One request.
#[derive(Debug)]
pub struct Call {
    pub caller: &'static Caller,
    pub model: &'static str,
    pub run: Option<String>,
    pub tokens: TokenClasses,
    /// The duration of the request. `None`: it is never settled, so its usage stays unknown.
    pub lasts_ms: Option<u64>,
    /// How long it has stood in line before.
    pub waited_ms: u64,
    /// The provider's HTTP status.
    pub status: u32,
}

/// Something that happens.
#[derive(Debug)]
pub enum Step {
    Call(Call),
    /// An operator sets the budget of a caller's person, so that this percentage of it is spent. If the plan has no such budget, or
    /// the caller is a service, it is that of the team.
    Tighten(&'static Caller, u64),
    /// An operator freezes a key.
    Freeze(&'static Caller),
}

/// All steps of some days.
pub struct Schedule {
    pub time_ms: Range<u64>,
    /// In the order of their times.
    pub steps: Vec<(u64, Step)>,
    sample: Sample,
    random: StdRng,
}

impl Schedule {
    /// The days before `now_ms`.
    pub fn new(sample: Sample, days: u16, now_ms: u64) -> Schedule {
        let time_ms = now_ms.saturating_sub(u64::from(days) * DAY_MS)..now_ms;
        let mut schedule = Schedule {
            time_ms: time_ms.clone(),
            steps: Vec::new(),
            sample,
            random: StdRng::seed_from_u64(1),
        };
        for day in time_ms.start / DAY_MS..=now_ms / DAY_MS {
            schedule.add_day(day);
        }
        schedule.add_incidents();
        schedule.add_busy_hour();
        schedule.steps.retain(|(at_ms, _)| time_ms.contains(at_ms));
        schedule.steps.sort_by_key(|(at_ms, _)| *at_ms);
        schedule
    }

    /// `day` counts from 1970, which began on a Thursday. Working hours are in UTC.
    fn add_day(&mut self, day: u64) {
        let is_weekend = (day + 3) % 7 >= 5;
        // Usage grows by about 1 % a day, and varies at random by 15 %.
        let days_ago = (self.time_ms.end / DAY_MS - day) as f64;
        let activity = self.random.random_range(0.85..1.15) * 1.15 * 0.99_f64.powf(days_ago);
        for caller in CALLERS {
            let (share, hours) = match (caller.person, is_weekend) {
                (Some(_), false) => (1.0, 7..18),
                (Some(_), true) => (0.08, 9..20),
                (None, false) => (1.0, 0..24),
                (None, true) => (0.6, 0..24),
            };
            let sessions = f64::from(caller.sessions) * activity * share * self.random.random_range(0.5..1.5);
            // Rounds up by chance, so that rare sessions happen too.
            for _ in 0..(sessions + self.random.random::<f64>()) as u32 {
                let at_ms =
                    day * DAY_MS + self.random.random_range(hours.start * HOUR_MS..hours.end * HOUR_MS);
                let requests = self.random.random_range(3..12);
                self.add_session(caller, at_ms, requests, None);
            }
        }
    }

    /// Adds an agent in a loop, a frozen key, two tight budgets and a request that is never settled. Their times are
    /// relative to now, so they appear whenever the demo starts.
    fn add_incidents(&mut self) {
        let now_ms = self.time_ms.end;
        let ago = |ms: u64| now_ms.saturating_sub(ms);
        self.add_session(&GRACE, ago(9 * DAY_MS), 260, Some("migrate-tests"));
        self.steps.push((ago(50 * HOUR_MS), Step::Freeze(&SCRAPER)));
        self.add_session(&SCRAPER, ago(49 * HOUR_MS), 14, None);
        self.steps.push((ago(5 * HOUR_MS), Step::Tighten(&NOOR, 99)));
        self.add_session(&NOOR, ago(4 * HOUR_MS), 30, Some("release-notes"));
        let lost = Call { lasts_ms: None, ..self.call(&REVIEW, REVIEW.work.models[0], None) };
        self.steps.push((ago(3 * HOUR_MS), Step::Call(lost)));
        self.steps.push((ago(40 * MINUTE_MS), Step::Tighten(&NIGHTLY, 90)));
        self.add_session(&NIGHTLY, ago(30 * MINUTE_MS), 3, None);
    }

    /// Fills the last hour, at any time of day: a team works, the frozen key keeps trying, and two jobs speed up until they
    /// wait for their provider. For a few minutes, that provider fails often.
    fn add_busy_hour(&mut self) {
        let start_ms = self.time_ms.end.saturating_sub(HOUR_MS);
        for caller in CALLERS.iter().filter(|caller| caller.team == REVIEW.team) {
            let at_ms = start_ms + self.random.random_range(0..50 * MINUTE_MS);
            self.add_session(caller, at_ms, 8, None);
        }
        for minute in [12, 31, 50] {
            self.add_session(&SCRAPER, start_ms + minute * MINUTE_MS, 6, None);
        }
        for minute in 0..60_u64 {
            for _ in 0..minute / 2 + self.random.random_range(2..8_u64) {
                let at_ms = start_ms + minute * MINUTE_MS + self.random.random_range(0..MINUTE_MS);
                let call = self.make_job_call(minute);
                self.steps.push((at_ms, Step::Call(call)));
            }
        }
    }

    /// A request of a job in this minute of the last hour.
    fn make_job_call(&mut self, minute: u64) -> Call {
        let call = Call {
            caller: if self.random.random_bool(0.5) { &NIGHTLY } else { &REVIEW },
            model: JOB_MODEL,
            run: None,
            tokens: TokenClasses {
                input: self.random.random_range(200..900),
                output: 20,
                ..TokenClasses::default()
            },
            lasts_ms: Some(self.random.random_range(JOB_ANSWER_MS / 2..JOB_ANSWER_MS * 3 / 2)),
            waited_ms: minute.saturating_sub(35) * self.random.random_range(150..400_u64),
            status: 200,
        };
        if self.random.random_bool(if (38..43).contains(&minute) { 0.4 } else { 0.01 }) {
            return Call { lasts_ms: Some(200), status: 503, ..call };
        }
        call
    }

    /// Requests of one caller, each after the answer to the one before. A named run takes the dearest model.
    fn add_session(&mut self, caller: &'static Caller, mut at_ms: u64, requests: u32, run: Option<&str>) {
        let models = caller.work.models;
        let model = if run.is_some() { OPUS } else { models[self.random.random_range(0..models.len())] };
        let run = run
            .map_or_else(|| format!("task-{:06x}", self.random.random_range(0..1_u32 << 24)), str::to_owned);
        for _ in 0..requests {
            let call = self.call(caller, model, caller.work.has_runs.then(|| run.clone()));
            let next_ms = at_ms + call.lasts_ms.unwrap_or(0) + self.random.random_range(500..20_000);
            self.steps.push((std::mem::replace(&mut at_ms, next_ms), Step::Call(call)));
        }
    }

    fn call(
        &mut self,
        caller: &'static Caller,
        model: (&'static str, &'static str),
        run: Option<String>,
    ) -> Call {
        // Requests are smaller in the three-level sample. It has a global budget of tokens, and most of that must stay
        // free.
        let (model, divisor) = match self.sample {
            Sample::Company => (model.0, 1),
            Sample::ThreeLevel => (model.1, 6),
        };
        let mut draw = |range: &Range<u64>| self.random.random_range(range.clone()) / divisor;
        let work = caller.work;
        let input = draw(&work.input);
        let cached = draw(&work.cached);
        let output = draw(&work.output);
        let tokens = TokenClasses { input, cached, output, ..TokenClasses::default() };
        Call {
            caller,
            model,
            run,
            tokens,
            lasts_ms: Some(300 + input / 40 + output * 12),
            waited_ms: 0,
            status: 200,
        }
    }
}
