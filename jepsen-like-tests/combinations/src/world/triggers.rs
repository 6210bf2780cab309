//! Counts the events of the present wave, so that acts and faults can wait for them.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::case::acts::Trigger;

/// An act waits for this attempt of its wave, so that other requests are under way too.
const TRIGGERING_ATTEMPT: u32 = 3;

#[derive(Clone, Debug, Default)]
pub struct Triggers(watch::Sender<WaveEvents>);

#[derive(Debug, Default)]
struct WaveEvents {
    counts: BTreeMap<Trigger, u32>,
    has_ended: bool,
}

impl Triggers {
    pub fn begin_wave(&self) {
        self.0.send_replace(WaveEvents::default());
        self.note(Trigger::WaveBegins);
    }

    pub fn end_wave(&self) {
        self.0.send_modify(|events| events.has_ended = true);
    }

    pub fn note(&self, trigger: Trigger) {
        self.0.send_modify(|events| *events.counts.entry(trigger).or_default() += 1);
    }

    /// False if the wave's requests have ended first.
    pub async fn wait_for(&self, trigger: Trigger) -> bool {
        let needed = if trigger == Trigger::AttemptRuns { TRIGGERING_ATTEMPT } else { 1 };
        let is_due = |events: &WaveEvents| {
            events.has_ended || events.counts.get(&trigger).is_some_and(|count| *count >= needed)
        };
        self.0.subscribe().wait_for(is_due).await.is_ok_and(|events| !events.has_ended)
    }
}
