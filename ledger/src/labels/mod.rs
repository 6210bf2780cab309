//! Labels: what a request is about besides tenant, user, route, model and region. A plan declares them, and limits use them in
//! their scope and their match. docs/reference/plan.md has the rules.

mod explanation;
mod lineage_id;
mod rows;

pub use explanation::{
    AmountSource, ExplainedLimit, Explanation, HiddenAmount, HiddenChanges, HiddenLabel, RecordRemedy,
};
pub use lineage_id::LineageId;
pub(crate) use lineage_id::{MODEL, Narrowness, REGION, ROUTE, is_label, join_dimensions};
pub use rows::{AmountVersion, LiveValue, SetAmount, SetTenantLabels, TenantLabels};

use std::fmt;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::exact::Exact;
use crate::ids::{IdError, Quoted, check_text};
use crate::limits::{LABEL_NAME_BYTES_MAX, LABELS_PER_PLAN_MAX};

/// The label that every plan has: the name of the caller's credential.
pub const KEY: &str = "key";

/// Words that have another meaning in a scope or a match.
const RESERVED: [&str; 7] = ["global", "tenant", "user", "route", "model", "region", "tier"];

/// Ends each name and each value in [`Labels`]. Neither can contain it.
const END: char = '\0';

/// Why labels were refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The name has the wrong syntax. The text is shortened.
    #[error(
        "{0:?} is not the name of a label: write a letter, then letters, digits, - _ or ., at most {LABEL_NAME_BYTES_MAX} in all"
    )]
    Name(String),
    /// The name has another meaning.
    #[error("{0} is not a label, and has a field of its own")]
    Reserved(String),
    /// The value is not a name.
    #[error("the value of the label {0} {1}")]
    Value(String, IdError),
    /// The label has two different values.
    #[error("the label {0} has two values; give it one")]
    Twice(String),
    /// There are more labels than a plan can have.
    #[error("there are more than {LABELS_PER_PLAN_MAX} labels besides {KEY}")]
    TooMany,
}

/// Checks the name of a label.
pub fn check_name(name: &str) -> Result<(), LabelError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphabetic());
    if !begins_well || name.len() > LABEL_NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
        return Err(LabelError::Name(name.chars().take(LABEL_NAME_BYTES_MAX.plus(1)).collect()));
    }
    if RESERVED.contains(&name) { Err(LabelError::Reserved(name.to_owned())) } else { Ok(()) }
}

/// Labels with one value each, sorted by name. They are one shared text, so they are cheap to clone, to compare and to hash.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Labels(Option<Arc<str>>);

impl Labels {
    /// No labels.
    pub const NONE: Labels = Labels(None);

    /// As [`Labels::NONE`], for references that must last.
    pub fn none() -> &'static Labels {
        static NONE: Labels = Labels::NONE;
        &NONE
    }

    /// Checks names and values. A label may be given twice, with the same value.
    pub fn new<N: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Labels, LabelError> {
        let mut sorted: Vec<(N, V)> = Vec::new();
        for pair in pairs {
            let name = pair.0.as_ref();
            let value = pair.1.as_ref();
            check_name(name)?;
            check_text(value).map_err(|error| LabelError::Value(name.to_owned(), error))?;
            match sorted.binary_search_by(|(known, _)| known.as_ref().cmp(name)) {
                Ok(index) if sorted[index].1.as_ref() == value => {}
                Ok(_) => return Err(LabelError::Twice(name.to_owned())),
                // One label more than a plan can declare is allowed, for the built-in `key`.
                Err(_) if sorted.len() > LABELS_PER_PLAN_MAX => return Err(LabelError::TooMany),
                Err(index) => sorted.insert(index, pair),
            }
        }
        Ok(Labels::from_sorted(sorted.iter().map(|(name, value)| (name.as_ref(), value.as_ref()))))
    }

    /// Labels that are checked and sorted already.
    pub(crate) fn from_sorted<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Labels {
        let mut text = String::new();
        for part in pairs.into_iter().flat_map(|(name, value)| [name, value]) {
            text.push_str(part);
            text.push(END);
        }
        Labels((!text.is_empty()).then(|| text.into()))
    }

    /// Whether there is no label.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The labels with their values, by name.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut rest = self.as_text();
        std::iter::from_fn(move || {
            let (name, value);
            (name, rest) = split_at_end(rest)?;
            (value, rest) = split_at_end(rest)?;
            Some((name, value))
        })
    }

    /// The value of a label.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// Whether these labels have all of `others`, with the same values.
    pub fn contains(&self, others: &Labels) -> bool {
        others.iter().all(|(name, value)| self.get(name) == Some(value))
    }

    /// The labels whose names `keep` accepts.
    #[must_use]
    pub fn filter(&self, keep: impl Fn(&str) -> bool) -> Labels {
        if self.iter().all(|(name, _)| keep(name)) {
            self.clone()
        } else {
            Labels::from_sorted(self.iter().filter(|(name, _)| keep(name)))
        }
    }

    /// These labels and `others`. If both have a label, the value of `others` counts.
    #[must_use]
    pub fn joined(&self, others: &Labels) -> Labels {
        if self.is_empty() || others.is_empty() {
            return Labels(self.0.clone().or_else(|| others.0.clone()));
        }
        let own = self.iter().filter(|(name, _)| others.get(name).is_none());
        let mut pairs: Vec<(&str, &str)> = own.chain(others.iter()).collect();
        pairs.sort_unstable();
        Labels::from_sorted(pairs)
    }

    /// Each label by itself.
    pub(crate) fn iter_single_labels(&self) -> impl Iterator<Item = Labels> {
        self.iter().map(|pair| Labels::from_sorted([pair]))
    }

    /// All names and values in one text. Different labels have different texts.
    #[inline]
    pub(crate) fn as_text(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    /// The digest of a request with these labels from its caller. Without labels, it is the digest of the request.
    pub fn digest_with(&self, request_digest: [u8; 32]) -> [u8; 32] {
        if self.is_empty() {
            return request_digest;
        }
        let mut hash = Sha256::new();
        hash.update(b"holdfast.labels.v1");
        hash.update(request_digest);
        hash.update(self.as_text().as_bytes());
        hash.finalize().into()
    }
}

