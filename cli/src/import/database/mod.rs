//! What LiteLLM has in its database, from saved responses of its API. Teams and users are read here. Keys are in [`keys`], and what
//! several teams share is in [`groups`].
//!
//! Each team becomes a tenant; users without a team go into the tenant `NO_TEAM`. An `Allowance` is the set of limits
//! of one team, user or key.

mod allowed;
mod end_users;
mod entry;
mod groups;
mod keys;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use entry::{path_of_team, read_name, require_id};
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_yaml::{Node, Value};
use keys::Key;
pub use keys::command;

use crate::import::allowance::{self, Allowance, BudgetTable};
use crate::import::inventory::{Inventory, NO_TEAM, Tenant, User};
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;
use crate::import::unsupported;

/// Saved responses of LiteLLM's API. Each may have several pages.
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
    /// `/customer/list`
    pub end_users: Vec<Node>,
    /// `/tag/list`
    pub tags: Vec<Node>,
    /// `/budget/list`
    pub budgets: Vec<Node>,
    /// `/v1/access_group` and `/access_group/list`
    pub access_groups: Vec<Node>,
    /// The teams that serve the end users. Empty: all.
    pub end_user_teams: Vec<String>,
}

/// Adds what the exports say.
pub fn read(exports: &Exports, inventory: &mut Inventory, notes: &mut Notes) {
    let mut list = |pages, name| {
        let entries = collect_entries(pages, name, notes);
        unsupported::note_entries(&entries, name, notes);
        entries
    };
    let teams = list(&exports.teams, "teams");
    let users = list(&exports.users, "users");
    let keys = list(&exports.keys, "keys");
    let tags = list(&exports.tags, "tags");
    let organizations = list(&exports.organizations, "organizations");
    let customers = list(&exports.end_users, "customers");
    let budget_table = BudgetTable::new(&list(&exports.budgets, "budgets"));
    inventory.allowed_models.read_groups(&list(&exports.access_groups, "access_groups"));
    for team in &teams {
        read_team(team, &budget_table, inventory, notes);
    }
    allowed::read_teams(&teams, &budget_table, inventory, notes);
    allowed::read_users(&users, inventory, notes);
    let mut keys = keys::read(&keys, &budget_table, inventory, notes);
    read_users(&users, &keys, &budget_table, inventory, notes);
    exempt_ownerless_keys(&keys, inventory, notes);
    groups::read_organizations(&organizations, &teams, &mut keys, &budget_table, inventory, notes);
    groups::read_tags(&tags, &teams, &mut keys, &budget_table, inventory, notes);
    end_users::note_full_pages(&exports.end_users, notes);
    end_users::read(&customers, &exports.end_user_teams, &budget_table, inventory, notes);
    keys::add(keys, inventory, notes);
    add_per_model_rows(inventory, notes);
}

/// The entries of all pages. Notes pages that are missing.
fn collect_entries<'a>(pages: &'a [Node], name: &str, notes: &mut Notes) -> Vec<&'a Node> {
    let mut entries = Vec::new();
    for page in pages {
        let list = match &page.value {
            Value::List(_) => Some(page),
            _ => page.get(name).or_else(|| page.get("data")),
        };
        match list {
            Some(list) => entries.extend(list.items()),
            None => notes.add(&page.at, name, "are not in this file; it is not an answer of LiteLLM's API"),
        }
        let total_pages = page.get_text("total_pages").and_then(|pages| pages.parse::<usize>().ok());
        if let Some(total_pages) = total_pages.filter(|total_pages| *total_pages > pages.len()) {
            let text = format!(
                "has one of {total_pages} pages; save the others with &page=2 and so on, and give all files"
            );
            notes.add(&page.at, name, text);
        }
    }
    entries
}

fn read_team(team: &Node, budget_table: &BudgetTable<'_>, inventory: &mut Inventory, notes: &mut Notes) {
    let alias = team.get_text("team_alias").map(str::to_owned);
    let path = path_of_team(team);
    let id = require_id(team, "team_id", "teams", notes);
    let Some(id) = id.and_then(|_| read_name::<TenantId>(team, "team_id", &path, notes)) else { return };
    if inventory.tenants.get(&id).is_some_and(|known| known.is_listed) {
        return notes.add(&team.at, path, "appears twice; the first entry is used");
    }
    if team.get("blocked").is_some_and(Node::is_true) {
        notes.add(&team.at, &*path, "is blocked in LiteLLM, so the plan allows it no model");
    }
    let mut tenant = Tenant { alias, is_listed: true, ..Tenant::new(&team.at) };
    tenant.own = budget_table.read(team, &path, notes);
    inventory.tenants.get(&id).inspect(|configured| tenant.own.merge_stricter(&configured.own));
    tenant.user_defaults =
        read_default_of_members(team, &format!("{path}, each member"), budget_table, notes);
    let default_row =
        team.get("team_member_budget_table").or_else(|| budget_table.row(member_budget_id(team)?));
    for member in team.get("team_memberships").map(Node::items).unwrap_or_default() {
        let path = format!("{path}, member {}", member.get_text("user_id").unwrap_or_default());
        let Some(user) = read_name::<UserId>(member, "user_id", &path, notes) else { continue };
        let mut own = budget_table.read(member, &path, notes);
        // A member without a money budget of its own spends from the team's default budget for members.
        if let Some(row) = default_row
            && !own.all_models.keys().any(|kind| kind.is_money())
        {
            let spent = allowance::read_default_spending(member, row, &tenant.user_defaults, &path, notes);
            inventory.default_budget_spending.push((Level::User, id.clone(), user.clone(), spent));
        }
        // A member's money budget replaces the default one, even if their periods differ. So after the other defaults
        // are inherited, the replaced one is set to unlimited.
        if !own.is_empty() {
            own.inherit_defaults(&tenant.user_defaults);
            own.exempt_from_defaults(&tenant.user_defaults);
            tenant.users.insert(user, User { at: member.at.clone(), own });
        }
    }
    inventory.tenants.insert(id, tenant);
}

