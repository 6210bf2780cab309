//! What works under the first plan, without an edit.

use super::*;

fn sized(model: &str) -> Value {
    chat(model, false, json!({"stand_in_prompt_tokens": 100_000, "stand_in_tokens": 10}))
}

#[test]
fn every_model_of_a_big_maker_works_and_a_guessed_price_says_so() {
    let home = Home::new();
    let (_up, key) = (home.start(home.up_with_batches()), home.key());
    assert!(!home.log().contains("TLS"), "{}", home.log());
    for (path, model, cost, is_guess) in [
        (CHAT, "gpt-4o-2024-08-06", "0.250100", false),
        (CHAT, "gpt-6.3-astra", "", false),
        ("/v1/messages", "claude-opus-5-5", "0.400200", false),
        ("/v1/messages", "claude-opus-5-99", "0.400200", true),
        // Retired models that cost more than the guess for their family.
        ("/v1/messages", "claude-opus-4-1", "1.500750", false),
        ("/v1/messages", "claude-opus-4-20250514", "1.500750", false),
        ("/v1/messages", "claude-sonnet-4-0", "0.300150", false),
        (CHAT, "grok-9", "1.500750", true),
        // Another spelling of a model that costs more than the guess, and of one that costs less.
        (CHAT, "openai/GPT-5.4-pro:nitro", "3.001800", true),
        (CHAT, "gpt-5.4-pro-2099-01-01", "3.001800", false),
        (CHAT, "openai/gpt-4o", "0.250100", true),
    ] {
        let reply = home.post(path, &key, &sized(model));
        assert!(
            reply.status == 200 && reply.header("x-holdfast-cost").starts_with(cost),
            "{model}: {} {}",
            reply.header("x-holdfast-cost"),
            reply.body
        );
        let advice = if model.contains('/') { "the model's usual name" } else { "holdfast prices update" };
        assert_eq!(reply.header("x-holdfast-price").contains(advice), is_guess, "{model}");
        let row = home.ask(&["usage", "list", reply.header("x-holdfast-reservation")]).stdout;
        assert_eq!(row.contains("price=guessed"), is_guess, "{row}");
    }
    assert!(
        home.post(CHAT, &key, &chat("grok-9", true, json!({})))
            .header("x-holdfast-price")
            .starts_with("guessed")
    );
    for model in ["gpt-5.4", "gpt-4o", "grok-9"] {
        let search = json!({"model": model, "input": "Hello", "tools": [{"type": "web_search"}]});
        assert_eq!(home.post("/v1/responses", &key, &search).status, 200, "{model}");
    }
    let mut search = sized("claude-haiku-4-5");
    search["tools"] = json!([{"type": "web_search_20250305", "name": "web_search"}]);
    assert_eq!(home.post("/v1/messages", &key, &search).status, 200);
}

#[test]
fn an_own_model_is_refused_until_it_has_a_price_and_then_pays_that() {
    let home = Home::new();
    let (_up, key) = (home.start(home.up("sk")), home.key());
    for model in ["qwen3-32b", "gpt-oss-120b"] {
        let refused = home.post(CHAT, &key, &sized(model));
        assert_eq!(refused.status, 400, "{}", refused.body);
        assert!(refused.body.contains("holdfast prices set"), "{}", refused.body);
    }
    assert_eq!(home.provider.seen.count(), 0);

    let set = |input| home.ask(&["prices", "set", "qwen*", "--input", input, "--output", "0"]);
    for (typed, advice) in [("0.10", "0.10 USD"), ("0.10 EUR", "USD"), ("cheap", "--input")] {
        let failed = set(typed);
        assert!(failed.code == 2 && failed.stderr.contains(advice), "{typed}: {}", failed.stderr);
    }
    for (generation, typed, cost) in [(2, "0.10 USD", "0.010000 USD"), (3, " 2 USD", "0.200000 USD")] {
        assert_eq!(set(typed).document()["generation"], generation);
        eventually("the gateway has the price", || {
            let reply = home.post(CHAT, &key, &sized("qwen3-32b"));
            (reply.status == 200 && reply.header("x-holdfast-cost") == cost).then_some(()).ok_or(reply.body)
        });
    }
    let of_codex = json!({"model": "qwen3-32b", "input": "Hello", "tools": [{"type": "web_search"}]});
    assert_eq!(home.post("/v1/responses", &key, &of_codex).status, 200);
}

