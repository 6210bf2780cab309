//! `holdfast key`: the credentials of callers, gateways and operators.
//!
//! This command makes the secret and prints it once. The cluster receives only the secret's hash.

use std::iter::once_with;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::command::SetKey;
use holdfast_ledger::command::{RemoveCredential, SetCredential};
use holdfast_ledger::credential::KeyOptions;
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_ledger::ids::{CredentialId, TenantId, UserId};
use holdfast_proto::access::Role;
use serde_json::{Map, Value, json};

use crate::calls;
use crate::commands::plan::named_actor;
use crate::failure::{Failure, Kind, Outcome};
use crate::listing::Listing;
use crate::output::put_u64;
use crate::parse;
use crate::settings::Settings;
use crate::show::{at_ms, instant, name};

/// Prefix of secrets, by which secret scanners recognize them.
const SECRET_PREFIX: &str = "hf_";

/// Random bytes of a secret: too many to guess.
const SECRET_BYTES: usize = 32;

/// Commands on keys.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a key and print its secret, which is shown only once
    Create(Create),
    /// List all keys, without their secrets
    List,
    /// Replace a key's secret and print the new one, which is shown only once; the old secret stops working
    Rotate {
        /// The key's id
        id: CredentialId,
        /// How long the key is valid, from now [default: its expiry stays]
        #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
        expires_in: Option<u64>,
    },
    /// Remove a key; its secret stops working
    Remove {
        /// The key's id
        id: CredentialId,
    },
}

/// Options of `key create`.
#[derive(Debug, clap::Args)]
#[command(group(
    clap::ArgGroup::new("holder").required(true).args(["tenant", "operator", "gateway", "observer", "admin"])
))]
pub struct Create {
    /// The new key's id; it becomes part of the secret
    id: CredentialId,
    /// The tenant that pays for requests with this key
    #[arg(long)]
    tenant: Option<TenantId>,
    /// The user of requests with this key [default: none, so that limits of the user level do not apply]
    #[arg(long, requires = "tenant", conflicts_with_all = ["operator", "gateway", "observer", "admin"])]
    user: Option<UserId>,
    /// The key is only for requests that a gateway forwards: its holder can neither reserve nor report usage
    #[arg(long, requires = "tenant", conflicts_with_all = ["operator", "gateway", "observer", "admin"])]
    forward_only: bool,
    /// Create an operator's key, which may read and adjust every tenant
    #[arg(long)]
    operator: bool,
    /// Create a key for a gateway, which reserves for all tenants
    #[arg(long)]
    gateway: bool,
    /// Create a key that may read everything but secrets
    #[arg(long)]
    observer: bool,
    /// Create an admin's key: an operator's that may also change the members and take backups
    #[arg(long)]
    admin: bool,
    /// A description of the key
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// How long the key is valid, from now [default: until it is removed]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    expires_in: Option<u64>,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::Create(create) => self::create(settings, &client, create).await,
        Command::List => list(settings, &client).await,
        Command::Rotate { id, expires_in } => rotate(settings, &client, id, expires_in).await,
        Command::Remove { id } => remove(settings, &client, id).await,
    }
}

async fn create(settings: &Settings, client: &Client, create: Create) -> Outcome {
    let Create { id, tenant, user, forward_only, operator: _, gateway, observer, admin, label, expires_in } =
        create;
    if find(client, &id).await?.is_some() {
        let failure = Failure::new(Kind::Refused, format!("key {id} exists already"));
        return Err(failure.advise(format!(
            "Use another id, or replace the key's secret with `holdfast key rotate {id}`."
        )));
    }
    let holder = match tenant {
        Some(tenant) => Holder::Tenant { tenant, user },
        None if gateway => Holder::Gateway,
        None if observer => Holder::Observer,
        None if admin => Holder::Admin,
        None => Holder::Operator,
    };
    set(settings, client, id, holder, label, until_ms(expires_in), forward_only).await
}

async fn rotate(settings: &Settings, client: &Client, id: CredentialId, expires_in: Option<u64>) -> Outcome {
    let Some(entry) = find(client, &id).await? else {
        return Err(Failure::failed(format!("there is no key {id}; `holdfast key list` shows all keys")));
    };
    if expires_in.is_none() && has_expired(&entry) {
        return Err(Failure::failed(format!("key {id} has expired; give it a new end with --expires-in")));
    }
    let holder = Holder::try_from(&entry).map_err(|error| Failure::failed(format!("key {id}: {error}")))?;
    set(
        settings,
        client,
        id,
        holder,
        entry.label,
        until_ms(expires_in).or(entry.expires_at_ms),
        entry.forward_only,
    )
    .await
}

fn has_expired(entry: &v1::CredentialEntry) -> bool {
    entry.expires_at_ms.is_some_and(|end_ms| end_ms <= at_ms())
}

fn until_ms(expires_in: Option<u64>) -> Option<u64> {
    expires_in.map(|ms| at_ms().saturating_add(ms))
}

