//! The part of the `People` service that lists people. A lead sees the members of its tenants, but nothing about their
//! other tenants.

use holdfast_ledger::Book;
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::registry::EntryKey;
use holdfast_proto::{Failure, v1};
use prost::Message;
use tonic::Request;

use super::{PeopleService, to_person_entry};
use crate::api::access::Permissions;
use crate::api::access::records::{read_person_record, record_key};
use crate::api::fields;
use crate::api::services::search::SearchText;
use crate::limits::PEOPLE_PER_LOOK;

impl PeopleService {
    pub(super) async fn read_people(
        &self,
        request: Request<v1::ListPeopleRequest>,
    ) -> Result<v1::ListPeopleResponse, Failure> {
        self.wait_for_read_point(&request).await?;
        let v1::ListPeopleRequest { text, tenant, leads_of, users, page } = request.into_inner();
        let text = SearchText::new(&text)?;
        let page = page.unwrap_or_default();
        let leads_of: Option<TenantId> = fields::parse_optional_name("leads_of", leads_of.as_deref())?;
        let mut users = users
            .iter()
            .take(PEOPLE_PER_LOOK)
            .map(|user| self.parse_user(user))
            .collect::<Result<Vec<UserId>, _>>()?;
        users.sort();
        if let Some(tenant) = &leads_of {
            self.cx.read_with_permissions(|permissions, _| {
                permissions.check_subject(tenant, permissions.person().map(|person| &person.user))
            })?;
        }

        // Reduces an entry to what the caller may see. `None` if it is hidden, or does not match the request's filters.
        let to_visible_entry = |permissions: Permissions<'_>, book: &Book, entry: v1::PersonEntry| {
            let entry = match &leads_of {
                Some(tenant) => to_lead_entry(book, tenant, entry)?,
                None => keep_visible(permissions, entry)?,
            };
            let facts = entry.facts.as_ref();
            let matches_text =
                text.is_in(&entry.user) || facts.is_some_and(|facts| text.is_in(facts.display_name()));
            let is_member =
                tenant.as_ref().is_none_or(|tenant| facts.is_some_and(|facts| facts.teams.contains(tenant)));
            (matches_text && is_member).then_some(entry)
        };

        // Reads one part of the list, and returns where the next part begins. Users that the request names are all read
        // at once.
        let read_part = |permissions: Permissions<'_>,
                         book: &Book,
                         after: Option<&EntryKey>,
                         people: &mut Vec<v1::PersonEntry>| {
            let after = after?;
            if !users.is_empty() {
                let records = users
                    .iter()
                    .filter(|user| *user.as_str() > *after.name)
                    .map(|user| (user, read_person_record(book, user)));
                let stored = records.filter(|(_, (_, version))| version.is_some());
                people.extend(stored.filter_map(|(user, (record, _))| {
                    to_visible_entry(permissions, book, to_person_entry(user.as_str(), record))
                }));
                return None;
            }
            let (entries, next) = book.entries_after(after, false, PEOPLE_PER_LOOK, 0);
            let entries = entries.iter().filter_map(|entry| {
                Some(to_person_entry(&entry.key.name, Message::decode(&*entry.value.bytes).ok()?))
            });
            people.extend(entries.filter_map(|entry| to_visible_entry(permissions, book, entry)));
            next
        };

        let (_, people) =
            self.cx.collect_visible(Some(record_key(&page.after)), Some(&page), read_part).await;
        let (people, next) =
            self.cx.fill_page(Some(&page), people.into_iter(), |entry| entry.user.clone())?;
        Ok(v1::ListPeopleResponse { people, next })
    }
}

/// What the caller may see of a person.
fn keep_visible(permissions: Permissions<'_>, mut entry: v1::PersonEntry) -> Option<v1::PersonEntry> {
    if permissions.sees_all() {
        return Some(entry);
    }
    let facts = entry.facts.as_mut()?;
    let is_caller = permissions.person()?.user.as_str() == entry.user;
    let is_shown = |team: &String| is_caller || team.parse().is_ok_and(|team| permissions.leads(&team));
    facts.teams.retain(is_shown);
    facts.leads_tenants.retain(is_shown);
    if !is_caller {
        (facts.leads_groups, facts.role) = Default::default();
    }
    let is_in_reach = is_caller || !facts.teams.is_empty();
    // Who has frozen somebody, and why, is for operators.
    let frozen = entry.frozen.map(|stop| v1::PersonStop { at_ms: stop.at_ms, ..Default::default() });
    is_in_reach.then(|| v1::PersonEntry {
        payer: entry.payer.filter(is_shown),
        frozen,
        removed: None,
        ..entry
    })
}

/// An entry with only the user name and the display name, if the person leads this tenant and is not frozen.
fn to_lead_entry(book: &Book, tenant: &TenantId, entry: v1::PersonEntry) -> Option<v1::PersonEntry> {
    if entry.frozen.is_some() {
        return None;
    }
    let facts = entry.facts?;
    let leads = facts.leads_tenants.iter().any(|led| led == tenant.as_str())
        || facts
            .leads_groups
            .iter()
            .any(|group| book.labels_of(tenant).get(&group.name) == Some(&group.value));
    let facts = Some(v1::PersonFacts { display_name: facts.display_name, ..Default::default() });
    leads.then(|| v1::PersonEntry { user: entry.user, facts, ..Default::default() })
}
