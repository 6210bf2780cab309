//! Signs a person in at the console with the identity provider (SSO). The gateway is the client in OAuth's
//! authorization code flow, so no script of the page sees a token. In the first step the gateway sends the browser to
//! the provider. In the second step the browser comes back with a code.
//!
//! Between the two steps the browser has a cookie with a random secret and the address to return to. A code counts only with the
//! state that comes from this secret, so nobody can sign another browser in.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use axum::extract::{Query, State};
use axum::http::{HeaderMap, Uri};
use axum::response::Redirect;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_client::admission::engine::tools::log_throttle::LogThrottle;
use holdfast_oidc::{Attempt, SignInError, TokenError, Verifier};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::answer::format_for_message;
use crate::api::JsonApi;
use crate::identity::site::{SameSite, Site};
use crate::limits::{RETURN_BYTES_MAX, SIGN_IN_LIFE};

pub(super) const CALLBACK: &str = "/console/callback";
const HOME: &str = "/console/";

/// The cookie between the two steps.
const ATTEMPT: &str = "attempt";

/// The characters that are percent-encoded in the return address.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'\\');

/// Limits the log lines about failed sign-ins, because anybody can cause them.
static FAILURES: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);

/// Why a sign-in has failed: a code for the page, and a text for the log.
pub(super) struct SignInFailure(pub(super) &'static str, pub(super) String);

impl From<SignInError> for SignInFailure {
    fn from(error: SignInError) -> SignInFailure {
        let code = match error {
            SignInError::Unreachable(_) | SignInError::Token(TokenError::NoKeys) => "provider_unreachable",
            SignInError::Refused(_) => "provider_refused",
            SignInError::Token(TokenError::NoAccess) => "no_access",
            SignInError::Token(_) => "bad_token",
        };
        SignInFailure(code, error.to_string())
    }
}

/// `None`: the console has no sign-in by the provider.
pub(super) fn verifier(api: &JsonApi) -> Option<&Verifier> {
    api.credentials.tokens.as_deref().filter(|verifier| !verifier.settings().client_id.is_empty())
}

fn not_configured() -> SignInFailure {
    SignInFailure("not_configured", "oidc.issuer or oidc.client_id is not set".into())
}

/// Sends the browser to the provider.
pub(super) async fn begin(
    State(api): State<Arc<JsonApi>>,
    uri: Uri,
    request: HeaderMap,
) -> (HeaderMap, Redirect) {
    let site = Site::from_config(&api.config);
    let mut answer = HeaderMap::new();
    let secret = URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
    let attempt =
        Attempt { secret: &secret, callback: &(site.origin(&request) + site.prefix(&request) + CALLBACK) };
    let return_to = return_address(query_of(&uri).get("return").map_or(HOME, String::as_str));
    let cookie = format!("{secret}.{}", URL_SAFE_NO_PAD.encode(return_to));
    site.set_cookie(&request, (ATTEMPT, &cookie), (SameSite::Lax, SIGN_IN_LIFE), &mut answer);
    let address = async { Ok(verifier(&api).ok_or_else(not_configured)?.sign_in_address(&attempt).await?) };
    (answer, redirect(address.await, site.prefix(&request)))
}

/// Takes the provider's code, and sends the browser back with a session.
pub(super) async fn finish(
    State(api): State<Arc<JsonApi>>,
    uri: Uri,
    request: HeaderMap,
) -> (HeaderMap, Redirect) {
    let site = Site::from_config(&api.config);
    let query = query_of(&uri);
    let mut answer = HeaderMap::new();
    let signing_in = async {
        let verifier = verifier(&api).ok_or_else(not_configured)?;

        // Check that this browser has begun the sign-in: its cookie must match the parameter `state`.
        let stale = || {
            SignInFailure("stale_attempt", "this browser has not begun this sign-in, or too long ago".into())
        };
        let (secret, return_to) =
            site.cookie(&request, ATTEMPT).and_then(|cookie| cookie.split_once('.')).ok_or_else(stale)?;
        let attempt =
            Attempt { secret, callback: &(site.origin(&request) + site.prefix(&request) + CALLBACK) };
        if query.get("state") != Some(&attempt.state()) {
            return Err(stale());
        }
        // Clear the cookie, so that the browser cannot use this attempt again.
        site.set_cookie(&request, (ATTEMPT, ""), (SameSite::Lax, SIGN_IN_LIFE), &mut answer);

        // Exchange the provider's code for tokens, and the tokens for a session.
        let quote_parameter = |name: &str| format_for_message(query.get(name).map_or("", String::as_str));
        let refused = || {
            SignInFailure(
                "provider_refused",
                format!("{}: {}", quote_parameter("error"), quote_parameter("error_description")),
            )
        };
        let code = query.get("code").ok_or_else(refused)?;
        // The gateway has checked at startup that the secret can be read.
        let client_secret = api.config.client_secret().ok().flatten();
        let tokens = verifier.redeem_tokens(&attempt, code, client_secret.as_deref()).await?;
        let (session, life) =
            super::exchange::exchange_token(&api, verifier, &tokens.id, &tokens.access).await?;
        let key = site.begin_session(&request, &session, life, &mut answer);

        // The cookie also has the page to return to, in Base64.
        let return_to =
            return_address(&String::from_utf8_lossy(&URL_SAFE_NO_PAD.decode(return_to).unwrap_or_default()));
        // The page takes the key from the start of the fragment, which a browser sends to no server.
        let (page, view) = return_to.split_once('#').unwrap_or((&return_to, ""));
        Ok(format!("{}{page}#session={key};{view}", site.prefix(&request)))
    };
    let next = redirect(signing_in.await, site.prefix(&request));
    (answer, next)
}

fn query_of(uri: &Uri) -> HashMap<String, String> {
    Query::try_from_uri(uri).map(|Query(query)| query).unwrap_or_default()
}

/// The address if it is one of the console, or else the console's first page.
fn return_address(wanted: &str) -> String {
    let escaped = utf8_percent_encode(wanted, ESCAPED).to_string();
    let path = escaped.split(['?', '#']).next().unwrap_or_default();
    let may_leave_console = path.contains("..") || path.to_ascii_lowercase().contains("%2e");
    if path.starts_with(HOME) && !may_leave_console && escaped.len() <= RETURN_BYTES_MAX {
        escaped
    } else {
        HOME.to_owned()
    }
}

fn redirect(address: Result<String, SignInFailure>, prefix: &str) -> Redirect {
    Redirect::to(&address.unwrap_or_else(|SignInFailure(code, why)| {
        if let Some(times) = FAILURES.note_problem(code) {
            tracing::warn!(code, times, why, "a sign-in at the console has failed");
        }
        format!("{prefix}{HOME}?sign_in_error={code}")
    }))
}
