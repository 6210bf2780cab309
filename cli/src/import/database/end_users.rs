//! The budgets of end users, whom LiteLLM also calls customers.
//!
//! Each amount becomes an override for one end user in one tenant.
//!
//! LiteLLM has one balance for an end user. Holdfast has one in each tenant, and the export does not say which teams
//! serve an end user. So the amounts are set in every team, or in those named with `--end-user-team`.

use std::collections::BTreeSet;

use holdfast_ledger::limits::AMOUNTS_MAX;
use holdfast_yaml::{At, Node};

use super::entry::require_id;
use crate::import::allowance::{self, Allowance, BudgetTable};
use crate::import::inventory::{Inventory, NO_TEAM};
use crate::import::names;
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;

/// The maximum number of rows for all end users in all teams. The rest of the ledger's rows is for keys.
const ROWS_MAX: usize = AMOUNTS_MAX / 4;

/// The usual and the largest size of a page of `/customer/list`. A page does not say whether others follow.
const PAGE_SIZES: [usize; 2] = [50, 100];

/// An end user from the export.
struct EndUser<'a> {
    /// The location of its entry.
    at: &'a At,
    name: String,
    /// Its own limits, or what it has spent of the default budget.
    amounts: Allowance,
}

/// The end users that need rows.
struct EndUsers<'a> {
    with_own_budget: Vec<EndUser<'a>>,
    /// Only those who have spent some of it.
    on_default_budget: Vec<EndUser<'a>>,
}

/// Notes that the last page may be missing.
pub fn note_full_pages(pages: &[Node], notes: &mut Notes) {
    let size = pages.iter().map(|page| page.items().len()).max().filter(|size| PAGE_SIZES.contains(size));
    if let Some(last) = pages.last()
        && pages.iter().all(|page| Some(page.items().len()) == size)
    {
        let text = "is a full page, so there may be more; save the others with &page=2 and so on, until a page is not full, and give all files";
        notes.add(&last.at, "customers", text);
    }
}

/// Adds the default and the amounts of end users. `teams`: those that serve them; empty: all.
pub fn read(
    entries: &[&Node],
    teams: &[String],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    let EndUsers { with_own_budget, on_default_budget } =
        read_entries(entries, budget_table, inventory, notes);
    let Some(EndUser { at, .. }) = with_own_budget.first().or(on_default_budget.first()) else { return };

    // Choose the tenants, and check that the ledger has room for the rows.
    for team in teams.iter().filter(|team| !inventory.tenants.contains_key(*team) && *team != NO_TEAM) {
        notes.add(at, format!("--end-user-team {team}"), "is not the team_id of a team in these files");
    }
    let tenants = if teams.is_empty() { inventory.tenant_ids() } else { teams.iter().cloned().collect() };
    let rows = with_own_budget
        .iter()
        .map(|user| user.amounts.iter().count())
        .sum::<usize>()
        .saturating_mul(tenants.len());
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

    // Add the spending and the limits in each tenant.
    if on_default_budget.len().saturating_mul(tenants.len()) > ROWS_MAX {
        let text = "on the default budget begin with nothing spent, since there are too many in all teams; name their teams with --end-user-team";
        notes.add(at, "end users", text);
    } else {
        for (tenant, EndUser { name, amounts: spent, .. }) in
            tenants.iter().flat_map(|tenant| on_default_budget.iter().map(move |spender| (tenant, spender)))
        {
            inventory.default_budget_spending.push((
                Level::EndUser,
                tenant.clone(),
                name.clone(),
                spent.all_models.clone(),
            ));
        }
    }
    for EndUser { name, amounts: own_limits, .. } in &with_own_budget {
        for tenant in tenants.iter() {
            inventory.add_rows(Level::EndUser, Some(tenant), Some(name), own_limits, notes);
        }
    }
}

/// Adds the default budget to the inventory, and sorts the end users by the kind of their budget.
fn read_entries<'a>(
    entries: &[&'a Node],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) -> EndUsers<'a> {
    let default_row = inventory
        .end_user_budget_id
        .as_ref()
        .map_or(inventory.end_user_budget.as_ref(), |id| budget_table.row(id))
        .cloned();
    let defaults = read_defaults(budget_table, inventory, notes);
    let mut seen_names = BTreeSet::new();
    let mut with_own_budget = Vec::new();
    let mut on_default_budget = Vec::new();
    for &entry in entries {
        let Some(name) = require_id(entry, "user_id", "customers", notes).map(names::to_label_value) else {
            continue;
        };
        let path = format!("end user {name}");
        if !seen_names.insert(name.clone()) {
            notes.add(&entry.at, path, "appears twice; the first entry is used");
            continue;
        }
        if entry.get("blocked").is_some_and(Node::is_true) {
            notes.add(&entry.at, &*path, "is blocked in LiteLLM; `holdfast route freeze` does that here");
        }
        let mut own_limits = budget_table.read(entry, &path, notes);
        // An end user's own budget replaces the whole default, even if it limits nothing.
        if !own_limits.is_empty() || entry.get("litellm_budget_table").is_some() {
            own_limits.exempt_from_defaults(&defaults);
            with_own_budget.push(EndUser { at: &entry.at, name, amounts: own_limits });
        } else if let Some(row) = &default_row {
            let spent = allowance::read_default_spending(entry, row, &defaults, &path, notes);
            on_default_budget.extend((!spent.is_empty()).then(|| EndUser {
                at: &entry.at,
                name,
                amounts: Allowance::from(spent),
            }));
        }
    }
    EndUsers { with_own_budget, on_default_budget }
}

/// The limits of end users without a budget of their own.
fn read_defaults(budget_table: &BudgetTable<'_>, inventory: &mut Inventory, notes: &mut Notes) -> Allowance {
    let Some(id) = inventory.end_user_budget_id.take() else {
        return inventory.end_user_defaults.clone().into();
    };
    let defaults = budget_table.read_by_id(&id, "litellm_settings.max_end_user_budget_id", notes);
    inventory.end_user_defaults = defaults.all_models.clone();
    let models = Allowance { models: defaults.models.clone(), ..Allowance::default() };
    inventory.add_rows(Level::EndUser, None, None, &models, notes);
    defaults
}
