//! Admits a request for which the ledger gave no decision, for example in an outage. If the request's route allows it,
//! the request runs on an emergency shard or uncounted.

use holdfast_proto::ledger::answer;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::Route;
use holdfast_proto::ledger::record::Lane;

use super::decide::{Decision, Obstacle, decide};
use super::{Admission, AdmitOptions, Backing, Candidate, OutageFallback, Refusal};
use crate::admission::engine::link::outage::Outage;
use crate::admission::engine::reports::traffic::OutageResult;

impl Admission {
    /// Whether a request runs uncounted while the ledger does not answer.
    pub fn passes_in_outage(&self, request: &Request) -> bool {
        let Some(policy) = self.policy() else { return false };
        policy.route_for(request).zip(policy.lane(request)).is_some_and(|(route, lane)| {
            decide(Obstacle::Outage, route.on_unavailable, lane, OutageFallback::default()) == Decision::Pass
        })
    }

    /// Returns `refusal` if it is a real decision about the request, or if the request must not run without the ledger.
    pub(super) fn admit_without_ledger(
        &self,
        candidate: &Candidate<'_>,
        refusal: Refusal,
    ) -> Result<Backing, Refusal> {
        let Candidate { request, options, policy } = candidate;
        let Some(obstacle) = find_obstacle(&refusal, options) else { return Err(refusal) };
        let Some((route, lane)) = policy.route_for(request).zip(policy.lane(request)) else {
            return Err(refusal);
        };
        let decision = decide(obstacle, route.on_unavailable, lane, options.without_ledger);
        if decision == Decision::Refuse {
            return Err(refusal);
        }

        // If it passes the rules, the request runs on an emergency shard, or uncounted.
        self.check_rules(candidate, route, lane)?;
        let outage = match refusal {
            Refusal::Unavailable(outage) => outage,
            _ => Outage::other("the ledger is busy"),
        };
        let count = |result: OutageResult| self.traffic.count_in_outage(request, result, &self.breaker);
        if decision == Decision::UseShard {
            return match self.shards.admit(request, policy, options.may_shorten_on_shard) {
                Ok(run) => {
                    count(OutageResult::OnShard);
                    Ok(Backing::Shard(Box::new(run), outage))
                }
                Err(no_shard) => {
                    Err(Refusal::Unavailable(Outage { why: format!("{}; {no_shard}", outage.why), ..outage }))
                }
            };
        }
        if obstacle == Obstacle::Outage {
            count(OutageResult::Uncounted);
        }
        // No warning in a dry run, where the request would not count against a real limit anyway.
        if lane == Lane::Enforced {
            self.metrics.uncounted.inc();
            tracing::warn!(
                tenant = request.tenant.as_str(),
                route = request.route.as_str(),
                why = outage.why,
                "a request was admitted UNCOUNTED, since the ledger did not decide and the route has `on_unavailable: open`"
            );
        }
        Ok(Backing::Uncounted)
    }

    /// Makes those checks of the ledger that need no balance.
    fn check_rules(&self, candidate: &Candidate<'_>, route: &Route, lane: Lane) -> Result<(), Refusal> {
        let Candidate { request, policy, .. } = candidate;
        self.keys.check(candidate)?;
        route.check_request(request, lane).map_err(|invalid| Refusal::Invalid((&invalid).into()))?;
        policy.check_labels(request).map_err(|invalid| Refusal::Invalid(invalid.into()))?;
        if let Some(rejection) = self.freezes.find_rejection(request, policy)
            && lane == Lane::Enforced
        {
            return Err(Refusal::Limit((&answer::Refusal::Rejected(rejection)).into()));
        }
        Ok(())
    }
}

/// Why the ledger gave no decision. `None` if it did decide. `options.detector` is set for callers with a very short
/// deadline. It tells a real outage from a late answer.
fn find_obstacle(refusal: &Refusal, options: &AdmitOptions<'_>) -> Option<Obstacle> {
    Some(match (refusal, options.detector) {
        (Refusal::Limit(_) | Refusal::Repeated(_) | Refusal::Invalid(_), _) => return None,
        (Refusal::Unavailable(_), Some(detector)) if detector.outage().is_none() => Obstacle::Delay,
        (Refusal::Unavailable(_), _) => Obstacle::Outage,
        // An overload counts only as a delay if the tenant has not caused it: the tenant is within its share of waiting
        // calls, or an outage has filled that share with normal traffic.
        (Refusal::Busy(failure), Some(detector))
            if !failure.is_over_share() || detector.outage().is_some() =>
        {
            Obstacle::Delay
        }
        (Refusal::Busy(_), _) => Obstacle::Overload,
    })
}
