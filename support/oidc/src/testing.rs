//! An identity provider for tests, on a port of this machine. It signs with ES256, and signs in whoever the test names.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc)]

use std::collections::HashMap;
use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::Settings;
use crate::provider::{encode_form, hash_text};

/// The rules of [`Provider::settings`].
const RULES: &str = r#"rules = [
    { claim = "tenant", tenant = "$1" },
    { claim = "project", labels = { project = "$1" } },
    { claim = "leads", leads_tenant = "$1" },
    { claim = "leads_department", leads_group = "department=$1" },
    { claim = "role", value = "observer", role = "observer" },
    { claim = "role", value = "operator", role = "operator" },
    { claim = "role", value = "admin", role = "admin" },
]"#;

type Fields = HashMap<String, String>;

/// A running provider. It stops when it is dropped.
pub struct Provider {
    shared: Arc<ProviderState>,
    task: JoinHandle<()>,
}

struct ProviderState {
    issuer: String,
    /// The published keys. The last one signs.
    keys: Mutex<Vec<EcdsaKeyPair>>,
    orders: Mutex<Orders>,
    /// The authorization codes that are not yet redeemed, each with the query of its authorization request.
    codes: Mutex<HashMap<String, Fields>>,
}

/// How the provider behaves, and what it has seen.
#[derive(Default)]
pub struct Orders {
    /// Whether it answers everything with status 503.
    pub is_down: bool,
    /// The claims of whoever signs in. `null`: nobody may.
    pub signs_in: Value,
    /// The answer of `userinfo`. `null`: it has none.
    pub user_info: Value,
    /// The secret that the client must send.
    pub client_secret: Option<String>,
    /// How often its keys were read.
    pub key_reads: usize,
}

impl Provider {
    /// Starts a provider with a new key.
    pub async fn start() -> Provider {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let shared = Arc::new(ProviderState {
            issuer,
            keys: Mutex::default(),
            orders: Mutex::default(),
            codes: Mutex::default(),
        });
        let routes = Router::new()
            .route("/.well-known/openid-configuration", get(describe))
            .route("/keys", get(keys))
            .route("/authorize", get(authorize))
            .route("/userinfo", get(user_info))
            .route("/token", post(redeem))
            .with_state(Arc::clone(&shared));
        let task = tokio::spawn(async { axum::serve(listener, routes).await.unwrap() });
        let provider = Provider { shared, task };
        provider.rotate();
        provider
    }

    /// The table `[oidc]` for this provider. The user is `sub`. Further claims: `tenant`, `project` (a label), `leads` (tenants),
    /// `leads_department` (groups) and `role`.
    pub fn toml(&self) -> String {
        format!("[oidc]\nissuer = \"{}\"\nclient_id = \"holdfast\"\n{RULES}\n", self.shared.issuer)
    }

    /// [`Provider::toml`], parsed.
    pub fn settings(&self) -> Settings {
        let mut table: holdfast_config::Table = self.toml().parse().unwrap();
        holdfast_config::from_value(table.remove("oidc").unwrap()).unwrap()
    }

    /// A token for an hour with these claims. They may replace `iss`, `aud` and `exp`; `null` leaves a claim out.
    pub fn token(&self, claims: Value) -> String {
        self.shared.token(claims)
    }

    /// Publishes a new key, which signs from now on.
    pub fn rotate(&self) {
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        self.shared.keys.lock().push(EcdsaKeyPair::generate(algorithm).unwrap());
    }

    /// Withdraws the oldest key.
    pub fn withdraw(&self) {
        self.shared.keys.lock().remove(0);
    }

    /// Its public keys, for `keys_file`.
    pub fn jwks(&self) -> Value {
        self.shared.jwks()
    }

