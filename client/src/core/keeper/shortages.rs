//! Remembers which limits have refused requests recently, so that the gateway keeps no emergency shards that take from
//! them.

use std::collections::BTreeMap;

use holdfast_proto::ledger::ids::{ModelName, RegionName, RouteName, TenantId};
use holdfast_proto::ledger::plan::Match;

use crate::core::wallet::{NamedSubject, ShardSubject};
use crate::limits::PLACES_SHORT_MAX;

/// Names one balance of a limit. All subjects that have the values that the limit is keyed by share it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The tenant; `None` if the limit is global.
    pub tenant: Option<TenantId>,
    /// The plan's route, if the limit is keyed by it.
    pub route: Option<RouteName>,
    /// The model, if the limit is keyed by it.
    pub model: Option<ModelName>,
    /// The region, if the limit is keyed by it.
    pub region: Option<RegionName>,
}

impl Place {
    #[cfg(feature = "admission")]
    pub(crate) fn contains(&self, subject: &ShardSubject) -> bool {
        Place::list_for_subject(subject).any(|balance| balance == *self)
    }

    /// All balances that a subject may count in: every combination of its values.
    fn list_for_subject(subject: &ShardSubject) -> impl Iterator<Item = Place> {
        // Each of the four bits says whether the balance is keyed by one of the values.
        (0..16u8).map(|keys| Place {
            tenant: (keys & 1 != 0).then(|| subject.tenant.clone()),
            route: (keys & 2 != 0).then(|| subject.route.clone()),
            model: subject.model.clone().filter(|_| keys & 4 != 0),
            region: subject.region.clone().filter(|_| keys & 8 != 0),
        })
    }
}

/// The balances of limits that have refused lately.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentShortages(BTreeMap<Place, Vec<Shortage>>);

/// The requests that a limit applies to, and the time of its last refusal.
#[derive(Clone, Debug)]
struct Shortage {
    matches: Match,
    at_ms: u64,
}

impl RecentShortages {
    /// Returns false if this shortage was known.
    pub(super) fn add(&mut self, balance: Place, matches: &Match, at_ms: u64) -> bool {
        // If the map is full, forget the older half of the balances.
        if self.0.len() >= PLACES_SHORT_MAX && !self.0.contains_key(&balance) {
            let last_ms = |shortages: &Vec<Shortage>| shortages.iter().map(|shortage| shortage.at_ms).max();
            let mut times: Vec<_> = self.0.values().map(last_ms).collect();
            let (_, median_ms, _) = times.select_nth_unstable(PLACES_SHORT_MAX / 2);
            self.0.retain(|_, shortages| last_ms(shortages) > *median_ms);
        }
        let shortages = self.0.entry(balance).or_default();
        if let Some(known) = shortages.iter_mut().find(|known| known.matches == *matches) {
            known.at_ms = at_ms;
            return false;
        }
        shortages.push(Shortage { matches: matches.clone(), at_ms });
        true
    }

    /// Whether a limit that applies to the subject has refused in the last `for_ms`.
    pub(super) fn has(&self, named: &NamedSubject, for_ms: u64, now_ms: u64) -> bool {
        let subject = &named.subject;
        let applies = |shortage: &Shortage| {
            now_ms < shortage.at_ms.saturating_add(for_ms) && shortage.matches.matches(&named.to_request())
        };
        !self.0.is_empty()
            && Place::list_for_subject(subject)
                .filter_map(|balance| self.0.get(&balance))
                .flatten()
                .any(applies)
    }

    /// Forgets refusals that are older than `after_ms`.
    pub(super) fn forget(&mut self, after_ms: u64, now_ms: u64) {
        self.0.retain(|_, shortages| {
            shortages.retain(|shortage| now_ms < shortage.at_ms.saturating_add(after_ms));
            !shortages.is_empty()
        });
    }
}
