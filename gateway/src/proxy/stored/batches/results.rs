//! Adds up what the requests of an ended batch have used.
//!
//! The tally has the batch's prices, and gets its final usage.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::Unit;
use holdfast_client::core::OperationEnd;
use holdfast_https::{PooledBody, with_causes};
use holdfast_proto::ledger::plan::{Bill, BillItem, Metered, Price, TOKENS_PER_PRICE};
use http_body_util::BodyExt;
use serde_json::json;
use tokio::time::timeout;

use crate::config;
use crate::large_work::run_blocking_if_large;
use crate::llm::{
    BATCH_TIER, BatchState, Media, MediaAnswer, Pricing, Usage, answer_in_result, read_named_answer,
};
use crate::proxy::usage::batch_hold::BatchHold;
use crate::proxy::usage::tally::UsageTally;

/// The usage of the results that were read so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchUsage {
    /// The requests whose answers report their usage.
    reported: u64,
    /// The requests whose answers report no usage. Each pays an equal part of the hold.
    unreported: u64,
    tokens: Usage,
    bill: Option<Bill>,
    is_estimate: bool,
    /// Whether the usage was read from the results, and not guessed.
    is_read: bool,
}

/// The price for the summed tokens of so many requests. A price for long prompts applies only if their average is that long.
fn price_for_sum(price: &Price, requests: u64) -> Price {
    let above = price.above.iter().map(|(tokens, long)| (tokens.saturating_mul(requests), long.clone()));
    let tables = price.tables.iter().map(|(when, table)| (when.clone(), price_for_sum(table, requests)));
    Price { above: above.collect(), tables: tables.collect(), ..price.clone() }
}

impl BatchUsage {
    /// Reads the results line by line, since they may have gigabytes.
    ///
    /// # Errors
    /// They did not arrive whole.
    pub(crate) async fn read(
        mut body: PooledBody,
        config: &config::Upstream,
        (tally, hold): (&UsageTally, &BatchHold),
        state: &BatchState,
    ) -> Result<BatchUsage, String> {
        let mut usage = BatchUsage { is_read: true, ..BatchUsage::default() };
        let mut line = Vec::new();
        let pause = Duration::from_millis(config.pause_ms);
        while let Some(frame) = timeout(pause, body.frame()).await.map_err(|_| "its results stalled")? {
            let bytes = frame.map_err(|error| with_causes(&error))?.into_data().unwrap_or_default();
            for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                // A line that is too long is cut, and so counts as one without usage.
                if line.len() as u64 <= config.answer_bytes_max {
                    line.extend_from_slice(piece);
                }
                if piece.ends_with(b"\n") {
                    run_blocking_if_large(line.len(), || {
                        usage.add_line(&std::mem::take(&mut line), tally, hold)
                    });
                }
            }
        }
        usage.add_line(&line, tally, hold);
        usage.unreported =
            usage.unreported.max(state.answered_count().unwrap_or(0).saturating_sub(usage.reported));
        Ok(usage)
    }

    /// The usage of a batch whose results are gone, or that has none.
    pub(crate) fn without_results(
        (tally, hold): (&UsageTally, &BatchHold),
        state: &BatchState,
    ) -> BatchUsage {
        let mut usage = BatchUsage::default();
        let answered = state.answered_count().unwrap_or(hold.requests);
        let mut tally = tally.clone();
        for price in tally.price.iter_mut().chain(tally.prices.others.iter_mut().map(|(_, price)| price)) {
            *price = Arc::new(price_for_sum(price, answered));
        }
        if answered > 0
            && usage.add_answer(json!({"usage": state.usage}).to_string().as_bytes(), &tally, hold)
        {
            return BatchUsage { reported: answered, is_estimate: true, ..usage };
        }
        BatchUsage { unreported: answered, is_read: answered == 0, ..usage }
    }

    /// False if the results were gone, so that the usage is a guess.
    pub(crate) fn is_read(&self) -> bool {
        self.is_read
    }

    fn add_line(&mut self, line: &[u8], tally: &UsageTally, hold: &BatchHold) {
        match answer_in_result(line) {
            Ok(None) => {}
            Ok(Some(answer)) if self.add_answer(answer, tally, hold) => self.reported += 1,
            _ if line.trim_ascii().is_empty() => {}
            _ => self.unreported += 1,
        }
    }

    /// Returns false if the answer reports no usage.
    fn add_answer(&mut self, answer: &[u8], tally: &UsageTally, hold: &BatchHold) -> bool {
        let (tokens, bill, model) = if let Some(medium) = hold.medium {
            let expected = Metered::default().with_option("service_tier", BATCH_TIER);
            let media = Media { medium, expected, is_text: false, has_author: false };
            let mut media_answer = MediaAnswer::default();
            media_answer.read_body(&media, answer, true);
            let (used, _) = media_answer.compute_usage(&media, tally.price.as_deref());
            let tokens = Usage { total: used.tokens.total(), classes: used.tokens };
            (tokens, tally.bill_of_media(&used, &media_answer), media_answer.names.model)
        } else {
            let (answer, mut names) = read_named_answer(hold.form, answer);
            let Some(usage) = answer.usage.filter(|usage| usage.total > 0) else { return false };
            // Set if the answer has a text and reports no tokens for it.
            let usage = usage.and_output(answer.completion.unwrap_or(0));
            self.is_estimate |= answer.completion > Some(0);
            names.charges.choose("service_tier", Some(BATCH_TIER));
            let total = usage.total.saturating_add(Pricing::tokens_outside_usage(&names));
            (
                Usage { total, ..usage },
                tally.bill(|pricing| pricing.bill(usage.classes, &names, false)),
                names.model,
            )
        };
        if tokens.total > 0 {
            self.tokens = self.tokens.plus(tokens);
            self.add_bill(bill, &model);
        }
        tokens.total > 0
    }

    fn add_bill(&mut self, bill: Bill, label: &str) {
        match &mut self.bill {
            Some(sum) => sum.add(bill, label),
            None => self.bill = Some(bill),
        }
    }

    /// How the batch has ended.
    pub(crate) fn into_operation_end(mut self, tally: &mut UsageTally) -> OperationEnd {
        let Some(hold) = tally.batch.clone() else { return tally.record_unknown_usage() };
        let unreported = self.unreported.min(hold.requests);
        let unreported_part = |held: u64| {
            (u128::from(held) * u128::from(unreported)).div_ceil(hold.requests.max(1).into()) as u64
        };
        if unreported_part(hold.micros) > 0 {
            // With this price, the item costs exactly its quantity in micros.
            let held = BillItem {
                name: "held_cost".into(),
                quantity: unreported_part(hold.micros),
                price: Some(TOKENS_PER_PRICE),
            };
            self.add_bill(Bill { items: vec![held], factors: Vec::new() }, "");
        }
        let tokens = self.tokens.total.saturating_add(unreported_part(hold.tokens));
        let actual = tally.book(tokens, self.tokens.classes, self.bill.unwrap_or_default());
        let requests = self.reported.saturating_add(unreported).max(1);
        OperationEnd {
            actual: actual.with(Unit::Requests, requests),
            estimated: self.is_estimate || unreported > 0,
        }
    }
}
