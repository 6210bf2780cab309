//! One call with its attempts and its rows.

use std::collections::{BTreeMap, BTreeSet};

use super::timeline::Span;
use crate::case::names::Model;
use crate::case::requests::{Behaviour, Entry, Request};
use crate::case::setup::{Candidate, Setup, Unit};
use crate::history::{Attempt, Call, ErrorReply, OWN_PROVIDER, Reply, Row, RowAttempt};

/// A row lists these too, but no provider has got them.
const UNSENT_OUTCOMES: [&str; 4] = ["busy", "frozen", "not_admitted", "unreachable"];

pub struct Trace<'a> {
    pub call: &'a Call,
    pub request: &'a Request,
    pub attempts: Vec<&'a Attempt>,
    /// The ids of those that came after the provider had rejected an added maximum, with the arrival of the rejected one, ms.
    pub repeats_without_maximum: BTreeMap<usize, u64>,
    /// Without refunds.
    pub rows: Vec<&'a Row>,
    /// From the sending until no gateway holds anything for the call.
    pub span: Span,
    /// Whether a fault was not yet over at some time of the span.
    pub is_disturbed: bool,
    /// See `Timeline::find_slack_ms`.
    pub slack_ms: u64,
}

/// Why a request may go to a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Requested,
    Fallback,
    Cheaper,
}

impl Attempt {
    /// False if the provider has refused it with a status that costs nothing.
    pub fn may_have_run(&self) -> bool {
        !matches!(self.behaviour, Behaviour::Fail(status) if status != 504)
    }

    /// Whether the provider has called the request invalid. That costs a request, but no tokens.
    pub fn is_rejected(&self) -> bool {
        self.behaviour == Behaviour::Fail(400)
    }

    pub fn went_to(&self, candidate: &Candidate) -> bool {
        self.upstream == candidate.upstream && self.model == candidate.sent_name
    }

    pub fn is_of(&self, model: Model) -> bool {
        Model::find(&self.model) == Some(model)
    }
}

impl Row {
    pub fn count(&self, unit: Unit) -> i64 {
        if unit == Unit::Micros { self.micros } else { self.tokens }
    }
}

impl<'a> Trace<'a> {
    /// When the wait for an attempt was over, ms.
    pub fn find_begin_ms(&self, attempt: &Attempt) -> u64 {
        self.repeats_without_maximum.get(&attempt.id).copied().unwrap_or(attempt.arrived_ms)
    }

    pub fn error(&self) -> Option<&'a ErrorReply> {
        if let Reply::Error(error) = &self.call.reply { Some(error) } else { None }
    }

    pub fn has_code(&self, code: &str) -> bool {
        self.error().is_some_and(|error| error.code == code)
    }

    pub fn is_frozen(&self) -> bool {
        self.error().is_some_and(|error| error.reason.as_deref() == Some("frozen"))
    }

    /// The attempt whose whole answer, with its usage, has reached the caller.
    pub fn find_delivered(&self) -> Option<&'a Attempt> {
        let id = match &self.call.reply {
            Reply::Answer(answer) => answer.attempt?,
            Reply::Settled(_) => self.attempts.first()?.id,
            _ => return None,
        };
        self.attempts
            .iter()
            .copied()
            .find(|attempt| attempt.id == id && attempt.behaviour == Behaviour::Answer)
    }

    /// The attempt that the provider would answer whole, but whose caller has left. `None` if its upstream is not set to the default,
    /// or if a fault or a timeout may have ended it.
    pub fn find_abandoned(&self, setup: &Setup) -> Option<&'a Attempt> {
        let attempt = *self.attempts.last()?;
        let upstream = setup.upstreams.iter().find(|upstream| upstream.name == attempt.upstream)?;
        let is_late = self.list_recorded_attempts().last().is_some_and(|last| last.outcome == "late");
        let is_abandoned = self.call.reply == Reply::HungUp
            && self.request.entry != Entry::Background
            && attempt.behaviour == Behaviour::Answer
            && upstream.finishes_abandoned_streams.is_none()
            && !self.is_disturbed
            && !is_late;
        is_abandoned.then_some(attempt)
    }

    pub fn sum_bill(&self, unit: Unit) -> i64 {
        self.rows.iter().map(|row| row.count(unit)).sum()
    }

    pub fn count_reservations(&self) -> u64 {
        self.rows.iter().map(|row| &row.id).collect::<BTreeSet<_>>().len() as u64
    }

    /// The names that providers have got.
    pub fn list_sent_names(&self) -> BTreeSet<&'a str> {
        self.attempts.iter().copied().map(|attempt| attempt.model.as_str()).collect()
    }

    pub fn has_row(&self, kind: &str) -> bool {
        self.rows.iter().any(|row| row.kind == kind)
    }

    pub fn has_mark(&self, mark: &str) -> bool {
        self.rows.iter().any(|row| row.has_mark(mark))
    }

    pub fn ran_without_ledger(&self) -> bool {
        self.rows.iter().any(|row| row.ran_without_ledger())
    }

    /// Each row has the total up to its own start. `None` without a row.
    pub fn find_waited_ms(&self) -> Option<u64> {
        self.rows.iter().map(|row| row.waited_ms).max()
    }

    /// Whether the gateway has spent time on an attempt that is not in the providers' book.
    pub fn has_lost_attempt(&self) -> bool {
        self.list_recorded_attempts().len() > self.attempts.len()
            || self.rows.iter().flat_map(|row| &row.attempts).any(|attempt| attempt.outcome == "unreachable")
    }

    /// The attempts that the gateway says it has sent. Each row has those up to its own end.
    pub fn list_recorded_attempts(&self) -> Vec<&'a RowAttempt> {
        let longest = self.rows.iter().map(|row| &row.attempts).max_by_key(|attempts| attempts.len());
        longest
            .into_iter()
            .flatten()
            .filter(|attempt| !UNSENT_OUTCOMES.contains(&attempt.outcome.as_str()))
            .collect()
    }

    /// Whether the gateway had a reason to leave this attempt without reading its end. The provider may not even have read it.
    pub fn is_abandoned(&self, recorded: &RowAttempt, setup: &Setup) -> bool {
        match recorded.outcome.as_str() {
            "given_up" => self.call.reply == Reply::HungUp,
            "late" => recorded.duration_ms >= setup.first_byte_ms,
            _ => false,
        }
    }

    pub fn list_candidates(&self, setup: &Setup) -> Vec<(Role, Candidate)> {
        let requested_name = &self.request.model;
        if self.request.entry.is_program() {
            let make_own = |model: Model| Candidate {
                upstream: OWN_PROVIDER.to_owned(),
                model,
                requested_name: requested_name.clone(),
                sent_name: requested_name.clone(),
            };
            return Model::find(requested_name)
                .map(|model| (Role::Requested, make_own(model)))
                .into_iter()
                .collect();
        }
        let list =
            |role: Role, name: &str| setup.list_candidates(name).into_iter().map(move |found| (role, found));
        let mut candidates: Vec<(Role, Candidate)> = list(Role::Requested, requested_name).collect();
        if !self.request.has_key() {
            for fallback in setup.list_fallbacks(requested_name) {
                candidates.extend(list(Role::Fallback, fallback));
            }
        }
        if let Some(degrade) = &setup.routes.degrade
            && candidates.iter().any(|(_, candidate)| candidate.model == Model::Large)
        {
            candidates.extend(list(Role::Cheaper, degrade.cheaper.name()));
        }
        candidates
    }

    /// A `Limiter` gets no API key, and knows neither aliases nor people.
    pub fn is_by_limiter(&self) -> bool {
        self.request.entry == Entry::Limiter
    }
}
