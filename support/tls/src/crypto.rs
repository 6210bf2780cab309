//! The library of cryptography that the crate's features have chosen.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::crypto::CryptoProvider;

#[allow(deprecated, reason = "rustls advises against ring, but the user has chosen it")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(cfg_select! {
        feature = "aws-lc-rs" => rustls::crypto::aws_lc_rs::default_provider(),
        feature = "ring" => rustls::crypto::ring::default_provider(),
        _ => compile_error!("turn on the feature `aws-lc-rs` or `ring` of holdfast-client"),
    })
}

/// Whether the owner of an Ed25519 key has signed a message.
pub fn is_signed_with_ed25519(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let schemes = provider().signature_verification_algorithms.mapping;
    let ed25519 = schemes.iter().filter(|(scheme, _)| *scheme == SignatureScheme::ED25519);
    ed25519
        .flat_map(|(_, algorithms)| *algorithms)
        .any(|algorithm| algorithm.verify_signature(public_key, message, signature).is_ok())
}
