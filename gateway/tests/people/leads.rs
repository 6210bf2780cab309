//! What a lead sees and changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_client::{Client, Labels, v1};
use holdfast_proto::ledger::command::{Freeze, Unfreeze};
use holdfast_proto::ledger::labels::{LineageId, SetAmount, SetTenantLabels};
use holdfast_proto::ledger::plan::Override;
use holdfast_proto::ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_proto::ledger::{Adjust, Adjustment, AdjustmentId};
use serde_json::json;

use super::{Company, DAY_MS, ask, assert_denied, label};

/// Empty names are left out.
fn subject(limit: &str, tenant: &str, user: &str) -> LineageKey {
    let (limit, tenant, user) = (limit.parse().unwrap(), tenant.parse().ok(), user.parse().ok());
    LineageKey { limit, tenant, user, route: None, model: None, region: None, lane: Lane::Enforced }
}

fn amount(subject: impl Into<LineageId>, amount: u64) -> SetAmount {
    let amount =
        Some(if amount == u64::MAX { Override::Unlimited } else { Override::Amount { amount, burst: None } });
    SetAmount { subject: Arc::new(subject.into()), amount, actor: "somebody-else".parse().unwrap() }
}

fn adjustment(client: &Client, subject: LineageKey, what: Adjustment) -> Adjust {
    let (id, actor) =
        (AdjustmentId::from_parts(client.ledger_ms(), rand::random()), "somebody-else".parse().unwrap());
    Adjust {
        id,
        lineage: Arc::new(subject),
        epoch_start_ms: None,
        what,
        actor,
        reason: "a test".into(),
        labels: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lead_divides_what_the_tenant_has_and_no_more() {
    let company = Company::new().await;
    let lea = company.as_person(json!({"sub": "lea", "leads": "acme"}));
    let department = LineageId::new(&subject("department", "", ""), &label("department", "research"));
    let boost = |amount| Adjustment::Boost { amount, until_ms: lea.ledger_ms() + DAY_MS };
    let revision = company.revision().await;
    for (set, words) in [
        (amount(subject("person", "beta", "bob"), 5), "do not lead"),
        (amount(subject("person", "nobody", "bob"), 5), "do not lead"),
        (amount(subject("team", "acme", ""), 101), "ask an operator for the tenant's own"),
        (
            SetAmount { amount: None, ..amount(subject("team", "acme", ""), 0) },
            "ask an operator for the tenant's own",
        ),
        (amount(department, 1), "tenants share"),
        (amount(subject("person", "acme", "ada"), 101), "100 requests by the limit team"),
        (amount(subject("person", "acme", "ada"), u64::MAX), "more than the whole tenant has"),
        // No limit of the tenant counts tokens, so this would have no bound.
        (amount(subject("person-tokens", "acme", "ada"), 900_001), "nothing to divide"),
    ] {
        assert_denied(lea.set_amount(&set).await, words);
    }
    for (subject, what, words) in [
        (subject("team", "acme", ""), Adjustment::Grant(1), "the tenant's own"),
        (subject("team", "acme", ""), boost(1), "the tenant's own"),
        (subject("person", "beta", "bob"), Adjustment::Take(1), "do not lead"),
        (subject("person", "acme", "ada"), boost(98), "more than the whole tenant has"),
        (subject("person", "acme", "ada"), Adjustment::SetUsed(0), "what was used"),
        (subject("person", "acme", "ada"), Adjustment::Correct(1), "what was used"),
        (subject("person", "acme", "ada"), Adjustment::Charge(1), "what was used"),
    ] {
        assert_denied(lea.adjust(&adjustment(&lea, subject, what)).await, words);
    }
    assert_denied(lea.set_tenant("acme", None, None, "lea").await, "has the role lead");
    assert_eq!(company.revision().await, revision);

    let ada = company.provider.token(json!({"sub": "ada", "tenant": "acme"}));
    lea.set_amount(&amount(subject("person", "acme", "ada"), 0)).await.unwrap();
    assert_ne!(ask(&company.gateway, &ada).await.status, 200);
    lea.set_amount(&amount(subject("person", "acme", "ada"), 60)).await.unwrap();
    assert_eq!(ask(&company.gateway, &ada).await.status, 200);
    lea.adjust(&adjustment(&lea, subject("person", "acme", "ada"), boost(40))).await.unwrap();
    assert_denied(
        lea.adjust(&adjustment(&lea, subject("person", "acme", "ada"), boost(1))).await,
        "more than",
    );
    assert_denied(lea.set_amount(&amount(subject("person", "acme", "ada"), 61)).await, "more than");
    // The amount of all members.
    lea.set_amount(&amount(subject("person", "acme", ""), 10)).await.unwrap();
    assert_eq!(company.world.line("acme", Some("bob"), "person").await.limit, Some(10));
    let listed = lea.amounts_page(&v1::LimitSubject::default(), "").await.unwrap().amounts;
    assert_eq!(listed.iter().map(|entry| &*entry.actor).collect::<Vec<_>>(), ["oidc:lea"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_counts_when_a_lead_changes_the_amount() {
    let company = Company::new().await;
    let (lea, ledger) = (company.as_person(json!({"sub": "lea", "leads": "acme"})), &company.world.ledger);
    let ada = || subject("person", "acme", "ada");
    lea.adjust(&adjustment(&lea, ada(), Adjustment::Grant(60))).await.unwrap();
    assert_denied(lea.set_amount(&amount(ada(), 41)).await, "60 requests of grants and boosts");
    lea.set_amount(&amount(ada(), 40)).await.unwrap();
    assert_eq!(company.world.line("acme", Some("ada"), "person").await.limit, Some(100));

    // Without an amount of her own, she would have that of all members.
    lea.set_amount(&amount(subject("person", "acme", ""), 50)).await.unwrap();
    assert_denied(lea.set_amount(&SetAmount { amount: None, ..amount(ada(), 0) }).await, "more than");
    lea.set_amount(&amount(subject("person", "acme", "bob"), 100)).await.unwrap();

    // A lead may always lower what an operator has given.
    ledger.adjust(&adjustment(ledger, ada(), Adjustment::Grant(500))).await.unwrap();
    lea.set_amount(&amount(ada(), 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn of_several_creations_of_one_key_only_one_succeeds() {
    let company = Company::new().await;
    for (name, claims) in
        [("a", json!({"sub": "lea", "leads": "acme"})), ("b", json!({"sub": "kim", "role": "operator"}))]
    {
        let (token, body) = (company.provider.token(claims), json!({"name": name, "tenant": "acme"}));
        let answers = join_all((0..6).map(|_| company.call(&token, "POST /keys", body.clone()))).await;
        let (made, refused): (Vec<_>, Vec<_>) = answers.iter().partition(|answer| answer.status == 201);
        assert_eq!(made.len(), 1);
        assert!(refused.iter().all(|answer| answer.status == 409 && answer.text.contains("exists already")));
        assert_eq!(ask(&company.gateway, made[0].document()["secret"].as_str().unwrap()).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lead_makes_keys_only_for_the_tenant_and_its_own_limits() {
    let company = Company::new().await;
    let lea = company.as_person(json!({"sub": "lea", "leads": "acme"}));
    let with = |labels: Labels, most: u64| {
        let mut key = company.key("acme", "", "ci");
        key.options.labels = labels;
        key.amounts = vec![("key".parse().unwrap(), Override::Amount { amount: most, burst: None })];
        key
    };
    assert_denied(lea.set_key(&company.key("beta", "bob", "one")).await, "another tenant");
    assert_denied(lea.set_key(&with(label("pool", "gpu"), 5)).await, "a limit that tenants share");
    assert_denied(lea.set_key(&with(Labels::NONE, 101)).await, "more than the whole tenant has");
    lea.set_key(&with(label("project", "ads"), 5)).await.unwrap();
    assert_eq!(ask(&company.gateway, "hf_ci").await.status, 200);

    // With its secret, the lead could reserve and state the usage.
    company.world.key("backend", "acme").await;
    let mut taken = company.key("acme", "", "other");
    taken.set.id = "backend".parse().unwrap();
    assert_denied(lea.set_credential(&taken.set).await, "must begin with");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lead_lifts_no_freeze_of_an_operator() {
    let company = Company::new().await;
    let lea = company.as_person(json!({"sub": "lea", "leads": "acme"}));
    let kim = company.as_person(json!({"sub": "kim", "role": "operator"}));
    let freeze = |tenant: &str, user: &str| Freeze {
        scope: FreezeScope::of_route(tenant.parse().unwrap(), user.parse().ok(), "all".parse().unwrap()),
        actor: "oidc:lea".parse().unwrap(),
        reason: "a test".into(),
        labels: Default::default(),
    };
    let lift = |Freeze { scope, actor, reason, labels }| Unfreeze { scope, actor, reason, labels };
    assert_denied(lea.freeze(&freeze("beta", "bob")).await, "do not lead");
    assert_denied(lea.unfreeze(&lift(freeze("beta", "bob"))).await, "do not lead");
    assert_denied(lea.freeze(&freeze("acme", "")).await, "whole tenant");
    assert!(lea.freeze(&Freeze { labels: label("key", "k1"), ..freeze("acme", "") }).await.unwrap().changed);
    assert!(lea.freeze(&freeze("acme", "ada")).await.unwrap().changed);
    assert!(lea.unfreeze(&lift(freeze("acme", "ada"))).await.unwrap().changed);

    // Who comes first does not matter.
    for (user, order) in [("ada", [&kim, &lea]), ("bob", [&lea, &kim])] {
        for client in order {
            client.freeze(&freeze("acme", user)).await.unwrap();
        }
        assert_denied(lea.unfreeze(&lift(freeze("acme", user))).await, "oidc:kim has made this freeze");
        let token = company.provider.token(json!({"sub": user, "tenant": "acme"}));
        assert!(ask(&company.gateway, &token).await.text.contains("frozen"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lead_of_a_group_sees_its_tenants_as_long_as_they_are_in_it() {
    let company = Company::new().await;
    let ledger = &company.world.ledger;
    // She is a member of a tenant that she does not lead.
    let gia = company.as_person(json!({"sub": "gia", "tenant": "shop", "leads_department": "research"}));
    for (tenant, user) in [("acme", "ada"), ("beta", "bob"), ("shop", "gia"), ("shop", "sam")] {
        company.spend(tenant, user).await;
        company.world.key(&format!("{tenant}-{user}"), &format!("{tenant}/{user}")).await;
        ledger.set_amount(&amount(subject("person", tenant, user), 9)).await.unwrap();
    }
    let users = async || {
        let rows = gia.usage_page(v1::ListUsageRequest::default()).await.unwrap().rows;
        rows.into_iter().map(|row| row.user).collect::<Vec<_>>()
    };
    assert_eq!(users().await, ["ada", "bob", "gia"]);
    let by_user = v1::UsageReportRequest { by: vec!["user".into()], ..Default::default() };
    assert_eq!(gia.usage_report(by_user, |_, _| ()).await.unwrap().lines.len(), 3);
    let keys = gia.credentials().await.unwrap().credentials;
    assert_eq!(keys.iter().map(|key| &*key.id).collect::<Vec<_>>(), ["acme-ada", "beta-bob", "shop-gia"]);
    let amounts = gia.amounts_page(&v1::LimitSubject::default(), "").await.unwrap();
    assert_eq!((amounts.amounts.len(), amounts.next.as_str()), (2, ""));
    let tenants = gia.tenant_labels_page(None, "").await.unwrap();
    assert_eq!(tenants.tenants.iter().map(|entry| &*entry.tenant).collect::<Vec<_>>(), ["acme", "beta"]);
    let events = gia.events(0, false, None).next().await.unwrap().unwrap();
    assert_eq!(events.iter().map(|event| event.tenant()).collect::<BTreeSet<_>>(), ["acme", "beta"].into());

    let of_group = async |name: &str| gia.quota_global(&label("department", name)).await;
    let lines = of_group("research").await.unwrap().lines;
    assert_eq!(
        lines.iter().map(|line| (&*line.limit_id, line.used)).collect::<Vec<_>>(),
        [("department", 2)]
    );
    assert_eq!(gia.top("person", Some("beta"), &Labels::NONE, 5).await.unwrap().subjects, 1);
    assert_denied(of_group("sales").await, "all tenants");
    assert_denied(gia.quota_global(&Labels::NONE).await, "all tenants");
    assert_denied(gia.quota("shop", Some("sam")).await, "single user");
    assert_denied(gia.set_amount(&amount(subject("person", "shop", "gia"), 10)).await, "do not lead");
    for tenant in [None, Some("shop"), Some("nobody")] {
        assert_denied(gia.top("person", tenant, &Labels::NONE, 5).await, "lead");
        assert_denied(gia.unknowns(tenant, None).await, "lead");
        assert_denied(gia.open_reservations_page(tenant, "").await, "lead");
    }
    assert_denied(gia.tenant("shop", None).await, "do not lead");
    assert_denied(gia.tenant_labels_page(Some("shop"), "").await, "do not lead");
    assert_denied(gia.events(0, false, Some("shop")).next().await, "do not lead");

    let moving = |tenant: &str, department| SetTenantLabels {
        tenant: tenant.parse().unwrap(),
        set: label("department", department),
        unset: Default::default(),
        actor: "test".parse().unwrap(),
    };
    assert_denied(gia.set_tenant_labels(&moving("shop", "research")).await, "has the role lead");
    ledger.set_tenant_labels(&moving("beta", "sales")).await.unwrap();
    assert_eq!(users().await, ["ada", "gia"]);
    assert_denied(gia.quota("beta", None).await, "another tenant");
}
