//! Labels at a node: who may say which, who sees what, and the service `Limits`.

use std::assert_matches;
use std::sync::Arc;

use holdfast_client::{Client, ErrorReason, Labels, Request};
use holdfast_ledger::command::SetKey;
use holdfast_ledger::credential::{Holder, KeyOptions};
use holdfast_ledger::labels::{LineageId, SetAmount, SetTenantLabels};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_proto::v1;

use crate::access::{ADMIN, closed, hired, set, tenant, told, with};
use crate::cluster::{Cluster, eventually};

const PLAN: &str = "schema: admissionBudget.v1
routes: [{ name: chat }]
labels:
  department: { from: tenant }
  project: { from: credential }
  run: { from: caller }
limits:
  department: { scope: department, unit: tokens, period: { limit: 777, every: lifetime } }
  team: { scope: tenant, unit: tokens, period: { limit: 5000, every: lifetime } }
  key: { scope: tenant+key, unit: tokens, period: { limit: 2000, every: lifetime } }
  project: { scope: tenant+project, unit: tokens, period: { limit: 3000, every: lifetime } }
  run: { scope: tenant+run, unit: tokens, period: { limit: 50, every: lifetime } }
tenants:
  acme: { labels: { department: sales } }
";

fn label(name: &str, value: &str) -> Labels {
    Labels::new([(name, value)]).unwrap()
}

fn tokens(amount: u64) -> Request {
    Request::new("acme", "chat").tokens(amount)
}

