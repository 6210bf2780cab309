//! `holdfast explain`: what the ledger would do with a request, and why.
//!
//! `document!` builds a JSON object with the syntax of a struct. `..part` adds the members of another object.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::tools::misplaced_keys::check_model_is_no_key;
use holdfast_client::{Client, Key, SentLabels, Unit, v1};
use holdfast_gateway::explain::{Knowledge, Prediction, Trial};
use holdfast_ledger::command::Request;
use holdfast_ledger::credential::Holder;
use holdfast_ledger::ids::{CredentialId, ModelName, RegionName, RouteName, TenantId, UpstreamName, UserId};
use holdfast_ledger::plan::Plan;
use holdfast_proto::json;
use holdfast_proto::words::Word;
use holdfast_review::if_there;

use crate::calls::{self, read_active_plan};
use crate::commands::access::key;
use crate::commands::labels::LabelArgs;
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::document;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;
use crate::show::{Money, amounts_text, explanation_text, name, owner_text};

const EXAMPLES: &str = "Examples:
  holdfast explain --key ci --route chat.generate --model gpt-5 --amount tokens=4000
  holdfast explain --tenant web --user ada --route chat.generate --label run=r1 --amount micros=\"0.25 USD\"

The exit code is 0 also if the request would be refused.";

/// Aliases and upstreams are in the gateways' configuration, which the ledger does not have.
const NO_ALIASES: &str = "This command knows no aliases, and only the upstreams that have lately answered a model. The console and the admin API's `POST /explain` check them too.";

/// Options of `explain`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, group(clap::ArgGroup::new("who").required(true).args(["tenant", "key"])))]
#[command(mut_arg("labels", |arg| arg.help("A label of the caller or of its key, for example run=r1; may be repeated")))]
pub struct Args {
    /// The tenant that pays
    #[arg(long)]
    tenant: Option<TenantId>,
    /// The name of the caller's key, which gives the tenant, the user and its labels. A key that does not work gets a refusal
    #[arg(long, value_name = "NAME")]
    key: Option<CredentialId>,
    /// The tenant's user
    #[arg(long)]
    user: Option<UserId>,
    /// The route of the request, for example chat.generate
    #[arg(long)]
    route: RouteName,
    /// The model of the request
    // Not a `ModelName`, because clap repeats a wrong value in its error, and this one may be an API key.
    #[arg(long)]
    model: Option<String>,
    /// The region that serves the request
    #[arg(long)]
    region: Option<RegionName>,
    /// Decide as if only this upstream had the model [default: show the quotas of all upstreams that the plan names]
    #[arg(long, value_name = "NAME", requires = "model")]
    upstream: Option<UpstreamName>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Amount of a unit, for example tokens=1200; may be repeated. requests and slots are 1 by default, and micros are the price of
    /// the tokens
    #[arg(long = "amount", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    amounts: Vec<UnitAmount>,
    /// Accept less than --amount, but at least this, for example tokens=200; may be repeated
    #[arg(long = "min", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    minimum: Vec<UnitAmount>,
    /// How many of the tokens are the prompt. They have the model's price for input, and the others that for output
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = parse::whole_number)]
    prompt_tokens: u64,
}

/// Shows the limits and the decision.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let model = args.model.as_deref().map(parse_model).transpose()?;
    let typed_labels = args.labels.read()?;
    let client = calls::client(settings)?;
    let plan = read_active_plan(&client).await?;
    let mut warnings = Vec::new();
    let mut labels_by_source = plan.sort_labels(&typed_labels);
    let key = match &args.key {
        Some(id) => Some(key::read(&client, id).await?),
        None => None,
    };
    let (tenant, user) =
        resolve_caller(&client, &plan, &args, key.as_ref(), &mut labels_by_source, &mut warnings).await?;
    let parse_amounts = |parts| parse::amounts(parts, plan.currency.as_deref()).map_err(Failure::usage);
    let amounts = parse_amounts(&args.amounts)?;
    let minimum = parse_amounts(&args.minimum)?;
    let Args { route, region, prompt_tokens, upstream, .. } = args;
    if prompt_tokens > amounts.get(Unit::Tokens).unwrap_or_default() {
        return Err(Failure::usage(
            "--prompt-tokens is a part of the tokens; add --amount tokens=N with at least as many",
        ));
    }
    let names_money = amounts.get(Unit::Micros).is_some();
    let request = Request {
        tenant,
        user,
        route,
        model,
        region,
        labels: labels_by_source,
        other_names: Default::default(),
        amounts,
        minimum,
        hold_ttl_ms: None,
    };
    let notes = Vec::from_iter(request.model.is_some().then(|| NO_ALIASES.to_owned()));
    let trial = Trial {
        client: &client,
        policy: &*read_policy(&client, &plan, &request).await?,
        knowledge: Knowledge::Plan { upstream: upstream.as_ref().map(UpstreamName::as_str) },
        prompt_tokens,
        is_thorough: true,
    };
    let prediction = trial.explain(request, key.as_ref()).await;
    let Prediction { answer, request, warnings: predicted_warnings, .. } =
        prediction.map_err(|error| calls::failure("explain", error))?;
    warnings.extend(predicted_warnings);
    warnings.extend(check_missing_units(&answer, &request));
    let is_priced = !names_money && request.amounts.get(Unit::Micros).is_some();
    let price_note = if is_priced { describe_pricing(prompt_tokens) } else { String::new() };

    let wire = v1::Request::from(&request);
    let explained = json::Explained::of(&answer);
    let document = document! { ..explained, tenant: wire.tenant, user: wire.user, currency: plan.currency, notes?: notes };
    let money = Money::new(Some(plan));
    warnings::show(settings, document, &warnings, || {
        let v1::Request { tenant, user, model, region, amounts, .. } = wire;
        let labels = answer.labels.clone();
        let subject =
            v1::LimitSubject { tenant: Some(tenant), user, model, region, labels, ..Default::default() };
        let mut head = format!("{} on the route {}\n", owner_text(&subject), name(&answer.route));
        if request.amounts.iter().next().is_some() {
            head += &format!("asks for {}{price_note}\n", amounts_text(amounts.as_ref(), &money));
        }
        let mut text = format!("{head}\n{}", explanation_text(&answer, &money));
        for note in &notes {
            text += &format!("{note}\n");
        }
        text
    })
}

