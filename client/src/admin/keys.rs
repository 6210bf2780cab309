//! Creates, reads and rotates API keys, and removes the overrides of limits that a removed key leaves behind. The
//! command line and the admin API both use these calls.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_proto::ledger::SentLabels;
use holdfast_proto::ledger::command::{SetCredential, SetKey};
use holdfast_proto::ledger::credential::{Credential, CredentialRow, Holder, KeyOptions, SecretHash};
use holdfast_proto::ledger::ids::{ActorName, CredentialId, LimitId, TenantId, UserId};
use holdfast_proto::ledger::labels::{KEY, LineageId, SetAmount};
use holdfast_proto::ledger::plan::{Level, Override, Plan, Scope};
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::v1::explain_response::Decision;
use holdfast_proto::{ErrorReason, Failure, v1};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;
use holdfast_proto::v1::methods;

/// Prefix of secrets, by which secret scanners recognize them.
const SECRET_PREFIX: &str = "hf_";

/// Random bytes of a secret: too many to guess.
pub(super) const SECRET_BYTES: usize = 32;

/// A key without its secret. Make one with [`Key::new`] or read one with [`Client::key`], change its fields, and pass it to
/// [`Client::issue_key`].
#[derive(Clone, Debug)]
pub struct Key {
    /// Its name.
    pub id: CredentialId,
    /// Who it belongs to.
    pub holder: Holder,
    /// A text for people.
    pub description: String,
    /// The ledger's time at which it expires, ms. `None`: never.
    pub expires_at_ms: Option<u64>,
    /// Its options and labels.
    pub options: KeyOptions,
    /// Amounts to set together with the secret. Other amounts of the key stay.
    pub amounts: Vec<(LimitId, Override)>,
    /// The key as it was read. `None`: the key is new.
    entry: Option<v1::CredentialEntry>,
}

/// Why a key does not work. Gateways and nodes refuse its requests before any limit is asked.
#[derive(Clone, Debug)]
pub enum KeyStop {
    /// It has expired.
    Expired,
    /// Its holder is frozen.
    PersonFrozen,
    /// Its holder was removed, has left the team or has not signed in for too long. The text says which.
    Holder(String),
}

impl KeyStop {
    /// `None` if the key works at this time of the ledger.
    pub fn find(key: &v1::CredentialEntry, at_ms: u64) -> Option<KeyStop> {
        if has_ended(key.expires_at_ms, at_ms) {
            Some(KeyStop::Expired)
        } else if key.person_frozen {
            Some(KeyStop::PersonFrozen)
        } else if !key.stopped.is_empty() {
            Some(KeyStop::Holder(key.stopped.clone()))
        } else {
            None
        }
    }
}

fn has_ended(expires_at_ms: Option<u64>, at_ms: u64) -> bool {
    expires_at_ms.is_some_and(|end_ms| end_ms <= at_ms)
}

impl Key {
    /// A new key that never expires and has no options.
    pub fn new(id: CredentialId, holder: Holder) -> Key {
        Key {
            id,
            holder,
            description: String::new(),
            expires_at_ms: None,
            options: KeyOptions::default(),
            amounts: Vec::new(),
            entry: None,
        }
    }

    /// Turns the ledger's explanation of a request into a refusal, if this key does not work. The ledger knows only the key's labels.
    pub fn correct_explanation(&self, explanation: &mut v1::ExplainResponse) {
        let stop = self.entry.as_ref().and_then(|entry| KeyStop::find(entry, explanation.at_ms));
        let (reason, why) = match &stop {
            None => return,
            Some(KeyStop::Expired) => (ErrorReason::Unauthenticated, "it has expired"),
            Some(KeyStop::PersonFrozen) => (ErrorReason::Denied, PERSON_FROZEN),
            Some(KeyStop::Holder(why)) => (ErrorReason::Unauthenticated, why.as_str()),
        };
        let failure = Failure::new(reason, format!("the key {} does not work: {why}", self.id));
        explanation.decision = Some(Decision::Refused(failure.into()));
        // A dry run does not let such a key pass.
        explanation.shadow = false;
    }

