//! The data read from LiteLLM's configuration and exports. The plan is built from this data.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{At, Node};

use super::access::lists::AllowedModels;
use super::allowance::Allowance;
use super::budget::Budget;
use super::models::ModelGroup;
use super::notes::Notes;
use super::rows::{Level, Row};

/// Everything that was read.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The time zone of days, weeks and months, if it is not UTC.
    pub zone: Option<String>,
    /// Limits of all requests together.
    pub shared_budgets: Vec<SharedBudget>,
    /// The models.
    pub models: Vec<ModelGroup>,
    /// The models that callers may use.
    pub allowed_models: AllowedModels,
    /// Default limits, for teams that no export lists.
    pub team_defaults: Budget,
    /// Default limits, for keys that no export lists.
    pub key_defaults: Budget,
    /// Default limits, for users without a team that no export lists.
    pub user_defaults: Budget,
    /// Limits of end users that have no budget of their own.
    pub end_user_defaults: Budget,
    /// `max_end_user_budget`, as a row of the table of budgets.
    pub end_user_budget: Option<Node>,
    /// The id of a budget that replaces `end_user_defaults`.
    pub end_user_budget_id: Option<Node>,
    /// Whether the money of a user also counts for its keys in teams.
    pub user_budgets_apply_in_teams: bool,
    /// The tags with budgets, by name.
    pub tags: BTreeMap<String, Allowance>,
    /// Overrides for single subjects, which are set outside the plan.
    pub rows: Vec<Row>,
    /// What team members and end users have spent of a default budget, as (level, tenant, name, spending). They get no
    /// override.
    pub default_budget_spending: Vec<(Level, String, String, Budget)>,
    /// Teams by id, and [`NO_TEAM`].
    pub tenants: BTreeMap<String, Tenant>,
    /// Keys that callers have.
    pub credentials: Vec<Credential>,
    /// Settings that limit nothing.
    pub ignored: Vec<String>,
}

impl Inventory {
    /// A tenant, which is added if it is new.
    pub fn tenant(&mut self, id: &str, at: &At) -> &mut Tenant {
        self.tenants.entry(id.to_owned()).or_insert_with(|| Tenant::new(at))
    }

    /// All tenants that requests can have.
    pub fn tenant_ids(&self) -> BTreeSet<String> {
        self.tenants.keys().cloned().chain([NO_TEAM.to_owned()]).collect()
    }

    /// Adds a row for each limit of one subject. If `tenant` or `name` is `None`, the rows are not restricted to one
    /// tenant or name.
    pub fn add_rows(
        &mut self,
        level: Level,
        tenant: Option<&str>,
        name: Option<&str>,
        limits: &Allowance,
        notes: &mut Notes,
    ) {
        let mut limits = limits.clone();
        // Copy each model's limits to its other names, so that a caller cannot avoid them with an alias.
        for (model, budget) in limits.models.clone() {
            for (other, at) in self.other_names(&model) {
                let text = "has several names; a limit for this model alone counts for each name by itself";
                notes.add(&at, format!("model {model}"), text);
                limits.inherit_defaults(&Allowance {
                    models: [(other, budget.clone())].into(),
                    ..Allowance::default()
                });
            }
        }
        self.rows.extend(limits.iter().map(|(model, kind, quota)| Row {
            limit: level.limit_id(model.is_some(), kind),
            level,
            tenant: tenant.map(str::to_owned),
            name: name.map(str::to_owned),
            model: model.map(str::to_owned),
            kind: kind.clone(),
            quota: quota.clone(),
        }));
    }

    /// Adds limits that all requests with a value of a label share, whatever their tenant.
    pub fn add_shared_budget(&mut self, name: &str, (label, value): (&str, &str), limits: &Allowance) {
        let label = Some((label.to_owned(), value.to_owned()));
        let patterns = None;
        let budget = limits.all_models.clone();
        self.shared_budgets.push(SharedBudget {
            name: name.to_owned(),
            patterns,
            label: label.clone(),
            budget,
        });
        for (model, budget) in &limits.models {
            let others = self.other_names(model).into_iter().map(|(other, _)| other);
            let names = std::iter::once(model.clone()).chain(others);
            let patterns = Some(names.map(|name| pattern_of(&name).into_owned()).collect());
            let name = format!("{name}-{model}");
            self.shared_budgets.push(SharedBudget {
                name,
                patterns,
                label: label.clone(),
                budget: budget.clone(),
            });
        }
    }

    /// The other names under which LiteLLM applies the limit of a model: its aliases, and its name with a provider's
    /// prefix, such as `openai/gpt-5`.
    fn other_names(&self, model: &str) -> Vec<(String, At)> {
        let mut names = Vec::new();
        let serves_model =
            |group: &&ModelGroup| group.name == model || group.name.rsplit('/').next() == Some(model);
        for group in self.models.iter().filter(serves_model) {
            let all = std::iter::once(&group.name).chain(&group.aliases);
            let others = all.filter(|name| *name != model && !name.contains(['*', '\\']));
            names.extend(others.map(|name| (name.clone(), group.at.clone())));
        }
        names
    }
}

/// The tenant of keys without a team.
pub const NO_TEAM: &str = "no-team";

/// Limits of all requests together, or of all that match.
#[derive(Debug)]
pub struct SharedBudget {
    /// The beginning of the limits' ids.
    pub name: String,
    /// The patterns of the models that are limited. `None`: all models.
    pub patterns: Option<Vec<String>>,
    /// The label that a request must have, with its value.
    pub label: Option<(String, String)>,
    /// The limits.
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
    /// Its organization, if the plan has groups.
    pub organization: Option<String>,
    /// Its limits.
    pub own: Allowance,
    /// The limits of each user that has none of its own.
    pub user_defaults: Allowance,
    /// Its users with their limits.
    pub users: BTreeMap<String, User>,
}

impl Tenant {
    /// A team that only has its name.
    pub fn new(at: &At) -> Tenant {
        let (own, user_defaults, users) = Default::default();
        Tenant {
            at: at.clone(),
            alias: None,
            is_listed: false,
            organization: None,
            own,
            user_defaults,
            users,
        }
    }
}

/// A user of a tenant.
#[derive(Debug)]
pub struct User {
    /// The location in the source file.
    pub at: At,
    /// Its limits.
    pub own: Allowance,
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
    /// The labels of the new key, with their values.
    pub labels: Vec<(String, String)>,
    /// The expiry time, in LiteLLM's format.
    pub expires: Option<String>,
}

impl Credential {
    /// The key of the proxy's administrator.
    pub fn for_operator(at: &At) -> Credential {
        let at = at.clone();
        let id = "litellm-master".to_owned();
        Credential { at, id, holder: None, label: None, labels: Vec::new(), expires: None }
    }
}
