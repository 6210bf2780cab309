//! `holdfast key`: the credentials of callers, gateways and operators.
//!
//! A tenant's key can have its own amounts of the plan's per-key limits, which `--budget` sets.
//!
//! This command makes the secret and prints it once. The cluster receives only the secret's hash.

mod budget;
mod child;
mod import;
mod list;

use std::collections::BTreeMap;

use holdfast_client::{CallError, Client, ErrorReason, IssuedKey, Key, KeyError, v1};
use holdfast_ledger::command::RemoveCredential;
use holdfast_ledger::credential::{Holder, KeyOptions};
use holdfast_ledger::ids::{CredentialId, TenantId, UserId};
use holdfast_ledger::labels::KEY;
use holdfast_ledger::plan::{LabelSource, Plan};
use holdfast_proto::json;
use holdfast_review::twins;

use self::budget::Budget;
use crate::calls::{self, named_actor, read_active_plan};
use crate::commands::labels::{from_pairs, if_there};
use crate::commands::warnings;
use crate::failure::{Failure, Kind, Outcome};
use crate::output::document;
use crate::parse;
use crate::settings::Settings;
use crate::show::{Money, instant, limit_text, override_text};

const EXAMPLES: &str = "Examples:
  holdfast key create ci --tenant web --budget \"50 USD\" --with project=atlas
  holdfast key create ada-laptop --tenant web --user ada --budget key-day=200000 --expires-in 90d
  holdfast key create chat-page --tenant support --names-users
  holdfast key create kim --operator";

/// The options of keys that belong to no tenant.
const ROLES: [&str; 4] = ["operator", "gateway", "observer", "admin"];

/// Commands on keys.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a key and print its secret, which is shown only once
    Create(Create),
    /// Create a short-lived key under the key in HOLDFAST_TOKEN, and print its secret
    ///
    /// The child's requests count as its parent's. If the child exists, it gets a new secret, expiry and amounts, and keeps its usage.
    CreateChild(child::Args),
    /// Create keys for many people from a CSV file, and print their secrets as CSV
    ///
    /// Nothing is created unless every row is valid. The keys are only for requests that a gateway forwards.
    Import(import::Import),
    /// List all keys, without their secrets
    List,
    /// Replace a key's secret and print the new one, which is shown only once; the old secret stops working
    ///
    /// The key keeps its name, its labels, its options, its amounts and its balances. Its labels and options can change only here,
    /// together with the secret. `holdfast limit set` changes its amounts at any time. Its children are removed.
    Rotate(Rotate),
    /// Change when a key expires; its secret stays
    Expiry(Expiry),
    /// Remove a key with its own amounts and its children; its secret stops working
    Remove {
        /// The key's id
        id: CredentialId,
    },
}

/// Options of `key create`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, group(
    clap::ArgGroup::new("holder").required(true).args(["tenant", "operator", "gateway", "observer", "admin"])
))]
pub struct Create {
    /// The new key's id; it becomes part of the secret
    id: CredentialId,
    /// The tenant that pays for requests with this key
    #[arg(long)]
    tenant: Option<TenantId>,
    /// The user of requests with this key [default: none, so that limits of the user level do not apply]
    #[arg(long, requires = "tenant", conflicts_with_all = ROLES)]
    user: Option<UserId>,
    /// The key is only for requests that a gateway forwards: its holder can neither reserve nor report usage
    #[arg(long, requires = "tenant", conflicts_with_all = ROLES)]
    forward_only: bool,
    /// The key is for a front end that serves many people: it may name the user of each request that a gateway forwards
    #[arg(long, requires = "tenant", conflicts_with = "user", conflicts_with_all = ROLES)]
    names_users: bool,
    /// The key may make child keys, and this label has the id of each. The plan declares it with `from: credential` and `idle`
    #[arg(long, value_name = "LABEL", value_parser = parse::label_name, requires = "tenant", conflicts_with = "names_users", conflicts_with_all = ROLES)]
    makes_keys: Option<String>,
    /// A label of every request with this key, which the plan declares with `from: credential`; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::label, requires = "tenant", conflicts_with_all = ROLES)]
    with: Vec<(String, String)>,
    /// The key's own amount of a limit that is keyed by `key`, for example "50 USD". Without LIMIT, it is for the one such limit
    /// whose unit fits; may be repeated
    #[arg(long, value_name = "[LIMIT=]AMOUNT", value_parser = budget::parse, requires = "tenant", conflicts_with_all = ROLES)]
    budget: Vec<Budget>,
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
    /// A description of the key, for people; --with sets labels that limits can use
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,
    /// How long the key is valid, from now [default: until it is removed]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    expires_in: Option<u64>,
}

