//! The body that goes upstream, with the fields that the gateway adds to it.
//!
//! Not every provider accepts these fields. Some refuse `stream_options`, and some know only one of the two names for the
//! completion limit. If a provider refuses a field that only the gateway has added, the gateway retries without the field or with
//! the other name. It remembers the result for this upstream and model. The caller's own fields stay unchanged, except for
//! the limit at a *substitute*: a model that the caller has not named.
//!
//! Some servers silently ignore the newer name, `max_completion_tokens`. After such a server has exceeded a limit, it
//! gets the limit under both names.
//!
//! A limit that only protects a budget may exceed a small context. So after any other refusal, the gateway retries once without it.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_https::Pieces;

use crate::config::CompletionBound;
use crate::large_work::run_blocking_if_large;
use crate::limits::REFUSAL_BYTES_MAX;
use crate::llm::{Body, BodyError, Form, Multipart, ask_for_usage, lower_completion};
use crate::proxy::request::parsed::ParsedRequest;
use crate::upstream::AcceptedFields;

/// The field of [`AcceptedFields::stream_options`].
const STREAM_OPTIONS: &str = "stream_options";

/// The name of the limit that all servers knew before `max_completion_tokens`.
const OLDER_BOUND: &str = "max_tokens";

/// Fields that the gateway has added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AddedFields {
    stream_options: bool,
    bound: bool,
    /// The limit under its older name, beside the newer one.
    second_bound: bool,
    /// The caller's `max_tokens`, which the gateway passes on to a substitute.
    older_bound: bool,
    /// See [`ParsedRequest::added_maximum`].
    maximum: bool,
}

/// The body of a request.
#[derive(Debug, Default)]
pub(crate) struct UpstreamBody {
    /// With the fields of [`AcceptedFields::default`]. `None` if it is forwarded unread.
    body: Option<Body>,
    /// The body if it is forwarded unread, otherwise empty.
    bytes: Bytes,
    /// The files, if `body` has the fields of a multipart body.
    upload: Option<Box<Multipart>>,
    added: AddedFields,
    /// The names of the limit in the body's API.
    bound_fields: &'static [&'static str],
    /// The limit of the completion, if the body has it only as `max_completion_tokens`. A server that does not know
    /// this name would ignore it.
    lone_bound: Option<u64>,
    /// Whether the body is a chat with `max_tokens`.
    has_older_bound: bool,
    /// The body with its own limit, while `body` has a lower one for one attempt.
    unfitted: Option<Box<Body>>,
    /// Whether the next attempt goes to a substitute.
    pub(crate) is_for_substitute: bool,
    /// True if the caller did not ask for the usage of its stream, and must not see it.
    pub(crate) hides_usage: bool,
}

impl UpstreamBody {
    /// Takes the body out of a request. So its memory can be freed while the answer arrives, which can take minutes.
    ///
    /// # Errors
    /// If `stream_options` is not an object.
    pub(crate) fn take(parsed: &mut ParsedRequest) -> Result<UpstreamBody, BodyError> {
        let Some(mut body) = parsed.body.take() else {
            return Ok(UpstreamBody { bytes: std::mem::take(&mut parsed.bytes), ..UpstreamBody::default() });
        };
        let names_options = body.raw(STREAM_OPTIONS).is_some();
        let hides_usage = parsed.streams && ask_for_usage(parsed.form, &mut body)?;
        let bound = AcceptedFields::default().bound.field();
        let added = AddedFields {
            stream_options: hides_usage && !names_options,
            bound: parsed.form.bound_fields().contains(&bound)
                && !parsed.is_bounded
                && body.raw(bound).is_some(),
            maximum: parsed.added_maximum.is_some(),
            ..AddedFields::default()
        };
        let has_two_names = parsed.form.bound_fields().contains(&bound);
        let older_bound = body.read_whole(OLDER_BOUND);
        let is_lone = has_two_names && matches!(older_bound, Ok(None));
        let has_older_bound = has_two_names && matches!(older_bound, Ok(Some(_)));
        let lone_bound = body.read_whole(bound).ok().flatten().filter(|_| is_lone);
        Ok(UpstreamBody {
            body: Some(body),
            bytes: Bytes::new(),
            upload: parsed.upload.take(),
            added,
            bound_fields: parsed.form.bound_fields(),
            lone_bound,
            has_older_bound,
            unfitted: None,
            is_for_substitute: false,
            hides_usage,
        })
    }

