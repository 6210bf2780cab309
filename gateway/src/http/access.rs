//! Who may use the gateway's own paths and Envoy's port. `holdfast_proto::access` has the table of routes and roles.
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
use holdfast_client::Client;
use holdfast_proto::access::{May, Role, of_gateway_route, of_rpc};
use holdfast_tls::Peer;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::answer::{ErrorAnswer, Style};
use crate::api::of_identity;
use crate::app::App;
use crate::config::AccessMode;
use crate::http::listener;
use crate::identity::{Caller, EXPIRED};

/// Paths that need no credential while access is open. People and Prometheus read them, and they have no figures of tenants.
const PAGES: [&str; 3] = ["/metrics", "/openapi.json", "/usage"];

/// The path of Envoy's call.
const ENVOY: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

/// Refuses callers whose role is not allowed for the path. Handlers find the caller in the extensions of the request.
pub(crate) async fn check(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let is_page = PAGES.contains(&path.as_str());
    // A path without an entry in the table requires the role `Caller`.
    let may = of_gateway_route(&path).unwrap_or(May::Only(&[Role::Caller]));
    if may == May::Everybody || is_page && app.config.access.mode == AccessMode::Open {
        return next.run(Request::from_parts(head, body)).await;
    }
    let password = if is_page && head.method == Method::GET { password(&head.headers) } else { None };
    let caller = match password {
        Some(password) => app.credentials.by_secret(&password).await,
        None => app.credentials.caller(&head.headers, head.extensions.get()).await,
    };
    match caller {
        Ok(caller) if may.admits(caller.role()) => {
            if let Err(problem) = listener::seat(&mut head.extensions, &caller) {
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

/// The client for changes that an operator asks for. It has the operator's credential, so that the ledger checks the operator's role and
/// records the operator's name.
pub(crate) fn client_of_operator(app: &App, headers: &HeaderMap) -> Result<Client, ErrorAnswer> {
    match app.credentials.secret(headers) {
        None if app.config.dev_identity => Ok(app.client.clone()),
        None => Err(ErrorAnswer::unauthenticated(
            "the ledger checks operators itself and cannot see your certificate; send an operator's credential",
        )),
        Some(secret) => {
            app.client.with_token(secret).map_err(|error| ErrorAnswer::unauthenticated(&error.to_string()))
        }
    }
}

/// Refuses an Envoy call that lacks the required role, unless access is open.
pub(crate) async fn check_envoy(
    app: &App,
    metadata: &MetadataMap,
    peer: Option<&Peer>,
) -> Result<(), Status> {
    if app.config.access.mode == AccessMode::Open {
        return Ok(());
    }
    let may = of_rpc(ENVOY).map_or(May::Only(&[Role::Gateway]), |(_, _, may)| may);
    let headers = metadata.clone().into_headers();
    match app.credentials.caller(&headers, peer).await {
        Ok(caller) if may.admits(caller.role()) => Ok(()),
        Ok(caller) => {
            let role = caller.role();
            Err(Status::permission_denied(format!(
                "this takes the role {may}; the credential has the role {role}"
            )))
        }
        Err(problem) if problem.code() == "limiter_unavailable" => {
            Err(Status::unavailable("the ledger did not answer, so the credential could not be checked"))
        }
        Err(problem) if problem.detail() == EXPIRED => Err(Status::unauthenticated(EXPIRED)),
        Err(_) => {
            let why = "send a gateway's credential as `authorization: Bearer …` (initial_metadata of the grpc_service), or show \
                       a gateway's certificate";
            Err(Status::unauthenticated(why))
        }
    }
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
        assert!(PAGES.iter().all(|page| of_gateway_route(page).is_some()) && of_rpc(ENVOY).is_some());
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