/// Options of `key rotate`.
#[derive(Debug, clap::Args)]
pub struct Rotate {
    /// The key's id
    id: CredentialId,
    /// How long the key is valid, from now [default: its expiry stays]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    expires_in: Option<u64>,
    /// Add a label, or change its value; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::label)]
    with: Vec<(String, String)>,
    /// Remove a label; may be repeated
    #[arg(long, value_name = "NAME", value_parser = parse::label_name)]
    without: Vec<String>,
    /// Whether the key may name the user of each request that a gateway forwards [default: as before]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    names_users: Option<bool>,
    /// Whether the key is only for requests that a gateway forwards [default: as before]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    forward_only: Option<bool>,
    /// The key may make child keys, and this label has the id of each [default: as before]
    #[arg(long, value_name = "LABEL", value_parser = parse::label_name)]
    makes_keys: Option<String>,
    /// The key may no longer make child keys
    #[arg(long, conflicts_with = "makes_keys")]
    makes_no_keys: bool,
}

/// Options of `key expiry`.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("end").required(true).args(["expires_in", "never"])))]
pub struct Expiry {
    /// The key's id
    id: CredentialId,
    /// How long the key is valid, from now
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    expires_in: Option<u64>,
    /// The key is valid until it is removed
    #[arg(long)]
    never: bool,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::Create(create) => self::create(settings, &client, create).await,
        Command::CreateChild(args) => child::create(settings, &client, args).await,
        Command::Import(import) => import::run(settings, &client, import).await,
        Command::List => list::run(settings, &client).await,
        Command::Rotate(rotate) => self::rotate(settings, &client, rotate).await,
        Command::Expiry(expiry) => set_expiry(settings, &client, expiry).await,
        Command::Remove { id } => remove(settings, &client, id).await,
    }
}

async fn create(settings: &Settings, client: &Client, create: Create) -> Outcome {
    let Create { id, tenant, user, forward_only, names_users, gateway, observer, admin, label, .. } = create;
    let options = KeyOptions {
        forward_only,
        names_users,
        labels: from_pairs(&create.with)?,
        makes_keys: create.makes_keys,
        parent: None,
    };
    let plan = match (create.budget.is_empty(), &tenant) {
        (false, _) => Some(read_active_plan(client).await?),
        // The plan is optional: only warnings need it, and a key can be made before the first plan.
        (true, Some(_)) => read_active_plan(client).await.ok(),
        (true, None) => None,
    };
    let mut amounts = Vec::new();
    let mut warnings = Vec::new();
    if let Some((plan, tenant)) = plan.as_ref().zip(tenant.as_ref()) {
        amounts = budget::amounts(plan, &create.budget)?;
        warnings.extend(warnings::unknown_tenant(client, plan, tenant.as_str()).await);
        warnings.extend(warn_of_mistaken_label(plan, &label, &options));
    }
    let money = Money::new(plan);
    for (budget, (limit, _)) in create.budget.iter().zip(&amounts) {
        warnings.extend(crate::commands::money::list_currency_warnings(&money, limit, budget.amount.iter()));
    }
    let holder = match tenant {
        Some(tenant) => Holder::Tenant { tenant, user },
        None if gateway => Holder::Gateway,
        None if observer => Holder::Observer,
        None if admin => Holder::Admin,
        None => Holder::Operator,
    };
    let mut key = Key::new(id, holder);
    key.description = label;
    key.options = options;
    key.amounts = amounts;
    key.expires_at_ms = calls::ledger_time_after(client, create.expires_in).await;
    if let Some(plan) = money.plan() {
        warnings.extend(holdfast_review::about_new_key(client, plan, &key).await);
    }
    warnings.extend(twins::warn_of_key(client, &key).await);
    issue(settings, client, &key, &money, &warnings).await
}

