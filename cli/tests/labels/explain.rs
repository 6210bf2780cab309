//! `holdfast explain`.

use serde_json::json;

use super::{Company, PLAN, has, plan_with};

#[test]
fn it_names_each_limit_its_source_and_the_decision_that_a_reserve_gets() {
    let company = Company::start(PLAN);
    company.run("key create ci --tenant eng-web --user ada --with project=atlas --budget '8 USD'");
    company.run("limit set user-total 70 USD --tenant eng-web");
    company.spend("eng-web --user ada --label key=ci", 6);
    let state = || (company.generation(), company.json("quota eng-web --label key=ci")["limits"][0].clone());
    let before = state();

    let explain = "explain --key ci --route chat --model large --amount tokens=300000";
    let text = company.text(explain);
    for line in [
        "eng-web/ada model=large department=engineering key=ci project=atlas on the route chat\n",
        "asks for 300 000 tokens, 3 USD",
        "department-total department=engineering 20 000 USD plan 19 994 USD 3 USD fits\n",
        "team-total eng-web 6 000 USD plan: tenant 5 994 USD 3 USD fits\n",
        "user-total eng-web/ada 70 USD set by kim for eng-web 64 USD 3 USD fits\n",
        "key-total eng-web key=ci 8 USD set by kim 2 USD 3 USD REFUSES: spent\n",
        "run-cap the request has no label run\n",
        "The request would be refused (REJECTED_SPENT)",
    ] {
        has(&text, line);
    }
    let document = company.json(explain);
    assert_eq!((&document["admitted"], &document["refusal"]["limit"]), (&json!(false), &json!("key-total")));
    let last = document["limits"].as_array().unwrap().last().unwrap();
    assert_eq!(
        [&last["source"], &last["asked"], &last["quota"]["remaining"]],
        [&json!("set"), &json!(3_000_000), &json!(2_000_000)]
    );

    // 200 000 tokens of input and 100 000 of output cost 1.40 USD.
    let cheaper = company.json(&format!("{explain} --prompt-tokens 200000"));
    assert_eq!((&cheaper["admitted"], &cheaper["limits"][0]["asked"]), (&json!(true), &json!(1_400_000)));
    assert_eq!(company.json(&format!("{explain} --min tokens=1000"))["limits"][0]["asked"], 10_000);
    assert_eq!(state(), before);

    let reserve = "reserve eng-web --user ada --route chat --label key=ci --amount";
    company.fails(&format!("{reserve} 'micros=3 USD'"), 3, document["refusal"]["message"].as_str().unwrap());
    company.run(&format!("{reserve} 'micros=1.40 USD'"));
}

#[test]
fn it_says_what_is_missing_or_wrong_in_the_request() {
    let company = Company::start(PLAN);
    company.run("key create ci --tenant lab --user ada --with project=atlas");
    company.run("key create ops --operator");
    has(&company.run("explain --tenant lab --route chat").stderr, "--amount tokens=N");
    has(
        &company.run("explain --tenant lab --route chat --model odd --amount tokens=5").stderr,
        "no price for the model odd",
    );
    for (args, code, part) in [
        ("--route chat", 2, "--tenant"),
        ("--key nobody --route chat", 1, "there is no key nobody"),
        ("--key ops --route chat", 2, "belongs to no tenant"),
        ("--key ci --user bob --route chat", 2, "belongs to the user ada"),
        ("--key ci --route chat --label project=zeus", 2, "a caller cannot change them"),
        ("--tenant lab --route chat --label rnu=r1", 2, "did you mean \"run\""),
        ("--tenant lab --route chat --label department=sales", 2, "comes from the tenant"),
        ("--tenant lab --route chat --amount tokens=5 --prompt-tokens 6", 2, "--prompt-tokens"),
    ] {
        company.fails(&format!("explain {args}"), code, part);
    }
}

#[test]
fn the_key_of_a_stopped_person_is_refused_for_that_reason() {
    let company = Company::start(PLAN);
    for (user, act, reason) in [("ada", "freeze", "DENIED"), ("bo", "remove", "UNAUTHENTICATED")] {
        company.run(&format!("key create {user} --tenant lab --user {user} --with project=atlas"));
        let explain = format!("explain --key {user} --route chat --model large --amount tokens=1");
        assert_eq!(company.json(&explain)["admitted"], true);
        company.run(&format!("person {act} {user} --reason left"));
        let document = company.json(&explain);
        assert_eq!((&document["admitted"], &document["refusal"]["reason"]), (&json!(false), &json!(reason)));
        has(&company.text(&explain), "an operator has");
    }
}

#[test]
fn it_checks_the_lists_of_allowed_models_and_says_that_it_knows_no_aliases() {
    let lists = "tiers: { free: { weight: 2 } }
allowed_models:
  of-key: { match: { labels: { project: atlas } }, models: [smart] }
  of-tier: { match: { tier: free }, models: [] }
";
    let company = Company::start(&format!("{PLAN}{lists}"));
    company.run("key create ci --tenant lab --with project=atlas");
    let explain =
        |who: &str, model: &str| format!("explain {who} --route chat --model {model} --amount tokens=5");

    let refused = company.json(&explain("--key ci", "large"));
    assert_eq!((&refused["admitted"], &refused["refusal"]["reason"]), (&json!(false), &json!("DENIED")));
    has(refused["refusal"]["message"].as_str().unwrap(), "unless it is an alias of an allowed model");
    let alias = company.run(&explain("--key ci", "smart"));
    has(&alias.stdout, "would be admitted");
    has(&alias.stdout, "knows no aliases");
    has(&alias.stderr, "unless that is an alias");
    assert!(company.json("explain --key ci --route chat")["notes"].is_null());

    let of_tenant = explain("--tenant newcomer", "large");
    assert_eq!(company.json(&of_tenant)["admitted"], true);
    company.write("record.yaml", "tier: free\n");
    company.run("tenant set newcomer --file record.yaml");
    has(&company.text(&of_tenant), "the list of-tier");
}

#[test]
fn an_api_key_as_the_model_is_refused_and_not_repeated() {
    let company = Company::start(PLAN);
    for key in ["sk-a1b2c3d4e5f6g7h8".to_owned(), format!("sk-{}", "a1b2c3d4".repeat(40))] {
        let text =
            company.fails(&format!("explain --tenant lab --route chat --model {key}"), 2, "like an API key");
        assert!(!text.contains("a1b2"), "{text}");
    }
}

#[test]
fn it_warns_if_a_rate_would_decide_otherwise_through_a_gateway() {
    let rate = "  team-tokens: { scope: tenant, unit: tokens, bucket: { amount: 200000, per: 1m, burst: 200000 } }\n";
    let company = Company::start(&plan_with(rate));
    let explain = |tokens: u64, prompt: u64| {
        company.run(&format!("explain --tenant lab --route chat --model large --amount tokens={tokens} --prompt-tokens {prompt}"))
    };
    for (prompt, held) in [(1_000, 5_096), (200_000, 200_000)] {
        let large = explain(328_000, prompt);
        has(&large.stdout, "would be refused (REJECTED_NEVER_FITS)");
        has(&large.stderr, &format!("would hold {held} tokens on the rates, and would be admitted"));
    }
    let small = explain(100_000, 1_000);
    has(&small.stdout, "would be admitted");
    assert!(!small.stderr.contains("on the rates"), "{}", small.stderr);
}
