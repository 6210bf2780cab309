//! The types that handlers of the admin API return. Each type makes the HTTP response, and also describes that response
//! for OpenAPI.

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::description::{Entry, JSON, schema_of};
use crate::api::usage::Table;

pub(in crate::api) trait Reply {
    fn describe(entry: &mut Entry<'_>);
    fn respond(self) -> Response;
}

impl<T: Serialize + JsonSchema> Reply for T {
    fn describe(entry: &mut Entry<'_>) {
        entry.answer("200", "Done", JSON, schema_of::<T>);
    }

    fn respond(self) -> Response {
        Json(self).into_response()
    }
}

/// A document with the status 201.
pub(super) struct CreatedReply<T>(pub(super) T);

impl<T: Serialize + JsonSchema> Reply for CreatedReply<T> {
    fn describe(entry: &mut Entry<'_>) {
        entry.answer("201", "Done", JSON, schema_of::<T>);
    }

    fn respond(self) -> Response {
        (StatusCode::CREATED, Json(self.0)).into_response()
    }
}

/// An entity tag and its document.
pub(super) struct TaggedReply<T> {
    pub(super) etag: String,
    pub(super) document: T,
}

impl<T: Reply> Reply for TaggedReply<T> {
    fn describe(entry: &mut Entry<'_>) {
        T::describe(entry);
    }

    fn respond(self) -> Response {
        ([(ETAG, self.etag)], self.document.respond()).into_response()
    }
}

impl<T: Serialize + JsonSchema> Reply for Table<T> {
    fn describe(entry: &mut Entry<'_>) {
        entry.table("Done", schema_of::<T>);
    }

    fn respond(self) -> Response {
        self.into_response()
    }
}
