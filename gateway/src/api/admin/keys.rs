//! Handlers of the admin API that list, create, rotate and remove API keys. The gateway makes the secret of a key and
//! shows it once. The cluster gets only the hash of the secret.
//!
//! A key's *holder* is a tenant, perhaps with a user, or a role.

use axum::http::StatusCode;
use holdfast_client::{CallError, ErrorReason, Key, KeyError, Labels, LastUse, v1};
use holdfast_oidc::key_prefix;
use holdfast_proto::access::Rights;
use holdfast_proto::access::Role;
use holdfast_proto::documents;
use holdfast_proto::json::{self, Changed, Instant};
use holdfast_proto::ledger::command::RemoveCredential;
use holdfast_proto::ledger::credential::{Holder, KeyOptions};
use holdfast_proto::ledger::ids::{CredentialId, TenantId};
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::{Call, page};
use super::fields::{
    self, LabelValues, Name, Quantities, Quantity, RoleName, instant_ms, name, optional_name,
};
use super::problem::{Answer, Problem};
use super::reply::CreatedReply;
use crate::api::quota::outcome_unknown;
use holdfast_review::{effects, twins};

const DAY_MS: u64 = 86_400_000;

/// A key expires this much before its maximum lifetime, because the node's clock may be behind the gateway's estimate
/// of that clock.
const MARGIN_MS: u64 = 60_000;

/// What the names of the caller's own keys begin with. `None`: the caller is no person with a tenant.
pub(super) fn own_prefix(call: &Call) -> Option<String> {
    let person = call.visitor.person.as_ref()?;
    Some(key_prefix(person.tenant.as_ref()?, Some(&person.user)))
}

pub(super) async fn list(call: &Call) -> Answer<Keys> {
    let v1::LimitSubject { tenant, user, .. } = call.subject()?;
    let text = call.get("search").unwrap_or_default().to_owned();
    let found = call
        .client
        .search_keys(v1::SearchKeysRequest { text, tenant, user, page: Some(call.page()?), stale: false })
        .await?;
    let last_uses = call.client.find_last_uses(&found.credentials).await;
    let describe = |(entry, last_use): (&v1::CredentialEntry, LastUse)| StoredKey {
        last_used: last_use.day().map(str::to_owned),
        last_use_unknown: last_use == LastUse::Unknown,
        ..StoredKey::of(call, entry, None)
    };
    Ok(Keys::of(found.credentials.iter().zip(last_uses).map(describe), &found.next))
}

pub(super) async fn get(call: &Call) -> Answer<StoredKey> {
    let id: CredentialId = call.parse_path_name("id")?;
    Ok(StoredKey::of(call, &call.client.credential(id.as_str()).await?, None))
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    #[schemars(rename = "Key")]
    pub(super) struct StoredKey::of(call: &Call, entry: &v1::CredentialEntry, secret: Option<String>) {
        id: String = entry.id.clone(),
        role: Option<RoleName> = Holder::try_from(entry).ok().map(|holder| RoleName(Role::from(&holder).as_str().into())),
        tenant: Option<String> = entry.tenant.clone(),
        user: Option<String> = entry.user.clone(),
        description: String = entry.label.clone(),
        labels: json::Labels = json::Labels::of(&entry.labels),
        forward_only: bool = entry.forward_only,
        names_users: bool = entry.names_users,
        /// The key makes child keys, and this label has the id of each
        makes_keys?: Option<String> = entry.makes_keys.clone(),
        /// The key that has made this one
        parent?: Option<String> = entry.parent.clone(),
        created_at: Instant = Instant(entry.created_at_ms),
        set_at: Instant = Instant(entry.set_at_ms),
        actor: String = entry.actor.clone(),
        expires_at: Option<Instant> = entry.expires_at_ms.map(Instant),
        expired: bool = call.client.has_expired(entry.expires_at_ms),
        /// In lists: the day of its last request in the usage record, as YYYY-MM-DD in UTC
        last_used?: Option<String> = None,
        /// In lists: the usage record cannot tell whether the key was used
        last_use_unknown?: bool = false,
        /// The freeze that stops the key
        freeze?: Option<json::KeyFreeze> = entry.freeze.as_ref().map(json::KeyFreeze::of),
        /// Why the key does not work now because of its person
        stopped?: Option<String> = Some(entry.stopped.clone()).filter(|why| !why.is_empty()),
        secret?: Option<String> = secret,
        /// Why a new key does not work, or may get less than its budget
        warning?: Option<String> = None,
    }
}

