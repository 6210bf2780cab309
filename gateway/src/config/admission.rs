//! Converts the gateway's configuration into the settings for the client crate's admission.

use holdfast_client::admission::engine::policy::ModelSettings;
use holdfast_client::admission::engine::{AdmissionSettings, BreakerSettings};

use super::{GatewayConfig, Ledger};

impl GatewayConfig {
    pub(crate) fn admission(&self) -> AdmissionSettings {
        let Ledger { deadline_ms, waiting_max, breaker_failures, breaker_ms, shards, .. } = self.ledger;
        let forwarded = self.forwarded();
        // The routes that get emergency shards (capacity for an outage of the ledger) from the start. Special paths,
        // such as those for media, are left out, because most gateways never use them. Their routes get shards after
        // the first request.
        let path_routes = forwarded.iter().filter(|rule| rule.kind().is_none()).map(|rule| &rule.route);
        let envoy_route = (!self.envoy_listen.is_empty()).then_some(&self.envoy.default_route);
        AdmissionSettings {
            rules_version: self.rules_version,
            breaker: BreakerSettings { deadline_ms, waiting_max, breaker_failures, breaker_ms },
            shards_max: shards as usize,
            shard_routes: path_routes.chain(envoy_route).filter_map(|route| route.parse().ok()).collect(),
            shard_round_ms: self.shard_round_ms,
            traffic_round_ms: self.traffic_round_ms,
            ..AdmissionSettings::new(self.name.clone(), self.data_dir.clone())
        }
    }

    /// The aliases of all upstreams, and the guessed prices.
    pub(crate) fn model_settings(&self) -> ModelSettings {
        let mut settings = ModelSettings::default();
        let upstreams = self.used_upstreams();
        for (alias, model) in upstreams.iter().flat_map(|(_, upstream)| &upstream.aliases) {
            // What is an alias at one upstream may be a model at another.
            let serving = upstreams.iter().filter(|(_, upstream)| upstream.lists_model(alias));
            settings.add_alias(
                alias,
                model,
                serving.map(|(_, upstream)| upstream.model_for(alias).to_owned()).collect(),
            );
        }
        for pattern in upstreams.iter().flat_map(|(_, upstream)| &upstream.models) {
            settings.add_served_pattern(pattern);
        }
        for key in &self.requests.guessed_prices {
            settings.mark_as_guessed(key);
        }
        settings
    }
}
