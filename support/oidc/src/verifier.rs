//! Verifies the SSO tokens (JWT) of an identity provider, and caches the valid ones.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_config::ConfigProblem;
use holdfast_proto::ledger::credential::SecretHash;
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::spelling::Spelling;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Validation};
use quick_cache::sync::Cache;
use serde_json::Value;

use crate::claims::{Claims, read_person};
use crate::keys::{ALGORITHMS, Key, KeySet, Keys};
use crate::limits::{
    CLOCK_LEEWAY, REFUSAL_NOTICE_PAUSE, REFUSED_PEOPLE_MAX, TOKEN_BYTES_MAX, TOKENS_CACHED_MAX,
};
use crate::provider::Provider;
use crate::{Explanation, Person, Settings};

/// Why a token is refused. The messages are for the token's holder, and quote nothing from the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum TokenError {
    #[error("the token is not a signed JWT")]
    Malformed,
    #[error(
        "the token has more than {TOKEN_BYTES_MAX} bytes; let the identity provider put fewer groups into it"
    )]
    TooLong,
    #[error(
        "the token is not signed with an algorithm that counts here (oidc.algorithms); choose one of those at the identity provider, such as RS256"
    )]
    Algorithm,
    #[error("the token is from another identity provider (oidc.issuer)")]
    Issuer,
    #[error("the token is signed with a key that the identity provider does not have; sign in again")]
    UnknownKey,
    #[error(
        "the token is signed with a key that is not known here, and the identity provider cannot be reached; try again later"
    )]
    NoKeys,
    #[error("the signature of the token is wrong")]
    Signature,
    #[error("the token is for another program (oidc.audience, oidc.client_id)")]
    Audience,
    #[error("the token has expired; sign in again")]
    Expired,
    #[error("the token is not valid yet; compare the clocks of the identity provider and of this server")]
    Early,
    #[error("the claim `{0}` of the token {1}")]
    Claim(String, String),
    #[error("the token gives labels that cannot be used: {0}")]
    Labels(String),
    #[error("the token is valid, but gives no tenant and no role (oidc.rules); ask an operator for access")]
    NoAccess,
    #[error("an operator has removed this person after the token was issued")]
    Removed,
    #[error("{PERSON_FROZEN}")]
    Frozen,
}

/// Whether a secret has the form of a JWT. The secrets that this program makes never have it.
pub fn is_token(secret: &str) -> bool {
    // Base 64 of `{"`, or of `{` and white space.
    (secret.starts_with("ey") || secret.starts_with("ew"))
        && secret.bytes().filter(|byte| *byte == b'.').count() == 2
}

/// Verifies the tokens of one provider.
pub struct Verifier {
    pub(crate) settings: Settings,
    pub(crate) provider: Provider,
    pub(crate) spelling: Spelling,
    keys: Keys,
    /// By the hash of the token. An entry counts only as long as the keys are those that it was verified with.
    verified: Cache<[u8; 32], (Arc<Person>, Weak<KeySet>)>,
    /// When the log last had a refused token of each person.
    logged: Cache<Option<String>, Instant>,
}

impl Verifier {
    /// Reads the keys that are on the disk, and does not ask the provider yet. Somebody must run [`Verifier::follow_keys`].
    /// `None`: the settings name no provider.
    ///
    /// # Errors
    /// `keys_file` cannot be used.
    pub fn open(settings: &Settings, data_dir: &Path) -> Result<Option<Arc<Verifier>>, ConfigProblem> {
        Verifier::open_with(settings, Spelling::AsGiven, data_dir)
    }

    /// As [`Verifier::open`], with a spelling for the names of users.
    ///
    /// # Errors
    /// `keys_file` cannot be used.
    pub fn open_with(
        settings: &Settings,
        spelling: Spelling,
        data_dir: &Path,
    ) -> Result<Option<Arc<Verifier>>, ConfigProblem> {
        if !settings.is_on() {
            return Ok(None);
        }
        Ok(Some(Arc::new(Verifier {
            keys: Keys::open(settings, data_dir).map_err(|why| ConfigProblem::new("oidc.keys_file", why))?,
            provider: Provider::new(settings),
            settings: settings.clone(),
            spelling,
            verified: Cache::new(TOKENS_CACHED_MAX),
            logged: Cache::new(REFUSED_PEOPLE_MAX),
        })))
    }

    /// What it was opened with.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Follows the rotation of the provider's keys. Never ends.
    pub async fn follow_keys(self: Arc<Self>) {
        self.keys.follow(&self.provider).await;
    }

    /// The holder of a token. Waits for the provider only if the token's key is not known.
    ///
    /// # Errors
    /// Why the token does not count.
    pub async fn verify(&self, token: &str) -> Result<Arc<Person>, TokenError> {
        self.retry_with_new_keys(|| self.verify_now(token))
            .await
            .inspect_err(|error| self.log_refusal(token, error))
    }

    /// The claims of a valid token, whatever the rules make of them.
    pub(crate) async fn signed_claims(&self, token: &str) -> Result<Claims, TokenError> {
        let claims = self.retry_with_new_keys(|| self.verify_claims(token, &self.keys.current())).await?;
        // The library accepts a token for `CLOCK_LEEWAY` after its expiry, so check the exact time here.
        let has_expired =
            claims["exp"].as_f64().unwrap_or_default() as u64 <= jsonwebtoken::get_current_timestamp();
        if has_expired { Err(TokenError::Expired) } else { Ok(claims) }
    }

    /// What the rules find in a token, whether it is valid or not. `None`: it cannot be read.
    pub fn explain(&self, token: &str) -> Option<Explanation> {
        Some(Explanation::from_claims(&unverified_claims(token)?, &self.settings))
    }