/// The text before the first [`END`], and the text after it. For such short texts, this is faster than
/// `str::split_once`.
#[inline]
fn split_at_end(text: &str) -> Option<(&str, &str)> {
    let end = text.bytes().position(|byte| byte == END as u8)?;
    Some((&text[..end], &text[end.plus(1)..]))
}

/// `project=atlas run="nightly build"`.
impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (name, value)) in self.iter().enumerate() {
            write!(f, "{}{name}={}", if index > 0 { " " } else { "" }, Quoted(value))?;
        }
        Ok(())
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// The labels that are sent with a command, separated by their source. The ledger adds the labels of the tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentLabels {
    /// The labels that the sender chose. In a request these are the caller's labels. They are part of the request's
    /// *digest*, the hash by which a repeated request is recognized.
    pub named: Labels,
    /// The labels of the caller's credential, [`KEY`] included. Only a program that has checked the credential may set
    /// them. They are not part of the digest, so a request can be repeated with another key of the same subject. Labels
    /// that the plan does not declare have no effect.
    pub of_credential: Labels,
}

impl SentLabels {
    /// No labels.
    pub const NONE: SentLabels = SentLabels { named: Labels::NONE, of_credential: Labels::NONE };

    /// As [`SentLabels::NONE`], for references that must last.
    pub fn none() -> &'static SentLabels {
        static NONE: SentLabels = SentLabels::NONE;
        &NONE
    }

    /// Whether there is no label.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && self.of_credential.is_empty()
    }

    /// The labels of both kinds.
    pub fn all(&self) -> Labels {
        self.named.joined(&self.of_credential)
    }

    /// The length of all names and values, with one more for each.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.named.as_text().len().plus(self.of_credential.as_text().len())
    }
}

impl From<Labels> for SentLabels {
    fn from(named: Labels) -> Self {
        SentLabels { named, of_credential: Labels::NONE }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::assert_matches;

    use super::*;

    #[test]
    fn labels_are_sorted_and_have_one_value() {
        let labels = Labels::new([("run", "a b"), ("project", "atlas"), ("run", "a b")]).unwrap();
        assert_eq!(labels.to_string(), "project=atlas run=\"a b\"");
        assert_eq!((labels.get("run"), labels.get("ru"), labels.get("atlas")), (Some("a b"), None, None));
        assert_eq!(Labels::new([("run", "a"), ("run", "b")]), Err(LabelError::Twice("run".into())));
        let joined = labels.joined(&Labels::new([("run", "c"), ("key", "k")]).unwrap());
        assert_eq!(joined.to_string(), "key=k project=atlas run=c");
        assert!(joined.contains(&labels.filter(|name| name == "project")) && !joined.contains(&labels));
        assert_eq!(labels.filter(|_| false), Labels::NONE);
    }

    #[test]
    fn bad_names_and_values_are_refused() {
        let refused = |name: &str, value: &str| Labels::new([(name, value)]).unwrap_err();
        for name in ["", "1st", "a+b", "a=b", "é", "\u{1}", &"n".repeat(LABEL_NAME_BYTES_MAX + 1)] {
            assert_matches!(refused(name, "v"), LabelError::Name(_), "{name:?}");
        }
        assert_eq!(refused("model", "v"), LabelError::Reserved("model".into()));
        for value in ["", "a\0b", " a", "{a}", &"v".repeat(257)] {
            assert_matches!(refused("run", value), LabelError::Value(..), "{value:?}");
        }
        let many = |count: usize| Labels::new((0..count).map(|number| (format!("l{number}"), "v")));
        assert!(many(LABELS_PER_PLAN_MAX + 1).is_ok());
        assert_eq!(many(1_000_000), Err(LabelError::TooMany));
    }

    #[test]
    fn only_labels_change_a_digest() {
        let of = |pairs: &[(&str, &str)]| Labels::new(pairs.iter().copied()).unwrap().digest_with([7; 32]);
        assert_eq!(of(&[]), [7; 32]);
        assert_eq!(of(&[("a", "1"), ("b", "2")]), of(&[("b", "2"), ("a", "1")]));
        assert_ne!(of(&[("a", "b1")]), of(&[("ab", "1")]));
    }
}
