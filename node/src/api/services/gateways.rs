//! The gateways that follow this member's events, and the rules version that each supports.
//!
//! A gateway reads plans, so a plan may use only what every gateway supports. A gateway sends its name and rules version
//! with the call that follows events.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use holdfast_ledger::rules::RULES_FLOOR;
use holdfast_proto::upgrades::{GATEWAY_METADATA, GATEWAY_PORT_METADATA, GatewayPort, RULES_METADATA};
use holdfast_proto::{ErrorReason, Failure, v1};
use parking_lot::{Mutex, MutexGuard};
use tonic::Request;

use crate::api::connections::Connection;
use crate::limits::{GATEWAY_REMEMBERED, GATEWAYS_MAX};

#[derive(Debug, Default)]
pub(crate) struct Gateways {
    by_key: Mutex<BTreeMap<GatewayKey, GatewayStreams>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct GatewayKey {
    name: String,
    address: String,
    supports: u32,
}

#[derive(Debug)]
struct GatewayStreams {
    streams: usize,
    /// When the gateway's last stream ended, or when its first one began.
    last_active: Instant,
    /// The port that the gateway reported with its latest stream, and the address that this stream came from.
    port: Option<(GatewayPort, IpAddr)>,
}

/// Counts a gateway's stream of events until it is dropped.
#[derive(Debug)]
pub(crate) struct GatewayStreamGuard {
    all: Arc<Gateways>,
    gateway: GatewayKey,
}

impl Gateways {
    /// Counts a stream of events. `None` if the caller is not a gateway, or if too many gateways are known.
    pub(crate) fn register_stream(
        self: &Arc<Self>,
        request: &Request<v1::WatchEventsRequest>,
    ) -> Option<GatewayStreamGuard> {
        let gateway = identify_gateway(request)?;
        let mut by_key = self.lock_recent();
        if by_key.len() >= GATEWAYS_MAX && !by_key.contains_key(&gateway) {
            return None;
        }
        let new = GatewayStreams { streams: 0, last_active: Instant::now(), port: None };
        let activity = by_key.entry(gateway.clone()).or_insert(new);
        activity.streams += 1;
        activity.port = read_gateway_port(request);
        drop(by_key);
        Some(GatewayStreamGuard { all: Arc::clone(self), gateway })
    }

    /// The gateways that follow events, or did so less than [`GATEWAY_REMEMBERED`] ago.
    pub(crate) fn list(&self) -> Vec<v1::GatewayRules> {
        let by_key = self.lock_recent();
        let gateway = |(gateway, activity): (&GatewayKey, &GatewayStreams)| v1::GatewayRules {
            name: gateway.name.clone(),
            address: gateway.address.clone(),
            supports: gateway.supports,
            connected: activity.streams > 0,
            url: activity.port.map(|(port, machine)| port.url(machine)).unwrap_or_default(),
            exposed: activity.port.is_some_and(|(port, _)| port.is_exposed),
        };
        by_key.iter().map(gateway).collect()
    }

    fn lock_recent(&self) -> MutexGuard<'_, BTreeMap<GatewayKey, GatewayStreams>> {
        let mut by_key = self.by_key.lock();
        by_key.retain(|_, activity| {
            activity.streams > 0 || activity.last_active.elapsed() < GATEWAY_REMEMBERED
        });
        by_key
    }
}

impl Drop for GatewayStreamGuard {
    fn drop(&mut self) {
        if let Some(activity) = self.all.lock_recent().get_mut(&self.gateway) {
            activity.streams -= 1;
            activity.last_active = Instant::now();
        }
    }
}

/// Refuses a gateway or a `Limiter` from before the floor.
pub(crate) fn check_gateway_release(request: &Request<v1::WatchEventsRequest>) -> Result<(), Failure> {
    match identify_gateway(request) {
        Some(GatewayKey { name, supports, .. }) if supports < RULES_FLOOR => Err(Failure::new(
            ErrorReason::Unsupported,
            format!(
                "the gateway or Limiter {name:?} supports only rules version {supports}, and this cluster needs {RULES_FLOOR}. \
                 Upgrade it to release 0.9.0 or later"
            ),
        )),
        _ => Ok(()),
    }
}

fn read_gateway_port(request: &Request<v1::WatchEventsRequest>) -> Option<(GatewayPort, IpAddr)> {
    let port = GatewayPort::read(request.metadata().get(GATEWAY_PORT_METADATA)?.to_str().ok()?)?;
    Some((port, request.extensions().get::<Connection>()?.address()))
}

fn identify_gateway(request: &Request<v1::WatchEventsRequest>) -> Option<GatewayKey> {
    let header = |key| request.metadata().get(key).and_then(|value| value.to_str().ok());
    let (name, supports) = (header(GATEWAY_METADATA)?.to_owned(), header(RULES_METADATA)?.parse().ok()?);
    // Without the port, because a gateway that connects again has another one.
    let caller = request.extensions().get::<Connection>();
    let address = caller.map(|caller| caller.address().to_string()).unwrap_or_default();
    Some(GatewayKey { name, address, supports })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn watch(new_only: bool, metadata: &[(&'static str, &str)]) -> Request<v1::WatchEventsRequest> {
        let mut request =
            Request::new(v1::WatchEventsRequest { new_only, follow: true, ..Default::default() });
        for (key, value) in metadata {
            request.metadata_mut().insert(*key, value.parse().unwrap());
        }
        request
    }

    #[test]
    fn a_gateway_is_known_while_it_follows_and_for_a_moment_after() {
        let all = Arc::new(Gateways::default());
        let named = [(GATEWAY_METADATA, "edge-1"), (RULES_METADATA, "2")];
        let first = all.register_stream(&watch(true, &named)).unwrap();
        let again = all.register_stream(&watch(false, &named)).unwrap();
        drop(first);
        let listed = all.list();
        assert_eq!((listed.len(), listed[0].name.as_str(), listed[0].supports), (1, "edge-1", 2));
        assert!(listed[0].connected);
        drop(again);
        assert!(!all.list()[0].connected);
    }

    #[test]
    fn only_a_gateway_from_before_the_floor_is_refused() {
        let all = Arc::new(Gateways::default());
        for other in [watch(true, &[]), watch(true, &[(RULES_METADATA, "2")])] {
            assert!(check_gateway_release(&other).is_ok() && all.register_stream(&other).is_none());
        }
        let gateway =
            |supports: u32| watch(true, &[(GATEWAY_METADATA, "a"), (RULES_METADATA, &supports.to_string())]);
        assert!(check_gateway_release(&gateway(RULES_FLOOR)).is_ok());
        assert!(check_gateway_release(&gateway(RULES_FLOOR - 1)).unwrap_err().message.contains("Upgrade it"));
    }
}
