//! Gateways that lose the ledger, are killed, or have a bad provider.

use rand::RngExt;

use crate::torment::nemesis::Nemesis;
use crate::torment::run::RunError;

impl Nemesis<'_> {
    /// Cuts all gateways off from the nodes. [`crate::network::Network::mend`] restores the links.
    pub(in crate::torment) fn cut_gateways_off(&mut self) -> String {
        let nodes = self.cluster.ids();
        let Some(gateways) = &self.gateways else { return String::new() };
        for at in 0..gateways.count() {
            gateways.cut_off(at, &nodes, true);
        }
        "all gateways".to_owned()
    }

    pub(in crate::torment) fn spoil_provider(&mut self) -> String {
        if let Some(gateways) = &self.gateways {
            gateways.spoil_provider(true);
        }
        "all gateways".to_owned()
    }

    /// Nobody settles what this gateway has started, so its usage becomes unknown.
    pub(in crate::torment) async fn lose_journal(&mut self) -> Result<String, RunError> {
        let endpoints = self.cluster.told_endpoints();
        let Some(gateways) = &mut self.gateways else { return Ok(String::new()) };
        let at = self.rng.random_range(0..gateways.count());
        gateways.lose_journal(at).await?;
        gateways.restart(at, &endpoints).await?;
        Ok(format!("gateway {}", at + 1))
    }

    /// Cuts a gateway off, so that it admits requests from its emergency shards, and kills it.
    pub(in crate::torment) async fn kill_gateway(&mut self) -> Result<String, RunError> {
        let nodes = self.cluster.ids();
        let Some(count) = self.gateways.as_ref().map(|gateways| gateways.count()) else {
            return Ok(String::new());
        };
        let at = self.rng.random_range(0..count);
        if let Some(gateways) = &self.gateways {
            gateways.cut_off(at, &nodes, true);
        }
        self.wait(1.0..4.0).await;
        let endpoints = self.cluster.told_endpoints();
        if let Some(gateways) = &mut self.gateways {
            gateways.kill(at);
            gateways.cut_off(at, &nodes, false);
            gateways.restart(at, &endpoints).await?;
        }
        Ok(format!("gateway {}", at + 1))
    }
}
