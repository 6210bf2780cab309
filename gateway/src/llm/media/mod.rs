//! Images, speech, transcription, rerank and moderation: what a request is expected to use, and what its answer says.
//!
//! Depending on the model, providers bill these by tokens or by *pieces*: images, pixels, characters, seconds or
//! searches. So a request is measured in both ways, and the price of its model decides which of the numbers count.
//! docs/reference/costs.md lists the assumptions.

mod multipart;
mod request;
mod sound;
mod told;

use holdfast_proto::ledger::plan::{Metered, Price, TokenClasses};
use serde::{Deserialize, Serialize};

pub(crate) use multipart::Multipart;
pub(in crate::llm) use request::image_tokens;
pub(crate) use told::MediaAnswer;

/// The options that a provider chooses from if a request for images leaves them open. The first is assumed if nobody names one.
const QUALITIES: [&str; 4] = ["standard", "low", "medium", "high"];
const SIZES: [&str; 3] = ["1024x1024", "1024x1536", "1536x1024"];

/// Quantities that are parts of a class of tokens.
const OF_TOKENS: [&str; 2] = ["image_input", "image_output"];

/// What a path makes or reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Medium {
    Images,
    Speech,
    /// Also translations.
    Transcript,
    Rerank,
    Moderation,
}

/// A request for a medium.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Media {
    pub(crate) medium: Medium,
    /// What it is expected to use, in tokens and in pieces, with the options that it names.
    pub(crate) expected: Metered,
    /// Whether it asks for an answer that is plain text.
    pub(crate) is_text: bool,
    /// Whether it names a second model, which writes an SVG.
    pub(crate) has_author: bool,
}

impl Medium {
    /// The quantities by which providers bill it, if not by tokens.
    pub(crate) fn pieces(self) -> &'static [&'static str] {
        match self {
            Medium::Images => &["images", "pixels"],
            Medium::Speech => &["characters", "seconds"],
            Medium::Transcript => &["seconds"],
            Medium::Rerank => &["search_units"],
            Medium::Moderation => &[],
        }
    }

    /// The model that providers take if a request names none.
    pub(crate) fn default_model(self) -> Option<&'static str> {
        match self {
            Medium::Moderation => Some("omni-moderation-latest"),
            Medium::Images | Medium::Speech | Medium::Transcript | Medium::Rerank => None,
        }
    }
}

impl Media {
    /// What to reserve: the expected usage with the most expensive options that the provider may choose.
    pub(crate) fn usage_to_hold(&self, price: Option<&Price>) -> Metered {
        let all = self.choices().into_iter().map(|choice| self.keep_priced_usage(choice, price));
        all.max_by_key(|choice| price.map_or(0, |price| price.bill(choice).cost())).unwrap_or_default()
    }

    /// Whether a price has something for what the request certainly uses. A price of 0 for everything makes a model free on purpose.
    pub(crate) fn is_priced_by(&self, price: &Price) -> bool {
        price.charges_as(&Price::default())
            || self.choices().iter().any(|choice| self.has_price(choice, price))
    }

    fn has_price(&self, usage: &Metered, price: &Price) -> bool {
        let mut main = usage.clone();
        // The prompt is the smallest part of what an image or a speech costs.
        if matches!(self.medium, Medium::Images | Medium::Speech) {
            main.tokens.input = 0;
            main.quantities.retain(|name, _| name != "image_input" && name != "input_images");
        }
        price.bill(&main).cost() > 0 || self.is_by_pieces(usage, price)
    }

    /// Whether the price has a rate for one of the medium's pieces, with the options of `usage`.
    fn is_by_pieces(&self, usage: &Metered, price: &Price) -> bool {
        self.medium.pieces().iter().any(|name| {
            let one = Metered { options: usage.options.clone(), ..Metered::default() }.with(name, 1);
            price.bill(&one).unpriced().next().is_none()
        })
    }

    /// The expected usage with each choice of the options that the request leaves open.
    fn choices(&self) -> Vec<Metered> {
        if self.medium != Medium::Images {
            return vec![self.expected.clone()];
        }
        let all = QUALITIES.iter().flat_map(|quality| SIZES.map(|size| (*quality, size)));
        all.map(|(quality, size)| request::with_options(self.expected.clone(), quality, size)).collect()
    }

    /// Leaves out the gateway's own numbers that the price does not ask for. So a model that is billed by the piece books no
    /// estimated tokens, and one that is billed by tokens has no pieces without a price.
    fn keep_priced_usage(&self, mut usage: Metered, price: Option<&Price>) -> Metered {
        let Some(price) = price else { return usage };
        let mut only_tokens = usage.clone();
        only_tokens.quantities.retain(|name, _| OF_TOKENS.contains(&name.as_str()));
        if self.is_by_pieces(&usage, price) && price.bill(&only_tokens).cost() == 0 {
            usage.tokens = TokenClasses::default();
            usage.quantities.retain(|name, _| !OF_TOKENS.contains(&name.as_str()));
        }
        usage.quantities.retain(|name, _| price.names(name));
        usage
    }
}
