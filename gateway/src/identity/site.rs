//! Handles the cookies of the web console, and checks from which origin a browser's request comes.
//!
//! The console's session is a credential, in cookies that no script can read. So the gateway keeps nothing, and any
//! gateway serves any request. A browser sends cookies by itself, so they count only in requests that the console's own page has made.

use std::time::Duration;

use axum::http::header::{COOKIE, HOST, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::answer::ErrorAnswer;
use crate::config::GatewayConfig;
use crate::limits::{COOKIE_BYTES_MAX, SESSION_COOKIES_MAX};

/// The header of the console's requests. A page of another site cannot send it without the gateway's consent.
const CONSOLE: &str = "x-holdfast-console";

const FORWARDED_PROTO: &str = "x-forwarded-proto";

/// The characters that are percent-encoded in the value of a cookie.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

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
            Some("1") => self.check_origin(request),
            _ => Err(cross_site("the request lacks the header `X-Holdfast-Console: 1`")),
        }
    }

    /// The credential of the session, if the console's page has made the request.
    pub(crate) fn session(&self, request: &HeaderMap) -> Option<String> {
        self.check_console(request).ok()?;
        let parts =
            (0..SESSION_COOKIES_MAX).map_while(|part| self.cookie(request, &format!("session{part}")));
        let secret = percent_decode_str(&parts.collect::<String>()).decode_utf8().ok()?.into_owned();
        (!secret.is_empty()).then_some(secret)
    }

    /// Adds the headers that give the browser a session. A long secret is split over several cookies. An empty secret
    /// ends the session.
    pub(crate) fn set_session(
        &self,
        request: &HeaderMap,
        secret: &str,
        life: Duration,
        answer: &mut HeaderMap,
    ) {
        let escaped = utf8_percent_encode(secret, ESCAPED).to_string();
        for part in 0..SESSION_COOKIES_MAX {
            let rest = escaped.get(part * COOKIE_BYTES_MAX..).unwrap_or_default();
            let value = rest.get(..COOKIE_BYTES_MAX).unwrap_or(rest);
            self.set_cookie(request, (&format!("session{part}"), value), (SameSite::Strict, life), answer);
        }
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

fn text<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    request.get(name)?.to_str().ok()
}

fn cross_site(detail: &str) -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::FORBIDDEN, "cross_site", detail)
}
