//! The command `WriteEntry` sets or removes an entry of the registry. It is a compare-and-set: the entry must have the
//! expected version.

use super::invalid;
use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::limits::{
    REGISTRY_CREATIONS_MAX, REGISTRY_DEADLINE_MS_MAX, REGISTRY_NAME_BYTES_MAX, REGISTRY_SPACE_NAME_BYTES_MAX,
    REGISTRY_VALUE_BYTES_MAX,
};
use crate::registry::{EntryRow, WriteEntry, WriteId, Written};

impl Book {
    pub(super) fn apply_write_entry(&mut self, command: &WriteEntry) -> Result<Answer, Refusal> {
        let WriteEntry { key, expected, value, write, by_operator, event } = command;
        let now_ms = self.header.clock_ms;
        let version = self.header.revision;
        check_bounds(command, now_ms)?;
        // The stored row can outlive its entry, because it remembers recent writes. `entry` is what a reader sees now.
        let row = self.registry.get(key);
        let entry = self.entry(key, now_ms);
        let answer = |written| Ok(Answer::Written(Box::new(written)));
        if write.deadline_ms <= now_ms {
            return answer(Written::Late);
        }
        // A repetition of the last write.
        if let Some(row) = row.filter(|row| row.last.id == write.id) {
            return answer(Written::Done(row.version));
        }

        // A write that expects no entry could succeed again after the entry is removed. So the ids of such writes are
        // remembered until their deadlines.
        let mut creations: Vec<WriteId> = row.map(|row| row.creations.clone()).unwrap_or_default();
        creations.retain(|creation| creation.deadline_ms > now_ms);
        let has_expected_version = entry.as_ref().map(|entry| entry.version) == *expected;
        let is_repeated_creation = creations.iter().any(|creation| creation.id == write.id);
        if !has_expected_version || is_repeated_creation {
            return answer(Written::Conflict(entry));
        }

        // Without an entry, a removal has nothing to do, and a new value needs room.
        if entry.is_none() {
            if value.is_none() {
                return answer(Written::Done(version));
            }
            if creations.len() >= REGISTRY_CREATIONS_MAX {
                return Err(Refusal::Overloaded { ceiling: "registry" });
            }
            self.check_registry_room(key, *by_operator)?;
            creations.push(*write);
        }

        // This is the last step that can refuse.
        if let Some(event) = event {
            self.apply_record_act(event)?;
        }
        self.put_entry(EntryRow { key: key.clone(), version, value: value.clone(), last: *write, creations });
        answer(Written::Done(version))
    }
}

fn check_bounds(WriteEntry { key, value, write, .. }: &WriteEntry, now_ms: u64) -> Result<(), Refusal> {
    let is_plain = key.space.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    if !is_plain || !(1..=REGISTRY_SPACE_NAME_BYTES_MAX).contains(&key.space.len()) {
        return Err(invalid(
            "key.space",
            format!("must have 1 to {REGISTRY_SPACE_NAME_BYTES_MAX} small letters or _"),
        ));
    }
    if !(1..=REGISTRY_NAME_BYTES_MAX).contains(&key.name.len()) {
        return Err(invalid("key.name", format!("must have 1 to {REGISTRY_NAME_BYTES_MAX} bytes")));
    }
    if value.as_ref().is_some_and(|value| value.bytes.len() > REGISTRY_VALUE_BYTES_MAX) {
        return Err(invalid("value", format!("has more than {REGISTRY_VALUE_BYTES_MAX} bytes")));
    }
    if write.deadline_ms.saturating_sub(now_ms) > REGISTRY_DEADLINE_MS_MAX {
        return Err(invalid(
            "write.deadline_ms",
            format!("is more than {REGISTRY_DEADLINE_MS_MAX} ms ahead"),
        ));
    }
    Ok(())
}
