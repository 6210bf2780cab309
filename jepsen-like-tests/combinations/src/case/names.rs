//! The callers and the models of all cases. The oracle learns the meaning of a name only from here.

use serde::{Deserialize, Serialize};

/// The label that has a request's number. Rows carry it even if their gateway was killed.
pub const REQUEST_LABEL: &str = "request";

pub const TENANTS: [&str; 2] = ["acme", "beta"];

/// The holder of an API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    pub tenant: String,
    pub user: String,
    pub key: String,
}

impl Caller {
    /// One user has two keys, and one has a namesake in the other tenant.
    pub fn list() -> Vec<Caller> {
        let names = [
            ("acme", "ada", "ada-laptop"),
            ("acme", "ada", "ada-job"),
            ("acme", "bo", "bo-laptop"),
            ("beta", "bo", "bo-beta"),
        ];
        let make = |(tenant, user, key): (&str, &str, &str)| Caller {
            tenant: tenant.to_owned(),
            user: user.to_owned(),
            key: key.to_owned(),
        };
        names.into_iter().map(make).collect()
    }

    /// The caller whose job sends most requests of a wave.
    pub fn job() -> Caller {
        Caller::list().swap_remove(1)
    }

    pub fn secret(&self) -> String {
        format!("hf_{}_secret", self.key)
    }
}

/// A provider's model, whatever its spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Model {
    Large,
    Medium,
    Small,
}

impl Model {
    pub const ALL: [Model; 3] = [Model::Large, Model::Medium, Model::Small];

    /// The name that has the price.
    pub fn name(self) -> &'static str {
        self.spellings()[0]
    }

    /// The name in a provider's answer to a request for the plain name.
    pub fn dated_name(self) -> &'static str {
        self.spellings()[1]
    }

    /// The name with the price, the dated name, and the name at a cloud or a reseller.
    pub fn spellings(self) -> [&'static str; 3] {
        match self {
            Model::Large => ["gpt-5", "gpt-5-2025-08-07", "openai/gpt-5"],
            Model::Medium => ["gpt-5-mini", "gpt-5-mini-2025-08-07", "azure/gpt-5-mini"],
            Model::Small => [
                "claude-haiku-4-5",
                "claude-haiku-4-5-20251001",
                "us.anthropic.claude-haiku-4-5-20251001-v1:0",
            ],
        }
    }

    /// `None` for an alias.
    pub fn find(spelling: &str) -> Option<Model> {
        Model::ALL.into_iter().find(|model| model.spellings().contains(&spelling))
    }
}

/// A spelling, and what remains of it without a prefix, a date or a version. The longest comes first.
pub fn list_forms(spelling: &str) -> Vec<&'static str> {
    let Some(model) = Model::find(spelling) else { return Vec::new() };
    model.spellings().into_iter().rev().filter(|form| spelling.contains(form)).collect()
}

pub fn is_alias(name: &str) -> bool {
    Model::find(name).is_none()
}

/// An alias of the large model. A later upstream may map it to another model.
pub const SMART: &str = "smart";
/// An alias of the medium model.
pub const FAST: &str = "fast";
/// An alias of the large model that only a reload adds.
pub const FRESH: &str = "fresh";
