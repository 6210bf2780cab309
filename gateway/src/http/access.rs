//! Who may use the gateway's own paths. `holdfast_proto::access` has the table of routes and roles.
//!
//! [`check`] guards all of the gateway's own paths except the probes. Forwarded paths identify their callers themselves, since
//! each API has its own error format.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ALLOW, AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_client::admission::engine::Admission;
use holdfast_proto::access::{May, Role, Rule, of_gateway_route, only, rule_of_gateway_route};

use crate::answer::{ErrorAnswer, RequestNotes, Style};
use crate::api::{from_identity_error, is_reserve};
use crate::identity::site::{self, Site};
use crate::identity::{Credentials, assign_seat, count_unchecked};

/// Paths that need no credential while access is open. People and Prometheus read them, and they have no figures of tenants.
const PAGES: [&str; 3] = ["/metrics", "/openapi.json", "/usage"];

/// What [`check`] needs.
#[derive(Clone)]
pub(super) struct Guard {
    pub(super) is_open: bool,
    pub(super) credentials: Arc<Credentials>,
    pub(super) admission: Arc<Admission>,
    pub(super) site: Arc<Site>,
}

/// Refuses callers whose role is not allowed for the path. Handlers find the [`Visitor`](crate::identity::Visitor) in the
/// extensions of the request. They also find a [`Caller`](crate::identity::Caller), unless the visitor is only a lead.
pub(super) async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let is_page = PAGES.contains(&path.as_str());
    let is_console_path = site::is_of_console(&path);
    let rule = match rule_of_gateway_route(head.method.as_str(), &path) {
        Some(rule) => rule,
        None if is_console_path || of_gateway_route(&path).is_some() => {
            return refuse_unlisted_route(&head.method, &path);
        }
        None => only(&[Role::Caller]),
    };
    if rule.may == May::Everybody || is_page && guard.is_open {
        return next.run(Request::from_parts(head, body)).await;
    }

    // Check the origin even without a session cookie, because in dev mode the console's paths need no credential.
    if is_console_path && let Err(error) = guard.site.check_origin(&head.headers) {
        return error.respond(Style::Problem);
    }

    // Identify the visitor.
    let browser_secret = if is_page && head.method == Method::GET {
        password(&head.headers)
    } else if is_console_path {
        // The session comes before `Authorization`, which a proxy that signs people in may fill with a token of its own.
        guard.site.session(&head.headers)
    } else {
        None
    };
    let visitor = match browser_secret {
        Some(secret) => guard.credentials.visitor_by_secret(&secret).await,
        None => guard.credentials.visitor(&head.headers, head.extensions.get()).await,
    };
    if let Ok(visitor) = &visitor {
        crate::spans::note_caller(visitor.tenant(), visitor.user());
        // The errors of an operator may name other tenants, so the operator's team must not find them.
        if visitor.role().is_none_or(|role| role == Role::Caller) {
            RequestNotes::note_caller(visitor.tenant(), visitor.user());
        }
    }

    // Compare the visitor's rights with the rule.
    match visitor {
        Ok(visitor) if rule.admits(visitor.rights()) => {
            if let Err(error) = assign_seat(&mut head.extensions, visitor.tenant()) {
                return error.respond(Style::Problem);
            }
            if let Some(caller) = visitor.caller_for(rule.may) {
                head.extensions.insert(caller);
            }
            head.extensions.insert(Arc::new(visitor));
            next.run(Request::from_parts(head, body)).await
        }
        Ok(visitor) => role_denied_error(visitor.role_name(), rule).respond(Style::Problem),
        Err(error) => {
            if is_reserve(&head.method, &path) {
                count_unchecked(&guard.admission, &error);
            }
            refuse_unidentified(error, &path, is_page)
        }
    }
}

/// The response to a caller who could not be identified.
fn refuse_unidentified(error: ErrorAnswer, path: &str, is_page: bool) -> Response {
    if path.starts_with("/v1/") {
        return from_identity_error(error).respond(Style::Problem);
    }
    let mut response = error.respond(Style::Problem);
    if is_page && response.status() == StatusCode::UNAUTHORIZED {
        // A browser then asks for a user name and a password. The name is ignored, and the password is the credential.
        let basic = HeaderValue::from_static("Basic realm=\"holdfast\"");
        response.headers_mut().append(WWW_AUTHENTICATE, basic);
    }
    response
}

/// The password of Basic authentication. Only pages accept it, because a browser also sends it with cross-site requests.
fn password(headers: &HeaderMap) -> Option<String> {
    let (scheme, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(text.trim()).ok())??;
    String::from_utf8(text).ok()?.split_once(':').map(|(_, password)| password.to_owned())
}

/// The answer to a request that the table has no row for. Nobody may make it.
fn refuse_unlisted_route(method: &Method, path: &str) -> Response {
    let takes = |method: &&str| rule_of_gateway_route(method, path).is_some();
    let methods: Vec<_> =
        ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"].into_iter().filter(takes).collect();
    if methods.is_empty() {
        return ErrorAnswer::not_found().respond(Style::Problem);
    }
    let detail =
        format!("this path does not take {method}; the header Allow lists the methods that it takes");
    let error = ErrorAnswer::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail);
    ([(ALLOW, methods.join(","))], error.respond(Style::Problem)).into_response()
}

fn role_denied_error(role: &str, rule: Rule) -> ErrorAnswer {
    if !rule.leads && (rule.may.admits(Role::Caller) || rule.may.admits(Role::Gateway)) {
        let detail = format!("the credential has the role {role}; this takes the credential of a tenant");
        return ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail);
    }
    let whose = if rule.leads { "another" } else { "an operator's" };
    let detail = format!("this takes {whose} credential (role {rule}), and yours has the role {role}");
    ErrorAnswer::new(StatusCode::FORBIDDEN, "operators_only", detail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn every_described_path_has_a_role() {
        let described = crate::api::openapi();
        let paths = described["paths"].as_object().unwrap();
        assert!(paths.len() > 10);
        let without: Vec<_> = paths.keys().filter(|path| of_gateway_route(path).is_none()).collect();
        assert!(without.is_empty(), "proto/src/access.rs lacks {without:?}");
        assert!(PAGES.iter().all(|page| of_gateway_route(page).is_some()));
    }

    #[test]
    fn a_browser_sends_the_credential_as_a_password() {
        let sent = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, value.parse().unwrap());
            password(&headers)
        };
        assert_eq!(sent(&format!("Basic {}", STANDARD.encode("kim:hf_k_1"))).as_deref(), Some("hf_k_1"));
        assert_eq!((sent("Basic !"), sent("Bearer hf_k_1")), (None, None));
    }
}
