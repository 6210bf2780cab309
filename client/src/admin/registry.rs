//! Calls of the registry: a store in the ledger for small facts that all gateways and nodes must agree on. It is only
//! for Holdfast's own gateways, so these calls are hidden from the documentation. registry.proto describes them.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// Sets or removes an entry, if it has the expected version. After an *unknown* outcome, repeat the same request.
    pub async fn write_entry(
        &self,
        request: v1::WriteEntryRequest,
    ) -> Result<v1::WriteEntryResponse, CallError> {
        self.unary(Kind::Repeatable, request, methods::REGISTRY_WRITE).await
    }

    /// One entry.
    pub async fn entry(&self, key: v1::EntryKey) -> Result<Option<v1::RegistryEntry>, CallError> {
        Ok(self.unary(Kind::Read, v1::GetEntryRequest { key: Some(key) }, methods::REGISTRY_GET).await?.entry)
    }

    /// One page of a space.
    pub async fn entries(
        &self,
        request: v1::ListEntriesRequest,
    ) -> Result<v1::ListEntriesResponse, CallError> {
        self.unary(Kind::Read, request, methods::REGISTRY_LIST).await
    }
}
