//! Each way to stop a person, a key or a session, against each way in.

use holdfast_client::v1;
use holdfast_proto::ledger::command::Report;
use holdfast_proto::ledger::credential::Holder;
use serde_json::{Value, json};

use super::front::FRONT;
use super::lives::{now_s, until};
use super::session::{Browser, CONSOLE, make_session};
use super::{Company, LIMITS, ask, trust};
use crate::api::reservations::new_id;
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, plan};

/// What a credential can do, by one letter for each way in.
///
/// `f`: a forwarded request. `h` and `u`: a reservation and a report by the HTTP API. `a`: a change by the admin API. `g` and `r`: a
/// reservation and a report at the node's gRPC port. `q`: a read there.
async fn ways_in(
    company: &Company,
    gateway: &RunningGateway,
    secret: &str,
    (tenant, user): (&str, &str),
) -> String {
    let (world, bearer) = (&company.world, format!("Bearer {secret}"));
    let (cookie, key) = make_session(secret);
    let headers = if secret.starts_with("hfs_") {
        [("cookie", cookie.as_str()), (CONSOLE.0, key.as_str())]
    } else {
        [("authorization", bearer.as_str()), CONSOLE]
    };
    let http = async |method: &str, path: &str, body: Value| {
        read(gateway.send(method, path, &headers, body.to_string()).await).await.status.is_success()
    };
    let node = world.ledger.on_behalf(secret).unwrap();
    let report = holdfast_proto::ledger::command::Request {
        tenant: tenant.parse().unwrap(),
        user: user.parse().ok(),
        route: "later".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: holdfast_client::Amounts::NONE.with(holdfast_client::Unit::Tokens, 1),
        minimum: Default::default(),
        hold_ttl_ms: None,
    };
    // The node's access is open, so the call asks to be checked.
    let mut reserve = tonic::Request::new(v1::ReserveRequest {
        id: new_id(world).to_string(),
        attempt: 1,
        request: Some((&report).into()),
        ..Default::default()
    });
    reserve.metadata_mut().insert("authorization", bearer.parse().unwrap());
    reserve.metadata_mut().insert(holdfast_proto::access::STRICT_METADATA, "1".parse().unwrap());
    let mut port = v1::ledger_client::LedgerClient::new(world.cluster.channel(0));
    let (id, name) = (|| new_id(world).to_string(), format!("k{}", rand::random::<u32>()));
    let made =
        read(gateway.send("POST", "/api/admin/keys", &headers, json!({"name": name}).to_string()).await)
            .await;
    if let Some(id) = made.document()["id"].as_str() {
        company.by_role("operator", &format!("DELETE /keys/{id}")).await;
    }
    let ways = [
        ('f', ask(gateway, secret).await.status == 200),
        (
            'h',
            http(
                "PUT",
                &format!("/v1/reservations/{}", id()),
                json!({"route": "later", "amounts": {"tokens": 1}}),
            )
            .await,
        ),
        ('u', http("POST", "/v1/usage", json!({"id": id(), "route": "later", "used": {"tokens": 1}})).await),
        ('a', made.status.is_success()),
        ('g', port.reserve(reserve).await.is_ok()),
        ('r', node.report(&Report::new(new_id(world), report)).await.is_ok()),
        ('q', node.quota(tenant, Some(user)).await.is_ok()),
    ];
    ways.iter().filter(|(_, is_open)| *is_open).map(|(letter, _)| letter).collect()
}

