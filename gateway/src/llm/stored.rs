//! Where bodies name objects that a provider has stored for an earlier request.

use super::body::Place;

/// A place in a request for the id of a stored object.
pub(crate) struct Reference {
    pub(crate) place: Place,
    /// The kind of object, in messages.
    pub(crate) what: &'static str,
    /// Whether the request means the same without it. An unknown id is then left out, and not refused.
    pub(crate) is_hint: bool,
}

impl Reference {
    pub(super) const fn to(what: &'static str, place: Place) -> Reference {
        Reference { place, what, is_hint: false }
    }

    pub(super) const fn hint(place: Place) -> Reference {
        Reference { place, what: "", is_hint: true }
    }
}

/// Which texts of an answer are ids of stored objects.
pub(crate) struct IdFields {
    /// Fields whose values are such ids.
    pub(crate) ids: &'static [&'static str],
    /// Fields that contain none, at any depth.
    pub(crate) others: &'static [&'static str],
    /// The only field that contains any. `None`: they may be anywhere.
    pub(crate) within: Option<&'static str>,
}
