//! Conversions of emergency shards: stored commands and rows, and public messages.
//!
//! A *fence* is a position in the log. `boot` is the hash of a secret that identifies one start of a gateway. At a
//! shard's end, `said` is the reported usage, and `back` is what returned to the limits.

use std::fmt;

use bytes::Bytes;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::shard::{
    CloseShard, Fence, GatewayRow, IssueShard, RegisterGateway, RunTwice, SetShardKey, Shard, ShardCloser,
    ShardCorrection, ShardEnd, ShardEvent, ShardHolder, ShardKeyId, ShardKeyRow, ShardRun, ShardSubject,
    ShardUsage, SlotReturn,
};
use holdfast_ledger::unit::Amounts;

use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::commands::{decode_other_names, encode_other_names};
use crate::field::{FieldError, InField, decode_fixed_bytes, name, required};
use crate::records::{decode_u128, encode_u128};
use crate::table::{Decode, Encode, convert, encode, field_types, nested};
use crate::v1;
use crate::words::Word;

convert! {
    ShardSubject <=> ShardSubject { tenant, route, model, region }
    ShardRun <=> ShardRun { key as idempotency_key, request_digest }
    RegisterGateway <=> LogRegisterGateway { boot, name as gateway, before }
    IssueShard <=> LogIssueShard {
        id, holder, subject, amounts, minimum, ttl_ms, key;
        // They are in the options of the `LogCommand`.
        decode { other_names: holdfast_ledger::OtherNames::NONE }
    }
    SetShardKey <=> LogSetShardKey { id, public as public_key, actor }
    GatewayRow <=> StoredGateway { name, boot, boot_epoch, fence, registered_at_ms, forget_at_ms }
    ShardKeyRow <=> StoredShardKey { id, public as public_key, added_at_ms, actor }
    Shard <=> StoredShard {
        id, holder, subject, route, state, amounts, in_runs, generation, epoch_start_ms, tier, boot_epoch,
        registration, fence, issued_at_ms, expires_at_ms, lost_at_ms, key, end;
        encode {
            slot: 0,
            slots_return_at_ms: slot_return.due_ms(),
            has_returned_slots: *slot_return == SlotReturn::Done,
            other_names: encode_other_names(other_names),
            legs: legs.iter().copied().map(Into::into).collect(),
        }
        decode {
            legs: legs.iter().copied().map(Into::into).collect(),
            slot_return: match slots_return_at_ms {
                Some(due_ms) => SlotReturn::At(*due_ms),
                None if *has_returned_slots => SlotReturn::Done,
                None => SlotReturn::AtEnd,
            },
            other_names: decode_other_names("other_names", other_names)?,
        }
    }
    ShardEnd <=> StoredShardEnd {
        at_ms, revision, forget_at_ms, actor, back, correction;
        encode {
            spent: said.spent.to_wire(),
            unknown: said.unknown.to_wire(),
            runs_digest: encode_u128(said.runs_digest),
        }
        decode {
            said: ShardUsage {
                spent: Decode::from_wire("spent", spent)?,
                unknown: Decode::from_wire("unknown", unknown)?,
                runs_digest: decode_u128(*runs_digest),
            },
        }
    }
    ShardCorrection <=> StoredShardCorrection { at_ms, spent, back, actor }
    ShardEvent <=> EventShard { step, id, holder, tenant, route, spent, unknown, actor, reason }
    RunTwice <=> EventShardRunTwice { shard, gateway, tenant, key as idempotency_key, reservation }
}

encode! {
    // Without the secret's hash.
    GatewayRow => GatewayEntry {
        name, boot_epoch, fence, registered_at_ms;
        ledger_only { boot, forget_at_ms }
    }
    ShardKeyRow => ShardKeyEntry { id, public as public_key, added_at_ms, actor }
}

nested! {
    Fence as Fence: |it| (*it).into(), |wire| Ok((*wire).into());
    ShardHolder as ShardHolder: |it| it.into(), |wire| decode_holder(wire);
    CloseShard as LogCloseShard: |it| it.into(), |wire| wire.try_into();
}

