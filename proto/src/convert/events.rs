//! Events as messages for the event stream, webhooks and the history index.

use holdfast_ledger::adjust::{Adjust, Adjustment, AdjustmentReceipt};
use holdfast_ledger::answer::Tier;
use holdfast_ledger::credential::expiring::ExpiringKey;
use holdfast_ledger::event::{CredentialChange, Event, EventKind, FORECAST, Progress, REFUSING};
use holdfast_ledger::ids::{ActorName, TenantId};
use holdfast_ledger::labels::{AmountVersion, Labels, LineageId};
use holdfast_ledger::plan::Override;
use holdfast_ledger::plan::Wording;
use holdfast_ledger::record::{FreezeKind, FreezeScope, Lane};
use holdfast_ledger::shard::{ShardEvent, ShardStep};
use holdfast_ledger::unit::{Amounts, Unit};
use holdfast_ledger::usage::refund::Refund;

use crate::convert::labels::encode_labels;
use crate::convert::operators::encode_scope;
use crate::json::instant;
use crate::json::words::with_currency;
use crate::v1;
use crate::words::Word;

/// As [`encode_event`], with the plan's name for the unit in its text.
pub fn encode_worded_event(event: &Event, wording: &Wording) -> v1::Event {
    let wire = encode_event(event);
    v1::Event { text: wording.rename_in(&wire.text), ..wire }
}

/// Encodes an event with the fields of its kind and a text for people.
pub fn encode_event(event: &Event) -> v1::Event {
    let Event { sequence, at_ms, revision, kind } = event;
    let mut wire = describe_event(kind);
    if wire.shadow {
        // So that the text alone does not look like an alarm.
        wire.text += ", in the shadow lane";
    }
    v1::Event { sequence: *sequence, at_ms: *at_ms, revision: *revision, ..wire }
}

/// The tenant of an event, if it has one. [`EventKind::addressee`] also knows that of a reversal.
pub fn tenant_of(kind: &EventKind) -> Option<&TenantId> {
    kind.tenant()
}

