#![allow(clippy::unwrap_used)]

use holdfast_client::admission::engine::policy;
use holdfast_proto::ledger::plan::{Bill, Plan, PriceBook};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::*;
use crate::llm::{Body, Form, Seen};

const PLAN: &str = r#"
schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
limits: { l: { scope: tenant, unit: slots, concurrency: 1 } }
prices:
  unknown: { input: 100 USD, output: 100 USD }
  models:
    small:
      input: 1 USD
      output: 5 USD
      above: { 200000: { input: 2 USD, output: 10 USD } }
      each: { web_search_requests: 0.01 USD, file_search_requests: 0.0025 USD, code_execution_requests: 0.03 USD }
      per_million: { citation_tokens: 2 USD, time.gpu: 7 USD, cached_audio: 3 USD }
      discount: { flex: 50% }
      when:
        speed=fast: 600%
        completion_window=8h: 60%
        inference_geo=us: 110%
        service_tier=priority: { input: 2 USD }
        search_tool=preview: { each: { web_search_requests: 0.025 USD } }
        search_context_size=low: { each: { web_search_requests: 0.005 USD } }
    model-router: { input: 0.14 USD, output: 0 }
    "small*": { input: 50 USD, output: 50 USD }
    "big:free": { input: 0, output: 0 }
    big: { input: 5 USD, output: 25 USD }
    big-2024-05-13: { input: 10 USD, output: 50 USD }
    big-2024-08-06: { input: 5 USD, output: 25 USD }
    "azure/*": { input: 6 USD, output: 30 USD }
    gpt-image-1: { input: 5 USD, output: 10 USD, per_million: { image_output: 40 USD }, each: { images: 0.04 USD } }
"#;

pub(super) fn book() -> PriceBook {
    Plan::parse(PLAN).unwrap().prices.unwrap()
}

fn body(request: &Value) -> Body {
    Body::parse(request.to_string().as_bytes()).unwrap()
}

fn bill(request: Value, answer: Value) -> Bill {
    let model = request["model"].as_str().unwrap_or("small");
    bill_of_answer(&book(), Form::Responses, (model, ""), &body(&request), answer.to_string().as_bytes())
        .unwrap()
}

/// A usage that costs 1 500 with `small`, and 7 500 with `big`.
fn usage(more: Value) -> Value {
    let mut usage = json!({"input_tokens": 1_000, "output_tokens": 100});
    usage.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    usage
}

fn cost(more: Value) -> u64 {
    bill(json!({}), json!({"usage": usage(more)})).cost()
}

fn marks(bill: &Bill) -> Vec<&str> {
    bill.unpriced().collect()
}

#[test]
fn the_name_in_the_answer_finds_its_price() {
    for (request, answered, wanted) in [
        (json!({"model": "small"}), "big", 7_500),
        (json!({"model": "small"}), "big-2026-01-31", 7_500),
        (json!({"model": "big"}), "small", 1_500),
        // Neither a pattern nor the price of unknown models is meant.
        (json!({"model": "small"}), "small-20260131", 1_500),
        (json!({"model": "small"}), "/models/weights.gguf", 1_500),
        (json!({"model": "small"}), "small-x", 1_500),
        (json!({"model": "big"}), "small-x", 55_000),
        (json!({"model": "small"}), "vendor/BIG:nitro", 7_500),
        // The hold's price stays, unless a date has its own.
        (json!({"model": "azure/big"}), "big-2024-08-06", 9_000),
        (json!({"model": "big"}), "azure/big", 7_500),
        (json!({"model": "big"}), "big-2024-05-13", 15_000),
        (json!({"model": "big-2024-05-13"}), "big", 15_000),
        (json!({"model": "big", "models": ["big-2024-05-13"]}), "big-2024-08-06", 7_500),
        (json!({"model": "big:free"}), "big", 0),
        (json!({"model": "big:free", "models": ["big"]}), "big", 7_500),
        (json!({"model": "small", "models": ["big"]}), "small", 1_500),
        (json!({"model": "small", "models": ["big"]}), "another", 7_500),
    ] {
        let bill = bill(request.clone(), json!({"model": answered, "usage": usage(json!({}))}));
        assert_eq!(bill.cost(), wanted, "{request} {answered}");
        let wanted_mark = match answered {
            "another" => Some("model=another"),
            "vendor/BIG:nitro" => Some("price=guessed"),
            _ => None,
        };
        assert_eq!(marks(&bill), Vec::from_iter(wanted_mark), "{request} {answered}");
    }
}

