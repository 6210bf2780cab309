//! The check of `holdfast doctor` for the setting `access.lower_case_users`, which converts user names to lower case.
//! It checks that all nodes and gateways agree on the setting. It also finds freezes, amounts, keys and debts that
//! still belong to a name with capital letters.

use std::collections::BTreeSet;

use holdfast_client::{CallError, Client, ErrorReason, v1};
use holdfast_proto::ledger::plan::Plan;
use holdfast_proto::spelling::Spelling;

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{Problem, Unchecked, Warning};
use super::sources::Source;
use crate::calls;
use crate::failure::Outcome;
use crate::settings::Settings;

const ADVICE: &str = "See docs/operate/access.md#one-spelling-of-names.";

/// How many of the fullest balances are looked at. Those with debt are the fullest.
const BALANCES_MAX: u32 = 1_000;

const NAMED_MAX: usize = 20;

/// The names with capitals, each as `TENANT/USER`, by what they have. A frozen person has the tenant `*`.
#[derive(Default)]
pub struct NamesWithCapitals {
    freezes: BTreeSet<String>,
    amounts: BTreeSet<String>,
    keys: BTreeSet<String>,
    debts: BTreeSet<String>,
}

/// Whether a node or gateway has `access.lower_case_users` on. `None`: its metrics could not be read.
fn is_on(source: &Source) -> Option<bool> {
    let page = source.page()?;
    let value = page.value("holdfast_lower_case_users").or(page.value("holdfast_gateway_lower_case_users"));
    Some(value.is_some_and(|value| value > 0.0))
}

/// Adds the user to `names` only if the name has capital letters.
fn note(names: &mut BTreeSet<String>, tenant: &str, user: &str) {
    if Spelling::LowerCase.changes(user) {
        names.insert(format!("{tenant}/{user}"));
    }
}

/// Finds nothing while the setting is off: then a name with capitals is a user like any other. Needs no quorum.
pub async fn find_names_with_capitals(settings: &Settings, nodes: &[Source]) -> Outcome<NamesWithCapitals> {
    if !nodes.iter().any(|node| is_on(node) == Some(true)) {
        return Ok(NamesWithCapitals::default());
    }
    read(&calls::client(settings)?.with_stale_reads()).await.map_err(|error| calls::failure("doctor", error))
}

async fn read(client: &Client) -> Result<NamesWithCapitals, CallError> {
    let mut capitals = NamesWithCapitals::default();
    let plan = match client.plan(None).await {
        Err(error) if error.reason() == Some(ErrorReason::NotFound) => None,
        answer => Plan::parse(&answer?.document).ok(),
    };
    for (tenant, record) in plan.iter().flat_map(|plan| &plan.tenants) {
        for user in record.users.keys() {
            note(&mut capitals.amounts, tenant.as_str(), user.as_str());
        }
    }
    for entry in client.tenants().await?.tenants {
        for user_record in entry.record.iter().flat_map(|record| &record.users) {
            note(&mut capitals.amounts, &entry.tenant, &user_record.user);
        }
    }
    for key in client.credentials().await?.credentials {
        note(&mut capitals.keys, key.tenant(), key.user());
    }
    note_amounts(client, &mut capitals).await?;
    for scope in client.list_freezes(None).await?.iter().flat_map(|freeze| &freeze.scope) {
        note(&mut capitals.freezes, &scope.tenant, scope.user());
    }
    note_frozen_people(client, &mut capitals).await?;
    note_debts(client, &mut capitals).await?;
    Ok(capitals)
}

async fn note_amounts(client: &Client, capitals: &mut NamesWithCapitals) -> Result<(), CallError> {
    // An empty cursor means the first page in a request, and no further page in a response.
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = client.amounts_page(&v1::LimitSubject::default(), &after).await?;
        for subject in page.amounts.iter().flat_map(|entry| &entry.subject) {
            note(&mut capitals.amounts, subject.tenant(), subject.user());
        }
        next = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok(())
}

async fn note_frozen_people(client: &Client, capitals: &mut NamesWithCapitals) -> Result<(), CallError> {
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = Some(v1::Page { after, ..Default::default() });
        let page = client.people(v1::ListPeopleRequest { page, ..Default::default() }).await?;
        let frozen = page.people.iter().filter(|person| person.frozen.is_some());
        for person in frozen {
            note(&mut capitals.freezes, "*", &person.user);
        }
        next = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok(())
}

async fn note_debts(client: &Client, capitals: &mut NamesWithCapitals) -> Result<(), CallError> {
    for balance in client
        .search_balances(v1::SearchBalancesRequest { most: BALANCES_MAX, ..Default::default() })
        .await?
        .lines
    {
        if let Some(quota) = &balance.quota
            && quota.debt > 0
        {
            note(&mut capitals.debts, balance.tenant(), quota.user());
        }
    }
    Ok(())
}

/// The first names, and how many more there are.
pub fn format_first_names(names: &BTreeSet<String>) -> String {
    let more = (names.len() > NAMED_MAX).then(|| format!("and {} more", names.len() - NAMED_MAX));
    names.iter().take(NAMED_MAX).cloned().chain(more).collect::<Vec<_>>().join(", ")
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    let sources = observed.nodes.iter().chain(&observed.gateways);
    if sources.clone().any(|source| is_on(source) == Some(true)) {
        // A gateway that cannot be read may lack the setting. This call reports such gateways as unchecked.
        findings.pages(&observed.gateways);
        for source in sources.filter(|source| is_on(source) == Some(false)) {
            findings.add_about(
                &source.who,
                Problem,
                "access.lower_case_users is off here, but on elsewhere.",
                ADVICE,
            );
        }
    }
    let NamesWithCapitals { freezes, amounts, keys, debts } = match &observed.capitals {
        Ok(capitals) => capitals,
        Err(failure) => return findings.add(Unchecked, &failure.problem, ADVICE),
    };
    for (level, names, what, effect) in [
        (Problem, freezes, "a freeze", "It stops nobody."),
        (Warning, amounts, "an amount", "It applies to nobody."),
        (Warning, keys, "a key", "It works as a key of the name in lower case."),
        (Warning, debts, "debt", "Nobody repays it."),
    ] {
        if !names.is_empty() {
            findings.add(
                level,
                format!("Names with capitals have {what}: {}. {effect}", format_first_names(names)),
                ADVICE,
            );
        }
    }
}
