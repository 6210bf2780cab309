//! Conversions of emergency shards: stored commands and rows, and public messages.

use bytes::Bytes;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::ShardId;
use holdfast_ledger::shard::{
    CloseShard, Fence, GatewayRow, IssueShard, RegisterGateway, SetShardKey, Shard, ShardCloser,
    ShardCorrection, ShardEnd, ShardHolder, ShardKeyId, ShardKeyRow, ShardRun, ShardSubject, ShardUsage,
};
use holdfast_ledger::unit::Amounts;

use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::field::{FieldError, InField, fixed, name, optional_name, required};
use crate::records::{number, wide};
use crate::v1;
use crate::words::{Word, word};

pub(crate) fn encode_shard_id(id: ShardId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

pub(crate) fn decode_shard_id(field: &str, bytes: &[u8]) -> Result<ShardId, FieldError> {
    Ok(ShardId(u128::from_be_bytes(fixed(field, bytes)?)))
}

/// A key's id in text form: 16 hexadecimal digits.
pub fn decode_key_id(field: &str, text: &str) -> Result<ShardKeyId, FieldError> {
    let wrong = || FieldError::new(field, "is not 16 hexadecimal digits");
    let digits = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u64::from_str_radix(text, 16).ok().filter(|_| digits).ok_or_else(wrong)?;
    Ok(ShardKeyId(number.to_be_bytes()))
}

fn encode_key(key: Option<ShardKeyId>) -> Bytes {
    key.map_or_else(Bytes::new, |key| Bytes::copy_from_slice(&key.0))
}

fn decode_key(field: &str, bytes: &[u8]) -> Result<Option<ShardKeyId>, FieldError> {
    if bytes.is_empty() { Ok(None) } else { Ok(Some(ShardKeyId(fixed(field, bytes)?))) }
}

fn encode_boot(boot: &SecretHash) -> Bytes {
    Bytes::copy_from_slice(&boot.0)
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

impl From<&ShardSubject> for v1::ShardSubject {
    fn from(ShardSubject { tenant, route, model, region }: &ShardSubject) -> Self {
        v1::ShardSubject {
            tenant: tenant.to_string(),
            route: route.to_string(),
            model: model.as_ref().map(ToString::to_string),
            region: region.as_ref().map(ToString::to_string),
        }
    }
}

impl TryFrom<&v1::ShardSubject> for ShardSubject {
    type Error = FieldError;

    fn try_from(wire: &v1::ShardSubject) -> Result<Self, FieldError> {
        Ok(ShardSubject {
            tenant: name("tenant", &wire.tenant)?,
            route: name("route", &wire.route)?,
            model: optional_name("model", wire.model.as_deref())?,
            region: optional_name("region", wire.region.as_deref())?,
        })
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
                v1::ShardHolder { name: name.to_string(), boot: encode_boot(boot), actor: String::new() }
            }
            ShardHolder::Limiter { name, actor } => {
                v1::ShardHolder { name: name.to_string(), boot: Bytes::new(), actor: actor.to_string() }
            }
        }
    }
}

fn decode_holder(wire: Option<&v1::ShardHolder>) -> Result<ShardHolder, FieldError> {
    let wire = required("holder", wire)?;
    let holder = name("holder.name", &wire.name)?;
    Ok(match wire.boot.is_empty() {
        true => ShardHolder::Limiter { name: holder, actor: name("holder.actor", &wire.actor)? },
        false => ShardHolder::Gateway { name: holder, boot: SecretHash(fixed("holder.boot", &wire.boot)?) },
    })
}

impl From<&ShardRun> for v1::ShardRun {
    fn from(ShardRun { key, request_digest }: &ShardRun) -> Self {
        v1::ShardRun {
            idempotency_key: key.to_string(),
            request_digest: Bytes::copy_from_slice(request_digest),
        }
    }
}

impl TryFrom<&v1::ShardRun> for ShardRun {
    type Error = FieldError;

    fn try_from(wire: &v1::ShardRun) -> Result<Self, FieldError> {
        Ok(ShardRun {
            key: name("idempotency_key", &wire.idempotency_key)?,
            request_digest: fixed("request_digest", &wire.request_digest)?,
        })
    }
}

