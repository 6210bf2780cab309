//! Budgets that several callers share in LiteLLM: those of organizations and of tags.
//!
//! A plan counts globally, by tenant and by user. So a shared budget can be imported if it covers all callers, one team, or one
//! key.

use std::collections::BTreeSet;

use holdfast_yaml::Node;

use super::budget::{self, Budget};
use super::facts::{Common, Facts, NO_TEAM, Shared};
use super::notes::Notes;
use super::records::{Key, path_of_team};
use super::setting::Setting;

/// Who shares a budget.
struct Callers<'a> {
    /// Teams with all their keys.
    teams: BTreeSet<&'a str>,
    /// The indexes of keys that belong to other teams or to no team.
    keys: BTreeSet<usize>,
}

/// Assigns the budgets of organizations and tags to subjects that a plan can count. Adds a note for each remaining budget.
pub fn share(
    organizations: &[&Node],
    teams: &[&Node],
    keys: &mut [Key<'_>],
    facts: &mut Facts,
    notes: &mut Notes,
) {
    let mut known = BTreeSet::new();
    for organization in organizations.iter().copied() {
        let Some(id) = organization.word("organization_id") else {
            notes.add(&organization.at, "organizations", "has no organization_id, so it is left out");
            continue;
        };
        known.insert(id);
        let name = organization.word("organization_alias").unwrap_or(id).to_owned();
        let path = format!("organization {name}");
        let limits = organization.get("litellm_budget_table");
        let budget = limits.map(|limits| budget::read(limits, &path, notes)).unwrap_or_default();
        let members = organization.get("members").map(Node::items).unwrap_or_default();
        if let Some(member) = members.iter().find(|member| member.get("litellm_budget_table").is_some()) {
            let text = "is not imported: a plan has budgets of users within a tenant, not within several";
            notes.add(&member.at, format!("{path}, budgets of members"), text);
        }
        let listed = organization.get("teams").map(Node::items).unwrap_or_default();
        let all: Vec<&Node> = teams.iter().copied().chain(listed).collect();
        let callers = Callers::of(&all, keys, |node| organization_of(node) == Some(id));
        let shared =
            Shared { at: organization.at.clone(), path, name: format!("organization-{name}"), budget };
        place(shared, &callers, keys, facts, notes);
    }
    for team in teams.iter().filter(|team| organization_of(team).is_some_and(|id| !known.contains(id))) {
        let text = "is part of an organization, whose limits are not in these files: save the answer of /organization/list, and name \
                    it with --organizations";
        notes.add(&team.at, path_of_team(team), text);
    }
    for tag in std::mem::take(&mut facts.tags) {
        let callers = Callers::of(teams, keys, |node| has_tag(node, &tag.name));
        place(Shared { name: format!("tag-{}", tag.name), ..tag }, &callers, keys, facts, notes);
    }
}

impl<'a> Callers<'a> {
    /// Finds the teams that belong to a group, and the group's keys outside these teams.
    fn of(teams: &[&'a Node], keys: &[Key<'_>], belongs: impl Fn(&Node) -> bool) -> Callers<'a> {
        let teams = teams.iter().copied().filter(|team| belongs(team));
        let teams: BTreeSet<&'a str> = teams.filter_map(|team| team.word("team_id")).collect();
        let is_other = |key: &Key<'_>| !teams.contains(key.tenant.as_str()) && belongs(key.node);
        let keys = keys.iter().enumerate().filter(|(_, key)| is_other(key)).map(|(place, _)| place).collect();
        Callers { teams, keys }
    }
}

fn organization_of(node: &Node) -> Option<&str> {
    node.word("organization_id").or(node.word("org_id"))
}

fn has_tag(node: &Node, tag: &str) -> bool {
    let tags = node.get("metadata").and_then(|more| more.get("tags")).map(Node::items).unwrap_or_default();
    tags.iter().any(|item| item.text() == Some(tag))
}

