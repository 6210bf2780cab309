//! Which setups, stops and faults were possible at a time.

use std::ops::RangeInclusive;

use crate::case::acts::{Act, Fault};
use crate::case::setup::Setup;
use crate::history::{DoneAct, DoneFault, History};

/// Both ends are included.
pub type Span = RangeInclusive<u64>;

/// A `Limiter` does not show when it finds the ledger again. It probes once a second.
const LIMITER_RECOVERY_MS: u64 = 1_500;

/// More than the pause between two timed writes, in which a stall can hide.
const SLACK_MS_MIN: u64 = 150;
const AROUND_FAULT_MS: u64 = 500;

pub fn overlap(one: &Span, other: &Span) -> bool {
    one.start() <= other.end() && other.start() <= one.end()
}

pub struct Timeline<'a> {
    history: &'a History,
    /// Each setup, from the start of its act until all gateways knew the next one.
    setups: Vec<(Setup, Span)>,
}

/// A freeze or a removal.
pub struct Stop<'a> {
    pub done: &'a DoneAct,
    pub lifted: Option<&'a DoneAct>,
}

impl DoneAct {
    pub fn known_by_ms(&self) -> u64 {
        self.known_ms.unwrap_or(u64::MAX)
    }
}

impl Stop<'_> {
    pub fn may_hold_in(&self, span: &Span) -> bool {
        overlap(&(self.done.began_ms..=self.lifted.map_or(u64::MAX, DoneAct::known_by_ms)), span)
    }

    /// Whether it was acknowledged before the span, and nobody began to lift it before its end.
    pub fn holds_through(&self, span: &Span) -> bool {
        self.done.acknowledged_ms < *span.start()
            && self.lifted.is_none_or(|lifted| lifted.began_ms > *span.end())
    }
}

impl<'a> Timeline<'a> {
    pub fn new(history: &'a History) -> Timeline<'a> {
        let mut setups = Vec::new();
        let mut current = history.case.setup.clone();
        let mut from_ms = 0;
        for done in &history.acts {
            let Some(next) = current.after(&done.act) else { continue };
            setups.push((std::mem::replace(&mut current, next), from_ms..=done.known_by_ms()));
            from_ms = done.began_ms;
        }
        setups.push((current, from_ms..=u64::MAX));
        Timeline { history, setups }
    }

    /// The setups that a gateway or the ledger may have had, oldest first. There is at least one.
    pub fn list_setups(&self, span: &Span) -> Vec<&Setup> {
        self.setups.iter().filter(|(_, possible)| overlap(possible, span)).map(|(setup, _)| setup).collect()
    }

    /// No act removes a limit, so this setup has all of them.
    pub fn last_setup(&self) -> &Setup {
        &self.setups[self.setups.len() - 1].0
    }

    pub fn list_stops(&self) -> Vec<Stop<'a>> {
        let acts = &self.history.acts;
        let mut stops = Vec::new();
        for done in acts {
            let lifted = match &done.act {
                Act::Freeze(frozen) => acts.iter().find(|other| other.act == Act::Unfreeze(frozen.clone())),
                Act::RemoveKey(_) | Act::FreezePerson(_) | Act::RemovePerson(_) => None,
                _ => continue,
            };
            stops.push(Stop { done, lifted });
        }
        stops
    }

    /// The faults that were not yet over for all gateways.
    pub fn list_faults(&self, span: &Span) -> Vec<&'a DoneFault> {
        self.history
            .faults
            .iter()
            .filter(|fault| overlap(&(fault.began_ms..=fault.recovered_ms), span))
            .collect()
    }

    /// The longest time that a step without a wait is assumed to take, such as from a call's sending to its attempt. Such a step
    /// has up to four writes.
    pub fn find_slack_ms(&self, span: &Span) -> u64 {
        let mut nearby = span.start().saturating_sub(SLACK_MS_MIN)..=span.end().saturating_add(SLACK_MS_MIN);
        // No write is timed during a fault, so those around it stand in for them.
        for fault in self.list_faults(&nearby) {
            let from_ms = fault.began_ms.saturating_sub(AROUND_FAULT_MS).min(*nearby.start());
            nearby = from_ms..=(fault.recovered_ms + AROUND_FAULT_MS).max(*nearby.end());
        }
        let writes =
            self.history.writes.iter().filter(|(from_ms, to_ms)| overlap(&(*from_ms..=*to_ms), &nearby));
        SLACK_MS_MIN + 4 * writes.map(|(from_ms, to_ms)| to_ms - from_ms).max().unwrap_or_default()
    }

    pub fn is_limiter_recovering(&self, at_ms: u64) -> bool {
        !self.list_faults(&(at_ms.saturating_sub(LIMITER_RECOVERY_MS)..=at_ms)).is_empty()
    }

    pub fn was_killed(&self, gateway: usize, span: &Span) -> bool {
        self.list_faults(span).iter().any(|done| done.fault == Fault::KillGateway { gateway })
    }
}
