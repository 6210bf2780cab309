//! What this gateway has seen of an upstream lately: errors, latency, and whether the upstream is down.
//!
//! This is for people. The circuit breaker decides where requests go.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::FailureReason;
use super::answers::ListError;
use crate::limits::{HEALTH_ATTEMPTS_MAX, HEALTH_WINDOW, OUTAGE_FAILURES_MIN};

#[derive(Default)]
pub(crate) struct Health {
    attempts: VecDeque<Attempt>,
    pub(super) streak: Option<FailureStreak>,
    pub(super) last_success: Option<Instant>,
    /// Why an operator's last test has failed, unless a request has succeeded since.
    pub(crate) test_problem: Option<String>,
    /// The ledger's time at which the outage began that some gateway has reported, ms.
    pub(crate) down_since_ms: Option<u64>,
}

struct Attempt {
    at: Instant,
    /// `None`: the attempt has failed.
    latency: Option<Duration>,
}

/// How an attempt has failed.
#[derive(Clone, Copy)]
pub(crate) struct FailureCause {
    pub(crate) reason: FailureReason,
    /// 0: there was no response.
    pub(crate) status: u16,
    /// False for lists, token counts and other requests that the gateway forwards unread.
    pub(crate) runs_model: bool,
}

/// An attempt with a whole answer.
#[derive(Clone, Copy)]
pub(crate) struct Success {
    pub(crate) latency: Duration,
    /// Whether the request had a tenant's own API key.
    pub(crate) has_own_key: bool,
    pub(crate) runs_model: bool,
}

/// The failures since the last success.
#[derive(Clone, Copy)]
pub(super) struct FailureStreak {
    pub(super) first: Instant,
    pub(super) last: Instant,
    pub(super) cause: FailureCause,
    count: u32,
    probe: ProbeValue,
}

/// What a probe, which asks for the list of models, says about a failure. A server may list its models although all chats fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProbeValue {
    Untried,
    /// The probe has failed in the same way as the requests, so its success will show the recovery.
    Reliable,
    Useless,
}

/// The figures of the recent attempts.
pub(crate) struct HealthSummary {
    pub(crate) attempts: u64,
    pub(crate) failures: u64,
    pub(crate) latency_ms_p50: Option<u64>,
    pub(crate) latency_ms_p95: Option<u64>,
    pub(crate) problem: Option<String>,
    pub(crate) down_since_ms: Option<u64>,
}

impl FailureCause {
    pub(super) fn describe(self) -> String {
        match (self.reason, self.status) {
            (FailureReason::Unreachable, _) => "it cannot be reached".to_owned(),
            (FailureReason::NoCredential, _) => "the gateway gets no credential from its cloud".to_owned(),
            (FailureReason::Late, _) => "it does not answer in time".to_owned(),
            (FailureReason::BrokenOff, _) | (_, 0) => "its responses break off".to_owned(),
            (FailureReason::Refused, 403) => {
                "it answers 403; check the permissions of its key or identity".to_owned()
            }
            (FailureReason::Refused, status) => {
                format!("it answers {status}; check its API key and its account")
            }
            (_, 404) => "it answers 404; check its URL".to_owned(),
            (_, 200..300) => "its responses have no answer".to_owned(),
            (_, status) => format!("it answers {status}"),
        }
    }
}

impl FailureStreak {
    pub(super) fn is_outage(&self, alert_after: Duration) -> bool {
        let is_certain = self.count >= OUTAGE_FAILURES_MIN || self.probe == ProbeValue::Reliable;
        is_certain && self.last.duration_since(self.first) >= alert_after
    }

    /// Whether only a probe can tell how the upstream is, because no request has tried it for the time `idle`.
    pub(super) fn needs_probe(&self, alert_after: Duration, idle: Duration) -> bool {
        self.probe != ProbeValue::Useless
            && self.first.elapsed() >= alert_after
            && self.last.elapsed() >= idle
    }
}

impl Health {
    pub(crate) fn record_success(&mut self, now: Instant, success: Success) {
        self.push(Attempt { at: now, latency: Some(success.latency) });
        // A tenant's key says nothing about the shared key, and a list of models nothing about chats.
        let may_still_fail = |cause: FailureCause| {
            (success.has_own_key && cause.reason.is_of_account()) || (cause.runs_model && !success.runs_model)
        };
        if !self.streak.is_some_and(|streak| may_still_fail(streak.cause)) {
            self.recover(now);
        }
    }

    pub(crate) fn record_failure(&mut self, now: Instant, cause: FailureCause) {
        self.push(Attempt { at: now, latency: None });
        let new = FailureStreak { first: now, last: now, cause, count: 0, probe: ProbeValue::Untried };
        // Single failures that are hours apart are no outage.
        self.streak.take_if(|streak| now.duration_since(streak.last) > HEALTH_WINDOW);
        let streak = self.streak.get_or_insert(new);
        if streak.cause.status != cause.status {
            streak.probe = ProbeValue::Untried;
        }
        streak.last = now;
        streak.cause = FailureCause { runs_model: cause.runs_model || streak.cause.runs_model, ..cause };
        streak.count = streak.count.saturating_add(1);
    }

