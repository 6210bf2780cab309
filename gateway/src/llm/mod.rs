//! Reads and changes the bodies of models' interfaces: the model, the limits on tokens, and the usage. No I/O.
//!
//! These are OpenAI's interfaces, as many providers offer them, and Anthropic's Messages API.

mod answer;
mod block;
mod body;
mod estimate;
mod events;
mod form;
mod rewrite;
mod size;
mod stream;
mod thinking;
mod usage;
#[cfg(test)]
mod usage_tests;

pub use answer::{Answer, ResponseState, is_error, read_answer};
pub use body::{Body, BodyError};
pub use estimate::{Estimate, bound_of, estimate, estimator_digest};
pub use events::{Events, data_of};
pub use form::Form;
pub use rewrite::{ask_for_usage, bound_completion, degrade};
pub use size::tokens_of_text;
pub use stream::Seen;
pub use usage::Usage;
