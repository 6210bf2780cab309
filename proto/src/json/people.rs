//! The JSON documents for people who sign in with SSO. They also show which tenants and keys are affected if an
//! operator freezes or removes a person.

use super::{Instant, Labels};
use crate::{documents, v1};

documents! {
    /// Somebody who has signed in, or whom an operator has stopped
    pub struct Person::of(entry: &v1::PersonEntry)
        let facts = entry.facts.clone().unwrap_or_default();
        let groups = facts.leads_groups.iter().map(|group| format!("{}={}", group.name, group.value));
    {
        user: String = entry.user.clone(),
        /// People can often choose it, so it proves nothing
        display_name: Option<String> = facts.display_name.clone(),
        teams: Vec<String> = facts.teams.clone(),
        /// The team that pays
        tenant: Option<String> = entry.payer.clone(),
        labels: Labels = Labels::of(&facts.labels),
        leads_tenants: Vec<String> = facts.leads_tenants.clone(),
        /// Each as `LABEL=VALUE`
        leads_groups: Vec<String> = groups.collect(),
        role: Option<String> = Some(facts.role.clone()).filter(|role| !role.is_empty()),
        signed_in_at: Option<Instant> = entry.signed_in_at_ms.map(Instant),
        frozen: Option<PersonStop> = entry.frozen.as_ref().map(PersonStop::of),
        /// The last removal. The person is back if `signed_in_at` is set
        removed: Option<PersonStop> = entry.removed.as_ref().map(PersonStop::of),
    }

    pub struct PersonStop::of(stop: &v1::PersonStop) {
        at: Instant = Instant(stop.at_ms),
        actor: String = stop.actor.clone(),
        reason: String = stop.reason.clone(),
    }

    /// A person, with all that has the person's name
    pub struct PersonReport::of(report: &v1::PersonReport) {
        ..person: Person = Person::of(&report.person.clone().unwrap_or_default()),
        /// The tenants in which a user has this name. An act on the person hits all of them
        tenants: Vec<String> = report.tenants.clone(),
        keys: Vec<PersonKey> = report.keys.iter().map(PersonKey::of).collect(),
        /// The keys that the person has made or rotated for others. No act on the person changes them
        keys_for_others: Vec<PersonKey> = report.keys_for_others.iter().map(PersonKey::of).collect(),
        keys_removed: Vec<String> = report.keys_removed.clone(),
        changed: bool = report.changed,
        /// What a freeze or a removal of this name misses
        warnings?: Vec<String> = report.warnings.clone(),
        /// No sign-in, key or balance has this name
        unknown?: bool = report.unknown,
    }

    pub struct PersonKey::of(entry: &v1::CredentialEntry) {
        id: String = entry.id.clone(),
        tenant: Option<String> = entry.tenant.clone(),
        user: Option<String> = entry.user.clone(),
    }
}
