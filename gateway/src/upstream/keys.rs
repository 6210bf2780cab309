//! The API keys and own headers that the gateway sends to an upstream. A key from a file is read again regularly, because it may be a
//! token that expires within an hour.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use holdfast_proto::ledger::ids::TenantId;
use parking_lot::RwLock;

use super::{Upstream, Upstreams};
use crate::config::{self, ApiKey, Source, parse_header_name, parse_header_value};

/// The gateway's own key at an upstream, the keys of single tenants, and the upstream's own headers.
pub(super) struct Keys {
    pub(super) shared: Option<Key>,
    by_tenant: BTreeMap<TenantId, Key>,
    plain_headers: Vec<(HeaderName, HeaderValue)>,
    /// In the order of [`config::Upstream::header_sources`].
    secret_headers: Vec<(HeaderName, Key)>,
}

pub(super) struct Key(RwLock<KeyState>);

struct KeyState {
    current: ApiKey,
    /// The key before the last change. Running requests still use it, so it must also be removed from error texts.
    previous: ApiKey,
    /// Whether the last read of the key's file failed. Only the first of several failures is logged.
    is_unreadable: bool,
}

impl Key {
    pub(super) fn new(key: ApiKey) -> Key {
        Key(RwLock::new(KeyState { previous: key.clone(), current: key, is_unreadable: false }))
    }

    fn current(&self) -> ApiKey {
        self.0.read().current.clone()
    }

    /// Reads the source again if it is a file. Returns whether the key has changed.
    fn follow(&self, source: Source<'_>) -> bool {
        let Source::File(file) = source else { return false };
        let read = ApiKey::read(source);
        let mut state = self.0.write();
        let was_unreadable = std::mem::replace(&mut state.is_unreadable, read.is_err());
        match read {
            Ok(key) if key != state.current => {
                tracing::info!(file = %file.display(), "the gateway uses a new key for an upstream");
                state.previous = std::mem::replace(&mut state.current, key);
                return true;
            }
            Err(why) if !was_unreadable => {
                tracing::warn!(why, "the gateway keeps the last key for an upstream")
            }
            _ => {}
        }
        false
    }
}

impl Keys {
    pub(super) fn read(config: &config::Upstream) -> Result<Keys, String> {
        let mut by_tenant = BTreeMap::new();
        for (tenant, source) in config.tenant_key_sources() {
            let name =
                tenant.parse::<TenantId>().map_err(|error| format!("the tenant {tenant:?} {error}"))?;
            by_tenant.insert(name, Key::new(ApiKey::read(source)?));
        }
        let mut plain_headers = Vec::new();
        for (name, value) in &config.headers {
            plain_headers.push((parse_header_name(name)?, parse_header_value(value)?));
        }
        let mut secret_headers = Vec::new();
        for (name, source) in config.header_sources() {
            secret_headers.push((parse_header_name(name)?, Key::new(ApiKey::read(source)?)));
        }
        Ok(Keys { shared: config.api_key()?.map(Key::new), by_tenant, plain_headers, secret_headers })
    }

    /// Sets the upstream's own headers, in place of the caller's.
    pub(super) fn add_headers(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.plain_headers {
            headers.insert(name, value.clone());
        }
        for (name, secret) in &self.secret_headers {
            headers.insert(name, secret.current().plain);
        }
    }

    /// The key for a request of this tenant.
    pub(super) fn for_tenant(&self, tenant: &TenantId) -> Option<ApiKey> {
        self.by_tenant.get(tenant).or(self.shared.as_ref()).map(Key::current)
    }

    /// Whether both sets have the same current keys. Both must come from the same configuration.
    pub(super) fn has_same_values(&self, other: &Keys) -> bool {
        self.all().map(Key::current).eq(other.all().map(Key::current))
    }

    fn all(&self) -> impl Iterator<Item = &Key> {
        self.shared
            .iter()
            .chain(self.by_tenant.values())
            .chain(self.secret_headers.iter().map(|(_, secret)| secret))
    }
}

impl Upstream {
    /// Whether requests of this tenant have an API key of their own here.
    pub(crate) fn has_key_of(&self, tenant: &TenantId) -> bool {
        self.keys.by_tenant.contains_key(tenant)
    }

    /// Removes the API keys from a text of the upstream, because some providers repeat them in their errors. Keys that
    /// are shorter than `bytes_min` stay in the text.
    pub(crate) fn without_key(&self, text: &str, bytes_min: usize) -> String {
        let keys: Vec<ApiKey> =
            self.keys.all().flat_map(|key| [key.current(), key.0.read().previous.clone()]).collect();
        let mut keys: Vec<&str> = keys.iter().filter_map(|key| key.plain.to_str().ok()).collect();
        // A header's value may be `Bearer SECRET`, and an error may repeat only the secret.
        let without_scheme = Vec::from_iter(keys.iter().filter_map(|key| Some(key.split_once(' ')?.1)));
        keys.extend(without_scheme);
        let identity_secrets = self.identity().map(|identity| identity.list_secrets()).unwrap_or_default();
        keys.extend(identity_secrets.iter().map(String::as_str));
        // Replace the longest keys first, because one key may be the beginning of another.
        keys.sort_by_key(|key| std::cmp::Reverse(key.len()));
        let hide = |text: String, key: &str| text.replace(key, "…");
        keys.into_iter().filter(|key| key.len() >= bytes_min).fold(text.to_owned(), hide)
    }
}

impl Upstreams {
    /// Reads the files with API keys again, with blocking I/O. The secrets that sign the ids of stored objects do not
    /// change.
    pub(crate) fn follow_keys(&self) {
        for upstream in &self.all {
            let Upstream { config, keys, .. } = upstream.as_ref();
            let has_shared_key_changed = keys
                .shared
                .as_ref()
                .zip(config.api_key_source())
                .is_some_and(|(key, source)| key.follow(source));
            if has_shared_key_changed && config.ids_secret_source().is_none() {
                tracing::warn!(
                    upstream = upstream.label(),
                    "the earlier key also signs the ids of responses, files and batches, so they become invalid at the next reload or \
                     restart; a key that changes needs `ids_secret_file` or `ids_secret_env`"
                );
            }
            for ((_, secret), (_, source)) in keys.secret_headers.iter().zip(config.header_sources()) {
                secret.follow(source);
            }
            for (tenant, source) in config.tenant_key_sources() {
                if let Some(key) = tenant.parse().ok().and_then(|name: TenantId| keys.by_tenant.get(&name)) {
                    key.follow(source);
                }
            }
        }
    }
}
