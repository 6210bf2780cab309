//! The provider's public keys, and how a process follows their rotation.
//!
//! One task reads them: from time to time, and soon after a token has named an unknown key. If it fails, the last keys stay. They are
//! also kept in a file, for a process that starts while the provider is down.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use parking_lot::{Mutex, RwLock};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::Settings;
use crate::limits::{KEYS_INTERVAL, KEYS_MAX, KEYS_PAUSE, KEYS_WAIT};
use crate::provider::Provider;

/// The file in a data directory with the keys that were read last.
const COPY: &str = "oidc-keys.json";

/// The algorithms that a configuration may name. Those with a shared secret are left out: whoever can check such a token can
/// also make one.
pub(crate) const ALGORITHMS: [(&str, Algorithm); 9] = [
    ("RS256", Algorithm::RS256),
    ("RS384", Algorithm::RS384),
    ("RS512", Algorithm::RS512),
    ("PS256", Algorithm::PS256),
    ("PS384", Algorithm::PS384),
    ("PS512", Algorithm::PS512),
    ("ES256", Algorithm::ES256),
    ("ES384", Algorithm::ES384),
    ("EdDSA", Algorithm::EdDSA),
];

/// A key that checks signatures.
pub(crate) struct Key {
    pub(crate) id: Option<String>,
    /// The only algorithm that it is for, if the provider names one.
    pub(crate) algorithm: Option<String>,
    pub(crate) public: DecodingKey,
}

/// The keys of one moment.
#[derive(Default)]
pub(crate) struct KeySet {
    pub(crate) keys: Vec<Key>,
    /// The JSON of each key, as the provider lists it.
    listed: Vec<Value>,
}

impl KeySet {
    /// Reads a JWKS. Skips keys that are for encryption, or of an unknown type.
    fn read(document: &Value) -> Result<KeySet, String> {
        let mut set = KeySet::default();
        for listed in document["keys"].as_array().into_iter().flatten() {
            let text = |name: &str| listed[name].as_str().map(str::to_owned);
            let public = read_public_key(listed);
            let signs = text("use").is_none_or(|purpose| purpose == "sig") && set.keys.len() < KEYS_MAX;
            if let Some(public) = public.filter(|public| signs && public.family() != AlgorithmFamily::Hmac) {
                set.keys.push(Key { id: text("kid"), algorithm: text("alg"), public });
                set.listed.push(listed.clone());
            }
        }
        if set.keys.is_empty() {
            return Err("it has no public key for signatures; it must be a JWKS, like {\"keys\": […]}".into());
        }
        Ok(set)
    }
}

fn read_public_key(listed: &Value) -> Option<DecodingKey> {
    let key = DecodingKey::from_jwk(&Jwk::deserialize(listed).ok()?).ok()?;
    let DecodingKeyKind::RsaModulusExponent { n, e } = key.kind() else { return Some(key) };
    // Some providers write a zero before the modulus, which aws-lc refuses.
    Some(DecodingKey::from_rsa_raw_components(n.trim_prefix(&[0]), e))
}

pub(crate) struct Keys {
    issuer: String,
    /// `None`: the provider is asked.
    file: Option<PathBuf>,
    copy: PathBuf,
    current: RwLock<Arc<KeySet>>,
    has_failed: AtomicBool,
    /// When a token last caused a read.
    last_read_request: Mutex<Option<Instant>>,
    /// Wakes the task in `follow` for an early read.
    wanted: Notify,
    is_reading: watch::Sender<bool>,
}

impl Keys {
    /// # Errors
    /// What is wrong with `keys_file`.
    pub(crate) fn open(settings: &Settings, data_dir: &Path) -> Result<Keys, String> {
        let file = Some(settings.keys_file.clone()).filter(|file| !file.as_os_str().is_empty());
        let copy = data_dir.join(COPY);
        let initial_keys = match &file {
            Some(file) => read_file(file)?,
            None => {
                let saved_copy = read_json(&copy)
                    .ok()
                    .filter(|saved_copy| saved_copy["issuer"] == settings.issuer.as_str());
                saved_copy.and_then(|saved_copy| KeySet::read(&saved_copy).ok()).unwrap_or_default()
            }
        };
        Ok(Keys {
            issuer: settings.issuer.clone(),
            file,
            copy,
            current: RwLock::new(Arc::new(initial_keys)),
            has_failed: AtomicBool::new(false),
            last_read_request: Mutex::default(),
            wanted: Notify::new(),
            is_reading: watch::Sender::new(true),
        })
    }