field_types! {
    ShardKeyId as Bytes: |it| Bytes::copy_from_slice(&it.0), |field, wire| decode_fixed_bytes(field, wire).map(ShardKeyId);
    ShardKeyId as String: |it| it.to_string(), |field, wire| decode_key_id(field, wire);
}

/// A key's id in text form: 16 hexadecimal digits.
pub fn decode_key_id(field: &str, text: &str) -> Result<ShardKeyId, FieldError> {
    let wrong = || FieldError::new(field, "is not 16 hexadecimal digits");
    let is_16_hex_digits = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_16_hex_digits {
        return Err(wrong());
    }
    let number = u64::from_str_radix(text, 16).map_err(|_| wrong())?;
    Ok(ShardKeyId(number.to_be_bytes()))
}

impl From<Fence> for v1::Fence {
    fn from(Fence { term, index, position }: Fence) -> Self {
        v1::Fence { term, index, position }
    }
}

impl From<v1::Fence> for Fence {
    fn from(v1::Fence { term, index, position }: v1::Fence) -> Self {
        Fence { term, index, position }
    }
}

/// The required subject of a message.
pub fn decode_subject(wire: Option<&v1::ShardSubject>) -> Result<ShardSubject, FieldError> {
    required("subject", wire)?.try_into().in_field("subject")
}

impl From<&ShardHolder> for v1::ShardHolder {
    fn from(holder: &ShardHolder) -> Self {
        match holder {
            ShardHolder::Gateway { name, boot } => {
                v1::ShardHolder { name: name.to_string(), boot: boot.to_wire(), actor: String::new() }
            }
            ShardHolder::Limiter { name, actor } => {
                v1::ShardHolder { name: name.to_string(), boot: Bytes::new(), actor: actor.to_string() }
            }
        }
    }
}

fn decode_holder(wire: &v1::ShardHolder) -> Result<ShardHolder, FieldError> {
    let holder = name("name", &wire.name)?;
    // Only a gateway has `boot`. Any other holder is a limiter, which got its budget from an operator.
    Ok(match Decode::from_wire("boot", &wire.boot)? {
        None => ShardHolder::Limiter { name: holder, actor: name("actor", &wire.actor)? },
        Some(boot) => ShardHolder::Gateway { name: holder, boot },
    })
}

/// Amounts of a field; absent: none.
pub fn decode_amounts(field: &str, wire: Option<&v1::Amounts>) -> Result<Amounts, FieldError> {
    amounts_or_none(wire).in_field(field)
}

/// The runs in a request to close a shard.
pub fn decode_runs(wire: &[v1::ShardRun]) -> Result<Vec<ShardRun>, FieldError> {
    wire.iter().map(ShardRun::try_from).collect::<Result<_, _>>().in_field("runs")
}

impl From<&CloseShard> for v1::LogCloseShard {
    fn from(CloseShard { id, by, spent, unknown, runs }: &CloseShard) -> Self {
        let (boot, journal, actor, reason) = match by {
            ShardCloser::Gateway { boot, journal } => {
                (boot.to_wire(), journal.map(Into::into), String::new(), String::new())
            }
            ShardCloser::Operator { actor, reason } => {
                (Bytes::new(), None, actor.to_string(), reason.clone())
            }
        };
        v1::LogCloseShard {
            id: id.to_wire(),
            boot,
            journal,
            actor,
            reason,
            spent: none_if_empty(*spent),
            unknown: none_if_empty(*unknown),
            runs: runs.iter().map(v1::ShardRun::from).collect(),
        }
    }
}

impl TryFrom<&v1::LogCloseShard> for CloseShard {
    type Error = FieldError;

