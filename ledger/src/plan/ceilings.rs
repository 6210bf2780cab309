//! The ceilings in a plan: the maximum numbers of reservations and accounts in the ledger's memory, and the share of
//! them that one tenant may have.

use crate::limits::{ACCOUNTS_MAX, RESERVATIONS_KEPT_MAX, RESERVATIONS_OPEN_MAX, TENANT_SHARE_PERCENT};

/// The ceilings that a plan can lower, and the share of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ceilings {
    /// The part of a ceiling that one tenant may have while more than half of the ceiling is used, percent.
    pub tenant_share_percent: u8,
    /// Most open reservations.
    pub open_reservations: usize,
    /// Most reservations, reports and tombstones, open and remembered.
    pub reservations: usize,
    /// Most accounts of the enforced lane.
    pub accounts: usize,
}

impl Default for Ceilings {
    fn default() -> Self {
        Ceilings {
            tenant_share_percent: TENANT_SHARE_PERCENT,
            open_reservations: RESERVATIONS_OPEN_MAX,
            reservations: RESERVATIONS_KEPT_MAX,
            accounts: ACCOUNTS_MAX,
        }
    }
}