/// All fields except the sequence number, revision and time.
fn describe_event(kind: &EventKind) -> v1::Event {
    if let Some(act) = describe_refund(kind).or_else(|| describe_expiring_key(kind)) {
        return act;
    }
    match kind {
        EventKind::Crossed { lineage, epoch_start_ms, percent, tier, progress } => v1::Event {
            epoch_start_ms: *epoch_start_ms,
            ..describe_ladder_event(lineage, *percent, *tier, progress.as_deref())
        },
        EventKind::Indebted { lineage, reservation } => v1::Event {
            kind: "INDEBTED".into(),
            reservation: reservation.map(|id| id.to_string()),
            text: match reservation {
                Some(id) => format!("in debt since the settlement of {id}"),
                None => "in debt since an operator's charge".to_owned(),
            },
            ..new_event_for_lineage(lineage)
        },
        EventKind::Repaid { lineage } => v1::Event {
            kind: "REPAID".into(),
            text: "the debt is repaid".into(),
            ..new_event_for_lineage(lineage)
        },
        EventKind::Forgiven { lineage, amount } => v1::Event {
            kind: "FORGIVEN".into(),
            amount: Some(amount.to_string()),
            text: format!("a debt of {amount} ended with its accounting epoch"),
            ..new_event_for_lineage(lineage)
        },
        EventKind::BoostEnded { lineage, boost } => v1::Event {
            kind: "BOOST_ENDED".into(),
            adjustment: Some(boost.to_string()),
            text: "the boost ended by its time".into(),
            ..new_event_for_lineage(lineage)
        },
        EventKind::Breached { reservation, scope, labels, lane, unit, limit, frozen } => {
            let exceeded_maximum = limit.as_ref().map_or_else(
                || "the execution hard cap".to_owned(),
                |limit| format!("the largest debt of {limit}"),
            );
            let outcome = match lane {
                Lane::Enforced => format!("; frozen: {}", frozen.as_str()),
                Lane::Shadow => String::new(),
            };
            v1::Event {
                kind: "BREACHED".into(),
                shadow: *lane == Lane::Shadow,
                limit: limit.as_ref().map(ToString::to_string),
                unit: unit.number(),
                reservation: Some(reservation.to_string()),
                text: format!(
                    "{reservation} on {:?} went past {exceeded_maximum} in {unit}{outcome}",
                    scope.route
                ),
                ..new_event_for_scope(scope, labels)
            }
        }
        EventKind::Frozen { scope, actor, reason, .. } if scope.kind == FreezeKind::Close => {
            v1::Event { kind: "TENANT_CLOSED".into(), ..describe_close(&scope.tenant, actor, reason) }
        }
        EventKind::Unfrozen { scope, actor, reason, .. } if scope.kind == FreezeKind::Close => {
            v1::Event { kind: "TENANT_REOPENED".into(), ..describe_close(&scope.tenant, actor, reason) }
        }
        EventKind::Unfrozen { scope, labels, actor, reason } => {
            v1::Event { kind: "UNFROZEN".into(), ..describe_operator_freeze(scope, labels, actor, reason) }
        }
        EventKind::Frozen { scope, labels, actor, reason } => {
            v1::Event { kind: "FROZEN".into(), ..describe_operator_freeze(scope, labels, actor, reason) }
        }
        EventKind::UnknownResolved { reservation, tenant, user, route, actor, reason } => v1::Event {
            kind: "UNKNOWN_RESOLVED".into(),
            tenant: Some(tenant.to_string()),
            user: user.as_ref().map(ToString::to_string),
            route: Some(route.to_string()),
            reservation: Some(reservation.to_string()),
            actor: Some(actor.to_string()),
            reason: Some(reason.clone()),
            text: format!("{reservation} on {route:?}, by {actor}: {reason}"),
            ..Default::default()
        },
        EventKind::Adjusted(receipt) => describe_adjustment(receipt),
        EventKind::PlanPublished { generation, forced, actor } => v1::Event {
            kind: "PLAN_PUBLISHED".into(),
            generation: Some(*generation),
            forced: *forced,
            actor: Some(actor.to_string()),
            text: format!("generation {generation}, by {actor}{}", if *forced { ", forced" } else { "" }),
            ..Default::default()
        },
        EventKind::RolledBack { generation, restored, first, actor } => v1::Event {
            kind: "ROLLED_BACK".into(),
            generation: Some(*generation),
            restored: Some(*restored),
            first_rolled_back: Some(*first),
            actor: Some(actor.to_string()),
            text: format!(
                "generations {first} to {}, back to {restored}, by {actor}",
                generation.saturating_sub(1)
            ),
            ..Default::default()
        },
        EventKind::WebhookSet { tenant, removed, actor } => v1::Event {
            kind: if *removed { "WEBHOOK_REMOVED" } else { "WEBHOOK_SET" }.into(),
            tenant: kind.tenant().map(ToString::to_string),
            actor: Some(actor.to_string()),
            text: format!("{}by {actor}", if tenant.is_platform() { "of the platform, " } else { "" }),
            ..Default::default()
        },
        EventKind::CredentialSet { id, tenant, removed, change, expires_at_ms, actor } => v1::Event {
            kind: if *removed { "CREDENTIAL_REMOVED" } else { "CREDENTIAL_SET" }.into(),
            tenant: tenant.as_ref().map(|tenant| tenant.to_string()),
            actor: Some(actor.to_string()),
            credential: Some(id.to_string()),
            change: change.map(Word::number),
            expires_at_ms: *expires_at_ms,
            text: format!("{id} by {actor}{}", describe_credential_change(*change, *expires_at_ms)),
            ..Default::default()
        },
        EventKind::RulesRaised { rules_version, actor } => v1::Event {
            kind: "RULES_RAISED".into(),
            rules_version: Some(*rules_version),
            actor: Some(actor.to_string()),
            text: format!("rules version {rules_version}, by {actor}"),
            ..Default::default()
        },
        EventKind::Acted(act) => v1::Event {
            kind: act.kind.clone(),
            actor: Some(act.actor.to_string()),
            user: act.kind.starts_with(crate::people::PERSON_EVENT).then(|| act.what.clone()),
            text: format!("{}, by {}", act.what, act.actor),
            ..Default::default()
        },
        EventKind::GatewayRegistered { name, boot_epoch } => v1::Event {
            kind: "GATEWAY_REGISTERED".into(),
            gateway: Some(name.to_string()),
            text: format!("{name} has started, boot epoch {boot_epoch}"),
            ..Default::default()
        },
        EventKind::Shard(event) => describe_shard_event(event),
        EventKind::Dispute(event) => crate::convert::disputes::describe_dispute_event(event),
        EventKind::ShardRunTwice(twice) => v1::Event {
            kind: "SHARD_RUN_TWICE".into(),
            tenant: Some(twice.tenant.to_string()),
            gateway: Some(twice.gateway.to_string()),
            shard: Some(twice.shard.to_string()),
            reservation: Some(twice.reservation.to_string()),
            text: format!(
                "the request with key {} ran from a shard of {} and was admitted by the ledger too",
                twice.key, twice.gateway
            ),
            ..Default::default()
        },
        EventKind::ShardKeySet { id, removed, actor } => v1::Event {
            kind: if *removed { "SHARD_KEY_REMOVED" } else { "SHARD_KEY_ADDED" }.into(),
            actor: Some(actor.to_string()),
            text: format!("key {id}, by {actor}"),
            ..Default::default()
        },
        EventKind::AmountSet(version) => describe_amount_set(version),
        EventKind::TenantLabelsSet { generation, tenant, labels, actor } => v1::Event {
            kind: "TENANT_LABELS_SET".into(),
            tenant: Some(tenant.to_string()),
            labels: encode_labels(labels),
            generation: Some(*generation),
            actor: Some(actor.to_string()),
            text: format!("generation {generation}, by {actor}"),
            ..Default::default()
        },
        EventKind::TenantSet { generation, tenant, actor } => v1::Event {
            kind: "TENANT_SET".into(),
            tenant: Some(tenant.to_string()),
            generation: Some(*generation),
            actor: Some(actor.to_string()),
            text: format!("generation {generation}, by {actor}"),
            ..Default::default()
        },
    }
}

