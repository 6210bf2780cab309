//! Requests to the identity provider: its description, its keys, and the code flow with PKCE (RFC 7636).
//!
//! The provider's *description* is its discovery document. To *redeem* an authorization code is to exchange it for
//! tokens.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use holdfast_https::{HttpsClient, with_causes};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::{Mutex, Semaphore};

use crate::claims::Claims;
use crate::limits::{ANSWER_BYTES_MAX, KEYS_INTERVAL, KEYS_PAUSE, PROVIDER_DEADLINE, REDEEMING_MAX};
use crate::settings::is_safe_address;
use crate::{Person, Settings, TokenError, Verifier};

/// All characters but those that mean nothing in an address.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why somebody could not sign in. The texts are for the log.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// The provider gave no usable answer.
    #[error("the identity provider cannot be reached: {0}")]
    Unreachable(String),
    /// The provider did not take the code.
    #[error("the identity provider has refused the code: {0}")]
    Refused(String),
    /// The provider's token does not count.
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// One attempt to sign in. State, nonce and the verifier of PKCE all come from its secret, which only the browser keeps.
pub struct Attempt<'a> {
    /// Random text with at least 256 bits.
    pub secret: &'a str,
    /// Where the provider sends the browser afterwards.
    pub callback: &'a str,
}

/// What the provider gives for a code. It has no `Debug`, so that the tokens reach no log.
#[non_exhaustive]
pub struct Tokens {
    /// The ID token.
    pub id: String,
    /// The access token. It may be empty.
    pub access: String,
}

impl Attempt<'_> {
    /// What the provider must send back with the code.
    pub fn state(&self) -> String {
        self.derive_value("state")
    }

    fn derive_value(&self, purpose: &str) -> String {
        hash_text(&format!("{purpose} {}", self.secret))
    }
}

pub(crate) fn hash_text(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

/// The provider's description, or why there is none.
type DescriptionResult = Result<Arc<Value>, String>;

pub(crate) struct Provider {
    issuer: String,
    client: HttpsClient,
    /// The cached description, and the time at which it expires.
    described: Mutex<Option<(DescriptionResult, Instant)>>,
    redeeming: Semaphore,
}

impl Provider {
    pub(crate) fn new(settings: &Settings) -> Provider {
        Provider {
            issuer: settings.issuer.clone(),
            client: holdfast_https::client(PROVIDER_DEADLINE),
            described: Mutex::default(),
            redeeming: Semaphore::new(REDEEMING_MAX),
        }
    }

    /// The provider's JWKS.
    pub(crate) async fn fetch_keys(&self) -> Result<Value, String> {
        self.get(&self.find_endpoint("jwks_uri").await?).await
    }

    /// The claims that the provider has about the holder of an access token.
    pub(crate) async fn fetch_user_info(&self, access_token: &str) -> Result<Claims, String> {
        let _permit = self.redeeming.try_acquire().map_err(|_| "too many people are waiting for it")?;
        let request = Request::get(self.find_endpoint("userinfo_endpoint").await?)
            .header(AUTHORIZATION, format!("Bearer {access_token}"));
        match self.send(request, String::new()).await? {
            (StatusCode::OK, Value::Object(claims)) => Ok(claims),
            (status, _) => Err(format!("status {}, without claims in JSON", status.as_u16())),
        }
    }

    /// An address from the provider's description.
    async fn find_endpoint(&self, name: &str) -> Result<String, String> {
        let mut cache = self.described.lock().await;
        let described = match cache.as_ref().filter(|(_, until)| Instant::now() < *until) {
            Some((described, _)) => described.clone(),
            None => {
                let described = self.fetch_description().await;
                let cache_time = if described.is_ok() { KEYS_INTERVAL } else { KEYS_PAUSE };
                *cache = Some((described.clone(), Instant::now() + cache_time));
                described
            }
        }?;
        let address = described[name].as_str().filter(|address| is_safe_address(address));
        address
            .map(str::to_owned)
            .ok_or_else(|| format!("its description has no {name} that begins with https://"))
    }

    async fn fetch_description(&self) -> DescriptionResult {
        let address = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let described = self.get(&address).await?;
        if described["issuer"] != self.issuer.as_str() {
            return Err(format!(
                "{address} names the issuer {}; oidc.issuer must be exactly that",
                described["issuer"]
            ));
        }
        Ok(Arc::new(described))
    }

    async fn get(&self, address: &str) -> Result<Value, String> {
        match self.send(Request::get(address), String::new()).await {
            Ok((StatusCode::OK, answer)) if answer.is_object() => Ok(answer),
            Ok((StatusCode::OK, _)) => Err(format!("{address}: the answer is not JSON")),
            Ok((status, _)) => Err(format!("{address}: status {}", status.as_u16())),
            Err(why) => Err(format!("{address}: {why}")),
        }
    }

    /// The answer is `null` if it is not JSON.
    async fn send(&self, request: Builder, body: String) -> Result<(StatusCode, Value), String> {
        let mut request = request
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, concat!("holdfast/", env!("CARGO_PKG_VERSION")))
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| error.to_string())?;
        holdfast_https::authorize(&request.uri().clone(), request.headers_mut());
        let exchange = async {
            let (head, body) =
                self.client.request(request).await.map_err(|error| with_causes(&error))?.into_parts();
            let body =
                Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(|error| error.to_string())?;
            Ok((head.status, serde_json::from_slice(&body.to_bytes()).unwrap_or_default()))
        };
        let answer = tokio::time::timeout(PROVIDER_DEADLINE, exchange).await;
        answer.unwrap_or_else(|_| Err(format!("no answer within {PROVIDER_DEADLINE:?}")))
    }
}

