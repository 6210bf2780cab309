//! `holdfast prices cost`: what a gateway would book for answers of a provider.

use std::io::BufRead;
use std::path::PathBuf;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_gateway::llm::{Body, Form, bill_of_answer};
use holdfast_ledger::Plan;
use holdfast_ledger::plan::{Bill, BillItem};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_proto::money::decimal;
use holdfast_proto::usage::GUESSED_PRICE;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::sync::Arc;

use crate::commands::limits::plan::{read_document, wrong_document};
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;

/// Options of `prices cost`.
#[derive(Debug, clap::Args)]
pub struct Cost {
    /// The plan with the prices
    #[arg(long)]
    plan: PathBuf,
}

/// One line of the input.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call {
    model: String,
    #[serde(default)]
    upstream: String,
    form: Option<Form>,
    request: Option<Body>,
    answer: Box<RawValue>,
}

/// Runs the command.
pub fn run(settings: &Settings, args: &Cost) -> Outcome {
    let text = read_document(&args.plan)?;
    let plan = Plan::parse(&text).map_err(|problems| wrong_document(&args.plan, &problems))?;
    let (Some(_), Some(currency)) = (&plan.prices, plan.currency.clone()) else {
        return Err(Failure::failed(format!("{} has no prices", args.plan.display())));
    };
    let policy = Arc::new(Policy::for_plan(Arc::new(plan), RULES_VERSION_MAX)).at(crate::prices::now_ms());
    for (index, line) in std::io::stdin().lock().lines().enumerate() {
        let line_failure =
            |problem: String| Failure::failed(format!("line {} of standard input: {problem}", index + 1));
        let line = line.map_err(|error| line_failure(error.to_string()))?;
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        let bill = calculate_bill(&policy, line).map_err(line_failure)?;
        let item =
            |item: &BillItem| json!({"name": item.name, "quantity": item.quantity, "price": item.price});
        let micros = bill.cost();
        let unpriced = bill.unpriced().collect::<Vec<_>>();
        let items: Vec<_> = bill.items.iter().map(item).collect();
        let factors: Vec<_> =
            bill.factors.iter().map(|(name, percent)| json!({"name": name, "percent": percent})).collect();
        let document = json!({"micros": micros, "unpriced": unpriced, "items": items, "factors": factors});
        let text = || {
            let missing: Vec<_> = unpriced.iter().filter(|name| **name != GUESSED_PRICE).collect();
            let guess_note = if missing.len() < unpriced.len() { ", at a guessed price" } else { "" };
            let missing_note =
                if missing.is_empty() { String::new() } else { format!("; no price for {missing:?}") };
            format!("{} {currency}{guess_note}{missing_note}\n", decimal(micros.into()))
        };
        if !settings.output.show_one(&document, text)? {
            break;
        }
    }
    Ok(())
}

fn calculate_bill(policy: &Policy, line: &str) -> Result<Bill, String> {
    let format_hint = r#"write {"model": "NAME", "answer": {"usage": …}}"#;
    let call: Call = serde_json::from_str(line).map_err(|error| format!("{error}; {format_hint}"))?;
    if policy.price(&call.model).is_none() {
        return Err(format!("the plan has no price for the model {:?}", call.model));
    }
    let request = call.request.map_or_else(|| Body::parse(b"{}"), Ok).map_err(|error| error.to_string())?;
    let bill = bill_of_answer(
        policy,
        call.form.unwrap_or(Form::Chat),
        (&call.model, &call.upstream),
        &request,
        call.answer.get().as_bytes(),
    );
    bill.ok_or_else(|| format!("the answer reports no tokens; {format_hint}"))
}
