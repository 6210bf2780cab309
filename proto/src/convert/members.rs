//! Converts removed members between the ledger and stored messages.

use bytes::Bytes;
use holdfast_ledger::member::{RetireMember, RetiredMember};

use crate::field::{FieldError, fixed};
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
