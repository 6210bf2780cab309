//! A stream costs the same as its answer without a stream.
#![allow(clippy::unwrap_used)]

use holdfast_proto::ledger::plan::{Bill, Metered};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::Pricing;
use super::tests::book;
use crate::llm::{AnswerNames, Form, Seen, Usage, read_named_answer};

/// What a provider has done, whichever way it tells it.
struct Work {
    /// The model that the first event names.
    first_model: &'static str,
    model: &'static str,
    tier: &'static str,
    prompt: u64,
    cached: u64,
    /// The tokens of each choice. Only a chat has several.
    completions: Vec<u64>,
    searches: usize,
}

impl Work {
    fn draw(random: &mut ChaCha8Rng) -> Work {
        let model = *["small", "big", "big-2024-05-13", "another"].choose(random).unwrap();
        let prompt = random.random_range(1..400_000);
        Work {
            first_model: [model, "model-router", "small", ""].choose(random).unwrap(),
            model,
            tier: ["default", "flex", "priority"].choose(random).unwrap(),
            prompt,
            cached: random.random_range(0..prompt),
            completions: (0..random.random_range(1..4)).map(|_| random.random_range(1..5_000)).collect(),
            searches: random.random_range(0..3),
        }
    }

    fn as_chat(&self, has_usage_in_choices: bool) -> (Value, Vec<Value>) {
        let usage = |completion: u64| json!({"prompt_tokens": self.prompt, "completion_tokens": completion, "prompt_tokens_details": {"cached_tokens": self.cached}});
        let whole = usage(self.completions.iter().sum());
        let mut events = vec![json!({"model": self.first_model, "service_tier": "auto", "choices": []})];
        for (index, completion) in self.completions.iter().enumerate() {
            let own = has_usage_in_choices.then(|| usage(*completion));
            let choices = [
                json!({"index": index, "delta": {"content": "text"}}),
                json!({"index": index, "delta": {}, "finish_reason": "stop", "usage": own}),
            ];
            events.extend(
                choices.map(
                    |choice| json!({"model": self.model, "service_tier": self.tier, "choices": [choice]}),
                ),
            );
        }
        events.extend((!has_usage_in_choices).then(|| json!({"model": "", "choices": [], "usage": whole})));
        (json!({"model": self.model, "service_tier": self.tier, "usage": whole}), events)
    }

    fn as_response(&self) -> (Value, Vec<Value>) {
        let usage = json!({"input_tokens": self.prompt, "output_tokens": self.completions[0], "input_tokens_details": {"cached_tokens": self.cached}});
        let output = vec![json!({"type": "web_search_call", "status": "completed"}); self.searches];
        let whole = json!({"status": "completed", "model": self.model, "service_tier": self.tier, "output": output, "usage": usage});
        let begun = json!({"status": "in_progress", "model": self.first_model, "service_tier": "auto", "output": [], "usage": null});
        let mut events = vec![json!({"type": "response.created", "response": begun})];
        events.extend(output.iter().map(|item| json!({"type": "response.output_item.done", "item": item})));
        events.push(json!({"type": "response.output_text.delta", "delta": "text"}));
        events.push(json!({"type": "response.completed", "response": whole}));
        (whole, events)
    }

    fn as_message(&self) -> (Value, Vec<Value>) {
        let first = json!({"input_tokens": self.prompt - self.cached, "cache_read_input_tokens": self.cached, "output_tokens": 1, "service_tier": self.tier});
        let last = json!({"output_tokens": self.completions[0], "server_tool_use": {"web_search_requests": self.searches}});
        let mut usage = first.clone();
        usage.as_object_mut().unwrap().extend(last.as_object().unwrap().clone());
        let content = vec![json!({"type": "server_tool_use", "name": "web_search"}); self.searches];
        let mut events = vec![
            json!({"type": "message_start", "message": {"model": self.model, "content": [], "usage": first}}),
        ];
        events.extend(
            content.iter().map(|block| json!({"type": "content_block_start", "content_block": block})),
        );
        events.push(json!({"type": "content_block_delta", "delta": {"type": "text_delta", "text": "text"}}));
        events.push(json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": last}));
        events.push(json!({"type": "message_stop"}));
        (json!({"model": self.model, "content": content, "usage": usage}), events)
    }
}

#[test]
fn a_stream_costs_the_same_as_its_whole_answer() {
    let book = book();
    for seed in 0..300 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let work = Work::draw(&mut random);
        let model = *["small", "big", "model-router"].choose(&mut random).unwrap();
        let price = super::ModelResolver::resolve(&book, model).price.clone().unwrap();
        let assumed = Metered::default();
        let pricing = Pricing {
            plan: &book,
            model,
            price: &price,
            is_final: false,
            others: &[],
            assumed: &assumed,
            upstreams: &[],
        };
        let bill = |usage: Option<Usage>, names: &AnswerNames| -> Bill {
            pricing.bill(usage.unwrap().classes, names, false)
        };
        for (form, (whole, events)) in [
            (Form::Chat, work.as_chat(false)),
            (Form::Chat, work.as_chat(true)),
            (Form::Responses, work.as_response()),
            (Form::Messages, work.as_message()),
        ] {
            let (answer, names) = read_named_answer(form, whole.to_string().as_bytes());
            let mut seen = Seen::default();
            for event in &events {
                seen.look(format!("data: {event}\n\n").as_bytes());
            }
            assert_eq!(seen.completion_estimate(), 0, "seed {seed}: {events:?}");
            assert_eq!(bill(seen.usage, &seen.names), bill(answer.usage, &names), "seed {seed}: {events:?}");
        }
    }
}
