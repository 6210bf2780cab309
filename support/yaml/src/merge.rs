//! Resolves the merge keys (`<<`) and the duplicate keys of a YAML mapping, so that each key appears only once.

use std::collections::BTreeMap;

use crate::tree::{At, Entry, Value};

/// The key that takes over the entries of another mapping.
const MERGE: &str = "<<";

/// A key that a mapping has twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicate {
    /// The key.
    pub key: String,
    /// The position of the entry that was dropped.
    pub dropped: At,
    /// The line of the entry that replaced it.
    pub kept_line: usize,
}

/// Of equal keys, the last entry wins. An entry of a merged mapping is used only if its key is otherwise absent.
pub(crate) fn merge_entries(entries: Vec<Entry>, duplicates: &mut Vec<Duplicate>) -> Vec<Entry> {
    let (merges, direct_entries): (Vec<Entry>, Vec<Entry>) =
        entries.into_iter().partition(|entry| entry.key == MERGE);
    let mut index_by_key: BTreeMap<String, usize> = BTreeMap::new();
    let mut kept: Vec<Entry> = Vec::with_capacity(direct_entries.len());
    for entry in direct_entries {
        let index = *index_by_key.entry(entry.key.clone()).or_insert(kept.len());
        match kept.get_mut(index) {
            Some(earlier) => {
                let kept_line = entry.line;
                let Entry { key, node, .. } = std::mem::replace(earlier, entry);
                duplicates.push(Duplicate { key, dropped: node.at, kept_line });
            }
            None => kept.push(entry),
        }
    }
    let maps = merges.into_iter().flat_map(|Entry { node, .. }| match node.value {
        Value::List(maps) => maps,
        Value::Scalar { .. } | Value::Map(_) => vec![node],
    });
    for map in maps {
        let Value::Map(entries) = map.value else { continue };
        for entry in entries {
            // The index equals `kept.len()` only if the key was not there yet.
            if *index_by_key.entry(entry.key.clone()).or_insert(kept.len()) == kept.len() {
                kept.push(entry);
            }
        }
    }
    kept
}
