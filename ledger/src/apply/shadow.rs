//! Applies a reserve in the shadow lane. The ledger records what the limits would decide, but no limit refuses the
//! request.

use std::sync::Arc;

use crate::answer::{Refusal, Rejection, Tier};
use crate::apply::request_checks::{check_form, find_unit_over_reservation_max};
use crate::book::{AdmittedTerms, Book, Granted, Legs, Path};
use crate::capacity::ReserveOptions;
use crate::command::{Request, Reserve};
use crate::record::Lane;
use crate::shadow::{ShadowDecision, Undecided};
use crate::unit::Amounts;

impl Book {
    /// Admits every well-formed request. If the shadow lane would admit the request, the amounts are held in that lane. If it
    /// would refuse, nothing is held, because a refused request uses nothing in the enforced lane either.
    pub(super) fn admit_in_shadow(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
    ) -> Result<AdmittedTerms, Refusal> {
        let request = &reserve.request;
        let (route, hold_times) = self.find_route_terms(path, request)?;
        let requested = check_form(request, route)?;
        let held = match find_unit_over_reservation_max(&requested, route) {
            Some(_) => Err(ShadowDecision::Undecided(Undecided::ReservationMax)),
            None => self.hold_in_shadow(path, &requested, request, reserve.options()),
        };
        let (decision, legs, rate_tokens) = match held {
            Ok((tier, legs, rate_tokens)) => (ShadowDecision::Admitted { tier }, legs, rate_tokens),
            Err(decision) => (decision, Legs::new(), None),
        };
        self.count_shadow(&path.subject, &decision);
        // Gateways act on the tier, and the shadow lane must not change what they do.
        let tier = Tier::Normal;
        let shadow = Some(Arc::new(decision));
        // The caller is granted all that it requested, even if less is held in the shadow lane.
        let amounts = requested;
        let by_gateway = reserve.by_gateway;
        Ok(AdmittedTerms {
            requested,
            amounts,
            rate_tokens,
            budget_hold: None,
            tier,
            legs,
            shadow,
            hold_times,
            by_gateway,
        })
    }

    /// Returns the tier, the legs, and what the rate legs among them hold.
    fn hold_in_shadow(
        &mut self,
        path: &mut Path,
        requested: &Amounts,
        request: &Request,
        options: &ReserveOptions,
    ) -> Result<(Tier, Legs, Option<u64>), ShadowDecision> {
        let is_full = |_| ShadowDecision::Undecided(Undecided::AccountsMax);
        self.check_accounts_under_old_rules(Lane::Shadow).map_err(is_full)?;
        self.check_legs(path).map_err(|_| ShadowDecision::Undecided(Undecided::LegsMax))?;
        let unopened = self
            .touch_path(path, requested)
            .map_err(|_| ShadowDecision::Undecided(Undecided::EpochBounds))?;
        let rate_tokens = self.find_rate_tokens(path, request, options, &unopened);
        let Granted { amounts, tier, .. } =
            self.grant(path, requested, rate_tokens, request, options, &unopened).map_err(|refusal| {
                let Some(rejection) = refusal.rejection() else {
                    return ShadowDecision::Undecided(Undecided::AccountsMax);
                };
                // A dry run changes no request.
                ShadowDecision::Rejected(Rejection { may_degrade: false, ..rejection.clone() })
            })?;
        self.check_new_accounts(&unopened).map_err(is_full)?;
        Ok((tier, self.hold_path(path, &amounts, rate_tokens, None, unopened), rate_tokens))
    }
}
