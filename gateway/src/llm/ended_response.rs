//! What an ended background response says about its usage, without its content. The gateway's journal stores it as JSON.

use std::collections::BTreeMap;

use holdfast_proto::ledger::plan::{Metered, TokenClasses};
use serde::{Deserialize, Serialize};

use super::{Answer, AnswerNames, BACKGROUND_FORM, Usage, read_named_answer};

/// All that the bill of a background response needs, besides its prices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedResponse {
    usage: Option<StoredUsage>,
    /// As [`Answer::completion`].
    pub(crate) completion: Option<u64>,
    pub(crate) names: AnswerNames,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredUsage {
    total: u64,
    #[serde(with = "StoredTokens")]
    classes: TokenClasses,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "TokenClasses")]
pub(super) struct StoredTokens {
    input: u64,
    output: u64,
    cached: u64,
    reasoning: u64,
    cache_write: u64,
    cache_write_hour: u64,
    audio_input: u64,
    audio_output: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Metered")]
pub(super) struct StoredMetered {
    #[serde(with = "StoredTokens")]
    tokens: TokenClasses,
    quantities: BTreeMap<String, u64>,
    options: BTreeMap<String, String>,
}

impl EndedResponse {
    pub(crate) fn read(body: &[u8]) -> EndedResponse {
        let (Answer { usage, completion, .. }, names) = read_named_answer(BACKGROUND_FORM, body);
        let usage = usage.map(|Usage { total, classes }| StoredUsage { total, classes });
        EndedResponse { usage, completion, names }
    }

    pub(crate) fn usage(&self) -> Option<Usage> {
        self.usage.map(|StoredUsage { total, classes }| Usage { total, classes })
    }

    /// Whether the response says how many tokens the model has written.
    pub(crate) fn reports_completion(&self) -> bool {
        self.usage.is_some_and(|usage| usage.classes.completion() > 0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn stored_text_does_not_change_by_accident_and_has_no_content() {
        let body = json!({
            "id": "resp_1", "model": "large-2025", "status": "completed", "service_tier": "flex",
            "output": [
                {"type": "web_search_call", "action": {"type": "search", "query": "private"}},
                {"type": "message", "content": [{"type": "output_text", "text": "private"}]},
            ],
            "tool_usage": {"image_gen": {"input_tokens": 5, "output_tokens": 6}},
            "usage": {
                "input_tokens": 10, "output_tokens": 20, "total_tokens": 30, "cost": 0.5,
                "iterations": [{"type": "advisor_message", "model": "small", "input_tokens": 1, "output_tokens": 2}],
            },
        });
        let tokens = |input: u64, output: u64| -> Value {
            json!({
                "input": input, "output": output, "cached": 0, "reasoning": 0,
                "cache_write": 0, "cache_write_hour": 0, "audio_input": 0, "audio_output": 0,
            })
        };
        let wanted = json!({
            "usage": {"total": 33, "classes": tokens(11, 22)},
            "completion": null,
            "names": {"id": "resp_1", "model": "large-2025", "charges": {
                "options": {"service_tier": "flex"},
                "quantities": {},
                "numbers": {"cost": 1},
                "counted": {"web_search_requests": 1},
                "attempts": [{"model": "small", "tokens": tokens(1, 2)}],
                "pictures": {"tokens": tokens(5, 6), "quantities": {"image_output": 6}, "options": {}},
                "reported": 500_000,
            }},
        });
        let response = EndedResponse::read(body.to_string().as_bytes());
        assert_eq!(serde_json::to_value(&response).unwrap(), wanted);
        assert_eq!(serde_json::from_value::<EndedResponse>(wanted).unwrap(), response);
    }
}