#[test]
fn each_attempt_has_the_price_of_its_model() {
    let entry = |kind: &str, model: Option<&str>, input: u64, output: u64| json!({"type": kind, "model": model, "input_tokens": input, "output_tokens": output});
    let own = entry("message", Some("small"), 1_000, 100);
    for (iterations, wanted) in [
        (json!([own]), 1_500),
        (json!([own, entry("advisor_message", Some("big"), 100_000, 2_000)]), 551_500),
        (json!([entry("a_later_kind", Some("big"), 1_000, 100)]), 9_000),
        // Together they would be a long prompt.
        (json!([entry("compaction", None, 199_500, 0), own]), 201_000),
        // The usage has only the first prompt of a model that has worked twice.
        (json!([entry("message", None, 1_000, 40), entry("message", None, 1_200, 60)]), 2_700),
        (
            json!([entry("message", None, 1_000, 0), entry("fallback_message", Some("big"), 1_000, 100)]),
            8_500,
        ),
        (
            json!([
                entry("message", Some("big"), 1_000, 10),
                entry("fallback_message", Some("small"), 1_000, 100)
            ]),
            6_750,
        ),
    ] {
        assert_eq!(cost(json!({"iterations": iterations})), wanted, "{iterations}");
    }
    let unknown = json!([entry("advisor_message", Some("new"), 10, 0)]);
    let unknown = bill(json!({}), json!({"usage": usage(json!({"iterations": unknown}))}));
    assert_eq!((unknown.cost(), marks(&unknown)), (2_500, vec!["price=guessed", "model=new"]));
}

#[test]
fn options_of_the_answer_count_and_those_of_the_request_only_upwards() {
    assert_eq!(cost(json!({"speed": "fast", "inference_geo": "us", "service_tier": "standard"})), 9_900);
    for (requested, answered, wanted) in [
        ("priority", Some("default"), 1_500),
        ("auto", Some("priority"), 2_500),
        ("fast", None, 2_500),
        ("flex", Some("flex"), 750),
        ("flex", None, 1_500),
    ] {
        let bill = bill(
            json!({"service_tier": requested}),
            json!({"service_tier": answered, "usage": usage(json!({}))}),
        );
        assert_eq!((bill.cost(), marks(&bill)), (wanted, vec![]), "{requested} {answered:?}");
    }
    let unknown = bill(json!({}), json!({"service_tier": "ultrafast", "usage": usage(json!({}))}));
    assert_eq!(marks(&unknown), ["service_tier=ultrafast"]);
}

#[test]
fn fees_are_found_wherever_providers_count_them() {
    for searches in [
        json!({"server_tool_use": {"web_search_requests": 5, "web_fetch_requests": 0}}),
        json!({"num_search_queries": 5}),
        json!({"prompt_tokens_details": {"web_search_requests": 5}}),
    ] {
        assert_eq!(cost(searches.clone()), 51_500, "{searches}");
    }
    assert_eq!(cost(json!({"citation_tokens": 10, "time": {"gpu": 1.5, "queue": 9}})), 1_534);
    let cached =
        json!({"cached_tokens": 100, "audio_tokens": 30, "cached_tokens_details": {"audio_tokens": 30}});
    assert_eq!(cost(json!({"input_tokens_details": cached})), 1_560);
    let more = json!({"server_tool_use": {"later_requests": 1}, "num_sources_used": 3, "queue_time": 2, "text_tokens": 1});
    assert_eq!(
        marks(&bill(json!({}), json!({"usage": usage(more)}))),
        ["later_requests", "num_sources_used"]
    );

    let low = json!({"web_search_options": {"search_context_size": "low"}});
    assert_eq!(bill(low, json!({"usage": usage(json!({}))})).cost(), 6_500);
    let call =
        |action: &str| json!({"type": "web_search_call", "status": "completed", "action": {"type": action}});
    let code = json!({"type": "code_interpreter_call", "container_id": "c"});
    let output =
        json!([call("search"), call("open_page"), call("search"), {"type": "file_search_call"}, code, code]);
    let mut answer = json!({"output": output, "usage": usage(json!({}))});
    assert_eq!(bill(json!({}), answer.clone()).cost(), 1_500 + 20_000 + 2_500 + 30_000);
    answer["tool_usage"] = json!({"web_search": {"num_requests": 1}});
    assert_eq!(bill(json!({}), answer).cost(), 1_500 + 10_000 + 2_500 + 30_000);
}

