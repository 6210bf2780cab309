//! `holdfast unknown resolve` without an id: ends all reservations with unknown usage that match a filter. The operator
//! states that each one used either what it had reserved, or nothing.

use holdfast_client::Client;
use holdfast_ledger::command::ResolveUnknown;
use holdfast_ledger::ids::{ActorName, GatewayName};
use holdfast_ledger::unit::{Amounts, Unit};
use holdfast_proto::v1;
use holdfast_review::twins;
use serde_json::json;

use super::{decode_receipt, has_ended, next_page_start, started};
use crate::calls::{self, named_actor};
use crate::commands::cluster::programs::Programs;
use crate::commands::corrections::CALLS_AT_ONCE;
use crate::commands::reservation::is_run_by;
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::{format_count, progress};
use crate::parse;
use crate::roll_call::RollCall;
use crate::settings::Settings;

/// Which reservations with unknown usage are meant: those that meet all conditions.
#[derive(Debug, clap::Args)]
#[group(id = "many", multiple = true, conflicts_with_all = ["id", "actual"], requires = "usage")]
pub struct Many {
    /// Instead of an id: all that this gateway has started
    #[arg(long, value_name = "NAME")]
    gateway: Option<GatewayName>,
    /// The gateway and its data directory are lost: also end its requests whose usage deadline has not passed
    #[arg(long, requires = "gateway", conflicts_with_all = ["id", "older_than", "all"])]
    lost: bool,
    /// Instead of an id: all of this tenant
    #[arg(long)]
    tenant: Option<String>,
    /// Instead of an id: all whose usage is unknown for at least this long
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    older_than: Option<u64>,
    /// Instead of an id: all with unknown usage
    #[arg(long, conflicts_with_all = ["gateway", "tenant", "older_than"])]
    all: bool,
}

/// The usage that is stated for each reservation.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(id = "usage", multiple = false, conflicts_with = "actual")]
pub struct Stated {
    /// The usage is what was reserved
    #[arg(long)]
    as_held: bool,
    /// Nothing was used, not even a request
    #[arg(long)]
    unused: bool,
}

impl Stated {
    /// Whether one of the flags is given.
    pub fn is_given(self) -> bool {
        self.as_held || self.unused
    }

    /// The usage of a reservation that holds these amounts.
    pub fn to_usage(self, held: &Amounts) -> Amounts {
        let spent = held.iter().filter(|(unit, _)| *unit != Unit::Slots);
        spent.fold(Amounts::NONE, |used, (unit, held)| used.with(unit, if self.as_held { held } else { 0 }))
    }
}

/// The ids of the reservations that were handled.
#[derive(Default)]
struct HandledIds {
    resolved: Vec<String>,
    /// The reservations that their own caller or the ledger ended before this command could.
    ended_meanwhile: Vec<String>,
    /// The reservations of the named gateway that were left, because their usage is not unknown.
    still_started: Vec<String>,
}

/// Resolves the matching reservations, oldest first. After a failure, repeating the command resolves the rest.
pub async fn run(settings: &Settings, many: &Many, stated: Stated, reason: &str) -> Outcome {
    let client = calls::client(settings)?;
    if many.lost
        && let Some(name) = &many.gateway
    {
        refuse_running_gateway(settings, name).await?;
    }
    let mut handled = HandledIds::default();
    if let Err(mut failure) = resolve_all(&client, many, stated, reason, &mut handled).await {
        if !handled.resolved.is_empty() {
            let done = format_count(handled.resolved.len(), "reservation");
            failure = failure.advise(format!("Resolved so far: {done}. Repeat the command for the rest."));
        }
        return Err(failure);
    }
    let HandledIds { resolved, ended_meanwhile, still_started } = &handled;
    let document =
        json!({"resolved": resolved, "ended_meanwhile": ended_meanwhile, "still_started": still_started});
    let mut unknown = Vec::new();
    if resolved.is_empty() && ended_meanwhile.is_empty() && still_started.is_empty() {
        refuse_misspelled_filter(&client, many).await?;
        if let Some(name) = &many.gateway {
            unknown.extend(warn_of_unknown_gateway(settings, name).await);
        }
    }
    warnings::show(settings, document, &unknown, || {
        let how = if stated.as_held { "as held" } else { "as unused" };
        let others = match ended_meanwhile.len() {
            0 => String::new(),
            count => format!("; {count} had ended meanwhile"),
        };
        let advice = explain_still_started(many, still_started.len());
        format!("{} resolved {how}{others}\n{advice}", format_count(resolved.len(), "reservation"))
    })
}

async fn refuse_misspelled_filter(client: &Client, many: &Many) -> Outcome {
    if let Some(tenant) = &many.tenant
        && let Some(refusal) = twins::find_tenant_refusal(client, tenant).await
    {
        return Err(Failure::usage(format!("unknown resolve: {refusal}")));
    }
    if let Some(gateway) = &many.gateway
        && let Some(other) = started::find_other_spelling(client, gateway).await?
    {
        return Err(Failure::usage(format!(
            "unknown resolve: the gateway \"{gateway}\" has nothing to resolve, and differs from \"{other}\" only in \
             case; use that spelling"
        )));
    }
    Ok(())
}

