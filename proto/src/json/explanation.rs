//! The limits that apply to a request, and the decision that it would get.

use serde_json::{Map, Value, json};

use super::words::{reason, tier};
use super::{
    instant, labels_document, lane, put_u64, quota_line_document, refusal_members, subject_document,
};
use crate::v1::explain_response::Decision;
use crate::{ErrorReason, Failure, v1};

/// The limits and the decision.
pub fn explanation_document(answer: &v1::ExplainResponse) -> Map<String, Value> {
    let mut object = Map::new();
    put_u64(&mut object, "revision", answer.revision);
    put_u64(&mut object, "generation", answer.generation);
    let skipped = answer.skipped.iter().map(|skipped| json!({"limit": skipped.limit, "why": skipped.why}));
    let admitted = match answer.decision {
        Some(Decision::Admitted(found)) => Some(tier(found)),
        _ => None,
    };
    let members: [(&str, Value); 9] = [
        ("at", instant(answer.at_ms).into()),
        ("route", answer.route.clone().into()),
        ("lane", lane(answer.shadow).into()),
        ("labels", labels_document(&answer.labels)),
        ("limits", answer.limits.iter().map(limit_document).collect()),
        ("skipped", skipped.collect()),
        ("admitted", admitted.is_some().into()),
        ("tier", admitted.into()),
        ("refusal", explained_refusal(answer).map(|failure| refusal_document(&failure)).into()),
    ];
    object.extend(members.map(|(key, value)| (key.to_owned(), value)));
    object
}

/// The failure that a reserve would get.
pub fn explained_refusal(answer: &v1::ExplainResponse) -> Option<Failure> {
    let Some(Decision::Refused(wire)) = &answer.decision else { return None };
    // A newer member may give a reason that this program does not know.
    let unknown = |_| Failure::new(ErrorReason::Unsupported, wire.message.clone());
    Some(Failure::try_from(wire.clone()).unwrap_or_else(unknown))
}

fn refusal_document(failure: &Failure) -> Map<String, Value> {
    let mut object = refusal_members(failure, failure.facts.retry_after_ms, None);
    object.remove("remaining");
    object.insert("reason".into(), failure.reason.as_str().into());
    object.insert("message".into(), failure.message.clone().into());
    object
}

fn limit_document(limit: &v1::ExplainedLimit) -> Value {
    let mut object = subject_document(&limit.subject.clone().unwrap_or_default());
    object.insert("quota".into(), limit.quota.as_ref().map(quota_line_document).into());
    object.insert("asked".into(), Value::Null);
    limit.asked.into_iter().for_each(|asked| put_u64(&mut object, "asked", asked));
    let source = limit.source().as_str_name().trim_start_matches("AMOUNT_SOURCE_").to_lowercase();
    object.insert("source".into(), source.into());
    object.extend(limit.tier.clone().map(|tier| ("source_tier".to_owned(), tier.into())));
    if let Some(set) = &limit.set {
        let mut entry = subject_document(&set.subject.clone().unwrap_or_default());
        entry.insert("set_at".into(), instant(set.set_at_ms).into());
        entry.insert("actor".into(), set.actor.clone().into());
        object.insert("source_set".into(), entry.into());
    }
    object.insert("refuses".into(), (limit.refuses != 0).then(|| reason(limit.refuses)).into());
    object.into()
}
