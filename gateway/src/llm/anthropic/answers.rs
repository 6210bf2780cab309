//! Reads the usage and measures the output in responses of Anthropic's Messages API, both whole and streamed. A
//! response consists of *blocks*, such as text, reasoning or a tool call.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::llm::answer::{Answer, AnswerMetadata, AnswerNames};
use crate::llm::json::FirstElements;
use crate::llm::size::{OutputSize, SealedSize, Size};
use crate::llm::stream::{Event, Meaning, Seen, read_as, step_of_part};
use crate::llm::usage::{Usage, UsageObject};
use crate::llm::verdict::Step;

/// The model's output in a block, or in the delta that an event adds to a block. These fields exclude the results of the
/// provider's own tools.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct Block {
    text: Option<OutputSize>,
    thinking: Option<OutputSize>,
    /// All the reasoning in encrypted form. `thinking` may be a summary of it, or empty.
    signature: Option<SealedSize>,
    /// Reasoning that the provider does not show.
    data: Option<SealedSize>,
    /// The name of a tool, and its input as a whole or in pieces.
    name: Option<OutputSize>,
    input: Option<OutputSize>,
    partial_json: Option<OutputSize>,
}

impl Block {
    /// The size of these fields. `shown` is the size of the reasoning in earlier pieces of the block. This call adds the
    /// reasoning of this piece to `shown`.
    fn measure_output(self, shown: &mut Size) -> Size {
        let mut size = self.data.unwrap_or_default().0;
        for part in [self.text, self.thinking, self.name, self.input, self.partial_json] {
            size.add(part.unwrap_or_default().0);
        }
        shown.add(self.thinking.unwrap_or_default().0);
        size.add(self.signature.unwrap_or_default().0.excess_over(*shown));
        size
    }
}

/// The text of an answer.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Blocks {
    content: Option<FirstElements<Block>>,
    error: Option<IgnoredAny>,
}

pub(super) fn read_answer(body: &[u8]) -> (Answer, AnswerNames) {
    Answer::read(body, usage_of, completion_of)
}

/// `None` if no prompt tokens are reported, which some proxies never know.
fn usage_of(usage: &UsageObject) -> Option<Usage> {
    usage.read().filter(|usage| usage.classes.prompt() > 0)
}

fn completion_of(body: &[u8]) -> Option<u64> {
    let answer = serde_json::from_slice::<Blocks>(body).ok()?;
    if answer.content.is_none() && answer.error.is_none() {
        return None;
    }
    let mut size = Size::default();
    for block in answer.content.into_iter().flat_map(|blocks| blocks.0) {
        size.add(block.measure_output(&mut Size::default()));
    }
    Some(size.tokens())
}