    /// The tenant and the user of a request with this key that names `user`. Adds the key's labels to `labels`.
    ///
    /// # Errors
    /// Why the key cannot make such a request.
    pub fn caller(
        &self,
        user: Option<UserId>,
        labels: &mut SentLabels,
    ) -> Result<(TenantId, Option<UserId>), String> {
        let id = &self.id;
        let own_labels = self.options.labels_of(&self.id);
        match &self.holder {
            Holder::Tenant { user: Some(key_user), .. }
                if user.as_ref().is_some_and(|user| user != key_user) =>
            {
                Err(format!("key {id} belongs to the user {key_user:?}; leave out the user"))
            }
            Holder::Tenant { .. } if !own_labels.contains(&labels.of_credential) => {
                Err(format!("key {id} has the labels {own_labels}, and a caller cannot change them"))
            }
            Holder::Tenant { tenant, user: key_user } => {
                labels.of_credential = own_labels;
                Ok((tenant.clone(), key_user.clone().or(user)))
            }
            _ => Err(format!("key {id} belongs to no tenant")),
        }
    }
}

/// A key with its new secret. It has no `Debug`, so that the secret reaches no log.
#[non_exhaustive]
pub struct IssuedKey {
    /// The cluster has only its hash, so nobody can read it again.
    pub secret: String,
    /// The key as it was set. It is not read back, since the caller may have replaced its own secret. Its times are estimated.
    pub entry: v1::CredentialEntry,
    /// The revision of the change.
    pub revision: u64,
}

/// Why a key got no secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A new key has the name of another one.
    #[error("the key exists already")]
    Exists,
    /// Why the name cannot be part of a secret.
    #[error("{0}")]
    Id(String),
    /// After [`CallError::Unknown`], the key may be set, and its secret is lost.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// A new secret for a key: `hf_ID_` and 32 random bytes in base64url.
///
/// # Errors
/// Why the id cannot be part of a secret.
pub fn new_secret(id: &CredentialId) -> Result<String, String> {
    if let Some(bad) = id.as_str().chars().find(|c| matches!(c, ':' | '@')) {
        // An id may have these characters, but a bearer token may not (RFC 6750, 2.1), and some proxies check that.
        return Err(format!(
            "the key's id cannot have the character {bad:?}, since the id is part of the secret"
        ));
    }
    let bytes: [u8; SECRET_BYTES] = rand::random();
    Ok(format!("{SECRET_PREFIX}{id}_{}", URL_SAFE_NO_PAD.encode(bytes)))
}

impl Client {
    /// Reads a key, also if it has expired.
    ///
    /// # Errors
    /// *Rejected* with NOT_FOUND if there is none.
    pub async fn key(&self, id: &CredentialId) -> Result<Key, CallError> {
        let entry = self.credential(id.as_str()).await?;
        let key = Key::new(id.clone(), Holder::try_from(&entry)?);
        let options = KeyOptions::try_from(&entry)?;
        let description = entry.label.clone();
        Ok(Key { description, expires_at_ms: entry.expires_at_ms, options, entry: Some(entry), ..key })
    }

    /// Whether a key with this end has expired, by [`Client::ledger_ms`].
    pub fn has_expired(&self, expires_at_ms: Option<u64>) -> bool {
        has_ended(expires_at_ms, self.ledger_ms())
    }

    /// Creates a key from [`Key::new`], or rotates one from [`Client::key`]: its old secret stops working.
    pub async fn issue_key(&self, key: &Key, actor: ActorName) -> Result<IssuedKey, KeyError> {
        let Key { id, holder, description: label, expires_at_ms, options, amounts, entry } = key.clone();
        let secret = new_secret(&id).map_err(KeyError::Id)?;
        let only_new = entry.is_none();
        if only_new {
            match self.key(&id).await {
                Ok(_) => return Err(KeyError::Exists),
                // A tenant's members and managers get DENIED for a key that they may not see, whether it exists or not.
                // Going on is safe, since the node refuses to replace such a key.
                Err(error) if matches!(error.reason(), Some(ErrorReason::NotFound | ErrorReason::Denied)) => {
                }
                Err(error) => return Err(error.into()),
            }
        }
        let set_at_ms = self.ledger_ms();
        let options_before = entry
            .as_ref()
            .map(KeyOptions::try_from)
            .transpose()
            .map_err(CallError::from)?
            .unwrap_or_default();
        let created_at_ms = entry.map_or(set_at_ms, |entry| entry.created_at_ms);
        let credential = Credential { secret_hash: SecretHash::of(&secret), holder, label, expires_at_ms };
        let key = SetKey { set: SetCredential { id, credential, actor }, options, amounts };
        let set = v1::SetCredentialRequest { only_new, ..(&key.set).into() };
        let answer = if key.options == options_before && key.amounts.is_empty() {
            // This call keeps the options. It works with every release, and for keys without a tenant.
            self.unary(Kind::Once, set, methods::PLANS_SET_CREDENTIAL).await
        } else {
            let request = v1::SetKeyRequest { set: Some(set), ..(&key).into() };
            self.unary(Kind::Once, request, methods::PLANS_SET_KEY).await
        };
        let answer = answer.map_err(|error| match error.reason() {
            Some(ErrorReason::Conflict) if only_new => KeyError::Exists,
            _ => error.into(),
        })?;
        let SetKey { set: SetCredential { id, credential, actor }, options, .. } = key;
        let row = CredentialRow { id, credential, options, created_at_ms, set_at_ms, actor };
        Ok(IssuedKey { secret, entry: (&row).into(), revision: answer.revision })
    }

