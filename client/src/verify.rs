//! Lets an executor verify the certificates of emergency shards that a gateway presents. Needs no network.
//!
//! An *executor* is a service that runs the requests which a gateway admits.
//!
//! ```
//! use holdfast_client::{ShardKeys, v1};
//!
//! // A program gets them by `client.shard_keys().await?`, repeated from time to time.
//! let keys = v1::ListShardKeysResponse { cluster_id: "prod".into(), ..Default::default() };
//! let mut keys = ShardKeys::new(&keys).unwrap();
//!
//! let certificate = v1::ShardCertificate::default();
//! let now_ms = 1_800_000_000_000;
//! assert!(keys.verify(&certificate, "gateway-7", now_ms).is_err());
//! ```

use std::collections::BTreeMap;

use holdfast_proto::certificate::Certificate;
use holdfast_proto::convert::shards::decode_key_id;
use holdfast_proto::ledger::shard::ShardKeyId;
use holdfast_proto::{FieldError, v1};
use holdfast_tls::is_signed_with_ed25519;

/// Why a certificate is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotGood {
    /// A field is missing or malformed.
    #[error("the certificate is malformed: {0}")]
    Malformed(FieldError),
    /// Another cluster issued the certificate.
    #[error("the certificate was issued by another cluster, {0:?}")]
    OtherCluster(String),
    /// The certificate was issued to another gateway than the caller.
    #[error("the certificate was issued to another gateway, {0:?}")]
    OtherGateway(String),
    /// The cluster does not have the key, or has removed it.
    #[error(
        "the certificate is signed with key {0}, which the cluster does not have; read the keys again if it is new"
    )]
    UnknownKey(String),
    /// The signature does not match the content.
    #[error("the signature does not match the certificate")]
    Signature,
    /// The certificate has expired.
    #[error("the certificate expired at {0} ms")]
    Expired(u64),
    /// The gateway has been started again since.
    #[error(
        "the certificate is from boot epoch {found}; the gateway has been started again since and is at {latest}"
    )]
    Fenced {
        /// The boot epoch of the certificate.
        found: u64,
        /// The latest boot epoch of the gateway.
        latest: u64,
    },
}

/// The public keys of a cluster, and the latest boot epoch of each gateway.
#[derive(Clone, Debug)]
pub struct ShardKeys {
    cluster_id: String,
    keys: BTreeMap<ShardKeyId, Vec<u8>>,
    /// The latest boot epoch of each gateway, by its name.
    boot_epochs: BTreeMap<String, u64>,
}

impl ShardKeys {
    /// Reads the answer of [`Client::shard_keys`](crate::Client::shard_keys).
    ///
    /// # Errors
    /// If the id of a key is malformed.
    pub fn new(answer: &v1::ListShardKeysResponse) -> Result<ShardKeys, FieldError> {
        let key =
            |entry: &v1::ShardKeyEntry| Ok((decode_key_id("id", &entry.id)?, entry.public_key.to_vec()));
        let boot_epochs = answer.gateways.iter().map(|gateway| (gateway.name.clone(), gateway.boot_epoch));
        Ok(ShardKeys {
            cluster_id: answer.cluster_id.clone(),
            keys: answer.keys.iter().map(key).collect::<Result<_, FieldError>>()?,
            boot_epochs: boot_epochs.collect(),
        })
    }

    /// Checks a certificate that the gateway `caller` shows. `now_ms` is the time in ms since the Unix epoch. Remembers the
    /// latest boot epoch of each gateway.
    ///
    /// # Errors
    /// Says why the certificate is not valid.
    pub fn verify(
        &mut self,
        certificate: &v1::ShardCertificate,
        caller: &str,
        now_ms: u64,
    ) -> Result<Certificate, NotGood> {
        let decoded = Certificate::try_from(certificate).map_err(NotGood::Malformed)?;
        if decoded.cluster_id != self.cluster_id {
            return Err(NotGood::OtherCluster(decoded.cluster_id));
        }
        let public =
            self.keys.get(&decoded.key).ok_or_else(|| NotGood::UnknownKey(decoded.key.to_string()))?;
        if !is_signed_with_ed25519(public, &decoded.signed_bytes(), &certificate.signature) {
            return Err(NotGood::Signature);
        }
        if decoded.gateway != caller {
            return Err(NotGood::OtherGateway(decoded.gateway));
        }
        if now_ms >= decoded.expires_at_ms {
            return Err(NotGood::Expired(decoded.expires_at_ms));
        }
        // Only a signed certificate may raise the boot epoch. Otherwise anybody could invalidate a gateway's certificates.
        let latest = self.boot_epochs.entry(decoded.gateway.clone()).or_default();
        if decoded.boot_epoch < *latest {
            return Err(NotGood::Fenced { found: decoded.boot_epoch, latest: *latest });
        }
        *latest = decoded.boot_epoch;
        Ok(decoded)
    }
}
