//! The command `Reserve` decides whether a request fits its limits. It finds the request's path and touches each
//! lineage on it. Then it holds the amounts on all of them, or on none. `book/mod.rs` has an example.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::apply::request_checks::{check_gateway_options, no_plan_refusal};
use crate::book::{Admission, Book, Ceiling, Path};
use crate::capacity::ReserveOptions;
use crate::command::Reserve;
use crate::labels::SentLabels;
use crate::record::Lane;

impl Book {
    /// `by_gateway`: a gateway runs the request itself.
    pub(super) fn apply_reserve(
        &mut self,
        reserve: &Reserve,
        labels: &SentLabels,
        options: &ReserveOptions,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        check_gateway_options(options, by_gateway)?;
        // The labels that the caller names are part of the request's digest. So the same id with other labels is a
        // conflict.
        let labelled;
        let reserve = if labels.named.is_empty() {
            reserve
        } else {
            labelled = Reserve {
                request_digest: labels.named.digest_with(reserve.request_digest),
                ..reserve.clone()
            };
            &labelled
        };
        if let Some(found) = self.find_by_id_or_key(reserve) {
            if let Some(row_index) = self.find_retried_by_key(found, reserve, options) {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            return self.repeat_reserve(found, reserve, by_gateway);
        }
        self.check_id_is_fresh(reserve.id)?;
        self.check_ceiling(Ceiling::OpenReservations, Some(&reserve.request.tenant))?;
        self.check_ceiling(Ceiling::Reservations, Some(&reserve.request.tenant))?;
        let other_names = &options.other_names;
        // A reserve for one attempt at a provider uses the limits of that upstream, and its path is not cached.
        if let Some(upstream) = &options.upstream {
            let mut path = Path::from_upstream_attempt(
                &self.generations,
                &reserve.request,
                other_names,
                upstream,
                by_gateway,
            )?;
            return self.reserve_on_path(&mut path, reserve, options, by_gateway);
        }
        let (cache_index, mut path) =
            self.derived.paths.lend(&self.generations, &reserve.request, other_names, labels)?;
        let answer = match path.lane {
            Lane::Enforced => self.reserve_on_path(&mut path, reserve, options, by_gateway),
            Lane::Shadow => self.reserve_in_shadow(&mut path, reserve, options, by_gateway),
        };
        self.derived.paths.give_back(cache_index, path);
        answer
    }

    fn reserve_on_path(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        options: &ReserveOptions,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let route = &plan.routes[path.route];
        let requested = path.check_request(&reserve.request, route)?;
        path.check_labels()?;
        let hold_ttl_ms = reserve.request.hold_ttl_ms.unwrap_or(route.hold_ttl_ms);
        let grace_ms = plan.expiring_grace_ms;
        self.check_accounts_under_old_rules(Lane::Enforced)?;
        self.check_legs(path)?;
        let unopened = self.touch_path(path, &requested)?;
        let rate_tokens = self.find_rate_tokens(path, &reserve.request, options, &unopened);
        let granted = self.grant(path, &requested, rate_tokens, &reserve.request, options, &unopened);
        let (amounts, tier) =
            granted.inspect_err(|_| self.note_refusal(path, &reserve.request.amounts_least()))?;
        self.check_new_accounts(&unopened)?;
        let legs = self.hold_path(path, &amounts, rate_tokens, unopened);
        let admission = Admission {
            requested,
            amounts,
            rate_tokens,
            tier,
            legs,
            shadow: None,
            hold_ttl_ms,
            grace_ms,
            by_gateway,
        };
        Ok(self.book_reservation(path, reserve, admission))
    }

    /// Stores a reservation whose legs are held already.
    pub(super) fn book_reservation(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        admission: Admission,
    ) -> CommandOutcome {
        let row = self.new_reservation(path, reserve, admission);
        let applied = self.answer_with_receipt(&row);
        // If the next command starts this reservation, that command stores the row. So the row is written only once.
        if self.derived.start_follows && self.current_state(&row) == State::Reserved {
            self.derived.unstored = Some(row);
        } else {
            self.store_new_reservation(&row);
        }
        applied
    }
}
