//! What the console's forms need: edits of the plan, prices, and upstreams.

use std::collections::BTreeMap;

use holdfast_proto::ledger::plan::Plan;
use holdfast_review::edit::with_entries;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::{Company, OPERATOR, each, usual_plan};

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_changes_one_place_and_stores_nothing() {
    let company = Company::new().await;
    let before =
        usual_plan().replace("output: 10 EUR } }", "output: 10 EUR, cached: 1 EUR } } # by contract");
    let edit = async |status: u16, path: Value, set: Value| {
        company
            .ask(status, OPERATOR, "POST /plan/edit", json!({"document": before, "path": path, "set": set}))
            .await
    };
    let next = company.next_event().await;
    let edited = edit(200, json!(["prices", "models", "large"]), json!({"input": "2.50 EUR"})).await;
    assert_eq!(edited["document"], before.replace("input: 2 EUR", "input: 2.50 EUR"));
    let edited = edit(200, json!(["limits", "team", "ladder"]), json!({"notify": ["50%", "99%"]})).await;
    let ladder = "100 EUR, every: lifetime }, ladder: { notify: [50%, 99%] } }";
    assert_eq!(edited["document"], before.replace("100 EUR, every: lifetime } }", ladder));
    let rate = json!({"scope": "tenant", "unit": "tokens", "bucket": {"amount": "unlimited", "per": "1m"}});
    let edited = edit(200, json!(["limits", "added"]), rate).await;
    let added = "added: { bucket: { amount: unlimited, per: 1m }, scope: tenant, unit: tokens }";
    assert!(edited["document"].as_str().unwrap().contains(added), "{edited}");
    // A value stays one value.
    for text in ["cheap", "1 EUR, output: 0 EUR", "1 EUR }\nid_window: 1h #"] {
        let refused = edit(422, json!(["prices", "models", "large"]), json!({"input": text})).await;
        assert_eq!(each(&refused["problems"], "/path"), ["prices.models.large.input"], "{refused}");
    }
    edit(400, json!([]), json!({})).await;
    edit(400, json!([]), json!({"id_window": 7})).await;
    assert_eq!(company.next_event().await, next);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_changes_the_classes_that_repeated_it_and_names_the_dates_that_it_leaves_behind() {
    let company = Company::new().await;
    let plan = |input: u32, output: u32| {
        let classes = format!(
            "output: {output} EUR, reasoning: {output} EUR, cache_write_hour: {input} EUR, cached: 1 EUR"
        );
        let dated = "large-2026-01-31: { input: 2 EUR, output: 10 EUR, cached: 1 EUR }";
        usual_plan()
            .replace("input: 2 EUR, output: 10 EUR }", &format!("input: {input} EUR, {classes} }}, {dated}"))
    };
    company.ledger.publish_plan(&plan(2, 10), None, false, "test").await.unwrap();
    let twin = &company.get("/models?named=large-2026-01-31").await["models"][0];
    assert_eq!(json!([twin["key"], twin["own"]]), json!(["large", true]));

    let set = json!({"input": "3 EUR", "output": "20 EUR"});
    let edit = json!({"document": plan(2, 10), "path": ["prices", "models", "large"], "set": set});
    let edited = company.ask(200, OPERATOR, "POST /plan/edit", edit).await;
    assert_eq!(edited["document"], plan(3, 20));
    let diff = company.ask(200, OPERATOR, "POST /plan/diff", edited).await;
    assert_eq!(each(&diff["warnings"], "/path"), ["prices.models.large"]);
    assert!(diff["warnings"][0]["problem"].as_str().unwrap().contains("\"large-2026-01-31\""), "{diff}");
}

#[test]
fn any_model_gets_its_price_in_any_layout() {
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    let letters: Vec<char> = "ab1-.:/ #,{}[]'\"&!é".chars().collect();
    let layouts = [
        "",
        "prices: { models: { old: { input: 1, output: 2 } } } # ours\n",
        "prices:\n  models: {} # ours\n",
        "prices:\n    models:\n      old: # ours\n        input: 1\n        output: 2",
    ];
    let price = BTreeMap::from(["input", "output"].map(|class| (class.to_owned(), "7".to_owned())));
    for round in 0..400 {
        let layout = layouts[round % layouts.len()];
        let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes: [{name: r}]\nlimits: {}\n".to_owned()
            + layout;
        let plan = if random.random() { plan.replace('\n', "\r\n") } else { plan };
        let some = (0..random.random_range(1..6)).map(|_| letters[random.random_range(0..letters.len())]);
        let name = if round % 5 == 0 { "old".to_owned() } else { String::from_iter(some) };
        let edited =
            with_entries(&plan, &["prices", "models", &name], &price).unwrap_or_else(|| panic!("{name}"));
        assert_eq!(edited.contains("# ours"), plan.contains("# ours"), "{edited}");
        match Plan::parse(&edited) {
            Ok(plan) => assert_eq!(plan.prices.unwrap().models[&name].input, 7, "{edited}"),
            // Not every text is the name of a model.
            Err(problems) => {
                assert!(problems[0].path.starts_with("prices.models") && name != "old", "{edited}")
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn models_have_their_prices_and_upstreams_can_be_tested() {
    let company = Company::new().await;
    let named = company.get("/models?named=large&named=new").await;
    assert_eq!(each(&named["models"], "/price/output"), [&json!("10.000000"), &Value::Null]);
    assert_eq!(company.get("/models").await["models"], json!([named["models"][0]]));

    assert_eq!(named["models"][0]["further"], json!([]));
    for (model, is_unpriced) in [("large", false), ("new", true)] {
        let asked = json!({"tenant": "acme", "route": "chat", "model": model, "amounts": {"tokens": 9}});
        assert_eq!(company.ask(200, OPERATOR, "POST /explain", asked).await["unpriced"], is_unpriced);
    }

    let listed = company.get("/upstreams").await;
    assert_eq!(each(&listed["upstreams"], "/name"), ["default"]);
    let tested = company.ask(200, OPERATOR, "POST /upstreams/default/test", Value::Null).await;
    assert!(tested["problem"].is_null() && tested["models"][0].is_string(), "{tested}");
    company.ask(404, OPERATOR, "POST /upstreams/other/test", Value::Null).await;
    company.ask(404, OPERATOR, "POST /webhook/test", Value::Null).await;
}