#[test]
fn a_container_counts_once_for_each_gigabyte() {
    let tool = |memory: &str| json!({"type": "code_interpreter", "container": {"type": "auto", "memory_limit": memory}});
    let request = json!({"tools": [tool("4g"), tool("16g"), tool("1g")]});
    assert_eq!(
        RequestExtras::from_body(Form::Responses, &body(&request), None).most.quantities[CODE_RUNS],
        16
    );
    let answer = |item: Value| json!({"output": [item], "usage": usage(json!({}))});
    assert_eq!(bill(request, answer(json!({"type": "code_interpreter_call"}))).cost(), 1_500 + 480_000);

    let shell = |environment: Value| answer(json!({"type": "shell_call", "environment": environment}));
    assert_eq!(bill(json!({}), shell(json!({"container_id": "c"}))).cost(), 1_500 + 30_000);
    assert_eq!(bill(json!({}), shell(json!({"type": "local"}))).cost(), 1_500);
}

#[test]
fn the_price_of_a_container_whose_size_is_unknown_is_uncertain() {
    let answer = json!({"output": [{"type": "code_interpreter_call"}], "usage": usage(json!({}))});
    for (tool, wanted_marks) in [
        (json!({"type": "code_interpreter", "container": {"type": "auto"}}), vec![]),
        (json!({"type": "code_interpreter", "container": "cntr_1"}), vec!["container=reused"]),
        (
            json!({"type": "shell", "environment": {"type": "container_reference", "container_id": "cntr_1"}}),
            vec!["container=reused"],
        ),
    ] {
        let bill_with_run = bill(json!({"tools": [tool]}), answer.clone());
        assert_eq!((bill_with_run.cost(), marks(&bill_with_run)), (31_500, wanted_marks), "{tool}");
        assert!(marks(&bill(json!({"tools": [tool]}), json!({"usage": usage(json!({}))}))).is_empty());
    }
}

#[test]
fn anthropics_container_counts_once_and_is_free_beside_its_newer_web_tools() {
    let run = |name: &str| json!({"type": "server_tool_use", "name": name});
    let content =
        json!([run("bash_code_execution"), run("text_editor_code_execution"), run("code_execution")]);
    assert_eq!(cost_of_message(content.clone(), Value::Null, usage(json!({}))), 31_500);
    assert_eq!(cost_of_message(json!([run("web_fetch")]), Value::Null, usage(json!({}))), 1_500);

    let answer = json!({"content": content, "usage": usage(json!({"server_tool_use": {"code_execution_requests": 1}}))});
    for (web_tool, wanted) in
        [("web_search_20250305", 31_500), ("web_search_20260209", 1_500), ("web_fetch_20260309", 1_500)]
    {
        let request = body(&json!({"tools": [{"type": web_tool}, {"type": "code_execution_20260120"}]}));
        let bill =
            bill_of_answer(&book(), Form::Messages, ("small", ""), &request, answer.to_string().as_bytes());
        assert_eq!(bill.unwrap().cost(), wanted, "{web_tool}");
    }
}

#[test]
fn a_completion_window_lowers_the_price_of_a_background_response() {
    let options =
        |window: &str| json!({"background": true, "background_options": {"completion_window": window}});
    let in_foreground = json!({"background_options": {"completion_window": "8h"}});
    for (request, wanted, wanted_marks) in [
        (options("8h"), 900, vec![]),
        (options("soonest"), 1_500, vec![]),
        (options("24h"), 1_500, vec!["completion_window=24h"]),
        (in_foreground, 1_500, vec![]),
    ] {
        let bill = bill(request.clone(), json!({"usage": usage(json!({}))}));
        assert_eq!((bill.cost(), marks(&bill)), (wanted, wanted_marks), "{request}");
    }
    assert!(RequestExtras::from_body(Form::Chat, &body(&options("8h")), None).assumed.options.is_empty());
    assert!(RequestExtras::from_body(Form::Responses, &body(&options("24h")), None).most.options.is_empty());
}

