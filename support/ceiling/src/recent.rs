//! A cache of bounded size that all tenants share. A tenant that has used its share of the cache evicts only its own
//! entries, not those of other tenants.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::time::{Duration, Instant};

use holdfast_proto::ledger::ids::TenantId;

use crate::{Ceiling, Permit};

/// Values that are kept for a fixed time, as far as a ceiling allows. The oldest ones make room for new ones.
#[derive(Debug)]
pub struct Recent<K, V> {
    ceiling: Ceiling,
    life: Duration,
    /// The number of the newest entry.
    last: u64,
    numbers: HashMap<K, u64>,
    entries: BTreeMap<u64, Entry<K, V>>,
    by_tenant: BTreeSet<(TenantId, u64)>,
}

#[derive(Debug)]
struct Entry<K, V> {
    key: K,
    value: V,
    until: Instant,
    permit: Permit,
}

impl<K: Copy + Eq + Hash, V> Recent<K, V> {
    /// An empty cache whose entries live for `life`.
    pub fn new(ceiling: Ceiling, life: Duration) -> Self {
        let (numbers, entries, by_tenant) = Default::default();
        Recent { ceiling, life, last: 0, numbers, entries, by_tenant }
    }

    /// Sets the life of the entries that are inserted from now on.
    pub fn set_life(&mut self, life: Duration) {
        self.life = life;
    }

    /// The value of a key, if it is still kept.
    pub fn get(&self, key: K, now: Instant) -> Option<&V> {
        let entry = self.entries.get(self.numbers.get(&key)?)?;
        (now < entry.until).then_some(&entry.value)
    }

    /// Keeps a value that takes `amount` of the ceiling.
    pub fn insert(&mut self, tenant: &TenantId, key: K, value: V, amount: u64, now: Instant) {
        self.remove(key);
        while let Some((&oldest, _)) = self.entries.first_key_value().filter(|(_, entry)| entry.until <= now)
        {
            self.forget(oldest);
        }
        // Evict until the value fits: the tenant's own oldest entry if it has reached its share, otherwise the oldest
        // entry of all. If nothing is left to evict, the value is not stored.
        let permit = loop {
            let oldest = match self.ceiling.try_take(Some(tenant), amount) {
                Ok(permit) => break permit,
                Err(full) if full.is_share => {
                    self.by_tenant.range((tenant.clone(), 0)..).next().map(|(_, number)| *number)
                }
                Err(_) => self.entries.keys().next().copied(),
            };
            let Some(oldest) = oldest else { return };
            self.forget(oldest);
        };
        self.last += 1;
        self.numbers.insert(key, self.last);
        self.by_tenant.insert((tenant.clone(), self.last));
        self.entries.insert(self.last, Entry { key, value, until: now + self.life, permit });
    }

    /// Forgets a key.
    pub fn remove(&mut self, key: K) {
        if let Some(&number) = self.numbers.get(&key) {
            self.forget(number);
        }
    }

    fn forget(&mut self, number: u64) {
        let Some(Entry { key, permit, .. }) = self.entries.remove(&number) else { return };
        self.numbers.remove(&key);
        if let Some(tenant) = permit.tenant() {
            self.by_tenant.remove(&(tenant.clone(), number));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_tenant_pushes_out_its_own_entries_and_time_all() {
        let (ceiling, now, life) = (Ceiling::new("things", 100, 10), Instant::now(), Duration::from_secs(9));
        let mut recent = Recent::new(ceiling.clone(), life);
        let (quiet, loud) = ("quiet".parse().unwrap(), "loud".parse().unwrap());
        recent.insert(&quiet, 0, (), 1, now);
        for key in 1..=1_000 {
            recent.insert(&loud, key, (), 1, now);
        }
        let kept: Vec<_> = (0..=1_000).filter(|key| recent.get(*key, now).is_some()).collect();
        assert_eq!(kept, [0].into_iter().chain(951..=1_000).collect::<Vec<_>>());

        assert!(recent.get(0, now + life).is_none());
        recent.insert(&loud, 7, (), 1, now + life);
        assert_eq!((ceiling.figure().used, recent.numbers.len(), recent.by_tenant.len()), (1, 1, 1));
        // If many tenants fill the whole, the oldest entries go.
        for key in 100..300 {
            recent.insert(&format!("t{key}").parse().unwrap(), key, (), 1, now + life);
        }
        assert!(recent.get(199, now + life).is_none() && recent.get(200, now + life).is_some());
    }
}
