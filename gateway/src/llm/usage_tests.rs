//! Usage as providers report it. The same object comes in whole answers and at the end of streams.

#![allow(clippy::unwrap_used)]
use holdfast_proto::ledger::plan::TokenClasses;

use super::{Form, Seen, read_answer};

fn stream(events: &[String]) -> Seen {
    let mut seen = Seen::default();
    for event in events {
        seen.look(format!("data: {}\n\n", event.replace('\n', "")).as_bytes());
    }
    assert!(!seen.has_unread, "{events:?}");
    seen
}

#[track_caller]
fn check(form: Form, usage: &str, wanted: TokenClasses) {
    let whole = read_answer(form, format!(r#"{{"usage":{usage}}}"#).as_bytes()).usage.unwrap();
    assert_eq!((whole.total, whole.classes), (wanted.total(), wanted), "{usage}");
    let last = match form {
        Form::Messages => format!(r#"{{"type":"message_delta","usage":{usage}}}"#),
        Form::Responses => format!(r#"{{"type":"response.completed","response":{{"usage":{usage}}}}}"#),
        _ => format!(r#"{{"choices":[],"usage":{usage}}}"#),
    };
    let seen = stream(&[last]);
    assert_eq!((seen.usage, seen.completion_estimate()), (Some(whole), 0), "{usage}");
}

#[test]
fn open_ai_and_azure() {
    check(
        Form::Chat,
        r#"{"prompt_tokens":2006,"completion_tokens":300,"total_tokens":2306,
            "prompt_tokens_details":{"cached_tokens":1920,"audio_tokens":0},
            "completion_tokens_details":{"reasoning_tokens":64,"audio_tokens":0,
            "accepted_prediction_tokens":0,"rejected_prediction_tokens":0}}"#,
        TokenClasses { input: 86, cached: 1_920, output: 236, reasoning: 64, ..Default::default() },
    );
    check(
        Form::Responses,
        r#"{"input_tokens":500,"input_tokens_details":{"cached_tokens":100,"cache_write_tokens":300},
            "output_tokens":87,"output_tokens_details":{"reasoning_tokens":80},"total_tokens":587}"#,
        TokenClasses {
            input: 100,
            cached: 100,
            cache_write: 300,
            output: 7,
            reasoning: 80,
            ..Default::default()
        },
    );
}

/// Also through Bedrock and Vertex.
#[test]
fn anthropic() {
    check(
        Form::Messages,
        r#"{"input_tokens":12,"cache_creation_input_tokens":300,"cache_read_input_tokens":7000,
            "cache_creation":{"ephemeral_5m_input_tokens":100,"ephemeral_1h_input_tokens":200},
            "output_tokens":40,"service_tier":"standard","server_tool_use":{"web_search_requests":1}}"#,
        TokenClasses {
            input: 12,
            cached: 7_000,
            cache_write: 100,
            cache_write_hour: 200,
            output: 40,
            ..Default::default()
        },
    );
}

#[test]
fn those_that_are_compatible_with_open_ai() {
    // OpenRouter.
    check(
        Form::Chat,
        r#"{"prompt_tokens":194,"completion_tokens":20,"total_tokens":214,"cost":0.95,"is_byok":false,
            "prompt_tokens_details":{"cached_tokens":4,"cache_write_tokens":100,"audio_tokens":0,"video_tokens":0},
            "cost_details":{"upstream_inference_cost":null},
            "completion_tokens_details":{"reasoning_tokens":5,"image_tokens":0}}"#,
        TokenClasses {
            input: 90,
            cached: 4,
            cache_write: 100,
            output: 15,
            reasoning: 5,
            ..Default::default()
        },
    );
    // vLLM and Ollama.
    check(
        Form::Chat,
        r#"{"prompt_tokens":7,"total_tokens":27,"completion_tokens":20,"prompt_tokens_details":null}"#,
        TokenClasses { input: 7, output: 20, ..Default::default() },
    );
    // DeepSeek reports the cached tokens twice.
    check(
        Form::Chat,
        r#"{"prompt_tokens":100,"completion_tokens":40,"total_tokens":140,"prompt_tokens_details":{"cached_tokens":64},
            "completion_tokens_details":{"reasoning_tokens":30},"prompt_cache_hit_tokens":64,"prompt_cache_miss_tokens":36}"#,
        TokenClasses { input: 36, cached: 64, output: 10, reasoning: 30, ..Default::default() },
    );
    // Mistral.
    for cached in [r#""num_cached_tokens":40"#, r#""prompt_token_details":{"cached_tokens":40}"#] {
        check(
            Form::Chat,
            &format!(r#"{{"prompt_tokens":100,"total_tokens":107,"completion_tokens":7,{cached}}}"#),
            TokenClasses { input: 60, cached: 40, output: 7, ..Default::default() },
        );
    }
    // Gemini has its reasoning only in the total.
    check(
        Form::Chat,
        r#"{"completion_tokens":1,"prompt_tokens":12,"total_tokens":399}"#,
        TokenClasses { input: 12, output: 387, ..Default::default() },
    );
    // xAI counts reasoning apart from the completion.
    check(
        Form::Chat,
        r#"{"prompt_tokens":32,"completion_tokens":9,"total_tokens":135,
            "prompt_tokens_details":{"text_tokens":32,"audio_tokens":0,"cached_tokens":6},
            "completion_tokens_details":{"reasoning_tokens":94,"audio_tokens":0},"num_sources_used":0}"#,
        TokenClasses { input: 26, cached: 6, output: 9, reasoning: 94, ..Default::default() },
    );
}

