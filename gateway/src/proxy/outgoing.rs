//! The body that goes upstream, with the fields that the gateway adds to it.
//!
//! Not every provider accepts these fields. Some refuse `stream_options`, and some know only one of the two names for the
//! completion limit. If a provider refuses a field that only the gateway has added, the gateway retries without the field or with
//! the other name. It remembers the result for this upstream and model. The caller's own fields stay unchanged.

use axum::http::StatusCode;
use bytes::Bytes;

use super::request::ParsedRequest;
use crate::config::CompletionBound;
use crate::limits::REFUSAL_BYTES_MAX;
use crate::llm::{Body, BodyError, Multipart, ask_for_usage};
use crate::upstream::Takes;

/// The field of [`Takes::stream_options`].
const STREAM_OPTIONS: &str = "stream_options";

/// Fields that the gateway has added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Added {
    stream_options: bool,
    bound: bool,
}

/// The body of a request.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// With the fields of [`Takes::default`].
    bytes: Bytes,
    /// The files, if `bytes` has the fields of a multipart body.
    upload: Option<Box<Multipart>>,
    added: Added,
    /// True if the caller did not ask for the usage of its stream, and must not see it.
    pub(super) hides_usage: bool,
}

impl Outgoing {
    /// Takes the body out of a request. This frees the memory of the parsed body while the answer arrives, which can take
    /// minutes.
    ///
    /// # Errors
    /// If `stream_options` is not an object.
    pub(super) fn take(parsed: &mut ParsedRequest) -> Result<Outgoing, BodyError> {
        let Some(mut body) = parsed.body.take() else {
            return Ok(Outgoing { bytes: std::mem::take(&mut parsed.bytes), ..Outgoing::default() });
        };
        let names_options = body.raw(STREAM_OPTIONS).is_some();
        let hides_usage = parsed.streams && ask_for_usage(parsed.form, &mut body)?;
        let bound = Takes::default().bound.field();
        let added = Added {
            stream_options: hides_usage && !names_options,
            bound: parsed.form.bound_fields().contains(&bound)
                && !parsed.is_bounded
                && body.raw(bound).is_some(),
        };
        Ok(Outgoing { bytes: body.to_bytes(), upload: parsed.upload.take(), added, hides_usage })
    }

    /// The fields that the gateway has added.
    pub(super) fn added(&self) -> Added {
        self.added
    }

    /// The bytes to send: those of [`Outgoing::for_upstream`], with the files of an upload.
    pub(super) fn with_files(&self, fields: Bytes) -> Bytes {
        self.upload.as_ref().map(|upload| upload.write(&fields)).unwrap_or(fields)
    }

    /// The body for an upstream that accepts the fields in `takes`.
    pub(super) fn for_upstream(&self, takes: Takes) -> Bytes {
        let usual = Takes::default();
        let without_options = self.added.stream_options && !takes.stream_options;
        let renames_bound = self.added.bound && takes.bound != usual.bound;
        if !without_options && !renames_bound {
            return self.bytes.clone();
        }
        // The gateway wrote this body itself, so parsing succeeds.
        let Ok(mut body) = Body::parse(&self.bytes) else { return self.bytes.clone() };
        if without_options {
            body.remove(STREAM_OPTIONS);
        }
        if renames_bound && let Ok(Some(most)) = body.read::<u64>(usual.bound.field()) {
            body.remove(usual.bound.field());
            body.set(takes.bound.field(), &most);
        }
        body.to_bytes()
    }
}

impl Takes {
    /// Changes what is sent if the upstream has refused a field that the gateway has added, and returns whether it did. Each field
    /// changes once, so a request is repeated twice at most.
    pub(super) fn correct(&mut self, added: &mut Added, status: StatusCode, said: &[u8]) -> bool {
        // Some servers answer 422 to fields that they do not know.
        if !matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY) {
            return false;
        }
        let said = &said[..said.len().min(REFUSAL_BYTES_MAX)];
        let names = |field: &str| said.windows(field.len()).any(|part| part == field.as_bytes());
        if added.stream_options && self.stream_options && names(STREAM_OPTIONS) {
            (self.stream_options, added.stream_options) = (false, false);
            return true;
        }
        if added.bound && names(self.bound.field()) {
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
    use crate::llm::Form;
    use crate::llm::bound_completion;

    const NOTHING: Takes = Takes { stream_options: false, bound: CompletionBound::MaxTokens };

    /// The request after a plan has limited its completion to 50 tokens.
    fn outgoing(text: &'static str) -> Outgoing {
        let mut parsed =
            ParsedRequest::read(Form::Chat, &HeaderMap::new(), Bytes::from_static(text.as_bytes()), 10)
                .unwrap();
        bound_completion(Form::Chat, parsed.body.as_mut().unwrap(), 50).unwrap();
        Outgoing::take(&mut parsed).unwrap()
    }

    #[test]
    fn case_116_only_what_the_gateway_has_added_is_left_out_or_renamed() {
        let sent = |text, takes| String::from_utf8(outgoing(text).for_upstream(takes).to_vec()).unwrap();
        let bare = r#"{"model":"m","stream":true}"#;
        assert_eq!(
            sent(bare, Takes::default()),
            r#"{"max_completion_tokens":50,"model":"m","stream":true,"stream_options":{"include_usage":true}}"#
        );
        assert_eq!(sent(bare, NOTHING), r#"{"max_tokens":50,"model":"m","stream":true}"#);
        // The caller's limit is lowered in the field that the caller used.
        let own = r#"{"max_completion_tokens":70,"model":"m","stream":true,"stream_options":{"include_usage":true}}"#;
        assert_eq!(sent(own, NOTHING), own.replace("70", "50"));
    }

    #[test]
    fn case_116_a_refusal_that_names_a_field_changes_it_once() {
        let refused = |takes: &mut Takes, added: &mut Added, status, said: &str| {
            takes.correct(added, StatusCode::from_u16(status).unwrap(), said.as_bytes())
        };
        let (mut takes, mut added) = (Takes::default(), outgoing(r#"{"model":"m","stream":true}"#).added());
        assert!(!refused(&mut takes, &mut added, 400, "messages: too short"));
        assert!(!refused(&mut takes, &mut added, 404, "stream_options"));
        assert!(refused(&mut takes, &mut added, 400, "Unknown field: stream_options"));
        assert!(!refused(&mut takes, &mut added, 400, "Unknown field: stream_options"));
        assert!(refused(&mut takes, &mut added, 422, r#"["body","max_completion_tokens"]"#));
        assert_eq!(takes, NOTHING);
        assert!(!refused(&mut takes, &mut added, 400, "use max_completion_tokens instead of max_tokens"));

        let mut own = outgoing(r#"{"max_tokens":9,"model":"m","stream":true,"stream_options":{}}"#).added();
        assert_eq!(own, Added::default());
        assert!(!refused(&mut Takes::default(), &mut own, 400, "stream_options, max_completion_tokens"));
    }
}
