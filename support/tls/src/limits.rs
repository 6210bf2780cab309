//! Limits and times of TLS, with the reasons for their values.

use std::time::Duration;

/// How long a caller may take until its handshake is over. An honest one needs two round trips.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the files of certificates, keys and revocation lists are read. New ones are used after two equal reads, so that none is
/// used while somebody writes it.
pub const FILES_POLL: Duration = Duration::from_secs(1);

/// Largest file of certificates. A certificate has some kilobytes.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// Largest file of revocation lists. A revoked certificate takes some 40 bytes.
pub const LIST_BYTES_MAX: u64 = 16 << 20;

/// The log and the status report a certificate this long before it expires.
pub const END_NOTICE: Duration = Duration::from_hours(30 * 24);

/// Pause between two equal log lines about what operators have to do, such as to renew a certificate.
pub const END_NOTICE_INTERVAL: Duration = Duration::from_hours(24);

/// Pause after a failure to accept a connection (no file descriptor is free), to avoid a busy loop.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a caller waits for the first bytes of an HTTP/2 server, which may be a refusal. Some proxies send nothing before the caller
/// does, so it then goes on.
pub const GREETING_WAIT: Duration = Duration::from_millis(500);

/// How often the name of each member is looked up, so that its address is known when the name server fails.
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);

/// How long a new connection waits for the name server if an earlier answer is remembered.
pub(crate) const LOOKUP_WAIT: Duration = Duration::from_millis(100);

/// A name is forgotten if nobody has asked for it in this time.
pub(crate) const NAME_KEPT: Duration = Duration::from_hours(1);
