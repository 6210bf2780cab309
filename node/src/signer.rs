//! Signs the certificates of emergency shards. The private key never appears in the book, the log, an answer or an
//! error.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use holdfast_ledger::shard::{SetShardKey, ShardKeyId};
use holdfast_proto::certificate::Certificate;
use holdfast_proto::v1;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::storage::{read_secret, write_secret};

/// Bytes of a private key. The file contains them as hexadecimal digits.
const SEED_BYTES: usize = 32;

/// Why the node cannot sign shards.
#[derive(Debug, thiserror::Error)]
#[error("the key file {path}, which signs emergency shards, {problem}")]
pub struct SignerError {
    path: String,
    problem: String,
}

/// Reads the key when it is first needed. Makes it if there is no file.
pub struct Signer {
    path: PathBuf,
    key: Mutex<Option<std::sync::Arc<Key>>>,
}

/// A key that signs.
pub struct Key {
    pair: Ed25519KeyPair,
    id: ShardKeyId,
}

impl Signer {
    /// A signer whose key is in the file at `path`.
    pub fn new(path: PathBuf) -> Signer {
        Signer { path, key: Mutex::new(None) }
    }

    /// The key. Blocks on the disk the first time.
    pub fn key(&self) -> Result<std::sync::Arc<Key>, SignerError> {
        let mut known = self.key.lock();
        if let Some(key) = known.as_ref() {
            return Ok(std::sync::Arc::clone(key));
        }
        let key = std::sync::Arc::new(Key::load_or_make(&self.path)?);
        *known = Some(std::sync::Arc::clone(&key));
        Ok(key)
    }
}

impl Key {
    fn load_or_make(path: &Path) -> Result<Key, SignerError> {
        let failed = |problem: String| SignerError { path: path.display().to_string(), problem };
        let stored = read_secret(path).map_err(|error| failed(format!("cannot be read: {error}")))?;
        let seed = match stored {
            Some(text) => decode_digits(text.trim()).ok_or_else(|| {
                failed("does not contain 64 hexadecimal digits; make them with `openssl rand -hex 32`".into())
            })?,
            None => {
                let mut seed = [0; SEED_BYTES];
                SystemRandom::new()
                    .fill(&mut seed)
                    .map_err(|_| failed("cannot be made: the system gave no random bytes".into()))?;
                let text = hex::encode(seed);
                write_secret(path, &format!("{text}\n"))
                    .map_err(|error| failed(format!("cannot be written: {error}")))?;
                seed
            }
        };
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed)
            .map_err(|_| failed("does not contain a valid Ed25519 key".into()))?;
        let digest = Sha256::digest(pair.public_key().as_ref());
        let mut id = [0; 8];
        id.copy_from_slice(&digest[..8]);
        Ok(Key { pair, id: ShardKeyId(id) })
    }

    /// Its id in the ring of keys: the first 8 bytes of the public key's SHA-256.
    pub fn id(&self) -> ShardKeyId {
        self.id
    }

    /// The command that puts its public key into the ring.
    pub fn announcement(&self, actor: holdfast_ledger::ids::ActorName) -> SetShardKey {
        let mut public = [0; 32];
        public.copy_from_slice(self.pair.public_key().as_ref());
        SetShardKey { id: self.id, public: Some(public), actor }
    }

    /// The certificate with its signature.
    pub fn sign(&self, certificate: &Certificate) -> v1::ShardCertificate {
        certificate.encode(self.pair.sign(&certificate.signed_bytes()).as_ref())
    }
}

/// Reads 32 bytes from 64 hexadecimal digits.
pub(crate) fn decode_digits(text: &str) -> Option<[u8; SEED_BYTES]> {
    hex::FromHex::from_hex(text).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_key_is_made_once_and_never_told() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("shard.key");
        let made = Signer::new(path.clone()).key().unwrap().id();
        assert_eq!(Signer::new(path.clone()).key().unwrap().id(), made);
        let other = directory.path().join("other.key");
        write_secret(&other, "secret").unwrap();
        let error = Signer::new(other).key().err().unwrap().to_string();
        assert!(error.contains("64 hexadecimal digits") && !error.contains("secret"), "{error}");
    }
}
