//! Upgrades from one release to the next.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// The active rules version, and the versions that each member and gateway supports.
    pub async fn upgrade_status(&self) -> Result<v1::UpgradeStatusResponse, CallError> {
        let request = v1::UpgradeStatusRequest { only_this: false };
        self.unary(Kind::Read, request, methods::UPGRADES_STATUS).await
    }

    /// The active rules version in the asked member's applied state. It asks no other member.
    pub async fn rules_in_force(&self) -> Result<u32, CallError> {
        Ok(self.own_upgrade_status().await?.rules_version)
    }

    /// As [`Client::upgrade_status`], with only the asked member and the gateways that follow its events.
    pub async fn own_upgrade_status(&self) -> Result<v1::UpgradeStatusResponse, CallError> {
        let request = v1::UpgradeStatusRequest { only_this: true };
        self.unary(Kind::Read, request, methods::UPGRADES_STATUS).await
    }

    /// Activates the newest rules version that all members support. `force` does so even if gateways do not support it.
    /// Repeating the call changes nothing.
    ///
    /// # Errors
    /// *Invalid* with UNSUPPORTED if a member or a gateway does not support it; the message names each of them.
    pub async fn finish_upgrade(
        &self,
        actor: &str,
        force: bool,
    ) -> Result<v1::FinishUpgradeResponse, CallError> {
        let request = v1::FinishUpgradeRequest { actor: actor.to_owned(), force };
        self.unary(Kind::Repeatable, request, methods::UPGRADES_FINISH).await
    }
}