/// The amount of a limit for acme with these labels.
fn amount(limit: &str, labels: &Labels, amount: u64) -> SetAmount {
    let (limit, tenant) = (limit.parse().unwrap(), Some("acme".parse().unwrap()));
    let key = LineageKey {
        limit,
        tenant,
        user: None,
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    let amount = Some(Override::Amount { amount, burst: None });
    SetAmount { subject: Arc::new(LineageId::new(&key, labels)), amount, actor: "ops".parse().unwrap() }
}

/// A closed cluster with the clients of an admin, a gateway and acme's key `app`, which has the project `shop` and 1000 tokens.
async fn found() -> (Cluster, [Client; 3]) {
    let cluster = Cluster::found(1, closed);
    let admin = with(&cluster, ADMIN).await;
    eventually("the node leads", async || admin.publish_plan(PLAN, None, false, "ops").await.ok()).await;
    let gateway = hired(&cluster, &admin, "edge", Holder::Gateway).await;
    let options = KeyOptions { labels: label("project", "shop"), ..KeyOptions::default() };
    let amounts = vec![("key".parse().unwrap(), Override::Amount { amount: 1000, burst: None })];
    admin.set_key(&SetKey { set: set("app", tenant("acme")), options, amounts }).await.unwrap();
    let app = with(&cluster, "hf_app_secret").await;
    (cluster, [admin, gateway, app])
}

/// The limits in a client's quota of acme, each with what is left.
async fn left(client: &Client, labels: &Labels) -> Vec<(String, u64)> {
    let lines = client.quota_with("acme", None, labels).await.unwrap().lines;
    let mut left: Vec<_> = lines.into_iter().map(|line| (line.limit_id, line.remaining.unwrap())).collect();
    left.sort();
    left
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_gets_its_labels_from_the_node_and_cannot_state_others() {
    let (_cluster, [admin, gateway, app]) = found().await;
    app.reserve(tokens(10).label("run", "r1")).await.unwrap().detach();
    for name in ["key", "project", "department", "undeclared"] {
        let (reason, message, _) = told(app.reserve(tokens(1).label(name, "other")).await.unwrap_err());
        assert!(reason == ErrorReason::Invalid && message.contains(name), "{message}");
    }
    for cheat in [app.clone(), app.as_gateway()] {
        let refused = cheat.reserve(tokens(1).credential_label("key", "other")).await.unwrap_err();
        assert_eq!(told(refused).0, ErrorReason::Invalid);
    }
    gateway.reserve(tokens(5).credential_label("key", "app")).await.unwrap().detach();
    // A call that knows no labels replaces the key, and leaves them.
    admin.set_credential(&set("app", tenant("acme"))).await.unwrap();
    app.reserve(tokens(1)).await.unwrap().detach();

    let wanted = [("key", 984), ("project", 2989), ("run", 40), ("team", 4984)];
    assert_eq!(left(&app, &label("run", "r1")).await, wanted.map(|(limit, left)| (limit.to_owned(), left)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_learns_that_its_group_refused_and_none_of_the_numbers() {
    let (_cluster, [admin, gateway, app]) = found().await;
    let (set, actor) = (label("department", "sales"), "ops".parse().unwrap());
    admin
        .set_tenant_labels(&SetTenantLabels {
            tenant: "beta".parse().unwrap(),
            set,
            unset: Vec::new(),
            actor,
        })
        .await
        .unwrap();
    gateway.reserve(Request::new("beta", "chat").tokens(654)).await.unwrap().detach();
    let refused = app.reserve(tokens(200)).await.unwrap_err();
    let failure = refused.failure().unwrap();
    assert_eq!(failure.facts.rejection.as_ref().unwrap().limit.as_str(), "department");
    assert!(failure.facts.quota.iter().all(|line| line.limit_id != "department"));
    assert!(
        !["777", "654", "123"].iter().any(|number| failure.message.contains(number)),
        "{}",
        failure.message
    );
    assert!(left(&app, &Labels::NONE).await.iter().all(|(limit, _)| limit != "department"));
    assert_eq!(told(app.quota_global(&Labels::NONE).await.unwrap_err()).0, ErrorReason::Denied);
    let explained = app.explain(&tokens(200)).await.unwrap();
    let Some(v1::explain_response::Decision::Refused(refusal)) = &explained.decision else {
        panic!("{explained:?}")
    };
    let shown =
        format!("{refusal:?} {:?}", Vec::from_iter(explained.limits.iter().map(|limit| &limit.quota)));
    assert!(shown.contains("department"), "{shown}");
    assert!(
        !shown
            .split(|letter: char| !letter.is_ascii_digit())
            .any(|number| ["777", "654", "123"].contains(&number)),
        "{shown}"
    );
    assert_eq!(admin.quota_global(&Labels::NONE).await.unwrap().lines[0].remaining, Some(123));
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_names_the_source_of_each_amount_and_changes_nothing() {
    let (_cluster, [admin, ..]) = found().await;
    let request = tokens(60).label("run", "r1").credential_label("key", "app");
    let before = admin.explain(&request).await.unwrap();
    let found: Vec<_> = before
        .limits
        .iter()
        .map(|limit| (limit.subject.as_ref().unwrap().limit.as_str(), limit.source(), limit.refuses != 0))
        .collect();
    let (own, set) = (v1::AmountSource::Limit, v1::AmountSource::Set);
    assert_eq!(
        found,
        [("department", own, false), ("team", own, false), ("key", set, false), ("run", own, true)]
    );
    assert_matches!(before.decision, Some(v1::explain_response::Decision::Refused(_)));
    assert_eq!(before.skipped.iter().map(|skipped| skipped.limit.as_str()).collect::<Vec<_>>(), ["project"]);

    admin.set_amount(&amount("run", &label("run", "r1"), 100)).await.unwrap();
    for _ in 0..2 {
        let after = admin.explain(&request).await.unwrap();
        assert_matches!(after.decision, Some(v1::explain_response::Decision::Admitted(_)));
        assert_eq!(after.limits[3].quota.as_ref().unwrap().remaining, Some(100));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn amounts_come_in_pages_and_only_operators_set_them() {
    let (_cluster, [admin, gateway, app]) = found().await;
    let raise = |number: u64| amount("run", &label("run", &format!("r{number:04}")), number);
    for caller in [&gateway, &app] {
        assert_eq!(told(caller.set_amount(&raise(0)).await.unwrap_err()).0, ErrorReason::Denied);
    }
    let raises: Vec<SetAmount> = (0..1_500).map(raise).collect();
    for some in raises.chunks(50) {
        futures_util::future::try_join_all(some.iter().map(|raise| admin.set_amount(raise))).await.unwrap();
    }
    let filter = v1::LimitSubject { limit: "run".into(), ..Default::default() };
    let (mut runs, mut after, mut pages) = (Vec::new(), String::new(), 0);
    while pages == 0 || !after.is_empty() {
        let page = admin.amounts_page(&filter, &after).await.unwrap();
        runs.extend(page.amounts.into_iter().map(|entry| entry.subject.unwrap().labels.remove(0).value));
        (after, pages) = (page.next, pages + 1);
    }
    assert!(pages > 1);
    assert_eq!(runs, (0..1_500).map(|number| format!("r{number:04}")).collect::<Vec<_>>());
    assert_eq!(told(app.amounts_page(&filter, "").await.unwrap_err()).0, ErrorReason::Denied);
}
