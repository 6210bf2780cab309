//! The HTTP port: its connections, the check of access, and the router that joins the entry points [`crate::proxy`] and [`crate::api`].

mod access;
mod connection;
mod cors;
mod listener;
mod request_body;
mod router;

pub(crate) use listener::Listener;
pub(crate) use router::Paths;
