//! Requests that no provider bills: lists of models, counts of tokens, and reading or cancelling a response.

use axum::http::Method;
use axum::http::request::Parts;

use super::path::find_creating_rule;
use crate::config::PathRule;
use crate::llm::PathKind;
use crate::proxy::services::Services;
use crate::proxy::stored::batches;
use crate::upstream::is_optional_call;

pub(crate) fn is_free(services: &Services, head: &Parts) -> bool {
    let path = head.uri.path();
    is_optional_call(head)
        || batches::is_free(&services.config.forwarded(), head)
        || find_creating_rule(path, &services.config.forwarded())
            .is_some_and(|(_, method)| method == head.method)
}

/// Whether a request cancels a batch or a response.
pub(crate) fn is_cancel(services: &Services, head: &Parts) -> bool {
    head.method == Method::POST && head.uri.path().ends_with("/cancel") && is_free(services, head)
}

/// As `is_free`, but also true for all requests about files. An upload costs nothing, but `is_free` leaves it out,
/// because a caller in debt may not make one.
pub(crate) fn costs_nothing(services: &Services, head: &Parts, rule: &PathRule) -> bool {
    let objects = rule.kind().and_then(PathKind::objects);
    objects.is_some_and(|(batches, collection)| collection != batches.path) || is_free(services, head)
}
