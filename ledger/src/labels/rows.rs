//! The commands and stored rows for overrides and for the labels of tenants. Also the row for a label value that is in
//! use, such as `run=42`.

use std::sync::Arc;

use crate::ids::{ActorName, TenantId};
use crate::labels::{Labels, LineageId};
use crate::plan::Override;
use crate::record::Lane;

/// See [`Command::SetAmount`](crate::Command::SetAmount).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAmount {
    /// The limit, with some or all values of its scope. The amount is for each lineage that has these values, in both lanes.
    pub subject: Arc<LineageId>,
    /// `None` removes the amount.
    pub amount: Option<Override>,
    /// Who sets it.
    pub actor: ActorName,
}

/// An amount for one subject, as a command set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmountVersion {
    /// As in [`SetAmount`].
    pub subject: Arc<LineageId>,
    /// The generation that this opened.
    pub generation: u64,
    /// `None`: it was removed.
    pub amount: Option<Override>,
    /// Book time, ms.
    pub set_at_ms: u64,
    /// Who set it.
    pub actor: ActorName,
}

/// See [`Command::SetTenantLabels`](crate::Command::SetTenantLabels).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetTenantLabels {
    /// The tenant.
    pub tenant: TenantId,
    /// The labels that get a value. Others stay as they are.
    pub set: Labels,
    /// The labels that get the plan's value again, or none.
    pub unset: Vec<String>,
    /// Who sets them.
    pub actor: ActorName,
}

/// The labels that commands have set for a tenant. Each replaces the value that the plan has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantLabels {
    /// The tenant.
    pub tenant: TenantId,
    /// At least one label.
    pub labels: Labels,
    /// Book time of the last change, ms.
    pub set_at_ms: u64,
    /// Who made it.
    pub actor: ActorName,
}

/// A label value for which a tenant has lineages. The row is removed with the last of these lineages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveValue {
    /// The tenant.
    pub tenant: TenantId,
    /// One label with its value.
    pub label: Labels,
    /// The lane of the lineages.
    pub lane: Lane,
    /// When a request with the value was last admitted or ended, or one of its accounts adjusted, ms. 0: a newer value has displaced it.
    pub used_ms: u64,
    /// Whether it is the id of a child key.
    pub is_of_child: bool,
}