/// The cost of a message, which must be the same whole and as a stream.
fn cost_of_message(content: Value, stop_details: Value, usage: Value) -> u64 {
    let whole = json!({"content": content, "stop_details": stop_details, "usage": usage}).to_string();
    let book = book();
    let cost = bill_of_answer(&book, Form::Messages, ("small", ""), &body(&json!({})), whole.as_bytes())
        .unwrap()
        .cost();

    let start = json!({"type": "message_start", "message": {"content": [], "stop_details": null,
        "usage": {"input_tokens": 1_000, "output_tokens": u64::from(stop_details["category"] == "cyber")}}});
    let blocks = content.as_array().unwrap().iter();
    let blocks = blocks.map(|block| json!({"type": "content_block_start", "content_block": block}));
    let end = json!({"type": "message_delta", "delta": {"stop_details": stop_details}, "usage": usage});
    let mut seen = Seen::default();
    for event in [start].into_iter().chain(blocks).chain([end]) {
        seen.look(format!("data: {event}\n\n").as_bytes());
    }
    let price = &book.models["small"];
    let assumed = Default::default();
    let pricing = Pricing {
        plan: &book,
        model: "small",
        price,
        is_final: false,
        others: &[],
        assumed: &assumed,
        upstreams: &[],
    };
    assert_eq!(pricing.bill(seen.usage.unwrap().classes, &seen.names, false).cost(), cost, "{whole}");
    cost
}

#[test]
fn a_refusal_costs_what_anthropic_bills() {
    let refusal = |category: Option<&str>| json!({"type": "refusal", "category": category});
    for (details, output, wanted) in [
        (refusal(Some("cyber")), 0, 0),
        (refusal(None), 0, 0),
        (refusal(Some("bio")), 0, 1_000),
        (refusal(Some("later")), 0, 1_000),
        (refusal(Some("cyber")), 100, 1_500),
        (Value::Null, 0, 1_000),
    ] {
        assert_eq!(cost_of_message(json!([]), details, usage(json!({"output_tokens": output}))), wanted);
    }
    let iterations = json!([
        {"type": "message", "model": "big", "input_tokens": 1_000, "output_tokens": 0},
        {"type": "fallback_message", "model": "small", "input_tokens": 1_000, "output_tokens": 100},
    ]);
    for (trigger, wanted) in
        [(refusal(Some("cyber")), 1_500), (refusal(Some("bio")), 6_500), (Value::Null, 6_500)]
    {
        let content = json!([{"type": "fallback", "trigger": trigger}]);
        assert_eq!(cost_of_message(content, Value::Null, usage(json!({"iterations": iterations}))), wanted);
    }
}

#[test]
fn the_picture_tool_has_the_price_of_its_model() {
    let mut answer = json!({"output": [{"type": "image_generation_call"}], "usage": usage(json!({}))});
    assert_eq!(bill(json!({}), answer.clone()).cost(), 41_500);
    answer["tool_usage"] =
        json!({"image_gen": {"input_tokens": 10, "output_tokens": 4_000, "total_tokens": 4_010}});
    assert_eq!(bill(json!({}), answer.clone()).cost(), 1_500 + 50 + 160_000);
    let mut without = book();
    without.models.remove("gpt-image-1");
    let bill = bill_of_answer(
        &without,
        Form::Responses,
        ("small", ""),
        &body(&json!({})),
        answer.to_string().as_bytes(),
    );
    assert_eq!(marks(&bill.unwrap()), ["images"]);
}

#[test]
fn a_reported_cost_is_read_in_each_providers_unit() {
    let reported = |more: Value| {
        let mut charges = Charges::default();
        charges.note_usage(&usage(more));
        charges.reported
    };
    assert_eq!(reported(json!({"cost": 0.07})), Some(70_000));
    assert_eq!(reported(json!({"cost": {"total_cost": 0.000_000_1}})), Some(1));
    assert_eq!(reported(json!({"cost_in_usd_ticks": 25_000})), Some(3));
    let own = json!({"cost": 0.01, "is_byok": true, "cost_details": {"upstream_inference_cost": 0.2}});
    assert_eq!(reported(own), Some(210_000));
    assert_eq!((reported(json!({"cost": -1})), reported(json!({"cost": null}))), (None, None));
}

