//! The data read from LiteLLM's configuration and exports. The plan is built from this data.

use std::collections::BTreeMap;

use holdfast_yaml::At;

use super::budget::Budget;
use super::models::Group;

/// Everything that was read.
#[derive(Debug, Default)]
pub struct Facts {
    /// The time zone of days, weeks and months, if it is not UTC.
    pub zone: Option<String>,
    /// Limits of all requests together.
    pub everybody: Vec<Common>,
    /// The models.
    pub models: Vec<Group>,
    /// Limits of teams that are not listed.
    pub of_teams: Budget,
    /// Limits of keys that are not listed.
    pub of_keys: Budget,
    /// Limits of users without a team that are not listed.
    pub of_users: Budget,
    /// Budgets of tags that only teams and keys can have.
    pub tags: Vec<Shared>,
    /// Teams by id, and [`NO_TEAM`].
    pub tenants: BTreeMap<String, Tenant>,
    /// Keys that callers have.
    pub credentials: Vec<Credential>,
    /// Settings that limit nothing.
    pub ignored: Vec<String>,
}

/// The tenant of keys without a team.
pub const NO_TEAM: &str = "no-team";

/// Limits of all requests together, or of all that match.
#[derive(Debug)]
pub struct Common {
    /// The beginning of the limits' ids.
    pub name: String,
    /// The patterns of the models that are limited. `None`: all models.
    pub patterns: Option<Vec<String>>,
    /// The limits.
    pub budget: Budget,
}

/// A budget that several callers share.
#[derive(Debug)]
pub struct Shared {
    /// The location in the source file.
    pub at: At,
    /// The path of this budget in notes.
    pub path: String,
    /// The name of the tag or the organization.
    pub name: String,
    /// Its limits.
    pub budget: Budget,
}

/// A team.
#[derive(Debug)]
pub struct Tenant {
    /// The location in the source file.
    pub at: At,
    /// The display name of the team.
    pub alias: Option<String>,
    /// Whether an export lists this team. A listed team has only the limits in the export.
    pub is_listed: bool,
    /// Its limits.
    pub budget: Budget,
    /// Its users with their limits.
    pub users: BTreeMap<String, User>,
}

impl Tenant {
    /// A team that only has its name.
    pub fn new(at: &At) -> Tenant {
        let (budget, users) = (Budget::new(), BTreeMap::new());
        Tenant { at: at.clone(), alias: None, is_listed: false, budget, users }
    }
}

/// A user of a tenant.
#[derive(Debug)]
pub struct User {
    /// The location in the source file.
    pub at: At,
    /// Its limits.
    pub budget: Budget,
}

/// A key that callers have. Its secret is not known here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    /// The location in the source file.
    pub at: At,
    /// The id of the new key.
    pub id: String,
    /// The tenant and the user. `None`: the key belongs to an operator.
    pub holder: Option<(String, String)>,
    /// Its name in LiteLLM.
    pub label: Option<String>,
    /// The expiry time, in LiteLLM's format.
    pub expires: Option<String>,
}

impl Credential {
    /// The key of the proxy's administrator.
    pub fn of_operator(at: &At) -> Credential {
        let (at, id) = (at.clone(), "litellm-master".to_owned());
        Credential { at, id, holder: None, label: None, expires: None }
    }
}
