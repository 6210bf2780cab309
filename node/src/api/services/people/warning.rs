//! The warning in the explanation of a request whose user is a frozen or removed person. The ledger admits such a request
//! from a front end, but the person's own keys and tokens do not work.

use holdfast_ledger::Book;
use holdfast_ledger::ids::{TenantId, UserId};

use super::stop::find_person_freezes;
use crate::api::access::Permissions;
use crate::api::access::records::read_person_record;

/// `None` if the person is not stopped. A caller who does not see all tenants learns only about the people of `tenant`,
/// since it can ask about any user name.
pub(in crate::api) fn warn_of_stopped_person(
    permissions: Permissions<'_>,
    book: &Book,
    tenant: &TenantId,
    user: &UserId,
) -> Option<String> {
    let (record, _) = read_person_record(book, user);
    let state = if record.frozen.is_some() {
        "is frozen, so this person's own keys and tokens do not work"
    } else if record.removed.is_some() && record.facts.is_none() {
        "was removed, so this person's own keys and tokens may not work"
    } else {
        return None;
    };
    let mut teams = record.facts.iter().flat_map(|facts| &facts.teams).chain(&record.stopped_in);
    let is_visible = permissions.sees_all()
        || teams.any(|team| team == tenant.as_str())
        || find_person_freezes(book, user).iter().any(|scope| scope.tenant == *tenant);
    is_visible.then(|| format!("{:?} {state}. To check a key, name it in place of the tenant", user.as_str()))
}
