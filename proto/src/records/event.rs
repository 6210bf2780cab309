//! Events.

use bytes::Bytes;
use holdfast_ledger::AdjustmentId;
use holdfast_ledger::event::{Event, EventKind, Progress};
use holdfast_ledger::record::Lane;
use holdfast_ledger::shard::{RunTwice, ShardEvent, ShardKeyId};

use super::lineage::decode_key;
use super::rule::small;
use super::text;
use super::wide::{number, wide};
use crate::convert::adjust;
use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::labels::{decode_labels, encode_labels};
use crate::convert::operators::{decode_scope, decode_scope_labels, encode_scope};
use crate::convert::shards::{decode_shard_id, encode_shard_id};
use crate::convert::webhooks::owner;
use crate::field::{FieldError, InField, fixed, name, optional_name, required};
use crate::log::{decode_id, encode_id};
use crate::v1;
use crate::v1::stored_event::Kind as Wire;
use crate::words::{Word, word};

impl From<&Event> for v1::StoredEvent {
    fn from(Event { sequence, at_ms, revision, kind }: &Event) -> Self {
        v1::StoredEvent {
            sequence: *sequence,
            at_ms: *at_ms,
            revision: *revision,
            kind: Some(encode_kind(kind)),
        }
    }
}

impl TryFrom<v1::StoredEvent> for Event {
    type Error = FieldError;

    fn try_from(wire: v1::StoredEvent) -> Result<Self, FieldError> {
        let kind = decode_kind(required("kind", wire.kind)?)?;
        Ok(Event { sequence: wire.sequence, at_ms: wire.at_ms, revision: wire.revision, kind })
    }
}

