//! Tells apart failures that have the same reason, where a client acts differently on them.

use super::Failure;

const KEY: &str = "cause";

/// What exactly is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause {
    /// `NOT_FOUND`: no plan was ever published.
    NoPlan,
    /// `DESTRUCTIVE`: `force` would publish the plan.
    NeedsForce,
    /// `INVALID`: no node answers at the address of a new member.
    PeerUnreachable,
}

impl FailureCause {
    const ALL: [FailureCause; 3] =
        [FailureCause::NoPlan, FailureCause::NeedsForce, FailureCause::PeerUnreachable];

    fn as_str(self) -> &'static str {
        match self {
            FailureCause::NoPlan => "no_plan",
            FailureCause::NeedsForce => "needs_force",
            FailureCause::PeerUnreachable => "peer_unreachable",
        }
    }
}

impl Failure {
    /// Adds the cause as a fact.
    #[must_use]
    pub fn with_cause(self, cause: FailureCause) -> Self {
        self.with_metadata(KEY, cause.as_str())
    }

    /// The cause, if it is one of [`FailureCause`].
    pub fn cause(&self) -> Option<FailureCause> {
        let name = self.facts.metadata.get(KEY)?;
        FailureCause::ALL.into_iter().find(|cause| cause.as_str() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reasons::ErrorReason;

    #[test]
    fn a_cause_does_not_depend_on_the_message() {
        for cause in FailureCause::ALL {
            let sent = Failure::new(ErrorReason::NotFound, "any words").with_cause(cause);
            assert_eq!(
                Failure::from_status(&sent.to_status()).and_then(|failure| failure.cause()),
                Some(cause)
            );
        }
    }
}
