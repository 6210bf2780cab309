//! Sends the events of tenants to their webhooks, while this node leads.
//!
//! [`schedule`] decides which event is due for which webhook. [`delivery`] makes and signs the request. [`post`] sends it.
//! [`sender`] is the task that connects them with the book.
//!
//! The book stores a cursor for each webhook. If a leader loses leadership before it stores a cursor, the next leader
//! delivers some events again. So each event is delivered at least once.

mod delivery;
mod post;
mod schedule;
mod sender;

pub(crate) use sender::{Deliveries, Sender};