    /// Sets the limit for the next attempt: the body's own, but no more than `output_max`. Returns the limit if it was
    /// lowered.
    pub(crate) fn fit_bound(&mut self, form: Form, output_max: Option<u64>) -> Option<u64> {
        if let Some(unfitted) = self.unfitted.take() {
            self.replace_body(*unfitted);
        }
        let most = output_max?;
        let mut body = self.body.clone()?;
        if !lower_completion(form, &mut body, most) {
            return None;
        }
        self.unfitted = self.replace_body(body).map(Box::new);
        Some(most.max(form.bound_min()))
    }

    /// Takes a body that differs only in its limit, and returns the previous one.
    fn replace_body(&mut self, body: Body) -> Option<Body> {
        if self.lone_bound.is_some() {
            self.lone_bound = body.read_whole(AcceptedFields::default().bound.field()).ok().flatten();
        }
        self.body.replace(body)
    }

    /// The fields that the gateway adds. `ignores_bound`: the upstream has ignored the newer name of the limit.
    pub(crate) fn added_fields(&self, ignores_bound: bool) -> AddedFields {
        AddedFields {
            second_bound: ignores_bound && self.lone_bound.is_some(),
            older_bound: self.is_for_substitute && self.has_older_bound,
            ..self.added
        }
    }

    /// The limit of each completion, if the body has it only as `max_completion_tokens`.
    pub(crate) fn lone_bound(&self) -> Option<u64> {
        self.lone_bound
    }

    /// The bytes for an upstream that accepts the fields in `accepted`, with its own models in place of its aliases.
    pub(crate) fn for_upstream(
        &self,
        accepted: AcceptedFields,
        added: AddedFields,
        aliases: &BTreeMap<String, String>,
    ) -> Pieces {
        let rename = |body: &mut Body| {
            !aliases.is_empty() && body.rename_models(|name| aliases.get(name).map(String::as_str))
        };
        let Some(mut body) = self.body.clone() else {
            let mut body = if aliases.is_empty() { None } else { Body::from_bytes(self.bytes.clone()).ok() };
            return body
                .take_if(rename)
                .map_or_else(|| self.bytes.clone().into(), |body| Pieces::from_iter(body.pieces()));
        };
        self.adapt(&mut body, accepted, added);
        rename(&mut body);
        match &self.upload {
            Some(upload) => run_blocking_if_large(upload.bytes(), || upload.write(&body.to_bytes())).into(),
            None => Pieces::from_iter(body.pieces()),
        }
    }

    /// Removes or renames the added fields that an upstream does not accept.
    fn adapt(&self, body: &mut Body, accepted: AcceptedFields, added: AddedFields) {
        let usual = AcceptedFields::default();
        let without_options = self.added.stream_options && !accepted.stream_options;
        let renames_bound = self.added.bound && accepted.bound != usual.bound;
        let second_bound = self.lone_bound.filter(|_| added.second_bound && accepted.both_bounds);
        if without_options {
            body.remove(STREAM_OPTIONS);
        }
        if self.added.maximum && !added.maximum {
            for field in self.bound_fields {
                body.remove(field);
            }
        } else if renames_bound && let Ok(Some(most)) = body.read::<u64>(usual.bound.field()) {
            body.remove(usual.bound.field());
            body.set(accepted.bound.field(), &most);
        } else if let Some(most) = second_bound {
            body.set(OLDER_BOUND, &most);
        }
        if self.is_for_substitute
            && self.has_older_bound
            && !accepted.older_bound
            && let Ok(Some(most)) = body.read_whole(OLDER_BOUND)
        {
            body.remove(OLDER_BOUND);
            if matches!(body.read_whole(usual.bound.field()), Ok(None)) {
                body.set(usual.bound.field(), &most);
            }
        }
    }
}

/// Some servers answer 422 to fields that they do not know.
fn may_refuse_field(status: StatusCode) -> bool {
    matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY)
}

impl AddedFields {
    /// Leaves the added maximum out of the next body, if a response with this status may refuse it. Returns whether it did.
    pub(crate) fn give_up_maximum(&mut self, status: StatusCode) -> bool {
        let gives_up = self.maximum && may_refuse_field(status);
        if gives_up {
            *self = AddedFields { stream_options: self.stream_options, ..AddedFields::default() };
        }
        gives_up
    }
}

