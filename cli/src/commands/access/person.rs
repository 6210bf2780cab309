//! `holdfast person`: lists the people who sign in with SSO, and freezes or removes a person in all tenants at once.

use holdfast_client::v1::stop_person_request::Act;
use holdfast_client::{Client, v1};
use holdfast_ledger::command::Unfreeze;
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::record::FreezeScope;
use holdfast_proto::json;
use serde_json::Map;

use crate::calls::{self, named_actor};
use crate::commands::warnings;
use crate::failure::Outcome;
use crate::listing::Listing;
use crate::output::Rows;
use crate::settings::Settings;
use crate::show::{instant, labels_text, name, one_line};

/// Commands on people.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the people who have signed in, or whom an operator has stopped
    List {
        /// Only those with this text in their user or their name
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
        /// Only members of this tenant
        #[arg(long)]
        tenant: Option<TenantId>,
    },
    /// Show a person, and all that a freeze or a removal of this name would hit
    Show {
        /// The person's user
        user: UserId,
    },
    /// Refuse all requests of a person, in every team and with every key and token
    Freeze(Stop),
    /// Lift the freeze of a person, and the freezes that `person freeze` and `person remove` have made in tenants
    Unfreeze {
        #[command(flatten)]
        stop: Stop,
        /// Only let the name work again in this tenant, where it belongs to somebody else
        #[arg(long)]
        tenant: Option<TenantId>,
    },
    /// End the sessions, keys and present tokens of a person, and freeze the name in the tenants that know it
    Remove(Stop),
}

/// The person, and the reason.
#[derive(Debug, clap::Args)]
pub struct Stop {
    /// The person's user
    user: UserId,
    /// Why you do it; recorded
    #[arg(long)]
    reason: String,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    let (act, what, Stop { user, reason }) = match command {
        Command::List { search, tenant } => {
            return list(settings, &client, search.unwrap_or_default(), tenant).await;
        }
        Command::Show { user } => {
            let report =
                client.person(user.as_str()).await.map_err(|error| calls::failure("person show", error))?;
            return show(settings, &report, || text(&report));
        }
        Command::Freeze(stop) => (Act::Freeze, "person freeze", stop),
        Command::Unfreeze { stop, tenant: Some(tenant) } => {
            return unfreeze_name(settings, &client, stop, tenant).await;
        }
        Command::Unfreeze { stop, tenant: None } => (Act::Unfreeze, "person unfreeze", stop),
        Command::Remove(stop) => (Act::Remove, "person remove", stop),
    };
    let request = v1::StopPersonRequest {
        user: user.to_string(),
        act: act.into(),
        reason,
        actor: named_actor()?.to_string(),
    };
    let report = client.stop_person(request).await.map_err(|error| calls::failure(what, error))?;
    show(settings, &report, || {
        let end = match act {
            _ if !report.changed => "Nothing has changed.",
            Act::Freeze | Act::Remove if report.unknown => {
                "Nobody of this name is known, and no key was stopped. Only the name is marked."
            }
            Act::Freeze => "The person is frozen.",
            Act::Remove => &format!(
                "The person is removed. The name stays frozen in these tenants until you run `{}`.",
                unfreeze_command(&user)
            ),
            _ => "The freeze is lifted. Freezes that `holdfast route freeze` or a lead has made stay.",
        };
        format!("{}\n{end}\n", text(&report))
    })
}

async fn unfreeze_name(settings: &Settings, client: &Client, stop: Stop, tenant: TenantId) -> Outcome {
    let failure = |error| calls::failure("person unfreeze", error);
    let scope = FreezeScope::of_person(tenant.clone(), stop.user.clone());
    let answer = client
        .unfreeze(&Unfreeze { scope, actor: named_actor()?, reason: stop.reason, labels: Default::default() })
        .await
        .map_err(failure)?;
    let person = client.person(stop.user.as_str()).await.map_err(failure)?.person.unwrap_or_default();
    let warning = person
        .frozen
        .map(|_| "the person is still frozen, so keys and tokens with this name do not work".to_owned());
    warnings::show(settings, json::Changed::of(answer.changed, answer.revision), warning.as_slice(), || {
        let [user, tenant] = [stop.user.as_str(), tenant.as_str()].map(name);
        if answer.changed {
            format!("The name {user} is no longer stopped in {tenant}.\n")
        } else {
            format!("nothing changed: the name {user} is not stopped in {tenant}\n")
        }
    })
}

