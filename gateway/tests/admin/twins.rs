//! Names that differ from a known one only in case.

use serde_json::{Value, json};

use super::{Company, OPERATOR};

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_a_twin_fails_its_creation_warns_and_a_lead_learns_no_foreign_name() {
    let company = Company::new().await;
    company.ask(201, OPERATOR, "POST /keys", json!({"id": "ci", "tenant": "zeta", "user": "Bo"})).await;
    let reason = json!({"reason": "test"});
    let freeze = json!({"tenant": "zeta", "user": "bo", "route": "all", "reason": "test"});
    let subject = json!({"limit": "team", "tenant": "Zeta"});
    for (route, body, known) in [
        ("POST /people/bo/freeze", reason.clone(), "Bo"),
        ("POST /people/bo/unfreeze", reason.clone(), "Bo"),
        ("POST /people/bo/remove", reason, "Bo"),
        ("POST /freezes", freeze.clone(), "Bo"),
        ("POST /freezes/lift", freeze, "Bo"),
        ("PUT /amounts", json!({"subject": subject, "amount": "5 EUR"}), "zeta"),
        ("DELETE /amounts?limit=team&tenant=Zeta", Value::Null, "zeta"),
        ("POST /adjustments", json!({"subject": subject, "grant": "5 EUR", "reason": "test"}), "zeta"),
        ("DELETE /tenants/Zeta", Value::Null, "zeta"),
        ("PATCH /tenants/Zeta/labels", json!({"department": "research"}), "zeta"),
        ("DELETE /tenants/Zeta/webhook", Value::Null, "zeta"),
        ("POST /keys/CI/rotate", json!({}), "ci"),
        ("DELETE /keys/CI", Value::Null, "ci"),
    ] {
        let problem = company.ask(400, OPERATOR, route, body).await;
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(&format!("differs from \"{known}\"")), "{route}: {detail}");
    }

    let lead = company.provider.token(json!({"sub": "lee", "tenant": "acme", "leads": ["acme"]}));
    let freeze = |tenant: &str| json!({"tenant": tenant, "user": "bo", "route": "all", "reason": "test"});
    company.ask(400, &lead, "POST /freezes", freeze("Acme")).await;
    company.ask(403, &lead, "POST /freezes", freeze("Zeta")).await;
    company.ask(403, &lead, "DELETE /keys/CI", Value::Null).await;
    company.ask(200, &lead, "POST /freezes", freeze("acme")).await;

    let key =
        company.ask(201, OPERATOR, "POST /keys", json!({"id": "two", "tenant": "zeta", "user": "bo"})).await;
    assert!(key["warning"].as_str().unwrap().contains("differs from \"Bo\""), "{key}");
    let tenant = company.ask(200, OPERATOR, "PUT /tenants/Zeta", json!({})).await;
    assert!(tenant["warning"].as_str().unwrap().contains("differs from \"zeta\""), "{tenant}");
    company.ask(200, OPERATOR, "DELETE /tenants/Zeta", Value::Null).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_a_person_warns_of_what_it_misses() {
    let company = Company::new().await;
    for (id, user) in [("one", "bo"), ("two", "B\u{200b}o"), ("three", "Bo")] {
        company.ask(201, OPERATOR, "POST /keys", json!({"id": id, "tenant": "zeta", "user": user})).await;
    }
    for (route, count, words) in [
        ("POST /people/Bo/freeze", 2, "the key one"),
        ("POST /people/bo/remove", 1, "B<U+200B>o"),
        ("POST /people/nobody/remove", 1, "no key is stopped"),
    ] {
        let report = company.ask(200, OPERATOR, route, json!({"reason": "test"})).await;
        assert_eq!(report["warnings"].as_array().unwrap().len(), count, "{report}");
        assert!(report["warnings"].to_string().contains(words), "{report}");
    }
}
