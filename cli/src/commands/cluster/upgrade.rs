//! `holdfast upgrade`: shows the active rules version and which programs support newer ones, and activates a newer one.

use holdfast_proto::v1;
use serde_json::{Value, json};

use crate::calls::{self, actor};
use crate::failure::Outcome;
use crate::output::{Rows, document};
use crate::settings::Settings;

/// Commands on upgrades.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the active rules version, and the versions that nodes and gateways support
    Status,
    /// Activate the newest rules version. All nodes and gateways must support it; afterwards no node can be downgraded
    Finish {
        /// Finish even if some gateways do not support the version; those gateways keep their current plan
        #[arg(long)]
        force: bool,
    },
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::Status => {
            let status = client.upgrade_status().await;
            let status = status.map_err(|error| calls::failure("upgrade status", error))?;
            settings.output.show(&document(&status), || text(&status))
        }
        Command::Finish { force } => {
            let done = client.finish_upgrade(&actor(), force).await;
            let done = done.map_err(|error| calls::failure("upgrade finish", error))?;
            let v1::FinishUpgradeResponse { rules_version, raised, revision, .. } = done;
            settings.output.show(&document! { rules_version, raised, revision }, || {
                if done.raised {
                    format!("rules version {} is active\n", done.rules_version)
                } else {
                    format!("rules version {} was active already\n", done.rules_version)
                }
            })
        }
    }
}

fn document(status: &v1::UpgradeStatusResponse) -> Value {
    let version = |supports: u32| Some(supports).filter(|supports| *supports > 0);
    let member = |member: &v1::MemberRules| {
        json!({
            "id": member.id,
            "client": member.client_address,
            "reachable": member.reachable,
            "program": Some(member.program.as_str()).filter(|program| !program.is_empty()),
            "supports": version(member.supports),
        })
    };
    let gateway = |gateway: &v1::GatewayRules| {
        json!({
            "name": Some(gateway.name.as_str()).filter(|name| !name.is_empty()),
            "address": gateway.address,
            "supports": version(gateway.supports),
            "connected": gateway.connected,
        })
    };
    json!({
        "rules_version": status.rules_version,
        "newest": status.newest,
        "can_finish": can_finish(status),
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
        "gateways": status.gateways.iter().map(gateway).collect::<Vec<_>>(),
    })
}

/// Whether the cluster knows a newer version and all members and gateways support it.
pub(super) fn can_finish(status: &v1::UpgradeStatusResponse) -> bool {
    status.newest > status.rules_version && list_outdated_programs(status).is_empty()
}

/// Members and gateways that do not support the newest version, or have not reported what they support.
pub(super) fn list_outdated_programs(status: &v1::UpgradeStatusResponse) -> Vec<String> {
    let members = status.members.iter().filter(|member| member.supports < status.newest);
    let gateways = status.gateways.iter().filter(|gateway| gateway.supports < status.newest);
    let gateway = |gateway: &v1::GatewayRules| match gateway.name.as_str() {
        "" => format!("the unnamed client at {}", gateway.address),
        name => format!("gateway {name}"),
    };
    members.map(|member| format!("node {}", member.id)).chain(gateways.map(gateway)).collect()
}

fn text(status: &v1::UpgradeStatusResponse) -> String {
    let mut rows = Rows::new(["who", "at", "supports", "state"]);
    for member in &status.members {
        let state = if member.reachable { "answers" } else { "no answer" };
        rows.add([
            format!("node {}", member.id),
            member.client_address.clone(),
            describe_supported_version(member.supports),
            state.to_owned(),
        ]);
    }
    for gateway in &status.gateways {
        let name = match gateway.name.as_str() {
            "" => "unnamed client".to_owned(),
            name => format!("gateway {name}"),
        };
        let state = if gateway.connected { "connected" } else { "gone" };
        rows.add([
            name,
            gateway.address.clone(),
            describe_supported_version(gateway.supports),
            state.to_owned(),
        ]);
    }
    let next = describe_next_step(status);
    let active = match status.rules_version {
        0 => "no rules version is active yet: the cluster has not processed any command".to_owned(),
        version => format!("rules version {version} is active"),
    };
    format!("{active}\n\n{}\n{next}\n", rows.text())
}

fn describe_next_step(status: &v1::UpgradeStatusResponse) -> String {
    let v1::UpgradeStatusResponse { rules_version, newest, .. } = status;
    match () {
        () if *rules_version == 0 => {
            format!("The cluster's first command activates version {newest} if all nodes support it.")
        }
        () if newest <= rules_version => "No node supports a newer version.".to_owned(),
        () if can_finish(status) => format!("`holdfast upgrade finish` activates version {newest}."),
        () => format!(
            "These do not support version {newest} yet: {}. Start them with the newer program, then run `holdfast upgrade finish`.",
            list_outdated_programs(status).join(", ")
        ),
    }
}

fn describe_supported_version(version: u32) -> String {
    match version {
        0 => "unknown".to_owned(),
        version => format!("version {version}"),
    }
}
