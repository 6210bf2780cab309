//! Converts the ledger's events to and from their messages in a snapshot.

use holdfast_ledger::event::{Event, EventKind, Progress};

use crate::convert::operators::{decode_scope, decode_scope_labels, encode_scope};
use crate::convert::webhooks::owner;
use crate::field::required;
use crate::table::{convert, variants};
use crate::v1::stored_event::Kind as Wire;

convert! {
    Event <=> StoredEvent {
        sequence, at_ms, revision;
        encode { kind: Some(encode_variant(kind)) }
        decode { kind: decode_variant(required("kind", kind.as_ref())?)? }
    }
    Progress <=> StoredProgress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms }
}

variants! {
    EventKind <=> Wire
    wrapped {
        Dispute "dispute", Adjusted "adjusted", Shard "shard", ShardRunTwice "shard_run_twice", Acted "acted",
        AmountSet "amount_set",
    }
    inline {
        Crossed "crossed" <=> EventCrossed { lineage, epoch_start_ms, percent, tier, progress }
        Indebted "indebted" <=> EventIndebted { lineage, reservation }
        Repaid "repaid" <=> EventRepaid { lineage }
        Forgiven "forgiven" <=> EventForgiven { lineage, amount }
        BoostEnded "boost_ended" <=> EventBoostEnded { lineage, boost }
        Breached "breached" <=> EventBreached {
            reservation, lane as shadow, unit, limit, frozen;
            encode { scope: Some(encode_scope(scope, labels)) }
            decode { scope: decode_scope(scope)?, labels: decode_scope_labels(scope)? }
        }
        Frozen "frozen" <=> EventFrozen {
            actor, reason;
            encode { scope: Some(encode_scope(scope, labels)) }
            decode { scope: decode_scope(scope)?, labels: decode_scope_labels(scope)? }
        }
        Unfrozen "unfrozen" <=> EventUnfrozen {
            actor, reason;
            encode { scope: Some(encode_scope(scope, labels)) }
            decode { scope: decode_scope(scope)?, labels: decode_scope_labels(scope)? }
        }
        UnknownResolved "unknown_resolved" <=> EventUnknownResolved {
            reservation, tenant, user, route, actor, reason,
        }
        PlanPublished "plan_published" <=> EventPlanPublished { generation, forced, actor }
        RolledBack "rolled_back" <=> EventRolledBack { generation, restored, first, actor }
        TenantSet "tenant_set" <=> EventTenantSet { generation, tenant, actor }
        TenantLabelsSet "tenant_labels_set" <=> EventTenantLabelsSet { generation, tenant, labels, actor }
        WebhookSet "webhook_set" <=> EventWebhookSet { tenant by owner, removed, actor }
        CredentialSet "credential_set" <=> EventCredentialSet { id, tenant, removed, change, expires_at_ms, actor }
        RulesRaised "rules_raised" <=> EventRulesRaised { rules_version, actor }
        GatewayRegistered "gateway_registered" <=> EventGatewayRegistered { name as gateway, boot_epoch }
        ShardKeySet "shard_key_set" <=> EventShardKeySet { id, removed, actor }
    }
}