/// `None`: the event does not announce the expiry of a key.
fn describe_expiring_key(kind: &EventKind) -> Option<v1::Event> {
    let EventKind::Acted(act) = kind else { return None };
    let ExpiringKey { expires_at_ms, id, tenant, user, .. } = ExpiringKey::from_event(kind)?;
    Some(v1::Event {
        kind: act.kind.clone(),
        text: format!("{id} expires at {}", crate::json::instant(expires_at_ms)),
        tenant: tenant.map(|name| name.to_string()),
        user: user.map(|name| name.to_string()),
        credential: Some(id.to_string()),
        ..Default::default()
    })
}

/// Describes a refund, which the ledger records as an `Acted` event. `None`: the event is not a refund.
fn describe_refund(kind: &EventKind) -> Option<v1::Event> {
    let EventKind::Acted(act) = kind else { return None };
    let Refund { id, tenant, user, returned, currency, reason, .. } = Refund::of(kind)?;
    Some(v1::Event {
        kind: act.kind.clone(),
        text: format!(
            "{} of {id} refunded, by {}: {reason}",
            amounts_in_words(&returned, currency.as_deref()),
            act.actor
        ),
        tenant: tenant.map(|name| name.to_string()),
        user: user.map(|name| name.to_string()),
        reservation: Some(id.to_string()),
        returned: Some(returned.into()),
        currency,
        actor: Some(act.actor.to_string()),
        reason: Some(reason),
        ..Default::default()
    })
}

/// The shell command that sets another amount for a subject's limit. A chat may change quotes and spaces before somebody
/// pastes the text into a shell. So a placeholder replaces the subject if a name has a character that could then run as code, or
/// that a chat does not show as it is.
pub fn raise_command(lineage: &LineageId) -> String {
    let flags = super::labels::subject_flags(&lineage.into());
    let is_harmless = |c: char| c.is_alphanumeric() || r" '\._:@/+-=".contains(c);
    let survives_chat = flags.chars().all(is_harmless) && !flags.contains("  ");
    format!(
        "holdfast limit set {} AMOUNT{}",
        lineage.limit,
        if survives_chat { flags.as_str() } else { " SUBJECT" }
    )
}