/// Adds a budget to the limits of its callers, if the plan can count exactly these callers. If they already have a limit of the
/// same kind, the smaller amount is kept.
fn place(shared: Shared, callers: &Callers<'_>, keys: &mut [Key<'_>], facts: &mut Facts, notes: &mut Notes) {
    let Shared { at, path, name, budget } = shared;
    if budget.is_empty() {
        return;
    }
    let add = |to: &mut Budget| {
        budget.iter().for_each(|(kind, found)| budget::put(to, kind.clone(), found.clone()));
    };
    let (teams, others) = (&callers.teams, &callers.keys);
    let why = match (teams.len(), others.len()) {
        (0, 0) => "is left out: no team and no key in the given files belongs to it",
        (0, 1) => return others.iter().for_each(|place| add(&mut keys[*place].budget)),
        (1, 0) if teams.iter().all(|team| facts.tenants.contains_key(*team)) => {
            let only = facts.tenants.iter_mut().filter(|(id, _)| teams.contains(id.as_str()));
            return only.for_each(|(_, tenant)| add(&mut tenant.budget));
        }
        _ => {
            let has_teams = facts.tenants.keys().all(|id| id == NO_TEAM || teams.contains(id.as_str()));
            let has_key = |(place, key): (usize, &Key<'_>)| {
                teams.contains(key.tenant.as_str()) || others.contains(&place)
            };
            if has_teams && keys.iter().enumerate().all(has_key) {
                return facts.everybody.push(Common { name, patterns: None, budget });
            }
            "is not imported: a plan has no limit for some tenants or users together; give each a part of the amount, or make them the \
             users of one tenant"
        }
    };
    notes.add(&at, path, why);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use holdfast_ledger::Plan;
    use holdfast_ledger::plan::Override;

    use crate::import::{Exports, Notes, import, load, read_export};

    const CONFIG: &str = "model_list: []
litellm_settings:
  tag_budget_config:
    nightly: { max_budget: 5, budget_duration: 1d }
    research: { max_budget: 7, budget_duration: 1d }
    everything: { max_budget: 9, budget_duration: 1d }
    some: { max_budget: 1, budget_duration: 1d }
    nobody: { max_budget: 1, budget_duration: 1d }
    endless: { max_budget: 1 }
general_settings: { reject_clientside_metadata_tags: true }
";

    const TEAMS: &str = r#"[
  {"team_id": "lab", "organization_id": "science", "max_budget": 50, "budget_duration": "30d",
   "metadata": {"tags": ["research", "everything"]}},
  {"team_id": "web", "organization_id": "shop", "metadata": {"tags": ["everything"]}},
  {"team_id": "app", "organization_id": "shop", "metadata": {"tags": ["everything"]}},
  {"team_id": "old", "organization_id": "gone", "metadata": {"tags": ["everything"]}}
]"#;

    const KEYS: &str = r#"[
  {"key_alias": "robot", "team_id": "web", "metadata": {"tags": ["nightly", "some"]}},
  {"key_alias": "ci", "team_id": "app", "metadata": {"tags": ["some"]}}
]"#;

    const ORGANIZATIONS: &str = r#"[
  {"organization_id": "science", "litellm_budget_table": {"max_budget": 40, "budget_duration": "30d", "rpm_limit": 60}},
  {"organization_id": "shop", "organization_alias": "Shop", "litellm_budget_table": {"max_budget": 99}},
  {"organization_id": "idle", "litellm_budget_table": {"max_budget": 1}}
]"#;

    fn imported(config: &str, teams: &str, keys: &str, organizations: &str) -> (Plan, String) {
        let mut notes = Notes::default();
        let config = load(Path::new("config.yaml"), &|_| Ok(config.to_owned()), &mut notes).unwrap();
        let read = |text: &str, name: &str| vec![read_export(text, Path::new(name)).unwrap()];
        let exports = Exports {
            teams: read(teams, "teams.json"),
            keys: read(keys, "keys.json"),
            organizations: read(organizations, "organizations.json"),
            ..Exports::default()
        };
        let document = import("config.yaml", &config, &exports, None, &mut notes).document;
        let plan = Plan::parse(&document).unwrap_or_else(|problems| panic!("{problems:#?}\n{document}"));
        (plan, notes.text())
    }

    #[test]
    fn a_shared_budget_goes_to_those_that_a_plan_counts() {
        let (plan, notes) = imported(CONFIG, TEAMS, KEYS, ORGANIZATIONS);
        let amount = |limit: Option<&Override>| match limit {
            Some(Override::Amount { amount, .. }) => Some(*amount),
            _ => None,
        };
        let of_team = |team: &str, limit: &str| amount(plan.tenants[team].overrides.get(limit));
        // The organization has only this team, and allows it less than its own budget.
        assert_eq!(of_team("lab", "tenant-money-month"), Some(40_000_000));
        assert_eq!(of_team("lab", "tenant-requests-minute"), Some(60));
        assert_eq!(of_team("lab", "tenant-money-day"), Some(7_000_000));
        assert_eq!(of_team("web", "tenant-money-day"), None);
        let of_robot = plan.tenants["web"].users["robot"].get("user-money-day");
        assert_eq!(amount(of_robot), Some(5_000_000));
        assert!(plan.limits.iter().any(|limit| limit.id.as_str() == "tag-everything-money-day"));
        for part in [
            "config.yaml:7: litellm_settings.tag_budget_config.some: is not imported: a plan has no limit for some",
            "config.yaml:8: litellm_settings.tag_budget_config.nobody: is left out: no team and no key",
            "config.yaml:9: litellm_settings.tag_budget_config.endless: has no budget_duration",
            "organizations.json:3: organization Shop: is not imported: a plan has no limit for some",
            "organizations.json:4: organization idle: is left out: no team and no key",
            "teams.json:6: team old: is part of an organization",
        ] {
            assert!(notes.contains(part), "{part}\nis not in\n{notes}");
        }
        assert_eq!(notes.lines().count(), 6, "{notes}");
    }

    #[test]
    fn an_organization_with_all_callers_is_everybody() {
        let teams =
            r#"[{"team_id": "web", "organization_id": "o"}, {"team_id": "app", "organization_id": "o"}]"#;
        let organization = r#"[{"organization_id": "o", "litellm_budget_table": {"max_budget": 99}}]"#;
        let has_limit = |keys: &str| {
            let (plan, notes) = imported("model_list: []\n", teams, keys, organization);
            let is_there = plan.limits.iter().any(|limit| limit.id.as_str() == "organization-o-money-total");
            assert_eq!(notes.is_empty(), is_there, "{notes}");
            is_there
        };
        assert!(has_limit(
            r#"[{"key_alias": "a", "team_id": "web"}, {"key_alias": "b", "organization_id": "o"}]"#
        ));
        assert!(!has_limit(r#"[{"key_alias": "a", "team_id": "web"}, {"key_alias": "b"}]"#));
    }
}
