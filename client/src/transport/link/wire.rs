//! Decodes the answers of the stream `FastLedger.Commands`.

use bytes::Bytes;
use holdfast_proto::{FieldError, fast};

use super::AttemptOutcome;

/// Passes each answer of a message with its correlation to `take`.
///
/// # Errors
/// The message cannot be read.
pub(super) fn read_answers(
    message: &Bytes,
    mut take: impl FnMut(u64, AttemptOutcome),
) -> Result<(), FieldError> {
    for answer in fast::split(message)? {
        if let Some(correlation) = fast::decided_for(answer) {
            take(correlation, AttemptOutcome::Encoded(message.slice_ref(answer)));
            continue;
        }
        let heard = fast::read_answer(answer)?;
        let outcome = match heard.outcome {
            Ok(answered) => AttemptOutcome::Answered(answered.map(Box::new)),
            Err(error) => AttemptOutcome::Lost(describe_unreadable_answer(&error)),
        };
        take(heard.correlation, outcome);
    }
    Ok(())
}

/// Why an attempt counts as lost although its answer came.
pub(crate) fn describe_unreadable_answer(error: &FieldError) -> String {
    format!("the node's answer cannot be read: {error}")
}
