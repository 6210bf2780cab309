//! What callers send, and how the providers will answer it.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::names::Caller;

/// The mock provider's tokens have this size.
pub const BYTES_PER_TOKEN: u64 = 4;
/// What a program on the HTTP API states as the cost of any token.
pub const PROGRAM_MICROS_PER_TOKEN: u64 = 7;
/// How long a program agrees to wait in line. No `wait_max` of a case is longer.
pub const PROGRAM_WAIT_MS: u64 = 5_000;
/// A rate or a quota is idle if it has this much to spare for each caller.
pub const IDLE_TOKENS_PER_CALLER: u64 = 80_000;
/// The most bytes that a body has beside the text of its prompt.
const ENVELOPE_BYTES_MAX: u64 = 150;
/// The most bytes that a link to a document adds.
const LINK_BYTES_MAX: u64 = 100;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// `None` for a probe: a request that runs alone after the last wave, and is compared with `explain`.
    pub wave: Option<usize>,
    /// From the start of its wave.
    pub after_ms: u64,
    pub gateway: usize,
    pub caller: Caller,
    pub entry: Entry,
    pub model: String,
    pub max_tokens: Option<u64>,
    pub streams: bool,
    /// Whether the body continues a conversation, and so contains an answer of the model.
    #[serde(default)]
    pub has_earlier_answer: bool,
    /// The part of the prompt that is in a linked document.
    #[serde(default)]
    pub linked_tokens: u64,
    /// What the provider counts if no maximum cuts the answer.
    pub usage: Usage,
    /// How long each attempt takes before its first byte.
    pub delay_ms: u64,
    /// What the provider does with each attempt. It answers all further ones.
    pub behaviours: Vec<Behaviour>,
    /// What all providers do with the large model at this time, whatever `behaviours` says.
    pub large_model_failure: Option<Behaviour>,
    pub hang_up: Option<HangUp>,
    /// If there are any, the request has an idempotency key.
    pub repeats: Vec<Repeat>,
}

impl Request {
    pub fn has_key(&self) -> bool {
        !self.repeats.is_empty()
    }

    /// The tokens that are held for the prompt. A gateway estimates one for every three bytes.
    pub fn bound_prompt_estimate(&self) -> RangeInclusive<u64> {
        if self.entry.is_program() {
            return self.usage.prompt..=self.usage.prompt;
        }
        let bytes = self.own_prompt_tokens() * BYTES_PER_TOKEN;
        let link_bytes = if self.linked_tokens > 0 { LINK_BYTES_MAX } else { 0 };
        bytes / 3..=(bytes + ENVELOPE_BYTES_MAX + link_bytes) / 3
    }

    /// The tokens of the prompt that are in the body.
    pub fn own_prompt_tokens(&self) -> u64 {
        self.usage.prompt - self.linked_tokens
    }

    /// Whether a gateway cannot know the most that it uses.
    pub fn has_unknown_size(&self) -> bool {
        self.max_tokens.is_none() || self.linked_tokens > 0
    }
}

/// How a request reaches the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    Chat,
    Messages,
    Responses,
    Background,
    /// A program reserves through a gateway's HTTP API, and does the work itself.
    HttpApi,
    /// The same with a `Limiter`.
    Limiter,
}

impl Entry {
    pub fn is_program(self) -> bool {
        matches!(self, Entry::HttpApi | Entry::Limiter)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub prompt: u64,
    /// A part of the prompt.
    pub cached: u64,
    pub completion: u64,
}

impl Usage {
    pub fn total(self) -> u64 {
        self.prompt + self.completion
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Behaviour {
    Answer,
    OmitUsage,
    /// Fails at once with this status.
    Fail(u16),
    /// Never answers.
    Hang,
    /// Closes the connection before the first byte.
    Disconnect,
    /// Closes the connection in the middle of the answer.
    Cut,
    /// Ends a stream with an error event, after some content.
    BreakOff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HangUp {
    AfterMs(u64),
    /// When the first bytes of the body have arrived.
    InAnswer,
}

/// The same request again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Repeat {
    pub gateway: usize,
    /// The pause after the call before it. `None`: it is sent together with the first call.
    pub pause_ms: Option<u64>,
}
