//! Takes a request from its body to its settlement.

mod candidates;
pub(super) mod fallback;
mod lists;
mod settle;
mod task;

use std::sync::Arc;

use self::task::{Dispatch, ResponseHandle};
use super::admit::read_request;
use super::receive::parse::RawRequest;
use super::services::replays::Begun;
use super::stored::Store;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;

/// Admits a request whose body has arrived, and starts it.
pub(super) async fn begin(
    store: &Arc<Store>,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<ResponseHandle, ErrorAnswer> {
    let services = &store.services;
    let mut routed = read_request(store, rule, raw).await?;
    // 2. Estimate.
    routed.estimate(services, rule)?;
    let in_progress = match routed.asked.key.map(|key| services.replays.begin(key)).transpose()? {
        Some(Begun::Answered(response)) => return Ok(ResponseHandle::repeated(response)),
        Some(Begun::Now(in_progress)) => Some(in_progress),
        None => None,
    };
    routed.prepare_stored_work(store, rule).await?;
    // 3. Reserve.
    let free = routed.free_slot(services);
    let admitted = routed.reserve(services, rule, free.is_some()).await?;
    // 4. Degrade, 5. wait, 6. forward and 7. settle. They go on if the caller hangs up, since what runs has to be settled.
    Ok(Box::new(Dispatch { services: Arc::clone(services), routed, free, admitted, in_progress }).spawn())
}