page!(Keys { keys: StoredKey });

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewKey {
    /// The end of the id, after the prefix of the key's holder.
    name: Option<Name>,
    id: Option<Name>,
    role: Option<RoleName>,
    tenant: Option<Name>,
    user: Option<Name>,
    description: Option<String>,
    #[schemars(with = "Option<Instant>")]
    expires_at: Option<String>,
    labels: LabelValues,
    forward_only: Option<bool>,
    names_users: Option<bool>,
    /// The key makes child keys, and this label has the id of each
    makes_keys: Option<String>,
    amounts: Option<Quantities>,
}

impl NewKey {
    fn holder(&self, call: &Call) -> Result<Holder, Problem> {
        let tenant: Option<TenantId> = optional_name("tenant", self.tenant.as_deref())?;
        let user = call.user(self.user.as_deref())?;
        match (self.role.as_ref().map_or("caller", |role| &role.0), tenant, user) {
            ("caller", Some(tenant), user) => Ok(Holder::Tenant { tenant, user }),
            ("caller", None, None) if self.name.is_some() => Ok(own_holder(call).ok_or("you belong to no tenant; name one")?),
            ("caller", None, _) => Err("name a tenant, or a role".into()),
            ("observer", None, None) => Ok(Holder::Observer),
            ("operator", None, None) => Ok(Holder::Operator),
            ("gateway", None, None) => Ok(Holder::Gateway),
            ("admin", None, None) => Ok(Holder::Admin),
            _ => Err("role must be caller, or without tenant and user one of observer, operator, gateway and admin".into()),
        }
    }

    fn id(&self, holder: &Holder) -> Result<CredentialId, Problem> {
        match (&self.id, self.name.as_deref(), holder) {
            (Some(id), None, _) => name("id", id),
            (None, Some(end), Holder::Tenant { tenant, user }) => {
                name::<CredentialId>("name", end)?;
                name("the id", &(key_prefix(tenant, user.as_ref()) + end))
            }
            _ => Err("send either `name`, for a key of a tenant, or the whole `id`".into()),
        }
    }
}

fn own_holder(call: &Call) -> Option<Holder> {
    Some(Holder::Tenant { tenant: call.visitor.tenant()?.clone(), user: call.visitor.user().cloned() })
}

/// The labels of the caller's token, if the key is the caller's own.
fn own_labels(call: &Call, holder: &Holder) -> Option<Labels> {
    let (Holder::Tenant { tenant, user }, Some(person)) = (holder, &call.visitor.person) else { return None };
    (person.teams.contains(tenant) && user.as_ref() == Some(&person.user)).then(|| person.labels.clone())
}

