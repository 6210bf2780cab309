//! Reads `scheduled_pricing` of an entry in LiteLLM's list. Each change has its time in `effective_at`, and the fields that it replaces.
//! The entry itself may keep its old price long after that time.

use holdfast_ledger::plan::UtcTime;

use super::{Fields, text};

pub const FIELD: &str = "scheduled_pricing";

/// The fields of an entry over time.
pub struct Schedule<'a> {
    /// With the changes that have begun. If the changes cannot be read, their field stays, so that it gets a note.
    pub current: Fields<'a>,
    pub later: Vec<(UtcTime, Fields<'a>)>,
}

impl<'a> Schedule<'a> {
    pub fn read(mut current: Fields<'a>, now_ms: u64) -> Schedule<'a> {
        let Some(mut changes) = read_changes(&current) else {
            return Schedule { current, later: Vec::new() };
        };
        changes.sort_by_key(|(from, _)| *from);
        current.remove(FIELD);
        let mut fields = current.clone();
        let mut later = Vec::new();
        for (from, change) in changes {
            fields.extend(change);
            fields.retain(|_, value| value.get() != "null");
            if from.unix_ms() <= now_ms {
                current.clone_from(&fields);
            } else {
                later.push((from, fields.clone()));
            }
        }
        Schedule { current, later }
    }
}

fn read_changes<'a>(entry: &Fields<'a>) -> Option<Vec<(UtcTime, Fields<'a>)>> {
    let changes: Vec<Fields<'a>> = serde_json::from_str(entry.get(FIELD).copied()?.get()).ok()?;
    let with_time = |change: Fields<'a>| {
        let time: jiff::Timestamp = text(change.get("effective_at")?)?.parse().ok()?;
        Some((format!("{time:.0}").parse().ok()?, change))
    };
    changes.into_iter().map(with_time).collect()
}
