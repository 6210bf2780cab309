//! The person behind a verified SSO token: their name, their tenants, their role, and the tenants or groups that they
//! lead.

use std::collections::BTreeSet;

use holdfast_proto::access::{Rights, Role};
use holdfast_proto::ledger::Labels;
use holdfast_proto::ledger::ids::{ActorName, TenantId, UserId};
use holdfast_proto::ledger::labels::KEY;

use crate::TokenError;

/// The holder of a token. A person has a tenant, a role or something to lead, or several of these.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Person {
    /// The name in events. See [`actor_name`](crate::actor_name).
    pub name: ActorName,
    /// The user of the person's requests.
    pub user: UserId,
    /// The claim `name`. People can often choose it, so it proves nothing.
    pub display_name: Option<String>,
    /// The team that pays for the person.
    pub tenant: Option<TenantId>,
    /// All tenants that the person is a member of, in the order of the rules.
    pub teams: Vec<TenantId>,
    /// The labels of the person's requests and keys.
    pub labels: Labels,
    /// Observer, operator or admin.
    pub role: Option<Role>,
    /// What the person leads.
    pub leads: Leads,
    /// When the token ends, ms since the Unix epoch.
    pub expires_at_ms: u64,
    /// When the token was issued, if it says so.
    pub issued_at_ms: Option<u64>,
    /// Whether an operator has frozen the person. See [`Person::under`].
    pub is_frozen: bool,
}

/// What a person leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leads {
    /// Tenants by name.
    pub tenants: BTreeSet<TenantId>,
    /// Groups, each as a label of tenants and its value.
    pub groups: BTreeSet<(String, String)>,
}

impl Leads {
    /// Whether the person leads nothing.
    pub fn is_empty(&self) -> bool {
        self.tenants.is_empty() && self.groups.is_empty()
    }

    /// Whether one of these labels names a group that the person leads.
    pub fn has_group_in(&self, labels: &Labels) -> bool {
        self.groups.iter().any(|(name, value)| labels.get(name) == Some(value))
    }
}

impl Person {
    /// Refuses somebody whom the rules give nothing.
    ///
    /// # Errors
    /// [`TokenError::NoAccess`].
    pub fn check_access(&self) -> Result<(), TokenError> {
        let has_none = self.tenant.is_none() && self.role.is_none() && self.leads.is_empty();
        if has_none { Err(TokenError::NoAccess) } else { Ok(()) }
    }

    /// What the table of access asks for.
    pub fn rights(&self) -> Rights {
        Rights {
            role: self.role,
            is_member: self.tenant.is_some(),
            is_lead: !self.leads.is_empty(),
            is_parent: false,
        }
    }

    /// The labels of requests that are made with the token itself. It counts as a key with the person's name, so that limits for
    /// each key apply.
    pub fn labels_as_key(&self) -> Labels {
        Labels::new([(KEY, self.name.as_str())])
            .map_or_else(|_| self.labels.clone(), |key| self.labels.joined(&key))
    }

    /// Whether the token has ended, by this machine's clock.
    pub fn has_expired(&self) -> bool {
        jsonwebtoken::get_current_timestamp() >= self.expires_at_ms / 1_000
    }
}
