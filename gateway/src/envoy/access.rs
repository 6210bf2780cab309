//! Who may use Envoy's port. `holdfast_proto::access` has the table of calls and roles.

use std::sync::Arc;

use holdfast_proto::access::{May, Role, of_rpc};
use holdfast_tls::Peer;
use tokio::time::Instant;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::EnvoyState;
use crate::answer::{EXPIRED, ErrorAnswer};
use crate::identity::Caller;

/// The path of Envoy's call.
const ENVOY: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

/// The result of [`check`] for a call that it does not refuse.
pub(super) enum Access {
    Granted,
    /// The ledger is busy or unreachable, so the credential may be right or wrong.
    Unchecked(ErrorAnswer),
}

/// Refuses an Envoy call that lacks the required role, unless access is open. Returns at `until` at the latest.
pub(super) async fn check(
    state: &EnvoyState,
    metadata: &MetadataMap,
    peer: Option<&Peer>,
    until: Instant,
) -> Result<Access, Status> {
    if state.config.is_open() {
        return Ok(Access::Granted);
    }
    let headers = metadata.clone().into_headers();
    // With a cached answer, leave half of the time for the decision, and all of it in an outage.
    let now = Instant::now();
    let use_cache_at = if state.outage.is_active() { now } else { now + until.duration_since(now) / 2 };
    check_role(state.credentials.caller_until(&headers, peer, use_cache_at, until).await)
}

/// Repeats a check whose result was [`Access::Unchecked`], without Envoy's deadline.
pub(super) async fn check_again(state: &EnvoyState, metadata: &MetadataMap) -> Result<Access, Status> {
    // A certificate is never unchecked, since its check does not need the ledger.
    check_role(state.credentials.caller(&metadata.clone().into_headers(), None).await)
}

fn check_role(caller: Result<Arc<Caller>, ErrorAnswer>) -> Result<Access, Status> {
    let may = of_rpc(ENVOY).map_or(May::Only(&[Role::Gateway]), |(_, _, may)| may);
    match caller {
        Ok(caller) if may.admits(caller.role()) => Ok(Access::Granted),
        Ok(caller) => {
            let role = caller.role();
            Err(Status::permission_denied(format!(
                "this takes the role {may}; the credential has the role {role}"
            )))
        }
        Err(error) if error.code() == "limiter_unavailable" => Ok(Access::Unchecked(error)),
        Err(error) if error.is_credential_expired() => Err(Status::unauthenticated(EXPIRED)),
        Err(_) => {
            let why = "send a gateway's credential as `authorization: Bearer …` (initial_metadata of the grpc_service), or show \
                       a gateway's certificate";
            Err(Status::unauthenticated(why))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_has_a_role() {
        assert!(of_rpc(ENVOY).is_some());
    }
}