impl AcceptedFields {
    /// Changes what is sent if the upstream has refused a field that the gateway has added, and returns whether it did. Each field
    /// changes once, so a request is repeated three times at most.
    pub(crate) fn correct(&mut self, added: &mut AddedFields, status: StatusCode, error_body: &[u8]) -> bool {
        if !may_refuse_field(status) {
            return false;
        }
        let error_body = &error_body[..error_body.len().min(REFUSAL_BYTES_MAX)];
        let mentions = |field: &str| error_body.windows(field.len()).any(|part| part == field.as_bytes());
        if added.stream_options && self.stream_options && mentions(STREAM_OPTIONS) {
            self.stream_options = false;
            added.stream_options = false;
            return true;
        }
        // If the error mentions both names, the server knows the newer one, so the older one is not needed.
        if added.second_bound
            && self.both_bounds
            && mentions(OLDER_BOUND)
            && mentions(AcceptedFields::default().bound.field())
        {
            self.both_bounds = false;
            added.second_bound = false;
            return true;
        }
        // The error must name the newer field too. A server that does not know that one might ignore the limit.
        if added.older_bound
            && self.older_bound
            && mentions(OLDER_BOUND)
            && mentions(AcceptedFields::default().bound.field())
        {
            self.older_bound = false;
            added.older_bound = false;
            return true;
        }
        if added.bound && mentions(self.bound.field()) {
            self.bound = match self.bound {
                CompletionBound::MaxTokens => CompletionBound::MaxCompletionTokens,
                CompletionBound::MaxCompletionTokens => CompletionBound::MaxTokens,
            };
            added.bound = false;
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::http::HeaderMap;

    use super::*;
    use crate::llm::bound_completion;

    const NOTHING: AcceptedFields = AcceptedFields {
        stream_options: false,
        bound: CompletionBound::MaxTokens,
        both_bounds: true,
        older_bound: true,
    };

    /// The request after a plan has limited its completion to 50 tokens.
    fn outgoing(text: &'static str) -> UpstreamBody {
        let mut parsed =
            ParsedRequest::read(Form::Chat, &HeaderMap::new(), Bytes::from_static(text.as_bytes()), 10)
                .unwrap();
        bound_completion(Form::Chat, parsed.body.as_mut().unwrap(), 50).unwrap();
        UpstreamBody::take(&mut parsed).unwrap()
    }

    #[test]
    fn only_what_the_gateway_has_added_is_left_out_or_renamed() {
        let sent = |text, takes| {
            String::from_utf8(
                outgoing(text)
                    .for_upstream(takes, AddedFields::default(), &BTreeMap::new())
                    .joined()
                    .to_vec(),
            )
            .unwrap()
        };
        let bare = r#"{"model":"m","stream":true}"#;
        assert_eq!(
            sent(bare, AcceptedFields::default()),
            r#"{"max_completion_tokens":50,"model":"m","stream":true,"stream_options":{"include_usage":true}}"#
        );
        assert_eq!(sent(bare, NOTHING), r#"{"max_tokens":50,"model":"m","stream":true}"#);
        // The caller's limit is lowered in the field that the caller used.
        let own = r#"{"max_completion_tokens":70,"model":"m","stream":true,"stream_options":{"include_usage":true}}"#;
        assert_eq!(sent(own, NOTHING), own.replace("70", "50"));
    }

    #[test]
    fn a_refusal_that_names_a_field_changes_it_once() {
        let refused = |takes: &mut AcceptedFields, added: &mut AddedFields, status, said: &str| {
            takes.correct(added, StatusCode::from_u16(status).unwrap(), said.as_bytes())
        };
        let (mut takes, mut added) =
            (AcceptedFields::default(), outgoing(r#"{"model":"m","stream":true}"#).added_fields(false));
        assert!(!refused(&mut takes, &mut added, 400, "messages: too short"));
        assert!(!refused(&mut takes, &mut added, 404, "stream_options"));
        assert!(refused(&mut takes, &mut added, 400, "Unknown field: stream_options"));
        assert!(!refused(&mut takes, &mut added, 400, "Unknown field: stream_options"));
        assert!(refused(&mut takes, &mut added, 422, r#"["body","max_completion_tokens"]"#));
        assert_eq!(takes, NOTHING);
        assert!(!refused(&mut takes, &mut added, 400, "use max_completion_tokens instead of max_tokens"));

        let mut own =
            outgoing(r#"{"max_tokens":9,"model":"m","stream":true,"stream_options":{}}"#).added_fields(false);
        assert_eq!(own, AddedFields::default());
        assert!(!refused(
            &mut AcceptedFields::default(),
            &mut own,
            400,
            "stream_options, max_completion_tokens"
        ));
    }
}