/// Amounts of a field; absent: none.
pub fn decode_amounts(field: &str, wire: Option<&v1::Amounts>) -> Result<Amounts, FieldError> {
    amounts_or_none(wire).in_field(field)
}

/// The runs in a request to close a shard.
pub fn decode_runs(wire: &[v1::ShardRun]) -> Result<Vec<ShardRun>, FieldError> {
    wire.iter().map(ShardRun::try_from).collect::<Result<_, _>>().in_field("runs")
}

impl From<&RegisterGateway> for v1::LogRegisterGateway {
    fn from(RegisterGateway { name, boot, before }: &RegisterGateway) -> Self {
        v1::LogRegisterGateway { gateway: name.to_string(), boot: encode_boot(boot), before: *before }
    }
}

impl TryFrom<&v1::LogRegisterGateway> for RegisterGateway {
    type Error = FieldError;

    fn try_from(wire: &v1::LogRegisterGateway) -> Result<Self, FieldError> {
        let boot = SecretHash(fixed("boot", &wire.boot)?);
        Ok(RegisterGateway { name: name("gateway", &wire.gateway)?, boot, before: wire.before })
    }
}

impl From<&IssueShard> for v1::LogIssueShard {
    fn from(issue: &IssueShard) -> Self {
        let IssueShard { id, holder, subject, amounts, minimum, ttl_ms, key } = issue;
        v1::LogIssueShard {
            id: encode_shard_id(*id),
            holder: Some(holder.into()),
            subject: Some(subject.into()),
            amounts: none_if_empty(*amounts),
            minimum: none_if_empty(*minimum),
            ttl_ms: *ttl_ms,
            key: encode_key(*key),
        }
    }
}

impl TryFrom<&v1::LogIssueShard> for IssueShard {
    type Error = FieldError;

    fn try_from(wire: &v1::LogIssueShard) -> Result<Self, FieldError> {
        Ok(IssueShard {
            id: decode_shard_id("id", &wire.id)?,
            holder: decode_holder(wire.holder.as_ref())?,
            subject: decode_subject(wire.subject.as_ref())?,
            amounts: amounts_or_none(wire.amounts.as_ref()).in_field("amounts")?,
            minimum: amounts_or_none(wire.minimum.as_ref()).in_field("minimum")?,
            ttl_ms: wire.ttl_ms,
            key: decode_key("key", &wire.key)?,
        })
    }
}

impl From<&CloseShard> for v1::LogCloseShard {
    fn from(CloseShard { id, by, spent, unknown, runs }: &CloseShard) -> Self {
        let (boot, journal, actor, reason) = match by {
            ShardCloser::Gateway { boot, journal } => {
                (encode_boot(boot), journal.map(Into::into), String::new(), String::new())
            }
            ShardCloser::Operator { actor, reason } => {
                (Bytes::new(), None, actor.to_string(), reason.clone())
            }
        };
        v1::LogCloseShard {
            id: encode_shard_id(*id),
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
        let by = match wire.boot.is_empty() {
            true => ShardCloser::Operator { actor: name("actor", &wire.actor)?, reason: wire.reason.clone() },
            false => ShardCloser::Gateway {
                boot: SecretHash(fixed("boot", &wire.boot)?),
                journal: wire.journal.map(Into::into),
            },
        };
        Ok(CloseShard {
            id: decode_shard_id("id", &wire.id)?,
            by,
            spent: amounts_or_none(wire.spent.as_ref()).in_field("spent")?,
            unknown: amounts_or_none(wire.unknown.as_ref()).in_field("unknown")?,
            runs: decode_runs(&wire.runs)?,
        })
    }
}

impl From<&SetShardKey> for v1::LogSetShardKey {
    fn from(SetShardKey { id, public, actor }: &SetShardKey) -> Self {
        v1::LogSetShardKey {
            id: encode_key(Some(*id)),
            public_key: public.as_ref().map_or_else(Bytes::new, |public| Bytes::copy_from_slice(public)),
            actor: actor.to_string(),
        }
    }
}

impl TryFrom<&v1::LogSetShardKey> for SetShardKey {
    type Error = FieldError;

