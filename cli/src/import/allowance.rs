//! Reads and combines the limits of one entry in LiteLLM's database, such as a team or a key. An entry can have limits
//! in its own fields, in a linked row of LiteLLM's budget table, and for single models.

use std::collections::BTreeMap;

use holdfast_ledger::ids::ModelName;
use holdfast_yaml::{Entry, Node, Value};

use super::amount;
use super::budget::{self, Budget, LimitKind, Quota, RateUnit, Spending};
use super::notes::Notes;
use super::setting::Setting;
use crate::parse::instant_ms;

/// The limits of an organization, a team, a user, a key, an end user or a tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowance {
    /// For all models together.
    pub all_models: Budget,
    /// For single models, by their names.
    pub models: BTreeMap<String, Budget>,
}

/// The rows of LiteLLM's table of budgets, by id.
pub struct BudgetTable<'a>(BTreeMap<&'a str, &'a Node>);

impl Allowance {
    /// Whether it limits nothing.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Each limit with its model.
    pub fn iter(&self) -> impl Iterator<Item = (Option<&str>, &LimitKind, &Quota)> {
        let models = self.models.iter().map(|(model, budget)| (Some(model.as_str()), budget));
        let budgets = std::iter::once((None, &self.all_models)).chain(models);
        budgets.flat_map(|(model, budget)| budget.iter().map(move |(kind, quota)| (model, kind, quota)))
    }

    fn budget_mut(&mut self, model: Option<&str>) -> &mut Budget {
        match model {
            None => &mut self.all_models,
            Some(model) => self.models.entry(model.to_owned()).or_default(),
        }
    }

    /// Adds the limits of `other`. If both have a limit of the same kind, the smaller one is kept.
    pub fn merge_stricter(&mut self, other: &Allowance) {
        for (model, kind, quota) in other.iter() {
            budget::insert_stricter(self.budget_mut(model), kind.clone(), quota.clone());
        }
    }

    /// Adds each default that has no counterpart here. Any budget in money replaces a default in money, whatever their
    /// periods.
    pub fn inherit_defaults(&mut self, defaults: &Allowance) {
        let allowance = self.clone();
        for (model, kind, quota) in defaults.iter() {
            let replaces = |other: &LimitKind| other == kind || (other.is_money() && kind.is_money());
            if !allowance.iter().any(|(own_model, other, _)| own_model == model && replaces(other)) {
                self.budget_mut(model).insert(kind.clone(), quota.clone());
            }
        }
    }

    /// Adds an explicit "unlimited" for each default that has no counterpart here. Otherwise the plan would apply the
    /// default.
    pub fn exempt_from_defaults(&mut self, defaults: &Allowance) {
        for (model, kind, quota) in defaults.iter() {
            self.budget_mut(model).entry(kind.clone()).or_insert(Quota {
                amount: None,
                at: quota.at.clone(),
                spent: None,
            });
        }
    }
}

impl From<Budget> for Allowance {
    fn from(all_models: Budget) -> Self {
        Allowance { all_models, models: BTreeMap::new() }
    }
}

impl<'a> BudgetTable<'a> {
    /// From the entries of `/budget/list`.
    pub fn new(rows: &[&'a Node]) -> Self {
        BudgetTable(rows.iter().filter_map(|row| Some((row.get_text("budget_id")?, *row))).collect())
    }

    /// The limits of the row with this id. Notes a row that is missing.
    pub fn read_by_id(&self, id: &Node, path: &str, notes: &mut Notes) -> Allowance {
        let Some(row) = self.row(id) else {
            let text = "names a budget that is not in these files: save the answer of /budget/list, and name it with --budgets";
            notes.add(&id.at, path, text);
            return Allowance::default();
        };
        read(row, path, notes)
    }

    /// The row with this id.
    pub fn row(&self, id: &Node) -> Option<&'a Node> {
        self.0.get(id.text()?).copied()
    }

