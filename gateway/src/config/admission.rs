//! Converts the gateway's configuration into the settings for the client crate's admission.

use axum::http::Uri;
use holdfast_client::admission::engine::policy::{Biller, ModelSettings};
use holdfast_client::admission::engine::{AdmissionSettings, BreakerSettings};
use holdfast_proto::ledger::plan::pattern_of;

use super::{GatewayConfig, Ledger, Upstream};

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

    /// The aliases and the billers of all upstreams, and the guessed prices.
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
        for (_, upstream) in &upstreams {
            let mut patterns = upstream.models.clone();
            if !patterns.is_empty() {
                patterns.extend(upstream.aliases.values().map(|model| pattern_of(model).into_owned()));
            }
            settings.add_upstream(patterns, find_biller(upstream));
        }
        for key in &self.requests.guessed_prices {
            settings.mark_as_guessed(key);
        }
        settings
    }
}

/// The hosts at which the big makers serve only their own models. Each stands for its subdomains too.
const MAKERS_HOSTS: [&str; 5] =
    ["openai.com", "openai.azure.com", "anthropic.com", "generativelanguage.googleapis.com", "x.ai"];

fn find_biller(upstream: &Upstream) -> Biller {
    let url = upstream.url.parse::<Uri>().unwrap_or_default();
    let host = format!(".{}", url.host().unwrap_or_default().to_ascii_lowercase());
    if upstream.use_reported_cost {
        Biller::ReportsCost
    } else if MAKERS_HOSTS.iter().any(|maker| host.ends_with(&format!(".{maker}"))) {
        Biller::Maker
    } else {
        Biller::Other
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::admission::engine::policy::resolve;
    use holdfast_proto::ledger::Plan;

    use super::*;

    const PLAN: &str = "
schema: admissionBudget.v1
currency: USD
routes: [{ name: chat }]
limits: {}
prices:
  unknown: { only: makers, input: 15 USD, output: 75 USD }
  models:
    llama3.1: { input: 1 USD, output: 1 USD }
";

    fn upstream(url: &str, models: &[&str]) -> Upstream {
        let models = models.iter().map(|model| (*model).to_owned()).collect();
        Upstream { name: url.to_owned(), url: url.to_owned(), models, ..Upstream::default() }
    }

    fn has_price(upstreams: &[Upstream], model: &str) -> bool {
        let book = Plan::parse(PLAN).expect("the plan is valid").prices.expect("the plan has prices");
        let config = GatewayConfig { upstreams: upstreams.to_vec(), ..GatewayConfig::default() };
        resolve(&book, &config.model_settings(), model).price.is_some()
    }

    #[test]
    fn only_a_model_of_a_big_maker_gets_the_guess() {
        for (url, model, is_priced) in [
            ("http://own.example", "qwen3", false),
            ("http://own.example", "gpt-oss-120b", false),
            ("http://own.example", "llama3.1:70b", false),
            ("http://own.example", "gpt-9", true),
            ("http://own.example", "anthropic/claude-new", true),
            ("http://own.example", "ollama/llama3.1:latest", true),
            ("https://api.openai.com/v1", "new", true),
            ("https://Team.OpenAI.Azure.com", "deployment", true),
            ("https://team.openai.azure.com", "gpt-oss-120b", false),
            ("https://notopenai.com", "new", false),
            ("https://openai.com.own.example", "new", false),
        ] {
            assert_eq!(has_price(&[upstream(url, &[])], model), is_priced, "{model} at {url}");
        }
    }

    #[test]
    fn a_model_that_an_own_server_may_answer_gets_no_guess() {
        let both = [upstream("https://api.openai.com", &[]), upstream("http://own.example", &["qwen*"])];
        assert!(has_price(&both, "new"));
        assert!(!has_price(&both, "qwen3"));
    }

    #[test]
    fn an_upstream_that_reports_costs_keeps_the_guess() {
        let router = Upstream { use_reported_cost: true, ..upstream("https://router.example", &[]) };
        assert!(has_price(&[router], "gpt-oss-120b"));
    }
}