fn member_budget_id(team: &Node) -> Option<&Node> {
    team.get("metadata")?.get("team_member_budget_id")
}

fn read_default_of_members(
    team: &Node,
    path: &str,
    budget_table: &BudgetTable<'_>,
    notes: &mut Notes,
) -> Allowance {
    let mut default = match (team.get("team_member_budget_table"), member_budget_id(team)) {
        (Some(row), _) => allowance::read(row, path, notes),
        (None, Some(id)) => budget_table.read_by_id(id, path, notes),
        (None, None) => Allowance::default(),
    };
    // Here LiteLLM treats 0 as "no budget".
    default.all_models.retain(|kind, quota| !kind.is_money() || quota.amount != Some(0));
    default
}

/// Reads the limits of users. A user's money budget applies only to its keys without a team, unless
/// `apply_user_budget_to_team_keys` is set. Its other limits also apply in each team where it has a key.
fn read_users(
    users: &[&Node],
    keys: &[Key<'_>],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    let mut tenants_by_user: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for key in keys.iter().filter(|key| !key.is_ownerless) {
        tenants_by_user.entry(&key.user).or_default().insert(&key.tenant);
    }
    let defaults = Allowance::from(inventory.user_defaults.clone());
    if let Some((_, _, quota)) = defaults.iter().next() {
        inventory.tenant(NO_TEAM, &quota.at).user_defaults = defaults.clone();
    }
    for user in users {
        let path = format!("user {}", user.get_text("user_id").unwrap_or("without a name"));
        let id = require_id(user, "user_id", "users", notes);
        let Some(id) = id.and_then(|_| read_name::<UserId>(user, "user_id", &path, notes)) else { continue };
        if inventory.tenant(NO_TEAM, &user.at).users.contains_key(&id) {
            notes.add(&user.at, path, "appears twice; the first entry is used");
            continue;
        }
        let mut own = budget_table.read(user, &path, notes);
        let mut in_teams = own.clone();
        in_teams.all_models.retain(|kind, _| !kind.is_money() || inventory.user_budgets_apply_in_teams);
        let tenants =
            tenants_by_user.remove(id.as_str()).filter(|_| !in_teams.is_empty()).unwrap_or_default();
        if tenants.len() > 1 {
            notes.add(
                &user.at,
                path,
                "has keys in several teams; here its limits count in each team by itself",
            );
        }
        for tenant in tenants.into_iter().filter(|tenant| *tenant != NO_TEAM) {
            let tenant = inventory.tenant(tenant, &user.at);
            let member = User { at: user.at.clone(), own: tenant.user_defaults.clone() };
            tenant.users.entry(id.clone()).or_insert(member).own.merge_stricter(&in_teams);
        }
        own.exempt_from_defaults(&defaults);
        inventory.tenant(NO_TEAM, &user.at).users.insert(id, User { at: user.at.clone(), own });
    }
}

/// A key without an owner gets a user that is named after the key. LiteLLM does not apply a team's default for members
/// to such a key, so this exempts that user from the default.
fn exempt_ownerless_keys(keys: &[Key<'_>], inventory: &mut Inventory, notes: &mut Notes) {
    let (ownerless, owned): (Vec<_>, Vec<_>) = keys.iter().partition(|key| key.is_ownerless);
    let owners: BTreeSet<(&str, &str)> = owned.iter().map(|key| (&*key.tenant, &*key.user)).collect();
    let is_person = |key: &&Key<'_>| {
        owners.contains(&(&key.tenant, &key.user))
            || inventory.tenants[&key.tenant].users.contains_key(&key.user)
    };
    let (name_clashes, exempt): (Vec<&Key<'_>>, Vec<_>) = ownerless.into_iter().partition(is_person);
    for key in name_clashes {
        let text =
            "belongs to nobody and has the name of a user, so it counts for this user; give it another alias";
        notes.add(&key.node.at, &*key.path, text);
    }
    for key in exempt {
        let tenant = inventory.tenant(&key.tenant, &key.node.at);
        let mut own = Allowance::default();
        own.exempt_from_defaults(&tenant.user_defaults);
        tenant.users.insert(key.user.clone(), User { at: key.node.at.clone(), own });
    }
}

/// A tenant's entry in the plan cannot hold amounts for single models. So they become rows: overrides that are set in
/// the ledger after the plan.
fn add_per_model_rows(inventory: &mut Inventory, notes: &mut Notes) {
    let tenants = std::mem::take(&mut inventory.tenants);
    for (id, tenant) in &tenants {
        let users = tenant.users.iter().map(|(name, user)| (Level::User, Some(name.as_str()), &user.own));
        let whole = [(Level::Tenant, None, &tenant.own), (Level::User, None, &tenant.user_defaults)];
        for (level, name, own) in whole.into_iter().chain(users) {
            let models = Allowance { models: own.models.clone(), ..Allowance::default() };
            inventory.add_rows(level, Some(id), name, &models, notes);
        }
    }
    inventory.tenants = tenants;
}