pub(super) async fn create(call: &Call, body: NewKey) -> Answer<CreatedReply<StoredKey>> {
    if call.visitor.rights().is_parent {
        return create_child(call, body).await;
    }
    let holder = body.holder(call)?;
    let mut key = Key::new(body.id(&holder)?, holder);
    // A key that is created by `name` is personal. By default it is only for forwarded requests, and expires after the
    // longest allowed lifetime.
    let is_personal = body.name.is_some();
    key.options = KeyOptions {
        forward_only: body.forward_only.unwrap_or(is_personal),
        names_users: body.names_users.unwrap_or(false),
        labels: match body.labels {
            Some(_) => fields::labels(&body.labels)?,
            None => own_labels(call, &key.holder).unwrap_or_default(),
        },
        makes_keys: body.makes_keys,
        parent: None,
    };
    if let Some(Quantities(values)) = &body.amounts {
        let plan = call.require_plan().await?;
        for (limit, value) in values {
            let limit = name("limit", limit)?;
            let rule = fields::rule(&limit, value, None, &plan)?;
            key.amounts.push((limit, rule));
        }
    }
    let life_ms =
        u64::from(call.api.config.oidc.key_days_max).saturating_mul(DAY_MS).saturating_sub(MARGIN_MS);
    let latest_ms = is_personal.then(|| call.client.ledger_ms().saturating_add(life_ms));
    key.expires_at_ms = instant_ms("expires_at", body.expires_at.as_deref())?.or(latest_ms);
    key.description = body.description.unwrap_or_default();
    let mut warnings = twins::warn_of_key(&call.client, &key).await;
    let plan = call.plan().await.ok().flatten().map(|(_, plan)| plan);
    if let Some(plan) = &plan {
        let about_budgets = holdfast_review::about_new_key(&call.client, plan, &key).await;
        warnings.extend(about_budgets.into_iter().take(1));
    }
    let issued = issue(call, &key).await?;
    warnings.extend(effects::warn_of_stopped_key(&call.client, plan.as_deref(), &key.id).await);
    let warning = (!warnings.is_empty()).then(|| warnings.join("; also, "));
    Ok(CreatedReply(StoredKey { warning, ..issued }))
}

async fn create_child(call: &Call, body: NewKey) -> Answer<CreatedReply<StoredKey>> {
    let NewKey {
        name: Some(end),
        expires_at,
        amounts,
        id: None,
        role: None,
        tenant: None,
        user: None,
        description: None,
        labels: None,
        forward_only: None,
        names_users: None,
        makes_keys: None,
    } = body
    else {
        return Err(
            "a key that makes keys sends `name`, and at most `amounts` and `expires_at` besides".into()
        );
    };
    name::<CredentialId>("name", &end)?;
    if end.contains('.') {
        return Err("name must have no dot; the id gets the parent's name in front by itself".into());
    }
    let id = name("the id", &format!("{}.{}", call.visitor.name(), &*end))?;
    let write = |(limit, Quantity(value)): (String, Quantity)| v1::WrittenAmount {
        limit,
        amount: value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    };
    let amounts = amounts.into_iter().flat_map(|Quantities(values)| values).map(write).collect();
    let expires_at_ms = instant_ms("expires_at", expires_at.as_deref())?;
    let issued =
        call.client.issue_child_key(&id, expires_at_ms, amounts).await.map_err(|error| match error {
            KeyError::Exists => Problem::new(
                StatusCode::CONFLICT,
                "exists",
                format!("another key has the id {id}; use another name"),
            ),
            KeyError::Call(CallError::Unknown(_)) => {
                outcome_unknown(format!("key {id} may be set, and its secret is lost; create it again"))
                    .into()
            }
            KeyError::Call(error) => error.into(),
            error => error.to_string().into(),
        })?;
    Ok(CreatedReply(StoredKey::of(call, &issued.entry, Some(issued.secret))))
}

