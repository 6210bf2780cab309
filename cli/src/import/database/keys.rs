//! The keys of callers: their limits, and the commands that create them again.

use std::collections::BTreeMap;

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_yaml::Node;

use super::allowed::MODELS;
use super::name;
use crate::import::access::lists::{Holders, Listed};
use crate::import::allowance::{Allowance, Tables};
use crate::import::budget::Kind;
use crate::import::facts::{Credential, Facts, NO_TEAM, Tenant};
use crate::import::names::{self, ADMINISTRATOR};
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;
use crate::show::argument;

/// Longest label of a key. Longer names are cut.
const LABEL_CHARS_MAX: usize = 60;

/// A key of LiteLLM.
pub struct Key<'a> {
    /// Its entry.
    pub node: &'a Node,
    /// How notes name it.
    pub path: String,
    /// Its team, or [`NO_TEAM`].
    pub tenant: String,
    /// Its user, as the callback names it.
    pub user: String,
    /// Whether it belongs to nobody, so that its user is named after the key.
    pub is_ownerless: bool,
    /// The labels that its new key needs.
    pub labels: Vec<(String, String)>,
    /// The value of the label `key`.
    name: String,
    own: Allowance,
}

/// Reads the keys, and adds their tenants.
pub fn read<'a>(
    entries: &[&'a Node],
    tables: &Tables<'_>,
    facts: &mut Facts,
    notes: &mut Notes,
) -> Vec<Key<'a>> {
    let mut keys = Vec::new();
    for (number, node) in entries.iter().copied().enumerate() {
        if node.entries().is_empty() {
            let text = "have only their hashes here; save the list with return_full_object=true";
            notes.add(&node.at, "keys", text);
            return Vec::new();
        }
        let known = names::of_key(node);
        let key = known.clone().unwrap_or_else(|| format!("key-{}", number + 1));
        let path = format!("key {}", names::alias_of(node).unwrap_or(&key));
        if node.get("blocked").is_some_and(Node::is_true) {
            notes.add(&node.at, path, "is blocked in LiteLLM, so it is left out");
            continue;
        }
        let tenant = match node.word("team_id") {
            None | Some("") => Some(NO_TEAM.to_owned()),
            Some(_) => name::<TenantId>(node, "team_id", &path, notes),
        };
        let Some(tenant) = tenant else { continue };
        let owner = match node.word("user_id") {
            None | Some("" | ADMINISTRATOR) => None,
            Some(_) => name::<UserId>(node, "user_id", &path, notes),
        };
        let own = tables.read(node, &path, notes);
        if known.is_none() && !own.is_empty() {
            let text = "has neither an alias nor a hash, so its limits bind only the new key, not through the callback";
            notes.add(&node.at, &*path, text);
        }
        facts.tenants.entry(tenant.clone()).or_insert_with(|| Tenant::new(&node.at));
        let is_ownerless = owner.is_none();
        let user = owner.or_else(|| names::of_key_as_user(node)).unwrap_or_else(|| key.clone());
        keys.push(Key { node, path, tenant, user, is_ownerless, labels: Vec::new(), name: key, own });
    }
    keys
}

/// Adds the limits of the keys, and their credentials.
pub fn add(keys: Vec<Key<'_>>, facts: &mut Facts, notes: &mut Notes) {
    let mut defaults = Allowance::from(facts.of_keys.clone());
    // LiteLLM's default cap applies to every key that has no cap of its own. The other defaults are for new keys.
    defaults.all.remove(&Kind::Parallel);
    let mut ids: BTreeMap<String, usize> = facts.credentials.iter().map(|key| (key.id.clone(), 1)).collect();
    let mut limits: BTreeMap<(String, String), Allowance> = BTreeMap::new();
    for key in keys {
        let id = free_id(&key.name, &mut ids);
        if id != key.name {
            let text = format!(
                "has the name of another key, so its new key is {id}; through the callback, keys of a team with one name share their \
                 limits"
            );
            notes.add(&key.node.at, &*key.path, text);
            limits.entry((key.tenant.clone(), id.clone())).or_default().join(&key.own);
        }
        limits.entry((key.tenant.clone(), key.name.clone())).or_default().join(&key.own);
        let of_team = &facts.tenants[&key.tenant].own.models;
        if key.own.each().any(|(model, ..)| model.is_some_and(|model| of_team.contains_key(model))) {
            let text = "has limits for a model that its team limits too; in LiteLLM they replace the team's, and here both bind";
            notes.add(&key.node.at, &*key.path, text);
        }
        let listed = Listed { entry: key.node, key: MODELS, path: &key.path };
        facts.lists.add((Holders::Keys(key.tenant.clone()), &id), &listed, &facts.models, notes);
        facts.credentials.push(credential(key, id));
    }
    for ((tenant, name), mut own) in limits {
        own.lift(&defaults);
        facts.add_rows(Level::Key, Some(&tenant), Some(&name), &own, notes);
    }
}

/// The name, with a number if it is taken. `ids`: those that are taken, each with the last number that was tried for it.
fn free_id(name: &str, ids: &mut BTreeMap<String, usize>) -> String {
    let mut id = name.to_owned();
    while ids.contains_key(&id) {
        let number = ids.entry(name.to_owned()).or_default();
        *number += 1;
        id = format!("{name}-{number}");
    }
    ids.insert(id.clone(), 1);
    id
}

fn credential(key: Key<'_>, id: String) -> Credential {
    let label = names::alias_of(key.node).map(|alias| {
        let printable = alias.chars().filter(|c| !c.is_control());
        printable.take(LABEL_CHARS_MAX).collect::<String>().trim().to_owned()
    });
    let is_instant = |text: &&str| text.chars().all(|c| c.is_ascii_digit() || "TZ:+-. ".contains(c));
    Credential {
        at: key.node.at.clone(),
        id,
        holder: Some((key.tenant, key.user)),
        label: label.filter(|label| !label.is_empty()),
        labels: key.labels,
        expires: key.node.word("expires").filter(is_instant).map(str::to_owned),
    }
}

/// The command for a key, as a line of a shell. It makes a new secret, because nobody can read the old one.
pub fn command(key: &Credential) -> String {
    let mut line = format!("holdfast key create {}", argument(&key.id));
    match &key.holder {
        None => line += " --operator",
        Some((tenant, user)) => line += &format!("{}{}", flag("tenant", tenant), flag("user", user)),
    }
    line += &key.label.as_ref().map_or_else(String::new, |label| flag("label", label));
    line.extend(key.labels.iter().map(|(name, value)| flag("with", &format!("{name}={value}"))));
    let expires = key.expires.as_ref().map(|expires| format!("; ends at {expires}: add --expires-in"));
    line + &format!(" # {}{}", key.at, expires.unwrap_or_default())
}

/// A flag with its value. A value that begins with - would be another flag.
pub fn flag(name: &str, value: &str) -> String {
    let between = if value.starts_with('-') { '=' } else { ' ' };
    format!(" --{name}{between}{}", argument(value))
}
