//! Who may use the gateway's own paths. `holdfast_proto::access` has the table of routes and roles.
//!
//! [`check`] guards all of the gateway's own paths except the probes. Forwarded paths identify their callers themselves, since
//! each API has its own error format.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_proto::access::{May, Role, of_gateway_route};

use crate::answer::{ErrorAnswer, Style};
use crate::api::of_identity;
use crate::config::AccessMode;
use crate::identity::{Caller, Credentials, seat};

/// Paths that need no credential while access is open. People and Prometheus read them, and they have no figures of tenants.
const PAGES: [&str; 3] = ["/metrics", "/openapi.json", "/usage"];

/// What [`check`] needs.
#[derive(Clone)]
pub(super) struct Guard {
    pub(super) mode: AccessMode,
    pub(super) credentials: Arc<Credentials>,
}

/// Refuses callers whose role is not allowed for the path. Handlers find the caller in the extensions of the request.
pub(super) async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let is_page = PAGES.contains(&path.as_str());
    // A path without an entry in the table requires the role `Caller`.
    let may = of_gateway_route(&path).unwrap_or(May::Only(&[Role::Caller]));
    if may == May::Everybody || is_page && guard.mode == AccessMode::Open {
        return next.run(Request::from_parts(head, body)).await;
    }
    let password = if is_page && head.method == Method::GET { password(&head.headers) } else { None };
    let caller = match password {
        Some(password) => guard.credentials.by_secret(&password).await,
        None => guard.credentials.caller(&head.headers, head.extensions.get()).await,
    };
    match caller {
        Ok(caller) if may.admits(caller.role()) => {
            if let Err(problem) = seat(&mut head.extensions, &caller) {
                return problem.respond(Style::Problem);
            }
            head.extensions.insert(caller);
            next.run(Request::from_parts(head, body)).await
        }
        Ok(caller) => denied(&caller, may).respond(Style::Problem),
        Err(problem) if path.starts_with("/v1/") => of_identity(problem).respond(Style::Problem),
        Err(problem) => {
            let mut response = problem.respond(Style::Problem);
            if is_page && response.status() == StatusCode::UNAUTHORIZED {
                // A browser then asks for a user name and a password. The name is ignored, and the password is the credential.
                let basic = HeaderValue::from_static("Basic realm=\"holdfast\"");
                response.headers_mut().append(WWW_AUTHENTICATE, basic);
            }
            response
        }
    }
}

/// The password of Basic authentication. Only pages accept it, because a browser also sends it with cross-site requests.
fn password(headers: &HeaderMap) -> Option<String> {
    let (scheme, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(text.trim()).ok())??;
    String::from_utf8(text).ok()?.split_once(':').map(|(_, password)| password.to_owned())
}

fn denied(caller: &Caller, may: May) -> ErrorAnswer {
    let role = caller.role();
    if may.admits(Role::Caller) || may.admits(Role::Gateway) {
        let detail = format!("the credential has the role {role}; this takes the credential of a tenant");
        return ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail);
    }
    let detail = format!("this takes an operator's credential (role {may}), and yours has the role {role}");
    ErrorAnswer::new(StatusCode::FORBIDDEN, "operators_only", detail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::Value;

    use super::*;

    #[test]
    fn every_described_path_has_a_role() {
        let described: Value = serde_json::from_str(include_str!("../api/openapi.json")).unwrap();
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