/// A description of the form NAME=VALUE suggests that the user typed `--label` and meant `--with`.
fn warn_of_mistaken_label(plan: &Plan, description: &str, options: &KeyOptions) -> Option<String> {
    let (name, _) = description.split_once('=')?;
    (plan.source_of(name) == Some(LabelSource::Credential) && options.labels.get(name).is_none()).then(|| {
        format!(
            "--label is a description, so the key has no label {name}; `holdfast key rotate` adds it with --with {name}=VALUE"
        )
    })
}

async fn rotate(settings: &Settings, client: &Client, rotate: Rotate) -> Outcome {
    let Rotate { id, expires_in, with, without, names_users, forward_only, makes_keys, makes_no_keys } =
        rotate;
    let with = from_pairs(&with)?;
    let mut key = read(client, &id).await?;
    if expires_in.is_none() && client.has_expired(key.expires_at_ms) {
        return Err(Failure::failed(format!("key {id} has expired; give it a new end with --expires-in")));
    }
    let old_options = key.options;
    if let Some(label) = without.iter().find(|label| old_options.labels.get(label).is_none()) {
        return Err(Failure::usage(format!(
            "key {id} has no label {label} that can be removed; its secret stays"
        )));
    }
    key.options = KeyOptions {
        forward_only: forward_only.unwrap_or(old_options.forward_only),
        names_users: names_users.unwrap_or(old_options.names_users),
        labels: old_options
            .labels
            .filter(|label| !without.iter().any(|removed| removed == label))
            .joined(&with),
        makes_keys: if makes_no_keys { None } else { makes_keys.or(old_options.makes_keys) },
        parent: old_options.parent,
    };
    key.expires_at_ms = calls::ledger_time_after(client, expires_in).await.or(key.expires_at_ms);
    issue(settings, client, &key, &Money::new(read_active_plan(client).await.ok()), &[]).await
}

async fn set_expiry(settings: &Settings, client: &Client, Expiry { id, expires_in, .. }: Expiry) -> Outcome {
    read(client, &id).await?;
    let expires_at_ms = calls::ledger_time_after(client, expires_in).await;
    let answer = client.set_key_expiry(&id, expires_at_ms, &named_actor()?).await;
    let answer = answer.map_err(|error| calls::failure("key expiry", error))?;
    let expires_at = expires_at_ms.map(instant);
    let text = expires_at
        .as_ref()
        .map_or(format!("key {id} never expires\n"), |end| format!("key {id} expires at {end}\n"));
    settings.output.show(
        &document! { id: id.as_str(), expires_at, changed: answer.changed, revision: answer.revision },
        || text,
    )
}

fn failure(id: &CredentialId, error: KeyError) -> Failure {
    let what = format!("key {id}");
    match error {
        KeyError::Exists => Failure::new(Kind::Refused, format!("{what} exists already"))
            .advise(format!("Use another id, or replace the key's secret with `holdfast key rotate {id}`.")),
        KeyError::Call(error @ CallError::Unknown(_)) => calls::failure(&what, error).advise(format!(
            "If `holdfast key list` shows {id}, rotate it to get a new secret; if not, create it again."
        )),
        KeyError::Call(error) => calls::failure(&what, error),
        error => Failure::usage(error.to_string()),
    }
}

