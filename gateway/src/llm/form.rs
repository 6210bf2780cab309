//! The forms of request bodies that the gateway reads.

use serde::{Deserialize, Serialize};

/// The form of a body. It decides which fields have the prompt, the limit and the usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Form {
    /// `/v1/chat/completions`.
    Chat,
    /// `/v1/completions`.
    Completions,
    /// `/v1/responses`.
    Responses,
    /// `/v1/embeddings`: a prompt and no completion.
    Embeddings,
    /// `/v1/messages`, Anthropic's Messages API.
    Messages,
    /// Any body: counted as one request and forwarded unread.
    #[default]
    Plain,
}

impl Form {
    /// Fields whose text the model reads.
    pub(super) fn prompt_fields(self) -> &'static [&'static str] {
        match self {
            Form::Chat => &["messages", "tools", "functions", "response_format"],
            Form::Completions => &["prompt", "suffix"],
            Form::Responses => &["input", "instructions", "tools", "text"],
            Form::Embeddings => &["input"],
            Form::Messages => &["messages", "system", "tools", "output_config", "output_format"],
            Form::Plain => &[],
        }
    }

    /// Fields that limit the completion. The first one is added if there is none.
    pub fn bound_fields(self) -> &'static [&'static str] {
        match self {
            Form::Chat => &["max_completion_tokens", "max_tokens"],
            Form::Completions | Form::Messages => &["max_tokens"],
            Form::Responses => &["max_output_tokens"],
            Form::Embeddings | Form::Plain => &[],
        }
    }

    /// The smallest limit on a completion that providers accept.
    pub fn bound_min(self) -> u64 {
        match self {
            Form::Responses => 16,
            Form::Chat | Form::Completions | Form::Embeddings | Form::Messages | Form::Plain => 0,
        }
    }

    /// Whether providers refuse a request that does not limit its completion.
    pub(super) fn needs_bound(self) -> bool {
        self == Form::Messages
    }

    /// A field that makes the provider answer at once and process the request later. The gateway cannot track that work.
    pub fn later_field(self) -> Option<&'static str> {
        (self == Form::Chat).then_some("deferred")
    }

    /// Fields that ask for several completions of one prompt.
    pub(super) fn choices_fields(self) -> &'static [&'static str] {
        match self {
            Form::Chat => &["n"],
            Form::Completions => &["n", "best_of"],
            Form::Responses | Form::Embeddings | Form::Messages | Form::Plain => &[],
        }
    }

    /// Whether a stream reports its usage only if the request asks for it (`stream_options.include_usage`).
    pub(super) fn hides_usage(self) -> bool {
        matches!(self, Form::Chat | Form::Completions)
    }
}