    pub(super) fn record_probe(&mut self, now: Instant, error: Option<&ListError>) {
        let Some(streak) = &mut self.streak else { return };
        let was_unreachable =
            matches!(streak.cause.reason, FailureReason::Unreachable | FailureReason::NoCredential);
        let shows_recovery = was_unreachable || streak.probe == ProbeValue::Reliable;
        // `None` means that the probe has succeeded, and status 0 that it got no response.
        match error.map(|error| error.status) {
            Some(status) if status == streak.cause.status && status != 200 => {
                streak.last = now;
                streak.probe = ProbeValue::Reliable;
            }
            // A server that starts again may fail in another way for a while.
            Some(0 | 500..) if shows_recovery => streak.last = now,
            None if shows_recovery => self.recover(now),
            // The server is back, but has no list of models for this key.
            Some(_) if was_unreachable => self.recover(now),
            _ => streak.probe = ProbeValue::Useless,
        }
    }

    /// Whether the last attempt was refused for the gateway's credential or account. A 403 may be about one request only.
    pub(crate) fn is_credential_refused(&self) -> bool {
        self.streak
            .is_some_and(|streak| streak.cause.reason == FailureReason::Refused && streak.cause.status != 403)
    }

    /// Whether the last attempts have all failed, recently, and for another reason than a credential or an account.
    pub(crate) fn keeps_failing(&self) -> bool {
        self.streak.is_some_and(|streak| {
            streak.count >= OUTAGE_FAILURES_MIN
                && streak.last.elapsed() <= HEALTH_WINDOW
                && !streak.cause.reason.is_of_account()
        })
    }

    fn recover(&mut self, now: Instant) {
        self.streak = None;
        self.test_problem = None;
        self.last_success = Some(now);
    }

    fn push(&mut self, attempt: Attempt) {
        if self.attempts.len() == HEALTH_ATTEMPTS_MAX {
            self.attempts.pop_front();
        }
        self.attempts.push_back(attempt);
    }

    pub(crate) fn summarize(&self, now: Instant) -> HealthSummary {
        let recent = self.attempts.iter().filter(|attempt| now.duration_since(attempt.at) <= HEALTH_WINDOW);
        let attempts = recent.clone().count();
        let mut latencies: Vec<Duration> = recent.filter_map(|attempt| attempt.latency).collect();
        latencies.sort_unstable();
        let percentile_ms = |percent: usize| {
            let rank = (latencies.len() * percent).div_ceil(100).checked_sub(1)?;
            u64::try_from(latencies[rank].as_millis()).ok()
        };
        HealthSummary {
            attempts: attempts as u64,
            failures: (attempts - latencies.len()) as u64,
            latency_ms_p50: percentile_ms(50),
            latency_ms_p95: percentile_ms(95),
            problem: self.streak.map(|streak| streak.cause.describe()).or_else(|| self.test_problem.clone()),
            down_since_ms: self.down_since_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Plays steps that are 30 s apart. `?` marks a probe, and `own` is a success with a tenant's key.
    fn play(steps: &str) -> (Health, Instant) {
        let mut health = Health::default();
        let mut now = Instant::now();
        for (step, latency_ms) in steps.split(' ').zip(1..) {
            now += Duration::from_secs(30);
            let status = step.trim_start_matches('?').parse().unwrap_or(200);
            let reason = match status {
                0 => FailureReason::Unreachable,
                401 => FailureReason::Refused,
                _ => FailureReason::Error,
            };
            let error = ListError { status, problem: String::new() };
            match step {
                "ok" | "own" => health.record_success(
                    now,
                    Success {
                        latency: Duration::from_millis(latency_ms),
                        has_own_key: step == "own",
                        runs_model: true,
                    },
                ),
                "?ok" => health.record_probe(now, None),
                _ if step.starts_with('?') => health.record_probe(now, Some(&error)),
                _ => health.record_failure(now, FailureCause { reason, status, runs_model: true }),
            }
        }
        (health, now)
    }

    #[test]
    fn an_outage_is_a_minute_of_failures_without_a_success() {
        for (steps, is_down) in [
            ("500 500", false),
            ("500 500 500", true),
            ("500 500 ok 500 500", false),
            ("401 own 401 401", true),
            ("500 own 500 500", false),
            ("0 ?0 ?0", true),
            ("0 ?0 ?0 ?503", true),
            ("0 ?0 ?0 ?404", false),
            ("401 ?401 ?401 ?ok", false),
            // A key that may not list models, and a server that lists them while its chats fail.
            ("500 ?401 ?401", false),
            ("500 500 500 ?ok", true),
        ] {
            let streak = play(steps).0.streak;
            assert_eq!(
                streak.is_some_and(|streak| streak.is_outage(Duration::from_mins(1))),
                is_down,
                "{steps}"
            );
        }
    }

    #[test]
    fn the_figures_count_recent_requests_and_no_probes() {
        let (health, now) = play("ok ok ok 500 ?500");
        let summary = health.summarize(now);
        assert_eq!((summary.attempts, summary.failures), (4, 1));
        assert_eq!((summary.latency_ms_p50, summary.latency_ms_p95), (Some(2), Some(3)));
        assert_eq!(summary.problem.unwrap(), "it answers 500");
        assert_eq!(health.summarize(now + HEALTH_WINDOW).attempts, 0);
    }
}