#[test]
fn proxies_that_mix_names() {
    // LiteLLM in front of Anthropic.
    check(
        Form::Chat,
        r#"{"completion_tokens":50,"prompt_tokens":1010,"total_tokens":1060,"completion_tokens_details":null,
            "prompt_tokens_details":{"audio_tokens":null,"cached_tokens":600,"cache_creation_tokens":400,
            "cache_creation_token_details":{"ephemeral_5m_input_tokens":0,"ephemeral_1h_input_tokens":400}},
            "cache_creation_input_tokens":400,"cache_read_input_tokens":600}"#,
        TokenClasses { input: 10, cached: 600, cache_write_hour: 400, output: 50, ..Default::default() },
    );
    // LiteLLM makes a chat's usage from that of OpenAI's Responses API.
    check(
        Form::Chat,
        r#"{"completion_tokens":50,"prompt_tokens":1010,"prompt_tokens_details":{"cache_write_tokens":1000,
            "cache_creation_token_details":{"ephemeral_30m_input_tokens":300,"ephemeral_12h_input_tokens":700}}}"#,
        TokenClasses { input: 10, cache_write: 300, cache_write_hour: 700, output: 50, ..Default::default() },
    );
    // new-api writes the names of both interfaces.
    check(
        Form::Responses,
        r#"{"prompt_tokens":0,"completion_tokens":0,"total_tokens":150,"prompt_tokens_details":{"cached_tokens":0},
            "input_tokens":100,"output_tokens":50,"input_tokens_details":{"cached_tokens":30,"cached_creation_tokens":20}}"#,
        TokenClasses { input: 50, cached: 30, cache_write: 20, output: 50, ..Default::default() },
    );
    // Numbers as text and as fractions.
    check(
        Form::Chat,
        r#"{"prompt_tokens":"12","completion_tokens":7.0,"total_tokens":"19"}"#,
        TokenClasses { input: 12, output: 7, ..Default::default() },
    );
}

/// An event with six bytes of text, which are estimated as two tokens.
fn text(usage: &str) -> String {
    format!(r#"{{"choices":[{{"index":0,"delta":{{"content":"abcdef"}}}}],"usage":{usage}}}"#)
}

fn usage(prompt: u64, completion: u64) -> String {
    let total = prompt + completion;
    format!(r#"{{"prompt_tokens":{prompt},"completion_tokens":{completion},"total_tokens":{total}}}"#)
}

/// The reported total of a stream, and the estimate of what the provider has not reported.
fn total(events: &[String]) -> (Option<u64>, u64) {
    let seen = stream(events);
    (seen.usage.map(|usage| usage.total), seen.completion_estimate())
}

#[test]
fn a_growing_usage_in_every_event_counts_once() {
    let end = || format!(r#"{{"choices":[],"usage":{}}}"#, usage(10, 3));
    let mut events = vec![text(&usage(10, 1)), text(&usage(10, 2)), text(&usage(10, 3))];
    assert_eq!(total(&events), (Some(13), 0));
    events.push(end());
    assert_eq!(total(&events), (Some(13), 0));
    // Some repeat `null` or zeros at the end.
    events.extend([r#"{"choices":[],"usage":null}"#.to_owned(), text("null")]);
    assert_eq!(total(&events), (Some(13), 2));
    events.push(end());
    events.push(format!(r#"{{"choices":[],"usage":{}}}"#, usage(0, 0)));
    assert_eq!(total(&events), (Some(13), 0));
}

#[test]
fn a_prompt_that_is_reported_once_is_not_forgotten() {
    let begin = format!(r#"{{"choices":[],"usage":{}}}"#, usage(10, 0));
    assert_eq!(total(std::slice::from_ref(&begin)), (Some(10), 0));
    assert_eq!(total(&[begin.clone(), text("null"), text("null")]), (Some(10), 4));
    let end = format!(r#"{{"choices":[],"usage":{}}}"#, usage(0, 7));
    assert_eq!(total(&[begin, text("null"), end]), (Some(17), 0));
}

#[test]
fn a_completion_of_0_is_no_report_while_the_model_writes() {
    let prompt = usage(10, 0);
    assert_eq!(total(&[text(&prompt), text(&prompt)]), (Some(10), 4));
    let delta = r#"{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"abcde"}}"#;
    let message = [
        r#"{"type":"message_start","message":{"usage":{"input_tokens":10,"output_tokens":0}}}"#,
        delta,
        r#"{"type":"message_delta","usage":{"input_tokens":0,"output_tokens":0}}"#,
    ];
    assert_eq!(total(&message.map(str::to_owned)), (Some(10), 2));
    // The provider only fills its cache.
    assert_eq!(total(&[message[0], message[2]].map(str::to_owned)), (Some(10), 0));
}
