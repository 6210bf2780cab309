//! The kinds of violation that the checks can find in a world.

use std::fmt;

/// The kinds of violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// An assertion of the ledger failed.
    Assertion,
    /// Balances differ from the granted, held and spent amounts.
    Conservation,
    /// More was admitted than the limits allow.
    OverIssue,
    /// A request that fits was refused, or a refusal has a wrong reason or a wrong wait.
    WrongRefusal,
    /// An id was admitted twice.
    SecondReservation,
    /// A reservation was settled twice, its settlement changed, or a report was booked twice.
    DoubleSettle,
    /// A state that is not allowed, or an answer that does not match the state.
    Lifecycle,
    /// Debt was lost, or a limit in debt admitted a request.
    ForgottenDebt,
    /// An unknown outcome was not resolved.
    UnknownStays,
    /// State that was restored from a snapshot differs from the original.
    Snapshot,
    /// Replicas differ after the same entries.
    Replicas,
    /// A gateway's conclusion about a reservation is wrong.
    Told,
    /// A waiting tenant was further from its weighted share than the scheduler's bound.
    Fairness,
    /// An event is missing, wrong, or came twice.
    Events,
    /// Capacity of an emergency shard was used and also returned to the limits.
    DoubleShardUse,
    /// A tenant or a user was refused because another went past its own bounds, or a tenant got more than its share of a ceiling.
    Neighbour,
    /// A caller changed what a gateway runs.
    CallerChanged,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 17] = [
        Kind::Assertion,
        Kind::Conservation,
        Kind::OverIssue,
        Kind::WrongRefusal,
        Kind::SecondReservation,
        Kind::DoubleSettle,
        Kind::Lifecycle,
        Kind::ForgottenDebt,
        Kind::UnknownStays,
        Kind::Snapshot,
        Kind::Replicas,
        Kind::Told,
        Kind::Events,
        Kind::Fairness,
        Kind::DoubleShardUse,
        Kind::Neighbour,
        Kind::CallerChanged,
    ];

    /// The name in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Assertion => "book_assertion",
            Kind::Conservation => "conservation",
            Kind::OverIssue => "over_issue",
            Kind::WrongRefusal => "wrong_refusal",
            Kind::SecondReservation => "second_reservation",
            Kind::DoubleSettle => "double_settle",
            Kind::Lifecycle => "lifecycle",
            Kind::ForgottenDebt => "forgotten_debt",
            Kind::UnknownStays => "unknown_stays",
            Kind::Snapshot => "snapshot",
            Kind::Replicas => "replicas",
            Kind::Told => "told",
            Kind::Events => "events",
            Kind::DoubleShardUse => "double_shard_use",
            Kind::Fairness => "fairness",
            Kind::Neighbour => "neighbour_refused",
            Kind::CallerChanged => "caller_changed",
        }
    }
}

/// A violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The kind.
    pub kind: Kind,
    /// The expected and the actual result.
    pub detail: String,
}

impl Found {
    /// A violation of a kind.
    pub fn new(kind: Kind, detail: impl Into<String>) -> Self {
        Found { kind, detail: detail.into() }
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.as_str(), self.detail)
    }
}
