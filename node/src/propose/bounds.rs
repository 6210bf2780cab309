//! Decides which epoch bounds the leader adds to a log entry. The ledger has no time zone data, so it gets them through
//! the log. An entry has the bounds that the active plan needs soon, and those of every plan that the entry publishes.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::command::EpochBounds;
use holdfast_ledger::plan::{Calendar, Plan, Rule};

use super::ProposeError;
use crate::calendar::{CalendarError, bounds_wanted, extend_before_ms, needs_bounds};
use crate::replica::Replica;

/// Pause between two checks while the estimate says that bounds are due but none are missing yet, ms.
const RECHECK_MS: u64 = 1_000;

/// The calendars of a plan whose bounds log entries must carry.
fn calendars_of(plan: &Plan) -> Vec<Arc<Calendar>> {
    let mut found: Vec<Arc<Calendar>> = Vec::new();
    for limit in &plan.limits {
        if let Rule::Period { calendar, .. } = &limit.rule
            && needs_bounds(calendar)
            && !found.contains(calendar)
        {
            found.push(calendar.clone());
        }
    }
    found
}

/// The calendars of the plans that `commands` publish. Fails if this node cannot compute the bounds of one.
pub(super) fn check_calendars(commands: &[Command]) -> Result<Vec<Arc<Calendar>>, ProposeError> {
    let mut calendars = Vec::new();
    for command in commands {
        let Command::PublishPlan(publish) = command else { continue };
        for calendar in calendars_of(&publish.plan) {
            match bounds_wanted(&calendar, 0, None) {
                Ok(_) => calendars.push(calendar),
                Err(e @ (CalendarError::UnknownZone(_) | CalendarError::OutOfRange(_))) => {
                    return Err(ProposeError::Invalid {
                        field: "limits.zone".into(),
                        problem: format!("is wrong: {e}"),
                    });
                }
            }
        }
    }
    Ok(calendars)
}

/// Remembers when bounds are due next, so that most entries need no check.
#[derive(Default)]
pub(super) struct BoundsSchedule {
    /// The plan generation, and the time until which it needs no new bounds.
    quiet: Option<(u64, u64)>,
}

impl BoundsSchedule {
    /// The bounds for an entry stamped `stamp_ms` that publishes plans with `published` calendars.
    pub(super) fn bounds_for_entry(
        &mut self,
        replica: &Replica,
        stamp_ms: u64,
        published: &[Arc<Calendar>],
    ) -> Vec<EpochBounds> {
        let mut bounds = Vec::new();
        let generation = replica.generation();
        if self.quiet.is_none_or(|(checked_generation, until_ms)| {
            checked_generation != generation || stamp_ms >= until_ms
        }) {
            bounds = self.find_missing_bounds(replica, generation, stamp_ms);
        }
        for calendar in published {
            if bounds.iter().any(|b| b.calendar == *calendar) {
                continue;
            }
            // Begins where the bounds that the book knows end.
            let known_until_ms = replica.read(|book| {
                book.calendars().find(|(c, _)| c == calendar).and_then(|(_, known_until_ms)| known_until_ms)
            });
            bounds.extend(compute_bounds(calendar, stamp_ms, known_until_ms));
        }
        bounds
    }

    fn find_missing_bounds(&mut self, replica: &Replica, generation: u64, stamp_ms: u64) -> Vec<EpochBounds> {
        let calendars: Vec<_> = replica.read(|book| book.calendars().collect());
        let mut bounds = Vec::new();
        let mut quiet_until_ms = u64::MAX;
        for (calendar, known_until_ms) in &calendars {
            let wanted = compute_bounds(calendar, stamp_ms, *known_until_ms);
            let due_ms =
                known_until_ms.map_or(0, |known_until_ms| extend_before_ms(known_until_ms, calendar));
            quiet_until_ms = quiet_until_ms.min(due_ms.max(stamp_ms.saturating_add(RECHECK_MS)));
            bounds.extend(wanted);
        }
        // The book lacks these bounds until the entry is applied, so the next entry checks again.
        self.quiet = bounds.is_empty().then_some((generation, quiet_until_ms));
        bounds
    }
}

fn compute_bounds(
    calendar: &Arc<Calendar>,
    stamp_ms: u64,
    known_until_ms: Option<u64>,
) -> Option<EpochBounds> {
    // The node that accepted the plan knew the zone, but this machine may not. Without bounds the book refuses requests that need
    // them, and never counts in a wrong epoch.
    bounds_wanted(calendar, stamp_ms, known_until_ms)
        .inspect_err(|error| {
            tracing::error!(
                zone = %calendar.zone,
                "cannot compute the periods of a calendar: {error}; requests under its limits will be refused. \
                 Update this machine's time zone data"
            );
        })
        .ok()
        .flatten()
}