/// The plan gets a route that takes all requests, and that no earlier freeze names.
async fn add_route(company: &Company) {
    let limits = LIMITS
        .replace("limit: 3,", "limit: 9000,")
        .replace("limit: 70,", "limit: 9000,")
        .replace("limit: 100,", "limit: 9000,");
    let later = plan("", &limits)
        .replace("routes:\n", "routes:\n  - { name: later, match: { route: [later, chat.generate] } }\n");
    company.world.ledger.publish_plan(&later, None, false, "test").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_is_stopped_stays_stopped_on_a_later_route_and_after_a_restart() {
    // The columns: the person's own key, a key with the name in another tenant, a token, a session, and a new token with the same
    // team and with a team that is joined later.
    const ALL: [&str; 6] = ["fq", "fhugrq", "faq", "aq", "faq", "faq"];
    let stops = [
        ("nothing", ALL),
        ("freeze", ["q", "q", "q", "q", "q", "q"]),
        ("remove", ["", "", "", "", "q", "faq"]),
        ("remove-keys", ["", "", "faq", "aq", "faq", "faq"]),
        ("rotate-keys", ["", "", "faq", "aq", "faq", "faq"]),
        ("sign-out", ["fq", "fhugrq", "faq", "", "faq", "faq"]),
    ];
    let mut company = Company::modern().await;
    let mut credentials = Vec::new();
    for (user, wanted) in stops {
        let claims = json!({"sub": user, "tenant": "acme"});
        let mut browser: Browser = company.signed_in(claims.clone()).await;
        let (own_id, own) = company.key_by(&mut browser, json!({"name": "own"})).await;
        let (given_id, given) = (format!("given-{user}"), format!("hf_given-{user}"));
        let holder = Holder::Tenant { tenant: "shop".parse().unwrap(), user: user.parse().ok() };
        company.world.set_key(&given_id, &given, holder).await;
        let new_token =
            |tenant| company.provider.token(json!({"sub": user, "tenant": tenant, "iat": now_s() + 30}));
        let session = browser.secret();
        let secrets =
            [own, given, company.provider.token(claims), session, new_token("acme"), new_token("joined")];
        let all: Vec<_> =
            secrets.into_iter().zip(["acme", "shop", "acme", "acme", "acme", "joined"]).collect();
        // The gateway remembers them from now on. The last team is not joined yet.
        for ((secret, tenant), open) in all[..5].iter().zip(ALL) {
            assert_eq!(
                ways_in(&company, &company.gateway, secret, (tenant, user)).await,
                open,
                "{user} in {tenant}"
            );
        }
        let acts = match user {
            "freeze" | "remove" => vec![format!("POST /people/{user}/{user}")],
            "remove-keys" => [own_id, given_id].map(|id| format!("DELETE /keys/{id}")).into(),
            "rotate-keys" => [own_id, given_id].map(|id| format!("POST /keys/{id}/rotate")).into(),
            _ => Vec::new(),
        };
        for act in acts {
            let token = company.provider.token(json!({"sub": "the-operator", "role": "operator"}));
            let body = if act.contains("people") {
                json!({"reason": "a test"})
            } else if act.starts_with("POST") {
                json!({})
            } else {
                Value::Null
            };
            let answer = company.call(&token, &act, body).await;
            assert!(answer.status.is_success(), "{act}: {}", answer.text);
        }
        if user == "sign-out" {
            browser.send(&company.gateway, "POST", "/console/sign-out", &[CONSOLE], Value::Null).await;
        }
        credentials.extend(
            all.into_iter().zip(wanted).map(|((secret, tenant), wanted)| (secret, tenant, user, wanted)),
        );
    }
    company.set_front_key().await;
    add_route(&company).await;
    for is_restarted in [false, true] {
        if is_restarted {
            company.world.cluster.stop(0);
            company.world.cluster.start(0);
            company.gateway = company.world.gateway("two", |config| trust(config, &company.provider)).await;
        }
        // A front proxy names the person in the earlier team, and in one that nobody has seen.
        for (user, _) in stops {
            let statuses = async || {
                let ask = async |tenant| {
                    let headers = [FRONT, ("x-tenant", tenant), ("x-user", user)];
                    company
                        .gateway
                        .post("/v1/chat/completions", &headers, &chat(json!({})))
                        .await
                        .status
                        .as_u16()
                };
                [ask("acme").await, ask("unseen").await]
            };
            let wanted = [
                if matches!(user, "freeze" | "remove") { 403 } else { 200 },
                if user == "freeze" { 403 } else { 200 },
            ];
            eventually(&format!("after {user}, a front gets {wanted:?}"), async || {
                (statuses().await == wanted).then_some(())
            })
            .await;
        }
        for (at, (secret, tenant, user, wanted)) in credentials.iter().enumerate() {
            let what = format!("after {user}, credential {} has the ways {wanted:?}", at % ALL.len());
            eventually(&what, async || {
                (ways_in(&company, &company.gateway, secret, (tenant, user)).await == *wanted).then_some(())
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_a_removed_name_come_back_for_one_tenant_or_for_all() {
    let company = Company::modern().await;
    for tenant in ["acme", "shop"] {
        let holder = Holder::Tenant { tenant: tenant.parse().unwrap(), user: "ada".parse().ok() };
        company.world.set_key(tenant, &format!("hf_{tenant}"), holder).await;
    }
    assert_eq!(
        company.by_role("operator", "POST /people/ada/remove").await.document()["keys_removed"],
        json!([])
    );
    add_route(&company).await;
    until(&company.gateway, "hf_shop", 401, "has removed").await;
    let operator = company.provider.token(json!({"sub": "op", "role": "operator"}));
    let lift =
        json!({"tenant": "shop", "user": "ada", "route": "*", "kind": "person", "reason": "another Ada"});
    assert_eq!(company.call(&operator, "POST /freezes/lift", lift).await.status, 200);
    until(&company.gateway, "hf_shop", 200, "").await;
    until(&company.gateway, "hf_acme", 401, "has removed").await;
    company.by_role("operator", "POST /people/ada/unfreeze").await;
    until(&company.gateway, "hf_acme", 200, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reason_for_a_frozen_key_is_for_its_holder_and_the_leads_of_its_team() {
    let company = Company::modern().await;
    let mut bob = company.signed_in(json!({"sub": "bob", "tenant": "acme"})).await;
    let (id, key) = company.key_by(&mut bob, json!({"name": "own"})).await;
    let (of_ada, of_team) =
        (company.world.key("ada", "acme/ada").await, company.world.key("ci", "acme").await);
    let token = |claims| company.provider.token(claims);
    let freeze = json!({"tenant": "acme", "route": "all", "labels": {"key": id}, "reason": "LEAKED"});
    assert!(
        company
            .call(&token(json!({"sub": "op", "role": "operator"})), "POST /freezes", freeze)
            .await
            .status
            .is_success()
    );
    for (secret, user, sees) in [
        (key, Some("bob"), true),
        (token(json!({"sub": "bob", "tenant": "acme"})), Some("bob"), true),
        (token(json!({"sub": "ada", "tenant": "acme", "leads": "acme"})), Some("ada"), true),
        (token(json!({"sub": "ada", "tenant": "acme"})), Some("ada"), false),
        (token(json!({"sub": "ada", "tenant": "acme", "leads": "shop"})), Some("ada"), false),
        (of_ada.replace("Bearer ", ""), Some("ada"), false),
        (of_team.replace("Bearer ", ""), None, false),
    ] {
        let quota: v1::GetQuotaResponse =
            company.world.ledger.on_behalf(&secret).unwrap().quota("acme", user).await.unwrap();
        let me = company.gateway.get("/api/me", &[("authorization", &format!("Bearer {secret}"))]).await;
        assert_eq!(
            [format!("{quota:?}").contains("LEAKED"), me.text.contains("LEAKED")],
            [sees; 2],
            "{}",
            me.text
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_refuses_a_key_that_does_not_work() {
    let company = Company::modern().await;
    for user in ["frozen", "removed", "working"] {
        company.world.key(user, &format!("acme/{user}")).await;
    }
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
    let mut expired = holdfast_client::Key::new("expired".parse().unwrap(), holder);
    expired.expires_at_ms = Some(company.world.ledger.ask_ledger_ms().await + 2_000);
    company.world.ledger.issue_key(&expired, "test".parse().unwrap()).await.unwrap();
    company.by_role("operator", "POST /people/frozen/freeze").await;
    company.by_role("operator", "POST /people/removed/remove").await;
    add_route(&company).await;

    let operator = company.provider.token(json!({"sub": "op", "role": "operator"}));
    for (key, words) in [
        ("working", ""),
        ("frozen", "frozen this person"),
        ("removed", "removed the holder"),
        ("expired", "expired"),
    ] {
        let question = json!({"key": key, "route": "later", "amounts": {"tokens": 1}});
        eventually(&format!("explain says {words:?} of the key {key}"), async || {
            let answer = company.call(&operator, "POST /explain", question.clone()).await.document();
            let message = answer["refusal"]["message"].as_str().unwrap_or_default();
            (answer["admitted"] == words.is_empty() && message.contains(words)).then_some(())
        })
        .await;
    }

    // The names are frozen where they have keys. A front end of another tenant may name them, and is admitted.
    let lead = company.provider.token(json!({"sub": "lea", "leads": "acme"}));
    let stranger = company.provider.token(json!({"sub": "leo", "leads": "beta"}));
    for (user, words) in [("working", None), ("frozen", Some("is frozen")), ("removed", Some("was removed"))]
    {
        for (token, tenant, is_admitted, words) in [
            (&lead, "acme", words.is_none(), words),
            (&operator, "beta", true, words),
            (&stranger, "beta", true, None),
        ] {
            let question =
                json!({"tenant": tenant, "user": user, "route": "later", "amounts": {"tokens": 1}});
            let answer = company.call(token, "POST /explain", question).await.document();
            assert_eq!(answer["admitted"], is_admitted, "{answer}");
            let warning = answer["warning"].as_str();
            assert_eq!(warning.is_some(), words.is_some(), "{answer}");
            assert!(warning.unwrap_or_default().contains(words.unwrap_or_default()), "{answer}");
        }
    }
}
