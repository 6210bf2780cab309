//! Searches, pages, reports and exports.

use std::fmt::Write;

use futures_util::future::join_all;
use holdfast_client::Request;
use serde_json::{Value, json};

use super::{Company, OPERATOR, each, usual_plan};

impl Company {
    /// One member of each entry on all pages of a list. `path` has a query.
    async fn all(&self, path: &str, list: &str, pointer: &str) -> Vec<Value> {
        let (mut all, mut after) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}&after={after}")).await;
            all.extend(each(&page[list], pointer).into_iter().cloned());
            let Some(next) = page["next"].as_str() else { return all };
            after = next.to_owned();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_tenants_are_found_by_name_and_label_and_come_in_pages() {
    let (company, mut plan) = (Company::new().await, usual_plan());
    for hundreds in 0..100 {
        writeln!(plan, "  team-{hundreds:02}07: {{ labels: {{ department: d7 }} }}").unwrap();
    }
    company.ledger.publish_plan(&plan, None, false, "ops").await.unwrap();
    for hundreds in 0..100 {
        let reserve = async |ones: u32| {
            let request = Request::new(format!("team-{hundreds:02}{ones:02}"), "chat").tokens(1).micros(1);
            company.ledger.reserve(request).await.unwrap().detach()
        };
        join_all((0..100).map(reserve)).await;
    }
    company.spend("Only Usage", "ada", 1, 12_500_000).await;
    company.ask(201, OPERATOR, "POST /keys", json!({"id": "k", "tenant": "only key"})).await;
    company.ask(200, OPERATOR, "PUT /tenants/only%20record", json!({})).await;

    let found = company.get("/tenants?search=ONLY").await;
    assert_eq!(each(&found["tenants"], "/tenant"), ["Only Usage", "only key", "only record"]);
    assert_eq!((&found["total"], &found["tenants"][0]["main"]["ratio"]), (&json!(3), &json!(0.125)));
    let first = company.get("/tenants?most=2").await;
    assert_eq!((&first["total"], each(&first["tenants"], "/tenant").len()), (&json!(10_005), 2));
    let wanted: Vec<_> = (0..100).map(|hundreds| format!("team-{hundreds:02}07")).collect();
    assert_eq!(company.all("/tenants?label=department=d7&most=30", "tenants", "/tenant").await, wanted);
    let lead = company.provider.token(json!({"sub": "gil", "leads_department": "d7", "leads": ["unused"]}));
    assert_eq!(company.ask(200, &lead, "GET /tenants?most=1", Value::Null).await["total"], 101);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_list_has_each_entry_once_on_small_pages() {
    let company = Company::new().await;
    let tenants = ["a", "b & c", "d", "e", "f"];
    for tenant in tenants {
        company.start(tenant, "ada").await.report_unknown().await.unwrap();
        // A breach, which is disputed and freezes its user.
        company.spend(tenant, "bob", 200_000, 1).await;
        company
            .ask(
                201,
                OPERATOR,
                "POST /keys",
                json!({"name": "ci", "tenant": tenant, "amounts": {"key": "1 EUR"}}),
            )
            .await;
    }
    for (path, list, pointer) in [
        ("/unknown?most=2", "unknown", "/tenant"),
        ("/disputes?most=2", "disputes", "/tenant"),
        ("/freezes?most=2", "freezes", "/tenant"),
        ("/keys?search=.CI&most=2", "keys", "/tenant"),
        ("/amounts?limit=key&most=2", "amounts", "/subject/tenant"),
    ] {
        assert_eq!(each(&company.get(path).await[list], pointer).len(), 2, "{path}");
        let mut all = company.all(path, list, pointer).await;
        all.sort_by_key(Value::to_string);
        assert_eq!(all, tenants, "{path}");
    }
    let newest_first: Vec<_> = (1..company.next_event().await).rev().collect();
    assert_eq!(company.all("/events?most=7", "events", "/sequence").await, newest_first);
}

#[tokio::test(flavor = "multi_thread")]
async fn spend_is_ranked_folded_and_exported() {
    let company = Company::new().await;
    for (tenant, user, euros) in
        [("acme", "ada", 18), ("acme", "bob", 12), ("zeta", "=zoe", 19), ("c", "kim", 2), ("d", "kim", 1)]
    {
        company.spend(tenant, user, 1, euros * 1_000_000).await;
    }
    let near = company.get("/balances?most=4").await;
    assert_eq!(each(&near["balances"], "/ratio"), [0.95, 0.9, 0.6, 0.3]);
    assert_eq!(
        each(&company.get("/balances?limit=team&order=largest&most=2").await["balances"], "/subject/tenant"),
        ["acme", "zeta"]
    );

    let report = company.get("/usage/report?by=tenant,currency&most=2&kind=settlement").await;
    assert_eq!(each(&report["lines"], "/cost"), ["30.000000", "19.000000", "3.000000"]);
    assert_eq!(
        (&report["lines"][2]["by"], each(&report["lines"], "/rest")),
        (&json!({"tenant": null, "currency": "EUR"}), vec![&Value::Null, &Value::Null, &json!(true)])
    );
    let groups = company.get("/usage/report?by=department&most=1&kind=settlement").await;
    assert_eq!(each(&groups["lines"], "/cost"), ["30.000000", "22.000000"]);

    for (format, lines, wanted) in
        [("csv", 6, "\"'=zoe\""), ("jsonl", 5, "\"=zoe\""), ("focus", 6, "BilledCost")]
    {
        let file = company
            .send(OPERATOR, &format!("GET /usage/export?kind=settlement&format={format}"), &[], &Value::Null)
            .await;
        assert!(
            file.is_whole && file.text.contains(wanted) && file.text.lines().count() == lines,
            "{}",
            file.text
        );
    }
    let id = company.spend("acme", "kim", 1, 1).await;
    assert_eq!(
        each(&company.get(&format!("/usage/rows?search={}", id.to_lowercase())).await["rows"], "/user"),
        ["kim"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_shows_its_last_audit() {
    let company = Company::new().await;
    let cluster = company.get("/cluster").await;
    assert_eq!((&cluster["leader"], &cluster["members"][0]["last_audit"]), (&json!(1), &Value::Null));
    let audit = company.ask(200, OPERATOR, "POST /audit", Value::Null).await;
    let last = &company.get("/cluster").await["members"][0]["last_audit"];
    assert_eq!((&last["ok"], &last["revision"]), (&json!(true), &audit["nodes"][0]["revision"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn exports_that_nobody_reads_block_no_tenant_and_are_cut_off() {
    use holdfast_client::{Amounts, Unit, usage, v1};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut company = Company::new().await;
    // Some megabytes more than the buffers of a connection take.
    let spend = async |number: u32| {
        let mut running = company.start("acme", &number.to_string()).await;
        let fees =
            (0..7).map(|at| v1::UsageItem { name: format!("{at:250}"), quantity: 1, price: None }).collect();
        running.set_details(usage::details(v1::UsageDetails { fees, ..Default::default() }));
        running.settle(Amounts::NONE.with(Unit::Tokens, 0).with(Unit::Micros, 0)).await.unwrap();
    };
    for _ in 0..80 {
        join_all((0..50).map(spend)).await;
    }
    let export = async |address| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(1 << 16).unwrap();
        let (mut stream, mut status) = (socket.connect(address).await.unwrap(), [0; 12]);
        let head = format!(
            "GET /api/admin/usage/export?format=jsonl HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {OPERATOR}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.read_exact(&mut status).await.unwrap();
        (stream, status.ends_with(b"200"))
    };
    let mut unread = Vec::new();
    for _ in 0..32 {
        unread.push(export(company.gateway.address).await);
    }
    assert_eq!((unread[0].1, unread[31].1), (true, false));
    let member = company.member("acme", "7");
    for (secret, route) in
        [(&*member, "GET /usage/report"), (&*member, "GET /usage/export"), (OPERATOR, "GET /usage/rows")]
    {
        assert_eq!(company.send(secret, route, &[], &Value::Null).await.status, 200, "{route}");
    }
    drop(unread);

    company.gateway = company.world.gateway("b", |config| config.requests.unread_ms = 100).await;
    let ((mut stream, is_begun), mut rest) = (export(company.gateway.address).await, Vec::new());
    crate::cluster::eventually("its place is free", async || {
        let metrics = company.gateway.get("/metrics", &[]).await.text;
        metrics.contains("used{ceiling=\"record_exports\"} 0").then_some(())
    })
    .await;
    stream.read_to_end(&mut rest).await.ok();
    assert!(is_begun && !rest.ends_with(b"\r\n0\r\n\r\n"), "the export must not look whole");
}
