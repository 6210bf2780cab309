//! A summary of the configuration for operators. `--check` prints it, and the gateway logs it at startup.

use super::paths::built_in_paths;
use super::{GatewayConfig, Method, PathRule, Upstream};
use crate::llm::{Api, DEFAULT_API, Dialect, vertex};

impl GatewayConfig {
    /// Where the requests for a path go.
    pub(super) fn describe_destination(&self, rule: &PathRule) -> String {
        let methods: Vec<_> =
            rule.allowed_methods().iter().map(|method| format!("{method:?}").to_uppercase()).collect();
        let methods = methods.join(", ");
        let path = &rule.path;
        let upstreams = self.upstreams_for(rule);
        if upstreams.is_empty() {
            return format!(
                "answers {methods} {path} with 404: {}",
                self.describe_unsupported_api(rule.api())
            );
        }
        let describe_upstream = |upstream: &Upstream| {
            let address = upstream.address(if upstream.hosted.is_some() { "" } else { path });
            if self.upstreams.is_empty() {
                return address;
            }
            let mut models = upstream.models.join(", ");
            if models.is_empty() {
                models.push_str("all models");
            }
            if upstream.takes_only_other_models() && self.upstreams.len() > 1 {
                models.push_str(" except those that other upstreams name");
            }
            models.extend(upstream.aliases.iter().map(|(alias, model)| format!(", {alias} as {model}")));
            format!("{} ({models}) at {address}", upstream.name)
        };
        let destinations: Vec<String> = upstreams.into_iter().map(describe_upstream).collect();
        let charge = if rule.is_uncharged() { ", without a charge" } else { "" };
        format!("forwards {methods} {path} to {}, route {}{charge}", destinations.join(", then "), rule.route)
    }

    /// A note for each rule that forwards a path without a charge, although the built-in rule for that path would
    /// charge it.
    pub(super) fn notes_on_charges(&self) -> Vec<String> {
        let charged: Vec<PathRule> =
            built_in_paths().into_iter().filter(|rule| !rule.is_uncharged()).collect();
        let forwarded = self.forwarded();
        let note = |rule: &PathRule| {
            let is_unread = |known: &&PathRule| {
                let has_own_rule = forwarded.iter().any(|other| other != rule && other.path == known.path);
                rule.covers(&known.path) && !has_own_rule
            };
            let hidden: Vec<&str> =
                charged.iter().filter(is_unread).map(|known| known.path.as_str()).collect();
            (rule.is_uncharged() && rule.allowed_methods().contains(&Method::Post) && !hidden.is_empty()).then(|| {
                format!(
                    "the entry {} of paths forwards {} without a charge; remove it to use the built-in paths, which are charged",
                    rule.path,
                    hidden.join(", ")
                )
            })
        };
        forwarded.iter().filter_map(note).collect()
    }

    /// The upstreams that a path can go to, in order.
    pub(super) fn upstreams_for(&self, rule: &PathRule) -> Vec<&Upstream> {
        // A single upstream takes every request that is not read, whatever API it belongs to.
        let api = rule.api().filter(|_| !rule.is_uncharged() || !self.upstreams.is_empty());
        let speaks = |upstream: &&Upstream| {
            api.is_none_or(|api| upstream.speaks(api))
                && (upstream.hosted.is_none() || vertex::serves(&rule.path))
        };
        self.used_upstreams().into_iter().map(|(_, upstream)| upstream).filter(speaks).collect()
    }

    /// The message that no upstream supports an API, with advice.
    pub(crate) fn describe_unsupported_api(&self, api: Option<&Api>) -> String {
        if self.used_upstreams().is_empty() {
            return "this gateway has no provider; its operator must start `holdfast up` with a provider's API key".to_owned();
        }
        let api = api.unwrap_or(DEFAULT_API);
        if self.used_upstreams().iter().any(|(_, upstream)| upstream.hosted.is_some() && upstream.speaks(api))
        {
            return vertex::OTHER_PATH.to_owned();
        }
        let owner = api.owner;
        let dialects = Dialect::names_with(api);
        let what = if self.upstreams.is_empty() {
            format!("if yours does, set upstream.dialect to {dialects}")
        } else {
            format!("add one to upstreams with the dialect {dialects}")
        };
        format!("no upstream of this gateway speaks {owner} API; {what}")
    }

    /// A note if a path needs another API than the default one, and no upstream supports that API. A configuration with
    /// a single upstream and only the built-in paths gets no note.
    pub(super) fn note_on_missing_api(&self) -> Option<String> {
        let wanted = if !self.upstreams.is_empty() {
            self.forwarded()
        } else if self.paths == built_in_paths() {
            Vec::new()
        } else {
            self.paths.clone()
        };
        let lacks_upstream =
            |rule: &&PathRule| rule.form.spec().api != DEFAULT_API && self.upstreams_for(rule).is_empty();
        let unserved = wanted.iter().find(lacks_upstream)?;
        Some(format!(
            "{} is answered with 404: {}",
            unserved.path,
            self.describe_unsupported_api(unserved.api())
        ))
    }
}
