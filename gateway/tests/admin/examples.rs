//! The examples in the tables and lists of docs/reference/admin-api.md. scripts/clients.d/admin-api runs its commands.

use serde_json::Value;

use super::{Company, OPERATOR};

/// The code spans of a section that begin with this text.
fn examples(section: &str, beginning: &str) -> Vec<&'static str> {
    let page = include_str!("../../../docs/reference/admin-api.md");
    let text = page.split("\n## ").find(|text| text.starts_with(section)).unwrap();
    let found: Vec<_> =
        text.split('`').skip(1).step_by(2).filter(|span| span.starts_with(beginning)).collect();
    assert!(found.len() >= 3, "{section}: {found:?}");
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_of_keys_and_of_usage_work() {
    let company = Company::new().await;
    let ada = company.member("acme", "ada");
    company.declare_tasks().await;
    let mut made = Value::Null;
    for body in examples("Keys", "{\"") {
        let body: Value = serde_json::from_str(&body.replace("USD", "EUR")).unwrap();
        if body.as_object().unwrap().keys().all(|field| field == "expires_at" || field == "never") {
            company
                .ask(200, OPERATOR, &format!("POST /keys/{}/expiry", made["id"].as_str().unwrap()), body)
                .await;
            continue;
        }
        if body.get("amounts").is_some() {
            company.make_child(made["secret"].as_str().unwrap(), body).await;
            continue;
        }
        let is_own = body.as_object().unwrap().len() == 1;
        made = company.ask(201, if is_own { &ada } else { OPERATOR }, "POST /keys", body).await;
    }
    let id = company.spend("acme", "ada", 100, 500).await;
    for path in examples("Usage", "/usage/") {
        let answer =
            company.send(OPERATOR, &format!("GET {}", path.replace("ID", &id)), &[], &Value::Null).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text);
    }
}