/// Shows a report. In JSON, its warnings have the same form as those of other commands.
fn show(settings: &Settings, report: &v1::PersonReport, text: impl FnOnce() -> String) -> Outcome {
    let mut document = json::PersonReport::of(report);
    document.warnings.clear();
    warnings::show(settings, document, &report.warnings, text)
}

/// The shell command that lifts the freezes of a person, also if the name begins like a flag.
fn unfreeze_command(user: &UserId) -> String {
    let separator = if user.as_str().starts_with('-') { "-- " } else { "" };
    format!("holdfast person unfreeze --reason TEXT {separator}{}", crate::show::argument(user.as_str()))
}

async fn list(settings: &Settings, client: &Client, text: String, tenant: Option<TenantId>) -> Outcome {
    let mut list = Listing::new(
        settings.output,
        "people",
        ["user", "name", "teams", "leads", "role", "signed in", "state"],
    );
    let mut request =
        v1::ListPeopleRequest { text, tenant: tenant.map(|tenant| tenant.to_string()), ..Default::default() };
    loop {
        let page =
            client.people(request.clone()).await.map_err(|error| calls::failure("person list", error))?;
        for entry in &page.people {
            list.add(|| json::Person::of(entry), [cells(entry)]);
        }
        if !list.end_page()? || page.next.is_empty() {
            return list.end(
                Map::new(),
                "nobody was found; a person appears with their first sign-in at the console\n",
                "",
            );
        }
        request.page = Some(v1::Page { after: page.next, ..Default::default() });
    }
}

fn cells(entry: &v1::PersonEntry) -> [String; 7] {
    let facts = entry.facts.clone().unwrap_or_default();
    let groups = facts.leads_groups.iter().map(|group| format!("{}={}", group.name, group.value));
    // A person who was removed but has `facts` (name, teams, role) again has come back.
    let is_removed = entry.removed.is_some() && entry.facts.is_none();
    let is_back_after_removal = entry.removed.is_some() && !is_removed;
    let states = [
        (entry.frozen.is_some(), "frozen"),
        (is_removed, "removed"),
        (is_back_after_removal, "back after a removal"),
    ];
    [
        name(&entry.user),
        one_line(facts.display_name()),
        facts.teams.join(", "),
        facts.leads_tenants.iter().cloned().chain(groups).collect::<Vec<_>>().join(", "),
        facts.role,
        entry.signed_in_at_ms.map_or(if is_removed { "" } else { "never" }.to_owned(), instant),
        states.iter().filter(|(applies, _)| *applies).map(|(_, word)| *word).collect::<Vec<_>>().join(", "),
    ]
}

fn text(report: &v1::PersonReport) -> String {
    let entry = report.person.clone().unwrap_or_default();
    let [user, display_name, teams, leads, role, signed_in, _] = cells(&entry);
    let stop = |stop: &Option<v1::PersonStop>| {
        stop.iter()
            .map(|stop| format!("{} by {}: {}", instant(stop.at_ms), stop.actor, one_line(&stop.reason)))
            .collect()
    };
    let keys =
        |keys: &[v1::CredentialEntry]| keys.iter().map(|key| key.id.as_str()).collect::<Vec<_>>().join("\n");
    let facts = [
        ("name", display_name),
        ("teams", teams),
        ("paid by", entry.payer().to_owned()),
        ("labels", labels_text(entry.facts.as_ref().map_or(&[], |facts| &facts.labels))),
        ("leads", leads),
        ("role", role),
        ("signed in", signed_in),
        ("frozen", stop(&entry.frozen)),
        ("removed", stop(&entry.removed)),
        (
            "known in tenants",
            if report.tenants.is_empty() {
                "none; check the spelling".to_owned()
            } else {
                report.tenants.join(", ")
            },
        ),
        ("keys", keys(&report.keys)),
        ("keys removed", report.keys_removed.join("\n")),
        ("keys for others", keys(&report.keys_for_others)),
    ];
    let mut rows = Rows::new(["person", ""]);
    for (what, value) in [("user", user)].into_iter().chain(facts).filter(|(_, value)| !value.is_empty()) {
        rows.add_fact(what, value);
    }
    let note = "\nA freeze or a removal does not stop the keys for others. Rotate those whose secret this person knows.\n";
    rows.text() + if report.keys_for_others.is_empty() { "" } else { note }
}