/// Sets the key with a new secret and prints the secret.
async fn set(
    settings: &Settings,
    client: &Client,
    id: CredentialId,
    holder: Holder,
    label: String,
    expires_at_ms: Option<u64>,
    forward_only: bool,
) -> Outcome {
    let secret = make_secret(&id)?;
    let credential = Credential { secret_hash: SecretHash::of(&secret), holder, label, expires_at_ms };
    let set = SetCredential { id, credential, actor: named_actor()? };
    let id = &set.id;
    let answer = match forward_only {
        true => {
            client
                .set_key(&SetKey {
                    set: set.clone(),
                    options: KeyOptions { forward_only: true, ..KeyOptions::default() },
                    amounts: Vec::new(),
                })
                .await
        }
        false => client.set_credential(&set).await,
    };
    let answer = answer.map_err(|error| {
        let is_unknown = matches!(error, CallError::Unknown(_));
        let failure = calls::failure(&format!("key {id}"), error);
        // The secret is lost, whether the key was set or not.
        match is_unknown {
            true => failure.advise(format!(
                "If `holdfast key list` shows {id}, rotate it to get a new secret; if not, create it again."
            )),
            false => failure,
        }
    })?;
    let mut object = Map::new();
    object.insert("id".into(), id.as_str().into());
    object.insert("secret".into(), secret.clone().into());
    object.insert("expires_at".into(), expires_at_ms.map(instant).into());
    put_u64(&mut object, "revision", answer.revision);
    // Standard output has the secret only, for scripts.
    settings.output.show(&object.into(), || format!("{secret}\n"))?;
    if !settings.output.is_json() {
        eprintln!("Keep it: it is not shown again.");
    }
    Ok(())
}

async fn remove(settings: &Settings, client: &Client, id: CredentialId) -> Outcome {
    let remove = RemoveCredential { id, actor: named_actor()? };
    let answer = client.remove_credential(&remove).await;
    let answer = answer.map_err(|error| calls::failure("key remove", error))?;
    let mut object = Map::new();
    object.insert("changed".into(), answer.changed.into());
    put_u64(&mut object, "revision", answer.revision);
    settings.output.show(&object.into(), || match answer.changed {
        true => format!("key {} removed; its secret no longer works\n", remove.id),
        false => format!("nothing changed: there is no key {}\n", remove.id),
    })
}

async fn list(settings: &Settings, client: &Client) -> Outcome {
    let titles = ["key", "tenant", "user", "label", "set", "by", "expires", "note"];
    let mut list = Listing::new(settings.output, "keys", titles);
    let mut after = String::new();
    loop {
        let page = client.credentials_page(&after).await;
        let page = page.map_err(|error| calls::failure("key list", error))?;
        for entry in &page.credentials {
            list.add(|| document(entry), once_with(|| row(entry)));
        }
        after = page.next;
        if !list.end_page()? || after.is_empty() {
            return list.end(Map::new(), "there are no keys\n", "");
        }
    }
}

fn row(entry: &v1::CredentialEntry) -> [String; 8] {
    let tenant = match (role(entry), &entry.tenant) {
        (Some(role), _) => format!("({role})"),
        (None, tenant) => tenant.as_deref().map(name).unwrap_or_default(),
    };
    [
        entry.id.clone(),
        tenant,
        name(entry.user.as_deref().unwrap_or_default()),
        entry.label.clone(),
        instant(entry.set_at_ms),
        entry.actor.clone(),
        entry.expires_at_ms.map(instant).unwrap_or_default(),
        match (has_expired(entry), entry.forward_only) {
            (true, _) => "expired",
            (false, true) => "forward only",
            (false, false) => "",
        }
        .to_owned(),
    ]
}

async fn find(client: &Client, id: &CredentialId) -> Outcome<Option<v1::CredentialEntry>> {
    let all = client.credentials().await.map_err(|error| calls::failure("key list", error))?;
    Ok(all.credentials.into_iter().find(|entry| entry.id == id.as_str()))
}

/// The role of a key that belongs to no tenant.
fn role(entry: &v1::CredentialEntry) -> Option<Role> {
    let holder = Holder::try_from(entry).ok()?;
    holder.tenant().is_none().then(|| Role::from(&holder))
}

fn document(entry: &v1::CredentialEntry) -> Value {
    let mut document = json!({
        "id": entry.id,
        "tenant": entry.tenant,
        "user": entry.user,
        "operator": entry.operator,
        "label": entry.label,
        "created_at": instant(entry.created_at_ms),
        "set_at": instant(entry.set_at_ms),
        "actor": entry.actor,
        "expires_at": entry.expires_at_ms.map(instant),
    });
    if let Some(role) = role(entry).filter(|_| !entry.operator) {
        document["role"] = role.as_str().into();
    }
    if entry.forward_only {
        document["forward_only"] = true.into();
    }
    document
}

/// A new secret: `hf_ID_` and 32 random bytes in base64url.
pub fn make_secret(id: &CredentialId) -> Outcome<String> {
    if let Some(bad) = id.as_str().chars().find(|c| matches!(c, ':' | '@')) {
        // An id may have these characters, but a bearer token may not (RFC 6750, 2.1), and some proxies check that.
        return Err(Failure::usage(format!(
            "the key's id cannot have the character {bad:?}, since the id is part of the secret"
        )));
    }
    let bytes: [u8; SECRET_BYTES] = rand::random();
    Ok(format!("{SECRET_PREFIX}{id}_{}", URL_SAFE_NO_PAD.encode(bytes)))
}
