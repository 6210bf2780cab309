//! Limits on client connections, and on the commands under way on batched streams.
//!
//! A normal connection takes one of `queue.connections_max` seats. The seat is *named* when its caller is known, and
//! then counts against the share of the caller's tenant. A connection without a name can lose its seat to a new one.
//!
//! A command is under way from the message that contains it until the node sends its answer. So the limits also
//! bound the memory for clients that do not read their answers, for each client and for all together.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use holdfast_ceiling::{Ceiling, Full, Seat, Seats};
use holdfast_ledger::ids::TenantId;
use holdfast_tls::{Caller, Peer};
use tokio::sync::Notify;

use crate::limits::{OPERATOR_CONNECTIONS, TURNED_AWAY_LIFE, TURNED_AWAY_MAX};
use crate::metrics::Metrics;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionBounds {
    /// Most commands under way on the streams of one connection.
    pub(crate) connection_commands_max: usize,
    /// Most commands under way on all streams.
    pub(crate) commands_max: usize,
}

/// All client connections, and their commands under way.
pub(crate) struct Connections {
    bounds: ConnectionBounds,
    seats: Seats,
    /// Whether calls need a credential. If not, no connection is closed to make room for another.
    is_closed: bool,
    /// The number of operators' connections beyond the normal maximum.
    spare: AtomicUsize,
    turned_away: AtomicUsize,
    commands: AtomicUsize,
    metrics: Arc<Metrics>,
}

#[derive(Clone)]
pub(crate) struct Connection {
    commands: Arc<AtomicUsize>,
    all: Arc<Connections>,
    allowance: Arc<Allowance>,
    /// Notified if the caller's tenant has used up its share of the connections.
    refused: Arc<Notify>,
    caller: Arc<Caller>,
}

/// Which maximum a connection counts against.
enum Allowance {
    Seat(Seat),
    /// One of the further connections for operators.
    Spare,
    /// Past the limit: calls only get an error.
    TurnedAway,
}

/// Counts a connection until it is closed.
pub(crate) struct ConnectionPermit(Connection);

/// Counts commands as under way until it is dropped.
pub(super) struct CommandPermit {
    connection: Connection,
    commands: usize,
}

impl Connections {
    pub(crate) fn new(
        bounds: ConnectionBounds,
        seats: Ceiling,
        is_closed: bool,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Connections {
            bounds,
            seats: Seats::new(seats),
            is_closed,
            spare: AtomicUsize::new(0),
            turned_away: AtomicUsize::new(0),
            commands: AtomicUsize::new(0),
            metrics,
        })
    }

    /// Counts a new connection. Past `connections_max` the connection is turned away: its calls only get an error. Some more
    /// connections are left for certificates of operators and admins.
    /// `None` if too many are being turned away already: the node closes the connection without an answer.
    pub(crate) fn admit(self: &Arc<Self>, caller: Caller) -> Option<(Connection, ConnectionPermit)> {
        let may_use_spare = caller.peer.as_ref().is_some_and(Peer::keeps_a_place);
        let allowance = match self.seats.take(Instant::now()) {
            Some(seat) => Allowance::Seat(seat),
            None if may_use_spare && try_add(&self.spare, 1, OPERATOR_CONNECTIONS) => Allowance::Spare,
            None => {
                self.seats.ceiling().no_room();
                self.metrics.connections_refused.inc();
                try_add(&self.turned_away, 1, TURNED_AWAY_MAX).then_some(Allowance::TurnedAway)?
            }
        };
        let connection = Connection {
            commands: Arc::default(),
            all: Arc::clone(self),
            allowance: Arc::new(allowance),
            refused: Arc::default(),
            caller: Arc::new(caller),
        };
        if !connection.is_turned_away() {
            self.metrics.connections.inc();
        }
        if !self.is_closed || may_use_spare {
            // Without a tenant there is no share that could refuse.
            let _ = connection.assign_to_caller(None);
        }
        Some((connection.clone(), ConnectionPermit(connection)))
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let Connection { all, allowance, .. } = &self.0;
        match **allowance {
            Allowance::Seat(_) => {}
            Allowance::Spare => _ = all.spare.fetch_sub(1, Ordering::AcqRel),
            Allowance::TurnedAway => _ = all.turned_away.fetch_sub(1, Ordering::AcqRel),
        }
        if !self.0.is_turned_away() {
            all.metrics.connections.dec();
        }
    }
}

impl Connection {
    /// Counts the connection for its first caller. Later calls with other credentials must not end a connection that works.
    ///
    /// # Errors
    /// The tenant has used up its share of the connections. The node closes this connection soon.
    pub(super) fn assign_to_caller(&self, tenant: Option<&TenantId>) -> Result<(), Full> {
        match &*self.allowance {
            Allowance::Seat(seat) if !seat.is_named() => {
                seat.name(tenant).inspect_err(|_| self.refused.notify_one())
            }
            _ => Ok(()),
        }
    }

    /// Completes when the node has to close the connection. A refused caller gets the time to read its error.
    pub(crate) async fn wait_until_must_close(self) {
        let wait_for_error_delivery = async || tokio::time::sleep(TURNED_AWAY_LIFE).await;
        match &*self.allowance {
            Allowance::Seat(seat) => {
                let refused = async {
                    loop {
                        self.refused.notified().await;
                        wait_for_error_delivery().await;
                        // A later call may have found room.
                        if !seat.is_named() {
                            return;
                        }
                    }
                };
                tokio::select! {
                    () = seat.lost() => {}
                    () = refused => {}
                }
            }
            Allowance::Spare => std::future::pending().await,
            Allowance::TurnedAway => wait_for_error_delivery().await,
        }
    }

