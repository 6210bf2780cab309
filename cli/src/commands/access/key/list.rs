//! `holdfast key list`: lists all keys, without their secrets.

use std::iter::once_with;

use holdfast_client::{Client, LastUse, v1};
use holdfast_ledger::credential::Holder;
use holdfast_ledger::ids::RouteName;
use holdfast_proto::access::Role;
use holdfast_proto::json;
use serde_json::{Map, Value};

use crate::calls;
use crate::failure::Outcome;
use crate::listing::Listing;
use crate::output::{document, progress};
use crate::settings::Settings;
use crate::show::{instant, labels_text, name};

/// The usage record is read once for so many keys. They are in memory meanwhile.
const KEYS_AT_ONCE: usize = 1 << 16;

pub async fn run(settings: &Settings, client: &Client) -> Outcome {
    let titles = ["key", "tenant", "user", "with", "label", "set", "by", "expires", "last used", "note"];
    let mut list = Listing::new(settings.output, "keys", titles);
    let mut keys = Vec::new();
    let mut after = String::new();
    let bar = progress("keys read");
    loop {
        let page = client.credentials_page(&after).await;
        let page = page.map_err(|error| calls::failure("key list", error))?;
        bar.inc(page.credentials.len() as u64);
        keys.extend(page.credentials);
        after = page.next;
        if keys.len() < KEYS_AT_ONCE && !after.is_empty() {
            continue;
        }
        // The client needs the ledger's time to tell which keys have expired.
        client.ask_ledger_ms().await;
        let last_uses = client.find_last_uses(&keys).await;
        for (entry, last_use) in keys.drain(..).zip(&last_uses) {
            list.add(|| document(&entry, last_use), once_with(|| row(client, &entry, last_use)));
        }
        if !bar.suspend(|| list.end_page())? || after.is_empty() {
            bar.finish_and_clear();
            return list.end(Map::new(), "there are no keys\n", "");
        }
    }
}

fn row(client: &Client, entry: &v1::CredentialEntry, last_use: &LastUse) -> [String; 10] {
    let tenant = match (role(entry), &entry.tenant) {
        (Some(role), _) => format!("({role})"),
        (None, tenant) => tenant.as_deref().map(name).unwrap_or_default(),
    };
    let freeze = entry.freeze.as_ref().filter(|_| entry.stopped.is_empty()).map(describe_freeze);
    let notes = [
        (freeze.is_some(), freeze.as_deref().unwrap_or_default()),
        (client.has_expired(entry.expires_at_ms), "expired"),
        (!entry.stopped.is_empty(), if entry.person_frozen { "person frozen" } else { "stopped" }),
        (entry.forward_only, "forward only"),
        (entry.names_users, "names users"),
        (entry.makes_keys.is_some(), "makes keys"),
    ];
    [
        // The order of ids puts children under their parent.
        if entry.parent.is_some() { format!("  {}", entry.id) } else { entry.id.clone() },
        tenant,
        name(entry.user.as_deref().unwrap_or_default()),
        labels_text(&entry.labels),
        entry.label.clone(),
        instant(entry.set_at_ms),
        entry.actor.clone(),
        entry.expires_at_ms.map(instant).unwrap_or_default(),
        match last_use {
            _ if entry.parent.is_some() => String::new(),
            LastUse::Day(day) => day.clone(),
            LastUse::Never => "never".to_owned(),
            LastUse::Unknown => "unknown".to_owned(),
        },
        notes.iter().filter(|(applies, _)| *applies).map(|(_, note)| *note).collect::<Vec<_>>().join(", "),
    ]
}

fn describe_freeze(freeze: &v1::FreezeScope) -> String {
    let what = if freeze.kind() == v1::FreezeKind::Close { "tenant closed" } else { "frozen" };
    if freeze.route == RouteName::ALL {
        what.to_owned()
    } else {
        format!("{what} on {}", name(&freeze.route))
    }
}

/// The role of a key that belongs to no tenant.
fn role(entry: &v1::CredentialEntry) -> Option<Role> {
    let holder = Holder::try_from(entry).ok()?;
    holder.tenant().is_none().then(|| Role::from(&holder))
}

fn document(entry: &v1::CredentialEntry, last_use: &LastUse) -> Map<String, Value> {
    let v1::CredentialEntry { id, tenant, user, operator, label, actor, .. } = entry;
    document! {
        id, tenant, user, operator, label, actor,
        created_at: instant(entry.created_at_ms),
        set_at: instant(entry.set_at_ms),
        expires_at: entry.expires_at_ms.map(instant),
        last_used?: last_use.day(),
        last_use_unknown?: *last_use == LastUse::Unknown,
        freeze?: entry.freeze.as_ref().map(json::KeyFreeze::of),
        role?: role(entry).filter(|_| !operator).map(Role::as_str),
        stopped?: Some(&entry.stopped).filter(|why| !why.is_empty()),
        forward_only?: entry.forward_only,
        names_users?: entry.names_users,
        makes_keys?: entry.makes_keys.as_ref(),
        parent?: entry.parent.as_ref(),
        labels?: json::Labels::of(&entry.labels),
    }
}
