//! The JSON fields of the gateway's error responses. `Problem` is the `application/problem+json` document, and `Facts`
//! has the fields that all error formats share.

use holdfast_proto::documents;
use holdfast_proto::json::{Bare, Instant, Labels};
use holdfast_proto::ledger::answer::Rejection;
use schemars::JsonSchema;
use serde::Serialize;

/// An error of the gateway's own paths. Some codes come with further members
#[derive(Serialize, JsonSchema)]
pub(crate) struct Problem<'a> {
    pub(super) title: &'a str,
    #[schemars(with = "i64")]
    pub(super) status: u16,
    pub(super) detail: &'a str,
    pub(super) code: &'a str,
    #[serde(flatten)]
    pub(super) facts: Facts<'a>,
}

// What an error has in every format. Never an amount, since it may be another tenant's.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Facts<'a> {
    /// The reservation of the request, if it ran upstream
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub(super) reservation: Option<&'a str>,
    #[serde(flatten)]
    pub(super) limit: Option<&'a RefusingLimit>,
    #[serde(flatten)]
    pub(super) why: Option<WhyRefused>,
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    pub(super) struct RefusingLimit::of(rejection: &Rejection, unit_name: Option<String>, labels: Labels, raise: Option<String>) {
        limit: String = rejection.limit.to_string(),
        level: &'static str = rejection.level.as_str(),
        unit: &'static str = rejection.unit.as_str(),
        /// The plan's name for the unit, such as `credits`
        unit_name?: Option<String> = unit_name,
        /// The labels by which the limit that refused is keyed
        labels?: Labels = labels,
        /// The command with which an operator raises that limit for these labels
        raise?: Option<String> = raise,
    }

    pub(super) struct WhyRefused::of(rejection: &Rejection) {
        reason: &'static str = rejection.reason.as_str(),
        resetAt: Option<Instant> = rejection.reset_at_ms.map(Instant),
        policyGeneration: Bare = Bare(rejection.generation),
    }
}
