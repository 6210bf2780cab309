//! Gives a request the prices of its time. A request keeps the policy of its admission, so it pays these prices however long it runs.

use std::sync::{Arc, OnceLock};

use holdfast_proto::ledger::plan::PriceBook;

use super::{Policy, empty_cache};

/// The beginning of a period with other prices, ms, and its policy once a request has needed it.
type Period = (u64, OnceLock<Arc<Policy>>);

/// The periods of one policy, in their order.
#[derive(Debug, Default)]
pub(super) struct Periods(OnceLock<Vec<Period>>);

/// A policy is copied in order to change it, so the copy needs periods of its own.
impl Clone for Periods {
    fn clone(&self) -> Periods {
        Periods::default()
    }
}

impl Policy {
    /// This policy with the prices that are in force at a time of the ledger. Do not call it on its own result.
    pub fn at(self: Arc<Self>, now_ms: u64) -> Arc<Policy> {
        let Some(book) = &self.plan.prices else { return self };
        let list_periods =
            || book.list_changes().iter().map(|from| (from.unix_ms(), OnceLock::new())).collect();
        let periods = self.periods.0.get_or_init(list_periods);
        let begun = &periods[..periods.partition_point(|(from_ms, _)| *from_ms <= now_ms)];
        let Some((from_ms, policy)) = begun.last() else { return self };
        Arc::clone(policy.get_or_init(|| {
            let later_prices = Some(Arc::new(book.at(*from_ms)));
            Arc::new(Policy { later_prices, known_models: empty_cache(), ..Policy::clone(&self) })
        }))
    }

    /// The prices that are in force.
    pub fn prices(&self) -> Option<&PriceBook> {
        self.later_prices.as_deref().or(self.plan.prices.as_ref())
    }
}
