//! What the steps of a request share, across all its rounds.

use super::history::History;
use super::payer::Payer;
use crate::proxy::admit::RoutedRequest;

/// A request on its way through the steps.
pub(super) struct Dispatch<'a> {
    pub(super) routed: &'a mut RoutedRequest,
    pub(super) history: History,
    pub(super) payer: Payer,
}
