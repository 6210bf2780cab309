//! The table of all operations of the reservations API. The router and the OpenAPI description are made from this
//! table.

use std::sync::Arc;

use axum::routing::{MethodRouter, get, post, put};
use axum::{Extension, Router};
use serde_json::{Value, json};

use super::bodies::{Begin, Correction, NewReservation, Nothing, Renewal, Settlement, UsageReport};
use super::lists::{self, ListedRoutes};
use super::problem::ReservationProblem;
use super::receipt::Answered;
use super::{correct, release, renew, reports, reserving, settle, show, start};
use crate::api::JsonApi;
use crate::api::description::{Description, EXAMPLE_IDS, JSON, PROBLEM, Shape, schema_of};

struct Operation {
    id: &'static str,
    /// The method and the path.
    route: &'static str,
    handler: MethodRouter<Arc<JsonApi>>,
    summary: &'static str,
    body: Option<RequestBody>,
    /// The statuses of [`PROBLEMS`] that this operation never returns, separated by spaces.
    never: &'static str,
}

struct RequestBody {
    schema: Shape,
    example: Value,
    is_required: bool,
}

// Each row is `id "METHOD path" = handler, "summary", never "statuses"`. A row may end with `needs` for a required body
// or `takes` for an optional one, followed by the body's type and an example.
macro_rules! operations {
    ($($id:ident $route:literal = $handler:expr, $summary:literal, never $never:literal $(, $need:ident $body:ident $example:tt)?;)*) => {
        [$(Operation {
            id: stringify!($id),
            route: $route,
            handler: $handler,
            summary: $summary,
            body: None$(.or(Some(RequestBody {
                schema: schema_of::<$body>,
                example: json!($example),
                is_required: stringify!($need) == "needs",
            })))?,
            never: $never,
        }),*]
    };
}

fn operations() -> [Operation; 8] {
    operations! {
        reserve "PUT /v1/reservations/{id}" = put(reserving::reserve), "Reserves on every limit that applies, or on none", never "404",
            needs NewReservation {"route": "chat.generate", "user": "ada", "amounts": {"tokens": 600}, "start": {}};
        getReservation "GET /v1/reservations/{id}" = get(show), "The reservation as it is now", never "403 409 422 429";
        startReservation "POST /v1/reservations/{id}/start" = post(start), "Starts the reservation, before its work begins",
            never "422 429", takes Begin {"usage_deadline_ms": 1_800_000};
        settleReservation "POST /v1/reservations/{id}/settle" = post(settle), "Ends a started reservation with what was used",
            never "422 429", needs Settlement {"used": {"tokens": 212}};
        releaseReservation "POST /v1/reservations/{id}/release" = post(release), "Ends a reservation that was not started, or closes an id",
            never "429", takes Nothing {};
        renewReservation "POST /v1/reservations/{id}/renew" = post(renew), "Extends the hold, or the time that the operation may run",
            never "422 429", takes Renewal {"hold_ttl_ms": 30_000};
        correctReservation "POST /v1/reservations/{id}/correct" = post(correct), "Corrects an estimated settlement, once",
            never "422 429", needs Correction {"used": {"tokens": 198}};
        reportUsage "POST /v1/usage" = post(reports::report), "Books what was used already, whatever the limits say",
            never "429", needs UsageReport {"id": EXAMPLE_IDS[1], "route": "chat.generate", "used": {"tokens": 212}};
    }
}

/// The error statuses, each with its meaning for the OpenAPI description.
const PROBLEMS: &[(&str, &str)] = &[
    ("400", "The request is malformed, or invalid under the active plan. Nothing was changed"),
    ("401", "The credential is missing or not valid"),
    (
        "403",
        "The credential is of another tenant or user (`other_subject`), of a frozen person (`person_frozen`), or for forwarded \
         requests only (`forward_only`). Or a gateway runs the request itself (`run_by_gateway`), or a list of the plan lacks \
         the model (`model_not_allowed`)",
    ),
    ("404", "The ledger does not have the reservation, or this credential may not see it"),
    ("408", "The body did not arrive in time"),
    (
        "409",
        "The id or the key was used with other content, or the state of the reservation does not allow this",
    ),
    ("413", "The body is too large"),
    ("422", "The time in a new id is too old or in the future"),
    ("429", "A limit has refused. Nothing is held"),
    (
        "503",
        "The ledger cannot decide now, or the tenant has its share of a ceiling or too many values of a label (`too_many_values`). \
         Nothing was done, and nothing will be. The exception is a settlement with `effect: unknown`, which must be repeated",
    ),
    ("504", "This may have been done. Repeat the request with the same id"),
];

pub(in crate::api) fn routes() -> Router<Arc<JsonApi>> {
    single_routes().route(lists::PATH, post(lists::run).layer(Extension(Arc::new(ListedRoutes::default()))))
}

/// The routes of all calls that a list may have.
pub(super) fn single_routes() -> Router<Arc<JsonApi>> {
    operations().into_iter().fold(Router::new(), |router, Operation { route, handler, .. }| {
        router.route(route.rsplit(' ').next().unwrap_or_default(), handler)
    })
}

pub(in crate::api) fn describe(all: &mut Description) {
    lists::describe(all);
    for Operation { id, route, summary, body, never, .. } in operations() {
        let mut entry = all.add(id, route, summary);
        if route.contains("{id}") {
            entry.parameters("path", "id:reservation").set_at("/parameters/0", "example", EXAMPLE_IDS[0]);
        }
        entry.set("tags", ["reservations"]).parameters("query", "quota");
        if matches!(id, "reserve" | "reportUsage") {
            entry.parameters("header", "Idempotency-Key");
        }
        if let Some(RequestBody { schema, example, is_required }) = body {
            entry.body(schema).set_at("/requestBody", "required", is_required);
            entry.set_at("/requestBody/content/application~1json", "example", example);
        }
        let shard = "The emergency shard that has admitted the reservation, if the ledger did not answer";
        entry.answer("200", "The receipt. Repeating the request gives it again", JSON, schema_of::<Answered>);
        entry.header("200", "X-Holdfast-Shard", &json!({"type": "string"}), shard);
        for (status, meaning) in PROBLEMS.iter().filter(|(status, _)| !never.contains(status)) {
            entry.answer(status, meaning, PROBLEM, schema_of::<ReservationProblem>);
            if matches!(*status, "429" | "503") {
                let seconds = "Seconds. Absent if waiting does not help";
                entry.header(status, "Retry-After", &json!({"type": "integer"}), seconds);
            }
        }
    }
}
