//! Computes what a stream pays if nobody learns its usage: its prompt, uncached, and a usual completion for each minute begun.
//!
//! A provider writes only so fast, and stops when the stream ends. The hold would bill an agent for a maximum that it almost never uses.

use std::time::Duration;

use holdfast_proto::ledger::{Amounts, Unit};
use tokio::time::{Instant, sleep_until};

use super::tally::UsageTally;
use crate::llm::AnswerNames;
use crate::proxy::request::parsed::ParsedRequest;

const MINUTE: Duration = Duration::from_mins(1);

/// The charge of one attempt.
pub(crate) struct StreamCharge {
    /// As it was when the attempt began.
    tally: UsageTally,
    tokens_per_minute: u64,
    began: Instant,
}

impl StreamCharge {
    /// `usual_completion` is the setting `requests.completion_tokens`. `None` if the attempt pays for the whole body that is sent:
    /// the provider may work on after the connection ends, or the maximum is no more than one minute's tokens.
    pub(crate) fn begin(
        parsed: &ParsedRequest,
        tally: &UsageTally,
        usual_completion: u64,
    ) -> Option<Box<StreamCharge>> {
        let ends_with_connection = parsed.streams && parsed.media.is_none() && !parsed.is_background;
        let tokens_per_minute = usual_completion.saturating_mul(tally.estimate.choices);
        if !ends_with_connection || tally.estimate.completion <= tokens_per_minute {
            return None;
        }
        Some(Box::new(StreamCharge { tally: tally.clone(), tokens_per_minute, began: Instant::now() }))
    }

    /// What the attempt pays if it ends now. An absent unit stands for the whole hold.
    pub(crate) fn compute(&self) -> Amounts {
        let tally = &self.tally;
        let completion = self.tokens_per_minute.saturating_mul(self.count_minutes().into());
        if completion >= tally.estimate.completion {
            return tally.below_hold;
        }
        let tokens = tally.estimate.classes(completion);
        let micros = tally.bill(|pricing| pricing.bill(tokens, &AnswerNames::default(), true)).cost();
        let mut charge = Amounts::NONE;
        for (unit, amount) in [(Unit::Tokens, tokens.total()), (Unit::Micros, micros)] {
            let most = tally.below_hold.get(unit).or(tally.held.get(unit));
            charge.set(unit, most.map(|most| most.min(amount)));
        }
        charge
    }

    /// Passes the charge to `write` whenever another minute begins, until the future is dropped.
    pub(crate) async fn write_each_minute<F: Future>(&self, write: impl Fn(Amounts) -> F) -> ! {
        loop {
            sleep_until(self.began + MINUTE * self.count_minutes()).await;
            write(self.compute()).await;
        }
    }

    /// The minutes begun.
    fn count_minutes(&self) -> u32 {
        (self.began.elapsed().as_secs() / MINUTE.as_secs()) as u32 + 1
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::RefCell;
    use std::sync::Arc;

    use axum::http::HeaderMap;
    use holdfast_proto::ledger::plan::Price;
    use tokio::time::timeout;

    use super::*;
    use crate::llm::Form;

    /// Each token of the completion costs 2 micros, and the prompt is free.
    fn begin(fields: &str) -> Option<Box<StreamCharge>> {
        let body = format!(r#"{{"model":"a",{fields}}}"#);
        let parsed = ParsedRequest::read(Form::Chat, &HeaderMap::new(), body.into(), 4_096).unwrap();
        let price = Arc::new(Price { output: 2_000_000, ..Price::default() });
        let mut tally = UsageTally::new("acme".parse().unwrap(), &parsed, Some(Arc::clone(&price)), || None);
        tally.held = parsed.amounts(Some(&price));
        StreamCharge::begin(&parsed, &tally, 4_096)
    }

    #[tokio::test(start_paused = true)]
    async fn each_minute_adds_a_usual_completion_up_to_the_hold() {
        for (fields, seconds, completion) in [
            (r#""max_tokens":128000"#, 59, Some(4_096)),
            (r#""max_tokens":128000"#, 400, Some(28_672)),
            (r#""max_tokens":128000,"n":2"#, 60, Some(16_384)),
            (r#""max_tokens":8000"#, 60, None),
        ] {
            let charge = begin(&format!(r#""stream":true,{fields}"#)).unwrap();
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(charge.compute().get(Unit::Micros), completion.map(|tokens| 2 * tokens), "{fields}");
        }
        assert!(begin(r#""max_tokens":128000"#).is_none());
        assert!(begin(r#""stream":true"#).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_charge_is_written_when_a_minute_begins() {
        let charge = begin(r#""stream":true,"max_tokens":15000"#).unwrap();
        let written = RefCell::new(Vec::new());
        let writing =
            charge.write_each_minute(async |amounts| written.borrow_mut().push(amounts.get(Unit::Micros)));
        timeout(Duration::from_secs(200), writing).await.unwrap_err();
        assert_eq!(written.into_inner(), [Some(4 * 4_096), Some(6 * 4_096), None]);
    }
}
