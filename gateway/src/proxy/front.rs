//! Requests from a front proxy, which has authenticated the caller and names it in headers.

use std::str::FromStr;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use holdfast_proto::ledger::ids::IdError;
use holdfast_proto::ledger::labels::KEY;

use super::Proxy;
use super::named::only_value;
use crate::answer::ErrorAnswer;
use crate::identity::Caller;

/// Whether `requests.front_keys` has the caller's key.
pub(super) fn is_front(proxy: &Proxy, caller: &Caller) -> bool {
    let Caller::Tenant { labels, .. } = caller else { return false };
    proxy.config.requests.front_keys.iter().any(|name| labels.get(KEY) == Some(name))
}

/// The caller whom a front proxy names. It has the labels of the proxy's key.
pub(super) async fn named_caller(
    proxy: &Proxy,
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
    let user = proxy.config.access.spelling().optional(name_in(headers, "x-user")?);
    let is_frozen = match &user {
        Some(user) if !is_frozen => proxy.credentials.is_stopped(&tenant, user).await?,
        _ => *is_frozen,
    };
    // With `names_users`, the caller could name any user in its body.
    Ok(Arc::new(Caller::Tenant {
        tenant,
        user,
        forward_only: true,
        names_users: false,
        labels: labels.clone(),
        is_frozen,
    }))
}

/// Some proxies send an empty header if they have no value.
fn name_in<T: FromStr<Err = IdError>>(headers: &HeaderMap, header: &str) -> Result<Option<T>, ErrorAnswer> {
    let name = only_value(headers, header)?.filter(|text| !text.is_empty()).map(str::parse).transpose();
    name.map_err(|error| ErrorAnswer::invalid(&format!("the header {header} {error}")))
}