/// The key that the path names. If the caller has none with this id, the problem names another spelling of the id.
async fn read_key_to_change(call: &Call) -> Answer<Key> {
    let id: CredentialId = call.parse_path_name("id")?;
    let error = match call.client.key(&id).await {
        Ok(key) => return Ok(key),
        Err(error) => error,
    };
    if matches!(error.reason(), Some(ErrorReason::NotFound | ErrorReason::Denied))
        && let Some(refusal) = twins::find_key_refusal(&call.client, &id).await
    {
        return Err(refusal.into());
    }
    Err(error.into())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Rotation {
    #[schemars(with = "Option<Instant>")]
    expires_at: Option<String>,
    labels: LabelValues,
    forward_only: Option<bool>,
    names_users: Option<bool>,
    /// The key makes child keys, and this label has the id of each. Empty: it makes none
    makes_keys: Option<String>,
}

pub(super) async fn rotate(call: &Call, body: Rotation) -> Answer<StoredKey> {
    let mut key = read_key_to_change(call).await?;
    key.options = KeyOptions {
        forward_only: body.forward_only.unwrap_or(key.options.forward_only),
        names_users: body.names_users.unwrap_or(key.options.names_users),
        labels: match body.labels {
            Some(_) => fields::labels(&body.labels)?,
            // A member's own key gets the labels that the member's token has now.
            None if matches!(call.visitor.rights(), Rights { role: None, is_lead: false, .. }) => {
                own_labels(call, &key.holder).unwrap_or(key.options.labels)
            }
            None => key.options.labels,
        },
        makes_keys: body.makes_keys.or(key.options.makes_keys).filter(|label| !label.is_empty()),
        parent: key.options.parent,
    };
    key.expires_at_ms = instant_ms("expires_at", body.expires_at.as_deref())?.or(key.expires_at_ms);
    let issued = issue(call, &key).await?;
    let plan = call.plan().await.ok().flatten().map(|(_, plan)| plan);
    let warning = effects::warn_of_stopped_key(&call.client, plan.as_deref(), &key.id).await;
    Ok(StoredKey { warning, ..issued })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Expiry {
    #[schemars(with = "Option<Instant>")]
    expires_at: Option<String>,
    /// In place of `expires_at`: the key never expires
    never: Option<bool>,
}

pub(super) async fn set_expiry(call: &Call, body: Expiry) -> Answer<StoredKey> {
    let expires_at_ms = instant_ms("expires_at", body.expires_at.as_deref())?;
    if expires_at_ms.is_none() != (body.never == Some(true)) {
        return Err("send either `expires_at`, or `never: true`".into());
    }
    let key = read_key_to_change(call).await?;
    call.client.set_key_expiry(&key.id, expires_at_ms, &call.actor()?).await?;
    get(call).await
}

/// Gives the key a new secret, and returns its document with the secret.
async fn issue(call: &Call, key: &Key) -> Answer<StoredKey> {
    let id = &key.id;
    let issued = call.client.issue_key(key, call.actor()?).await.map_err(|error| match error {
        KeyError::Exists => {
            let detail = format!("key {id} exists already; use another name, or rotate it");
            Problem::new(StatusCode::CONFLICT, "exists", detail)
        }
        KeyError::Call(CallError::Unknown(_)) => outcome_unknown(format!(
            "key {id} may be set, and its secret is lost; if the list has it, rotate it"
        ))
        .into(),
        KeyError::Call(error) => error.into(),
        error => error.to_string().into(),
    })?;
    Ok(StoredKey::of(call, &issued.entry, Some(issued.secret)))
}

pub(super) async fn remove(call: &Call) -> Answer<Changed> {
    // The ledger removes a child's amounts. A child that has expired is gone, and its removal is no error.
    if call.visitor.rights().is_parent {
        let remove = RemoveCredential { id: call.parse_path_name("id")?, actor: call.actor()? };
        let answer = call.client.remove_credential(&remove).await?;
        return Ok(Changed::of(answer.changed, answer.revision));
    }
    let key = read_key_to_change(call).await?;
    let plan = call.plan().await?.filter(|_| key.options.parent.is_none());
    let remove = RemoveCredential { id: key.id, actor: call.actor()? };
    let answer = call.client.remove_credential(&remove).await?;
    if let Some((tenant, (_, plan))) = key.holder.tenant().zip(plan) {
        match call.client.remove_key_amounts(&plan, tenant.as_str(), &remove.id, &remove.actor).await {
            // A member may not remove amounts, so a new key with this name has them again.
            Err(error) if error.reason() != Some(ErrorReason::Denied) => {
                return Err(outcome_unknown(format!(
                    "the key is removed, but it may still have amounts ({error})"
                ))
                .into());
            }
            _ => {}
        }
    }
    Ok(Changed::of(answer.changed, answer.revision))
}
