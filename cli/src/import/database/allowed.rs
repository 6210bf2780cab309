//! Finds the lists of allowed models in the entries of LiteLLM's database. As there, a request needs the consent of each list.

use std::collections::BTreeSet;

use holdfast_ledger::ids::UserId;
use holdfast_yaml::Node;

use super::path_of_team;
use crate::import::access::lists::{Holders, Listed};
use crate::import::allowance::Tables;
use crate::import::facts::{Facts, NO_TEAM};
use crate::import::notes::Notes;
use crate::import::setting::Setting;

/// The key of the list in most entries.
pub const MODELS: &str = "models";

/// Adds the lists of teams and of their members. A blocked team may use no model.
pub fn read_teams(teams: &[&Node], tables: &Tables<'_>, facts: &mut Facts, notes: &mut Notes) {
    for team in teams {
        let Some(id) = team.word("team_id").filter(|id| facts.tenants.contains_key(*id)) else { continue };
        let path = path_of_team(team);
        if team.get("blocked").is_some_and(Node::is_true) {
            facts.lists.put((Holders::Tenants, id), BTreeSet::new(), &team.at);
        }
        facts.lists.add(
            (Holders::Tenants, id),
            &Listed { entry: team, key: MODELS, path: &path },
            &facts.models,
            notes,
        );
        for member in team.get("team_memberships").map(Node::items).unwrap_or_default() {
            let Some((user, row)) = user_of(member).zip(tables.row_of(member)) else { continue };
            let listed =
                Listed { entry: row, key: "allowed_models", path: &format!("{path}, member {user}") };
            facts.lists.add((Holders::Users(id.to_owned()), user), &listed, &facts.models, notes);
        }
    }
}

/// Adds the lists of users. They count only for keys without a team.
pub fn read_users(users: &[&Node], facts: &mut Facts, notes: &mut Notes) {
    for (entry, user) in users.iter().filter_map(|entry| Some((*entry, user_of(entry)?))) {
        let listed = Listed { entry, key: MODELS, path: &format!("user {user}") };
        facts.lists.add((Holders::Users(NO_TEAM.to_owned()), user), &listed, &facts.models, notes);
    }
}

fn user_of(entry: &Node) -> Option<&str> {
    entry.word("user_id").filter(|id| id.parse::<UserId>().is_ok())
}