/// Describes a crossed threshold, a forecast or a refusal. `percent` is the threshold from 1 to 100, or the special
/// value `FORECAST` or `REFUSING`.
fn describe_ladder_event(
    lineage: &LineageId,
    percent: u8,
    tier: Tier,
    progress: Option<&Progress>,
) -> v1::Event {
    let mut wire = new_event_for_lineage(lineage);
    let mut text_parts = Vec::new();
    wire.percent = (1..=100).contains(&percent).then_some(percent.into());
    wire.kind = match percent {
        FORECAST => "FORECAST",
        REFUSING => "REFUSING",
        _ => "CROSSED",
    }
    .into();
    text_parts.extend(wire.percent.map(|percent| format!("{percent} % used")));
    if tier != Tier::Normal {
        wire.tier = tier.number();
    }

    // If requests are refused, say what is left and how to raise the limit.
    if let Some(Progress { unit, currency, used, allowed, .. }) = progress
        && percent == REFUSING
    {
        let left =
            amounts_in_words(&Amounts::NONE.with(*unit, allowed.saturating_sub(*used)), currency.as_deref());
        text_parts.push(format!(
            "requests are refused, with {left} left; to raise it, run `{}`",
            raise_command(lineage)
        ));
    }

    // Add the figures of the budget, and the forecast in whole seconds.
    if let Some(Progress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms }) = progress.cloned() {
        wire.unit = unit.number();
        wire.currency = currency;
        wire.used = Some(used);
        wire.allowed = Some(allowed);
        wire.epoch_end_ms = epoch_end_ms;
        wire.runs_out_at_ms = runs_out_ms;
        text_parts.extend(
            runs_out_ms
                .map(|at_ms| format!("at this pace it runs out at {}", instant(at_ms - at_ms % 1_000))),
        );
    }
    v1::Event { text: text_parts.join("; "), ..wire }
}

fn describe_amount_set(
    AmountVersion { subject, generation, amount, actor, .. }: &AmountVersion,
) -> v1::Event {
    let (kind, amount, summary) = match amount {
        Some(Override::Amount { amount, .. }) => {
            ("AMOUNT_SET", Some(amount.to_string()), format!("set to {amount}"))
        }
        Some(Override::Unlimited) => ("AMOUNT_SET", None, "set to unlimited".to_owned()),
        None => ("AMOUNT_REMOVED", None, "its own amount is removed".to_owned()),
    };
    v1::Event {
        kind: kind.into(),
        amount,
        generation: Some(*generation),
        actor: Some(actor.to_string()),
        text: format!("{summary}, by {actor}"),
        ..new_event_for_lineage(subject)
    }
}

fn describe_shard_event(event: &ShardEvent) -> v1::Event {
    let ShardEvent { step, id, holder, tenant, route, spent, unknown, actor, reason } = event;
    let (kind, summary) = match step {
        ShardStep::Issued => ("SHARD_ISSUED", format!("{holder} has a budget of {}", format_amounts(spent))),
        ShardStep::Closed => ("SHARD_CLOSED", format!("{holder} used {}", format_amounts(spent))),
        ShardStep::Lost => (
            "SHARD_LOST",
            format!("{holder} did not say what it used: {} count as used", format_amounts(unknown)),
        ),
        ShardStep::Corrected => ("SHARD_CORRECTED", format!("{holder} used {}", format_amounts(spent))),
    };
    let unknown_text = match step {
        ShardStep::Closed | ShardStep::Corrected if !unknown.is_empty() => {
            format!("; {} are unknown and count as used", format_amounts(unknown))
        }
        _ => String::new(),
    };
    let actor_text = match actor {
        Some(actor) if reason.is_empty() => format!(", by {actor}"),
        Some(actor) => format!(", by {actor}: {reason}"),
        None => String::new(),
    };
    v1::Event {
        kind: kind.into(),
        tenant: Some(tenant.to_string()),
        route: Some(route.to_string()),
        gateway: Some(holder.to_string()),
        shard: Some(id.to_string()),
        actor: actor.as_ref().map(ToString::to_string),
        reason: actor.as_ref().map(|_| reason.clone()),
        text: format!("{summary}{unknown_text}{actor_text}"),
        ..Default::default()
    }
}

/// Amounts as text.
pub(crate) fn format_amounts(amounts: &Amounts) -> String {
    amounts_in_words(amounts, None)
}

/// `3 tokens, 12.50 EUR`. Without a currency, money is in millionths.
pub fn amounts_in_words(amounts: &Amounts, currency: Option<&str>) -> String {
    let shown = |(unit, amount)| match currency {
        Some(currency) if unit == Unit::Micros => with_currency(amount, currency),
        _ => format!("{amount} {unit}"),
    };
    let amounts: Vec<_> = amounts.iter().map(shown).collect();
    if amounts.is_empty() { "nothing".to_owned() } else { amounts.join(", ") }
}

