//! Budgets that callers of several teams share in LiteLLM: those of organizations and of tags.
//!
//! Holdfast shares a budget through a label. The callback sends the labels of each request.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::limits::LABELS_PER_PLAN_MAX;
use holdfast_yaml::Node;

use super::allowed::MODELS;
use super::entry::{path_of_team, require_id};
use super::keys::Key;
use crate::import::access::lists::{Holders, ListSource};
use crate::import::allowance::{Allowance, BudgetTable};
use crate::import::inventory::Inventory;
use crate::import::names::{self, ORG, TAG, YES};
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;

/// The maximum number of tags with a label of their own, which is also how many the callback sends with a request. Four
/// labels are kept for `organization`, `org`, `end-user` and `tag`.
const OWN_LABELS_MAX: usize = LABELS_PER_PLAN_MAX - 4;

const MISSING_LIMITS: &str = "is part of an organization, whose limits are not in these files: save the answer of /organization/list, \
    and name it with --organizations";

/// Imports the limits of organizations. Usually an organization becomes a group of its teams. That does not work if a
/// key names another organization than its team does. The limits of both those organizations then match the label
/// `org`, which is put on each of their keys.
pub fn read_organizations(
    organizations: &[&Node],
    teams: &[&Node],
    keys: &mut [Key<'_>],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    let mut organization_by_team: BTreeMap<&str, &str> =
        teams.iter().filter_map(|team| Some((team.get_text("team_id")?, organization_of(team)?))).collect();
    let mut limits: BTreeMap<&str, Allowance> = BTreeMap::new();
    for organization in organizations {
        let Some(id) = require_id(organization, "organization_id", "organizations", notes) else { continue };
        let path = format!("organization {}", organization.get_text("organization_alias").unwrap_or(id));
        if limits.contains_key(id) {
            notes.add(&organization.at, path, "appears twice; the first entry is used");
            continue;
        }
        limits.insert(id, budget_table.read(organization, &path, notes));
        let members = organization.get("members").map(Node::items).unwrap_or_default();
        if let Some(member) = members.iter().find(|member| member.get("litellm_budget_table").is_some()) {
            let text = "is not imported: a plan has budgets of users within a tenant, not within several";
            notes.add(&member.at, format!("{path}, budgets of members"), text);
        }
        let listed = organization.get("teams").map(Node::items).unwrap_or_default();
        organization_by_team.extend(listed.iter().filter_map(|team| Some((team.get_text("team_id")?, id))));
    }
    add_allowed_models(organizations, &organization_by_team, inventory, notes);

    for team in teams.iter().filter(|team| organization_of(team).is_some_and(|id| !limits.contains_key(id))) {
        notes.add(&team.at, path_of_team(team), MISSING_LIMITS);
    }

    // Find the organizations that cannot be groups.
    let mut labelled_by_key = BTreeSet::new();
    for key in keys.iter() {
        let team = organization_by_team.get(key.tenant.as_str()).copied();
        if let Some(id) = organization_of(key.node).filter(|id| Some(*id) != team) {
            labelled_by_key.extend(team.into_iter().chain([id]));
            if !limits.contains_key(id) {
                notes.add(&key.node.at, &*key.path, MISSING_LIMITS);
            }
        }
    }

    // For the organizations that have limits: label the keys, add the limits, and label the teams.
    limits.retain(|_, allowance| !allowance.is_empty());
    for key in keys {
        let id = organization_of(key.node).or(organization_by_team.get(key.tenant.as_str()).copied());
        let id = id.filter(|id| labelled_by_key.contains(id) && limits.contains_key(id));
        key.labels.extend(id.map(|id| (ORG.to_owned(), names::to_label_value(id))));
    }
    for (id, allowance) in &limits {
        let name = names::to_label_value(id);
        if labelled_by_key.contains(id) {
            inventory.add_shared_budget(&format!("{ORG}-{name}"), (ORG, &name), allowance);
        } else {
            inventory.add_rows(Level::Organization, None, Some(&name), allowance, notes);
        }
    }
    label_teams(
        &organization_by_team,
        |id| limits.contains_key(id) && !labelled_by_key.contains(id),
        organizations,
        inventory,
    );
}

/// Applies each organization's list of models to its teams.
fn add_allowed_models(
    organizations: &[&Node],
    organization_by_team: &BTreeMap<&str, &str>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    for (entry, id) in
        organizations.iter().filter_map(|entry| Some((*entry, entry.get_text("organization_id")?)))
    {
        let listed = ListSource { entry, key: MODELS, path: &format!("organization {id}") };
        for (team, _) in organization_by_team
            .iter()
            .filter(|(team, parent)| **parent == id && team.parse::<TenantId>().is_ok())
        {
            inventory.allowed_models.add((Holders::Tenants, team), &listed, &inventory.models, notes);
        }
    }
}

/// Sets the label `organization` on each team whose organization is a group. A team may be known only from the
/// organization's entry.
fn label_teams(
    organization_by_team: &BTreeMap<&str, &str>,
    is_group: impl Fn(&str) -> bool,
    organizations: &[&Node],
    inventory: &mut Inventory,
) {
    let Some(first) = organizations.first() else { return };
    for (team, id) in
        organization_by_team.iter().filter(|(team, id)| is_group(id) && team.parse::<TenantId>().is_ok())
    {
        inventory.tenant(team, &first.at).organization = Some(names::to_label_value(id));
    }
}

fn organization_of(node: &Node) -> Option<&str> {
    node.get_text("organization_id").or(node.get_text("org_id")).filter(|id| !id.is_empty())
}

/// A request can have several tags, and a label has one value. So a tag with a budget gets a label of its own, as long as the plan
/// has room. The others are values of the label `tag`, which has the first tag of a request and counts in each tenant.
pub fn read_tags(
    entries: &[&Node],
    teams: &[&Node],
    keys: &mut [Key<'_>],
    budget_table: &BudgetTable<'_>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    let mut limits = std::mem::take(&mut inventory.tags);
    for entry in entries {
        let Some(tag) = require_id(entry, "name", "tags", notes) else { continue };
        let tag_limits = budget_table.read(entry, &format!("tag {}", names::to_label_value(tag)), notes);
        limits.entry(tag.to_owned()).or_default().merge_stricter(&tag_limits);
    }
    limits.retain(|_, tag_limits| !tag_limits.is_empty());
    if limits.is_empty() {
        return;
    }
    let teams: BTreeMap<&str, &Node> =
        teams.iter().filter_map(|team| Some((team.get_text("team_id")?, *team))).collect();
    let tags_by_key: Vec<Vec<&str>> =
        keys.iter().map(|key| tags_of(key.node, teams.get(&*key.tenant).copied())).collect();
    let own_labels = choose_own_labels(&limits, keys, &tags_by_key);
    label_keys(keys, &tags_by_key, &limits, &own_labels, notes);
    add_tag_limits(&limits, &own_labels, inventory, notes);
}

/// Gives each key the labels of those of its tags that have limits.
fn label_keys(
    keys: &mut [Key<'_>],
    tags_by_key: &[Vec<&str>],
    limits: &BTreeMap<String, Allowance>,
    own_labels: &BTreeSet<&str>,
    notes: &mut Notes,
) {
    for (key, tags) in keys.iter_mut().zip(tags_by_key) {
        for (position, tag) in tags.iter().enumerate().filter(|(_, tag)| limits.contains_key(**tag)) {
            // Label the key as the callback would: only a request's first `OWN_LABELS_MAX` tags get their own labels,
            // and only the first tag is the value of `tag`.
            match (own_labels.contains(tag), position) {
                (true, ..OWN_LABELS_MAX) => key.labels.push((names::label_of_tag(tag), YES.to_owned())),
                (false, 0) => key.labels.push((TAG.to_owned(), names::to_label_value(tag))),
                _ => {
                    let text = format!(
                        "does not count for the tag {}, since other tags come before it",
                        names::to_label_value(tag)
                    );
                    notes.add(&key.node.at, &*key.path, text);
                }
            }
        }
    }
}

/// Adds a shared budget for each tag with its own label. Every other tag gets amounts in each tenant.
fn add_tag_limits(
    limits: &BTreeMap<String, Allowance>,
    own_labels: &BTreeSet<&str>,
    inventory: &mut Inventory,
    notes: &mut Notes,
) {
    let tenants = inventory.tenant_ids();
    for (tag, tag_limits) in limits {
        let name = names::to_label_value(tag);
        if own_labels.contains(tag.as_str()) {
            inventory.add_shared_budget(
                &format!("{TAG}-{}", names::to_identifier(tag)),
                (&names::label_of_tag(tag), YES),
                tag_limits,
            );
            continue;
        }
        let text = format!(
            "counts only as the first tag of a request, and in each team by itself: a plan has room for {OWN_LABELS_MAX} tags that \
             count as in LiteLLM"
        );
        if let Some((_, _, quota)) = tag_limits.iter().next() {
            notes.add(&quota.at, format!("tag {name}"), &*text);
        }
        for tenant in tenants.iter() {
            inventory.add_rows(Level::Tag, Some(tenant), Some(&name), tag_limits, notes);
        }
    }
}

/// Chooses the tags that get a label of their own. First come those that some key has after another tag, since the
/// label `tag` would miss them. Then come those that the most teams use.
fn choose_own_labels<'a>(
    limits: &'a BTreeMap<String, Allowance>,
    keys: &[Key<'_>],
    tags_by_key: &[Vec<&str>],
) -> BTreeSet<&'a str> {
    let mut uses: BTreeMap<&str, (bool, BTreeSet<&str>)> = BTreeMap::new();
    for (key, tags) in keys.iter().zip(tags_by_key) {
        for (position, tag) in tags.iter().enumerate() {
            let (follows_another, teams) = uses.entry(tag).or_default();
            *follows_another |= position > 0;
            teams.insert(&key.tenant);
        }
    }
    let mut tags: Vec<&str> = limits.keys().map(String::as_str).collect();
    tags.sort_by_key(|tag| {
        std::cmp::Reverse(uses.get(tag).map(|(follows_another, teams)| (*follows_another, teams.len())))
    });
    tags.into_iter().take(OWN_LABELS_MAX).collect()
}

/// The tags of a key and its team, in the order of the callback.
fn tags_of<'a>(key: &'a Node, team: Option<&'a Node>) -> Vec<&'a str> {
    let lists = std::iter::once(key).chain(team).filter_map(|holder| holder.get("metadata")?.get("tags"));
    let mut known = BTreeSet::from([""]);
    lists.flat_map(Node::items).filter_map(Node::text).filter(|tag| known.insert(*tag)).collect()
}
