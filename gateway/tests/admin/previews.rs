//! What the admin API says before a change is what the change does.

use serde_json::{Value, json};

use super::{Company, OPERATOR};

async fn read_team(company: &Company) -> Value {
    let quota = company.get("/quota?tenant=acme").await;
    quota["limits"].as_array().unwrap().iter().find(|limit| limit["id"] == "team").unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_shows_the_balance_that_the_change_makes() {
    let company = Company::new().await;
    company.spend("acme", "ada", 1, 10_000_000).await;
    let subject = json!({"limit": "team", "tenant": "acme"});
    let figures = |balance: &Value| {
        json!(["limit", "amount", "used", "held", "remaining", "debt", "refuses"].map(|name| &balance[name]))
    };
    for (kind, amount, limit_eur, refuses) in [
        ("take", "60 EUR", 40, None),
        ("amount", "50 EUR", 0, Some("spent")),
        ("grant", "110 EUR", 100, None),
        ("amount", "150 EUR", 200, None),
        ("charge", "200 EUR", 200, Some("debt")),
        ("set_used", "1 EUR", 200, None),
    ] {
        let mut body = json!({"subject": subject, kind: amount});
        let (method, path) = if kind == "amount" { ("PUT", "/amounts") } else { ("POST", "/adjustments") };
        if kind != "amount" {
            body["reason"] = "r".into();
        }
        let before = read_team(&company).await;
        let preview = company.ask(200, OPERATOR, &format!("POST {path}/preview"), body.clone()).await;
        assert_eq!(figures(&read_team(&company).await), figures(&before));
        let answer = company.ask(200, OPERATOR, &format!("{method} {path}"), body).await;
        assert_eq!(figures(&preview), figures(&read_team(&company).await), "{kind} {amount}");
        assert_eq!(
            (&preview["limit"], preview["refuses"].as_str()),
            (&json!(limit_eur * 1_000_000), refuses)
        );
        let warning = answer["warning"].as_str().unwrap_or_default();
        assert_eq!(
            warning.contains("this period has only 0.00 EUR instead of 50.00 EUR"),
            limit_eur == 0,
            "{answer}"
        );
    }
    let repeated = json!({"subject": subject, "grant": "1 EUR", "key": "k1", "reason": "r"});
    company.ask(400, OPERATOR, "POST /adjustments/preview", repeated).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_balance_says_why_it_refuses() {
    let company = Company::new().await;
    let subject = json!({"limit": "team", "tenant": "acme"});
    company
        .ask(
            200,
            OPERATOR,
            "POST /adjustments",
            json!({"subject": subject, "charge": 99_999_999, "reason": "r"}),
        )
        .await;
    assert_eq!(read_team(&company).await["refuses"], Value::Null);
    assert_eq!(company.chat(&company.member("acme", "ada")).await.status, 429);
    assert_eq!(read_team(&company).await["refuses"], "spent");
    company.ask(200, OPERATOR, "PUT /amounts", json!({"subject": subject, "amount": "101 EUR"})).await;
    assert_eq!(read_team(&company).await["refuses"], Value::Null);

    company.ask(400, OPERATOR, "POST /tenants/acme/close", json!({"reason": "x".repeat(1_025)})).await;
    company.ask(200, OPERATOR, "POST /tenants/acme/close", json!({"reason": "x".repeat(1_020)})).await;
    assert_eq!(read_team(&company).await["refuses"], "closed");
    assert_eq!(company.get("/tenants/acme").await["closed"]["kind"], "close");
    assert_eq!(company.get("/tenants?search=acme").await["tenants"][0]["closed"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_is_told_beforehand() {
    let company = Company::new().await;
    let path = format!("/usage/requests/{}/reverse", company.spend("acme", "ada", 1, 900).await);
    let of_team = |preview: &Value| {
        let mut budgets = preview["budgets"].as_array().unwrap().iter();
        budgets.find(|budget| budget["subject"]["limit"] == "team").map(|budget| budget["returned"].clone())
    };
    let preview = company.get(&path).await;
    assert_eq!((&preview["left"]["micros"], of_team(&preview)), (&json!(900), Some(json!(900))));
    company
        .ask(200, OPERATOR, &format!("POST {path}"), json!({"amounts": {"micros": 200}, "reason": "r"}))
        .await;
    let preview = company.get(&path).await;
    assert_eq!((&preview["refunded"], of_team(&preview)), (&json!({"micros": 200}), Some(json!(700))));
    company.ask(200, OPERATOR, &format!("POST {path}"), json!({"reason": "r"})).await;
    let preview = company.get(&path).await;
    assert_eq!((&preview["left"], of_team(&preview)), (&json!({}), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_says_since_when_it_runs() {
    let cluster = Company::new().await.get("/cluster").await;
    let time = |value: &Value| value.as_str().unwrap().parse::<jiff::Timestamp>().unwrap();
    let times = [&cluster["members"][0]["started_at"], &cluster["leader_since"], &cluster["now"]].map(time);
    assert!(times.is_sorted(), "{cluster}");
}
