//! The API keys and own headers that the gateway sends to an upstream. A key from a file is read again regularly, because it may be a
//! token that expires within an hour.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use holdfast_proto::ledger::ids::TenantId;
use parking_lot::RwLock;

use super::headers::with_hyphens;
use super::{Upstream, Upstreams};
use crate::config::{self, ApiKey, Source, parse_header_name, parse_header_value};
use crate::limits::SECRET_KEY_BYTES_MIN;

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

    fn is_in(&self, name: &HeaderName, value: &HeaderValue) -> bool {
        let state = self.0.read();
        [&state.current, &state.previous].iter().any(|key| has_secret(name, value, key.plain.as_bytes()))
    }

    /// Reads the source again if it is a file.
    fn follow(&self, source: Source<'_>) {
        let Source::File(file) = source else { return };
        let read = ApiKey::read(source);
        let mut state = self.0.write();
        let was_unreadable = std::mem::replace(&mut state.is_unreadable, read.is_err());
        match read {
            Ok(key) if key != state.current => {
                tracing::info!(file = %file.display(), "the gateway uses a new key for an upstream");
                state.previous = std::mem::replace(&mut state.current, key);
            }
            Err(why) if !was_unreadable => {
                tracing::warn!(why, "the gateway keeps the last key for an upstream")
            }
            _ => {}
        }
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
        let secrets = self.secret_headers.iter().map(|(name, secret)| (name.clone(), secret.current().plain));
        for (name, value) in self.plain_headers.iter().cloned().chain(secrets) {
            remove_headers(headers, |other, _| with_hyphens(other) == with_hyphens(&name));
            headers.insert(name, value);
        }
    }

    /// The own header that serves as the upstream's API key. A tenant's key takes its place, so that the tenant's account pays.
    pub(super) fn find_subscription_header(&self) -> Option<&HeaderName> {
        let mut names = self.secret_headers.iter().map(|(name, _)| name);
        names.find(|name| {
            self.shared.is_none() && (*name == "api-key" || name.as_str().ends_with("subscription-key"))
        })
    }

    /// The key for a request of this tenant.
    pub(super) fn for_tenant(&self, tenant: &TenantId) -> Option<ApiKey> {
        self.find_key(tenant).map(Key::current)
    }

    fn find_key(&self, tenant: &TenantId) -> Option<&Key> {
        self.by_tenant.get(tenant).or(self.shared.as_ref())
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

fn remove_headers(headers: &mut HeaderMap, is_removed: impl Fn(&HeaderName, &HeaderValue) -> bool) {
    let removed = headers.iter().filter(|(name, value)| is_removed(name, value));
    for name in Vec::from_iter(removed.map(|(name, _)| name.clone())) {
        headers.remove(name);
    }
}

/// A header's value may be `Bearer SECRET`, and a response may repeat only the secret.
fn list_parts(secret: &[u8]) -> impl Iterator<Item = &[u8]> {
    [secret].into_iter().chain(memchr::memchr(b' ', secret).map(|at| &secret[at + 1..]))
}

fn has_secret(name: &HeaderName, value: &HeaderValue, secret: &[u8]) -> bool {
    list_parts(secret).filter(|part| part.len() >= SECRET_KEY_BYTES_MIN).any(|part| {
        (part.len() <= value.len() && memchr::memmem::find(value.as_bytes(), part).is_some())
            || name.as_str().as_bytes().windows(part.len()).any(|window| window.eq_ignore_ascii_case(part))
    })
}

/// A secret as it is, and as the JSON writers of PHP, .NET and Java escape it.
fn list_spellings(secret: &str) -> Vec<String> {
    let mut spellings = vec![secret.to_owned()];
    for (char, escape) in [('/', r"\/"), ('+', r"\u002B"), ('=', r"\u003d")] {
        if secret.contains(char) {
            let escaped = Vec::from_iter(spellings.iter().map(|spelling| spelling.replace(char, escape)));
            spellings.extend(escaped);
        }
    }
    spellings
}

impl Upstream {
    /// Removes the headers of a response that repeat a secret of this tenant's request.
    pub(super) fn remove_secret_headers(&self, headers: &mut HeaderMap, tenant: &TenantId) {
        let key = self.keys.find_key(tenant);
        let identity_secrets = self.list_identity_secrets();
        remove_headers(headers, |name, value| {
            key.is_some_and(|key| key.is_in(name, value))
                || self
                    .keys
                    .secret_headers
                    .iter()
                    .any(|(own, secret)| own == name || secret.is_in(name, value))
                || identity_secrets.iter().any(|secret| has_secret(name, value, secret.as_bytes()))
        });
    }

    fn list_identity_secrets(&self) -> Vec<String> {
        self.identity().map(|identity| identity.list_secrets()).unwrap_or_default()
    }

    /// Whether requests of this tenant have an API key of their own here.
    pub(crate) fn has_key_of(&self, tenant: &TenantId) -> bool {
        self.keys.by_tenant.contains_key(tenant)
    }

    /// Removes the API keys from a text of the upstream, because some providers repeat them in their errors. Keys that
    /// are shorter than `bytes_min` stay in the text.
    pub(crate) fn without_key(&self, text: &str, bytes_min: usize) -> String {
        let spellings = self.list_secrets(bytes_min).into_iter().flat_map(|secret| list_spellings(&secret));
        spellings.fold(text.to_owned(), |text, secret| text.replace(&secret, "…"))
    }

    /// The longest come first, because one may be the beginning of another.
    fn list_secrets(&self, bytes_min: usize) -> Vec<String> {
        let keys: Vec<ApiKey> =
            self.keys.all().flat_map(|key| [key.current(), key.0.read().previous.clone()]).collect();
        let parts = keys.iter().flat_map(|key| list_parts(key.plain.as_bytes()));
        let mut keys: Vec<&str> = parts.filter_map(|part| std::str::from_utf8(part).ok()).collect();
        let identity_secrets = self.list_identity_secrets();
        keys.extend(identity_secrets.iter().map(String::as_str));
        keys.sort_by_key(|key| std::cmp::Reverse(key.len()));
        keys.into_iter().filter(|key| key.len() >= bytes_min).map(str::to_owned).collect()
    }
}

impl Upstreams {
    /// Reads the files with API keys again, with blocking I/O.
    pub(crate) fn follow_keys(&self) {
        for upstream in &self.all {
            let Upstream { config, keys, .. } = upstream.as_ref();
            if let Some((key, source)) = keys.shared.as_ref().zip(config.api_key_source()) {
                key.follow(source);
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