    pub(crate) fn log_refusal(&self, token: &str, error: &TokenError) {
        if is_signed(error) || *error == TokenError::Issuer {
            unverified_claims(token).inspect(|claims| self.log_claims(claims, error));
        }
    }

    pub(crate) fn log_claims(&self, claims: &Claims, error: &TokenError) {
        let found = Explanation::from_claims(claims, &self.settings);
        let is_signed = is_signed(error);
        // Anybody can make up names in a token of another issuer, so these share one line.
        let who = is_signed.then(|| found.who.clone());
        if self.logged.get(&who).is_none_or(|last| last.elapsed() >= REFUSAL_NOTICE_PAUSE) {
            self.logged.insert(who, Instant::now());
            tracing::warn!(who = found.who, is_signed, why = %error, %found, "a token was refused");
        }
    }

    /// Repeats a check after reading the provider's keys, if it may have failed for want of them.
    async fn retry_with_new_keys<T>(
        &self,
        check: impl Fn() -> Result<T, TokenError>,
    ) -> Result<T, TokenError> {
        match check() {
            // A provider may also replace a key that has no id.
            Err(TokenError::UnknownKey | TokenError::Signature) => {}
            decided => return decided,
        }
        let is_up_to_date = self.keys.request_reload().await;
        match check() {
            Err(TokenError::UnknownKey) if !is_up_to_date => Err(TokenError::NoKeys),
            decided => decided,
        }
    }

    /// As [`Verifier::verify`], with the keys that are known.
    ///
    /// # Errors
    /// Why the token does not count.
    pub fn verify_now(&self, token: &str) -> Result<Arc<Person>, TokenError> {
        let SecretHash(hash) = SecretHash::of(token);
        let keys = self.keys.current();
        let person = match self.verified.get(&hash) {
            Some((person, verified_with)) if verified_with.as_ptr() == Arc::as_ptr(&keys) => person,
            _ => {
                let person =
                    Arc::new(read_person(&self.verify_claims(token, &keys)?, &self.settings, self.spelling)?);
                person.check_access()?;
                self.verified.insert(hash, (Arc::clone(&person), Arc::downgrade(&keys)));
                person
            }
        };
        if person.has_expired() { Err(TokenError::Expired) } else { Ok(person) }
    }

    fn verify_claims(&self, token: &str, keys: &KeySet) -> Result<Claims, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLong);
        }

        // Read the header and the claims. Neither can be trusted yet.
        let mut parts = token.split('.').map(decode_json_part);
        let header = parts.next().flatten();
        let unverified = parts.next().flatten();
        let (header, unverified) = header.zip(unverified).ok_or(TokenError::Malformed)?;
        let is_used_and_allowed =
            |name: &str| header["alg"] == name && self.settings.algorithms.iter().any(|known| known == name);
        let (name, algorithm) = ALGORITHMS
            .into_iter()
            .find(|(name, _)| is_used_and_allowed(name))
            .ok_or(TokenError::Algorithm)?;
        // The library checks it too, but only after the signature. A foreign token is no reason to ask for keys.
        if unverified["iss"] != self.settings.issuer.as_str() {
            return Err(TokenError::Issuer);
        }

        // A key must be of the algorithm's family. Its algorithm and its id must match too, where they are given.
        let fits = |key: &&Key| {
            key.public.family() == algorithm.family()
                && key.algorithm.as_deref().is_none_or(|key_algorithm| key_algorithm == name)
                && header["kid"]
                    .as_str()
                    .zip(key.id.as_deref())
                    .is_none_or(|(token_key_id, id)| token_key_id == id)
        };

        // Try each key that fits. Only a wrong signature leads to the next key.
        let validation = self.validation(algorithm);
        let mut refusal = TokenError::UnknownKey;
        for key in keys.keys.iter().filter(fits) {
            match jsonwebtoken::decode(token, &key.public, &validation)
                .map_err(|error| to_token_error(error.kind()))
            {
                Err(TokenError::Signature) => refusal = TokenError::Signature,
                decided => return decided.map(|decoded| decoded.claims),
            }
        }
        Err(refusal)
    }

    fn validation(&self, algorithm: Algorithm) -> Validation {
        let mut validation = Validation::new(algorithm);
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.set_issuer(&[&self.settings.issuer]);
        validation.set_audience(&self.settings.audiences());
        validation.validate_nbf = true;
        validation.leeway = CLOCK_LEEWAY.as_secs();
        validation
    }
}

/// Whether a refusal is for the claims of a token whose signature is right.
fn is_signed(error: &TokenError) -> bool {
    matches!(
        error,
        TokenError::NoAccess | TokenError::Claim(..) | TokenError::Labels(_) | TokenError::Audience
    )
}

fn unverified_claims(token: &str) -> Option<Claims> {
    if token.len() > TOKEN_BYTES_MAX {
        return None;
    }
    let payload = token.split('.').nth(1)?;
    decode_json_part(payload)?.as_object().cloned()
}

fn decode_json_part(part: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn to_token_error(error: &ErrorKind) -> TokenError {
    match error {
        ErrorKind::InvalidSignature => TokenError::Signature,
        ErrorKind::InvalidAlgorithm => TokenError::Algorithm,
        ErrorKind::InvalidIssuer => TokenError::Issuer,
        ErrorKind::InvalidAudience => TokenError::Audience,
        ErrorKind::ExpiredSignature => TokenError::Expired,
        ErrorKind::ImmatureSignature => TokenError::Early,
        ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
            TokenError::Claim(claim.clone(), "is missing, or has the wrong type".into())
        }
        _ => TokenError::Malformed,
    }
}
