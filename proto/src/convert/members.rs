//! Converts removed members, and acts on the cluster, between the ledger and stored messages.

use bytes::Bytes;
use holdfast_ledger::event::Act;
use holdfast_ledger::member::{RetireMember, RetiredMember};

use crate::field::{FieldError, fixed, name};
use crate::v1;

fn encode_disk(disk_id: u128) -> Bytes {
    Bytes::copy_from_slice(&disk_id.to_be_bytes())
}

fn decode_disk(bytes: &[u8]) -> Result<u128, FieldError> {
    fixed("disk_id", bytes).map(u128::from_be_bytes)
}

impl From<&RetireMember> for v1::LogRetireMember {
    fn from(RetireMember { node_id, disk_id }: &RetireMember) -> Self {
        v1::LogRetireMember { node_id: *node_id, disk_id: encode_disk(*disk_id) }
    }
}

impl TryFrom<&v1::LogRetireMember> for RetireMember {
    type Error = FieldError;

    fn try_from(wire: &v1::LogRetireMember) -> Result<Self, FieldError> {
        Ok(RetireMember { node_id: wire.node_id, disk_id: decode_disk(&wire.disk_id)? })
    }
}

impl From<&RetiredMember> for v1::StoredRetiredMember {
    fn from(RetiredMember { node_id, disk_id, at_ms }: &RetiredMember) -> Self {
        v1::StoredRetiredMember { node_id: *node_id, disk_id: encode_disk(*disk_id), at_ms: *at_ms }
    }
}

impl TryFrom<v1::StoredRetiredMember> for RetiredMember {
    type Error = FieldError;

    fn try_from(wire: v1::StoredRetiredMember) -> Result<Self, FieldError> {
        let v1::StoredRetiredMember { node_id, disk_id, at_ms } = wire;
        Ok(RetiredMember { node_id, disk_id: decode_disk(&disk_id)?, at_ms })
    }
}

impl From<&Act> for v1::StoredAct {
    fn from(Act { kind, actor, what }: &Act) -> Self {
        v1::StoredAct { kind: kind.clone(), actor: actor.as_str().to_owned(), what: what.clone() }
    }
}

impl TryFrom<&v1::StoredAct> for Act {
    type Error = FieldError;

    fn try_from(v1::StoredAct { kind, actor, what }: &v1::StoredAct) -> Result<Self, FieldError> {
        Ok(Act { kind: kind.clone(), actor: name("actor", actor)?, what: what.clone() })
    }
}
