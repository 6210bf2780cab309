//! The other names of a request's model. A model can have several names: the provider's, those of price entries, and
//! aliases. The request has the *counted name*, under which balances and reports keep its usage. A limit, route or freeze
//! matches if it names any of them. The ledger knows nothing of spellings: the sender lists the names.

use std::sync::Arc;

use crate::exact::Exact;
use crate::ids::{IdError, ModelName};
use crate::limits::OTHER_NAMES_BYTES_MAX;
use crate::rules::{MODEL_NAMES, Need, needs_version};

/// Why a list of names was refused. The message follows the name of the field, which the caller adds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OtherNamesError {
    /// An entry is not the name of a model.
    #[error("has a name that {0}")]
    Name(IdError),
    /// The list is longer than [`OTHER_NAMES_BYTES_MAX`].
    #[error("has more than {OTHER_NAMES_BYTES_MAX} bytes, counting one more for each name")]
    TooLong,
}

/// The names that a request's model has besides the counted one. They are sorted and without repeats, so lists with the
/// same names are equal. They are no part of the request's digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OtherNames(Option<Arc<[ModelName]>>);

impl OtherNames {
    /// No names.
    pub const NONE: OtherNames = OtherNames(None);

    /// As [`OtherNames::NONE`], for references that must last.
    pub fn none() -> &'static OtherNames {
        static NONE: OtherNames = OtherNames::NONE;
        &NONE
    }

    /// Checks the names and the length of the list. A name may be given twice.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<OtherNames, OtherNamesError> {
        let mut sorted: Vec<ModelName> = Vec::new();
        let mut bytes = 0_usize;
        for name in names {
            let name = ModelName::new(name).map_err(OtherNamesError::Name)?;
            let Err(index) = sorted.binary_search(&name) else { continue };
            bytes.increase(count_bytes(&name));
            if bytes > OTHER_NAMES_BYTES_MAX {
                return Err(OtherNamesError::TooLong);
            }
            sorted.insert(index, name);
        }
        Ok(OtherNames((!sorted.is_empty()).then(|| sorted.into())))
    }

    /// Whether there is no name.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The names, sorted.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &ModelName> + Clone {
        self.0.as_deref().unwrap_or_default().iter()
    }

    /// All names of a model: the counted one, and then these.
    #[inline]
    pub fn all_names<'a>(
        &'a self,
        counted: Option<&'a ModelName>,
    ) -> impl Iterator<Item = &'a ModelName> + Clone {
        counted.into_iter().chain(self.iter())
    }

    /// The length of all names, with one more for each.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.iter().fold(0, |sum: usize, name| sum.plus(count_bytes(name)))
    }

    /// The version requirement of a command or query with these names.
    pub(crate) fn need(&self) -> Option<Need> {
        if self.is_empty() { None } else { needs_version(MODEL_NAMES, "`other_names`") }
    }
}

fn count_bytes(name: &ModelName) -> usize {
    name.as_str().len().plus(1)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::assert_matches;

    use super::*;

    #[test]
    fn lists_with_the_same_names_are_equal() {
        assert_eq!(OtherNames::new(["b", "a", "b"]), OtherNames::new(["a", "b"]));
        assert_ne!(OtherNames::new(["ab"]), OtherNames::new(["a", "b"]));
        assert_eq!(OtherNames::new([""; 0]), Ok(OtherNames::NONE));
    }

    #[test]
    fn bad_names_and_long_lists_are_refused() {
        for name in ["", "a\nb", " a", "{a}"] {
            assert_matches!(OtherNames::new([name]), Err(OtherNamesError::Name(_)), "{name:?}");
        }
        let many = |count: usize| OtherNames::new((0..count).map(|number| format!("{number:07}")));
        assert_eq!(many(OTHER_NAMES_BYTES_MAX / 8).unwrap().bytes(), OTHER_NAMES_BYTES_MAX);
        assert_eq!(many(OTHER_NAMES_BYTES_MAX / 8 + 1), Err(OtherNamesError::TooLong));
    }
}
