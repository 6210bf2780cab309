//! Identifies the caller, and reads its request.

pub(super) mod azure;
pub(super) mod body;
pub(super) mod free_paths;
pub(super) mod identify;
pub(super) mod labels;
pub(super) mod parse;
pub(super) mod path;
pub(super) mod query;
