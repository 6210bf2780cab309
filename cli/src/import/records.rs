//! Teams, keys and users, which LiteLLM has in its database: saved answers of `/team/list`, `/key/list` and `/user/list`. Those of
//! `/organization/list` are in [`groups`].

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::{TenantId, UserId, is_id};
use holdfast_yaml::{Node, Value};

use super::budget::{self, Budget};
use super::facts::{Credential, Facts, NO_TEAM, Tenant, User};
use super::groups;
use super::notes::Notes;
use super::setting::Setting;

/// The user id that LiteLLM records when the administrator creates something. It is not a real user.
const ADMINISTRATOR: &str = "default_user_id";

/// Longest label of a key. Longer names are cut.
const LABEL_CHARS_MAX: usize = 60;

/// Saved answers of LiteLLM's API. Each may have several pages.
#[derive(Debug, Default)]
pub struct Exports {
    /// `/team/list`
    pub teams: Vec<Node>,
    /// `/key/list?return_full_object=true`
    pub keys: Vec<Node>,
    /// `/user/list`
    pub users: Vec<Node>,
    /// `/organization/list`
    pub organizations: Vec<Node>,
}

/// Adds what the exports say.
pub fn read(exports: &Exports, facts: &mut Facts, notes: &mut Notes) {
    let teams = entries(&exports.teams, "teams", notes);
    for team in &teams {
        read_team(team, facts, notes);
    }
    for user in entries(&exports.users, "users", notes) {
        read_user(user, facts, notes);
    }
    let mut keys = read_keys(&entries(&exports.keys, "keys", notes), facts, notes);
    let organizations = entries(&exports.organizations, "organizations", notes);
    groups::share(&organizations, &teams, &mut keys, facts, notes);
    add_keys(keys, facts, notes);
}

/// The entries of all pages. Notes pages that are missing.
fn entries<'a>(pages: &'a [Node], name: &str, notes: &mut Notes) -> Vec<&'a Node> {
    let mut found = Vec::new();
    for page in pages {
        let list = match &page.value {
            Value::List(_) => Some(page),
            _ => page.get(name).or_else(|| page.get("data")),
        };
        match list {
            Some(list) => found.extend(list.items()),
            None => notes.add(&page.at, name, "are not in this file; it is not an answer of LiteLLM's API"),
        }
        let all = page.word("total_pages").and_then(|pages| pages.parse::<usize>().ok());
        if let Some(all) = all.filter(|all| *all > pages.len()) {
            let text =
                format!("has one of {all} pages; save the others with &page=2 and so on, and give all files");
            notes.add(&page.at, name, text);
        }
    }
    found
}

/// Reads a tenant name or user name. Adds a note if the name is invalid.
fn name<T: std::str::FromStr>(node: &Node, key: &str, path: &str, notes: &mut Notes) -> Option<String> {
    let name = node.word(key)?;
    if name.parse::<T>().is_err() {
        notes.add(&node.at, path, format!("is left out: no tenant or user can have its {key} as name"));
        return None;
    }
    Some(name.to_owned())
}

/// How notes name a team.
pub fn path_of_team(team: &Node) -> String {
    format!("team {}", team.word("team_alias").or(team.word("team_id")).unwrap_or("without a name"))
}

fn read_team(team: &Node, facts: &mut Facts, notes: &mut Notes) {
    let alias = team.word("team_alias").map(str::to_owned);
    let path = path_of_team(team);
    let Some(id) = name::<TenantId>(team, "team_id", &path, notes) else { return };
    if facts.tenants.get(&id).is_some_and(|known| known.is_listed) {
        return notes.add(&team.at, path, "appears twice; the first entry is used");
    }
    if team.get("blocked").is_some_and(Node::is_true) {
        notes.add(&team.at, &*path, "is blocked in LiteLLM; `holdfast route freeze` does that here");
    }
    let mut tenant = Tenant { alias, is_listed: true, ..Tenant::new(&team.at) };
    tenant.budget = budget::read(team, &path, notes);
    if let Some(more) = team.get("metadata") {
        budget::note_others(more, &path, notes);
    }
    for member in team.get("team_memberships").map(Node::items).unwrap_or_default() {
        let Some(limits) = member.get("litellm_budget_table") else { continue };
        let path = format!("{path}, member {}", member.word("user_id").unwrap_or_default());
        if let Some(user) = name::<UserId>(member, "user_id", &path, notes) {
            let budget = budget::read(limits, &path, notes);
            tenant.users.insert(user, User { at: member.at.clone(), budget });
        }
    }
    facts.tenants.insert(id, tenant);
}

fn read_user(user: &Node, facts: &mut Facts, notes: &mut Notes) {
    let path = format!("user {}", user.word("user_id").unwrap_or("without a name"));
    let Some(id) = name::<UserId>(user, "user_id", &path, notes) else { return };
    let tenant = facts.tenants.entry(NO_TEAM.to_owned()).or_insert_with(|| Tenant::new(&user.at));
    if tenant.users.contains_key(&id) {
        return notes.add(&user.at, path, "appears twice; the first entry is used");
    }
    let budget = budget::read(user, &path, notes);
    tenant.users.insert(id, User { at: user.at.clone(), budget });
}

