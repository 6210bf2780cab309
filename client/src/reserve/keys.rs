//! Idempotency keys of requests that this process runs. A key runs once, but an attempt without effect does not use it up.
//!
//! The ledger remembers a key even if its reservation was released. So each further attempt sends the ledger another
//! name, which is derived from the key.

use std::sync::atomic::{AtomicU32, Ordering};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use sha2::{Digest, Sha256};

use crate::limits::KEY_TRIES_MAX;
use crate::{Amounts, CallError, ErrorReason, Failure, Receipt, Reservation, ReservationId, State, Unit};

/// The idempotency key of a request.
#[derive(Clone, Debug)]
pub enum RequestKey {
    /// The key as a program has stated it.
    Plain(String),
    /// The key of a forwarded request.
    #[cfg(feature = "admission")]
    Forwarded {
        /// The number of the attempt follows it.
        prefix: String,
        /// A digest of the request, which ends its operation id. With it, every gateway can tell whether another request with the
        /// same key has the same content.
        content: String,
    },
}

/// Why a request must not run under its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    /// Another request had this key.
    OtherRequest,
    /// The same request runs, or has run.
    SameRequest {
        /// `None` if it was admitted without the ledger.
        id: Option<ReservationId>,
        /// How far it has come.
        state: State,
    },
    /// Too many attempts had no effect.
    TooManyAttempts,
}

impl RequestKey {
    /// Its name in the ledger. Attempts count from 0.
    pub fn name(&self, attempt: u32) -> String {
        match self {
            RequestKey::Plain(key) if attempt == 0 => key.clone(),
            RequestKey::Plain(key) => {
                format!("retry.{}.{attempt}", BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(key)))
            }
            #[cfg(feature = "admission")]
            RequestKey::Forwarded { prefix, .. } => format!("{prefix}.{attempt}"),
        }
    }

    pub(crate) fn content(&self) -> Option<&str> {
        match self {
            RequestKey::Plain(_) => None,
            #[cfg(feature = "admission")]
            RequestKey::Forwarded { content, .. } => Some(content),
        }
    }
}

/// Calls `reserve` with one name of the key after the other, until it makes a new reservation. It begins with
/// `next_attempt`, and counts the names that are used up there.
pub(crate) async fn reserve_once<E: From<Repetition>, F: Future<Output = Result<Reservation, E>>>(
    key: Option<&RequestKey>,
    next_attempt: &AtomicU32,
    reserve: impl Fn(Option<String>) -> F,
) -> Result<Reservation, E> {
    for attempt in next_attempt.load(Ordering::Relaxed)..KEY_TRIES_MAX {
        let reservation = reserve(key.map(|key| key.name(attempt))).await?;
        if reservation.is_new() {
            return Ok(reservation);
        }
        // Whoever sent the earlier request ends its reservation.
        check_no_effect(&reservation.detach(), key.and_then(RequestKey::content))?;
        next_attempt.store(attempt + 1, Ordering::Relaxed);
    }
    Err(Repetition::TooManyAttempts.into())
}

fn check_no_effect(earlier: &Receipt, content: Option<&str>) -> Result<(), Repetition> {
    if let (Some(operation), Some(content)) = (&earlier.operation, content)
        && !operation.as_str().ends_with(content)
    {
        return Err(Repetition::OtherRequest);
    }
    match earlier.state {
        State::Released | State::Expired => Ok(()),
        State::Settled | State::SettledWithDebt if earlier.used().is_some_and(is_unused) => Ok(()),
        state => Err(Repetition::SameRequest { id: Some(earlier.id), state }),
    }
}

/// Whether this is the usage of a request that has not run.
pub(crate) fn is_unused(used: Amounts) -> bool {
    used.get(Unit::Requests) == Some(0)
        && used.iter().all(|(unit, amount)| unit == Unit::Slots || amount == 0)
}

impl From<Repetition> for CallError {
    fn from(repetition: Repetition) -> CallError {
        let problem = match repetition {
            Repetition::SameRequest { id: Some(id), .. } => {
                format!("another request had the same idempotency key (reservation {id})")
            }
            Repetition::SameRequest { id: None, .. } | Repetition::OtherRequest => {
                "another request had the same idempotency key".to_owned()
            }
            Repetition::TooManyAttempts => {
                "requests with this idempotency key have failed too often".to_owned()
            }
        };
        let mut failure =
            Failure::new(ErrorReason::Conflict, format!("{problem}; use a new key for a new request"));
        if let Repetition::SameRequest { state, .. } = repetition {
            failure.facts.state = Some(state);
        }
        CallError::Rejected(failure)
    }
}
