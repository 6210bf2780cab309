//! The batched streams.

pub(crate) mod batch;
mod fast;
mod quota_lines;
