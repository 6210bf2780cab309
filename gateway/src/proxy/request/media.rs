//! Requests for images, speech, transcripts, ranks and moderations. They take the same steps as a chat. This module reads them.
//!
//! The *author* is a second model that an image request may name to write an SVG.

use axum::http::HeaderMap;
use bytes::Bytes;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_proto::ledger::plan::{Metered, Price};

use super::parsed::ParsedRequest;
use super::prices::{Prices, no_price};
use crate::answer::{ErrorAnswer, format_for_message, refuse_key_as_model};
use crate::config::{PathRule, Requests};
use crate::llm::{Body, BodyError, Estimate, Form, MEDIA_FORM, Media, Multipart, PathKind};

/// Tokens that are held for the model that writes an SVG.
const AUTHOR: Estimate = Estimate { prompt: 2_000, completion: 8_000, choices: 1 };

/// Replaces a multipart body by the JSON of its fields, so that all further steps can read it. The files wait beside it.
pub(crate) async fn unpack(
    headers: &mut HeaderMap,
    bytes: Bytes,
    settings: &Requests,
) -> Result<(Bytes, Option<Box<Multipart>>), ErrorAnswer> {
    let upload = Multipart::read(headers, bytes).await?;
    if upload.text_bytes() > settings.body_bytes_max {
        return Err(ErrorAnswer::too_large("the text beside the files", settings.body_bytes_max));
    }
    Ok((upload.fields(), Some(Box::new(upload))))
}

/// Parses a body, unless its path forwards it unread.
pub(crate) fn parse(rule: &PathRule, bytes: &Bytes) -> Result<Option<Body>, BodyError> {
    (rule.admission_form() != Form::Plain).then(|| Body::from_bytes(bytes.clone())).transpose()
}

/// Reads a request to any path. `body` is the result of [`parse`].
pub(crate) fn read(
    rule: &PathRule,
    headers: &HeaderMap,
    (bytes, body, upload): (Bytes, Option<Body>, Option<Box<Multipart>>),
    completion_default: u64,
) -> Result<ParsedRequest, ErrorAnswer> {
    let Some(mut body) = body else {
        return Ok(ParsedRequest { upload, ..ParsedRequest::from_unread_body(bytes) });
    };
    let Some(PathKind::Media(medium)) = rule.kind() else {
        return Ok(ParsedRequest {
            upload,
            ..ParsedRequest::from_body(rule.form, headers, body, completion_default)?
        });
    };
    // The upstream is told the model too, since its own default may cost more.
    if let Some(model) = medium.default_model()
        && body.raw("model").is_none()
    {
        body.set("model", &model);
    }
    let author = Media::author(&body);
    if let Some(author) = &author {
        refuse_key_as_model(author)?;
    }
    let media = Some(Box::new(Media::read(medium, &body, upload.as_deref())?));
    Ok(ParsedRequest {
        media,
        upload,
        requested: Metered::default(),
        other_models: author.into_iter().collect(),
        prices: Prices::default(),
        ..ParsedRequest::from_body(MEDIA_FORM, headers, body, completion_default)?
    })
}

/// Estimates the tokens of a request for a medium, which depend on how its model is billed. `price`: `None` if no limit counts money.
///
/// # Errors
/// The price has nothing for what the request certainly uses.
pub(crate) fn fit_to_price(
    policy: &Policy,
    parsed: &mut ParsedRequest,
    price: Option<&Price>,
) -> Result<(), ErrorAnswer> {
    let (Some(media), Some(model)) = (&parsed.media, &parsed.model) else { return Ok(()) };
    // Without an author, the other models are those that an alias has at further upstreams.
    let alias_models = parsed
        .prices
        .others
        .iter()
        .filter(|_| !media.has_author)
        .map(|(model, price)| (model.as_str(), &**price));
    let unpriced = price.and_then(|main_price| {
        [(model.as_str(), main_price)]
            .into_iter()
            .chain(alias_models)
            .find(|(_, price)| !media.is_priced_by(price))
    });
    if let Some((model, _)) = unpriced {
        let options = media
            .expected
            .options
            .iter()
            .map(|(name, value)| format!(", {name}={}", format_for_message(value)));
        return Err(no_price(&format!(
            "what this request uses with the model {:?}{}; it needs one for {}, or for tokens of this kind",
            format_for_message(model),
            options.collect::<String>(),
            [media.medium.pieces(), &["requests"]].concat().join(", ")
        )));
    }
    let tokens = media.usage_to_hold(policy.price(model.as_str()).as_deref()).tokens;
    parsed.estimate = Estimate { prompt: tokens.prompt(), completion: tokens.completion(), choices: 0 };
    Ok(())
}

/// The money that is held for a medium.
pub(crate) fn max_cost(media: &Media, price: &Price, prices: &Prices) -> u64 {
    let others = || prices.others.iter().map(|(_, price)| &**price);
    let cost = |price: &Price, used: Metered| price.bill_at_dearest(&prices.upstreams, &used).cost();
    let media_cost = others().chain([price]).map(|price| cost(price, media.usage_to_hold(Some(price)))).max();
    if !media.has_author {
        return media_cost.unwrap_or(0);
    }
    let author_cost = others().map(|price| cost(price, Metered::of(AUTHOR.classes(AUTHOR.completion)))).max();
    media_cost.unwrap_or(0).saturating_add(author_cost.unwrap_or(0))
}