/// Members forget a gateway some time after it has stopped, so an unknown name is no error.
async fn warn_of_unknown_gateway(settings: &Settings, name: &GatewayName) -> Option<String> {
    let gateways = Programs::ask(settings, &RollCall::take(settings).await.ok()?).await.ok()?.all.gateways;
    let known = Vec::from_iter(gateways.iter().map(|gateway| gateway.name.as_str()));
    let advice =
        if known.is_empty() { String::new() } else { format!("; the nodes know {}", known.join(", ")) };
    (!known.contains(&name.as_str()))
        .then(|| format!("no gateway named {name} is known, and none has open reservations{advice}"))
}

/// A gateway that runs could no longer settle its requests, so their real usage would be lost.
async fn refuse_running_gateway(settings: &Settings, name: &GatewayName) -> Outcome {
    let programs = Programs::ask(settings, &RollCall::take(settings).await?).await?;
    if programs.all.gateways.iter().any(|gateway| gateway.connected && gateway.name == name.as_str()) {
        let failure = Failure::failed(format!("unknown resolve: the gateway {name} is still connected"));
        return Err(failure.advise(
            "Nothing was changed. Stop that gateway first. If it has just failed, try again in a minute.",
        ));
    }
    Ok(())
}

fn explain_still_started(many: &Many, count: usize) -> String {
    if count == 0 {
        return String::new();
    }
    let advice = if many.lost {
        "Batches and background responses stay open, so that another gateway can book their real usage."
    } else if many.older_than.is_some() {
        "If the gateway and its data directory are lost, repeat the command with --lost instead of --older-than."
    } else {
        "If the gateway and its data directory are lost, repeat the command with --lost."
    };
    format!(
        "This gateway still has {} whose usage deadline has not passed.\n{advice}\n",
        format_count(count, "started reservation")
    )
}

async fn resolve_all(
    client: &Client,
    many: &Many,
    stated: Stated,
    reason: &str,
    handled: &mut HandledIds,
) -> Outcome {
    let actor = named_actor()?;
    let tenant = many.tenant.as_deref();
    if let Some(gateway) = &many.gateway {
        if many.lost {
            let receipts = started::list(client, gateway, tenant).await?;
            started::report_unknown(client, &receipts).await?;
        }
        let receipts = started::list(client, gateway, tenant).await?;
        handled.still_started = receipts.into_iter().map(|receipt| receipt.id).collect();
    }
    let bar = progress("reservations resolved");
    let mut after = None;
    let mut until_ms = None;
    loop {
        let page = client.unknowns(tenant, after).await;
        let page = page.map_err(|error| calls::failure("unknown list", error))?;
        // The first page fixes the cut-off time, because the operator's decision does not cover usage that becomes
        // unknown while the command runs.
        let until_ms = *until_ms.get_or_insert(page.at_ms.saturating_sub(many.older_than.unwrap_or(0)));
        let old_enough = page.entries.iter().filter(|entry| entry.since_ms <= until_ms);
        let receipts = old_enough.filter_map(|entry| entry.receipt.as_ref());
        let matching =
            receipts.filter(|receipt| many.gateway.as_ref().is_none_or(|name| is_run_by(receipt, name)));
        let commands = matching.map(|receipt| command(receipt, stated, &actor, reason));
        for part in commands.collect::<Outcome<Vec<_>>>()?.chunks(CALLS_AT_ONCE) {
            resolve_part(client, part, handled).await?;
            bar.set_position(handled.resolved.len() as u64);
        }
        after = next_page_start(&page).filter(|cursor| cursor.since_ms <= until_ms);
        if after.is_none() {
            return Ok(());
        }
    }
}

fn command(
    receipt: &v1::Receipt,
    stated: Stated,
    actor: &ActorName,
    reason: &str,
) -> Outcome<ResolveUnknown> {
    let receipt = decode_receipt(receipt)?;
    let actual = stated.to_usage(&receipt.reserved);
    Ok(ResolveUnknown { id: receipt.id, actual, actor: actor.clone(), reason: reason.to_owned() })
}

/// Sends the commands concurrently. Records every handled id before it returns the first error.
async fn resolve_part(client: &Client, part: &[ResolveUnknown], handled: &mut HandledIds) -> Outcome {
    let requests = part.iter().cloned().map(|resolve| {
        let client = client.clone();
        async move { client.resolve_unknown(&resolve).await }
    });
    let mut outcome = Ok(());
    for (ResolveUnknown { id, .. }, answer) in part.iter().zip(calls::run_concurrently(requests).await?) {
        match answer {
            Ok(_) => handled.resolved.push(id.to_string()),
            Err(error) if has_ended(&error) => handled.ended_meanwhile.push(id.to_string()),
            Err(error) => outcome = outcome.and(Err(calls::failure(&format!("unknown resolve {id}"), error))),
        }
    }
    outcome
}
