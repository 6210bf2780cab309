//! Refuses a request that would pass a limit on money only because it does not state its cost.

use std::sync::Arc;

use crate::answer::Refusal;
use crate::apply::invalid;
use crate::book::{Book, Path};
use crate::capacity::ReserveOptions;
use crate::command::Request;
use crate::unit::Unit;

impl Book {
    /// Only a gateway knows whether a model has a price, and only the book knows whether a limit is finite for this subject.
    #[inline]
    pub(crate) fn check_stated_money(
        &self,
        path: &Path,
        request: &Request,
        options: &ReserveOptions,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        if !options.needs_money || request.amounts.get(Unit::Micros).is_some() {
            return Ok(());
        }
        let Some(published) = self.plan() else { return Ok(()) };
        for leg in path.legs.iter().filter(|leg| leg.unit == Unit::Micros) {
            let key = Arc::new(path.lineage_names(&published.plan.limits[leg.limit]).to_key());
            if self.project(&key, leg.unit, now_ms)?.is_some_and(|(lineage, _)| !lineage.is_unlimited()) {
                let problem = format!(
                    "micros is missing: the model has a price, and the limit {} counts money; state the most that the request may \
                     cost, in millionths of the currency",
                    key.limit
                );
                return Err(invalid("amounts", problem));
            }
        }
        Ok(())
    }
}
