//! The handler of the admin API that finds a recent error of this gateway by its request id.

use holdfast_client::ErrorReason;
use holdfast_proto::access::Role;
use holdfast_proto::documents;
use holdfast_proto::json::Instant;

use super::call::Call;
use super::problem::Answer;
use crate::answer::ErrorEntry;

/// As in the description of the API.
const ID_BYTES_MAX: usize = 256;

const NOT_HERE: &str = "this gateway has no error with this id that you may see; another gateway may have it, \
                        since each keeps only its own recent errors, until it stops";

documents! {
    pub(super) struct RecentErrors::of(gateway: &str, found: Option<&ErrorEntry>) {
        gateway: String = gateway.to_owned(),
        /// The error with this id, or none
        errors: Vec<RecentError> = found.into_iter().map(RecentError::of).collect(),
        /// Where else to look, if there is none
        advice: Option<String> = found.is_none().then(|| NOT_HERE.to_owned()),
    }

    pub(super) struct RecentError::of(entry: &ErrorEntry) {
        id: String = entry.id.clone(),
        at: Instant = Instant(entry.at_ms),
        tenant: Option<String> = entry.tenant.as_ref().map(ToString::to_string),
        user: Option<String> = entry.user.as_ref().map(ToString::to_string),
        /// The method and the path
        request: String = entry.request.clone(),
        status: u64 = u64::from(entry.status.as_u16()),
        /// `null` for a provider's own error
        code: Option<String> = entry.cause.as_ref().map(|cause| cause.code.to_owned()),
        /// `null` if it may quote the request
        message: Option<String> = entry.cause.as_ref().and_then(|cause| cause.message.clone()),
    }
}

pub(super) async fn get(call: &Call) -> Answer<RecentErrors> {
    let id = call.part.as_deref().unwrap_or_default();
    if id.len() > ID_BYTES_MAX {
        return Err(format!(
            "id has more than {ID_BYTES_MAX} bytes; copy it from the header X-Holdfast-Request-Id"
        )
        .into());
    }
    let mut found = call.api.recent_errors.find(id);
    if let Some(entry) = &found
        && !may_see(call, entry).await?
    {
        found = None;
    }
    Ok(RecentErrors::of(&call.api.config.name, found.as_ref()))
}

/// A caller sees the errors of those whose usage it sees. Only a group's lead needs the ledger for this, so that the errors of an
/// outage can be found while it lasts.
async fn may_see(call: &Call, entry: &ErrorEntry) -> Answer<bool> {
    let visitor = &call.visitor;
    if visitor.role().is_some_and(|role| role != Role::Caller) {
        return Ok(true);
    }
    let Some(tenant) = &entry.tenant else { return Ok(false) };
    let is_same_user = call.api.config.access.spelling().is_same(visitor.user(), entry.user.as_ref());
    if visitor.tenant() == Some(tenant) && (visitor.user().is_none() || is_same_user) {
        return Ok(true);
    }
    let Some(person) = &visitor.person else { return Ok(false) };
    if person.leads.tenants.contains(tenant) {
        return Ok(true);
    }
    if person.leads.groups.is_empty() {
        return Ok(false);
    }
    // The node shows the labels of a tenant only to its leads.
    match call.client.tenant_labels_page(Some(tenant.as_str()), "").await {
        Ok(_) => Ok(true),
        Err(error) if error.reason() == Some(ErrorReason::Denied) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
