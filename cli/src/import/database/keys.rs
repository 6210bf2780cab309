//! The keys of callers: their limits, and the commands that create them again.
//!
//! The limits must match a key in two cases: when a caller uses the new Holdfast key, and when LiteLLM still serves the
//! old key and asks Holdfast through the callback. The callback knows a key by its alias, or else by its hash.

use std::collections::BTreeMap;

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_yaml::Node;

use super::allowed::MODELS;
use super::entry::read_name;
use crate::import::access::lists::{Holders, ListSource};
use crate::import::allowance::{Allowance, BudgetTable};
use crate::import::budget::LimitKind;
use crate::import::inventory::{Credential, Inventory, NO_TEAM, Tenant};
use crate::import::names::{self, ADMINISTRATOR};
use crate::import::notes::Notes;
use crate::import::rows::{Level, format_flag};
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
    /// The key's own limits.
    allowance: Allowance,
}

/// Reads the keys, and adds their tenants.
pub fn read<'a>(
    entries: &[&'a Node],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) -> Vec<Key<'a>> {
    let mut keys = Vec::new();
    for (number, node) in entries.iter().copied().enumerate() {
        if node.entries().is_empty() {
            let text = "have only their hashes here; save the list with return_full_object=true";
            notes.add(&node.at, "keys", text);
            return Vec::new();
        }
        let callback_name = names::key_label_value(node);
        let key = callback_name.clone().unwrap_or_else(|| format!("key-{}", number + 1));
        let path = format!("key {}", names::alias_of(node).unwrap_or(&key));
        if node.get("blocked").is_some_and(Node::is_true) {
            notes.add(&node.at, path, "is blocked in LiteLLM, so it is left out");
            continue;
        }
        let tenant = match node.get_text("team_id") {
            None | Some("") => Some(NO_TEAM.to_owned()),
            Some(_) => read_name::<TenantId>(node, "team_id", &path, notes),
        };
        let Some(tenant) = tenant else { continue };
        let owner = match node.get_text("user_id") {
            None | Some("" | ADMINISTRATOR) => None,
            Some(_) => read_name::<UserId>(node, "user_id", &path, notes),
        };
        let allowance = budget_table.read(node, &path, notes);
        if callback_name.is_none() && !allowance.is_empty() {
            let text = "has neither an alias nor a hash, so its limits bind only the new key, not through the callback";
            notes.add(&node.at, &*path, text);
        }
        inventory.tenants.entry(tenant.clone()).or_insert_with(|| Tenant::new(&node.at));
        let is_ownerless = owner.is_none();
        let user = owner.or_else(|| names::ownerless_key_user(node)).unwrap_or_else(|| key.clone());
        keys.push(Key { node, path, tenant, user, is_ownerless, labels: Vec::new(), name: key, allowance });
    }
    keys
}

/// Adds the limits of the keys, and their credentials.
pub fn add(keys: Vec<Key<'_>>, inventory: &mut Inventory, notes: &mut Notes) {
    let mut defaults = Allowance::from(inventory.key_defaults.clone());
    // LiteLLM's default cap applies to every key that has no cap of its own. The other defaults are for new keys.
    defaults.all_models.remove(&LimitKind::Parallel);
    let mut ids: BTreeMap<String, usize> =
        inventory.credentials.iter().map(|key| (key.id.clone(), 1)).collect();
    let mut limits: BTreeMap<(String, String), Allowance> = BTreeMap::new();
    for key in keys {
        let id = allocate_id(&key.name, &mut ids);
        // The name is taken, so the new key gets another id. Its limits are stored under both: the id for the new key,
        // and the name for the callback.
        if id != key.name {
            let text = format!(
                "has the name of another key, so its new key is {id}; through the callback, keys of a team with one name share their \
                 limits"
            );
            notes.add(&key.node.at, &*key.path, text);
            limits.entry((key.tenant.clone(), id.clone())).or_default().merge_stricter(&key.allowance);
        }
        limits.entry((key.tenant.clone(), key.name.clone())).or_default().merge_stricter(&key.allowance);
        let team_model_limits = &inventory.tenants[&key.tenant].own.models;
        if key
            .allowance
            .iter()
            .any(|(model, ..)| model.is_some_and(|model| team_model_limits.contains_key(model)))
        {
            let text = "has limits for a model that its team limits too; in LiteLLM they replace the team's, and here both bind";
            notes.add(&key.node.at, &*key.path, text);
        }
        let listed = ListSource { entry: key.node, key: MODELS, path: &key.path };
        inventory.allowed_models.add(
            (Holders::Keys(key.tenant.clone()), &id),
            &listed,
            &inventory.models,
            notes,
        );
        inventory.credentials.push(to_credential(key, id));
    }
    for ((tenant, name), mut allowance) in limits {
        allowance.exempt_from_defaults(&defaults);
        inventory.add_rows(Level::Key, Some(&tenant), Some(&name), &allowance, notes);
    }
}

/// The name, with a number if it is taken. `ids`: those that are taken, each with the last number that was tried for it.
fn allocate_id(name: &str, ids: &mut BTreeMap<String, usize>) -> String {
    let mut id = name.to_owned();
    while ids.contains_key(&id) {
        let number = ids.entry(name.to_owned()).or_default();
        *number += 1;
        id = format!("{name}-{number}");
    }
    ids.insert(id.clone(), 1);
    id
}

fn to_credential(key: Key<'_>, id: String) -> Credential {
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
        expires: key.node.get_text("expires").filter(is_instant).map(str::to_owned),
    }
}

/// The command for a key, as a line of a shell. It makes a new secret, because nobody can read the old one.
pub fn command(key: &Credential) -> String {
    let mut line = format!("holdfast key create {}", argument(&key.id));
    match &key.holder {
        None => line += " --operator",
        Some((tenant, user)) => {
            line += &format!("{}{}", format_flag("tenant", tenant), format_flag("user", user))
        }
    }
    line += &key.label.as_ref().map_or_else(String::new, |label| format_flag("label", label));
    line.extend(key.labels.iter().map(|(name, value)| format_flag("with", &format!("{name}={value}"))));
    let expires = key.expires.as_ref().map(|expires| format!("; ends at {expires}: add --expires-in"));
    line + &format!(" # {}{}", key.at, expires.unwrap_or_default())
}
