//! `GET /console/`: serves the files of the web console, which are embedded in the program.
//!
//! They have no figures, so everybody may load them. The scripts ask `/api/me` and `/api/admin/` with the credential of the session.

mod files;

use std::collections::HashMap;
use std::sync::LazyLock;

use axum::Router;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::header::{self, HeaderMap};
use axum::http::{HeaderName, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use crate::answer::{ErrorAnswer, Style};

/// The content security policy. It allows only the console's own files, and requests to this gateway. With the last two
/// rules, a browser refuses to turn a string into markup. So a name that looks like a script stays text, even if the
/// console has a bug.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const STRICT: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    // The browser asks each time whether its copy is still right, so an upgrade shows at once.
    (header::CACHE_CONTROL, "no-cache"),
];

/// The page names all modules, so that a browser asks for them at once, and not one level of imports after the other.
static PAGE_TEXT: LazyLock<String> = LazyLock::new(|| {
    let modules = files::ASSETS.iter().filter(|(name, _)| name.ends_with(".js"));
    let links = modules.map(|(name, _)| format!("<link rel=\"modulepreload\" href=\"assets/{name}\">\n"));
    include_str!("index.html").replace("<!-- modules -->\n", &links.collect::<String>())
});

static PAGE: LazyLock<File> = LazyLock::new(|| File::new("index.html", &PAGE_TEXT));

static ASSETS: LazyLock<HashMap<&str, File>> =
    LazyLock::new(|| files::ASSETS.iter().map(|(name, text)| (*name, File::new(name, text))).collect());

struct File {
    text: &'static str,
    content_type: &'static str,
    etag: String,
}

impl File {
    fn new(name: &str, text: &'static str) -> File {
        let content_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        };
        File {
            text,
            content_type,
            etag: format!("\"{}\"", URL_SAFE_NO_PAD.encode(&Sha256::digest(text)[..12])),
        }
    }

    fn respond(&self, request_headers: &HeaderMap) -> Response {
        let lists =
            request_headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
        // A proxy that compresses makes the tag weak.
        let mut cached_tags =
            lists.flat_map(|list| list.split(',')).map(|tag| tag.trim().trim_start_matches("W/"));
        let etag = [(header::ETAG, self.etag.as_str())];
        if cached_tags.any(|tag| tag == self.etag) {
            return (StatusCode::NOT_MODIFIED, STRICT, etag).into_response();
        }
        (STRICT, etag, [(header::CONTENT_TYPE, self.content_type)], self.text).into_response()
    }
}

/// The routes, which need no credential.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/console", get(async || Redirect::permanent("console/")))
        .route("/console/", get(async |request_headers: HeaderMap| PAGE.respond(&request_headers)))
        .route("/console/assets/{*name}", get(asset))
}

/// `GET /usage`, and `GET /` of a browser. The address is relative, for a proxy that serves the gateway below a path. Browsers must not remember it, since the
/// configuration may change.
pub(super) fn redirect_to_console(has_console: bool) -> Response {
    const NO_CONSOLE: &str = "<!doctype html><title>Holdfast</title><p>This gateway has no console, since its configuration forwards \
                              a path below /console. For the figures, run <code>holdfast top</code> or ask <code>/api/usage</code>.\n";
    if has_console {
        Redirect::temporary("console/").into_response()
    } else {
        (STRICT, Html(NO_CONSOLE)).into_response()
    }
}

async fn asset(name: Result<Path<String>, PathRejection>, request_headers: HeaderMap) -> Response {
    match name.ok().and_then(|Path(name)| ASSETS.get(name.as_str())) {
        Some(file) => file.respond(&request_headers),
        None => ErrorAnswer::not_found().respond(Style::Problem),
    }
}
