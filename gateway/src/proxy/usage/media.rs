//! Computes the usage and the bill of a media request, such as one for images or speech, from the provider's response.

use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::plan::{Bill, Metered, Price};

use super::tally::UsageTally;
use crate::large_work::run_blocking_if_large;
use crate::llm::{Media, MediaAnswer};

impl UsageTally {
    /// How a request for a medium has ended, by its whole answer.
    pub(crate) fn record_media_body(
        &mut self,
        media: &Media,
        headers: &HeaderMap,
        body: &[u8],
    ) -> OperationEnd {
        let mut answer = MediaAnswer::default();
        let kind = headers.get(CONTENT_TYPE).map(|kind| kind.as_bytes());
        let is_json = kind.is_some_and(|kind| kind.starts_with(b"application/json"));
        run_blocking_if_large(body.len(), || answer.read_body(media, body, is_json));
        self.record_media_answer(media, &answer)
    }

    pub(crate) fn record_media_answer(&mut self, media: &Media, answer: &MediaAnswer) -> OperationEnd {
        self.trail.record_names(&answer.names);
        let (used, estimated) = answer.compute_usage(media, self.price.as_deref());
        let svg_usage = answer.author.as_ref().map_or(0, |(_, svg_usage)| svg_usage.tokens.total());
        let bill = self.bill_of_media(&used, answer);
        OperationEnd {
            actual: self.book(used.tokens.total().saturating_add(svg_usage), used.tokens, bill),
            estimated,
        }
    }

    /// The bill of a medium, with that of the second model which the answer names.
    pub(crate) fn bill_of_media(&self, used: &Metered, answer: &MediaAnswer) -> Bill {
        let mut bill = self.bill(|pricing| pricing.bill_own(used));
        if let Some((model, svg_usage)) = &answer.author {
            let main = self.price.as_deref().cloned().unwrap_or_default();
            let priced = self
                .prices
                .pricing(self.model.as_ref().map_or("", |main| main.as_str()), &main)
                .bill_second(model, svg_usage);
            let unpriced =
                || Price::default().bill(&Metered::default().with("svg_tokens", svg_usage.tokens.total()));
            bill.add(priced.unwrap_or_else(unpriced), model);
        }
        self.as_reported(bill, &answer.names)
    }
}
