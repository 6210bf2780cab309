//! Asks each cluster member which programs run: the member itself with its rules version, and the gateways that follow
//! its events.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use holdfast_proto::json::{exposed_gateway, exposed_member};
use holdfast_proto::v1;

use crate::calls;
use crate::failure::{Failure, Outcome};
use crate::roll_call::RollCall;
use crate::settings::Settings;

/// The answers of the members that are present.
pub struct Programs {
    /// All answers together. Each gateway is there once.
    pub all: v1::UpgradeStatusResponse,
    /// The node id and the error of each member that gave no answer.
    pub failed: Vec<(u64, Failure)>,
}

impl Programs {
    /// Asks each node directly. If a node of an earlier release collected the answers, it would drop the fields
    /// that it does not know.
    pub async fn ask(settings: &Settings, call: &RollCall) -> Outcome<Programs> {
        let client = calls::client(settings)?;
        let requests = call.present().map(|(member, present)| {
            let address = present.other_address.as_ref().unwrap_or(&member.client_address);
            let pinned = calls::pin_to_member(&client, address, settings.deadline);
            async move { (member.id, pinned.own_upgrade_status().await) }
        });
        let mut all = v1::UpgradeStatusResponse::default();
        let mut failed = Vec::new();
        let mut gateways = BTreeMap::new();
        for (id, answer) in join_all(requests).await {
            match answer {
                Err(error) => failed.push((id, calls::failure("upgrade status", error))),
                Ok(member_status) => {
                    all.rules_version = all.rules_version.max(member_status.rules_version);
                    all.newest = all.newest.max(member_status.newest);
                    all.members.extend(member_status.members);
                    for gateway in member_status.gateways {
                        let key = (gateway.name.clone(), gateway.address.clone());
                        // Several members may report the same gateway. A report that it is connected wins.
                        if gateway.connected || !gateways.contains_key(&key) {
                            gateways.insert(key, gateway);
                        }
                    }
                }
            }
        }
        all.gateways = gateways.into_values().collect();
        Ok(Programs { all, failed })
    }

    /// A warning for each member and gateway that other machines can use without a credential.
    pub fn list_access_warnings(&self, call: &RollCall) -> Vec<String> {
        let members = call.present().filter_map(|(member, present)| exposed_member(member, &present.status));
        members.chain(self.all.gateways.iter().filter_map(exposed_gateway)).collect()
    }
}
