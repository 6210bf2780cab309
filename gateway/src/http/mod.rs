//! The HTTP port.

pub(crate) mod access;
mod connection;
pub(crate) mod cors;
pub(crate) mod listener;
