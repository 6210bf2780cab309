//! The JSON document for a refused request: which limit has refused it, and when to try again.

use holdfast_ledger::answer::Reason;

use super::{Instant, Labels, LevelName, UnitName};
use crate::documents;
use crate::failure::Failure;
use crate::words::Word;

documents! {
    /// What programs need of a refusal
    pub struct Refusal::of(failure: &Failure, retry_after_ms: Option<u64>, remaining: Option<u64>) {
        ..by: RefusedBy = RefusedBy::of(failure, retry_after_ms),
        reason: &'static str = "REJECTED",
        /// `null`: the limit is shared with other tenants, or has no amount
        remaining: Option<u64> = remaining,
        /// Set if the request waits in line. Ask again after `retry_after_ms`, with a new id and this `place`
        place?: Option<String> = failure.waiting().map(|waiting| waiting.place.to_string()),
        /// With `place`: how much longer the request can wait
        waiting_ms?: Option<u64> = failure.waiting().map(|waiting| waiting.left_ms),
    }

    /// Which limit has refused, and when to come back. After a freeze no limit is named, since none has refused
    pub struct RefusedBy::of(failure: &Failure, retry_after_ms: Option<u64>)
        let by = failure.facts.rejection.as_ref().filter(|no| no.reason != Reason::Frozen);
        let facts = &failure.facts.metadata;
    {
        cause: &'static str = failure.reason.as_str(),
        limit: Option<String> = by.map(|no| no.limit.to_string()),
        level: Option<LevelName> = by.map(|no| LevelName(no.level.number())),
        unit: Option<UnitName> = by.map(|no| UnitName(no.unit.number())),
        /// The plan's name for the unit, such as `credits`
        unit_name?: Option<String> = by.and(failure.unit_name()).map(Into::into),
        reset_at: Option<Instant> = by.and_then(|no| no.reset_at_ms).map(Instant),
        /// `null`: waiting does not help, or the time is not known
        retry_after_ms: Option<u64> = retry_after_ms,
        /// The labels by which the limit that refused is keyed
        labels?: Labels =
            Labels(facts.iter().filter_map(|(fact, value)| Some((fact.strip_prefix("label.")?.into(), value.clone()))).collect()),
        /// The command with which an operator raises that limit for these labels
        raise?: Option<String> = facts.get("raise").cloned(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::answer::Rejection;
    use holdfast_ledger::plan::Level;
    use holdfast_ledger::unit::Unit;
    use serde_json::{Value, json};

    use super::*;
    use crate::reasons::ErrorReason;

    #[test]
    fn a_refusal_names_its_limit_and_a_freeze_names_none() {
        let refused = |reason: Reason| {
            let rejection = Rejection {
                generation: 3,
                limit: "month".parse().expect("a limit"),
                level: Level::Tenant,
                unit: Unit::Tokens,
                reason,
                reset_at_ms: Some(60_000),
                retry_after_ms: Some(1_500),
                may_degrade: false,
            };
            let failure = Failure::from(&rejection);
            crate::json::value(Refusal::of(&failure, failure.facts.retry_after_ms, Some(7)))
        };
        let spent = json!({
            "reason": "REJECTED", "cause": ErrorReason::RejectedSpent.as_str(), "limit": "month", "level": "tenant",
            "unit": "tokens", "reset_at": "1970-01-01T00:01:00Z", "retry_after_ms": 1_500, "remaining": 7,
        });
        assert_eq!(refused(Reason::Spent), spent);
        let frozen = refused(Reason::Frozen);
        assert_eq!((&frozen["cause"], &frozen["limit"]), (&json!("REJECTED_FROZEN"), &Value::Null));
    }
}