fn describe_credential_change(change: Option<CredentialChange>, expires_at_ms: Option<u64>) -> String {
    let what = match change {
        None => return String::new(),
        Some(CredentialChange::Created) => "created",
        Some(CredentialChange::Rotated) => "new secret",
        Some(CredentialChange::Edited) => "edited",
        Some(CredentialChange::Expiry) => "new expiry",
    };
    match expires_at_ms {
        Some(at_ms) => format!(": {what}, expires at {}", instant(at_ms)),
        None => format!(": {what}, never expires"),
    }
}

/// An event about the close of a tenant, or about its end.
fn describe_close(tenant: &TenantId, actor: &ActorName, reason: &str) -> v1::Event {
    v1::Event {
        tenant: Some(tenant.to_string()),
        actor: Some(actor.to_string()),
        reason: Some(reason.to_owned()),
        text: format!("by {actor}: {reason}"),
        ..Default::default()
    }
}

/// An event of an operator's freeze or unfreeze.
fn describe_operator_freeze(
    scope: &FreezeScope,
    labels: &Labels,
    actor: &ActorName,
    reason: &str,
) -> v1::Event {
    let routes = scope.only_route().map_or_else(|| "all routes".to_owned(), |route| format!("{route:?}"));
    v1::Event {
        actor: Some(actor.to_string()),
        reason: Some(reason.to_owned()),
        text: format!("{routes}, by {actor}: {reason}"),
        ..new_event_for_scope(scope, labels)
    }
}

/// An event with the scope of a freeze.
fn new_event_for_scope(scope: &FreezeScope, labels: &Labels) -> v1::Event {
    let v1::FreezeScope { tenant, user, route, model, region, labels, .. } = encode_scope(scope, labels);
    v1::Event { tenant: Some(tenant), user, route: Some(route), model, region, labels, ..Default::default() }
}

/// An event with the subject of a lineage.
fn new_event_for_lineage(lineage: &LineageId) -> v1::Event {
    let v1::LimitSubject { limit, tenant, user, route, model, region, labels } = lineage.into();
    let shadow = lineage.lane == Lane::Shadow;
    v1::Event { limit: Some(limit), tenant, user, route, model, region, labels, shadow, ..Default::default() }
}

fn describe_adjustment(receipt: &AdjustmentReceipt) -> v1::Event {
    let Adjust { id, what, actor, reason, .. } = &receipt.command;
    let unit = receipt.unit;
    let (kind, amount, summary) = match what {
        Adjustment::Grant(amount) => ("ADJUSTED", Some(amount), format!("{amount} {unit} granted")),
        Adjustment::Take(amount) => ("ADJUSTED", Some(amount), format!("{amount} {unit} taken away")),
        Adjustment::GrantLasting(amount) => {
            ("ADJUSTED", Some(amount), format!("{amount} lasting {unit} granted"))
        }
        Adjustment::TakeLasting(amount) => {
            ("ADJUSTED", Some(amount), format!("up to {amount} lasting {unit} taken away"))
        }
        Adjustment::Charge(amount) => ("ADJUSTED", Some(amount), format!("{amount} {unit} charged")),
        Adjustment::Correct(amount) => {
            ("ADJUSTED", Some(amount), format!("usage corrected by {amount} {unit}"))
        }
        Adjustment::SetUsed(used) => ("ADJUSTED", Some(used), format!("usage set to {used} {unit}")),
        Adjustment::Boost { amount, until_ms } => {
            ("BOOSTED", Some(amount), format!("{amount} {unit} more until {}", instant(*until_ms)))
        }
        Adjustment::EndBoost { boost } => ("BOOST_ENDED", None, format!("the boost {boost} ended")),
    };
    v1::Event {
        kind: kind.into(),
        unit: unit.number(),
        epoch_start_ms: receipt.epoch_start_ms,
        amount: amount.map(ToString::to_string),
        adjustment: Some(id.to_string()),
        generation: Some(receipt.generation),
        actor: Some(actor.to_string()),
        reason: Some(reason.clone()),
        text: format!("{summary}, by {actor}: {reason}"),
        ..new_event_for_lineage(&receipt.lineage())
    }
}
