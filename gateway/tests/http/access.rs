//! Roles at a gateway, and a gateway whose cluster is closed while it serves.

use holdfast_client::{ErrorReason, Request};
use holdfast_gateway::AccessMode;
use holdfast_proto::ledger::command::RemoveCredential;
use holdfast_proto::ledger::credential::Holder;
use serde_json::json;

use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 5000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn without_a_credential_a_closed_gateway_answers_only_probes() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world
        .gateway("a", |config| (config.dev_identity, config.access.mode) = (false, AccessMode::Closed))
        .await;
    let described = holdfast_gateway::openapi();
    let mut asked = vec![("get".to_owned(), "/openapi.json".to_owned())];
    for (path, methods) in described["paths"].as_object().unwrap() {
        let path = path.replace("{tenant}", "acme").replace("{id}", "01ARZ3NDEKTSV4RRFFQ69G5FAV");
        asked.extend(methods.as_object().unwrap().keys().map(|method| (method.clone(), path.clone())));
    }
    for (method, path) in asked {
        let answer = read(gateway.send(&method.to_uppercase(), &path, &[], "{}".to_owned()).await).await;
        let is_probe = matches!(path.as_str(), "/livez" | "/readyz");
        assert_eq!(answer.status == 401, !is_probe, "{method} {path}: {} {}", answer.status, answer.text);
    }

    world.set_key("eyes", "hf_eyes_secret", Holder::Observer).await;
    let tenant = world.key("k1", "acme").await;
    let observer = [("authorization", "Bearer hf_eyes_secret")];
    for path in ["/metrics", "/api/usage", "/api/quota/beta", "/openapi.json"] {
        assert_eq!(gateway.get(path, &observer).await.status, 200, "{path}");
    }
    assert_eq!(gateway.get("/usage", &observer).await.status, 307);
    let set = gateway.post("/admin/quota/set", &observer, &json!({"tenantId": "acme", "limit": 1})).await;
    assert_eq!((set.status.as_u16(), &set.document()["code"]), (403, &json!("operators_only")));
    assert_eq!(gateway.get("/metrics", &[("authorization", tenant.as_str())]).await.status, 403);
    let chat = gateway.post("/v1/chat/completions", &observer, &chat(json!({}))).await;
    assert_eq!(chat.status, 403);
}

/// The steps of docs/operate/access.md.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_closed_while_a_gateway_serves() {
    let mut world = World::new(&plan("", TOKENS)).await;
    // Any variable that is set can have the gateway's credential.
    let secret = std::env::var("PATH").unwrap();
    world.set_key("edge", secret.trim(), Holder::Gateway).await;
    world.set_key("ops", "hf_ops_secret", Holder::Operator).await;
    let acme = world.key("k1", "acme").await;
    let gateway = world
        .gateway("a", |config| {
            config.dev_identity = false;
            config.ledger.token_env = "PATH".into();
        })
        .await;
    let ask = async || {
        let body = chat(json!({"max_tokens": 5}));
        gateway.post("/v1/chat/completions", &[("authorization", acme.as_str())], &body).await.status.as_u16()
    };
    assert_eq!(ask().await, 200);

    world.cluster.stop(0);
    world.cluster.configs[0].access.mode = holdfast_node::config::AccessMode::Closed;
    world.cluster.start(0);
    eventually("the gateway serves again", async || (ask().await == 200).then_some(())).await;
    let refused = eventually("the node decides", async || {
        let error = world.ledger.plans().await.err()?;
        (error.reason() == Some(ErrorReason::Unauthenticated)).then_some(())
    });
    refused.await;

    // The ledger records the operator, and not the gateway.
    let operator = [("authorization", "Bearer hf_ops_secret")];
    let set = gateway.post("/admin/quota/set", &operator, &json!({"tenantId": "acme", "limit": 4000})).await;
    assert_eq!(set.status, 200, "{}", set.text);
    let client = world.ledger.with_token("hf_ops_secret").unwrap();
    assert_eq!(client.tenant("acme", Some(0)).await.unwrap().setting.unwrap().actor, "ops");

    // Without its own credential, the gateway does not blame its callers.
    let remove = RemoveCredential { id: "edge".parse().unwrap(), actor: "ops".parse().unwrap() };
    client.remove_credential(&remove).await.unwrap();
    assert_eq!(ask().await, 503);
    let acme = [("authorization", acme.as_str())];
    assert_eq!(gateway.get("/api/quota/acme", &acme).await.status, 503);
}

/// `admin::roles` does the same for the admin API, and `media::colleagues` for what is stored at a provider.
#[tokio::test(flavor = "multi_thread")]
async fn no_other_route_tells_of_a_colleague_or_changes_her_reservation() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.dev_identity = false).await;
    let (ada, bob) = (world.key("k1", "acme/ada.poe").await, world.key("k2", "acme/bob").await);
    assert_eq!(
        gateway.post("/v1/chat/completions", &[("authorization", &ada)], &chat(json!({}))).await.status,
        200
    );
    world.used("acme", "tokens").await;
    let held = world.ledger.reserve(Request::new("acme", "chat").user("ada.poe").tokens(9)).await.unwrap();
    let (own, described) = (format!("/v1/reservations/{}", held.id()), holdfast_gateway::openapi());
    let paths =
        described["paths"].as_object().unwrap().iter().filter(|(path, _)| !path.starts_with("/api/admin/"));
    for (template, methods) in paths {
        let path = template.replace("{tenant}", "acme").replace("{id}", &held.id().to_string());
        for (method, operation) in methods.as_object().unwrap() {
            let body = operation.pointer("/requestBody/content/application~1json/example");
            for query in ["", "?user=ada.poe", "?by=user"] {
                let (path, body) =
                    (format!("{path}{query}"), body.map(ToString::to_string).unwrap_or_default());
                let answer =
                    read(gateway.send(&method.to_uppercase(), &path, &[("authorization", &bob)], body).await)
                        .await;
                assert!(!answer.text.contains("ada.poe"), "{method} {path}: {}", answer.text);
            }
        }
    }
    for (path, words) in [(own.as_str(), "RESERVED"), ("/api/usage/rows", "ada.poe")] {
        let answer = gateway.get(path, &[("authorization", &ada)]).await;
        assert!(answer.text.contains(words), "{}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_another_site_cannot_use_a_gateway_that_needs_no_key() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway =
        world.gateway("a", |config| config.cors_origins = vec!["http://localhost:3000".into()]).await;
    let own = format!("http://{}", gateway.address);
    for (headers, status) in [
        (&[("origin", "https://shop.example")][..], 403),
        (&[("origin", "null")], 403),
        (&[("sec-fetch-site", "same-site")], 403),
        (&[("host", "shop.example:8080"), ("origin", "http://shop.example:8080")], 403),
        (&[("origin", "http://localhost:3000"), ("sec-fetch-site", "cross-site")], 200),
        (&[("origin", own.as_str())], 200),
        (&[("host", "localhost:8080")], 200),
    ] {
        let set = gateway.post("/admin/quota/set", headers, &json!({"tenantId": "acme", "used": 5})).await;
        assert_eq!(set.status, status, "{headers:?}");
        let headers = [headers, &[("x-tenant", "acme")]].concat();
        let asked = gateway.post("/v1/chat/completions", &headers, &chat(json!({"max_tokens": 5}))).await;
        assert_eq!(asked.status, status, "{headers:?}");
    }
    assert_eq!(gateway.get("/api/admin/keys", &[("host", "shop.example")]).await.status, 403);
    assert_eq!(gateway.get("/console/", &[("sec-fetch-site", "cross-site")]).await.status, 200, "a link");
}