fn parse_model(text: &str) -> Outcome<ModelName> {
    check_model_is_no_key(text).map_err(|error| Failure::usage(format!("--model {}", error.problem)))?;
    text.parse().map_err(|error| Failure::usage(format!("--model {text:?} is wrong: {error}")))
}

/// The policy for a request. The tenant's tier decides about its models, and a command may have set it.
async fn read_policy(client: &Client, plan: &Plan, request: &Request) -> Outcome<Arc<Policy>> {
    let rules_version = client.rules_in_force().await.unwrap_or(0);
    let mut policy = Policy::for_plan(Arc::new(plan.clone()), rules_version);
    if request.model.is_some() {
        let answer = if_there(client.tenant(request.tenant.as_str(), None).await);
        let answer = answer.map_err(|error| calls::failure("explain", error))?;
        if let Some(entry) = answer.and_then(|answer| answer.tenant) {
            policy.add_record(&entry);
        }
    }
    Ok(Arc::new(policy).at(client.ledger_ms()))
}

/// Who makes the request. Adds the labels of its key to `labels`.
async fn resolve_caller(
    client: &Client,
    plan: &Plan,
    args: &Args,
    key: Option<&Key>,
    labels: &mut SentLabels,
    warnings: &mut Vec<String>,
) -> Outcome<(TenantId, Option<UserId>)> {
    let Some(key) = key else {
        let tenant =
            args.tenant.clone().ok_or_else(|| Failure::usage("no caller is given: add --tenant or --key"))?;
        warnings.extend(warnings::unknown_tenant(client, plan, tenant.as_str()).await);
        return Ok((tenant, args.user.clone()));
    };
    let id = &key.id;
    if args.user.is_some()
        && matches!(key.holder, Holder::Tenant { user: None, .. })
        && !key.options.names_users
    {
        warnings.push(format!(
            "key {id} was made without --names-users, so a request that a gateway forwards has no user"
        ));
    }
    key.caller(args.user.clone(), labels).map_err(|problem| {
        Failure::usage(problem).advise("To try another caller, use --tenant in place of --key.")
    })
}

fn describe_pricing(prompt: u64) -> String {
    match prompt {
        0 => " (all tokens at the price of output; --prompt-tokens says how many are input)".to_owned(),
        _ => format!(" ({prompt} tokens at the price of input, the others at that of output)"),
    }
}

/// A warning about units that limits count and the request does not name. A gateway's request has them, and may get another decision.
fn check_missing_units(answer: &v1::ExplainResponse, request: &Request) -> Option<String> {
    let lacks = |unit: Unit| {
        let mut skipped_limits = answer.limits.iter().filter(|limit| limit.asked.is_none());
        skipped_limits.any(|limit| limit.quota.as_ref().is_some_and(|line| line.unit == unit.number()))
    };
    let warning = match (request.amounts.get(Unit::Tokens), lacks(Unit::Micros), &request.model) {
        (Some(_), true, Some(model)) => {
            format!(
                "the plan has no price for the model {model:?}, so a gateway refuses the request, unless that is an alias"
            )
        }
        (Some(_), true, None) => "the tokens have no price without a model; add --model".to_owned(),
        (None, lacks_money, _) if lacks_money || lacks(Unit::Tokens) => {
            let tokens = crate::show::unit_name::of_tokens();
            format!("some limits are not asked, since the request names no {tokens}; add --amount {tokens}=N")
        }
        _ => return None,
    };
    Some(warning)
}