    fn try_from(wire: &v1::LogSetShardKey) -> Result<Self, FieldError> {
        let removed = wire.public_key.is_empty();
        Ok(SetShardKey {
            id: ShardKeyId(fixed("id", &wire.id)?),
            public: if removed { None } else { Some(fixed("public_key", &wire.public_key)?) },
            actor: name("actor", &wire.actor)?,
        })
    }
}

impl From<&GatewayRow> for v1::StoredGateway {
    fn from(row: &GatewayRow) -> Self {
        let GatewayRow { name, boot, boot_epoch, fence, registered_at_ms, forget_at_ms } = row;
        v1::StoredGateway {
            name: name.to_string(),
            boot: encode_boot(boot),
            boot_epoch: *boot_epoch,
            fence: Some((*fence).into()),
            registered_at_ms: *registered_at_ms,
            forget_at_ms: *forget_at_ms,
        }
    }
}

impl TryFrom<v1::StoredGateway> for GatewayRow {
    type Error = FieldError;

    fn try_from(wire: v1::StoredGateway) -> Result<Self, FieldError> {
        Ok(GatewayRow {
            name: name("name", &wire.name)?,
            boot: SecretHash(fixed("boot", &wire.boot)?),
            boot_epoch: wire.boot_epoch,
            fence: required("fence", wire.fence)?.into(),
            registered_at_ms: wire.registered_at_ms,
            forget_at_ms: wire.forget_at_ms,
        })
    }
}

/// A registration without the secret's hash.
impl From<&GatewayRow> for v1::GatewayEntry {
    fn from(row: &GatewayRow) -> Self {
        v1::GatewayEntry {
            name: row.name.to_string(),
            boot_epoch: row.boot_epoch,
            fence: Some(row.fence.into()),
            registered_at_ms: row.registered_at_ms,
        }
    }
}

impl From<&ShardKeyRow> for v1::StoredShardKey {
    fn from(ShardKeyRow { id, public, added_at_ms, actor }: &ShardKeyRow) -> Self {
        v1::StoredShardKey {
            id: encode_key(Some(*id)),
            public_key: Bytes::copy_from_slice(public),
            added_at_ms: *added_at_ms,
            actor: actor.to_string(),
        }
    }
}

impl TryFrom<v1::StoredShardKey> for ShardKeyRow {
    type Error = FieldError;

