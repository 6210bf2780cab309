//! The JSON document that explains a request: which limits apply to it, and whether it would be admitted.

use holdfast_ledger::{Amounts, Unit};

use super::words::reason;
use super::{Instant, Labels, LaneName, Limit, RefusedBy, SubjectNames, TierName};
use crate::figures::explain_spent_limit;
use crate::v1::explain_response::Decision;
use crate::words::Word;
use crate::{ErrorReason, Failure, documents, v1};

documents! {
    /// The limits of a request, and the decision
    pub struct Explained::of(answer: &v1::ExplainResponse)
        let tier = if let Some(Decision::Admitted(tier)) = answer.decision { Some(TierName(tier)) } else { None };
    {
        admitted: bool = tier.is_some(),
        tier: Option<TierName> = tier,
        refusal: Option<ExplainedRefusal> = explained_refusal(answer).as_ref().map(ExplainedRefusal::of),
        revision: u64 = answer.revision,
        generation: u64 = answer.generation,
        at: Instant = Instant(answer.at_ms),
        route: String = answer.route.clone(),
        lane: LaneName = LaneName(answer.shadow),
        labels: Labels = Labels::of(&answer.labels),
        limits: Vec<ExplainedLimit> = answer.limits.iter().map(ExplainedLimit::of).collect(),
        skipped: Vec<SkippedLimit> = answer.skipped.iter().map(SkippedLimit::of).collect(),
        /// The line or the quota at which the request stops. `admitted` is for a request that does not wait
        stop?: Option<ExplainedStop> = answer.stop.as_ref().map(ExplainedStop::of),
    }

    pub struct ExplainedStop::of(stop: &v1::ExplainedStop) {
        limit: String = stop.limit.clone(),
        /// For the quota of a provider
        upstream: Option<String> = stop.upstream.clone(),
        /// 0: the request cannot wait
        wait_max_ms: u64 = stop.wait_max_ms,
        /// Of the requests that the caller may see
        waiting: u64 = stop.waiting,
        longest_wait_ms: u64 = stop.longest_wait_ms,
    }

    pub struct ExplainedRefusal::of(failure: &Failure) {
        ..by: RefusedBy = RefusedBy::of(failure, failure.facts.retry_after_ms),
        reason: &'static str = failure.reason.as_str(),
        message: String = failure.message.clone(),
    }

    pub struct ExplainedLimit::of(limit: &v1::ExplainedLimit) {
        ..subject: SubjectNames = SubjectNames::of(&limit.subject.clone().unwrap_or_default()),
        quota: Option<Limit> = limit.quota.as_ref().map(Limit::of),
        asked: Option<u64> = limit.asked,
        source: String = limit.source().as_str_name().trim_start_matches("AMOUNT_SOURCE_").to_lowercase(),
        source_tier?: Option<String> = limit.tier.clone(),
        source_set?: Option<AmountSource> = limit.set.as_ref().map(AmountSource::of),
        refuses: Option<String> = (limit.refuses != 0).then(|| reason(limit.refuses)),
    }

    /// The command that has set an amount
    pub struct AmountSource::of(set: &v1::AmountEntry) {
        ..subject: SubjectNames = SubjectNames::of(&set.subject.clone().unwrap_or_default()),
        set_at: Instant = Instant(set.set_at_ms),
        actor: String = set.actor.clone(),
    }

    pub struct SkippedLimit::of(skipped: &v1::SkippedLimit) {
        limit: String = skipped.limit.clone(),
        why: String = skipped.why.clone(),
    }
}

/// The failure that a reserve would get.
pub fn explained_refusal(answer: &v1::ExplainResponse) -> Option<Failure> {
    let Some(Decision::Refused(wire)) = &answer.decision else { return None };
    // A newer member may give a reason that this program does not know.
    let unknown = |_| Failure::new(ErrorReason::Unsupported, wire.message.clone());
    let mut failure = Failure::try_from(wire.clone()).unwrap_or_else(unknown);

    // As in a gateway's refusal, the message names a spent limit first.
    let refusing = answer.limits.iter().filter(|limit| limit.refuses != 0);
    let mut asked = Amounts::NONE;
    for limit in refusing.clone() {
        if let Some(unit) = limit.quota.as_ref().and_then(|row| Unit::of_number(row.unit)) {
            asked.set(unit, asked.get(unit).max(limit.asked));
        }
    }
    if let Some(message) =
        explain_spent_limit(&failure, refusing.filter_map(|limit| limit.quota.as_ref()), asked)
    {
        failure.message = message;
    }
    Some(failure)
}