/// Gives the key a new secret and prints the secret.
async fn issue(
    settings: &Settings,
    client: &Client,
    key: &Key,
    money: &Money,
    warnings: &[String],
) -> Outcome {
    let IssuedKey { secret, entry, revision, .. } =
        client.issue_key(key, named_actor()?).await.map_err(|error| failure(&key.id, error))?;
    let amounts = key.amounts.iter().map(|(limit, amount)| (limit.as_str(), json::LimitAmount::of(*amount)));
    let object = document! {
        id: entry.id, secret, revision,
        expires_at: key.expires_at_ms.map(instant),
        labels?: json::Labels::of(&entry.labels),
        amounts?: Some(BTreeMap::from_iter(amounts)).filter(|amounts| !amounts.is_empty()),
    };
    let mut warnings = warnings.to_vec();
    warnings.extend(holdfast_review::effects::warn_of_stopped_key(client, money.plan(), &key.id).await);
    // Standard output has the secret only, for scripts.
    warnings::show(settings, object, &warnings, || format!("{secret}\n"))?;
    if !settings.output.is_json() {
        eprintln!("Keep it: it is not shown again.");
        for (limit, amount) in &key.amounts {
            eprintln!("{limit} for this key is {}.", override_text(limit.as_str(), *amount, money));
        }
    }
    Ok(())
}

async fn remove(settings: &Settings, client: &Client, id: CredentialId) -> Outcome {
    let key = match client.key(&id).await {
        // A parent gets DENIED for a child that is gone.
        Err(error) if matches!(error.reason(), Some(ErrorReason::NotFound | ErrorReason::Denied)) => None,
        found => Some(found.map_err(|error| failure(&id, error.into()))?),
    };
    let is_parent = key.as_ref().is_some_and(|key| key.options.makes_keys.is_some());
    let children = if is_parent { " with its children" } else { "" };
    // The ledger removes a child's amounts.
    let tenant = key.filter(|key| key.options.parent.is_none()).and_then(|key| key.holder.tenant().cloned());
    let remove = RemoveCredential { id, actor: named_actor()? };
    let id = &remove.id;
    let answer = client.remove_credential(&remove).await;
    let answer = answer.map_err(|error| calls::failure("key remove", error))?;
    // Remove the key before its amounts. A key without its amounts could use more than before.
    let amounts = match tenant {
        Some(tenant) => remove_amounts(client, tenant.as_str(), id).await.map_err(|failure| {
            failure.advise(format!(
                "The key is removed. `holdfast limit list --label {KEY}={id}` shows the amounts that it still has."
            ))
        })?,
        None => Vec::new(),
    };
    let removed = Vec::from_iter(amounts.iter().map(json::SubjectNames::of));
    let object = document! { changed: answer.changed, revision: answer.revision, amounts_removed?: removed };
    settings.output.show(&object, || {
        let amounts =
            amounts.iter().map(|subject| format!("its amount of {} is removed\n", limit_text(subject)));
        if answer.changed {
            format!("key {id} removed{children}; its secret no longer works\n{}", amounts.collect::<String>())
        } else {
            format!("nothing changed: there is no key {id}\n")
        }
    })
}

async fn remove_amounts(client: &Client, tenant: &str, id: &CredentialId) -> Outcome<Vec<v1::LimitSubject>> {
    let plan =
        if_there(client.plan(None).await).map_err(|error| calls::failure("reading the plan", error))?;
    let Some(plan) = plan else { return Ok(Vec::new()) };
    let plan = Plan::parse(&plan.document)
        .map_err(|_| Failure::failed("this version of the program cannot read the active plan"))?;
    let removed = client.remove_key_amounts(&plan, tenant, id, &named_actor()?).await;
    removed.map_err(|error| calls::failure("removing the key's amounts", error))
}

/// A key that must exist. Afterwards the client knows the ledger's time, and so whether the key has expired.
pub async fn read(client: &Client, id: &CredentialId) -> Outcome<Key> {
    let missing = || Failure::failed(format!("there is no key {id}; `holdfast key list` shows all keys"));
    let Some(key) = find(client, id).await? else {
        return Err(twins::find_key_refusal(client, id).await.map_or_else(missing, Failure::failed));
    };
    client.ask_ledger_ms().await;
    Ok(key)
}

async fn find(client: &Client, id: &CredentialId) -> Outcome<Option<Key>> {
    match client.key(id).await {
        Err(error) if error.reason() == Some(ErrorReason::NotFound) => Ok(None),
        found => found.map(Some).map_err(|error| failure(id, error.into())),
    }
}

/// A new secret for a key.
pub fn make_secret(id: &CredentialId) -> Outcome<String> {
    holdfast_client::new_secret(id).map_err(Failure::usage)
}
