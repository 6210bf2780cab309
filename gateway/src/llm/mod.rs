//! The APIs of model providers. Reads and changes their bodies: the model, the limits on tokens, and the usage. No I/O.
//!
//! Each API is one module, `openai` and `anthropic`, which fills in the tables of `spec.rs`: its name, paths, forms of bodies,
//! headers, errors, list of models, and readers of answers and events. All other code asks these tables and never which API it
//! has. `tests/floors.rs` checks this.
//!
//! # Adding an API
//!
//! | file | what it gets |
//! | --- | --- |
//! | `llm/NAME.rs` | the `Api`, and a `FormSpec` for each form of its bodies |
//! | `llm/mod.rs` | `mod NAME;` |
//! | `llm/apis.rs` | its entry in `APIS`, and its names in the configuration: variants of [`Dialect`] and [`Form`] |
//! | `gateway/stand-in/` | its endpoints, for tests |
//!
//! Both enums are public and exhaustive, so a new variant needs a release that may break users of this crate. The tables assume
//! what both APIs have in common: a request is a JSON object with `model` and `stream`, a stream consists of server-sent events,
//! and `/v1/models` lists models in `data`.

mod account;
mod answer;
mod anthropic;
mod apis;
mod batches;
mod body;
mod conversation;
mod cost;
mod ended_response;
mod estimate;
mod events;
mod json;
mod media;
mod openai;
mod prompt;
mod provider_error;
mod redact;
mod rewrite;
mod size;
mod spec;
mod stored;
mod stream;
mod usage;
#[cfg(test)]
mod usage_tests;
mod verdict;

pub(crate) use account::AccountError;
pub use answer::{Answer, is_error, read_answer};
pub(crate) use answer::{AnswerNames, read_named_answer};
pub(crate) use anthropic::vertex;
pub(crate) use apis::{APIS, BACKGROUND_FORM, DEFAULT_API, MEDIA_FORM};
pub use apis::{Dialect, Form};
pub(crate) use batches::{
    BATCH_ID_FIELDS, BATCH_TIER, BatchApi, BatchRequests, BatchState, answer_in_result,
};
pub use body::{Body, BodyError};
pub(crate) use conversation::add_opening;
pub use cost::bill_of_answer;
pub(crate) use cost::{
    KNOWN_OPTIONS, ModelResolver, Pricing, RequestExtras, is_priced_option, list_container_ids,
    parse_gigabytes,
};
pub(crate) use ended_response::EndedResponse;
pub use estimate::{Estimate, bound_of, estimate, estimator_digest, satisfies_estimator};
pub use events::{Events, data_of};
pub(crate) use json::{AbridgedDocument, elements, parse_abridged};
pub(crate) use media::{Media, MediaAnswer, Medium, Multipart};
pub use openai::ResponseState;
pub(crate) use prompt::PromptTraits;
pub(crate) use provider_error::{Fault, ProviderError};
pub(crate) use redact::{redact_forbidden, redacted_event, without_account_ids};
pub(crate) use rewrite::{OVERRIDING_BOUND, lower_completion};
pub use rewrite::{ask_for_usage, bound_completion, degrade};
pub use size::tokens_of_text;
pub(crate) use spec::{Api, BuiltInPath, ErrorFacts, PathKind, Prospect, QuotaReset};
pub(crate) use stored::{IdFields, LinkedPrompt};
pub use stream::Seen;
pub use usage::Usage;
pub(crate) use verdict::{ExpectedFormat, Verdict};

/// What the review of a plan must know about gateways of this release.
pub fn describe_for_review() -> holdfast_review::GatewayFacts {
    holdfast_review::GatewayFacts {
        routes: APIS.iter().flat_map(|api| api.paths).map(|path| path.route).collect(),
        price_options: &KNOWN_OPTIONS,
        estimator_digest: estimator_digest(),
        satisfies_estimator,
        used_tokens_max: crate::limits::USED_TOKENS_MAX,
    }
}