fn encode_kind(kind: &EventKind) -> Wire {
    match kind {
        EventKind::Crossed { lineage, epoch_start_ms, percent, tier, progress } => {
            Wire::Crossed(v1::EventCrossed {
                lineage: Some(lineage.as_ref().into()),
                epoch_start_ms: *epoch_start_ms,
                percent: (*percent).into(),
                tier: tier.number(),
                progress: progress.as_deref().map(encode_progress),
            })
        }
        EventKind::Indebted { lineage, reservation } => Wire::Indebted(v1::EventIndebted {
            lineage: Some(lineage.as_ref().into()),
            reservation: reservation.map(encode_id).unwrap_or_default(),
        }),
        EventKind::Repaid { lineage } => {
            Wire::Repaid(v1::EventRepaid { lineage: Some(lineage.as_ref().into()) })
        }
        EventKind::Forgiven { lineage, amount } => Wire::Forgiven(v1::EventForgiven {
            lineage: Some(lineage.as_ref().into()),
            amount: wide(*amount),
        }),
        EventKind::Breached { reservation, scope, labels, lane, unit, limit, frozen } => {
            Wire::Breached(v1::EventBreached {
                reservation: encode_id(*reservation),
                scope: Some(encode_scope(scope, labels)),
                unit: unit.number(),
                limit: limit.as_ref().map(|limit| text(limit.as_str())),
                frozen: frozen.number(),
                shadow: *lane == Lane::Shadow,
            })
        }
        EventKind::Unfrozen { scope, labels, actor, reason } => Wire::Unfrozen(v1::EventUnfrozen {
            scope: Some(encode_scope(scope, labels)),
            actor: text(actor.as_str()),
            reason: reason.clone(),
        }),
        EventKind::UnknownResolved { reservation, tenant, user, route, actor, reason } => {
            Wire::UnknownResolved(v1::EventUnknownResolved {
                reservation: encode_id(*reservation),
                tenant: text(tenant.as_str()),
                user: user.as_ref().map(|user| text(user.as_str())),
                route: text(route.as_str()),
                actor: text(actor.as_str()),
                reason: reason.clone(),
            })
        }
        EventKind::Frozen { scope, labels, actor, reason } => Wire::Frozen(v1::EventFrozen {
            scope: Some(encode_scope(scope, labels)),
            actor: text(actor.as_str()),
            reason: reason.clone(),
        }),
        EventKind::BoostEnded { lineage, boost } => Wire::BoostEnded(v1::EventBoostEnded {
            lineage: Some(lineage.as_ref().into()),
            boost: adjust::encode_adjustment_id(*boost),
        }),
        EventKind::WebhookSet { tenant, removed, actor } => Wire::WebhookSet(v1::EventWebhookSet {
            tenant: text(tenant.as_str()),
            removed: *removed,
            actor: text(actor.as_str()),
        }),
        EventKind::CredentialSet { id, tenant, removed, actor } => {
            Wire::CredentialSet(v1::EventCredentialSet {
                id: text(id.as_str()),
                tenant: tenant.as_ref().map(|tenant| text(tenant.as_str())),
                removed: *removed,
                actor: text(actor.as_str()),
            })
        }
        EventKind::Dispute(event) => Wire::Dispute(event.as_ref().into()),
        EventKind::Adjusted(receipt) => Wire::Adjusted(adjust::encode_stored(receipt, 0)),
        EventKind::PlanPublished { generation, forced, actor } => {
            Wire::PlanPublished(v1::EventPlanPublished {
                generation: *generation,
                actor: text(actor.as_str()),
                forced: *forced,
            })
        }
        EventKind::RolledBack { generation, restored, first, actor } => {
            Wire::RolledBack(v1::EventRolledBack {
                generation: *generation,
                restored: *restored,
                first: *first,
                actor: text(actor.as_str()),
            })
        }
        EventKind::RulesRaised { rules_version, actor } => Wire::RulesRaised(v1::EventRulesRaised {
            rules_version: *rules_version,
            actor: text(actor.as_str()),
        }),
        EventKind::GatewayRegistered { name, boot_epoch } => {
            Wire::GatewayRegistered(v1::EventGatewayRegistered {
                gateway: text(name.as_str()),
                boot_epoch: *boot_epoch,
            })
        }
        EventKind::Shard(event) => {
            let ShardEvent { step, id, holder, tenant, route, spent, unknown, actor, reason } =
                event.as_ref();
            Wire::Shard(v1::EventShard {
                step: step.number(),
                id: encode_shard_id(*id),
                holder: text(holder.as_str()),
                tenant: text(tenant.as_str()),
                route: text(route.as_str()),
                spent: none_if_empty(*spent),
                unknown: none_if_empty(*unknown),
                actor: actor.as_ref().map(|actor| text(actor.as_str())),
                reason: reason.clone(),
            })
        }
        EventKind::ShardRunTwice(twice) => {
            let RunTwice { shard, gateway, tenant, key, reservation } = twice.as_ref();
            Wire::ShardRunTwice(v1::EventShardRunTwice {
                shard: encode_shard_id(*shard),
                gateway: text(gateway.as_str()),
                tenant: text(tenant.as_str()),
                idempotency_key: text(key.as_str()),
                reservation: encode_id(*reservation),
            })
        }
        EventKind::ShardKeySet { id, removed, actor } => Wire::ShardKeySet(v1::EventShardKeySet {
            id: Bytes::copy_from_slice(&id.0),
            removed: *removed,
            actor: text(actor.as_str()),
        }),
        EventKind::Acted(act) => Wire::Acted(act.as_ref().into()),
        EventKind::AmountSet(version) => Wire::AmountSet(version.as_ref().into()),
        EventKind::TenantLabelsSet { generation, tenant, labels, actor } => {
            Wire::TenantLabelsSet(v1::EventTenantLabelsSet {
                generation: *generation,
                tenant: text(tenant.as_str()),
                labels: encode_labels(labels),
                actor: text(actor.as_str()),
            })
        }
        EventKind::TenantSet { generation, tenant, actor } => Wire::TenantSet(v1::EventTenantSet {
            generation: *generation,
            tenant: text(tenant.as_str()),
            actor: text(actor.as_str()),
        }),
    }
}

