//! How tokens are counted against a provider's quota, or in a rate: the key `counts` of a limit.

use std::fmt;

use super::{CLASSES, TokenClasses};

/// How a provider counts tokens against its quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenWeights {
    /// The weight of each of [`CLASSES`].
    pub by_class: [u64; CLASSES.len()],
    /// Whether the provider counts the request's `max_tokens` instead of the real length of the completion.
    pub counts_max_tokens: bool,
}

impl Default for TokenWeights {
    fn default() -> Self {
        TokenWeights { by_class: [1; CLASSES.len()], counts_max_tokens: false }
    }
}

impl TokenWeights {
    /// The amount for a request that has used these tokens.
    pub fn weigh(&self, used: TokenClasses, max_tokens: u64) -> u64 {
        let unused = if self.counts_max_tokens { max_tokens.saturating_sub(used.completion()) } else { 0 };
        let weighted =
            used.counts().into_iter().zip(self.by_class).map(|(count, weight)| count.saturating_mul(weight));
        weighted.fold(unused, u64::saturating_add)
    }

    /// The weights to use when reserving: each is at most 1. Few responses reach their `max_tokens`, so a larger weight
    /// would leave most of the quota idle.
    #[must_use]
    pub fn at_most_one(self) -> TokenWeights {
        TokenWeights { by_class: self.by_class.map(|weight| weight.min(1)), ..self }
    }
}

impl fmt::Display for TokenWeights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unusual = CLASSES.iter().zip(self.by_class).filter(|(_, weight)| *weight != 1);
        let mut parts = Vec::from_iter(unusual.map(|(class, weight)| format!("{class}: {weight}")));
        parts.extend(self.counts_max_tokens.then(|| "output: max_tokens".to_owned()));
        write!(f, "{{ {} }}", parts.join(", "))
    }
}
