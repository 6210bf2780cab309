//! The command `AddRuns`. A gateway sends the requests that it has served without the ledger, and each gets a row in
//! the usage record.
//!
//! No balance changes here. If a run used an emergency shard, its usage is booked when that shard ends.

use std::collections::BTreeMap;

use crate::answer::Answer;
use crate::book::{Book, amount};
use crate::command::Report;
use crate::exact::Exact;
use crate::ids::{GatewayName, ReservationId, ShardId};
use crate::rules::CORRECTED_RESTS;
use crate::unit::Amounts;
use crate::usage::reversal::{Part, ReversedBooking};
use crate::usage::{AddRuns, Booking, BookingKind, Change, Details, LastRun, Run, Who};

/// The runs of one command that used a shard which has ended.
struct EndedShardUsage {
    /// The shard's own booking.
    booking: Booking,
    /// The sum over these runs.
    used: Amounts,
}

impl Book {
    pub(super) fn apply_add_runs(&mut self, AddRuns { gateway, boot_epoch, runs }: &AddRuns) -> Answer {
        let last_run = self.last_runs.get(&(gateway.clone(), *boot_epoch));
        let mut sequence = last_run.map_or(0, |last| last.sequence);
        let mut added = 0_u32;
        // If a shard has ended, its row in the usage record already includes these runs. A further row subtracts their
        // usage from the shard, so that it does not count twice.
        let mut usage_of_ended_shards: BTreeMap<ShardId, EndedShardUsage> = BTreeMap::new();
        for run in runs {
            // Each gateway process numbers its runs in ascending order. So this run was recorded before.
            if run.sequence <= sequence {
                continue;
            }
            sequence = run.sequence;
            added.increase(1);
            let booking = self.build_run_booking(run, gateway);
            let used = &run.request.amounts;
            if let Some(id) = run.shard {
                let open_shard_index = self
                    .derived
                    .shards
                    .find(id)
                    .filter(|row_index| self.shards.get(*row_index).state.is_open());
                match open_shard_index {
                    Some(row_index) => {
                        self.change_shard(row_index, |row| add_amounts(&mut row.in_runs, used))
                    }
                    None => {
                        let usage = usage_of_ended_shards.entry(id).or_insert_with(|| EndedShardUsage {
                            booking: self.build_shard_booking(id, &booking),
                            used: Amounts::NONE,
                        });
                        add_amounts(&mut usage.used, used);
                    }
                }
            }
            let (billed, details) = if self.take_early_refund(run) {
                (&Amounts::NONE, Details::NONE)
            } else {
                (used, run.details.clone())
            };
            self.add_booking(booking, Change::from_fn(|unit| amount(billed, unit)), details);
        }

        for EndedShardUsage { booking, used } in usage_of_ended_shards.into_values() {
            self.add_booking(booking, Change::from_fn(|unit| 0.minus(amount(&used, unit))), Details::NONE);
        }

        // Remembers the last run, so that a repeated command adds nothing.
        if added > 0 {
            let at_ms = self.header.clock_ms;
            self.put_last_run(LastRun { gateway: gateway.clone(), boot_epoch: *boot_epoch, sequence, at_ms });
        }
        Answer::RunsAdded { added }
    }

    /// The report of what a run has not held can reach the ledger before the run. A whole refund then finds only that report,
    /// but is meant for the request. Returns whether it covers this run, which then counts as refunded: a further run with the same
    /// id is other work.
    fn take_early_refund(&mut self, run: &Run) -> bool {
        if self.header.rules_version < CORRECTED_RESTS || self.reversals.contains_key(&run.id) {
            return false;
        }
        let late_id = Report::late_id(run.id);
        let Some(refunded) = self.reversals.get(&late_id) else { return false };
        let Some(whole) = refunded.parts.iter().find(|part| part.asked.is_empty()) else { return false };
        let report = self.require_reservation(late_id);
        if report.is_ok_and(|(_, report)| report.hold.subject.tenant != run.request.tenant) {
            return false;
        }
        let parts = vec![Part { returned: Amounts::NONE, ..*whole }];
        let own = ReversedBooking { id: run.id, until_ms: refunded.until_ms, parts };
        if self.make_room_for_reversal().is_ok() {
            self.put_reversed_booking(own);
        }
        true
    }

    fn build_run_booking(&self, run: &Run, gateway: &GatewayName) -> Booking {
        let Run { request, shard, started_at_ms, ended_at_ms, .. } = run;
        // A run on a known shard has the shard's route and configuration version. Other runs get the first matching
        // route of the active plan.
        let (route, generation) = match shard.and_then(|id| self.shard(id)) {
            Some(shard) => (&shard.route, shard.generation),
            None => {
                let route = self.plan().and_then(|published| published.plan.route_for(request));
                (route.map_or(&request.route, |route| &route.name), self.header.generation)
            }
        };
        Booking {
            kind: BookingKind::Run {
                shard: *shard,
                started_at_ms: *started_at_ms,
                ended_at_ms: *ended_at_ms,
            },
            id: Some(run.id),
            who: Who {
                tenant: Some(request.tenant.clone()),
                user: request.user.clone(),
                labels: run.labels.clone(),
                route: Some(route.clone()),
                model: request.model.clone(),
                region: request.region.clone(),
            },
            gateway: Some(gateway.clone()),
            generation,
        }
    }

    /// The booking of a shard. If the book has forgotten the shard, its subject comes from one of its runs.
    fn build_shard_booking(&self, id: ShardId, run: &Booking) -> Booking {
        self.shard(id).map_or_else(
            || Booking {
                kind: BookingKind::Shard,
                id: Some(ReservationId(id.0)),
                who: Who { tenant: run.who.tenant.clone(), route: run.who.route.clone(), ..Who::default() },
                ..run.clone()
            },
            |shard| shard.to_booking(),
        )
    }
}

fn add_amounts(sum: &mut Amounts, more: &Amounts) {
    for (unit, more) in more.iter() {
        sum.set(unit, Some(sum.get(unit).unwrap_or(0).saturating_add(more)));
    }
}
