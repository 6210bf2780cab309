//! The short answer to a command about a reservation. It has only the main fields of the full receipt, so it costs the
//! client and the node less time.

use holdfast_proto::fast::{FastAnswer, FastDone};
use holdfast_proto::ledger::answer::{State, Tier};
use holdfast_proto::ledger::capacity::BudgetHold;
use holdfast_proto::ledger::{Amounts, ReservationId};
use holdfast_proto::v1;

/// The answer to [`Client::submit_brief`](crate::Client::submit_brief).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Brief {
    /// The id of the reservation. If the command has an idempotency key, it may be that of an earlier request.
    pub id: ReservationId,
    /// The ledger's revision of the decision.
    pub revision: u64,
    /// The state of the reservation.
    pub state: State,
    /// The tier at admission.
    pub tier: Tier,
    /// The reserved amounts.
    pub reserved: Amounts,
    /// What its budgets hold, if that is not the reserved amounts.
    pub budget_hold: Option<BudgetHold>,
    /// End of the hold (RESERVED) or the usage deadline (STARTED), ms since the Unix epoch.
    pub expires_at_ms: u64,
    /// When the reservation was started, ms since the Unix epoch.
    pub started_at_ms: Option<u64>,
    /// The debt that remained after the settlement.
    pub debt: Amounts,
    /// The subject's quota rows, if the client was made with [`Client::with_quotas`](crate::Client::with_quotas).
    pub quota: Vec<v1::QuotaLine>,
}

impl Brief {
    /// The answer to a command about the reservation `id`.
    pub(crate) fn new(mut id: ReservationId, answer: FastAnswer) -> Self {
        let FastAnswer { revision, digest: _, done, quota } = answer;
        let extras = match &done {
            FastDone::Receipt(receipt) => receipt.extras.as_deref(),
            FastDone::Changes(changes) => changes.extras.as_deref(),
            FastDone::Tombstone => None,
        };
        let budget_hold = extras.and_then(|extras| extras.budget_hold);
        let (state, tier, reserved, expires_at_ms, started_at_ms, debt) = match done {
            FastDone::Receipt(receipt) => {
                id = receipt.id;
                (
                    receipt.state,
                    receipt.tier,
                    receipt.reserved,
                    receipt.expires_at_ms,
                    receipt.started_at_ms,
                    receipt.debt,
                )
            }
            FastDone::Changes(changes) => (
                changes.state,
                changes.tier,
                changes.reserved,
                changes.expires_at_ms,
                changes.started_at_ms,
                changes.debt,
            ),
            FastDone::Tombstone => (State::Released, Tier::Normal, Amounts::NONE, 0, None, Amounts::NONE),
        };
        Brief { id, revision, state, tier, reserved, budget_hold, expires_at_ms, started_at_ms, debt, quota }
    }
}
