//! `holdfast prices set`: puts the price of one model into the active plan.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::Path;

use holdfast_client::admission::engine::policy::{ModelSettings, resolve};
use holdfast_ledger::ids::ModelName;
use holdfast_ledger::{Plan, Unit};
use holdfast_proto::json;
use holdfast_review::Review;

use super::Target;
use crate::calls;
use crate::commands::limits::plan::{publish, published_text};
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::prices::write_money;
use crate::settings::Settings;

/// Options of `prices set`.
#[derive(Debug, clap::Args)]
pub struct Set {
    /// The model's name at its provider, or a pattern such as "qwen*"
    model: ModelName,
    /// The price of a million input tokens, such as "0.10 USD", or 0
    #[arg(long, value_name = "MONEY")]
    input: String,
    /// The price of a million output tokens
    #[arg(long, value_name = "MONEY")]
    output: String,
    /// The price of a million cached input tokens [default: as before, or else that of input]
    #[arg(long, value_name = "MONEY")]
    cached: Option<String>,
    /// The model's longest prompt. A request that links to a document holds this much
    #[arg(long, value_name = "TOKENS")]
    input_max: Option<NonZeroU32>,
    /// The model's longest answer. A request without a maximum holds up to this much
    #[arg(long, value_name = "TOKENS")]
    output_max: Option<NonZeroU32>,
}

/// Runs the command.
pub async fn run(settings: &Settings, args: Set) -> Outcome {
    let client = calls::client(settings)?;
    let failed = |error| calls::failure("prices set", error);
    let generation = client.plans().await.map_err(failed)?.generation;
    let active = client.plan(None).await.map_err(failed)?;
    let target = Target::parse(Path::new("the active plan"), active.document)?;
    let currency = target.plan.currency.as_deref().ok_or_else(|| {
        Failure::failed("the active plan has no currency")
            .advise("Add a line such as `currency: USD` to the plan.")
    })?;

    let mut values = BTreeMap::new();
    for (key, typed) in [("input", Some(args.input)), ("output", Some(args.output)), ("cached", args.cached)]
    {
        if let Some(typed) = typed {
            values.insert(key.to_owned(), write_money(parse_money(key, &typed, currency)?, currency));
        }
    }
    for (key, tokens) in [("input_max", args.input_max), ("output_max", args.output_max)] {
        values.extend(tokens.map(|tokens| (key.to_owned(), tokens.to_string())));
    }

    // Codex offers a web search in each request, and a gateway refuses a tool without a price. One's own server has no such fee.
    let is_own_model = target
        .plan
        .prices
        .as_ref()
        .is_none_or(|book| resolve(book, &ModelSettings::default(), args.model.as_str()).price.is_none());
    if is_own_model {
        values.insert("each".to_owned(), "{ web_search_requests: 0 }".to_owned());
    }

    let path = ["prices", "models", args.model.as_str()];
    let before = Review::of(&target.document);
    let edited = before
        .as_ref()
        .and_then(|before| before.edit(&target.document, &path, &mut values))
        .ok_or_else(|| {
            Failure::failed("the active plan is laid out in a way that cannot be changed here").advise(
                "Nothing was changed. Add the price with `holdfast plan get` and `holdfast plan apply`.",
            )
        })?;
    let mut problems = Vec::new();
    let kept = before.as_ref().map(|before| before.list_kept_keys(&path, &values)).unwrap_or_default();
    if !kept.is_empty() {
        problems.push(format!(
            "the model keeps its other prices: {}; to change them, edit the plan",
            kept.join(", ")
        ));
    }
    let answer = publish(&client, &edited, Some(generation), false).await?;
    let side_effects = Review::of(&edited).map(|after| after.list_edit_warnings(&target.plan));
    problems.extend(side_effects.into_iter().flatten().map(|warning| warning.problem));
    let text = || published_text(&answer, &format!("the price of {:?}", args.model));
    warnings::show(settings, json::Changed::published(&answer), &problems, text)
}

/// In a plan, a bare number counts millionths. Nobody means that here.
fn parse_money(option: &str, typed: &str, currency: &str) -> Outcome<u64> {
    let typed = typed.trim();
    match typed.parse::<f64>() {
        Ok(0.0) => Ok(0),
        Ok(_) => Err(Failure::usage(format!("--{option} {typed} has no currency"))
            .advise(format!("Write --{option} \"{typed} {currency}\"."))),
        Err(_) => Plan::parse_amount(typed, Unit::Micros, Some(currency))
            .map_err(|problem| Failure::usage(format!("--{option} {problem}"))),
    }
}
