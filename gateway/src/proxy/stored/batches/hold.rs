//! Computes the hold for a new batch. Each of its requests counts at the batch price of its model.

use std::collections::BTreeMap;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::plan::{Metered, Price};

use super::AdmissionContext;
use super::lines::{Lines, add_line_number};
use crate::answer::{ErrorAnswer, format_for_message};
use crate::llm::{BATCH_TIER, BatchRequests, Estimate, PathKind};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::request::{media, prices};
use crate::proxy::usage::batch_hold::BatchHold;
use crate::proxy::usage::hold::find_prices;
use crate::upstream::Upstream;

impl BatchHold {
    /// Prices the lines. Gives the request its model, its prices and its amounts.
    ///
    /// # Errors
    /// A model is not allowed or has no price, or the limits tell the models of the batch apart.
    pub(super) async fn from_lines(
        lines: &Lines<'_>,
        upstream: &Upstream,
        batch_request: &mut ParsedRequest,
        context: &mut AdmissionContext<'_>,
    ) -> Result<BatchHold, ErrorAnswer> {
        check_allowed(lines, upstream, context)?;
        let AdmissionContext { store, policy, request, .. } = context;

        // Find the names under which the limits count the batch.
        let provider_name = |name: &String| upstream.config.model_for(name).to_owned();
        let names: Vec<String> =
            lines.models.iter().chain(lines.named.difference(&lines.models)).map(provider_name).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (first, further) = names.split_at(names.len().min(1));
        // Without a price for each model, the bill could not tell that the batch has several.
        let has_all_prices = names.iter().all(|model| policy.price(model).is_some());
        let names = policy.name_models(request, first, further);
        let names = names.map_err(|ambiguous| ErrorAnswer::ambiguous_model(&ambiguous))?;
        request.model = names.counted;
        request.other_names = names.others;

        // Add up the most that each line may use and cost, and collect the prices of all models.
        let mut estimate = Estimate::default();
        let mut micros = 0_u64;
        let mut others = BTreeMap::new();
        for at in 0..lines.len() {
            let (_, mut line) = lines.read(at).await?;
            line.model = line.model.and_then(|model| provider_name(&model.to_string()).parse().ok());
            line.prices.upstreams = vec![upstream.config.name.clone()];
            line.other_models = line.other_models.iter().map(provider_name).collect();
            let price = find_prices(policy, request, &mut line, &store.services.config.requests);
            let price = price.map_err(add_line_number(at))?;
            if line.media.is_none()
                && line.body.as_ref().is_some_and(|body| body.names_unseen_content(lines.batches.api))
            {
                line.estimate.prompt =
                    input_max(&line, policy).map_err(add_line_number(at))?.max(line.estimate.prompt);
            }
            micros = micros.saturating_add(price.as_ref().map_or(0, |price| max_cost(&mut line, price)));
            estimate.prompt = estimate.prompt.saturating_add(line.estimate.prompt);
            estimate.completion = estimate.completion.saturating_add(line.estimate.completion);
            let model = line.model.as_ref().map(ToString::to_string).unwrap_or_default();
            others.extend(
                policy.price(&model).map(|price| (model, price)).into_iter().chain(line.prices.others),
            );

            // The first line gives the batch its main model and price.
            if at == 0 {
                batch_request.model = line.model;
                *context.price = price;
            }
        }

        // Write the results into the request.
        let main_model = batch_request.model.as_ref().map_or("", |model| model.as_str());
        others.remove(main_model);
        batch_request.prices.is_final = has_all_prices && policy.resolve(main_model).is_final;
        batch_request.estimate = estimate;
        batch_request.prices.others = others.into_iter().collect();
        let requests = lines.len() as u64;
        let tokens = estimate.total().max(1);
        request.amounts = Amounts::NONE.with(Unit::Requests, requests).with(Unit::Tokens, tokens);
        request.amounts.set(Unit::Micros, context.price.as_ref().map(|_| micros));
        let medium = if let Some(PathKind::Media(medium)) = lines.rule.kind() { Some(medium) } else { None };
        let path = lines.batches.path.to_owned();
        let form = lines.rule.admission_form();
        Ok(BatchHold { path, form, medium, requests, tokens, micros })
    }
}

fn check_allowed(
    lines: &Lines<'_>,
    upstream: &Upstream,
    context: &AdmissionContext<'_>,
) -> Result<(), ErrorAnswer> {
    let allowed = context.policy.allowed_models(context.request);
    for name in &lines.named {
        let Some(list) = allowed.find_refusing_list(name, upstream.config.model_for(name)) else { continue };
        // The upload of a file has replaced aliases with the provider's names. So there a model is also allowed if one
        // of its aliases is.
        let is_renamed = lines.batches.requests != BatchRequests::Inline;
        let mut aliases = upstream.config.aliases.iter().filter(|(_, model)| is_renamed && *model == name);
        if !aliases.any(|(alias, model)| allowed.find_refusing_list(alias, model).is_none()) {
            return Err(ErrorAnswer::model_not_allowed(name, list));
        }
    }
    Ok(())
}

/// The longest prompt that the models of a line accept. This much is reserved for a line whose prompt the gateway
/// cannot measure. For a single request, a missing size is assumed. But a batch would overrun that once for each line.
fn input_max(line: &ParsedRequest, policy: &Policy) -> Result<u64, ErrorAnswer> {
    let mut models =
        line.model.iter().map(|model| model.as_str()).chain(line.other_models.iter().map(String::as_str));
    models.try_fold(0, |longest: u64, model| {
        let known = policy.price(model).and_then(|price| price.input_max);
        known.map(|tokens| tokens.max(longest)).ok_or_else(|| {
            prices::missing_price_error(format!(
                "the request names stored content or a document by id or URL, and the plan's price of {:?} has no input_max to hold for it; \
                 put the content into the request, or send it outside a batch",
                format_for_message(model)
            ))
        })
    })
}

/// The most that a line may cost.
fn max_cost(line: &mut ParsedRequest, price: &Price) -> u64 {
    if let Some(media) = &mut line.media {
        media.expected.options.insert("service_tier".to_owned(), BATCH_TIER.to_owned());
        return media::max_cost(media, price, &line.prices);
    }
    let used = Metered { tokens: line.estimate.classes(line.estimate.completion), ..line.requested.clone() };
    let used = used.with_option("service_tier", BATCH_TIER);
    let others = line.prices.others.iter().map(|(_, price)| &**price);
    others
        .chain([price])
        .map(|price| price.bill_at_dearest(&line.prices.upstreams, &used).cost())
        .max()
        .unwrap_or(0)
}
