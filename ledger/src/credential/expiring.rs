//! Writes and reads the event that announces the expiry of a key. Like a [refund](crate::usage::refund), it is an [`Act`] whose text
//! has one line for each field.

use crate::credential::{CredentialRow, Holder};
use crate::event::{Act, EventKind};
use crate::ids::{ActorName, CredentialId, TenantId, UserId};

const KIND: &str = "CREDENTIAL_EXPIRING";

/// A key that expires soon.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiringKey {
    /// When it expires, ms.
    pub expires_at_ms: u64,
    /// Its name.
    pub id: CredentialId,
    /// Its tenant.
    pub tenant: Option<TenantId>,
    /// Its user.
    pub user: Option<UserId>,
}

impl ExpiringKey {
    /// `None`: the key never expires, or is a child, which is meant to.
    pub fn from_row(row: &CredentialRow) -> Option<ExpiringKey> {
        if row.options.parent.is_some() {
            return None;
        }
        let holder = &row.credential.holder;
        Some(ExpiringKey {
            expires_at_ms: row.credential.expires_at_ms?,
            id: row.id.clone(),
            tenant: holder.tenant().cloned(),
            user: if let Holder::Tenant { user, .. } = holder { user.clone() } else { None },
        })
    }

    /// Its event.
    pub fn to_act(&self, actor: ActorName) -> Act {
        let ExpiringKey { expires_at_ms, id, tenant, user } = self;
        let tenant = tenant.as_ref().map_or("", TenantId::as_str);
        let user = user.as_ref().map_or("", UserId::as_str);
        Act { kind: KIND.to_owned(), actor, what: format!("{expires_at_ms}\n{id}\n{tenant}\n{user}") }
    }

    /// `None`: the event is of another kind.
    pub fn from_event(kind: &EventKind) -> Option<ExpiringKey> {
        let EventKind::Acted(act) = kind else { return None };
        let mut lines = (act.kind == KIND).then(|| act.what.split('\n'))?;
        Some(ExpiringKey {
            expires_at_ms: lines.next()?.parse().ok()?,
            id: lines.next()?.parse().ok()?,
            tenant: lines.next()?.parse().ok(),
            user: lines.next()?.parse().ok(),
        })
    }
}