fn encode_progress(progress: &Progress) -> v1::StoredProgress {
    let Progress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms } = progress.clone();
    v1::StoredProgress { unit: unit.number(), currency, used, allowed, epoch_end_ms, runs_out_ms }
}

fn decode_progress(wire: v1::StoredProgress) -> Result<Box<Progress>, FieldError> {
    let v1::StoredProgress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms } = wire;
    let unit = word("crossed.progress.unit", unit)?;
    Ok(Box::new(Progress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms }))
}

fn decode_kind(wire: Wire) -> Result<EventKind, FieldError> {
    Ok(match wire {
        Wire::Crossed(wire) => EventKind::Crossed {
            lineage: decode_key("lineage", wire.lineage).in_field("crossed")?,
            epoch_start_ms: wire.epoch_start_ms,
            percent: small("crossed.percent", wire.percent)?,
            tier: word("crossed.tier", wire.tier)?,
            progress: wire.progress.map(decode_progress).transpose()?,
        },
        Wire::Indebted(wire) => EventKind::Indebted {
            lineage: decode_key("lineage", wire.lineage).in_field("indebted")?,
            reservation: match wire.reservation.is_empty() {
                true => None,
                false => Some(decode_id("indebted.reservation", &wire.reservation)?),
            },
        },
        Wire::Repaid(wire) => {
            EventKind::Repaid { lineage: decode_key("lineage", wire.lineage).in_field("repaid")? }
        }
        Wire::Forgiven(wire) => EventKind::Forgiven {
            lineage: decode_key("lineage", wire.lineage).in_field("forgiven")?,
            amount: number(wire.amount),
        },
        Wire::Breached(wire) => EventKind::Breached {
            reservation: decode_id("breached.reservation", &wire.reservation)?,
            scope: decode_scope(wire.scope.as_ref()).in_field("breached")?,
            labels: decode_scope_labels(wire.scope.as_ref()).in_field("breached")?,
            lane: if wire.shadow { Lane::Shadow } else { Lane::Enforced },
            unit: word("breached.unit", wire.unit)?,
            limit: optional_name("breached.limit", wire.limit.as_deref())?,
            frozen: word("breached.frozen", wire.frozen)?,
        },
        Wire::Unfrozen(wire) => EventKind::Unfrozen {
            scope: decode_scope(wire.scope.as_ref()).in_field("unfrozen")?,
            labels: decode_scope_labels(wire.scope.as_ref()).in_field("unfrozen")?,
            actor: name("unfrozen.actor", &wire.actor)?,
            reason: wire.reason,
        },
        Wire::UnknownResolved(wire) => EventKind::UnknownResolved {
            reservation: decode_id("unknown_resolved.reservation", &wire.reservation)?,
            tenant: name("unknown_resolved.tenant", &wire.tenant)?,
            user: optional_name("unknown_resolved.user", wire.user.as_deref())?,
            route: name("unknown_resolved.route", &wire.route)?,
            actor: name("unknown_resolved.actor", &wire.actor)?,
            reason: wire.reason,
        },
        Wire::Frozen(wire) => EventKind::Frozen {
            scope: decode_scope(wire.scope.as_ref()).in_field("frozen")?,
            labels: decode_scope_labels(wire.scope.as_ref()).in_field("frozen")?,
            actor: name("frozen.actor", &wire.actor)?,
            reason: wire.reason,
        },
        Wire::BoostEnded(wire) => EventKind::BoostEnded {
            lineage: decode_key("lineage", wire.lineage).in_field("boost_ended")?,
            boost: AdjustmentId(u128::from_be_bytes(fixed("boost_ended.boost", &wire.boost)?)),
        },
        Wire::WebhookSet(wire) => EventKind::WebhookSet {
            tenant: owner("webhook_set.tenant", &wire.tenant)?,
            removed: wire.removed,
            actor: name("webhook_set.actor", &wire.actor)?,
        },
        Wire::CredentialSet(wire) => EventKind::CredentialSet {
            id: name("credential_set.id", &wire.id)?,
            tenant: optional_name("credential_set.tenant", wire.tenant.as_deref())?,
            removed: wire.removed,
            actor: name("credential_set.actor", &wire.actor)?,
        },
        Wire::Dispute(wire) => EventKind::Dispute(Box::new(wire.try_into().in_field("dispute")?)),
        Wire::Adjusted(wire) => {
            EventKind::Adjusted(adjust::decode_stored(wire).in_field("adjusted")?.receipt)
        }
        Wire::PlanPublished(wire) => EventKind::PlanPublished {
            generation: wire.generation,
            forced: wire.forced,
            actor: name("plan_published.actor", &wire.actor)?,
        },
        Wire::RolledBack(wire) => EventKind::RolledBack {
            generation: wire.generation,
            restored: wire.restored,
            first: wire.first,
            actor: name("rolled_back.actor", &wire.actor)?,
        },
        Wire::RulesRaised(wire) => EventKind::RulesRaised {
            rules_version: wire.rules_version,
            actor: name("rules_raised.actor", &wire.actor)?,
        },
        Wire::GatewayRegistered(wire) => EventKind::GatewayRegistered {
            name: name("gateway_registered.gateway", &wire.gateway)?,
            boot_epoch: wire.boot_epoch,
        },
        Wire::Shard(wire) => EventKind::Shard(Box::new(ShardEvent {
            step: word("shard.step", wire.step)?,
            id: decode_shard_id("shard.id", &wire.id)?,
            holder: name("shard.holder", &wire.holder)?,
            tenant: name("shard.tenant", &wire.tenant)?,
            route: name("shard.route", &wire.route)?,
            spent: amounts_or_none(wire.spent.as_ref()).in_field("shard.spent")?,
            unknown: amounts_or_none(wire.unknown.as_ref()).in_field("shard.unknown")?,
            actor: optional_name("shard.actor", wire.actor.as_deref())?,
            reason: wire.reason,
        })),
        Wire::ShardRunTwice(wire) => EventKind::ShardRunTwice(Box::new(RunTwice {
            shard: decode_shard_id("shard_run_twice.shard", &wire.shard)?,
            gateway: name("shard_run_twice.gateway", &wire.gateway)?,
            tenant: name("shard_run_twice.tenant", &wire.tenant)?,
            key: name("shard_run_twice.idempotency_key", &wire.idempotency_key)?,
            reservation: decode_id("shard_run_twice.reservation", &wire.reservation)?,
        })),
        Wire::ShardKeySet(wire) => EventKind::ShardKeySet {
            id: ShardKeyId(fixed("shard_key_set.id", &wire.id)?),
            removed: wire.removed,
            actor: name("shard_key_set.actor", &wire.actor)?,
        },
        Wire::Acted(wire) => EventKind::Acted(Box::new((&wire).try_into().in_field("acted")?)),
        Wire::AmountSet(wire) => EventKind::AmountSet(Box::new((&wire).try_into().in_field("amount_set")?)),
        Wire::TenantLabelsSet(wire) => EventKind::TenantLabelsSet {
            generation: wire.generation,
            tenant: name("tenant_labels_set.tenant", &wire.tenant)?,
            labels: decode_labels("tenant_labels_set.labels", &wire.labels)?,
            actor: name("tenant_labels_set.actor", &wire.actor)?,
        },
        Wire::TenantSet(wire) => EventKind::TenantSet {
            generation: wire.generation,
            tenant: name("tenant_set.tenant", &wire.tenant)?,
            actor: name("tenant_set.actor", &wire.actor)?,
        },
    })
}
