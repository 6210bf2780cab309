//! Changes with `If-Match` and `If-None-Match`.
//!
//! An entity tag (ETag) identifies one version of the plan or of a tenant's record. The ledger compares only
//! generations, and the generation grows with every change of any amount. So the gateway reads the tag together with
//! the generation, and the ledger makes the change only if that generation is still active. If another change came
//! first, the gateway reads the tag again.

use axum::http::StatusCode;
use axum::http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH};
use holdfast_client::{CallError, ErrorReason, v1};

use super::call::Call;
use super::problem::Problem;
use crate::limits::ADMIN_CHANGE_TRIES_MAX;

/// The current version of the plan or record that the caller wants to change.
pub(super) struct CurrentVersion {
    pub(super) generation: u64,
    /// `None`: it does not exist.
    pub(super) etag: Option<String>,
}

impl Call {
    pub(super) fn has_condition(&self) -> bool {
        self.headers.contains_key(IF_MATCH) || self.headers.contains_key(IF_NONE_MATCH)
    }

    fn meets_condition(&self, etag: Option<&str>) -> bool {
        let names_it = |header: HeaderName| {
            let lists = self.headers.get_all(header).into_iter();
            let mut tags =
                lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
            etag.is_some_and(|etag| tags.any(|tag| tag == b"*" || tag == etag.as_bytes()))
        };
        (!self.headers.contains_key(IF_MATCH) || names_it(IF_MATCH)) && !names_it(IF_NONE_MATCH)
    }

    /// Makes a change if the caller's condition holds. `write` gets the generation that must be active. Also returns the
    /// entity tag from before the change.
    pub(super) async fn change_if<R, W>(
        &self,
        what: &str,
        read: impl Fn() -> R,
        write: impl Fn(u64) -> W,
    ) -> Result<(v1::PublishResponse, Option<String>), Problem>
    where
        R: Future<Output = Result<CurrentVersion, Problem>>,
        W: Future<Output = Result<v1::PublishResponse, CallError>>,
    {
        for _ in 0..ADMIN_CHANGE_TRIES_MAX {
            let CurrentVersion { generation, etag } = read().await?;
            if !self.meets_condition(etag.as_deref()) {
                let detail = format!(
                    "{what} is not the one that your condition names; read it again, and repeat your edit there"
                );
                return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "changed_meanwhile", detail)
                    .with("etag", etag));
            }
            match write(generation).await {
                Err(error) if error.reason() == Some(ErrorReason::GenerationMismatch) => {}
                answer => return Ok((answer?, etag)),
            }
        }
        Err(Problem::new(
            StatusCode::CONFLICT,
            "refused",
            "other changes came between every attempt; try again",
        ))
    }
}