impl Verifier {
    /// The provider's page at which a browser signs in.
    ///
    /// # Errors
    /// The provider cannot be reached.
    pub async fn sign_in_address(&self, attempt: &Attempt<'_>) -> Result<String, SignInError> {
        let address =
            self.provider.find_endpoint("authorization_endpoint").await.map_err(SignInError::Unreachable)?;
        let query = encode_form(&[
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", attempt.callback),
            ("scope", &self.settings.scopes.join(" ")),
            ("state", &attempt.state()),
            ("nonce", &attempt.derive_value("nonce")),
            ("code_challenge", &hash_text(&attempt.derive_value("verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{address}{}{query}", if address.contains('?') { '&' } else { '?' }))
    }

    /// Exchanges the code of an attempt for an ID token, and verifies the token.
    ///
    /// # Errors
    /// The provider gives no token, or one that does not count or is for another attempt.
    pub async fn redeem(
        &self,
        attempt: &Attempt<'_>,
        code: &str,
        client_secret: Option<&str>,
    ) -> Result<(String, Arc<Person>), SignInError> {
        let token = self.redeem_tokens(attempt, code, client_secret).await?.id;
        let person = self.verify(&token).await?;
        Ok((token, person))
    }

    /// As [`Verifier::redeem`], but the rules need not give the token anything.
    ///
    /// # Errors
    /// The provider gives no token, or one that is not valid or is for another attempt.
    pub async fn redeem_tokens(
        &self,
        attempt: &Attempt<'_>,
        code: &str,
        client_secret: Option<&str>,
    ) -> Result<Tokens, SignInError> {
        let busy = |_| SignInError::Unreachable(format!("{REDEEMING_MAX} people are waiting for it already"));
        let _permit = self.provider.redeeming.try_acquire().map_err(busy)?;

        // Exchange the code for tokens.
        let address =
            self.provider.find_endpoint("token_endpoint").await.map_err(SignInError::Unreachable)?;
        let mut request = Request::post(address).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let client_id = &self.settings.client_id;
        let verifier = attempt.derive_value("verifier");
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", attempt.callback),
            ("code_verifier", &verifier),
        ];
        match client_secret {
            // RFC 6749, 2.3.1: every provider takes this form.
            Some(secret) => {
                let pair = format!("{}:{}", percent_encode(client_id), percent_encode(secret));
                request = request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)));
            }
            None => fields.push(("client_id", client_id)),
        }
        let (status, answer) =
            self.provider.send(request, encode_form(&fields)).await.map_err(SignInError::Unreachable)?;
        let token = read_id_token(status, &answer)?;

        // Check that the ID token is valid and belongs to this attempt.
        let claims = self.signed_claims(token).await.inspect_err(|error| self.log_refusal(token, error))?;
        let access = answer["access_token"].as_str().unwrap_or_default().to_owned();
        if claims.get("nonce").is_none_or(|nonce| *nonce != attempt.derive_value("nonce")) {
            return Err(TokenError::Claim("nonce".into(), "is not that of this sign-in".into()).into());
        }
        Ok(Tokens { id: token.to_owned(), access })
    }
}

/// The ID token in an answer of the token endpoint, or the provider's reason for giving none.
fn read_id_token(status: StatusCode, answer: &Value) -> Result<&str, SignInError> {
    let Some(token) = answer["id_token"].as_str() else {
        let why =
            format!("status {}, error {}: {}", status.as_u16(), answer["error"], answer["error_description"]);
        return Err(if status.is_server_error() {
            SignInError::Unreachable(why)
        } else {
            SignInError::Refused(why)
        });
    };
    Ok(token)
}

fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(crate) fn encode_form(fields: &[(&str, &str)]) -> String {
    fields
        .iter()
        .map(|(name, value)| format!("{name}={}", percent_encode(value)))
        .collect::<Vec<_>>()
        .join("&")
}
