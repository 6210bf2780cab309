//! These types record what the limits would have decided in the shadow lane: for one request, and as counts for a
//! route.

use std::collections::BTreeMap;

use crate::answer::{Rejection, Tier};
use crate::exact::Exact;
use crate::ids::{LimitId, RouteName, TenantId};

/// The shadow lane's decision about a reservation. This lane never refuses the reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShadowDecision {
    /// It would have been admitted, and is held in the shadow lane.
    Admitted {
        /// The tier that it would have had.
        tier: Tier,
    },
    /// A limit would have refused it. Nothing is held, as after a refusal in the enforced lane.
    Rejected(Rejection),
    /// The shadow lane could not decide it. Nothing is held.
    Undecided(Undecided),
}

/// Why the shadow lane could not decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Undecided {
    /// It is over the route's `reservation_max`: in the enforced lane it would be invalid.
    ReservationMax,
    /// More limits apply to it than a reservation has legs.
    LegsMax,
    /// The shadow lane has reached its maximum of accounts.
    AccountsMax,
    /// The bounds of an accounting epoch are not known yet.
    EpochBounds,
}

impl Undecided {
    /// The word used in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Undecided::ReservationMax => "reservation_max",
            Undecided::LegsMax => "legs",
            Undecided::AccountsMax => "shadow_accounts",
            Undecided::EpochBounds => "epoch_bounds",
        }
    }
}

/// What the shadow lane of one route decided, since the route has been in `shadow` or `percent`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShadowCounts {
    /// The plan's route.
    pub route: RouteName,
    /// Book time of the first decision, ms.
    pub since_ms: u64,
    /// How many would have been admitted, by tier in the order of [`Tier`].
    pub admitted: [u64; 3],
    /// How many the named limit would have refused.
    pub rejected: BTreeMap<LimitId, u64>,
    /// How many could not be decided.
    pub undecided: u64,
    /// As `rejected`, for each tenant: since rules version 6, and for the first [`SHADOW_ROWS_MAX`] rows of all routes.
    ///
    /// [`SHADOW_ROWS_MAX`]: crate::limits::SHADOW_ROWS_MAX
    pub tenants: BTreeMap<(TenantId, LimitId), u64>,
}

impl ShadowCounts {
    /// Counts without any decision.
    pub fn new(route: RouteName, since_ms: u64) -> Self {
        let rejected = BTreeMap::new();
        let tenants = BTreeMap::new();
        ShadowCounts { route, since_ms, admitted: [0; 3], rejected, undecided: 0, tenants }
    }

    /// Counts a decision.
    pub fn count(&mut self, decision: &ShadowDecision) {
        let count = match decision {
            ShadowDecision::Admitted { tier } => match tier {
                Tier::Normal => &mut self.admitted[0],
                Tier::DegradedLight => &mut self.admitted[1],
                Tier::DegradedHeavy => &mut self.admitted[2],
            },
            ShadowDecision::Rejected(rejection) => self.rejected.entry(rejection.limit.clone()).or_default(),
            ShadowDecision::Undecided(_) => &mut self.undecided,
        };
        count.increase(1);
    }
}