    /// Reads or changes how it behaves.
    pub fn orders<T>(&self, with: impl FnOnce(&mut Orders) -> T) -> T {
        with(&mut self.shared.orders.lock())
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Encodes the header or the claims of a token.
pub fn part(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn make_key_id(key: &EcdsaKeyPair) -> String {
    URL_SAFE_NO_PAD.encode(&key.public_key().as_ref()[1..9])
}

impl ProviderState {
    fn token(&self, mut claims: Value) -> String {
        let usual = [
            ("iss", json!(self.issuer)),
            ("aud", json!("holdfast")),
            ("iat", json!(jsonwebtoken::get_current_timestamp())),
            ("exp", json!(jsonwebtoken::get_current_timestamp() + 3_600)),
        ];
        let all = claims.as_object_mut().unwrap();
        for (name, value) in usual {
            all.entry(name).or_insert(value);
        }
        all.retain(|_, value| !value.is_null());
        let keys = self.keys.lock();
        let key = keys.last().unwrap();
        let signed =
            format!("{}.{}", part(&json!({ "alg": "ES256", "kid": make_key_id(key) })), part(&claims));
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn jwks(&self) -> Value {
        let public = |key: &EcdsaKeyPair| {
            let (x, y) = key.public_key().as_ref()[1..].split_at(32);
            let x = URL_SAFE_NO_PAD.encode(x);
            let y = URL_SAFE_NO_PAD.encode(y);
            json!({ "kty": "EC", "crv": "P-256", "use": "sig", "kid": make_key_id(key), "x": x, "y": y })
        };
        json!({ "keys": self.keys.lock().iter().map(public).collect::<Vec<_>>() })
    }

    fn answer(&self, document: Value) -> Response {
        if self.orders.lock().is_down {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        }
        Json(document).into_response()
    }
}

async fn describe(State(shared): State<Arc<ProviderState>>) -> Response {
    let issuer = &shared.issuer;
    shared.answer(json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}/keys"),
        "authorization_endpoint": format!("{issuer}/authorize"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
        "token_endpoint": format!("{issuer}/token"),
    }))
}

async fn keys(State(shared): State<Arc<ProviderState>>) -> Response {
    shared.orders.lock().key_reads += 1;
    shared.answer(shared.jwks())
}

async fn user_info(State(shared): State<Arc<ProviderState>>, headers: HeaderMap) -> Response {
    let claims = shared.orders.lock().user_info.clone();
    shared.answer(if headers["authorization"] == "Bearer opaque" { claims } else { Value::Null })
}

async fn authorize(State(shared): State<Arc<ProviderState>>, Query(query): Query<Fields>) -> Redirect {
    let code = hash_text(&query["state"]);
    let outcome =
        if shared.orders.lock().signs_in.is_null() { ("error", "access_denied") } else { ("code", &*code) };
    let back = format!("{}?{}", query["redirect_uri"], encode_form(&[outcome, ("state", &query["state"])]));
    shared.codes.lock().insert(code, query);
    Redirect::to(&back)
}

async fn redeem(State(shared): State<Arc<ProviderState>>, headers: HeaderMap, body: String) -> Response {
    let Query(sent) = Query::<Fields>::try_from_uri(&format!("/?{body}").parse::<Uri>().unwrap()).unwrap();
    let (mut claims, secret) = {
        let orders = shared.orders.lock();
        (orders.signs_in.clone(), orders.client_secret.clone())
    };
    let basic = secret.map(|secret| format!("Basic {}", STANDARD.encode(format!("holdfast:{secret}"))));
    let query = shared.codes.lock().remove(&sent["code"]).filter(|query| {
        query["code_challenge"] == hash_text(&sent["code_verifier"])
            && query["redirect_uri"] == sent["redirect_uri"]
            && headers.get("authorization").map(|value| value.to_str().unwrap()) == basic.as_deref()
    });
    let Some(query) = query else {
        return (StatusCode::BAD_REQUEST, Json(json!({ "error": "invalid_grant" }))).into_response();
    };
    claims.as_object_mut().unwrap().entry("nonce").or_insert(json!(query["nonce"]));
    shared
        .answer(json!({ "id_token": shared.token(claims), "access_token": "opaque", "token_type": "Bearer" }))
}
