//! How a browser signs in at the console.

use std::collections::BTreeMap;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_proto::ledger::credential::Holder;
use http_body_util::Empty;
use hyper_util::rt::TokioExecutor;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Company, ask, trust};
use crate::client::{Answer, read};
use crate::world::RunningGateway;

pub(super) const CONSOLE: (&str, &str) = ("x-holdfast-console", "1");

/// What a client must encode in its secret (RFC 6749, 2.3.1).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The address to which a page of the provider sends the browser.
async fn sent_back(page: &str) -> String {
    let http =
        hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http::<Empty<bytes::Bytes>>();
    http.get(page.parse().unwrap()).await.unwrap().headers()["location"].to_str().unwrap().to_owned()
}

/// Keeps cookies and the session key, and follows no redirect by itself.
#[derive(Clone, Default)]
pub(super) struct Browser(pub(super) BTreeMap<String, String>, Option<String>);

fn make_cipher(key: &[u8]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).unwrap())
}

/// The cookie and the session key of a browser that has this credential.
pub(super) fn make_session(secret: &str) -> (String, String) {
    let mut bytes = secret.as_bytes().to_vec();
    make_cipher(&[7; 32]).seal_in_place_append_tag(Nonce::from(&[0; 12]), Aad::empty(), &mut bytes).unwrap();
    (format!("holdfast_session0={}", URL_SAFE_NO_PAD.encode(bytes)), URL_SAFE_NO_PAD.encode([7; 32]))
}

impl Browser {
    /// The credential in a short session.
    pub(super) fn secret(&self) -> String {
        let cipher = make_cipher(&URL_SAFE_NO_PAD.decode(self.1.as_ref().unwrap()).unwrap());
        let mut bytes = URL_SAFE_NO_PAD.decode(&self.0["holdfast_session0"]).unwrap();
        String::from_utf8(
            cipher.open_in_place(Nonce::from(&[0; 12]), Aad::empty(), &mut bytes).unwrap().to_vec(),
        )
        .unwrap()
    }

    /// Where an answer leads, without the session key, which the page keeps.
    fn follow(&mut self, answer: &Answer) -> String {
        let location = answer.headers["location"].to_str().unwrap();
        let Some((page, fragment)) = location.split_once("#session=") else { return location.to_owned() };
        let (key, view) = fragment.split_once(';').unwrap();
        self.1 = Some(key.to_owned());
        format!("{page}#{view}").trim_end_matches('#').to_owned()
    }

    pub(super) async fn send(
        &mut self,
        gateway: &RunningGateway,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Value,
    ) -> Answer {
        let cookies =
            self.0.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("; ");
        let key = self.1.clone().unwrap_or_else(|| "1".to_owned());
        let headers =
            headers.iter().map(|header| if *header == CONSOLE { (CONSOLE.0, key.as_str()) } else { *header });
        let headers = Vec::from_iter(headers.chain([("cookie", cookies.as_str())]));
        let answer = read(
            gateway
                .send(method, path, &headers, if body.is_null() { String::new() } else { body.to_string() })
                .await,
        )
        .await;
        if let Some(key) = answer.headers.get(CONSOLE.0) {
            self.1 = Some(key.to_str().unwrap().to_owned());
        }
        for line in answer.headers.get_all("set-cookie").into_iter().map(|line| line.to_str().unwrap()) {
            let (name, value) = line.split(';').next().unwrap().split_once('=').unwrap();
            assert!(line.contains("; HttpOnly") && name.len() + value.len() < 4_096, "{line}");
            assert!(line.contains("SameSite=Strict") || name.ends_with("attempt"), "{line}");
            assert_eq!(line.contains("; Secure"), name.starts_with("__Host-"), "{line}");
            if line.contains("Max-Age=0;") {
                self.0.remove(name);
            } else {
                self.0.insert(name.into(), value.into());
            }
        }
        answer
    }

    /// Opens an address of the gateway. Returns where it leads.
    async fn open(&mut self, gateway: &RunningGateway, path: &str) -> String {
        let answer = self.send(gateway, "GET", path, &[], Value::Null).await;
        assert_eq!(answer.headers["cache-control"], "no-store");
        self.follow(&answer)
    }

