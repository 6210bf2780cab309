//! Creates the upstreams from the configuration. When the configuration is reloaded, the new upstreams take over state
//! from the old ones, such as their indexes and their health.

use std::sync::Arc;

use super::{IdSigner, Upstream, Upstreams};
use crate::config::{self, ConfigProblem, GatewayConfig};

impl Upstreams {
    /// Reads keys and secrets.
    ///
    /// # Errors
    /// What is wrong with an upstream. The message contains no secret.
    pub(crate) fn open(config: &GatewayConfig) -> Result<Upstreams, ConfigProblem> {
        let none = Upstreams {
            all: Vec::new(),
            is_only_one: true,
            is_reloaded: false,
            signers: Vec::new(),
            names: Vec::new(),
            own_secret: rand::random(),
        };
        Ok(Upstreams { is_reloaded: false, ..none.reopen(config)? })
    }

    /// Creates the upstreams for a reloaded configuration. An unchanged upstream stays the same object, with its slots,
    /// connections and health.
    ///
    /// # Errors
    /// As [`Upstreams::open`]. Nothing has changed then.
    pub(crate) fn reopen(&self, config: &GatewayConfig) -> Result<Upstreams, ConfigProblem> {
        let mut all = Vec::new();
        let mut signers = Vec::new();
        let mut names = self.names.clone();
        let is_only_one = config.uses_single_upstream();
        for (key, upstream_config) in config.used_upstreams() {
            let to_config_problem = |problem: String| ConfigProblem::new(key.clone(), problem);
            let index = self.index_for(upstream_config, config, &mut names);
            let secret = upstream_config
                .ids_secret()
                .map_err(to_config_problem)?
                .unwrap_or_else(|| self.own_secret.to_vec());
            let is_configured = upstream_config.ids_secret_source().is_some();
            signers.push((
                upstream_config.stores_responses(),
                IdSigner { index, name: upstream_config.name.clone(), secret, is_configured },
            ));
            let mut new = Upstream::new(index, upstream_config).map_err(to_config_problem)?;
            new.open_identity(self.all.iter().chain(&all)).map_err(to_config_problem)?;
            let new = if is_only_one { new } else { new.with_breakers() };
            all.push(match self.find_by_index(index) {
                Some(earlier) => new.take_over_from(earlier),
                None => Arc::new(new),
            });
        }
        // A tag is the signature in the id of a stored object. A tag without an upstream's name belongs to the first
        // signer with the matching secret. Earlier releases made such tags for responses, so upstreams that store
        // responses come first.
        signers.sort_by_key(|(stores_responses, _)| !stores_responses);
        let signers = signers.into_iter().map(|(_, signer)| signer).collect();
        let next =
            Upstreams { all, is_only_one, is_reloaded: true, signers, names, own_secret: self.own_secret };
        self.hand_over_to(&next);
        Ok(next)
    }

    /// Returns the index that the upstream had before, or else a new one, and updates `names`. An earlier upstream
    /// counts as renamed if it has the same URL and the configuration no longer uses its name.
    fn index_for(&self, wanted: &config::Upstream, config: &GatewayConfig, names: &mut Vec<String>) -> usize {
        let is_used = |name: &str| config.used_upstreams().iter().any(|(_, upstream)| upstream.name == name);
        let was_renamed =
            |earlier: &&Arc<Upstream>| earlier.config.url == wanted.url && !is_used(&names[earlier.index]);
        let known = names.iter().position(|name| *name == wanted.name);
        match known.or_else(|| self.all.iter().find(was_renamed).map(|earlier| earlier.index)) {
            Some(index) => {
                names[index].clone_from(&wanted.name);
                index
            }
            None => {
                names.push(wanted.name.clone());
                names.len() - 1
            }
        }
    }

    /// Links each replaced upstream to its successor in `next`, and warns if a secret for ids has changed.
    fn hand_over_to(&self, next: &Upstreams) {
        for earlier in &self.all {
            // Another address may be another provider, which does not know what runs at this one.
            let is_successor =
                |later: &Arc<Upstream>| !Arc::ptr_eq(later, earlier) && later.url == earlier.url;
            if let Some(later) = next.find_by_index(earlier.index).filter(is_successor) {
                earlier.successor.get_or_init(|| later);
            }
        }
        for IdSigner { index, name, secret, .. } in &next.signers {
            if self
                .signers
                .iter()
                .any(|earlier| earlier.is_configured && earlier.index == *index && earlier.secret != *secret)
            {
                tracing::warn!(
                    upstream = name,
                    "the secret for ids has changed, so callers cannot use the ids of responses, files and batches from before"
                );
            }
        }
    }
}

impl Upstream {
    /// Returns `earlier` if nothing has changed. Otherwise returns this upstream with the health and permits of
    /// `earlier`. The slots are taken over only if their settings are the same.
    fn take_over_from(mut self, earlier: Arc<Upstream>) -> Arc<Upstream> {
        let now = &self.config;
        let before = &earlier.config;
        let is_unchanged = now == before
            && self.keys.has_same_values(&earlier.keys)
            && self.authorities == earlier.authorities
            && self.breakers.is_some() == earlier.breakers.is_some();
        if is_unchanged {
            return earlier;
        }
        if (now.slots, now.waiting_max) == (before.slots, before.waiting_max) {
            self.scheduler = earlier.scheduler.clone();
        }
        self.polls = earlier.polls.clone();
        self.downloads = earlier.downloads.clone();
        self.health = Arc::clone(&earlier.health);
        Arc::new(self)
    }

    /// This upstream with its newest keys. Work that takes hours must not go on with a key that was revoked meanwhile.
    pub(crate) fn newest(&self) -> &Upstream {
        let mut newest = self;
        while let Some(later) = newest.successor.get() {
            newest = later;
        }
        newest
    }
}
