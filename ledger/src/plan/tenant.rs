//! Records of tenants, and overrides.

use std::collections::BTreeMap;

use crate::ids::{LimitId, TierId, UserId};
use crate::plan::UtcTime;

/// Amounts that replace those of a limit's own rule, by limit id.
pub type Overrides = BTreeMap<LimitId, Override>;

/// An override of a rule's amount. Period, zone and refill interval of the limit do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Override {
    /// Counted, never refused.
    Unlimited,
    /// Another amount; 0 admits nothing.
    Amount {
        /// Period and concurrency: the limit. Bucket: units refilled per `per_ms`.
        amount: u64,
        /// Bucket only: most units held; `None`: the same as `amount`.
        burst: Option<u64>,
    },
}

/// The record of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantRecord {
    /// The tenant's tier; `None`: the plan's default tier.
    pub tier: Option<TierId>,
    /// Rules for this tenant. They replace those of its tier.
    pub overrides: Overrides,
    /// Rules for single users of this tenant. They replace all others.
    pub users: BTreeMap<UserId, Overrides>,
    /// Where its billing periods begin.
    pub anchor: Option<UtcTime>,
}
