//! Counts each HTTP connection for the tenant that uses it, so that one tenant cannot take all connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::Extensions;
use holdfast_ceiling::Seat;
use holdfast_proto::ledger::ids::TenantId;

use crate::answer::ErrorAnswer;

/// The connection of a request. Handlers find it in the extensions.
pub(crate) struct ConnectionSeat {
    seat: Seat,
    is_refused: AtomicBool,
}

impl ConnectionSeat {
    pub(crate) fn new(seat: Seat) -> Self {
        ConnectionSeat { seat, is_refused: AtomicBool::new(false) }
    }

    /// Whether the connection ends after its answer.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }
}

/// Counts the connection of a request for its caller, until a request of another caller comes on it. A load balancer sends
/// requests of all tenants on the same connections.
///
/// # Errors
/// The tenant has its share of the connections. This one ends after the answer.
pub(crate) fn assign_seat(request: &mut Extensions, tenant: Option<&TenantId>) -> Result<(), ErrorAnswer> {
    // The request may outlive its connection, and must not keep the seat.
    let Some(seated) = request.remove::<Arc<ConnectionSeat>>() else { return Ok(()) };
    seated.seat.name(tenant).map_err(|full| {
        seated.is_refused.store(true, Ordering::Relaxed);
        ErrorAnswer::gateway_busy(full)
    })
}
