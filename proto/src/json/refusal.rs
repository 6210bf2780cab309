//! A request that a limit has refused.

use holdfast_ledger::answer::Reason;
use serde_json::{Map, Value};

use super::{instant, put_u64};
use crate::failure::Failure;

/// What programs need of a refusal: which limit refused, and when to come back. `remaining`: what the caller has left of that
/// limit, if it may know. After a freeze no limit is named, since none has refused.
/// A limit that is keyed by labels adds them, and the command that raises it.
pub fn refusal_members(
    failure: &Failure,
    retry_after_ms: Option<u64>,
    remaining: Option<u64>,
) -> Map<String, Value> {
    let by = failure.facts.rejection.as_ref().filter(|no| no.reason != Reason::Frozen);
    let mut members = Map::new();
    members.insert("reason".into(), "REJECTED".into());
    members.insert("cause".into(), failure.reason.as_str().into());
    members.insert("limit".into(), by.map(|no| no.limit.as_str()).into());
    members.insert("level".into(), by.map(|no| no.level.as_str()).into());
    members.insert("unit".into(), by.map(|no| no.unit.as_str()).into());
    members.insert("reset_at".into(), by.and_then(|no| no.reset_at_ms).map(instant).into());
    let metadata = &failure.facts.metadata;
    let labels = metadata
        .iter()
        .filter_map(|(fact, value)| Some((fact.strip_prefix("label.")?.to_owned(), value.as_str().into())));
    let labels: Map<String, Value> = labels.collect();
    if !labels.is_empty() {
        members.insert("labels".into(), labels.into());
    }
    members.extend(metadata.get("raise").map(|command| ("raise".into(), command.as_str().into())));
    for (name, value) in [("retry_after_ms", retry_after_ms), ("remaining", remaining)] {
        match value {
            Some(value) => put_u64(&mut members, name, value),
            None => drop(members.insert(name.into(), Value::Null)),
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::answer::Rejection;
    use holdfast_ledger::plan::Level;
    use holdfast_ledger::unit::Unit;
    use serde_json::json;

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
            };
            let failure = Failure::from(&rejection);
            Value::Object(refusal_members(&failure, failure.facts.retry_after_ms, Some(7)))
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