pub(super) fn read_event<'a>(event: &Event<'a>, _data: &'a [u8], seen: &mut Seen) -> Option<Meaning<'a>> {
    let kind = match event.kind() {
        "content_block_start" => {
            seen.shown = Size::default();
            seen.names.charges.note_item(event.content_block.map_or("", RawValue::get));
            let written = read_as::<Block>(event.content_block).measure_output(&mut seen.shown);
            return Some(Meaning {
                step: step_of_part(event.content_block, "text"),
                ..Meaning::from_output(written)
            });
        }
        "content_block_stop" => {
            return Some(Meaning { step: Step::PartEnd, ..Meaning::from_output(Size::default()) });
        }
        "content_block_delta" => {
            return Some(Meaning::from_output(read_as::<Block>(event.delta).measure_output(&mut seen.shown)));
        }
        other => other.strip_prefix("message_")?,
    };
    if kind == "delta" {
        let end: AnswerMetadata<'_> = read_as(event.delta);
        seen.names.charges.note_stop(end.stop_details);
    }
    Some(Meaning {
        // This delta only says why the answer ends.
        written: if kind == "delta" { Size::default() } else { event.delta_size() },
        step: if kind == "start" { Step::Empty } else { Step::End },
        is_first: kind == "start",
        is_last: kind == "stop",
        answer: (kind == "start").then(|| read_as(event.message)),
        read_merged: Some(usage_of),
    })
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::{Value, json};

    use crate::llm::Seen;

    const START: &str = r#"{"type":"message_start","message":{"type":"message","content":[],"usage":{"input_tokens":25,
        "cache_read_input_tokens":100,"cache_creation_input_tokens":30,
        "cache_creation":{"ephemeral_5m_input_tokens":10,"ephemeral_1h_input_tokens":20},"output_tokens":1}}}"#;

    fn look(seen: &mut Seen, event: &str) {
        let name =
            serde_json::from_str::<Value>(event).map(|event| event["type"].clone()).unwrap_or_default();
        let text =
            format!("event: {}\ndata: {}\n\n", name.as_str().unwrap_or_default(), event.replace('\n', ""));
        assert!(seen.look(text.as_bytes()), "the caller gets every event");
    }

    fn after(events: &[&str]) -> Seen {
        let mut seen = Seen::default();
        for event in events {
            look(&mut seen, event);
        }
        assert!(!seen.has_unread);
        seen
    }

    fn delta(delta: Value) -> String {
        json!({"type": "content_block_delta", "index": 0, "delta": delta}).to_string()
    }

    #[test]
    fn a_stream_reports_its_prompt_first_and_its_end_last() {
        let mut seen = after(&[START, r#"{"type":"ping"}"#]);
        assert_eq!(seen.usage.map(|usage| usage.total), Some(156));
        assert_eq!(seen.completion_estimate(), 1, "the model writes on");
        look(
            &mut seen,
            r#"{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}"#,
        );
        look(&mut seen, &delta(json!({"type": "text_delta", "text": "abcdefgh"})));
        assert_eq!(seen.completion_estimate(), 3);
        look(
            &mut seen,
            r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":15}}"#,
        );
        assert_eq!((seen.completion_estimate(), seen.done), (0, false));
        look(&mut seen, r#"{"type":"message_stop"}"#);
        let classes = seen.usage.map(|usage| usage.classes).unwrap_or_default();
        assert_eq!((seen.done, classes.input, classes.output, classes.cached), (true, 25, 15, 100));
        assert_eq!((classes.cache_write, classes.cache_write_hour), (10, 20));
    }

    #[test]
    fn the_last_report_of_the_prompt_counts() {
        let total = |events: &[&str]| after(events).usage.map(|usage| usage.total);
        let zeros = r#"{"type":"message_start","message":{"usage":{"input_tokens":0,"output_tokens":0}}}"#;
        let all = r#"{"type":"message_delta","usage":{"input_tokens":10,"cache_read_input_tokens":90,"output_tokens":17}}"#;
        let whole = r#"{"type":"message_start","message":{"usage":{"input_tokens":100,"output_tokens":1}}}"#;
        assert_eq!(total(&[zeros, all]), Some(117));
        assert_eq!(total(&[whole, all]), Some(117));
        let without = r#"{"type":"message_delta","usage":{"input_tokens":0,"cache_read_input_tokens":0,"output_tokens":17}}"#;
        assert_eq!(total(&[whole, without]), Some(117));
        assert_eq!(total(&[zeros, without]), None, "the prompt has to be estimated");
    }

    #[test]
    fn every_kind_of_block_counts_when_the_stream_breaks() {
        let begin = |block: Value| {
            json!({"type": "content_block_start", "index": 0, "content_block": block}).to_string()
        };
        let written = |events: &[String]| {
            let mut seen = after(&[]);
            for event in events {
                look(&mut seen, event);
            }
            assert_eq!(seen.usage, None);
            seen.completion_estimate()
        };
        assert_eq!(written(&[delta(json!({"type": "text_delta", "text": "abcdefghi"}))]), 3);
        assert_eq!(written(&[delta(json!({"type": "thinking_delta", "thinking": "abcdefghi"}))]), 3);
        let call = json!({"type": "tool_use", "id": "toolu_1", "name": "abc", "input": {}});
        assert_eq!(
            written(&[begin(call), delta(json!({"type": "input_json_delta", "partial_json": "{\"a\":1"}))]),
            3
        );
        // The text of a source and the results of a search are not output of the model.
        assert_eq!(
            written(&[delta(json!({"type": "citations_delta", "citation": {"cited_text": "abcdefghi"}}))]),
            0
        );
        let found = json!({"type": "web_search_tool_result", "tool_use_id": "t", "content": [{"title": "abcdefghi"}]});
        assert_eq!(written(&[begin(found)]), 0);
        assert_eq!(written(&[begin(json!({"type": "redacted_thinking", "data": "A".repeat(1_200)}))]), 300);
        // The signature has all reasoning, of which the text may be a summary.
        let signature = delta(json!({"type": "signature_delta", "signature": "A".repeat(1_200)}));
        let thought =
            |length: usize| delta(json!({"type": "thinking_delta", "thinking": "a".repeat(length)}));
        let empty = || begin(json!({"type": "thinking", "thinking": "", "signature": ""}));
        assert_eq!(written(&[empty(), signature.clone()]), 300);
        assert_eq!(written(&[empty(), thought(450), thought(150), signature.clone()]), 300);
        assert_eq!(written(&[empty(), thought(9_000), signature]), 3_000);
        let error = r#"{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}"#;
        assert_eq!(written(&[error.to_owned()]), 0);
    }

    /// The counted length does not depend on how a text is split into events. The last usage report replaces this estimate.
    #[test]
    fn random_pieces_are_as_long_as_the_whole() {
        let mut random = ChaCha8Rng::seed_from_u64(110);
        for _ in 0..500 {
            let (mut seen, mut bytes) = (after(&[START]), 1);
            for _ in 0..random.random_range(0..20) {
                let (kind, field) = [
                    ("text_delta", "text"),
                    ("thinking_delta", "thinking"),
                    ("input_json_delta", "partial_json"),
                ][random.random_range(0..3_usize)];
                let text = "é\n".repeat(random.random_range(0..9));
                bytes += text.len() as u64;
                look(&mut seen, &delta(json!({"type": kind, field: text})));
                assert_eq!(seen.completion_estimate(), bytes.div_ceil(3));
            }
            look(&mut seen, r#"{"type":"message_delta","usage":{"output_tokens":7}}"#);
            assert_eq!((seen.completion_estimate(), seen.usage.map(|usage| usage.total)), (0, Some(162)));
        }
    }
}
