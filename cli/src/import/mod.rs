//! Turns the limits of LiteLLM's proxy into a plan.
//!
//! The proxy's configuration has the models, their prices, and the limits of the whole proxy. Teams, keys and users are in
//! LiteLLM's database. The import reads them from saved responses of LiteLLM's API.
//!
//! | LiteLLM | plan |
//! | --- | --- |
//! | proxy, provider, model | limits of the global level |
//! | organization | group of tenants |
//! | team | tenant |
//! | member of a team | user |
//! | user without a team | user of the tenant `no-team` |
//! | key, end user, tag | labels |
//! | their `models` | `allowed_models` |
//!
//! The plan contains the amounts of teams and users. All other amounts, and those for single models, are [rows](Row):
//! overrides that are set in the ledger after the plan is applied.
//!
//! The data flows one way. `files` loads the input, `config` and `database` read it into an `Inventory`, `limits`
//! chooses the plan's limits, and `write` renders the plan. A setting that cannot be imported gets a note.

mod access;
mod address;
mod allowance;
mod amount;
mod budget;
mod config;
mod database;
mod files;
mod inventory;
mod json;
mod limits;
mod models;
mod names;
mod notes;
mod price_book;
mod price_list;
mod rows;
mod setting;
mod spent;
mod target;
#[cfg(test)]
mod tests;
mod unsupported;
mod write;

pub use access::upstreams::Upstreams;
pub use budget::Spending;
pub use database::{Exports, command};
pub use files::{display_name, load, read_export};
use holdfast_ledger::limits::PLAN_BYTES_MAX;
pub use holdfast_yaml::Node;
use inventory::{Credential, Inventory};
pub use notes::Notes;
pub use price_list::PriceList;
pub use rows::Row;

/// Stands where a person must fill in what the import cannot see.
const MARK: &str = "CHANGE THIS";

/// The result of an import: the plan and related data.
#[derive(Debug)]
pub struct ImportOutput {
    /// The plan's document.
    pub document: String,
    /// How many limits it has.
    pub limits: usize,
    /// How many models the configuration has.
    pub models: usize,
    /// How many tenants the plan has.
    pub tenants: usize,
    /// The amounts for one subject, which are set after the plan.
    pub rows: Vec<Row>,
    /// The budgets that are partly used, each with what is spent.
    pub spent: Vec<(Row, Spending)>,
    /// The keys that callers have.
    pub credentials: Vec<Credential>,
    /// The upstreams of a gateway, with the names of the models.
    pub upstreams: Upstreams,
    /// Settings that limit nothing.
    pub ignored: Vec<String>,
}

/// Makes the plan. `source`: the name of the configuration's file.
pub fn import(
    source: &str,
    config: &Node,
    exports: &Exports,
    list: Option<&PriceList>,
    notes: &mut Notes,
) -> ImportOutput {
    let mut inventory = config::read(config, list, notes);
    database::read(exports, &mut inventory, notes);
    inventory.allowed_models.note_other_names(&inventory.models, notes);
    let limits = limits::choose(&mut inventory, notes);
    let upstreams = access::upstreams::write(source, config, &inventory.models, notes);
    let prices = price_book::render(&inventory.models, &upstreams.offers, list, &limits, notes);
    let mut document = write::render_plan(source, &inventory, &limits, &prices);
    if document.len() > PLAN_BYTES_MAX {
        move_users_to_rows(&mut inventory, notes);
        inventory.rows.retain(|row| limits.iter().any(|limit| limit.id == row.limit));
        document = write::render_plan(source, &inventory, &limits, &prices);
    }
    ImportOutput {
        document,
        limits: limits.len(),
        models: inventory.models.len(),
        tenants: inventory.tenants.len(),
        upstreams,
        spent: spent::collect(&inventory, &limits, notes),
        rows: inventory.rows,
        credentials: inventory.credentials,
        ignored: inventory.ignored,
    }
}

/// Moves the amounts of users out of a plan that would be too large.
fn move_users_to_rows(inventory: &mut Inventory, notes: &mut Notes) {
    let mut tenants = std::mem::take(&mut inventory.tenants);
    for (id, tenant) in &mut tenants {
        for (name, user) in std::mem::take(&mut tenant.users) {
            inventory.add_rows(rows::Level::User, Some(id), Some(&name), &user.own.all_models.into(), notes);
        }
    }
    inventory.tenants = tenants;
}
