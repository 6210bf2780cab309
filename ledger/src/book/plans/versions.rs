//! A generic history for the settings that commands change outside the plan: tenant records, and overrides for one
//! subject. Each version is valid from one generation on. Old versions are kept while a lineage that is not up to date
//! may need them.

use std::collections::BTreeMap;

use crate::book::store::shared_map::SharedMap;
use crate::exact::Exact;

/// What a command has set, from one generation on.
pub(crate) trait Version: Clone {
    /// The key of the history, such as a tenant's id.
    type Of: Clone + Ord + std::fmt::Debug;

    fn of(&self) -> &Self::Of;
    fn generation(&self) -> u64;
    /// Whether the command removed what was set.
    fn is_removal(&self) -> bool;
    /// The work to hash or to drop it.
    fn weight(&self) -> usize;
    /// Its part of the digest.
    fn hash(&self) -> u128;
}

/// The versions that are still needed.
#[derive(Clone, Debug)]
pub(crate) struct Versions<V: Version> {
    /// The history of each key, ordered by generation. No list is empty.
    pub(crate) rows: SharedMap<V::Of, Vec<V>>,
    /// The number of versions in `rows`. Derived from it.
    pub(crate) count: usize,
    /// Maps a generation to the row whose oldest version is no longer needed from that generation on. There is one entry for each
    /// version that replaced another one or is a removal. Derived from `rows`.
    pub(crate) superseded: BTreeMap<u64, V::Of>,
}

impl<V: Version> Default for Versions<V> {
    fn default() -> Self {
        Versions { rows: SharedMap::default(), count: 0, superseded: BTreeMap::new() }
    }
}

/// The last of these versions up to a generation. A removal is a version too.
pub(crate) fn version_at<V: Version>(versions: &[V], generation: u64) -> Option<&V> {
    versions[..versions.partition_point(|version| version.generation() <= generation)].last()
}

impl<V: Version> Versions<V> {
    pub(crate) fn history(&self, key: &V::Of) -> &[V] {
        self.rows.get(key).map_or(&[], Vec::as_slice)
    }

    /// The active version, unless it is a removal.
    pub(crate) fn active_version(&self, key: &V::Of) -> Option<&V> {
        self.history(key).last().filter(|version| !version.is_removal())
    }

    /// Adds the newest version of a row.
    pub(crate) fn push(&mut self, version: V) {
        self.count.increase(1);
        if version.is_removal() || self.rows.contains_key(version.of()) {
            self.superseded.insert(version.generation(), version.of().clone());
        }
        match self.rows.get_mut(version.of()) {
            Some(versions) => versions.push(version),
            None => drop(self.rows.insert(version.of().clone(), vec![version])),
        }
    }

    /// Removes old versions of the row whose oldest version was replaced first. A lineage that has seen generation `seen` needs no
    /// version older than the active one at `seen`. Stops when the removed versions reach a weight of `most`.
    pub(crate) fn drop_superseded(&mut self, seen: u64, most: usize) -> Vec<V> {
        let oldest = self.superseded.first_key_value().filter(|(generation, _)| **generation <= seen);
        let Some(key) = oldest.map(|(_, key)| key.clone()) else { return Vec::new() };
        let Some(versions) = self.rows.get_mut(&key) else { return Vec::new() };
        let seen_count = versions.partition_point(|version| version.generation() <= seen);
        // The last version up to `seen` is still active and stays. But a removal is not needed once the versions before
        // it are gone.
        let obsolete_count = seen_count.minus(usize::from(!versions[seen_count.minus(1)].is_removal()));
        let mut work = 0;
        let within_budget = versions[..obsolete_count].iter().take_while(|version| {
            let fits = work < most;
            work.increase(version.weight());
            fits
        });
        let count = within_budget.count();
        let dropped: Vec<V> = versions.drain(..count).collect();
        let first = versions.first().map(|first| (first.generation(), first.is_removal()));
        for version in &dropped {
            self.superseded.remove(&version.generation());
        }
        // The oldest remaining version no longer replaces another, so it leaves `superseded`. A removal stays listed,
        // because it must be dropped itself.
        match first {
            Some((generation, false)) => drop(self.superseded.remove(&generation)),
            Some(_) => {}
            None => drop(self.rows.remove(&key)),
        }
        self.count.decrease(dropped.len());
        dropped
    }
}
