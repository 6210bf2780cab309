//! TLS of all ports, and of all connections to them: the same for nodes, gateways and those who call them.
//!
//! - [`Certificates`] are the files of a program. They are read again when they change.
//! - [`Acceptor`] and [`Incoming`] finish the handshakes of a port. [`Connector`] connects to one.
//! - [`grpc`] has the channels and servers that use them.
//! - [`names`] remembers the addresses of members.
//! - [`foreign`] connects to servers that are no part of a cluster, such as a database.
//! - A certificate names its holder: a [`Peer`]. The name counts, not the address.
//! - `authority` makes and revokes certificates, for clusters whose operators have no authority of their own.
//!
//! # Architecture invariants
//!
//! - Only this crate and `support/http-client/` name types of rustls.
//! - New connections use the newest usable certificates, and open connections never end because of new ones. They end if the other
//!   end's certificate is revoked.

mod accept;
#[cfg(feature = "authority")]
pub mod authority;
mod certificate;
mod certificates;
mod connect;
mod connection;
mod crypto;
mod error;
pub mod foreign;
pub mod grpc;
pub mod limits;
pub mod names;
mod peer;
mod permissions;
mod plain;
mod revocations;
mod settings;
mod verify;
mod watch;

pub use accept::{Acceptor, Incoming, NO_TLS, Protocol};
pub use certificates::{Certificates, TlsError, read_seconds_left};
pub use connect::{Connector, needs_tls};
pub use connection::{Caller, Connection};
pub use crypto::is_signed_with_ed25519;
pub use error::{Refused, first_cause};
pub use peer::{Peer, Role, check_part};
pub use permissions::report_permissions;
pub use settings::{Mode, ServerSettings, Settings};
pub use verify::{Callers, Server};
