//! Sends the events of tenants and of the platform to their webhooks, while this node leads.
//!
//! [`audience`] says which events a webhook gets, and [`schedule`] which of them is due. [`delivery`] makes and signs the
//! request, for people with the body from [`slack`]. [`post`] sends it. [`sender`] is the task that connects them with the book.
//!
//! The book stores a cursor for each webhook: the number of the event up to which nothing is left to deliver. A new
//! leader continues there. If a leader loses leadership before it stores a cursor, the next leader delivers some events
//! again. So each event is delivered at least once.

pub(crate) mod audience;
mod backlog;
mod delivery;
mod post;
mod schedule;
mod sender;
mod slack;
mod slack_text;

pub(crate) use sender::{Deliveries, Origin, Sender};