#[test]
fn a_stream_that_breaks_off_pays_its_searches_and_its_dearest_model() {
    let mut seen = Seen::default();
    for event in [
        json!({"type": "message_start", "message": {"model": "small", "usage": usage(json!({}))}}),
        json!({"type": "content_block_start", "content_block": {"type": "server_tool_use", "name": "web_search"}}),
        json!({"type": "response.output_item.done", "item": {"type": "web_search_call"}}),
    ] {
        seen.look(format!("data: {event}\n\n").as_bytes());
    }
    let (book, assumed) = (book(), Default::default());
    let others = [("big".to_owned(), book.models["big"].clone())];
    let mut pricing = Pricing {
        upstreams: &[],
        plan: &book,
        model: "small",
        price: &book.models["small"],
        is_final: false,
        others: &[],
        assumed: &assumed,
    };
    let tokens = seen.usage.unwrap().classes;
    assert_eq!(pricing.bill(tokens, &seen.names, true).cost(), 21_500);
    pricing.others = &others;
    assert_eq!(pricing.bill(tokens, &Default::default(), true).cost(), 7_500);
}

#[test]
fn every_model_of_a_request_is_found() {
    let models = |text: &str| Body::parse(text.as_bytes()).unwrap().other_models();
    assert_eq!(models(r#"{"models":["b","a","b"],"fallbacks":[{"model":"c"},7]}"#), ["a", "b", "c"]);
    assert_eq!(
        models(r#"{"tools":[{"type":"advisor_20260301","mod\u0065l":"a"}],"fallbacks":"default"}"#),
        ["a"]
    );
    // Servers differ in which of two they read.
    assert_eq!(models(r#"{"tools":[{"type":"advisor_20260301","model":"a","model":"b"}]}"#), ["a", "b"]);
    assert_eq!(models(r#"{"model":"a","Model":"b","models":[{"model":"c"}]}"#), ["b", "c"]);
    assert!(models(r#"{"tools":[{"name":"x","input_schema":{"model":"a"}}]}"#).is_empty());
}

/// Whatever a usage has, reading it ends, and a token is never free.
#[test]
fn random_usages_cost_at_least_their_tokens() {
    const NAMES: [&str; 12] = [
        "iterations",
        "type",
        "model",
        "input_tokens",
        "output_tokens",
        "server_tool_use",
        "image_tokens",
        "speed",
        "output_tokens_details",
        "input_tokens_details",
        "cost",
        "cached_tokens_details",
    ];
    fn value(random: &mut ChaCha8Rng, depth: u32) -> Value {
        match random.random_range(0..if depth == 0 { 4 } else { 7 }) {
            0 => [0, 7, 5_000, u64::MAX][random.random_range(0..4)].into(),
            1 => ["message", "fallback_message", "big", "fast"][random.random_range(0..4)].into(),
            2 => (-1.5).into(),
            3 => Value::Null,
            4 => (0..3).map(|_| value(random, depth - 1)).collect(),
            _ => (0..5)
                .map(|_| (NAMES[random.random_range(0..NAMES.len())], value(random, depth - 1)))
                .collect(),
        }
    }
    let (mut random, book, request) = (ChaCha8Rng::seed_from_u64(224), book(), body(&json!({})));
    for _ in 0..5_000 {
        let mut usage = value(&mut random, 3);
        if usage.is_object() {
            (usage["input_tokens"], usage["output_tokens"]) = (1_000.into(), 100.into());
            let answer = json!({"usage": usage}).to_string();
            let bill =
                bill_of_answer(&book, Form::Messages, ("small", ""), &request, answer.as_bytes()).unwrap();
            assert!(bill.cost() >= 1_100, "{answer}");
        }
    }
}

#[test]
fn a_router_pays_its_fee_and_the_model_that_has_answered() {
    for (answered, wanted, wanted_marks) in [
        ("big-2026-01-31", 7_640, vec![]),
        ("another", 110_140, vec!["price=guessed", "model=another"]),
        ("model-router", 110_140, vec!["price=guessed", "model=model-router"]),
    ] {
        let bill =
            bill(json!({"model": "model-router"}), json!({"model": answered, "usage": usage(json!({}))}));
        assert_eq!((bill.cost(), marks(&bill)), (wanted, wanted_marks), "{answered}");
    }
}

#[test]
fn only_the_earlier_search_tool_pays_its_higher_fee() {
    for (tool, wanted) in [("web_search", 11_500), ("web_search_preview_2025_03_11", 26_500)] {
        let answer = json!({"output": [{"type": "web_search_call"}], "usage": usage(json!({}))});
        assert_eq!(bill(json!({"tools": [{"type": tool}]}), answer).cost(), wanted, "{tool}");
    }
}

impl super::ModelResolver for PriceBook {
    fn resolve(&self, model: &str) -> std::sync::Arc<policy::ResolvedModel> {
        policy::resolve(self, &policy::ModelSettings::default(), model).into()
    }
}
