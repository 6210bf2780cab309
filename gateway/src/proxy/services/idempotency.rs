//! How the gateway recognises a repeated request.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use axum::http::request::Parts;
use holdfast_client::admission::engine::RequestKey;
use holdfast_proto::ledger::SentLabels;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::Xxh3Default;

use crate::answer::ErrorAnswer;
use crate::limits::KEY_BYTES_MAX;

/// A digest of caller, path, labels, method, address and body. Official SDKs and most other clients repeat a request without a change.
pub(crate) fn fingerprint(head: &Parts, caller_and_path: &[&str], labels: &SentLabels, bytes: &[u8]) -> u128 {
    let mut digest = Xxh3Default::new();
    let labels = labels.named.iter().chain(labels.of_credential.iter());
    for part in caller_and_path.iter().copied().chain(labels.flat_map(|(name, value)| [name, value])) {
        digest.update(&(part.len() as u64).to_le_bytes());
        digest.update(part.as_bytes());
    }
    // Methods and addresses contain no spaces, so the parts cannot be confused.
    let address = head.uri.path_and_query().map_or("", |address| address.as_str());
    for part in [head.method.as_str(), " ", address, " "] {
        digest.update(part.as_bytes());
    }
    digest.update(bytes);
    digest.digest128()
}

/// The `Idempotency-Key` of a request, with a digest of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    /// Digest of tenant, user, path and key.
    pub(crate) name: [u8; 16],
    /// Digest of method, address, body and the caller's labels.
    pub(crate) content: [u8; 16],
    /// Digest of the labels of the credential. It is not a part of `name` or `content`, so a caller may repeat a
    /// request with another of its API keys.
    pub(super) credential: u64,
}

impl Key {
    /// The key of a request, if it has one.
    pub(crate) fn read(
        head: &Parts,
        caller_and_path: &[&str],
        labels: &SentLabels,
        bytes: &[u8],
    ) -> Result<Option<Key>, ErrorAnswer> {
        let Some(key) = crate::idempotency_key::read(&head.headers) else { return Ok(None) };
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(ErrorAnswer::invalid(&format!(
                "Idempotency-Key must have 1 to {KEY_BYTES_MAX} bytes"
            )));
        }
        let mut name = Sha256::new();
        for part in caller_and_path {
            name.update((part.len() as u64).to_le_bytes());
            name.update(part);
        }
        name.update(key);
        let mut content = Sha256::new();
        // Methods and addresses contain no spaces, so the parts cannot be confused.
        content.update(format!("{} {} ", head.method, head.uri));
        content.update(bytes);
        let content = labels.named.digest_with(content.finalize().into());
        let credential = BuildHasherDefault::<DefaultHasher>::new().hash_one(&labels.of_credential);
        Ok(Some(Key {
            name: truncate_hash(name.finalize().into()),
            content: truncate_hash(content),
            credential,
        }))
    }

    /// The key as the admission takes it.
    pub(crate) fn for_admission(self) -> RequestKey {
        RequestKey::Forwarded {
            prefix: format!("http.{}", hex::encode(self.name)),
            content: hex::encode(self.content),
        }
    }
}

/// 128 bits are enough to be unique.
fn truncate_hash(hash: [u8; 32]) -> [u8; 16] {
    let mut half = [0; 16];
    half.copy_from_slice(&hash[..16]);
    half
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::Labels;

    use super::*;

    const NONE: &SentLabels = &SentLabels::NONE;

    #[test]
    fn a_question_is_known_by_its_caller_and_its_content() {
        let head = |path: &str| axum::http::Request::post(path).body(()).unwrap().into_parts().0;
        let first = fingerprint(&head("/v1/a"), &["a", "b"], NONE, b"x");
        assert_eq!(fingerprint(&head("/v1/a"), &["a", "b"], NONE, b"x"), first);
        for other in [
            fingerprint(&head("/v1/a"), &["ab", ""], NONE, b"x"),
            fingerprint(&head("/v1/a"), &["a", "b"], NONE, b"y"),
            fingerprint(&head("/v1/a"), &["a", "b"], &Labels::new([("run", "r")]).unwrap().into(), b"x"),
            fingerprint(&head("/v1/b"), &["a", "b"], NONE, b"x"),
        ] {
            assert_ne!(other, first);
        }
    }

    #[test]
    fn a_key_belongs_to_its_caller_and_its_body() {
        let head = |path: &str, key: &str| {
            let request =
                axum::http::Request::get(path).header("idempotency-key", key.as_bytes()).body(()).unwrap();
            request.into_parts().0
        };
        let get = head("/v1/a", "k 1 \u{e9}");
        let key = |whose: &[&str], body: &[u8]| Key::read(&get, whose, NONE, body).unwrap().unwrap();
        let other = Key::read(&head("/v1/b", "k 1 \u{e9}"), &["a"], NONE, b"x").unwrap().unwrap();
        assert_eq!(other.name, key(&["a"], b"x").name);
        assert_ne!(other.content, key(&["a"], b"x").content, "another address is another request");
        assert_eq!(key(&["a", "b"], b"x"), key(&["a", "b"], b"x"));
        assert_ne!(key(&["a", "b"], b"x").name, key(&["ab", ""], b"x").name);
        assert_eq!(key(&["a"], b"x").name, key(&["a"], b"y").name);
        assert_ne!(key(&["a"], b"x").content, key(&["a"], b"y").content);
        assert!(
            key(&["a"], b"x")
                .for_admission()
                .name(1)
                .parse::<holdfast_proto::ledger::ids::IdempotencyKey>()
                .is_ok()
        );
        assert!(Key::read(&head("/v1/a", &"x".repeat(300)), &["a"], NONE, b"x").is_err());
        let without = axum::http::Request::new(()).into_parts().0;
        assert_eq!(Key::read(&without, &["a"], NONE, b"x").unwrap(), None);
    }
}
