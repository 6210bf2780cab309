//! What keeps tenants apart: each has a share of what is bounded for all, and a breach closes no limit that others share.

mod disputes;
mod excess;
mod shares;

pub(crate) use disputes::DisputeIndex;
pub(crate) use excess::Breach;
pub(crate) use shares::{Ceiling, Kept, NEWER_EVENTS, Shares};
