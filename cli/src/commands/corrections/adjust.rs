//! `holdfast adjust`: adjustments of an account by an operator.
//!
//! The command changes one balance by hand, for example to grant capacity or to correct usage.

use std::sync::Arc;

use holdfast_client::{CallError, Client};
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::{Adjust, Adjustment, AdjustmentId};
use holdfast_proto::figures::warn_of_grant;
use holdfast_proto::json;

use crate::calls::{self, named_actor};
use crate::commands::limits::limit::Subject;
use crate::commands::{choices, money, warnings};
use crate::failure::{Failure, Outcome};
use crate::parse::{self, Amount};
use crate::settings::Settings;
use crate::show::adjustment_text;

/// Options of `adjust`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The limit's id in the plan
    limit: LimitId,
    #[command(flatten)]
    subject: Subject,
    /// Start of the accounting epoch; the adjustment is refused unless this is the current epoch
    #[arg(long, value_name = "INSTANT", value_parser = parse::instant_ms)]
    epoch: Option<u64>,
    /// The adjustment.
    #[command(flatten)]
    what: What,
    /// With --grant or --take: change the credits that never expire. The limit needs a period and the scope tenant
    #[arg(long)]
    lasting: bool,
    /// How long the boost lasts, from now
    #[arg(long = "for", conflicts_with = "until", value_name = "DURATION", value_parser = parse::duration_ms)]
    lasts: Option<u64>,
    /// When the boost ends
    #[arg(long, value_name = "INSTANT", value_parser = parse::instant_ms)]
    until: Option<u64>,
    /// Why you make the adjustment; stored with it
    #[arg(long)]
    reason: String,
    /// The adjustment's id, a ULID; repeat a command with the same id to get the same receipt [default: a new id]
    #[arg(long)]
    id: Option<AdjustmentId>,
    /// An idempotency key, such as the id of a payment. For a week, the same adjustment with this key is booked only once
    #[arg(long, conflicts_with_all = ["id", "lasts"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
}

/// Exactly one of these.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct What {
    /// Add capacity to the current epoch, for example 5000 or "12.50 EUR"; it repays debt first
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    grant: Option<Amount>,
    /// Take capacity from the current epoch; never creates debt
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    take: Option<Amount>,
    /// Add usage, as if a reservation had been settled with it
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    charge: Option<Amount>,
    /// Subtract usage that was booked in the current epoch
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    correct: Option<Amount>,
    /// Set the usage of the current epoch to this amount
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    set_used: Option<Amount>,
    /// Raise the limit by this amount for some time, for example "50 EUR" --for 1d; needs --for or --until
    #[arg(long, value_name = "AMOUNT", value_parser = parse::amount)]
    boost: Option<Amount>,
    /// End the boost that the adjustment with this id started
    #[arg(long, value_name = "ID")]
    end_boost: Option<AdjustmentId>,
}

/// Makes the adjustment and shows its receipt.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let client = calls::client(settings)?;
    let mut what = build_adjustment(&client, &args).await?;
    if args.lasting {
        what = what.to_lasting().ok_or_else(|| Failure::usage("--lasting is only for --grant and --take"))?;
    }
    let now_ms = client.ask_ledger_ms().await;
    let actor = named_actor()?;
    let subject = args.subject.to_lineage_id(&args.limit)?;
    let of_key = args.key.map(|key| AdjustmentId::from_key(subject.tenant.as_ref(), &key));
    let id = args.id.or(of_key).unwrap_or_else(|| AdjustmentId::from_parts(now_ms, rand::random()));
    let lineage = Arc::new(subject.key());
    let reason = args.reason;
    let adjust =
        Adjust { id, lineage, epoch_start_ms: args.epoch, what, actor, reason, labels: subject.labels() };
    let answer = match client.adjust(&adjust).await {
        Ok(answer) => answer,
        Err(error) => {
            let advice = match &error {
                // With the same id, a repeated command cannot book twice.
                CallError::Unknown(_) => {
                    Some(format!("Repeat the command with --id {id}: it is booked only once."))
                }
                _ if error.reason() == Some(holdfast_client::ErrorReason::Conflict) => Some(
                    "Nothing was changed. This key or id has booked another adjustment already. Use a new one.".to_owned(),
                ),
                CallError::Invalid(_) => choices::advise_on_adjustment(&client, &subject).await,
                _ => None,
            };
            let failure = calls::failure(&format!("adjust {id}"), error);
            return Err(advice.into_iter().fold(failure, Failure::advise));
        }
    };
    let adjustment = answer
        .adjustment
        .ok_or_else(|| Failure::failed("the cluster's answer has no receipt of the adjustment"))?;
    let money = money::load_format(settings, &client, [adjustment.unit]).await;
    settings
        .output
        .show(&json::Adjustment::of(answer.revision, &adjustment), || adjustment_text(&adjustment, &money))?;
    warnings::write(settings, warn_of_grant(&adjustment).map(str::to_owned).as_slice());
    money::warn_of_missing_currency(&money, &adjust.lineage.limit, args.what.amounts());
    Ok(())
}

impl What {
    /// The amount that was typed, if the adjustment has one.
    fn amounts(&self) -> impl Iterator<Item = &Amount> + Clone {
        let What { grant, take, charge, correct, set_used, boost, end_boost: _ } = self;
        [grant, take, charge, correct, set_used, boost].into_iter().flatten()
    }
}

async fn build_adjustment(client: &Client, args: &Args) -> Outcome<Adjustment> {
    let What { grant, take, charge, correct, set_used, boost, end_boost } = &args.what;
    // clap's `requires` does not check this: it ignores a required argument that conflicts with a given one.
    match (boost.is_some(), args.until.or(args.lasts).is_some()) {
        (true, false) => {
            return Err(Failure::usage("--boost needs an end: add --for DURATION or --until INSTANT"));
        }
        (false, true) => {
            return Err(Failure::usage(
                "--for and --until are only for --boost; other adjustments do not end",
            ));
        }
        _ => {}
    }
    let plan = money::read_plan_if_needed(client, args.what.amounts()).await?;
    let amount = |typed: &Option<Amount>| {
        typed.as_ref().map(|typed| money::resolve_limit_amount(typed, &args.limit, plan.as_ref())).transpose()
    };
    let boost = amount(boost)?.zip(args.until.or(calls::ledger_time_after(client, args.lasts).await));
    // clap allows exactly one of these options, so their order does not matter.
    amount(grant)?
        .map(Adjustment::Grant)
        .or(amount(take)?.map(Adjustment::Take))
        .or(amount(charge)?.map(Adjustment::Charge))
        .or(amount(correct)?.map(Adjustment::Correct))
        .or(amount(set_used)?.map(Adjustment::SetUsed))
        .or(boost.map(|(amount, until_ms)| Adjustment::Boost { amount, until_ms }))
        .or(end_boost.map(|boost| Adjustment::EndBoost { boost }))
        .ok_or_else(|| Failure::usage("no adjustment is given: add one, for example --grant AMOUNT"))
}