    /// Makes the child `PARENT.NAME` of this client's key. If it exists, it gets a new secret, expiry and amounts. `expires_at_ms`
    /// is the ledger's time. `None`: in an hour.
    pub async fn issue_child_key(
        &self,
        id: &CredentialId,
        expires_at_ms: Option<u64>,
        amounts: Vec<v1::WrittenAmount>,
    ) -> Result<IssuedKey, KeyError> {
        let secret = new_secret(id).map_err(KeyError::Id)?;
        let secret_hash = SecretHash::of(&secret).0.to_vec().into();
        let request = v1::SetChildKeyRequest { id: id.to_string(), secret_hash, expires_at_ms, amounts };
        match self.unary(Kind::Once, request, methods::PLANS_SET_CHILD_KEY).await {
            Ok(answer) => Ok(IssuedKey {
                secret,
                entry: answer.credential.unwrap_or_default(),
                revision: answer.revision,
            }),
            Err(error) if error.reason() == Some(ErrorReason::Conflict) => Err(KeyError::Exists),
            Err(error) => Err(error.into()),
        }
    }

    /// Changes when a key expires, by the ledger's time. `None`: never. Its secret stays.
    ///
    /// # Errors
    /// *Invalid* if there is no such key, or the time has passed.
    pub async fn set_key_expiry(
        &self,
        id: &CredentialId,
        expires_at_ms: Option<u64>,
        actor: &ActorName,
    ) -> Result<v1::SetCredentialResponse, CallError> {
        let request = v1::SetKeyExpiryRequest { id: id.to_string(), expires_at_ms, actor: actor.to_string() };
        self.unary(Kind::Once, request, methods::PLANS_SET_KEY_EXPIRY).await
    }

    /// Removes the amounts that a key has on the limits of the plan, so that a later key with its name does not get them. Returns
    /// their subjects. Remove the key first: without its amounts, it could use more than before.
    pub async fn remove_key_amounts(
        &self,
        plan: &Plan,
        tenant: &str,
        id: &CredentialId,
        actor: &ActorName,
    ) -> Result<Vec<v1::LimitSubject>, CallError> {
        let mut removed = Vec::new();
        for limit in plan.limits.iter().filter(|limit| limit.labels.iter().any(|label| label == KEY)) {
            let key_subject = v1::LimitSubject {
                limit: limit.id.to_string(),
                tenant: Some(tenant.to_owned()),
                labels: vec![v1::Label { name: KEY.to_owned(), value: id.to_string() }],
                ..Default::default()
            };
            // A limit with the scope `tenant+key` has exactly one balance for this key, so no search is needed. With a
            // finer scope, such as by model, the key may have several amounts.
            let has_one_subject =
                limit.labels.len() == 1 && limit.scope == Scope { level: Level::Tenant, ..Scope::default() };
            for subject in if has_one_subject {
                vec![key_subject]
            } else {
                self.list_matching_subjects(&key_subject).await?
            } {
                let unset = SetAmount {
                    subject: Arc::new(LineageId::try_from(&subject)?),
                    amount: None,
                    actor: actor.clone(),
                };
                match self.set_amount(&unset).await {
                    Ok(answer) => removed.extend(answer.changed.then_some(subject)),
                    // A removed key without amounts is unknown, so the node takes it for a misspelling of a similar key.
                    Err(error)
                        if error.reason() == Some(ErrorReason::Invalid)
                            && self.list_matching_subjects(&subject).await?.is_empty() => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(removed)
    }

    /// The subjects with an amount of their own that have all values of `filter`.
    pub async fn list_matching_subjects(
        &self,
        filter: &v1::LimitSubject,
    ) -> Result<Vec<v1::LimitSubject>, CallError> {
        let mut subjects = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.amounts_page(filter, &after).await?;
            subjects.extend(page.amounts.into_iter().filter_map(|entry| entry.subject));
            after = page.next;
            if after.is_empty() {
                return Ok(subjects);
            }
        }
    }
}
