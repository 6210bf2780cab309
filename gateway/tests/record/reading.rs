//! Pages and reports over HTTP, and who sees what.

use holdfast_proto::ledger::credential::Holder;
use serde_json::{Value, json};

use super::{PRICED, assert_has, hundred_tokens, rows};
use crate::api::reservations::{new_id, report, with};
use crate::api::schemas::Schemas;
use crate::client::chat;
use crate::world::{World, plan};

fn column(rows: &Value, name: &str) -> Vec<Value> {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_role_sees_only_its_rows() {
    let all = "  all: { scope: global, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";
    let world = World::new(&plan("", &format!("{all}{PRICED}"))).await;
    let gateway = world.gateway("a", |config| config.dev_identity = false).await;
    let (acme, ada, beta) =
        (world.key("k1", "acme").await, world.key("k2", "acme/ada").await, world.key("k3", "beta").await);
    world.set_key("eye", "hf_eye_secret", Holder::Observer).await;
    let body = chat(json!({"max_tokens": 40, "metadata": hundred_tokens()}));
    for key in [&acme, &ada, &beta] {
        with(200, &gateway.post("/v1/chat/completions", &[("authorization", key)], &body).await);
    }
    assert_eq!((world.used("acme", "tokens").await, world.used("beta", "tokens").await), (200, 100));
    let eye = "Bearer hf_eye_secret".to_owned();
    for (key, query, wanted) in [
        (&eye, "kind=settlement", &["k1", "k2", "k3"][..]),
        (&acme, "kind=settlement", &["k1", "k2"]),
        (&ada, "", &["k2"]),
        (&beta, "kind=settlement", &["k3"]),
        (&acme, "tenant=beta", &[]),
        (&ada, "where=user!=ada", &[]),
    ] {
        let headers = [("authorization", key.as_str())];
        let page = with(200, &gateway.get(&format!("/api/usage/rows?legs=true&{query}"), &headers).await);
        let mut keys = column(&page["rows"], "key");
        keys.sort_by_key(Value::to_string);
        assert_eq!(keys, wanted, "{query}");
        // The balance of a shared limit says what others have used.
        assert_eq!(page.to_string().contains(r#""limit":"all""#), *key == eye, "{page:#}");
        let sums = with(200, &gateway.get(&format!("/api/usage/report?by=key&{query}"), &headers).await);
        assert_eq!(
            column(&sums["lines"], "by"),
            wanted.iter().map(|key| json!({"key": key})).collect::<Vec<_>>()
        );
    }
    for path in ["/api/usage/rows", "/api/usage/report"] {
        with(401, &gateway.get(path, &[]).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_go_through_all_rows_and_a_report_adds_them_up() {
    let world = World::new(&plan("", PRICED)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let schemas = Schemas::of(&gateway).await;
    for tokens in 1..=5 {
        with(200, &report(&gateway, if tokens < 5 { "acme" } else { "=1+1" }, new_id(&world), tokens).await);
    }
    let mut cursor = String::new();
    for (query, wanted) in [("", vec![5, 4, 3, 2, 1]), ("&order=oldest&where=tokens%3E=2", vec![2, 3, 4, 5])]
    {
        let (mut tokens, mut after) = (Vec::new(), String::new());
        loop {
            let page = with(
                200,
                &gateway.get(&format!("/api/usage/rows?kind=report&most=2{query}{after}"), &[]).await,
            );
            schemas.check("UsageRows", &page);
            assert!(page["rows"].as_array().unwrap().len() <= 2);
            tokens.extend(column(&page["rows"], "tokens"));
            cursor = page["next"].as_str().unwrap().to_owned();
            after = format!("&after={cursor}");
            if page["more"] == false {
                break;
            }
        }
        assert_eq!(tokens, wanted);
    }
    // The last cursor finds what comes later.
    with(200, &report(&gateway, "acme", new_id(&world), 10).await);
    assert_has(&rows(&gateway, &format!("kind=report&after={cursor}"), 1).await[0], json!({"tokens": 10}));

    let sums =
        with(200, &gateway.get("/api/usage/report?by=tenant&from=2020-01-01&zone=Asia/Tokyo", &[]).await);
    schemas.check("UsageSums", &sums);
    assert_eq!(
        (column(&sums["lines"], "tokens"), &sums["from"]),
        (vec![json!(5), json!(20)], &json!("2019-12-31T15:00:00Z"))
    );
    assert_eq!(with(200, &gateway.get("/api/usage/report?month=2020-01", &[]).await)["lines"], json!([]));
    let csv = gateway.get("/api/usage/report?by=tenant", &[("accept", "text/csv")]).await.text;
    assert!(
        csv.starts_with("\"tenant\",currency,cost,rows,requests,tokens,") && csv.contains("\r\n\"'=1+1\","),
        "{csv}"
    );

    // The first characters of a cursor have its order and its cluster.
    let foreign = format!("{}{}{}", &cursor[..3], if &cursor[3..4] == "A" { "B" } else { "A" }, &cursor[4..]);
    for (query, status, code) in [
        (format!("rows?order=oldest&after={foreign}"), 409, "other_record"),
        (format!("rows?after={cursor}"), 400, "invalid_request"),
        ("rows?after=7".to_owned(), 400, "invalid_request"),
        ("rows?where=tokens%3E=many".to_owned(), 400, "invalid_request"),
        ("rows?tenent=acme".to_owned(), 400, "invalid_request"),
        ("report?by=a,b,c,d,e,f,g,h,i".to_owned(), 400, "invalid_request"),
    ] {
        let answer = gateway.get(&format!("/api/usage/{query}"), &[]).await;
        assert_eq!(answer.headers["content-type"], "application/problem+json", "{query}");
        assert_eq!(with(status, &answer)["code"], code, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_name_the_caller_and_a_model_without_a_price() {
    let world = World::new(&plan("", PRICED)).await;
    let gateway = world.gateway("a", |config| config.traffic_round_ms = 20).await;
    let key = world.key("ci", "acme/ada").await;
    for (more, status) in [(json!({"max_tokens": 200_000}), 429), (json!({"model": "new"}), 400)] {
        with(status, &gateway.post("/v1/chat/completions", &[("authorization", &key)], &chat(more)).await);
    }
    let caller = "kind=refusals&tenant=acme&user=ada&key=ci";
    let by_limit = rows(&gateway, &format!("{caller}&limit=tokens"), 1).await;
    assert_has(&by_limit[0], json!({"reason": "never fits", "refused": 1}));
    assert_has(
        &rows(&gateway, &format!("{caller}&model=new"), 1).await[0],
        json!({"reason": "no price", "refused": 1}),
    );
    let refusals = gateway.get("/api/usage?by=refusals", &[]).await.text;
    assert!(refusals.contains("no price for new"), "{refusals}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_limit_counts_everything_and_csv_names_the_model() {
    let month = "unit: tokens, period: { limit: 10_000, every: month }";
    let limits = format!(
        "  team-month: {{ scope: tenant, {month} }}
  team-opus-month: {{ scope: tenant, {month}, match: {{ model: opus }} }}
  by-model: {{ scope: tenant+model, {month} }}
"
    );
    let world = World::new(&plan("", &limits)).await;
    let gateway = world.gateway("a", |_| {}).await;
    with(200, &gateway.chat("acme", json!({"max_tokens": 1})).await);
    assert_eq!(with(200, &gateway.get("/api/usage", &[]).await)["limit"], "team-month");
    let csv = gateway.get("/api/usage?format=csv", &[]).await.text;
    assert!(csv.contains(",used_up_at\r\n\"acme\",,\"team-month\","), "{csv}");
    let csv = gateway.get("/api/usage?limit=by-model&format=csv", &[]).await.text;
    assert!(csv.contains(",used_up_at,model\r\n") && csv.ends_with(",\"large\"\r\n"), "{csv}");
}

#[tokio::test(flavor = "multi_thread")]
async fn both_apis_leave_an_adjustment_out_and_say_so() {
    let world = World::new(&plan("", PRICED)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for tenant in ["acme", "beta"] {
        with(200, &gateway.chat(tenant, json!({"max_tokens": 40, "metadata": hundred_tokens()})).await);
    }
    let reset = json!({"subject": {"limit": "money", "tenant": "beta"}, "set_used": 0, "reason": "a reset"});
    with(200, &gateway.post("/api/admin/adjustments", &[], &reset).await);
    for path in ["/api/usage/report?by=tenant", "/api/admin/usage/report?by=tenant&most=1"] {
        let report = with(200, &gateway.get(path, &[]).await);
        assert_eq!(column(&report["lines"], "micros"), [490, 490], "{path}");
        assert_has(&report["adjustments"][0], json!({"by": {"limit": "money"}, "micros": -490}));
    }
}