    /// The row of an entry.
    pub fn row_of(&self, entry: &'a Node) -> Option<&'a Node> {
        entry.get("litellm_budget_table").or_else(|| self.row(entry.get("budget_id")?))
    }

    /// The limits of an entry. As in LiteLLM, its own replace those of its row.
    pub fn read(&self, entry: &Node, path: &str, notes: &mut Notes) -> Allowance {
        let mut allowance = read(entry, path, notes);
        match (entry.get("litellm_budget_table"), entry.get("budget_id")) {
            (Some(row), _) => allowance.inherit_defaults(&read(row, path, notes)),
            (None, Some(id)) => allowance.inherit_defaults(&self.read_by_id(id, path, notes)),
            (None, None) => {}
        }
        read_spending(entry, self.row_of(entry), &mut allowance, path, notes);
        allowance
    }
}

/// Reads the limits in the fields of an entry or of a budget row, without following a link to the budget table.
pub fn read(entry: &Node, path: &str, notes: &mut Notes) -> Allowance {
    let mut allowance = Allowance::from(budget::read_for_all_models(entry, path, notes));
    let metadata = entry.get("metadata");
    if let Some(metadata) = metadata {
        budget::note_unsupported(metadata, path, notes);
    }
    for (model, limits, path) in read_model_entries(entry, "model_max_budget", path, notes) {
        if !matches!(limits.value, Value::Map(_)) {
            notes.add(&limits.at, path, "is not a mapping with budget_limit and time_period; it is left out");
            continue;
        }
        let mut budget = budget::read_for_all_models(limits, &path, notes);
        if budget.remove(&LimitKind::Money("lifetime".to_owned())).is_some() {
            notes.add(&limits.at, path, "has no duration, so LiteLLM does not use it");
        }
        *allowance.budget_mut(Some(model)) = budget;
    }
    for (key, unit) in [("model_rpm_limit", RateUnit::Requests), ("model_tpm_limit", RateUnit::Tokens)] {
        for holder in std::iter::once(entry).chain(metadata) {
            for (model, value, path) in read_model_entries(holder, key, path, notes) {
                let kind = LimitKind::Minute(unit);
                if let Some(quota) = budget::read_amount(value, &kind, &path, notes) {
                    allowance.budget_mut(Some(model)).insert(kind, quota);
                }
            }
        }
    }
    allowance
}

/// The entries of a mapping by model, each with its path in notes.
fn read_model_entries<'a>(
    holder: &'a Node,
    key: &str,
    path: &str,
    notes: &mut Notes,
) -> Vec<(&'a str, &'a Node, String)> {
    let Some(models) = holder.get(key) else { return Vec::new() };
    if !matches!(models.value, Value::Map(_)) && models.text() != Some("{}") {
        notes.add(&models.at, format!("{path}.{key}"), "is not a mapping by model; it is left out");
    }
    let mut entries = Vec::new();
    for Entry { key: model, node, .. } in models.entries().iter().filter(|entry| !entry.node.is_null()) {
        let path = format!("{path}.{key}.{model}");
        if model.parse::<ModelName>().is_ok() && !model.contains('*') {
            entries.push((model.as_str(), node, path));
        } else {
            notes.add(&node.at, path, "is left out: it needs the whole name of one model");
        }
    }
    entries
}

/// Adds the `spend` of an entry to its `max_budget`. `row`: the entry's row in the table of budgets.
fn read_spending(entry: &Node, row: Option<&Node>, allowance: &mut Allowance, path: &str, notes: &mut Notes) {
    let Some(spend) = entry.get("spend") else { return };
    let Some((micros @ 1.., _)) = spend.text().and_then(amount::parse_money) else { return };
    let budget = std::iter::once(entry).chain(row).find(|holder| holder.get("max_budget").is_some());
    let kind = budget
        .and_then(|budget| amount::parse_period(budget.get_text("budget_duration")).ok())
        .map(LimitKind::Money);
    let has_others = allowance
        .iter()
        .any(|(model, other, _)| other.is_money() && (model.is_some() || Some(other) != kind.as_ref()));
    if has_others {
        let text = "is only that of `max_budget`, so the other budgets begin full: `holdfast adjust` with --set-used sets what is used";
        notes.add(&spend.at, format!("{path}.spend"), text);
    }
    if let Some(quota) = kind.and_then(|kind| allowance.all_models.get_mut(&kind)) {
        // LiteLLM's times are in UTC, and some have no offset.
        let ms = |text: &str| instant_ms(text).or_else(|_| instant_ms(&format!("{text}Z"))).ok();
        quota.spent = Some(Spending {
            micros,
            until_ms: budget.and_then(|budget| ms(budget.get_text("budget_reset_at")?)),
        });
    }
}

/// What an entry without a budget of its own has spent of the default budget. `row`: the default's row in the table of budgets.
pub fn read_default_spending(
    entry: &Node,
    row: &Node,
    defaults: &Allowance,
    path: &str,
    notes: &mut Notes,
) -> Budget {
    let mut allowance = defaults.clone();
    read_spending(entry, Some(row), &mut allowance, path, notes);
    allowance.all_models.into_iter().filter(|(_, quota)| quota.spent.is_some()).collect()
}
