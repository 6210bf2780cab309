//! Handlers of the admin API for people who have signed in with SSO. They list people, and freeze, unfreeze or remove
//! one person.

use holdfast_client::v1;
use holdfast_client::v1::stop_person_request::Act;
use holdfast_proto::json::{Person, PersonReport};
use holdfast_proto::ledger::ids::{TenantId, UserId};

use super::call::{Call, page};
use super::decisions::Reason;
use super::fields::name;
use super::problem::Answer;

page!(People { people: Person });

pub(super) async fn list(call: &Call) -> Answer<People> {
    let [tenant, leads_of] = ["tenant", "leads_of"].map(|name| call.parse_parameter::<TenantId>(name));
    let named = call.query.iter().filter(|(parameter, _)| parameter == "named");
    let users = named
        .map(|(_, user)| name::<UserId>("named", user).map(|user| user.to_string()))
        .collect::<Result<_, _>>()?;
    let request = v1::ListPeopleRequest {
        text: call.get("search").unwrap_or_default().to_owned(),
        tenant: tenant?.map(|name| name.to_string()),
        leads_of: leads_of?.map(|name| name.to_string()),
        users,
        page: Some(call.page()?),
    };
    let found = call.client.people(request).await?;
    Ok(People::of(found.people.iter().map(Person::of), &found.next))
}

pub(super) async fn get(call: &Call) -> Answer<PersonReport> {
    Ok(PersonReport::of(&call.client.person(call.parse_path_name::<UserId>("user")?.as_str()).await?))
}

pub(super) async fn freeze(call: &Call, body: Reason) -> Answer<PersonReport> {
    stop(call, Act::Freeze, body).await
}

pub(super) async fn unfreeze(call: &Call, body: Reason) -> Answer<PersonReport> {
    stop(call, Act::Unfreeze, body).await
}

pub(super) async fn remove(call: &Call, body: Reason) -> Answer<PersonReport> {
    stop(call, Act::Remove, body).await
}

async fn stop(call: &Call, act: Act, Reason { reason }: Reason) -> Answer<PersonReport> {
    let user = call.parse_path_name::<UserId>("user")?.to_string();
    let actor = call.actor()?.to_string();
    Ok(PersonReport::of(
        &call.client.stop_person(v1::StopPersonRequest { user, act: act.into(), reason, actor }).await?,
    ))
}