#[test]
fn a_set_price_also_applies_to_reasoning_and_names_the_prices_that_stay() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let set = |model| home.ask(&["prices", "set", model, "--input", "0", "--output", "7 USD"]).document();
    let warnings = set("gpt-4o")["warnings"].to_string();
    assert!(
        warnings.contains("other prices: cached") && warnings.contains("gpt-4o-2024-05-13"),
        "{warnings}"
    );
    assert!(set("own")["warnings"].is_null());

    let document = || home.ask(&["plan", "get"]).document()["document"].as_str().unwrap().to_owned();
    let entry = "    thinker: { input: 1 USD, output: 2 USD, reasoning: 2 USD }\n    own:";
    let file = home.folder.path().join("plan.yaml");
    std::fs::write(&file, document().replace("    own:", entry)).unwrap();
    home.ask(&["plan", "apply", file.to_str().unwrap()]).document();
    set("thinker");
    assert!(document().contains("reasoning: 7 USD"));
}

#[test]
fn keys_and_departments_get_budgets_with_warnings_where_they_cannot_be_used() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let warnings = |words: &[&str]| home.ask(words).document()["warnings"].to_string();
    let create =
        |budget| home.ask(&["key", "create", "ci", "--tenant", "web", "--budget", budget]).document();
    let key = create("1.50 USD")["secret"].as_str().unwrap().to_owned();
    assert_eq!(home.post(CHAT, &key, &sized("grok-9")).status, 200);
    let refused = home.post(CHAT, &key, &sized("grok-9"));
    assert!(refused.status == 429 && refused.body.contains("key-month"), "{}", refused.body);

    home.ask(&["key", "remove", "ci"]).document();
    let again = create("1 USD");
    let warning = again["warnings"][0]["problem"].as_str().unwrap();
    assert!(warning.contains("has used 1.50075 USD of key-month"), "{warning}");
    home.ask(&warning.split('`').nth(1).unwrap().split(' ').skip(1).collect::<Vec<_>>()).document();
    assert_eq!(home.post(CHAT, again["secret"].as_str().unwrap(), &sized("gpt-4o")).status, 200);

    let raise = |amount| warnings(&["limit", "set", "team-month", amount, "--tenant", "web"]);
    assert!(raise("5000 USD").contains("company-month counts the same requests, and ends at 2000.00 USD"));
    assert_eq!(raise("900 USD"), "null");
    home.ask(&["tenant", "label", "web", "department=research"]).document();
    assert_eq!(
        warnings(&["limit", "set", "department-month", "800 USD", "--label", "department=research"]),
        "null"
    );
    assert!(raise("900 USD").contains("department-month"));
    assert!(
        warnings(&["key", "create", "big", "--tenant", "web", "--user", "ada", "--budget", "200 USD"])
            .contains("person-month")
    );
}

#[test]
fn the_sample_plans_with_money_shorten_a_response_at_the_end_of_a_budget() {
    for plan in [include_str!("../../../plans/up.yaml"), include_str!("../../../plans/company.yaml")] {
        assert_eq!(holdfast_ledger::Plan::parse(plan).unwrap().routes[0].min_tokens, Some(1_024));
    }
}

#[test]
fn a_request_waits_for_a_slot_of_its_team() {
    let home = Home::new();
    let _up = home.start(home.up_with_batches());
    let key = home.key();
    home.ask(&["limit", "set", "team-parallel", "1", "--tenant", "web"]).document();
    let slow = chat("gpt-5", false, json!({"stand_in_delay_ms": 2_000})).to_string();
    let before = home.provider.seen.count();
    let _running = home.begin(CHAT, &key, &slow);
    eventually("a chat runs", || (home.provider.seen.count() > before).then_some(()).ok_or_else(String::new));

    let reply = home.post(CHAT, &key, &chat("gpt-5", false, json!({})));
    assert_eq!(reply.status, 200, "{}", reply.body);
}
