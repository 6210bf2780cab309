//! Upgrades from one release to the next.

use holdfast_proto::ErrorReason;
use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// The active rules version, and the versions that each member and gateway supports.
    ///
    /// # Errors
    /// *Invalid* with UNSUPPORTED if all members that answer run the first release.
    pub async fn upgrade_status(&self) -> Result<v1::UpgradeStatusResponse, CallError> {
        let mut answer = self.ask_upgrade_status().await;
        let others = if self.pinned().is_some() { Vec::new() } else { self.known_members() };
        for address in others {
            match &answer {
                // A leader of the first release does not know this call; another member may.
                Err(error) if error.reason() == Some(ErrorReason::Unsupported) => {}
                _ => break,
            }
            answer = self.at(&address).ask_upgrade_status().await;
        }
        answer
    }

    /// The active rules version in the asked member's applied state. It asks no other member.
    ///
    /// # Errors
    /// *Invalid* with UNSUPPORTED if the member runs the first release.
    pub async fn rules_in_force(&self) -> Result<u32, CallError> {
        Ok(self.own_upgrade_status().await?.rules_version)
    }

    /// As [`Client::upgrade_status`], with only the asked member and the gateways that follow its events.
    ///
    /// # Errors
    /// *Invalid* with UNSUPPORTED if the member runs the first release.
    pub async fn own_upgrade_status(&self) -> Result<v1::UpgradeStatusResponse, CallError> {
        let request = v1::UpgradeStatusRequest { only_this: true };
        self.later_unary(Kind::Read, request, methods::UPGRADES_STATUS).await
    }

    async fn ask_upgrade_status(&self) -> Result<v1::UpgradeStatusResponse, CallError> {
        let request = v1::UpgradeStatusRequest { only_this: false };
        self.later_unary(Kind::Read, request, methods::UPGRADES_STATUS).await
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
        self.later_unary(Kind::Repeatable, request, methods::UPGRADES_FINISH).await
    }
}
