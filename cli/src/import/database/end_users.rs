//! The budgets of end users, whom LiteLLM also calls customers.
//!
//! LiteLLM has one balance for an end user. Here a caller's label stands below a tenant, and the export does not say which teams
//! serve an end user. So each of these teams gets the amounts.

use std::collections::BTreeSet;

use holdfast_ledger::limits::AMOUNTS_MAX;
use holdfast_yaml::Node;

use super::id_of;
use crate::import::allowance::{Allowance, Tables};
use crate::import::facts::{Facts, NO_TEAM};
use crate::import::names;
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;

/// Most rows for all end users in all teams. The rest of the ledger's rows is for keys.
const ROWS_MAX: usize = AMOUNTS_MAX / 4;

/// Adds the default and the amounts of end users. `teams`: those that serve them; empty: all.
pub fn read(entries: &[&Node], teams: &[String], tables: &Tables<'_>, facts: &mut Facts, notes: &mut Notes) {
    let defaults = read_defaults(tables, facts, notes);
    let (mut known, mut limited) = (BTreeSet::new(), Vec::new());
    for entry in entries {
        let Some(name) = id_of(entry, "user_id", "customers", notes).map(names::name) else { continue };
        let path = format!("end user {name}");
        if !known.insert(name.clone()) {
            notes.add(&entry.at, path, "appears twice; the first entry is used");
            continue;
        }
        if entry.get("blocked").is_some_and(Node::is_true) {
            notes.add(&entry.at, &*path, "is blocked in LiteLLM; `holdfast route freeze` does that here");
        }
        let mut own = tables.read(entry, &path, notes);
        // Its own budget replaces the whole default, also if it limits nothing.
        if !own.is_empty() || entry.get("litellm_budget_table").is_some() {
            own.lift(&defaults);
            limited.push((&entry.at, name, own));
        }
    }
    let Some((at, ..)) = limited.first() else { return };
    for team in teams.iter().filter(|team| !facts.tenants.contains_key(*team) && *team != NO_TEAM) {
        notes.add(at, format!("--end-user-team {team}"), "is not the team_id of a team in these files");
    }
    let tenants = if teams.is_empty() { facts.tenant_ids() } else { teams.iter().cloned().collect() };
    let rows =
        limited.iter().map(|(_, _, own)| own.each().count()).sum::<usize>().saturating_mul(tenants.len());
    if rows > ROWS_MAX {
        let text = format!(
            "are left out: they need {rows} amounts in {} teams, and {ROWS_MAX} are possible; name their teams with --end-user-team",
            tenants.len()
        );
        return notes.add(at, "end users", text);
    }
    if tenants.len() > 1 {
        let text = "LiteLLM counts an end user over all teams; here the budget counts in each team by itself";
        notes.add(at, "end users", text);
    }
    for (_, name, own) in &limited {
        tenants
            .iter()
            .for_each(|tenant| facts.add_rows(Level::EndUser, Some(tenant), Some(name), own, notes));
    }
}

/// The limits of end users without a budget of their own.
fn read_defaults(tables: &Tables<'_>, facts: &mut Facts, notes: &mut Notes) -> Allowance {
    let Some(id) = facts.end_user_budget_id.take() else { return facts.of_end_users.clone().into() };
    let defaults = tables.by_id(&id, "litellm_settings.max_end_user_budget_id", notes);
    facts.of_end_users = defaults.all.clone();
    let models = Allowance { models: defaults.models.clone(), ..Allowance::default() };
    facts.add_rows(Level::EndUser, None, None, &models, notes);
    defaults
}