    /// Goes to the provider. Returns the path and the query with which it sends the browser back.
    async fn begin(&mut self, gateway: &RunningGateway, query: &str) -> String {
        let page = self.open(gateway, &format!("/console/sign-in{query}")).await;
        sent_back(&page).await.strip_prefix(&format!("http://{}", gateway.address)).unwrap().to_owned()
    }

    pub(super) async fn sign_in(&mut self, gateway: &RunningGateway, query: &str) -> String {
        let callback = self.begin(gateway, query).await;
        self.open(gateway, &callback).await
    }

    pub(super) async fn me(&mut self, gateway: &RunningGateway, headers: &[(&str, &str)]) -> Answer {
        self.send(gateway, "GET", "/api/me", headers, Value::Null).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_code_flow_gives_a_small_session_that_any_gateway_takes() {
    let Company { world, gateway, provider } = &Company::new().await;
    let groups: Vec<_> = (0..150).map(|n| format!("{n:036}")).collect();
    provider.orders(|orders| orders.signs_in = json!({"sub": "ada", "tenant": "acme", "groups": groups}));
    let config = gateway.get("/console/config", &[]).await.document();
    assert_eq!(config, json!({"provider": true, "key": true, "dev": false, "demo": false}));
    let mut browser = Browser::default();
    assert_eq!(
        browser.sign_in(gateway, "?return=%2Fconsole%2F%23%2Fuser%3Fq%3Dzo%C3%AB").await,
        "/console/#/user?q=zo%C3%AB"
    );
    assert!(browser.0.len() == 1 && browser.0["holdfast_session0"].len() < 200);
    let mut copy = browser.clone();

    let other = world.gateway("two", |config| trust(config, provider)).await;
    let me = browser.me(&other, &[CONSOLE]).await;
    assert!(me.status == 200 && me.text.contains("oidc:ada"), "{}", me.text);
    // Another service on this host gets the cookie, but not the session key.
    let bearer = format!("Bearer {}", browser.0["holdfast_session0"]);
    let mut thief = Browser(browser.0.clone(), None);
    assert_eq!(thief.me(gateway, &[CONSOLE, ("authorization", &bearer)]).await.status, 401);
    assert_eq!(thief.me(gateway, &[(CONSOLE.0, &make_session("").1)]).await.status, 401);
    // The cookie is no credential elsewhere.
    for (method, path) in
        [("POST", "/v1/chat/completions"), ("GET", "/api/quota/acme"), ("GET", "/api/usage/rows")]
    {
        assert_eq!(browser.send(gateway, method, path, &[CONSOLE], json!({})).await.status, 401, "{path}");
    }
    assert_eq!(browser.send(gateway, "POST", "/console/sign-out", &[CONSOLE], Value::Null).await.status, 204);
    assert!(browser.0.is_empty());
    for gateway in [gateway, &other] {
        assert_eq!(copy.me(gateway, &[CONSOLE]).await.status, 401, "a copy of the cookie");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signing_out_in_an_outage_still_clears_the_browser() {
    let Company { mut world, gateway, provider } = Company::new().await;
    provider.orders(|orders| orders.signs_in = json!({"sub": "ada", "tenant": "acme"}));
    let mut browser = Browser::default();
    browser.sign_in(&gateway, "").await;
    world.cluster.stop(0);
    assert_eq!(
        browser.send(&gateway, "POST", "/console/sign-out", &[CONSOLE], Value::Null).await.status,
        204
    );
    assert!(browser.0.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_finds_the_console_also_under_a_prefix() {
    let Company { world, gateway, provider } = &Company::new().await;
    let start = gateway.get("/", &[("accept", "text/html,*/*")]).await;
    assert!(start.status == 307 && start.headers["location"] == "console/");
    assert_eq!(gateway.get("/", &[]).await.status, 404);

    provider.orders(|orders| orders.signs_in = json!({"sub": "ada", "tenant": "acme"}));
    let public = "https://apps.my.internal/llm";
    let below = world.gateway("two", |config| {
        trust(config, provider);
        config.oidc.gateway_url = format!("{public}/");
    });
    let told = [("x-forwarded-prefix", "/llm"), ("x-forwarded-proto", "https"), ("host", "apps.my.internal")];
    for (gateway, headers) in [(&below.await, &[][..]), (gateway, &told)] {
        let mut browser = Browser::default();
        let mut open = async |path: &str| {
            let answer = browser.send(gateway, "GET", path, headers, Value::Null).await;
            browser.follow(&answer)
        };
        assert_eq!(open("/console/callback").await, "/llm/console/?sign_in_error=stale_attempt");
        let callback = sent_back(&open("/console/sign-in?return=/console/%23/mine").await).await;
        assert_eq!(open(callback.strip_prefix(public).unwrap()).await, "/llm/console/#/mine");
        let own = [CONSOLE, ("origin", "https://apps.my.internal")];
        assert_eq!(browser.me(gateway, &[headers, &own].concat()).await.status, 200);
    }
    for foreign in ["//other.internal", "/\\other.internal", "https://other.internal", "/a/../b", "/a?b"] {
        let answer = gateway.get("/console/callback", &[("x-forwarded-prefix", foreign)]).await;
        assert_eq!(answer.headers["location"], "/console/?sign_in_error=stale_attempt", "{foreign}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_counts_behind_a_proxy_that_signs_people_in_and_changes_the_host() {
    let Company { world, gateway, provider } = &Company::new().await;
    world.set_key("kim", "hf_kim", Holder::Operator).await;
    let proxy = |token| {
        [
            CONSOLE,
            ("authorization", token),
            ("origin", "https://llm.my.internal"),
            ("sec-fetch-site", "same-origin"),
        ]
    };
    let trusted = format!("Bearer {}", provider.token(json!({"sub": "ada", "tenant": "acme"})));
    let mut browser = Browser::default();
    assert!(browser.me(gateway, &proxy(&trusted)).await.text.contains("oidc:ada"));
    let foreign = proxy("Bearer of.the.proxy");
    assert_eq!(browser.me(gateway, &foreign).await.status, 401);
    assert_eq!(
        browser.send(gateway, "POST", "/console/session", &foreign, json!({"key": "hf_kim"})).await.status,
        204
    );
    assert_eq!(browser.me(gateway, &foreign).await.document()["name"], "kim");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_returns_only_to_the_console() {
    let Company { gateway, provider, .. } = &Company::new().await;
    provider.orders(|orders| orders.signs_in = json!({"sub": "ada", "tenant": "acme"}));
    let long = format!("/console/{}", "x".repeat(3_000));
    for foreign in [
        "https://other.internal/console/",
        "//other.internal",
        "/console/..//other.internal",
        "/console/%252E%252e/x",
        "/metrics",
        "",
        &long,
    ] {
        assert_eq!(Browser::default().sign_in(gateway, &format!("?return={foreign}")).await, "/console/");
    }
    assert_eq!(
        Browser::default().sign_in(gateway, "?return=/console/%5C%0D%0Ax:y").await,
        "/console/%5C%0D%0Ax:y"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sign_in_says_why_and_gives_no_session() {
    let Company { world, gateway, provider } = &Company::new().await;
    let failed = |browser: &Browser, back: String, code: &str| {
        assert_eq!(back, format!("/console/?sign_in_error={code}"));
        assert!(browser.0.keys().all(|name| !name.contains("session")));
    };
    let ada = json!({"sub": "ada", "tenant": "acme"});
    for (claims, secret, code) in [
        (Value::Null, None, "provider_refused"),
        (ada.clone(), Some("wanted".to_owned()), "provider_refused"),
        (json!({"sub": "ada"}), None, "no_access"),
        (json!({"sub": "ada", "tenant": "acme", "nonce": "of another"}), None, "bad_token"),
        (json!({"sub": "ada", "tenant": "acme", "aud": "payroll"}), None, "bad_token"),
    ] {
        provider.orders(|orders| (orders.signs_in, orders.client_secret) = (claims, secret));
        let mut browser = Browser::default();
        let back = browser.sign_in(gateway, "").await;
        failed(&browser, back, code);
    }

    // Somebody sends another browser to the callback of their own sign-in.
    provider.orders(|orders| orders.signs_in = ada);
    let (foreign, mut browser) = (Browser::default().begin(gateway, "").await, Browser::default());
    let back = browser.open(gateway, &foreign).await;
    failed(&browser, back, "stale_attempt");
    let own = browser.begin(gateway, "").await;
    let back = browser.open(gateway, &foreign).await;
    failed(&browser, back, "stale_attempt");
    // A stolen code lacks its verifier.
    let stolen = format!("{}&{}", foreign.split_once('&').unwrap().0, own.split_once('&').unwrap().1);
    let back = browser.open(gateway, &stolen).await;
    failed(&browser, back, "provider_refused");

    provider.orders(|orders| orders.is_down = true);
    let new = world.gateway("two", |config| trust(config, provider)).await;
    let back = browser.open(&new, "/console/sign-in").await;
    failed(&browser, back, "provider_unreachable");
    let back = browser.open(&world.gateway("three", |_| ()).await, "/console/sign-in").await;
    failed(&browser, back, "not_configured");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secret_of_the_console_comes_from_the_environment() {
    let Company { world, provider, .. } = &Company::new().await;
    // A test cannot set a variable, so it takes one that it has.
    let secret = utf8_percent_encode(std::env::var("PATH").unwrap().trim(), RESERVED).to_string();
    provider.orders(|orders| {
        (orders.signs_in, orders.client_secret) = (json!({"sub": "ada", "tenant": "acme"}), Some(secret))
    });
    let with = |name: &str, variable: &str| {
        world.config(name, |config| {
            trust(config, provider);
            config.oidc.client_secret_env = variable.to_owned();
        })
    };
    assert_eq!(
        Browser::default().sign_in(&world.serve(with("two", "PATH"), None).await.unwrap(), "").await,
        "/console/"
    );
    assert!(world.serve(with("three", "HOLDFAST_TEST_NOT_SET"), None).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_site_can_neither_use_a_session_nor_begin_or_end_one() {
    let Company { world, provider, .. } = &Company::new().await;
    let gateway = &world
        .gateway("two", |config| {
            trust(config, provider);
            config.cors_origins = vec!["*".into()];
        })
        .await;
    world.set_key("kim", "hf_kim", Holder::Operator).await;
    let (mut browser, key) = (Browser::default(), json!({"key": "hf_kim"}));
    for (body, status) in
        [(json!({"key": "hf_wrong"}), 401), (json!("hf_kim"), 400), (json!({"key": "k".repeat(30_000)}), 400)]
    {
        let answer = browser.send(gateway, "POST", "/console/session", &[CONSOLE], body).await;
        assert!(
            answer.status == status && !answer.text.contains("hf_kim") && browser.0.is_empty(),
            "{}",
            answer.text
        );
    }
    assert_eq!(browser.send(gateway, "POST", "/console/session", &[CONSOLE], key.clone()).await.status, 204);
    let own = format!("http://{}", gateway.address);
    assert_eq!(
        browser.me(gateway, &[CONSOLE, ("origin", &own), ("sec-fetch-site", "same-origin")]).await.status,
        200
    );
    assert_eq!(browser.me(gateway, &[]).await.status, 401);

    let dev = world.gateway("dev", |_| ()).await;
    for foreign in [
        ("origin", "https://other.internal"),
        ("origin", "null"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
    ] {
        for (gateway, method, path) in [
            (gateway, "GET", "/api/me"),
            (&dev, "GET", "/api/me"),
            (gateway, "POST", "/console/session"),
            (gateway, "POST", "/console/sign-out"),
        ] {
            let answer = browser.send(gateway, method, path, &[CONSOLE, foreign], key.clone()).await;
            assert!(
                answer.status == 403 && answer.text.contains("cross_site"),
                "{path} {foreign:?}: {}",
                answer.text
            );
            assert!(
                !answer.headers.contains_key("set-cookie")
                    && !answer.headers.contains_key("access-control-allow-origin")
            );
        }
    }
    assert_eq!(browser.send(gateway, "POST", "/console/sign-out", &[], Value::Null).await.status, 403);

    // Behind TLS, a cookie that a neighbouring host could have set does not count.
    let tls = [CONSOLE, ("x-forwarded-proto", "https")];
    assert_eq!(browser.me(gateway, &tls).await.status, 401);
    browser.send(gateway, "POST", "/console/session", &tls, key).await;
    assert_eq!(browser.me(gateway, &tls).await.status, 200);
    assert_eq!(ask(gateway, "hf_kim").await.status, 403);
}