    fn try_from(wire: v1::StoredShardKey) -> Result<Self, FieldError> {
        Ok(ShardKeyRow {
            id: ShardKeyId(fixed("id", &wire.id)?),
            public: fixed("public_key", &wire.public_key)?,
            added_at_ms: wire.added_at_ms,
            actor: name("actor", &wire.actor)?,
        })
    }
}

impl From<&ShardKeyRow> for v1::ShardKeyEntry {
    fn from(ShardKeyRow { id, public, added_at_ms, actor }: &ShardKeyRow) -> Self {
        v1::ShardKeyEntry {
            id: id.to_string(),
            public_key: Bytes::copy_from_slice(public),
            added_at_ms: *added_at_ms,
            actor: actor.to_string(),
        }
    }
}

pub(crate) fn encode_shard(slot: u32, row: &Shard) -> v1::StoredShard {
    let Shard {
        id,
        holder,
        subject,
        route,
        state,
        amounts,
        in_runs,
        legs,
        generation,
        epoch_start_ms,
        tier,
        boot_epoch,
        registration,
        fence,
        issued_at_ms,
        expires_at_ms,
        lost_at_ms,
        key,
        end,
    } = row;
    v1::StoredShard {
        slot,
        id: encode_shard_id(*id),
        holder: Some(holder.into()),
        subject: Some(subject.into()),
        route: route.to_string(),
        state: state.number(),
        amounts: none_if_empty(*amounts),
        legs: legs.iter().copied().map(v1::StoredLeg::from).collect(),
        generation: *generation,
        epoch_start_ms: *epoch_start_ms,
        tier: tier.number(),
        boot_epoch: *boot_epoch,
        registration: Some((*registration).into()),
        fence: Some((*fence).into()),
        issued_at_ms: *issued_at_ms,
        expires_at_ms: *expires_at_ms,
        lost_at_ms: *lost_at_ms,
        key: encode_key(*key),
        end: end.as_deref().map(encode_end),
        in_runs: none_if_empty(*in_runs),
    }
}

fn encode_end(end: &ShardEnd) -> v1::StoredShardEnd {
    let ShardEnd { at_ms, revision, forget_at_ms, said, actor, back, correction } = end;
    v1::StoredShardEnd {
        at_ms: *at_ms,
        revision: *revision,
        forget_at_ms: *forget_at_ms,
        spent: none_if_empty(said.spent),
        unknown: none_if_empty(said.unknown),
        runs_digest: wide(said.runs_digest),
        actor: actor.as_ref().map(ToString::to_string),
        back: none_if_empty(*back),
        correction: correction.as_ref().map(|correction| v1::StoredShardCorrection {
            at_ms: correction.at_ms,
            spent: none_if_empty(correction.spent),
            back: none_if_empty(correction.back),
            actor: correction.actor.to_string(),
        }),
    }
}

pub(crate) fn decode_shard(wire: v1::StoredShard) -> Result<Shard, FieldError> {
    Ok(Shard {
        id: decode_shard_id("id", &wire.id)?,
        holder: decode_holder(wire.holder.as_ref())?,
        subject: decode_subject(wire.subject.as_ref())?,
        route: name("route", &wire.route)?,
        state: word("state", wire.state)?,
        amounts: amounts_or_none(wire.amounts.as_ref()).in_field("amounts")?,
        in_runs: amounts_or_none(wire.in_runs.as_ref()).in_field("in_runs")?,
        legs: wire.legs.into_iter().map(Into::into).collect(),
        generation: wire.generation,
        epoch_start_ms: wire.epoch_start_ms,
        tier: word("tier", wire.tier)?,
        boot_epoch: wire.boot_epoch,
        registration: required("registration", wire.registration)?.into(),
        fence: required("fence", wire.fence)?.into(),
        issued_at_ms: wire.issued_at_ms,
        expires_at_ms: wire.expires_at_ms,
        lost_at_ms: wire.lost_at_ms,
        key: decode_key("key", &wire.key)?,
        end: wire.end.map(decode_end).transpose().in_field("end")?.map(Box::new),
    })
}

fn decode_end(wire: v1::StoredShardEnd) -> Result<ShardEnd, FieldError> {
    let correction = |wire: v1::StoredShardCorrection| {
        Ok::<_, FieldError>(ShardCorrection {
            at_ms: wire.at_ms,
            spent: amounts_or_none(wire.spent.as_ref()).in_field("correction.spent")?,
            back: amounts_or_none(wire.back.as_ref()).in_field("correction.back")?,
            actor: name("correction.actor", &wire.actor)?,
        })
    };
    Ok(ShardEnd {
        at_ms: wire.at_ms,
        revision: wire.revision,
        forget_at_ms: wire.forget_at_ms,
        said: ShardUsage {
            spent: amounts_or_none(wire.spent.as_ref()).in_field("spent")?,
            unknown: amounts_or_none(wire.unknown.as_ref()).in_field("unknown")?,
            runs_digest: number(wire.runs_digest),
        },
        actor: optional_name("actor", wire.actor.as_deref())?,
        back: amounts_or_none(wire.back.as_ref()).in_field("back")?,
        correction: wire.correction.map(correction).transpose()?,
    })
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
                Some(correction) => without(end.said.unknown, &correction.spent),
                None => end.said.unknown,
            }),
            back: shown(|end| match &end.correction {
                Some(correction) => plus(end.back, &correction.back),
                None => end.back,
            }),
            ended_at_ms: end.map(|end| end.at_ms),
            fence: Some(row.fence.into()),
        }
    }
}

/// The amounts, without the units that `others` has.
fn without(mut amounts: Amounts, others: &Amounts) -> Amounts {
    others.iter().for_each(|(unit, _)| amounts.set(unit, None));
    amounts
}

fn plus(mut amounts: Amounts, others: &Amounts) -> Amounts {
    for (unit, amount) in others.iter() {
        amounts.set(unit, Some(amounts.get(unit).unwrap_or(0).saturating_add(amount)));
    }
    amounts
}