    /// The caller's address.
    pub(super) fn address(&self) -> IpAddr {
        self.caller.address.ip()
    }

    /// Whom the caller's certificate names. `None` without a certificate.
    pub(crate) fn peer(&self) -> Option<&Peer> {
        self.caller.peer.as_ref()
    }

    /// Whether this connection is past the limit, so that its calls only get an error.
    pub(crate) fn is_turned_away(&self) -> bool {
        matches!(*self.allowance, Allowance::TurnedAway)
    }

    /// Counts `commands` more commands as under way.
    ///
    /// # Errors
    /// The name of the limit that they would exceed.
    pub(super) fn take_commands(&self, commands: usize) -> Result<CommandPermit, &'static str> {
        let bounds = &self.all.bounds;
        if !try_add(&self.commands, commands, bounds.connection_commands_max) {
            return Err("queue.connection_commands_max");
        }
        if !try_add(&self.all.commands, commands, bounds.commands_max) {
            self.commands.fetch_sub(commands, Ordering::AcqRel);
            return Err("queue.commands_max");
        }
        self.all.metrics.stream_commands.inc_by(commands as i64);
        Ok(CommandPermit { connection: self.clone(), commands })
    }
}

impl Drop for CommandPermit {
    fn drop(&mut self) {
        let Connection { commands, all, .. } = &self.connection;
        commands.fetch_sub(self.commands, Ordering::AcqRel);
        all.commands.fetch_sub(self.commands, Ordering::AcqRel);
        all.metrics.stream_commands.dec_by(self.commands as i64);
    }
}

/// Adds `more` to a count if the sum is at most `most`.
fn try_add(count: &AtomicUsize, more: usize, most: usize) -> bool {
    let add = |held: usize| held.checked_add(more).filter(|sum| *sum <= most);
    count.try_update(Ordering::AcqRel, Ordering::Acquire, add).is_ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_tls::Role;

    use super::*;

    fn anybody() -> Caller {
        Caller { peer: None, address: "127.0.0.1:9".parse().unwrap() }
    }

    fn connections() -> Arc<Connections> {
        let bounds = ConnectionBounds { connection_commands_max: 10, commands_max: 15 };
        Connections::new(bounds, Ceiling::new("connections", 2, 10), false, Arc::new(Metrics::new()))
    }

    #[test]
    fn past_the_bound_connections_are_told_and_far_past_it_closed() {
        let all = connections();
        let served: Vec<_> = (0..2).map(|_| all.admit(anybody()).unwrap()).collect();
        assert!(served.iter().all(|(connection, _)| !connection.is_turned_away()));
        let told: Vec<_> = (0..TURNED_AWAY_MAX).map(|_| all.admit(anybody()).unwrap()).collect();
        assert!(told.iter().all(|(connection, _)| connection.is_turned_away()));
        assert!(all.admit(anybody()).is_none());
        assert_eq!(all.metrics.connections.get(), 2);
        assert_eq!(all.metrics.connections_refused.get(), TURNED_AWAY_MAX as u64 + 1);
        drop(told);
        assert!(all.admit(anybody()).unwrap().0.is_turned_away());
        drop(served);
        assert!(!all.admit(anybody()).unwrap().0.is_turned_away(), "there is room again");
        assert_eq!(all.metrics.connections.get(), 0);
    }

    #[test]
    fn operators_find_room_when_callers_have_taken_all() {
        let all = connections();
        let _served: Vec<_> = (0..2).map(|_| all.admit(anybody()).unwrap()).collect();
        let with = |role| {
            let peer = Peer { cluster: "test".into(), role, name: "ada".into() };
            all.admit(Caller { peer: Some(peer), ..anybody() }).unwrap()
        };
        for role in [Role::Caller, Role::Gateway, Role::Observer] {
            assert!(with(role).0.is_turned_away(), "{role}");
        }
        let operators: Vec<_> = (0..OPERATOR_CONNECTIONS).map(|_| with(Role::Operator)).collect();
        assert!(operators.iter().all(|(connection, _)| !connection.is_turned_away()));
        assert!(with(Role::Admin).0.is_turned_away(), "there is an end");
        drop(operators);
        assert!(!with(Role::Admin).0.is_turned_away());
        assert!(all.admit(anybody()).unwrap().0.is_turned_away());
    }

    #[test]
    fn commands_are_bounded_by_connection_and_over_all() {
        let all = connections();
        let (one, _permit) = all.admit(anybody()).unwrap();
        let (two, _permit) = all.admit(anybody()).unwrap();
        let ten = one.take_commands(10).unwrap();
        assert_eq!(one.take_commands(1).err(), Some("queue.connection_commands_max"));
        let five = two.take_commands(5).unwrap();
        assert_eq!(two.take_commands(1).err(), Some("queue.commands_max"), "its own bound is not reached");
        assert_eq!(all.metrics.stream_commands.get(), 15);
        drop(ten);
        assert_eq!(one.take_commands(usize::MAX).err(), Some("queue.connection_commands_max"));
        let other = two.take_commands(5).unwrap();
        assert_eq!(two.take_commands(1).err(), Some("queue.connection_commands_max"));
        drop((five, other));
        assert_eq!(all.metrics.stream_commands.get(), 0);
        assert!(one.take_commands(10).is_ok());
    }
}