    pub(crate) fn current(&self) -> Arc<KeySet> {
        Arc::clone(&self.current.read())
    }

    /// Asks the background task to read the keys again, at most once in `KEYS_PAUSE`. Waits up to `KEYS_WAIT` for a
    /// running read. Returns whether the keys are up to date.
    pub(crate) async fn request_reload(&self) -> bool {
        {
            let mut last_request = self.last_read_request.lock();
            if !*self.is_reading.borrow()
                && last_request.is_none_or(|last_request| last_request.elapsed() >= KEYS_PAUSE)
            {
                *last_request = Some(Instant::now());
                self.is_reading.send_replace(true);
                self.wanted.notify_one();
            }
        }
        let mut is_reading = self.is_reading.subscribe();
        let has_ended = timeout(KEYS_WAIT, is_reading.wait_for(|is_reading| !is_reading)).await.is_ok();
        has_ended && !self.has_failed.load(Ordering::Relaxed)
    }

    /// Keeps the keys up to date. Never ends.
    pub(crate) async fn follow(&self, provider: &Provider) {
        loop {
            self.is_reading.send_replace(true);
            let read = self.read(provider).await;
            // Log only when reading begins to fail, and when it works again.
            match (&read, self.has_failed.swap(read.is_err(), Ordering::Relaxed)) {
                (Err(why), false) => {
                    let issuer = &self.issuer;
                    let keys = self.current().keys.len();
                    tracing::warn!(
                        issuer,
                        keys,
                        why,
                        "cannot read the keys of the identity provider; the last ones still count"
                    );
                }
                (Ok(()), true) => tracing::info!("the keys of the identity provider can be read again"),
                _ => {}
            }
            self.is_reading.send_replace(false);
            let _ =
                timeout(if read.is_ok() { KEYS_INTERVAL } else { KEYS_PAUSE }, self.wanted.notified()).await;
        }
    }

    async fn read(&self, provider: &Provider) -> Result<(), String> {
        let set = match self.file.clone() {
            Some(file) => run_blocking(move || read_file(&file)).await?,
            None => KeySet::read(&provider.fetch_keys().await?)?,
        };
        if set.listed == self.current().listed {
            return Ok(());
        }
        tracing::info!(issuer = self.issuer, keys = set.keys.len(), "the identity provider has new keys");
        let copy = self.copy.clone();
        let document = json!({ "issuer": self.issuer, "keys": set.listed });
        *self.current.write() = Arc::new(set);
        if self.file.is_none()
            && let Err(why) =
                run_blocking(move || write(&copy, &document).map_err(|error| error.to_string())).await
        {
            tracing::warn!(file = %self.copy.display(), why, "cannot keep the keys of the identity provider for the next start");
        }
        Ok(())
    }
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

fn read_json(file: &Path) -> Result<Value, String> {
    let bytes = std::fs::read(file).map_err(|error| error.to_string())?;
    serde_json::from_slice(&bytes).map_err(|error| format!("it is not JSON: {error}"))
}

fn read_file(file: &Path) -> Result<KeySet, String> {
    let set = read_json(file).and_then(|document| KeySet::read(&document));
    set.map_err(|why| format!("{} cannot be used: {why}", file.display()))
}

/// Replaces a file as a whole.
fn write(file: &Path, document: &Value) -> std::io::Result<()> {
    let next = file.with_extension("new");
    let mut open =
        std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&next)?;
    open.write_all(document.to_string().as_bytes())?;
    open.sync_all()?;
    std::fs::rename(next, file)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::rsa::{KeyPair, KeySize};
    use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256};
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    #[test]
    fn an_rsa_key_may_have_a_zero_before_its_modulus() {
        let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
        let mut signature = vec![0; pair.public_modulus_len()];
        pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), b"signed", &mut signature).unwrap();
        let signature = URL_SAFE_NO_PAD.encode(signature);
        let modulus = pair.public_key().modulus().big_endian_without_leading_zero().to_vec();
        for zeros in [vec![], vec![0]] {
            let n = URL_SAFE_NO_PAD.encode([zeros, modulus.clone()].concat());
            let key = read_public_key(&serde_json::json!({"kty": "RSA", "n": n, "e": "AQAB"})).unwrap();
            let verify = |message| jsonwebtoken::crypto::verify(&signature, message, &key, Algorithm::RS256);
            assert!(verify(b"signed").unwrap());
            assert!(!verify(b"forged").unwrap());
        }
    }
}
