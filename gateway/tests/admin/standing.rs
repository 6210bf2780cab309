//! "Can I make a request now?" has the answer that a request gets.

use serde_json::{Value, json};

use super::{Company, OPERATOR, each, usual_plan};
use crate::cluster::eventually;

impl Company {
    async fn set(&self, subject: Value, amount: &str) {
        self.ask(200, OPERATOR, "PUT /amounts", json!({"subject": subject, "amount": amount})).await;
    }

    async fn own_key(&self, token: &str, name: &str) -> (String, String) {
        let key = self.ask(201, token, "POST /keys", json!({"name": name})).await;
        (key["id"].as_str().unwrap().to_owned(), key["secret"].as_str().unwrap().to_owned())
    }

    async fn standing(&self, secret: &str) -> Value {
        self.ask(200, secret, "GET /api/me", Value::Null).await["standing"].take()
    }

    /// The only block of a person, whose request with this key must be refused with the same words.
    async fn block(&self, token: &str, key: &str) -> Value {
        let (mut standing, refused) = (self.standing(token).await, self.chat(key).await.document());
        assert_eq!(
            (&standing["blocked"], standing["blocks"].as_array().unwrap().len()),
            (&json!(true), 1),
            "{standing}"
        );
        let block = standing["blocks"][0].take();
        assert!(
            refused["error"]["message"].as_str().unwrap().starts_with(block["message"].as_str().unwrap()),
            "{refused} {block}"
        );
        assert_eq!(self.standing(key).await["blocks"][0]["message"], block["message"]);
        block
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_learns_what_blocks_her_and_who_can_change_it() {
    let company = Company::new().await;
    let (ada, lead) =
        (company.member("acme", "ada"), company.provider.token(json!({"sub": "lee", "leads": "acme"})));
    let (id, key) = company.own_key(&ada, "laptop").await;
    assert_eq!(company.chat(&key).await.status, 200);
    company.world.used("acme", "team").await;
    assert_eq!(company.standing(&ada).await["blocks"], json!([]));

    // Real requests leave a rest.
    company.set(json!({"limit": "key", "tenant": "acme", "labels": {"key": id}}), "0.0006 EUR").await;
    let block = company.block(&ada, &key).await;
    assert_eq!(
        [&block["limit"], &block["changed_by"], &block["until"], &block["keys"]],
        [&json!("key"), &json!("lead"), &Value::Null, &json!([id])]
    );
    let seen = company.ask(200, &lead, "GET /standing?tenant=acme&user=ada", Value::Null).await;
    let raise = json!({"subject": seen["blocks"][0]["balance"]["subject"], "amount": "5 EUR"});

    let (_, second) = company.own_key(&ada, "second").await;
    let standing = company.standing(&ada).await;
    assert_eq!(
        (&standing["blocked"], each(&standing["blocks"], "/keys")),
        (&json!(false), vec![&json!([id])])
    );
    company.ask(200, &lead, "PUT /amounts", raise).await;
    assert_eq!(company.chat(&key).await.status, 200);

    company.set(json!({"limit": "department", "labels": {"department": "research"}}), "0.001 EUR").await;
    let block = company.block(&ada, &second).await;
    assert_eq!(
        [&block["limit"], &block["changed_by"], &block["balance"]],
        [&json!("department"), &json!("operator"), &Value::Null]
    );
    assert_eq!(block["keys"].as_array().unwrap().len(), 2);

    company
        .ask(
            200,
            &lead,
            "POST /freezes",
            json!({"tenant": "acme", "user": "ada", "route": "all", "reason": "r"}),
        )
        .await;
    assert_eq!(company.block(&ada, &key).await["cause"], "frozen");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_without_its_required_label_is_told_and_counted() {
    let company = Company::new().await;
    let plan =
        usual_plan().replace("{ from: tenant }", "{ from: tenant, required: true }\n  run: { from: caller }");
    company.send(OPERATOR, "PUT /plan", &[("if-match", "*")], &json!({"document": plan})).await;
    let noa = company.member("new", "noa");
    let (_, key) = company.own_key(&noa, "laptop").await;
    let block = company.block(&noa, &key).await;
    assert!(block["cause"] == "rule" && block["message"].as_str().unwrap().contains("department"), "{block}");
    assert!(
        company
            .gateway
            .get("/metrics", &[("authorization", &format!("Bearer {OPERATOR}"))])
            .await
            .text
            .contains("holdfast_gateway_label_refusals_total 1")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lifting_a_freeze_names_the_model_that_stays_frozen_after_a_new_price() {
    let company = Company::new().await;
    let freeze = |model| json!({"tenant": "acme", "route": "all", "model": model, "reason": "r"});
    company.ask(200, OPERATOR, "POST /freezes", freeze("large-2025-08-07")).await;
    let plan = usual_plan()
        .replace("models: { large", "models: { large-2025-08-07: { input: 1 EUR, output: 1 EUR }, large");
    company.send(OPERATOR, "PUT /plan", &[("if-match", "*")], &json!({"document": plan})).await;

    let lifted = company.ask(200, OPERATOR, "POST /freezes/lift", freeze("large-2025-08-07")).await;
    assert!(lifted["warning"].as_str().unwrap().contains("on this route: \"large\"."), "{lifted}");
    let lifted = company.ask(200, OPERATOR, "POST /freezes/lift", freeze("large")).await;
    assert!(lifted["warning"].is_null(), "{lifted}");
    assert_eq!(company.chat(&company.member("acme", "ada")).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_limit_or_one_frozen_model_blocks_nobody() {
    let company = Company::new().await;
    let plan =
        usual_plan().replace("models: { large", "models: { small: { input: 1 EUR, output: 1 EUR }, large");
    company.send(OPERATOR, "PUT /plan", &[("if-match", "*")], &json!({"document": plan})).await;
    company.set(json!({"limit": "person", "tenant": "acme", "user": "ada"}), "0.001 EUR").await;
    let freeze = json!({"tenant": "acme", "route": "all", "model": "small", "reason": "r"});
    company.ask(200, OPERATOR, "POST /freezes", freeze).await;
    assert_eq!(company.get("/standing?tenant=acme&user=ada").await["blocks"], json!([]));
    assert_eq!(company.chat(&company.member("acme", "ada")).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn real_refusals_block_although_a_small_chat_would_pass() {
    let company = Company::new().await;
    let team = json!({"limit": "team", "tenant": "acme"});
    company.set(team.clone(), "10 EUR").await;
    company.spend("acme", "bob", 10, 9_980_000).await;
    let ada = company.member("acme", "ada");
    let (_, key) = company.own_key(&ada, "laptop").await;
    assert_eq!(company.standing(&ada).await["blocked"], false);

    let long = json!({"model": "large", "messages": [{"role": "user", "content": "word ".repeat(20_000)}]});
    let bearer = format!("Bearer {key}");
    let refused = company.gateway.post("/v1/chat/completions", &[("authorization", &bearer)], &long).await;
    assert_eq!(refused.status, 429);
    eventually("she is blocked", async || (company.standing(&ada).await["blocked"] == true).then_some(()))
        .await;
    for query in ["tenant=acme", "tenant=acme&user=ada"] {
        let block = company.get(&format!("/standing?{query}")).await["blocks"][0].take();
        assert_eq!([&block["balance"]["subject"]["limit"], &block["refused"]["model"]], ["team", "large"]);
    }

    // A raise ends the block, and so does an answer of the same model.
    company.set(team.clone(), "12 EUR").await;
    assert_eq!(company.standing(&ada).await["blocks"], json!([]));
    company.set(team, "10 EUR").await;
    assert_eq!(company.chat(&key).await.status, 200);
    eventually("she is free", async || (company.standing(&ada).await["blocked"] == false).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_refusal_by_a_budget_with_room_is_shown_but_is_no_block() {
    let refuse = async |words: usize, reason: &str, later_amount: &str| {
        let company = Company::new().await;
        let team = json!({"limit": "team", "tenant": "acme"});
        company.set(team.clone(), "0.04 EUR").await;
        company.spend("acme", "bob", 10, 20_000).await;
        let ada = company.member("acme", "ada");
        let bearer = format!("Bearer {}", company.own_key(&ada, "laptop").await.1);
        let long = json!({"model": "large", "max_tokens": 1, "messages": [{"role": "user", "content": "word ".repeat(words)}]});
        let refused =
            company.gateway.post("/v1/chat/completions", &[("authorization", &bearer)], &long).await;
        assert_eq!(refused.document()["error"]["reason"], reason, "{}", refused.text);
        // The gateway reports the refusal only after this.
        company.set(team, later_amount).await;
        let standing = eventually("the refusal is shown", async || {
            Some(company.standing(&ada).await).filter(|standing| standing.to_string().contains("large"))
        })
        .await;
        assert_eq!(standing["blocks"], json!([]));
        assert_eq!([&standing["refused"]["model"], &standing["refused"]["limit"]], ["large", "team"]);
    };
    tokio::join!(refuse(8_000, "spent", "0.04 EUR"), refuse(15_000, "never fits", "60 EUR"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_rate_blocks_only_if_requests_cannot_wait() {
    let company = Company::new().await;
    for (tenant, wait, is_blocked) in [("acme", "", true), ("zeta", ", wait_max: 60s", false)] {
        let rate = format!(
            "  rate: {{ scope: tenant, unit: requests, bucket: {{ amount: 1, per: 50s }}{wait} }}\nprices:"
        );
        let plan = json!({"document": usual_plan().replace("prices:", &rate)});
        assert_eq!(company.send(OPERATOR, "PUT /plan", &[("if-match", "*")], &plan).await.status, 200);
        company.spend(tenant, "ada", 1, 1).await;
        let path = format!("/standing?tenant={tenant}");
        eventually(tenant, async || (company.get(&path).await["blocked"] == is_blocked).then_some(())).await;
    }
}