/// A key with its tenant and the user that it names.
pub struct Key<'a> {
    /// Its entry.
    pub node: &'a Node,
    id: String,
    path: String,
    /// Its team, or [`NO_TEAM`].
    pub tenant: String,
    user: Option<String>,
    /// Its own limits.
    pub budget: Budget,
}

fn read_keys<'a>(keys: &[&'a Node], facts: &Facts, notes: &mut Notes) -> Vec<Key<'a>> {
    let mut ids: BTreeSet<String> = facts.credentials.iter().map(|key| key.id.clone()).collect();
    let mut found = Vec::new();
    for (number, node) in keys.iter().copied().enumerate() {
        if node.entries().is_empty() {
            notes.add(
                &node.at,
                "keys",
                "have only their hashes here; save the list with return_full_object=true",
            );
            return Vec::new();
        }
        let id = key_id(node, number + 1, &mut ids);
        let path = format!("key {}", alias_of(node).unwrap_or(&id));
        if node.get("blocked").is_some_and(Node::is_true) {
            notes.add(&node.at, path, "is blocked in LiteLLM, so it is left out");
            continue;
        }
        let tenant = match node.get("team_id") {
            None => NO_TEAM.to_owned(),
            Some(_) => match name::<TenantId>(node, "team_id", &path, notes) {
                Some(tenant) => tenant,
                None => continue,
            },
        };
        let user = name::<UserId>(node, "user_id", &path, notes).filter(|user| user != ADMINISTRATOR);
        let mut budget = budget::read(node, &path, notes);
        if let Some(shared) = node.get("litellm_budget_table") {
            let shared = budget::read(shared, &path, notes);
            shared.into_iter().for_each(|(kind, found)| budget::put(&mut budget, kind, found));
        }
        if let Some(more) = node.get("metadata") {
            budget::note_others(more, &path, notes);
        }
        found.push(Key { node, id, path, tenant, user, budget });
    }
    found
}

fn add_keys(found: Vec<Key<'_>>, facts: &mut Facts, notes: &mut Notes) {
    let mut sharing: BTreeMap<(String, Option<String>), usize> = BTreeMap::new();
    for key in &found {
        *sharing.entry((key.tenant.clone(), key.user.clone())).or_default() += 1;
    }
    for key in found {
        let is_alone = sharing.get(&(key.tenant.clone(), key.user.clone())) == Some(&1);
        add_key(key, is_alone, facts, notes);
    }
}

/// Adds a key. The key's limits become the limits of its user. `is_alone`: the user has no other key in the tenant.
fn add_key(key: Key<'_>, is_alone: bool, facts: &mut Facts, notes: &mut Notes) {
    let Key { node, id, path, tenant, user, budget } = key;
    let user = match user {
        Some(user) if is_alone || budget.is_empty() => user,
        Some(_) => {
            let text =
                format!("shares its user with other keys, and has its own limits: it becomes the user {id}");
            notes.add(&node.at, path, text);
            id.clone()
        }
        None => id.clone(),
    };
    let of_team = facts.tenants.entry(tenant.clone()).or_insert_with(|| Tenant::new(&node.at));
    let known = of_team.users.entry(user.clone());
    let known = known.or_insert_with(|| User { at: node.at.clone(), budget: Budget::new() });
    budget.into_iter().for_each(|(kind, found)| budget::put(&mut known.budget, kind, found));
    let text = |key: &str| node.word(key).map(str::to_owned);
    let label = alias_of(node).map(|alias| {
        let printable = alias.chars().filter(|c| !c.is_control());
        printable.take(LABEL_CHARS_MAX).collect::<String>().trim().to_owned()
    });
    let is_instant = |text: &String| text.chars().all(|c| c.is_ascii_digit() || "TZ:+-. ".contains(c));
    facts.credentials.push(Credential {
        at: node.at.clone(),
        id,
        holder: Some((tenant, user)),
        label: label.filter(|label| !label.is_empty()),
        expires: text("expires").filter(is_instant),
    });
}

/// The name of a key for people, unless somebody has put a secret there.
fn alias_of(node: &Node) -> Option<&str> {
    node.word("key_alias").filter(|alias| !alias.starts_with("sk-"))
}

/// The id of the new key: its alias, or the beginning of its hash. Never a part of its secret.
fn key_id(node: &Node, number: usize, ids: &mut BTreeSet<String>) -> String {
    let is_hash = |text: &&str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = node.word("token").filter(is_hash).map(|hash| format!("key-{}", &hash[..12]));
    let safe = |c: char| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '-' };
    let alias = alias_of(node).map(|alias| alias.chars().map(safe).take(LABEL_CHARS_MAX).collect::<String>());
    let wanted = alias.filter(|alias| is_id(alias)).or(hash).unwrap_or_else(|| format!("key-{number}"));
    let numbered = (2..).map(|number| format!("{wanted}-{number}"));
    let free = std::iter::once(wanted.clone()).chain(numbered).find(|id| !ids.contains(id));
    let id = free.unwrap_or(wanted);
    ids.insert(id.clone());
    id
}
