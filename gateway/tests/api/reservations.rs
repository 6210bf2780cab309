//! The JSON API for reservations.

use holdfast_gateway::{GatewayConfig, Method, PathRule};
use holdfast_proto::ledger::ReservationId;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::api::schemas::Schemas;
use crate::client::{Answer, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

pub fn new_id(world: &World) -> ReservationId {
    ReservationId::from_parts(world.ledger.ledger_ms(), rand::random())
}

/// Sends a request of a tenant or `tenant/user`; of an operator if `who` is empty.
pub async fn ask(
    gateway: &RunningGateway,
    who: &str,
    method: &str,
    path: &str,
    body: impl ToString,
) -> Answer {
    let (tenant, user) = who.split_once('/').map_or((who, None), |(tenant, user)| (tenant, Some(user)));
    let mut headers = Vec::new();
    headers.extend((!tenant.is_empty()).then_some(("x-tenant", tenant)));
    headers.extend(user.map(|user| ("x-user", user)));
    read(gateway.send(method, path, &headers, body.to_string()).await).await
}

pub async fn reserve(gateway: &RunningGateway, who: &str, id: ReservationId, body: Value) -> Answer {
    ask(gateway, who, "PUT", &format!("/v1/reservations/{id}"), body).await
}

pub async fn post(gateway: &RunningGateway, who: &str, id: ReservationId, call: &str, body: Value) -> Answer {
    ask(gateway, who, "POST", &format!("/v1/reservations/{id}/{call}"), body).await
}

pub async fn show(gateway: &RunningGateway, who: &str, id: ReservationId) -> Answer {
    ask(gateway, who, "GET", &format!("/v1/reservations/{id}"), "").await
}

pub async fn report(gateway: &RunningGateway, who: &str, id: ReservationId, tokens: u64) -> Answer {
    let body = json!({"id": id.to_string(), "route": "chat", "used": {"tokens": tokens}});
    ask(gateway, who, "POST", "/v1/usage", body).await
}

/// The document of an answer with this status.
pub fn with(status: u16, answer: &Answer) -> Value {
    assert_eq!(answer.status.as_u16(), status, "{}", answer.text);
    answer.document()
}

/// Status and reason of a refusal.
pub fn refusal(answer: &Answer) -> (u16, String) {
    (answer.status.as_u16(), answer.document()["reason"].as_str().unwrap_or_default().to_owned())
}

pub fn refused(status: u16, reason: &str) -> (u16, String) {
    (status, reason.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_is_the_same_at_every_gateway() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) =
        (world.gateway("a", |config| config.traffic_round_ms = 20).await, world.gateway("b", |_| {}).await);
    let schemas = Schemas::of(&one).await;

    // Reserved and started in one step, with retries at another gateway.
    let (id, begin) =
        (new_id(&world), json!({"route": "chat", "model": "large", "amounts": {"tokens": 600}, "start": {}}));
    let first = with(200, &reserve(&one, "acme", id, begin.clone()).await);
    schemas.check("Receipt", &first);
    assert_eq!((&first["state"], &first["operation"]), (&json!("STARTED"), &json!(id.to_string())));
    assert_eq!((&first["reserved"]["tokens"], first.get("quota")), (&json!(600), None));
    let again = with(200, &reserve(&other, "acme", id, begin.clone()).await);
    assert_eq!(again["reserved_revision"], first["reserved_revision"]);
    let used = json!({"used": {"tokens": 212}});
    let settled = with(200, &post(&one, "acme", id, "settle", used.clone()).await);
    assert_eq!((&settled["state"], &settled["actual"]["tokens"]), (&json!("SETTLED"), &json!(212)));
    for gateway in [&one, &other] {
        let repeated = with(200, &post(gateway, "acme", id, "settle", used.clone()).await);
        assert_eq!(repeated["ended_revision"], settled["ended_revision"]);
        let changed = post(gateway, "acme", id, "settle", json!({"used": {"tokens": 213}})).await;
        schemas.check("ReservationProblem", &changed.document());
        assert_eq!(refusal(&changed), refused(409, "CONFLICT"));
    }
    assert_eq!(with(200, &reserve(&other, "acme", id, begin).await)["state"], "SETTLED");

    // Started at one gateway with an operation of its own, and ended at another one that has not heard of it.
    let (id, hold) =
        (new_id(&world), json!({"route": "chat", "amounts": {"tokens": 100}, "hold_ttl_ms": 5000}));
    with(200, &reserve(&other, "acme", id, hold).await);
    let renewed = with(200, &post(&one, "acme", id, "renew", json!({})).await);
    assert_eq!(renewed["state"], "RESERVED");
    let begin = json!({"operation": "op-7f3a", "usage_deadline_ms": 1_800_000});
    let started = with(200, &post(&one, "acme", id, "start", begin.clone()).await);
    let lasts_ms = started["expires_at_ms"].as_u64().unwrap() - started["started_at_ms"].as_u64().unwrap();
    assert!(lasts_ms >= 1_800_000, "{started}");
    with(200, &post(&one, "acme", id, "start", begin).await);
    let guessed =
        with(200, &post(&other, "acme", id, "settle", json!({"used": {}, "estimated": true})).await);
    assert_eq!((&guessed["actual"]["tokens"], &guessed["estimated"]), (&json!(100), &json!(true)));
    let real = json!({"used": {"tokens": 88}, "reason": "the provider's bill"});
    for gateway in [&one, &other] {
        let corrected = with(200, &post(gateway, "acme", id, "correct", real.clone()).await);
        assert_eq!(corrected["correction"]["actual"]["tokens"], 88);
    }
    assert_eq!(
        refusal(&post(&one, "acme", id, "correct", json!({"used": {"tokens": 87}})).await),
        refused(409, "CONFLICT")
    );

    // Released, and an id that is closed before its request arrives.
    let id = new_id(&world);
    with(200, &reserve(&one, "acme", id, json!({"route": "chat", "amounts": {"tokens": 600}})).await);
    assert_eq!(with(200, &post(&other, "acme", id, "release", json!({})).await)["state"], "RELEASED");
    let late = new_id(&world);
    let closed = with(200, &ask(&one, "acme", "POST", &format!("/v1/reservations/{late}/release"), "").await);
    schemas.check("Receipt", &closed);
    assert_eq!(closed["tombstone"], true);
    let too_late = reserve(&other, "acme", late, json!({"route": "chat", "amounts": {"tokens": 1}})).await;
    assert_eq!(refusal(&too_late), refused(409, "WRONG_STATE"));

    assert_eq!(world.used("acme", "tokens").await, 212 + 88);
    let shown = with(200, &ask(&one, "acme", "GET", &format!("/v1/reservations/{id}?quota=true"), "").await);
    schemas.check("Receipt", &shown);
    assert_eq!((&shown["quota"][0]["id"], &shown["quota"][0]["used"]), (&json!("tokens"), &json!(300)));
    // Operators see the settlements of the first gateway by model. Repeated ones count once.
    eventually("the usage is reported", async || {
        let traffic = world.ledger.traffic(0, Some("acme")).await.ok()?;
        let mut rows = traffic.hours.iter().flat_map(|hour| &hour.answered);
        rows.any(|row| row.model == "large" && row.requests == 1 && row.tokens == 212).then_some(())
    })
    .await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_reservation_looks_like_none() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let other_gateway = world.gateway("b", |_| {}).await;
    let (id, unknown) = (new_id(&world), new_id(&world));
    let request = json!({"route": "chat", "amounts": {"tokens": 10}});
    with(200, &reserve(&gateway, "acme/ada", id, request.clone()).await);
    let used = json!({"used": {"tokens": 1}});
    let calls = [("start", json!({})), ("settle", used.clone()), ("renew", json!({})), ("correct", used)];
    for who in ["beta", "beta/ada", "acme/bob"] {
        for gateway in [&gateway, &other_gateway] {
            for (call, body) in &calls {
                let foreign = post(gateway, who, id, call, body.clone()).await;
                let absent = post(gateway, who, unknown, call, body.clone()).await;
                assert_eq!(
                    (refusal(&foreign), foreign.text),
                    (refused(404, "NOT_FOUND"), absent.text),
                    "{who} {call}"
                );
            }
            assert_eq!(show(gateway, who, id).await.text, show(gateway, who, unknown).await.text);
            assert_eq!(with(200, &post(gateway, who, id, "release", json!({})).await)["tombstone"], true);
            let taken = reserve(gateway, who, id, json!({"route": "chat", "amounts": {"tokens": 10}})).await;
            assert_eq!((refusal(&taken), taken.document().get("state")), (refused(409, "CONFLICT"), None));
        }
    }
    // The tenant itself and an operator see it. Nothing has happened to it.
    for who in ["acme", "acme/ada", ""] {
        assert_eq!(with(200, &show(&gateway, who, id).await)["state"], "RESERVED", "{who:?}");
    }

    // Who is charged.
    let named = |name: &str, value: &str| {
        let mut request = request.clone();
        request[name] = value.into();
        request
    };
    for (who, body, wanted) in [
        ("acme", named("tenant", "beta"), refused(403, "DENIED")),
        ("acme/ada", named("user", "bob"), refused(403, "DENIED")),
        ("", request.clone(), refused(400, "INVALID")),
    ] {
        assert_eq!(refusal(&reserve(&gateway, who, new_id(&world), body).await), wanted, "{who:?}");
    }
    for (who, body, user) in [
        ("acme", named("tenant", "acme"), Value::Null),
        ("acme", named("user", "bob"), json!("bob")),
        ("acme/ada", named("user", "ada"), json!("ada")),
        ("", named("tenant", "acme"), Value::Null),
    ] {
        let receipt = with(200, &reserve(&gateway, who, new_id(&world), body).await);
        assert_eq!((&receipt["tenant"], &receipt["user"]), (&json!("acme"), &user));
    }
    let strict = world.gateway("c", |config| config.dev_identity = false).await;
    assert_eq!(refusal(&show(&strict, "acme", id).await), refused(401, "UNAUTHENTICATED"));
    let key = world.key("k1", "acme").await;
    assert_eq!(
        strict.get(&format!("/v1/reservations/{id}"), &[("authorization", key.as_str())]).await.status,
        200
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_changes_nothing() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let path = format!("/v1/reservations/{}", new_id(&world));
    for body in [
        "",
        "null",
        "[]",
        "{\"route\":\"chat\",\"amounts\":{\"tokens\":1}",
        r#"{"route":"chat"}"#,
        r#"{"amounts":{"tokens":1}}"#,
        r#"{"route":"chat","amounts":{"token":1}}"#,
        r#"{"route":"chat","amounts":{"tokens":"1"}}"#,
        r#"{"route":"chat","amounts":{"tokens":1.0}}"#,
        r#"{"route":"chat","amounts":{"tokens":-1}}"#,
        r#"{"route":"chat","amounts":{"tokens":0}}"#,
        r#"{"route":"chat","amounts":{"tokens":1,"tokens":1}}"#,
        r#"{"route":"chat","route":"chat","amounts":{"tokens":1}}"#,
        r#"{"route":"chat","amounts":{"tokens":1},"tokens":1}"#,
        r#"{"route":"chat","amounts":{"tokens":1},"user":" ada"}"#,
        r#"{"route":"chat","amounts":{"tokens":1},"minimum":{"tokens":2}}"#,
        r#"{"route":"chat","amounts":{"tokens":1},"start":{"usage_deadline_ms":18446744073709551615}}"#,
        r#"{"route":"chat","amounts":{"tokens":1},"start":{"deadline":1}}"#,
    ] {
        assert_eq!(
            refusal(&ask(&gateway, "acme", "PUT", &path, body).await),
            refused(400, "INVALID"),
            "{body}"
        );
    }
    let good = json!({"route": "chat", "amounts": {"tokens": 1}});
    for (path, wanted) in [
        ("/v1/reservations/1".to_owned(), refused(400, "INVALID")),
        (format!("{path}?quotas=1"), refused(400, "INVALID")),
        (format!("/v1/reservations/{}", ReservationId::from_parts(1, 2)), refused(422, "ID_TOO_OLD")),
        (
            format!(
                "/v1/reservations/{}",
                ReservationId::from_parts(world.ledger.ledger_ms() + 3_600_000, 2)
            ),
            refused(422, "ID_IN_FUTURE"),
        ),
    ] {
        assert_eq!(refusal(&ask(&gateway, "acme", "PUT", &path, &good).await), wanted, "{path}");
    }
    // The caller reads the answer only after it has sent everything.
    let large = ask(&gateway, "acme", "PUT", &path, " ".repeat(100 << 20)).await;
    assert_eq!(refusal(&large), refused(413, "INVALID"));

    // Half a request: its sender waits, or is gone.
    let half =
        format!("PUT {path} HTTP/1.1\r\nhost: a\r\nx-tenant: acme\r\ncontent-length: 50\r\n\r\n{{\"route\":");
    let hasty = world.gateway("b", |config: &mut GatewayConfig| config.requests.arrival_ms = 500).await;
    let mut waiting = TcpStream::connect(hasty.address).await.unwrap();
    waiting.write_all(half.as_bytes()).await.unwrap();
    let mut gone = TcpStream::connect(hasty.address).await.unwrap();
    gone.write_all(half.as_bytes()).await.unwrap();
    drop(gone);
    let mut status = [0; 12];
    waiting.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 408");

    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held), (0, 0));
    // None of them has used up the id.
    with(200, &ask(&gateway, "acme", "PUT", &path, &good).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_refuses_as_it_does_elsewhere() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let request = json!({"route": "chat", "amounts": {"tokens": 600}});
    with(200, &reserve(&gateway, "acme", new_id(&world), request.clone()).await);
    let no = reserve(&gateway, "acme", new_id(&world), request).await;
    let document = with(429, &no);
    Schemas::of(&gateway).await.check("ReservationProblem", &document);
    for (name, wanted) in [
        ("reason", json!("REJECTED")),
        ("cause", json!("REJECTED_HELD")),
        ("limit", json!("tokens")),
        ("level", json!("tenant")),
        ("unit", json!("tokens")),
        ("remaining", json!(400)),
    ] {
        assert_eq!(document[name], wanted, "{document}");
    }
    assert!(document["reset_at"].is_string(), "{document}");
    let header = |name: &str| no.headers.get(name).map(|value| value.to_str().unwrap().to_owned());
    assert_eq!(header("x-ratelimit-remaining-tokens").as_deref(), Some("400"));
    assert_eq!(header("x-quota-limit").as_deref(), Some("1000"));
    let wait_ms = header("retry-after-ms").map(|ms| ms.parse::<u64>().unwrap());
    assert_eq!(document["retry_after_ms"].as_u64(), wait_ms);

    let less = json!({"route": "chat", "amounts": {"tokens": 600}, "minimum": {"tokens": 100}});
    let granted = with(200, &reserve(&gateway, "acme", new_id(&world), less).await);
    assert_eq!((&granted["reserved"]["tokens"], &granted["asked"]["tokens"]), (&json!(400), &json!(600)));
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_is_booked_once_whatever_the_limits_say() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let report = async |gateway: &RunningGateway, id: ReservationId, tokens: u64| {
        report(gateway, "acme", id, tokens).await
    };
    let (first, second, third) = (new_id(&world), new_id(&world), new_id(&world));
    for gateway in [&one, &one, &other] {
        assert_eq!(with(200, &report(gateway, first, 700).await)["state"], "SETTLED");
        assert_eq!(with(200, &report(gateway, second, 700).await)["state"], "SETTLED_WITH_DEBT");
    }
    assert_eq!(refusal(&report(&other, first, 701).await), refused(409, "CONFLICT"));
    assert_eq!(world.used("acme", "tokens").await, 1_400);
    // The limit is in debt, so it admits nothing. The usage counts all the same.
    let schemas = Schemas::of(&one).await;
    for gateway in [&one, &one, &other] {
        let booked = with(200, &report(gateway, third, 500).await);
        schemas.check("Receipt", &booked);
        assert_eq!(
            (&booked["schema"], &booked["actual"]["tokens"]),
            (&json!("limitReservation.v1"), &json!(500))
        );
    }
    assert_eq!(refusal(&report(&other, third, 501).await), refused(409, "CONFLICT"));
    let used = async |wanted: u64| {
        eventually("the report is charged", async || {
            (world.line("acme", None, "tokens").await.used == wanted).then_some(())
        })
        .await;
    };
    used(1_900).await;
    // An id that was released, but not charged. The gateway's own client releases an id if a limit refuses it after a lost answer.
    let closed = new_id(&world);
    with(200, &post(&one, "acme", closed, "release", json!({})).await);
    for gateway in [&one, &one, &other] {
        assert_eq!(with(200, &report(gateway, closed, 5).await)["charged"], true);
    }
    with(200, &report(&one, new_id(&world), 7).await);
    used(1_912).await;

    // Callers that hang up while their report is booked.
    for _ in 0..20 {
        let body =
            json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"tokens": 1}}).to_string();
        let head =
            format!("POST /v1/usage HTTP/1.1\r\nhost: a\r\nx-tenant: beta\r\ncontent-length: {}", body.len());
        let mut caller = TcpStream::connect(one.address).await.unwrap();
        caller.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    }
    let last = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"tokens": 1}});
    with(200, &ask(&one, "beta", "POST", "/v1/usage", last).await);
    assert!(world.used("beta", "tokens").await >= 1, "nothing stays held");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_an_answer_is_repeated_with_its_id() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        (config.ledger.deadline_ms, config.ledger.breaker_ms) = (300, 50);
    };
    let (short_timeout, gateway) = (world.gateway("a", adjust).await, world.gateway("b", |_| {}).await);
    let request = json!({"route": "chat", "amounts": {"tokens": 10}, "start": {}});
    // Callers that hang up at once.
    let ids: Vec<ReservationId> = (0..20).map(|_| new_id(&world)).collect();
    for id in &ids {
        let (mut caller, body) = (TcpStream::connect(gateway.address).await.unwrap(), request.to_string());
        let head = format!("PUT /v1/reservations/{id} HTTP/1.1\r\nhost: a\r\nx-tenant: acme\r\n");
        let text = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
        caller.write_all(text.as_bytes()).await.unwrap();
    }
    for id in &ids {
        with(200, &reserve(&gateway, "acme", *id, request.clone()).await);
        with(200, &post(&gateway, "acme", *id, "settle", json!({"used": {"tokens": 10}})).await);
    }
    assert_eq!(world.used("acme", "tokens").await, 200);

    // The ledger is away.
    let id = new_id(&world);
    world.cluster.stop(0);
    for _ in 0..10 {
        let answer = reserve(&short_timeout, "acme", id, request.clone()).await;
        let effect = answer.document()["effect"].clone();
        match answer.status.as_u16() {
            503 => assert_eq!(effect, "none", "{}", answer.text),
            504 => assert_eq!(effect, "unknown", "{}", answer.text),
            _ => panic!("{}", answer.text),
        }
    }
    world.cluster.start(0);
    eventually("the request is admitted", async || {
        (reserve(&gateway, "acme", id, request.clone()).await.status == 200).then_some(())
    })
    .await;
    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held), (200, 10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configured_path_goes_first() {
    let world = World::new(&plan("", TOKENS)).await;
    let forwards = |path: &str| PathRule {
        path: path.into(),
        route: "other".into(),
        form: holdfast_gateway::llm::Form::Plain,
        methods: vec![Method::Post],
        min_tokens: 0,
    };
    let both = [forwards("/v1/usage"), forwards("/v1/reservations/*")];
    let gateway = world.gateway("a", |config| config.paths.extend(both)).await;
    let refused = ask(&gateway, "acme", "PUT", "/v1/reservations/1", "{}").await;
    assert_eq!((refused.status.as_u16(), &refused.headers["allow"]), (405, &"POST".parse().unwrap()));

    let everything = PathRule { methods: vec![Method::Get], ..forwards("/v1/*") };
    let gateway = world.gateway("b", |config| config.paths = vec![everything]).await;
    let forwarded = ask(&gateway, "acme", "GET", "/v1/usage", "").await;
    assert!(forwarded.text.contains("unknown request: GET /v1/usage"), "{}", forwarded.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_delivered_twice_with_one_key_counts_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateways = world.gateways(|_| {}).await;
    let send = async |method: &str, key: &str, mut body: Value| {
        let id = new_id(&world).to_string();
        let path = if method == "PUT" {
            format!("/v1/reservations/{id}")
        } else {
            "/v1/usage?quota=true".to_owned()
        };
        body.as_object_mut().unwrap().extend((method == "POST").then(|| ("id".to_owned(), id.into())));
        read(
            gateways
                .send(method, &path, &[("x-tenant", "acme"), ("idempotency-key", key)], body.to_string())
                .await,
        )
        .await
    };
    for (method, field) in [("POST", "used"), ("PUT", "amounts")] {
        let body = |tokens: u64| json!({"route": "chat", field: {"tokens": tokens}});
        for key in [format!("{method}-1"), format!("\"{method} {}\"", "x".repeat(200))] {
            let first = with(200, &send(method, &key, body(10)).await);
            let second = with(200, &send(method, &key, body(10)).await);
            assert_eq!(
                (&second["id"], &second["quota"][0]["used"]),
                (&first["id"], &first["quota"][0]["used"])
            );
            assert_eq!(refusal(&send(method, &key, body(11)).await), refused(409, "CONFLICT"));
        }
        let mut in_body = body(10);
        in_body["key"] = format!("{method}-1").into();
        with(200, &send(method, "another", in_body).await);
        assert_eq!(send(method, &"x".repeat(256), body(10)).await.status, 400);
    }
    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held), (20, 20));
}
