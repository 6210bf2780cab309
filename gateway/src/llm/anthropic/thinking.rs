//! Keeps the reasoning budget of a Messages API request within `max_tokens`. `max_tokens` includes the reasoning.

use serde_json::Value;

use crate::llm::body::{Body, to_whole_number};

/// The smallest `budget_tokens` that the provider accepts.
const BUDGET_MIN: u64 = 1_024;

/// Shortens the reasoning in proportion, since `max_tokens` was lowered from `requested` to `most`. So the answer keeps its share.
/// If the smallest budget does not fit, the model answers without reasoning.
pub(super) fn shorten(body: &mut Body, requested: u64, most: u64) {
    // What the gateway cannot read is left to the provider.
    let Ok(Some(mut thinking)) = body.read_options("thinking") else { return };
    let Some(budget) = thinking.get("budget_tokens").and_then(to_whole_number) else { return };
    if most <= BUDGET_MIN {
        return remove(body);
    }
    let share = u128::from(budget) * u128::from(most) / u128::from(requested.max(1));
    let share = u64::try_from(share).unwrap_or(u64::MAX).clamp(BUDGET_MIN, most - 1);
    if share < budget {
        thinking.insert("budget_tokens".to_owned(), share.into());
        body.set("thinking", &thinking);
    }
}

/// Removes the reasoning option, and the settings that the provider accepts only together with reasoning.
pub(super) fn remove(body: &mut Body) {
    body.remove("thinking");
    let Ok(Some(mut management)) = body.read_options("context_management") else { return };
    let Some(Value::Array(edits)) = management.get_mut("edits") else { return };
    let before = edits.len();
    edits.retain(|edit| {
        let kind = edit.get("type").and_then(Value::as_str);
        !kind.is_some_and(|kind| kind.starts_with("clear_thinking"))
    });
    match (edits.len() == before, edits.is_empty()) {
        (true, _) => {}
        (false, true) => body.remove("context_management"),
        (false, false) => body.set("context_management", &management),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;
    use crate::llm::{Form, bound_completion};

    /// The request after its completion was limited to `most` tokens.
    fn bounded(request: Value, most: u64) -> Value {
        let mut body = Body::parse(request.to_string().as_bytes()).unwrap();
        bound_completion(Form::Messages, &mut body, most).unwrap();
        serde_json::from_slice(&body.to_bytes()).unwrap()
    }

    #[test]
    fn reasoning_stays_below_the_limit() {
        let budget = |most: u64, budget: u64| {
            let thinking = json!({"type": "enabled", "budget_tokens": budget});
            let request = bounded(json!({"max_tokens": 16_000, "thinking": thinking}), most);
            (request["max_tokens"].as_u64().unwrap(), request["thinking"]["budget_tokens"].as_u64())
        };
        assert_eq!(budget(20_000, 10_000), (16_000, Some(10_000)));
        assert_eq!(budget(4_000, 10_000), (4_000, Some(2_500)));
        assert_eq!(budget(4_000, 1_100), (4_000, Some(1_024)));
        assert_eq!(budget(1_025, 10_000), (1_025, Some(1_024)));
        assert_eq!(budget(1_024, 10_000), (1_024, None));
        assert_eq!(budget(1, 10_000), (1, None));
        let as_float = json!({"type": "enabled", "budget_tokens": 10_000.0});
        let request = bounded(json!({"max_tokens": 16_000.0, "thinking": as_float}), 4_000);
        assert_eq!(request["thinking"]["budget_tokens"], 2_500);
        // With tools, a budget may be above the limit.
        assert_eq!(budget(4_000, 32_000), (4_000, Some(3_999)));
        for most in 1..3_000 {
            let (limit, left) = budget(most, 10_000);
            assert!(left.is_none_or(|left| (BUDGET_MIN..limit).contains(&left)), "{most}: {left:?}");
        }
    }

    #[test]
    fn other_wishes_stay() {
        for thinking in [json!({"type": "adaptive"}), json!({"type": "disabled"}), json!("odd"), json!(null)]
        {
            let request = json!({"max_tokens": 9_000, "thinking": thinking, "system": "a"});
            let wanted = json!({"max_tokens": 100, "thinking": thinking, "system": "a"});
            assert_eq!(bounded(request, 100), wanted);
        }
    }

    #[test]
    fn without_reasoning_none_is_cleared() {
        let (thoughts, tools) =
            (json!({"type": "clear_thinking_20251015"}), json!({"type": "clear_tool_uses"}));
        let left = |edits: Value| {
            let thinking = json!({"type": "enabled", "budget_tokens": 2_000});
            let request =
                json!({"max_tokens": 9_000, "thinking": thinking, "context_management": {"edits": edits}});
            bounded(request, 100)["context_management"].clone()
        };
        assert_eq!(left(json!([thoughts, tools])), json!({"edits": [tools]}));
        assert_eq!(left(json!([thoughts])), Value::Null);
        assert_eq!(left(json!([tools])), json!({"edits": [tools]}));
        assert_eq!(left(json!(7)), json!({"edits": 7}));
    }
}
