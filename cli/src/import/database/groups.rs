//! Budgets that callers of several teams share in LiteLLM: those of organizations and of tags.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::limits::LABELS_PER_PLAN_MAX;
use holdfast_yaml::Node;

use super::allowed::MODELS;
use super::keys::Key;
use super::{id_of, path_of_team};
use crate::import::access::lists::{Holders, Listed};
use crate::import::allowance::{Allowance, Tables};
use crate::import::facts::Facts;
use crate::import::names::{self, ORG, TAG, YES};
use crate::import::notes::Notes;
use crate::import::rows::Level;
use crate::import::setting::Setting;

/// Most tags with a label of their own. A plan may also need `organization`, `org`, `end-user` and `tag`. The callback sends as many
/// for one request.
const OWN_LABELS_MAX: usize = LABELS_PER_PLAN_MAX - 4;

/// Makes each organization a group of its teams. A key can also belong to an organization without being in one of its teams. Then the
/// organization is no group, and its limits go by the label that each key has.
pub fn read_organizations(
    organizations: &[&Node],
    teams: &[&Node],
    keys: &mut [Key<'_>],
    tables: &Tables<'_>,
    facts: &mut Facts,
    notes: &mut Notes,
) {
    let mut of_team: BTreeMap<&str, &str> =
        teams.iter().filter_map(|team| Some((team.word("team_id")?, organization_of(team)?))).collect();
    let mut limits: BTreeMap<&str, Allowance> = BTreeMap::new();
    for organization in organizations {
        let Some(id) = id_of(organization, "organization_id", "organizations", notes) else { continue };
        let path = format!("organization {}", organization.word("organization_alias").unwrap_or(id));
        if limits.contains_key(id) {
            notes.add(&organization.at, path, "appears twice; the first entry is used");
            continue;
        }
        limits.insert(id, tables.read(organization, &path, notes));
        let members = organization.get("members").map(Node::items).unwrap_or_default();
        if let Some(member) = members.iter().find(|member| member.get("litellm_budget_table").is_some()) {
            let text = "is not imported: a plan has budgets of users within a tenant, not within several";
            notes.add(&member.at, format!("{path}, budgets of members"), text);
        }
        let listed = organization.get("teams").map(Node::items).unwrap_or_default();
        of_team.extend(listed.iter().filter_map(|team| Some((team.word("team_id")?, id))));
    }
    for (entry, id) in organizations.iter().filter_map(|entry| Some((*entry, entry.word("organization_id")?)))
    {
        let listed = Listed { entry, key: MODELS, path: &format!("organization {id}") };
        for (team, _) in of_team.iter().filter(|(team, own)| **own == id && team.parse::<TenantId>().is_ok())
        {
            facts.lists.add((Holders::Tenants, team), &listed, &facts.models, notes);
        }
    }
    let unknown = "is part of an organization, whose limits are not in these files: save the answer of /organization/list, and name \
                   it with --organizations";
    for team in teams.iter().filter(|team| organization_of(team).is_some_and(|id| !limits.contains_key(id))) {
        notes.add(&team.at, path_of_team(team), unknown);
    }
    let mut by_key = BTreeSet::new();
    for key in keys.iter() {
        let team = of_team.get(key.tenant.as_str()).copied();
        if let Some(own) = organization_of(key.node).filter(|own| Some(*own) != team) {
            by_key.extend(team.into_iter().chain([own]));
            if !limits.contains_key(own) {
                notes.add(&key.node.at, &*key.path, unknown);
            }
        }
    }
    limits.retain(|_, own| !own.is_empty());
    for key in keys {
        let id = organization_of(key.node).or(of_team.get(key.tenant.as_str()).copied());
        let id = id.filter(|id| by_key.contains(id) && limits.contains_key(id));
        key.labels.extend(id.map(|id| (ORG.to_owned(), names::name(id))));
    }
    for (id, own) in &limits {
        let name = names::name(id);
        match by_key.contains(id) {
            true => facts.add_common(&format!("{ORG}-{name}"), (ORG, &name), own),
            false => facts.add_rows(Level::Organization, None, Some(&name), own, notes),
        }
    }
    join_groups(&of_team, |id| limits.contains_key(id) && !by_key.contains(id), organizations, facts);
}

/// Gives each team of an organization that is a group its label. A team may be known only from the organization's entry.
fn join_groups(
    of_team: &BTreeMap<&str, &str>,
    is_group: impl Fn(&str) -> bool,
    organizations: &[&Node],
    facts: &mut Facts,
) {
    let Some(first) = organizations.first() else { return };
    for (team, id) in of_team.iter().filter(|(team, id)| is_group(id) && team.parse::<TenantId>().is_ok()) {
        facts.tenant(team, &first.at).organization = Some(names::name(id));
    }
}

fn organization_of(node: &Node) -> Option<&str> {
    node.word("organization_id").or(node.word("org_id")).filter(|id| !id.is_empty())
}

/// A request can have several tags, and a label has one value. So a tag with a budget gets a label of its own, as long as the plan
/// has room. The others are values of the label `tag`, which has the first tag of a request and counts in each tenant.
pub fn read_tags(
    entries: &[&Node],
    teams: &[&Node],
    keys: &mut [Key<'_>],
    tables: &Tables<'_>,
    facts: &mut Facts,
    notes: &mut Notes,
) {
    let mut limits = std::mem::take(&mut facts.tags);
    for entry in entries {
        let Some(tag) = id_of(entry, "name", "tags", notes) else { continue };
        let own = tables.read(entry, &format!("tag {}", names::name(tag)), notes);
        limits.entry(tag.to_owned()).or_default().join(&own);
    }
    limits.retain(|_, own| !own.is_empty());
    if limits.is_empty() {
        return;
    }
    let teams: BTreeMap<&str, &Node> =
        teams.iter().filter_map(|team| Some((team.word("team_id")?, *team))).collect();
    let of_keys: Vec<Vec<&str>> =
        keys.iter().map(|key| tags_of(key.node, teams.get(&*key.tenant).copied())).collect();
    let own_labels = choose_own_labels(&limits, keys, &of_keys);
    for (key, tags) in keys.iter_mut().zip(&of_keys) {
        for (place, tag) in tags.iter().enumerate().filter(|(_, tag)| limits.contains_key(**tag)) {
            match (own_labels.contains(tag), place) {
                (true, ..OWN_LABELS_MAX) => key.labels.push((names::label_of_tag(tag), YES.to_owned())),
                (false, 0) => key.labels.push((TAG.to_owned(), names::name(tag))),
                _ => {
                    let text = format!(
                        "does not count for the tag {}, since other tags come before it",
                        names::name(tag)
                    );
                    notes.add(&key.node.at, &*key.path, text);
                }
            }
        }
    }
    let tenants = facts.tenant_ids();
    for (tag, own) in &limits {
        let name = names::name(tag);
        if own_labels.contains(tag.as_str()) {
            facts.add_common(&format!("{TAG}-{}", names::plain(tag)), (&names::label_of_tag(tag), YES), own);
            continue;
        }
        let text = format!(
            "counts only as the first tag of a request, and in each team by itself: a plan has room for {OWN_LABELS_MAX} tags that \
             count as in LiteLLM"
        );
        own.each().take(1).for_each(|(_, _, found)| notes.add(&found.at, format!("tag {name}"), &*text));
        tenants.iter().for_each(|tenant| facts.add_rows(Level::Tag, Some(tenant), Some(&name), own, notes));
    }
}

/// The tags that need a label of their own most: those that stand after another tag, then those of the most teams.
fn choose_own_labels<'a>(
    limits: &'a BTreeMap<String, Allowance>,
    keys: &[Key<'_>],
    of_keys: &[Vec<&str>],
) -> BTreeSet<&'a str> {
    let mut uses: BTreeMap<&str, (bool, BTreeSet<&str>)> = BTreeMap::new();
    for (key, tags) in keys.iter().zip(of_keys) {
        for (place, tag) in tags.iter().enumerate() {
            let (is_later, teams) = uses.entry(tag).or_default();
            *is_later |= place > 0;
            teams.insert(&key.tenant);
        }
    }
    let mut tags: Vec<&str> = limits.keys().map(String::as_str).collect();
    tags.sort_by_key(|tag| {
        std::cmp::Reverse(uses.get(tag).map(|(is_later, teams)| (*is_later, teams.len())))
    });
    tags.into_iter().take(OWN_LABELS_MAX).collect()
}

/// The tags of a key and its team, in the order of the callback.
fn tags_of<'a>(key: &'a Node, team: Option<&'a Node>) -> Vec<&'a str> {
    let lists = std::iter::once(key).chain(team).filter_map(|holder| holder.get("metadata")?.get("tags"));
    let mut known = BTreeSet::from([""]);
    lists.flat_map(Node::items).filter_map(Node::text).filter(|tag| known.insert(*tag)).collect()
}
