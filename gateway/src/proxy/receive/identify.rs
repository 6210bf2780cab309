//! Identifies the sender of a forwarded request. Usually that is the holder of the credential. A trusted proxy in front
//! of the gateway (a *front proxy*) may instead authenticate the caller itself, and name it in headers.

use std::str::FromStr;
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use holdfast_client::Labels;
use holdfast_proto::ledger::ids::IdError;
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::people::PERSON_FROZEN;

use super::free_paths::is_cancel;
use super::labels::{self, only_value};
use super::parse::{IncomingRequest, Sender};
use crate::answer::{ErrorAnswer, RequestNotes};
use crate::config::PathRule;
use crate::identity::{Caller, Kinship, assign_seat};
use crate::proxy::request::owner::Owner;
use crate::proxy::services::Services;

pub(crate) async fn identify(
    services: &Services,
    rule: &PathRule,
    head: &mut Parts,
) -> Result<Sender, ErrorAnswer> {
    let identity = services.credentials.identify(&head.headers, head.extensions.get()).await?;
    let mut caller = Arc::clone(&identity.caller);
    if is_front(services, &caller) {
        caller = Box::pin(named_caller(services, &caller, &head.headers)).await?;
    }
    let Caller::Tenant { tenant, user, names_users, labels, is_frozen, .. } = caller.as_ref() else {
        let detail = "the credential is not a tenant's; use a tenant's credential (in dev mode: X-Tenant)";
        return Err(ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail));
    };

    crate::spans::note_caller(Some(tenant), user.as_ref());
    RequestNotes::note_caller(Some(tenant), user.as_ref());
    crate::spans::note(|span| _ = span.record("holdfast.key", labels.get(KEY)));
    assign_seat(&mut head.extensions, Some(tenant))?;
    if *is_frozen && !is_cancel(services, head) {
        return Err(frozen_error());
    }

    // The user who owns what this request stores at a provider. Without one, it belongs to the tenant.
    let owner = match (user, &services.config.requests) {
        (Some(user), _) => Some(Owner::from_user(tenant, user)),
        (None, settings) if *names_users && settings.user_header_owns_ids => {
            labels::user(&head.headers, &settings.user_header, rule.form, None)?
                .map(|user| Owner::from_user(tenant, &services.config.access.spelling().user(user)))
        }
        (None, _) => None,
    };
    Ok(Sender {
        tenant: tenant.clone(),
        user: user.clone(),
        names_users: *names_users,
        of_credential: labels.clone(),
        owner,
        identity,
    })
}

/// Checks the sender of a request that has waited, as for a new request. Returns the labels that its credential has now.
pub(crate) async fn identify_again(
    services: &Services,
    incoming: &IncomingRequest,
) -> Result<Labels, ErrorAnswer> {
    let IncomingRequest { head, identity, request, .. } = incoming;
    let caller = services.credentials.identify_again(&head.headers, identity).await?;
    let changed = || {
        ErrorAnswer::unauthenticated(
            "the credential has changed while the request waited; send the request again",
        )
    };
    let (
        Caller::Tenant { tenant, user, names_users, labels, is_frozen, .. },
        Caller::Tenant { tenant: first_tenant, user: first_user, names_users: named_users, .. },
    ) = (caller.as_ref(), identity.caller.as_ref())
    else {
        return Err(changed());
    };
    if (tenant, user, names_users) != (first_tenant, first_user, named_users) {
        return Err(changed());
    }
    let is_named_user_stopped = match &request.user {
        Some(user) if is_front(services, &caller) => {
            services.credentials.is_stopped(&request.tenant, user).await?
        }
        _ => false,
    };
    if *is_frozen || is_named_user_stopped {
        return Err(frozen_error());
    }
    Ok(labels.clone())
}

fn frozen_error() -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::FORBIDDEN, "person_frozen", PERSON_FROZEN)
}

/// Whether `requests.front_keys` has the caller's key.
fn is_front(services: &Services, caller: &Caller) -> bool {
    let Caller::Tenant { labels, .. } = caller else { return false };
    // A child has the label of its parent, but must not choose who pays.
    caller.parent().is_none()
        && services.config.requests.front_keys.iter().any(|name| labels.get(KEY) == Some(name))
}

/// The caller whom a front proxy names. It has the labels of the proxy's key.
async fn named_caller(
    services: &Services,
    front: &Caller,
    headers: &HeaderMap,
) -> Result<Arc<Caller>, ErrorAnswer> {
    let refused = |detail: &str| ErrorAnswer::new(StatusCode::FORBIDDEN, "no_tenant", detail);
    let Caller::Tenant { forward_only: true, labels, is_frozen, .. } = front else {
        return Err(refused("a key in requests.front_keys must be made with --forward-only"));
    };
    let tenant = name_in(headers, "x-tenant")?;
    let tenant = tenant
        .ok_or_else(|| refused("this key is for a front proxy, which must send the header X-Tenant"))?;
    let user = services.config.access.spelling().optional(name_in(headers, "x-user")?);
    let is_frozen = match &user {
        Some(user) if !is_frozen => services.credentials.is_stopped(&tenant, user).await?,
        _ => *is_frozen,
    };
    // With `names_users`, the caller could name any user in its body.
    Ok(Arc::new(Caller::Tenant {
        tenant,
        user,
        forward_only: true,
        names_users: false,
        kinship: Kinship::None,
        labels: labels.clone(),
        is_frozen,
    }))
}

/// Some proxies send an empty header if they have no value.
fn name_in<T: FromStr<Err = IdError>>(headers: &HeaderMap, header: &str) -> Result<Option<T>, ErrorAnswer> {
    let name = only_value(headers, header)?.filter(|text| !text.is_empty()).map(str::parse).transpose();
    name.map_err(|error| ErrorAnswer::invalid(&format!("the header {header} {error}")))
}
