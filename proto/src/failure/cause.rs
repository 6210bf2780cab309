//! Tells apart failures that have the same reason, where a client acts differently on them.

use super::Failure;
use crate::reasons::ErrorReason;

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
        match self.facts.metadata.get(KEY) {
            Some(name) => FailureCause::ALL.into_iter().find(|cause| cause.as_str() == name),
            None => self.guess_cause_of_earlier_release(),
        }
    }

    /// Nodes before 0.9.0 send no such fact. These are their messages, which can no longer change.
    fn guess_cause_of_earlier_release(&self) -> Option<FailureCause> {
        let (words, cause) = match self.reason {
            ErrorReason::NotFound => ("there is no active plan", FailureCause::NoPlan),
            ErrorReason::Destructive => ("it has to be forced", FailureCause::NeedsForce),
            ErrorReason::Invalid => {
                ("peer_address: no node listens for peers", FailureCause::PeerUnreachable)
            }
            _ => return None,
        };
        self.message.starts_with(words).then_some(cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::field::FieldError;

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

    #[test]
    fn the_causes_of_earlier_releases_are_known() {
        let unreachable = FieldError::new("peer_address", "no node listens for peers at a:1 (refused)");
        for (failure, cause) in [
            (Failure::new(ErrorReason::NotFound, "there is no active plan"), Some(FailureCause::NoPlan)),
            (Failure::new(ErrorReason::NotFound, "there is no plan of generation 3"), None),
            (
                Failure::new(ErrorReason::Destructive, "it has to be forced; x"),
                Some(FailureCause::NeedsForce),
            ),
            (Failure::new(ErrorReason::Destructive, "it cannot be forced; x"), None),
            (unreachable.into(), Some(FailureCause::PeerUnreachable)),
        ] {
            assert_eq!(failure.cause(), cause, "{failure}");
        }
    }
}
