//! Who uses most, what each model costs, and who was refused by what.

use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use serde_json::{Value, json};

use crate::api::schemas::Schemas;
use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

/// No limit counts money. The price book says what a model costs all the same.
const LIMITS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: month } }\n\
                      \x20 user-day: { scope: user, unit: requests, period: { limit: 100, every: day } }\n\
                      \x20 all: { scope: global, unit: tokens, period: { limit: 100000, every: month } }\n\
                      prices:\n\
                      \x20 models: { large: { input: 2 EUR, output: 10 EUR } }\n";

/// A name that a spreadsheet would take for a formula.
const FORMULA: &str = "=cmd|'/c calc'!A1";

/// An answer with 60 tokens for the prompt and 40 for the completion.
fn hundred_tokens(more: Value) -> Value {
    let mut body =
        chat(json!({"max_tokens": 40, "metadata": {"stand_in_prompt_tokens": 60, "stand_in_tokens": 40}}));
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

async fn usage(gateway: &RunningGateway, query: &str) -> Value {
    let answer = gateway.get(&format!("/api/usage?{query}"), &[]).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    answer.document()
}

/// Waits until the gateways have reported so many requests.
async fn reported(gateway: &RunningGateway, query: &str, requests: u64) -> Value {
    eventually("the traffic is reported", async || {
        Some(usage(gateway, query).await).filter(|usage| usage["requests"] == requests)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_see_who_uses_what() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |config| {
        config.traffic_round_ms = 20;
        config.upstream.models = vec!["*".into(), "named".into()];
    });
    let gateway = gateway.await;
    let formula = [("x-tenant", FORMULA)];
    for body in [hundred_tokens(json!({})), hundred_tokens(json!({"stream": true}))] {
        let answer = gateway.post("/v1/chat/completions", &formula, &body).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
    }
    let beta = [("x-tenant", "beta"), ("x-user", "ada")];
    assert_eq!(gateway.post("/v1/chat/completions", &beta, &hundred_tokens(json!({}))).await.status, 200);
    assert_eq!(gateway.chat("beta/ada", json!({"max_tokens": 5000})).await.status, 429);

    let schemas = Schemas::of(&gateway).await;
    let tenants = usage(&gateway, "").await;
    schemas.check("Usage", &tenants);
    assert_eq!((&tenants["limit"], &tenants["used"]), (&json!("tokens"), &json!(300)));
    let line = |at: usize, name: &str| tenants["lines"][at][name].clone();
    assert_eq!(
        (line(0, "tenant"), line(0, "used"), line(0, "remaining")),
        (json!(FORMULA), json!(200), json!(800))
    );
    assert_eq!((line(1, "tenant"), line(1, "share")), (json!("beta"), json!(0.333333)));

    let users = usage(&gateway, "by=users&tenant=beta").await;
    schemas.check("Usage", &users);
    assert_eq!((&users["lines"][0]["user"], &users["lines"][0]["used"]), (&json!("ada"), &json!(1)));
    let all = usage(&gateway, "by=global").await;
    schemas.check("Usage", &all);
    assert_eq!((&all["lines"][0]["id"], &all["lines"][0]["used"]), (&json!("all"), &json!(300)));

    let models = reported(&gateway, "by=models", 3).await;
    schemas.check("Usage", &models);
    let [line] = models["lines"].as_array().unwrap().as_slice() else { panic!("{models:#}") };
    assert_eq!(
        (&line["model"], &line["tokens"], &line["output_tokens"]),
        (&json!("large"), &json!(300), &json!(120))
    );
    // 60 tokens for 2 millionths each, and 40 for 10.
    assert_eq!((&line["micros"], &line["cost"]), (&json!(3 * 520), &json!(0.00156)));

    let refusals = reported(&gateway, "by=refusals&hours=2", 1).await;
    schemas.check("Usage", &refusals);
    let refused = json!({"tenant": "beta", "limit": "tokens", "reason": "never fits", "requests": 1});
    assert_eq!(refusals["lines"], json!([refused]));
    assert_eq!(refusals["per_hour"].as_array().unwrap().last().unwrap()["reasons"], json!({"never fits": 1}));

    // The same as CSV, where the formula stays text and numbers stay numbers.
    let csv = gateway.get("/api/usage", &[("accept", "text/csv")]).await;
    assert_eq!(csv.headers["content-type"], "text/csv; charset=utf-8");
    assert!(csv.text.starts_with("tenant,user,id,unit,used,"), "{}", csv.text);
    assert!(
        csv.text.contains("\r\n\"'=cmd|'/c calc'!A1\",,\"tokens\",\"tokens\",200,0,1000,800,"),
        "{}",
        csv.text
    );
    let csv = gateway.get("/api/usage?by=refusals&format=csv", &[]).await;
    assert_eq!(csv.text, "tenant,limit,reason,requests\r\n\"beta\",\"tokens\",\"never fits\",1\r\n");

    for (query, status) in [("limit=gone", 404), ("limit=user-day", 400), ("by=models&limit=tokens", 400)] {
        let wrong = gateway.get(&format!("/api/usage?{query}"), &[]).await;
        assert_eq!(
            (wrong.status.as_u16(), &wrong.headers["content-type"]),
            (status, &"application/problem+json".parse().unwrap())
        );
        schemas.check("Problem", &wrong.document());
    }

    // Models that have never answered have labels of their own if the configuration names them.
    for model in ["named", "other"] {
        let failed = json!({"model": model, "max_tokens": 5, "metadata": {"stand_in_status": 503}});
        assert_eq!(gateway.chat("beta", failed).await.status, 502);
    }

    // By OpenTelemetry's conventions. The streamed answer shows when its first token came.
    let labels = r#"gen_ai_operation_name="chat",gen_ai_provider_name="openai",gen_ai_request_model="large""#;
    let failed = |model: &str| {
        let labels = labels.replace("large", model);
        format!("gen_ai_client_operation_duration_seconds_count{{{labels},error_type=\"upstream_failed\"}} 1")
    };
    let metrics = gateway.get("/metrics", &[]).await.text;
    for line in [
        format!("gen_ai_client_token_usage_sum{{{labels},gen_ai_token_type=\"output\"}} 120"),
        format!("gen_ai_client_operation_duration_seconds_count{{{labels},error_type=\"\"}} 3"),
        format!("gen_ai_server_time_to_first_token_seconds_count{{{labels}}} 1"),
        failed("named"),
        failed("_OTHER"),
    ] {
        assert!(metrics.contains(&format!("\n{line}")), "{line} is not in\n{metrics}");
    }
    gateway.stop().await;

    // A gateway also reports when it stops, and after a restart the ledger does not take its report for a repeated one.
    for requests in [4, 5] {
        let late = world.gateway("late", |config| config.traffic_round_ms = 3_600_000).await;
        assert_eq!(late.chat("gamma", json!({"max_tokens": 5})).await.status, 200);
        late.stop().await;
        let traffic = world.ledger.traffic(0, None).await.unwrap();
        let rows = traffic.hours.iter().flat_map(|hour| &hour.answered);
        assert_eq!(rows.map(|row| row.requests).sum::<u64>(), requests);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_operators_see_the_usage() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |config| config.dev_identity = false).await;
    let tenant = world.key("gw1", "acme").await;
    let secret = "hf_ops_secret";
    let secret_hash = SecretHash::of(secret);
    let credential =
        Credential { secret_hash, holder: Holder::Operator, label: String::new(), expires_at_ms: None };
    let set = SetCredential { id: "ops".parse().unwrap(), credential, actor: "test".parse().unwrap() };
    world.ledger.set_credential(&set).await.unwrap();
    let operator = format!("Bearer {secret}");

    for (headers, status, code) in [
        (&[][..], 401, "invalid_api_key"),
        (&[("authorization", tenant.as_str())][..], 403, "operators_only"),
        (&[("authorization", operator.as_str())][..], 200, ""),
    ] {
        for query in ["", "?by=global", "?by=models", "?format=csv"] {
            let answer = gateway.get(&format!("/api/usage{query}"), headers).await;
            assert_eq!(answer.status, status, "{query}: {}", answer.text);
            assert!(status == 200 || answer.document()["code"] == code, "{}", answer.text);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_address_of_the_earlier_page_leads_to_the_console_if_there_is_one() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |config| config.dev_identity = false).await;
    for path in ["/usage", "/usage?next=//elsewhere"] {
        let led = gateway.get(path, &[]).await;
        assert_eq!((led.status.as_u16(), led.headers["location"].to_str().unwrap()), (307, "console/"));
    }
    assert_eq!(gateway.get("/console/", &[]).await.status, 200);

    let forwarded = toml::from_str("path = '/console/*'\nroute = 'chat'").unwrap();
    let gateway = world.gateway("b", |config| config.paths.push(forwarded)).await;
    let page = gateway.get("/usage", &[]).await;
    assert!(page.status == 200 && page.text.contains("has no console"), "{}", page.text);
}

/// A trace goes on at the provider, whatever else the gateway removes.
#[tokio::test(flavor = "multi_thread")]
async fn headers_of_a_trace_reach_the_provider() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let headers = [
        ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
        ("tracestate", "congo=t61rcWkgMzE,rojo=00f067aa0ba902b7"),
        ("baggage", "userId=alice,serverNode=DF%2028;secret=1"),
    ];
    assert_eq!(gateway.begin("acme", &headers, &chat(json!({"max_tokens": 5}))).await.status(), 200);
    let seen = world.seen.requests().pop().unwrap();
    for (name, value) in headers {
        assert_eq!(seen.headers[name], value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_of_the_description_work_together() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let addresses = Schemas::of(&gateway).await.with_defaults();
    assert!(addresses.iter().any(|address| address.starts_with("/api/usage?")));
    for address in addresses {
        let answer = gateway.get(&address, &[]).await;
        assert_eq!(answer.status, 200, "{address}: {}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_description_has_every_column_and_every_text_of_a_large_number() {
    let huge = "  huge: { scope: tenant, unit: micros, period: { limit: 18_000_000_000_000_000_000, every: day } }\n";
    let world = World::new(&plan("", &format!("{huge}{LIMITS}"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(gateway.chat("acme/ada", hundred_tokens(json!({}))).await.status, 200);
    let schemas = Schemas::of(&gateway).await;
    let rows = eventually("the record has the request", async || {
        let rows = gateway.get("/api/usage/rows?tenant=acme&legs=true", &[]).await;
        rows.text.contains("balance").then(|| rows.document())
    });
    schemas.check("UsageRows", &rows.await);
    let quota = gateway.get("/api/quota/acme", &[]).await;
    assert!(quota.text.contains("_str"));
    schemas.check("Quota", &quota.document());
    let row = &gateway.get("/openapi.json", &[]).await.document()["components"]["schemas"]["UsageRow"];
    for column in holdfast_proto::usage::COLUMNS {
        assert!(row["properties"][column.name].get("type").is_some(), "{}", column.name);
    }
}
