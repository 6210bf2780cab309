//! Conversions of operators' calls: freezes and unknown usage.

use holdfast_ledger::Labels;
use holdfast_ledger::ReservationId;
use holdfast_ledger::command::{Freeze, ResolveUnknown, Unfreeze};
use holdfast_ledger::query::UnknownUsage;
use holdfast_ledger::record::FreezeScope;

use crate::convert::labels::{decode_labels, encode_labels};
use crate::field::{FieldError, InField, name, optional_name, required};
use crate::limits::REASON_BYTES_MAX;
use crate::table::{Decode, convert, encode};
use crate::v1;
use crate::words::word;

convert! {
    FreezeScope <=> FreezeScope { tenant, user, route, model, region, kind; encode { labels: Vec::new() } }
    Freeze <=> LogFreeze { scope, actor, reason; decode { labels: Labels::NONE } }
    Unfreeze <=> LogUnfreeze { scope, actor, reason; decode { labels: Labels::NONE } }
    ResolveUnknown <=> ResolveUnknownRequest { id, actual, actor, reason by decode_operator_reason }
    ResolveUnknown <=> LogResolveUnknown { id, actual, actor, reason }
}

encode! { UnknownUsage => UnknownUsage { since_ms, receipt } }

/// Checks an operator's reason, which is required.
///
/// # Errors
/// The reason is empty or too long.
pub fn checked_reason(text: &str) -> Result<String, FieldError> {
    match text.len() {
        0 => Err(FieldError::missing("reason")),
        length if length > REASON_BYTES_MAX => {
            let problem = format!("has {length} bytes; at most {REASON_BYTES_MAX} are allowed");
            Err(FieldError::new("reason", problem))
        }
        _ => Ok(text.to_owned()),
    }
}

/// [`checked_reason`] with the signature that the `convert!` macro needs.
pub(crate) fn decode_operator_reason(_field: &str, text: &str) -> Result<String, FieldError> {
    checked_reason(text)
}

/// The scope of a stored message, where it is required.
pub(crate) fn decode_scope(wire: &Option<v1::FreezeScope>) -> Result<FreezeScope, FieldError> {
    FreezeScope::from_wire("scope", wire)
}

/// The scope of a freeze with its label.
pub(crate) fn encode_scope(scope: &FreezeScope, labels: &Labels) -> v1::FreezeScope {
    v1::FreezeScope { labels: encode_labels(labels), ..scope.into() }
}

/// The label in the scope of a stored message.
pub(crate) fn decode_scope_labels(wire: &Option<v1::FreezeScope>) -> Result<Labels, FieldError> {
    decode_labels("scope.labels", &required("scope", wire.as_ref())?.labels)
}

// Converts a freeze or unfreeze command to its request and back. The request has the fields of the scope at its top
// level.
macro_rules! freezing {
    ($command:ident, $wire:ident) => {
        impl TryFrom<&v1::$wire> for $command {
            type Error = FieldError;

            fn try_from(wire: &v1::$wire) -> Result<Self, FieldError> {
                Ok($command {
                    scope: FreezeScope {
                        tenant: name("tenant", &wire.tenant)?,
                        user: optional_name("user", wire.user.as_deref())?,
                        route: name("route", &wire.route)?,
                        model: optional_name("model", wire.model.as_deref())?,
                        region: optional_name("region", wire.region.as_deref())?,
                        kind: word("kind", wire.kind)?,
                    },
                    actor: name("actor", &wire.actor)?,
                    reason: checked_reason(&wire.reason)?,
                    labels: decode_labels("labels", &wire.labels)?,
                })
            }
        }

        impl From<&$command> for v1::$wire {
            fn from($command { scope, actor, reason, labels }: &$command) -> Self {
                let v1::FreezeScope { tenant, user, route, model, region, labels, kind } =
                    encode_scope(scope, labels);
                v1::$wire {
                    tenant,
                    user,
                    route,
                    model,
                    region,
                    labels,
                    kind,
                    actor: actor.as_str().to_owned(),
                    reason: reason.clone(),
                }
            }
        }
    };
}
freezing!(Freeze, FreezeRequest);
freezing!(Unfreeze, UnfreezeRequest);

/// Decodes the cursor for paging through unknown usage: the time in ms and the id of the entry after which the page
/// begins.
pub fn decode_place(wire: &v1::UnknownPlace) -> Result<(u64, ReservationId), FieldError> {
    Ok((wire.since_ms, name("id", &wire.id).in_field("after")?))
}
