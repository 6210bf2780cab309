//! A reservation as a caller sees it: the request, the guard, and calls by id.

pub(crate) mod abandoned;
mod begin;
pub(crate) mod brief;
pub(crate) mod by_id;
pub(crate) mod guard;
pub(crate) mod keys;
pub(crate) mod request;
pub(crate) mod selection;
