//! Lists the provider APIs that the gateway supports, and defines their names in the configuration.

use serde::{Deserialize, Serialize};

use super::spec::{Api, FormSpec};
use super::{anthropic, openai};

/// All APIs. Their built-in paths are forwarded in this order.
pub(crate) static APIS: &[&Api] = &[&openai::API, &anthropic::API];

/// The API of a request that has no sign of another one.
pub(crate) static DEFAULT_API: &Api = &openai::API;

/// The form of background responses. The journal does not record a form for them, so there can be only one.
pub(crate) const BACKGROUND_FORM: Form = Form::Responses;

/// The form in which requests for media are admitted: they name a model, and have no completion that could be shortened.
pub(crate) const MEDIA_FORM: Form = Form::Embeddings;

/// Bodies that are forwarded unread.
static PLAIN: FormSpec = FormSpec::new(&openai::API, openai::read_answer);

/// The API that an upstream speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    /// OpenAI's: `/v1/chat/completions`, `/v1/responses` and the like.
    #[default]
    OpenAi,
    /// Anthropic's: `/v1/messages`.
    Anthropic,
    /// Both.
    Both,
}

impl Dialect {
    /// The dialects that include an API, for advice in messages.
    pub(crate) fn names_with(api: &Api) -> String {
        let both = if Dialect::Both.apis().contains(&api) { " or \"both\"" } else { "" };
        format!("\"{}\"{both}", api.name)
    }

    /// The APIs of an upstream with this dialect, at least one.
    pub(crate) fn apis(self) -> &'static [&'static Api] {
        static BOTH: [&Api; 2] = [&openai::API, &anthropic::API];
        match self {
            Dialect::OpenAi => &BOTH[..1],
            Dialect::Anthropic => &BOTH[1..],
            Dialect::Both => &BOTH,
        }
    }
}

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
    /// What is particular to bodies of this form.
    pub(crate) fn spec(self) -> &'static FormSpec {
        match self {
            Form::Chat => &openai::CHAT,
            Form::Completions => &openai::COMPLETIONS,
            Form::Responses => &openai::RESPONSES,
            Form::Embeddings => &openai::EMBEDDINGS,
            Form::Messages => &anthropic::MESSAGES,
            Form::Plain => &PLAIN,
        }
    }
}