    fn try_from(wire: &v1::LogCloseShard) -> Result<Self, FieldError> {
        let by = if wire.boot.is_empty() {
            ShardCloser::Operator { actor: name("actor", &wire.actor)?, reason: wire.reason.clone() }
        } else {
            ShardCloser::Gateway {
                boot: SecretHash(decode_fixed_bytes("boot", &wire.boot)?),
                journal: wire.journal.map(Into::into),
            }
        };
        Ok(CloseShard {
            id: Decode::from_wire("id", &wire.id)?,
            by,
            spent: amounts_or_none(wire.spent.as_ref()).in_field("spent")?,
            unknown: amounts_or_none(wire.unknown.as_ref()).in_field("unknown")?,
            runs: decode_runs(&wire.runs)?,
        })
    }
}

/// The public message of a shard.
impl From<&Shard> for v1::ShardEntry {
    fn from(row: &Shard) -> Self {
        let end = row.end.as_deref();
        let shown = |of: fn(&ShardEnd) -> Amounts| end.map(of).and_then(none_if_empty);
        v1::ShardEntry {
            id: row.id.to_string(),
            holder: row.holder.name().to_string(),
            limiter: matches!(row.holder, ShardHolder::Limiter { .. }),
            boot_epoch: row.boot_epoch,
            subject: Some((&row.subject).into()),
            route: row.route.to_string(),
            state: row.state.number(),
            amounts: none_if_empty(row.amounts),
            issued_at_ms: row.issued_at_ms,
            expires_at_ms: row.expires_at_ms,
            lost_at_ms: row.lost_at_ms,
            // An operator's later correction replaces the reported usage.
            spent: shown(|end| end.correction.as_ref().map_or(end.said.spent, |correction| correction.spent)),
            unknown: shown(|end| match &end.correction {
                Some(correction) => remove_units(end.said.unknown, &correction.spent),
                None => end.said.unknown,
            }),
            back: shown(|end| match &end.correction {
                Some(correction) => add_amounts(end.back, &correction.back),
                None => end.back,
            }),
            ended_at_ms: end.map(|end| end.at_ms),
            fence: Some(row.fence.into()),
        }
    }
}

/// The amounts, without the units that `others` has.
fn remove_units(mut amounts: Amounts, others: &Amounts) -> Amounts {
    for (unit, _) in others.iter() {
        amounts.set(unit, None);
    }
    amounts
}

fn add_amounts(mut amounts: Amounts, others: &Amounts) -> Amounts {
    for (unit, amount) in others.iter() {
        amounts.set(unit, Some(amounts.get(unit).unwrap_or(0).saturating_add(amount)));
    }
    amounts
}

/// Leaves out the secret.
impl fmt::Debug for v1::RegisterGatewayRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegisterGatewayRequest")
            .field("gateway", &self.gateway)
            .field("before", &self.before)
            .finish_non_exhaustive()
    }
}

/// Leaves out the secret.
impl fmt::Debug for v1::IssueShardsRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssueShardsRequest")
            .field("gateway", &self.gateway)
            .field("asks", &self.asks)
            .finish_non_exhaustive()
    }
}

/// Leaves out the secret.
impl fmt::Debug for v1::CloseShardRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CloseShardRequest")
            .field("id", &self.id)
            .field("journal", &self.journal)
            .field("actor", &self.actor)
            .field("reason", &self.reason)
            .field("spent", &self.spent)
            .field("unknown", &self.unknown)
            .field("runs", &self.runs)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use crate::v1;

    #[test]
    fn requests_do_not_show_the_secret_of_a_gateway() {
        let name = || "edge".to_owned();
        let secret = || "hidden".to_owned();
        let register = v1::RegisterGatewayRequest { gateway: name(), secret: secret(), before: 1 };
        let issue = v1::IssueShardsRequest { gateway: name(), secret: secret(), asks: Vec::new() };
        let close = v1::CloseShardRequest { id: name(), secret: secret(), ..Default::default() };
        for shown in [format!("{register:?}"), format!("{issue:?}"), format!("{close:?}")] {
            assert!(shown.contains("edge") && !shown.contains("hidden"), "{shown}");
        }
    }
}
