//! The certificate of an emergency shard. The leader signs the certificate when it issues the shard. This file defines
//! its fields and the exact bytes that are signed.

use holdfast_ledger::ids::ShardId;
use holdfast_ledger::shard::{Fence, Shard, ShardKeyId, ShardSubject};
use holdfast_ledger::unit::{Amounts, Unit};

use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::shards::{decode_key_id, decode_subject};
use crate::field::{FieldError, InField, name, required};
use crate::v1;
use crate::words::{Word, word};

/// The signed bytes begin with this. Another layout needs another heading.
const HEADING: &str = "holdfast.shard.v1";

/// All fields that a shard's signature covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The cluster that issued it.
    pub cluster_id: String,
    /// The shard.
    pub id: ShardId,
    /// The gateway that may spend it.
    pub gateway: String,
    /// Each start of a gateway has a new number. Only the start with this number may spend the shard.
    pub boot_epoch: u64,
    /// Log position of that start's registration.
    pub registration: Fence,
    /// Log position of the command that issued or last extended the shard.
    pub fence: Fence,
    /// The requests that the shard is for.
    pub subject: ShardSubject,
    /// Its total amounts.
    pub amounts: Amounts,
    /// The plan's generation.
    pub generation: u64,
    /// The start of the latest budget period among the limits that the shard uses, ms. 0 if none of them has periods.
    pub epoch_start_ms: u64,
    /// The tier of its requests.
    pub tier: holdfast_ledger::answer::Tier,
    /// Ledger time of the command, ms.
    pub issued_at_ms: u64,
    /// Ledger time of its end, ms. It must not be spent from then on.
    pub expires_at_ms: u64,
    /// The key that signs it.
    pub key: ShardKeyId,
}

impl Certificate {
    /// The certificate of a shard in the ledger. `None`: the shard is a limiter's budget, which has no certificate.
    pub fn of(shard: &Shard, cluster_id: &str) -> Option<Certificate> {
        Some(Certificate {
            cluster_id: cluster_id.to_owned(),
            id: shard.id,
            gateway: shard.holder.name().to_string(),
            boot_epoch: shard.boot_epoch,
            registration: shard.registration,
            fence: shard.fence,
            subject: shard.subject.clone(),
            amounts: shard.amounts,
            generation: shard.generation,
            epoch_start_ms: shard.epoch_start_ms,
            tier: shard.tier,
            issued_at_ms: shard.issued_at_ms,
            expires_at_ms: shard.expires_at_ms,
            key: shard.key?,
        })
    }

    /// The bytes to sign. node/README.md has the layout.
    pub fn signed_bytes(&self) -> Vec<u8> {
        let mut out = ByteWriter::default();
        out.put_text(HEADING);
        out.put_text(&self.cluster_id);
        out.0.extend_from_slice(&self.id.0.to_be_bytes());
        out.put_text(&self.gateway);
        out.put_number(self.boot_epoch);
        out.put_fence(self.registration);
        out.put_fence(self.fence);
        out.put_text(self.subject.tenant.as_str());
        out.put_text(self.subject.route.as_str());
        out.put_optional(self.subject.model.as_ref(), |out, model| out.put_text(model.as_str()));
        out.put_optional(self.subject.region.as_ref(), |out, region| out.put_text(region.as_str()));
        for unit in Unit::ALL {
            out.put_optional(self.amounts.get(unit).as_ref(), |out, amount| out.put_number(*amount));
        }
        out.put_number(self.generation);
        out.put_number(self.epoch_start_ms);
        out.0.push(self.tier as u8);
        out.put_number(self.issued_at_ms);
        out.put_number(self.expires_at_ms);
        out.0.extend_from_slice(&self.key.0);
        out.0
    }

    /// The message with the signature.
    pub fn encode(&self, signature: &[u8]) -> v1::ShardCertificate {
        v1::ShardCertificate {
            cluster_id: self.cluster_id.clone(),
            id: self.id.to_string(),
            gateway: self.gateway.clone(),
            boot_epoch: self.boot_epoch,
            registration: Some(self.registration.into()),
            fence: Some(self.fence.into()),
            subject: Some((&self.subject).into()),
            amounts: none_if_empty(self.amounts),
            generation: self.generation,
            epoch_start_ms: self.epoch_start_ms,
            tier: self.tier.number(),
            issued_at_ms: self.issued_at_ms,
            expires_at_ms: self.expires_at_ms,
            key: self.key.to_string(),
            signature: signature.to_vec().into(),
        }
    }
}

impl TryFrom<&v1::ShardCertificate> for Certificate {
    type Error = FieldError;

    fn try_from(wire: &v1::ShardCertificate) -> Result<Self, FieldError> {
        Ok(Certificate {
            cluster_id: wire.cluster_id.clone(),
            id: name("id", &wire.id)?,
            gateway: wire.gateway.clone(),
            boot_epoch: wire.boot_epoch,
            registration: required("registration", wire.registration)?.into(),
            fence: required("fence", wire.fence)?.into(),
            subject: decode_subject(wire.subject.as_ref())?,
            amounts: amounts_or_none(wire.amounts.as_ref()).in_field("amounts")?,
            generation: wire.generation,
            epoch_start_ms: wire.epoch_start_ms,
            tier: word("tier", wire.tier)?,
            issued_at_ms: wire.issued_at_ms,
            expires_at_ms: wire.expires_at_ms,
            key: decode_key_id("key", &wire.key)?,
        })
    }
}

/// Numbers and lengths are 64 bits, little-endian.
#[derive(Default)]
struct ByteWriter(Vec<u8>);

impl ByteWriter {
    fn put_number(&mut self, number: u64) {
        self.0.extend_from_slice(&number.to_le_bytes());
    }

    fn put_text(&mut self, text: &str) {
        self.put_number(text.len() as u64);
        self.0.extend_from_slice(text.as_bytes());
    }

    fn put_fence(&mut self, Fence { term, index, position }: Fence) {
        for number in [term, index, u64::from(position)] {
            self.put_number(number);
        }
    }

    fn put_optional<T>(&mut self, value: Option<&T>, put: impl FnOnce(&mut Self, &T)) {
        self.0.push(u8::from(value.is_some()));
        if let Some(value) = value {
            put(self, value);
        }
    }
}
