//! Turns the limits of LiteLLM's proxy into a plan.
//!
//! The proxy's configuration has the models, their prices, and the limits of the whole proxy. Teams, keys and users are in
//! LiteLLM's database. The import reads them from saved answers of LiteLLM's API.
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
//! The plan has the amounts of teams and users. Those of the others, and those for single models, are [rows](Row).

mod access;
mod allowance;
mod amount;
mod budget;
mod config;
mod database;
mod facts;
mod files;
mod json;
mod limits;
mod models;
mod names;
mod notes;
mod price_list;
mod rows;
mod setting;
mod spent;
#[cfg(test)]
mod tests;
mod write;

use std::path::Path;

pub use access::upstreams::Upstreams;
pub use database::{Exports, command};
use facts::{Credential, Facts};
pub use files::load;
use holdfast_ledger::limits::PLAN_BYTES_MAX;
pub use holdfast_yaml::Node;
pub use notes::Notes;
pub use price_list::PriceList;
pub use rows::Row;
pub use spent::Spent;

use crate::show::one_line;

/// The currency of all of LiteLLM's amounts.
pub const CURRENCY: &str = "USD";

/// The result of an import: the plan and related data.
#[derive(Debug)]
pub struct Imported {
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
    pub spent: Vec<(Row, Spent)>,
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
) -> Imported {
    let mut facts = config::read(config, list, notes);
    database::read(exports, &mut facts, notes);
    facts.lists.note_other_names(&facts.models, notes);
    let limits = limits::choose(&mut facts, notes);
    let mut document = write::plan(source, &facts, &limits, notes);
    if document.len() > PLAN_BYTES_MAX {
        move_users_to_rows(&mut facts, notes);
        facts.rows.retain(|row| limits.iter().any(|limit| limit.id == row.limit));
        document = write::plan(source, &facts, &limits, notes);
    }
    Imported {
        document,
        limits: limits.len(),
        models: facts.models.len(),
        tenants: facts.tenants.len(),
        upstreams: access::upstreams::write(source, config, &facts.models, notes),
        spent: spent::all(&facts, &limits, notes),
        rows: facts.rows,
        credentials: facts.credentials,
        ignored: facts.ignored,
    }
}

/// For more users than a plan has room for.
fn move_users_to_rows(facts: &mut Facts, notes: &mut Notes) {
    let mut tenants = std::mem::take(&mut facts.tenants);
    for (id, tenant) in &mut tenants {
        for (name, user) in std::mem::take(&mut tenant.users) {
            facts.add_rows(rows::Level::User, Some(id), Some(&name), &user.own.all.into(), notes);
        }
    }
    facts.tenants = tenants;
}

/// Reads a saved answer of LiteLLM's API. Returns `None` if the text is not JSON.
pub fn read_export(text: &str, path: &Path) -> Option<Node> {
    json::read(text, &name_of(path).into())
}

/// How notes and comments name a file. The folder is left out, so that a plan does not depend on it.
pub fn name_of(path: &Path) -> String {
    one_line(&path.file_name().unwrap_or(path.as_os_str()).to_string_lossy())
}
