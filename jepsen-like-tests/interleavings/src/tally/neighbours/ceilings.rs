//! Predicts refusals at the plan's ceilings, such as that for open reservations. A tenant can also be refused at its
//! own share of a ceiling.

use holdfast_ledger::ReservationId;
use holdfast_ledger::answer::{Answer, Refusal};

use crate::found::Kind;
use crate::tally::{Estimate, KnownId, Tally, refusal};

/// The ceilings that worlds can reach.
#[derive(Clone, Copy, Debug)]
pub(in crate::tally) enum Ceiling {
    Open,
    /// Reservations, reports and tombstones that the ledger remembers.
    Remembered,
    /// Estimates that the ledger remembers. Past it nothing is refused, but an estimate is forgotten as early as other settlements.
    Estimates,
}

impl Ceiling {
    fn counts(self, known: &KnownId) -> bool {
        match self {
            Ceiling::Open => known.ended_at_ms.is_none(),
            Ceiling::Remembered => true,
            Ceiling::Estimates => {
                known.ended_at_ms.is_some()
                    && known.life.as_ref().is_some_and(|life| life.estimate != Estimate::No)
            }
        }
    }
}

impl Tally {
    /// The refusal that a tenant gets if it needs one more row, or `None` if there is room. All tombstones without a
    /// tenant count as one separate tenant.
    pub(in crate::tally) fn refusal_at(&self, ceiling: Ceiling, tenant: Option<usize>) -> Option<Refusal> {
        let plan = self.plan.as_ref()?.ceilings?;
        let (name, most) = match ceiling {
            Ceiling::Open => ("open_reservations", plan.open_reservations),
            Ceiling::Remembered => ("reservations", plan.reservations),
            Ceiling::Estimates => ("estimates", plan.reservations / 4),
        };
        let rows = || self.known.values().filter(|known| !self.is_forgotten(known) && ceiling.counts(known));
        let all_rows = rows().count();
        let tenant_rows = rows().filter(|known| known.tenant == tenant).count();
        if all_rows >= most {
            return Some(Refusal::Overloaded { ceiling: name });
        }
        // A tenant's share applies only while more than half of the ceiling is used.
        let share = (most * plan.tenant_share_percent / 100).max(1);
        (2 * all_rows > most && tenant_rows >= share).then_some(Refusal::OverShare { ceiling: name })
    }

    /// Checks the answer to a command that needs a new row under these ceilings. True: a ceiling has decided, rightly or not.
    pub(in crate::tally) fn judge_ceilings(
        &mut self,
        ceilings: &[Ceiling],
        id: ReservationId,
        tenant: Option<usize>,
        answer: &Answer,
    ) -> bool {
        let is_fresh = self.refusal_of_id(id).is_none();
        let expected = if is_fresh {
            ceilings.iter().find_map(|ceiling| self.refusal_at(*ceiling, tenant))
        } else {
            None
        };
        let answered = refusal(answer)
            .filter(|answered| matches!(answered, Refusal::Overloaded { .. } | Refusal::OverShare { .. }));
        if answered != expected.as_ref() {
            // A tenant that gets more than its share takes the room that is kept for the others.
            self.report_violation(Kind::Neighbour, || {
                format!("{id} of tenant {tenant:?}: {answer:?}, but its ceilings say {expected:?}")
            });
        }
        self.protections.at_ceiling += u64::from(answered.is_some());
        answered.is_some() || expected.is_some()
    }
}
