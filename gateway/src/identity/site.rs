//! Handles the cookies of the web console, and checks from which origin a browser's request comes.
//!
//! The console's session is a credential, in cookies that no script can read. So the gateway keeps nothing, and any
//! gateway serves any request. A browser sends cookies by itself, also to other ports of the same host. So the credential is
//! encrypted, and only the console's page has the *session key*, in the storage of its origin.

use std::net::Ipv4Addr;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use axum::extract::Request;
use axum::http::header::{COOKIE, HOST, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::answer::ErrorAnswer;
use crate::config::GatewayConfig;
use crate::limits::{COOKIE_BYTES_MAX, SESSION_COOKIES_MAX};

/// The header of the console's requests, and of the answer to a sign-in. It has the session key, or `1` without one. A page of another
/// site cannot send it without the gateway's consent.
pub(crate) const CONSOLE: &str = "x-holdfast-console";

const FORWARDED_PROTO: &str = "x-forwarded-proto";

/// Whether the console's session counts on a path.
pub(crate) fn is_of_console(path: &str) -> bool {
    path == "/api/me" || path.starts_with("/api/admin/")
}

/// Marks a request that has come with TLS to a port where that is optional, as a load balancer would.
pub(crate) fn mark_as_secure(request: &mut HeaderMap) {
    request.insert(FORWARDED_PROTO, HeaderValue::from_static("https"));
}

/// Where browsers find the gateway.
pub(crate) struct Site {
    /// The configured scheme, host and port. `None`: they are taken from the headers of each request.
    origin: Option<String>,
    /// The path before all paths of the gateway, if `origin` is set.
    prefix: String,
    requires_tls: bool,
}

/// When a browser sends a cookie.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SameSite {
    /// Only with requests of this site.
    Strict,
    /// Also if another site sends the browser here.
    Lax,
}

