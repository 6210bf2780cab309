//! Turns the limits of LiteLLM's proxy into a plan.
//!
//! The proxy's configuration has the models, their prices, and the limits of the whole proxy. Teams, keys and users are in
//! LiteLLM's database. The import reads them from saved answers of LiteLLM's API.
//!
//! | LiteLLM | plan |
//! | --- | --- |
//! | proxy, provider, model | limits of the global level |
//! | team | tenant |
//! | member of a team, key | user |
//! | organization, tag | what its callers are: everybody, a tenant or a user |
//! | user without a team | user of the tenant `no-team` |

mod amount;
mod budget;
mod config;
mod facts;
mod files;
mod groups;
mod json;
mod keys;
mod limits;
mod models;
mod notes;
mod price_list;
mod records;
mod setting;
#[cfg(test)]
mod tests;
mod write;

use std::path::Path;

use facts::Credential;
pub use files::load;
pub use holdfast_yaml::Node;
pub use keys::command;
pub use notes::Notes;
pub use price_list::PriceList;
pub use records::Exports;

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
    /// The keys that callers have.
    pub credentials: Vec<Credential>,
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
    records::read(exports, &mut facts, notes);
    let limits = limits::choose(&facts, notes);
    let document = write::plan(source, &facts, &limits, notes);
    Imported {
        document,
        limits: limits.len(),
        models: facts.models.len(),
        tenants: facts.tenants.len(),
        credentials: facts.credentials,
        ignored: facts.ignored,
    }
}

/// Reads a saved answer of LiteLLM's API. Returns `None` if the text is not JSON.
pub fn read_export(text: &str, path: &Path) -> Option<Node> {
    json::read(text, &name_of(path).into())
}

/// How notes and comments name a file. The folder is left out, so that a plan does not depend on it.
pub fn name_of(path: &Path) -> String {
    one_line(&path.file_name().unwrap_or(path.as_os_str()).to_string_lossy())
}