impl Site {
    pub(crate) fn from_config(config: &GatewayConfig) -> Site {
        let url = config.oidc.gateway_url.trim_end_matches('/');
        // The path begins at the third slash, after the two in `://`.
        let (origin, prefix) = url.split_at(url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at));
        let origin = (!origin.is_empty()).then(|| origin.to_owned());
        let requires_tls = !config.tls.is_empty() && config.tls.mode == holdfast_tls::Mode::Required;
        Site { origin, prefix: prefix.to_owned(), requires_tls }
    }

    /// The path that browsers see before all paths of the gateway, such as `/llm`. A proxy removes it from each request.
    pub(crate) fn prefix<'a>(&'a self, request: &'a HeaderMap) -> &'a str {
        let forwarded_prefix = text(request, "x-forwarded-prefix").map(|prefix| prefix.trim_end_matches('/'));
        forwarded_prefix
            .filter(|prefix| self.prefix.is_empty() && holdfast_oidc::is_prefix(prefix))
            .unwrap_or(&self.prefix)
    }

    /// Whether the browser uses TLS, perhaps to a load balancer.
    fn is_secure(&self, request: &HeaderMap) -> bool {
        let is_forwarded = text(request, FORWARDED_PROTO).is_some_and(|scheme| scheme.starts_with("https"));
        self.origin.as_ref().map_or(self.requires_tls || is_forwarded, |origin| origin.starts_with("https:"))
    }

    /// Scheme, host and port, as in `https://llm.my.internal`.
    pub(crate) fn origin(&self, request: &HeaderMap) -> String {
        let scheme = if self.is_secure(request) { "https" } else { "http" };
        self.origin
            .clone()
            .unwrap_or_else(|| format!("{scheme}://{}", text(request, HOST.as_str()).unwrap_or_default()))
    }

    /// Refuses a request that a page of another origin has made, according to `Sec-Fetch-Site` or `Origin`. Programs
    /// other than browsers send neither header, and pass.
    pub(crate) fn check_origin(&self, request: &HeaderMap) -> Result<(), ErrorAnswer> {
        let is_own = |origin: &HeaderValue| {
            let origin = origin.to_str().unwrap_or_default();
            let host = origin.split_once("://").map(|(_, host)| host);
            origin.eq_ignore_ascii_case(&self.origin(request))
                || host.is_some() && host == text(request, HOST.as_str())
        };
        // No page can set `Sec-Fetch-Site`. It is also right if a proxy has changed `Host`.
        let is_from_here = match text(request, "sec-fetch-site") {
            Some("same-origin") => true,
            None | Some("none") => request.get(ORIGIN).is_none_or(is_own),
            Some(_) => false,
        };
        if is_from_here {
            return Ok(());
        }
        Err(cross_site(
            "the request comes from a page of another site. If a proxy changes the header Host, set oidc.gateway_url",
        ))
    }

    /// Refuses a request that the console's page has not made.
    pub(crate) fn check_console(&self, request: &HeaderMap) -> Result<(), ErrorAnswer> {
        match text(request, CONSOLE) {
            Some(_) => self.check_origin(request),
            None => Err(cross_site("the request lacks the header X-Holdfast-Console")),
        }
    }

    /// The credential of the session, if the console's page has made the request.
    pub(crate) fn session(&self, request: &HeaderMap) -> Option<String> {
        self.check_console(request).ok()?;
        let parts =
            (0..SESSION_COOKIES_MAX).map_while(|part| self.cookie(request, &format!("session{part}")));
        decrypt(&parts.collect::<String>(), text(request, CONSOLE)?)
    }

    /// Adds the headers that give the browser a session. Returns the session key.
    pub(crate) fn begin_session(
        &self,
        request: &HeaderMap,
        secret: &str,
        life: Duration,
        answer: &mut HeaderMap,
    ) -> String {
        let (encrypted, key) = encrypt(secret);
        self.set_session_cookies(request, &encrypted, life, answer);
        key
    }

    pub(crate) fn end_session(&self, request: &HeaderMap, answer: &mut HeaderMap) {
        self.set_session_cookies(request, "", Duration::ZERO, answer);
    }

    /// A long text is split over several cookies.
    fn set_session_cookies(&self, request: &HeaderMap, whole: &str, life: Duration, answer: &mut HeaderMap) {
        for part in 0..SESSION_COOKIES_MAX {
            let rest = whole.get(part * COOKIE_BYTES_MAX..).unwrap_or_default();
            let value = rest.get(..COOKIE_BYTES_MAX).unwrap_or(rest);
            self.set_cookie(request, (&format!("session{part}"), value), (SameSite::Strict, life), answer);
        }
    }

    /// For a gateway that needs no credential, because only this machine reaches it. A web page can still make a browser on this machine
    /// call it: from the page's own origin, or under a host name that the page's owner has pointed at this machine.
    pub(crate) fn check_local(&self, request: &Request, cors_origins: &[String]) -> Result<(), ErrorAnswer> {
        let headers = request.headers();
        let host = text(headers, HOST.as_str()).unwrap_or_default();
        let is_configured =
            self.origin.as_ref().is_some_and(|origin| origin.ends_with(&format!("://{host}")));
        if !is_configured && is_public_name(host) {
            return Err(cross_site(
                "this gateway needs no key, so it answers only under a local name such as localhost",
            ));
        }
        let is_allowed =
            |origin: &str| cors_origins.iter().any(|allowed| allowed == "*" || allowed == origin);
        // A link may lead here from any site. That site cannot read the answer.
        if request.method().is_safe() || text(headers, ORIGIN.as_str()).is_some_and(is_allowed) {
            return Ok(());
        }
        self.check_origin(headers)
    }

    /// With `__Host-`, browsers let no other host of the same domain set the cookie.
    fn cookie_name(&self, request: &HeaderMap, name: &str) -> String {
        format!("{}holdfast_{name}", if self.is_secure(request) { "__Host-" } else { "" })
    }

    pub(crate) fn cookie<'a>(&self, request: &'a HeaderMap, name: &str) -> Option<&'a str> {
        let start = self.cookie_name(request, name) + "=";
        // Cookies of other programs on this host may have any bytes.
        let cookies =
            request.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies
            .filter_map(|cookie| std::str::from_utf8(cookie).ok())
            .find_map(|cookie| cookie.trim().strip_prefix(&start))
    }

    /// An empty value removes the cookie.
    pub(crate) fn set_cookie(
        &self,
        request: &HeaderMap,
        (name, value): (&str, &str),
        (same_site, life): (SameSite, Duration),
        answer: &mut HeaderMap,
    ) {
        let name = self.cookie_name(request, name);
        let life_s = if value.is_empty() { 0 } else { life.as_secs() };
        let secure = if self.is_secure(request) { "; Secure" } else { "" };
        let line =
            format!("{name}={value}; Path=/; Max-Age={life_s}; HttpOnly; SameSite={same_site:?}{secure}");
        if let Ok(mut line) = HeaderValue::try_from(line) {
            line.set_sensitive(true);
            answer.append(SET_COOKIE, line);
        }
    }
}

/// Whether anybody can register the name in a header `Host`.
fn is_public_name(host: &str) -> bool {
    let name = host.split(':').next().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    let is_local =
        name.parse::<Ipv4Addr>().is_ok() || name.ends_with(".localhost") || name.ends_with(".internal");
    name.contains('.') && !is_local
}

/// Returns the encrypted secret and its new key, both in Base64. A key encrypts only one text, so the nonce can be fixed.
fn encrypt(secret: &str) -> (String, String) {
    let key = rand::random::<[u8; 32]>();
    let mut bytes = secret.as_bytes().to_vec();
    let sealed = UnboundKey::new(&AES_256_GCM, &key).and_then(|key| {
        LessSafeKey::new(key).seal_in_place_append_tag(Nonce::from(&[0; 12]), Aad::empty(), &mut bytes)
    });
    assert!(sealed.is_ok(), "the key has the right length, and the secret is short");
    (URL_SAFE_NO_PAD.encode(bytes), URL_SAFE_NO_PAD.encode(key))
}

fn decrypt(encrypted: &str, key: &str) -> Option<String> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &URL_SAFE_NO_PAD.decode(key).ok()?).ok()?);
    let mut bytes = URL_SAFE_NO_PAD.decode(encrypted).ok()?;
    let secret = key.open_in_place(Nonce::from(&[0; 12]), Aad::empty(), &mut bytes).ok()?;
    String::from_utf8(secret.to_vec()).ok()
}

fn text<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    request.get(name)?.to_str().ok()
}

fn cross_site(detail: &str) -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::FORBIDDEN, "cross_site", detail)
}
