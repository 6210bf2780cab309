//! Handles an emergency shard that the ledger refuses to close, because it has ended already. An operator, a timer, or
//! a gateway with a copy of this gateway's directory may have ended it. The usage that the ledger still lacks is booked
//! by reports.

use holdfast_proto::convert::shards::decode_amounts;
use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::ledger::shard::ShardSubject;

use super::Shards;
use super::share::make_sample_request;
use crate::admission::engine::limits::SHARD_REPORTS_MAX;
use crate::admission::engine::policy::Policy;
use crate::admission::engine::reports::{LostUsage, Origin};
use crate::{Amounts, Details, Failure, SentLabels, Unit, v1};

impl Shards {
    /// Reports the usage that the ledger lacks. Returns false if that has to be tried again.
    pub(super) async fn report_refused_close(
        &self,
        id: ShardId,
        close: &v1::CloseShardRequest,
        failure: &Failure,
    ) -> bool {
        // Leave out unknown usage if the close was rebuilt from a journal. That journal may be a copy, and the original
        // gateway may have booked the requests that were running.
        let unknown = if close.journal.is_none() { close.unknown.as_ref() } else { None };
        let used = add_up([close.spent.as_ref(), unknown]);
        let Ok(listed) = self.find_listed_shard(id).await else { return false };
        let lost = match &listed {
            Some(shard) if shard.ended_at_ms.is_none() => {
                log_still_open(id, close, failure);
                Amounts::NONE
            }
            Some(shard) => {
                let Some(policy) = self.policy.borrow().clone() else { return false };
                let route = policy.plan().routes.iter().find(|route| route.name.as_str() == shard.route);
                let missing = subtract(used, add_up([shard.spent.as_ref(), shard.unknown.as_ref()]));
                self.report_in_parts(
                    shard,
                    missing,
                    route.map_or(Amounts::NONE, |route| route.execution_max),
                    &policy,
                )
                .await
            }
            None => used,
        };
        if !lost.is_empty() {
            let lost = LostUsage { used: lost, id: Some(close.id.clone()), ..LostUsage::default() };
            self.journal
                .reports
                .note_lost(lost, &format!("the ledger refuses the end of an emergency shard: {failure}"));
        }
        true
    }

    /// Reports the missing usage in parts of at most `part_max`, since a larger report would freeze the tenant. Returns
    /// what is not reported.
    async fn report_in_parts(
        &self,
        shard: &v1::ShardEntry,
        mut missing: Amounts,
        part_max: Amounts,
        policy: &Policy,
    ) -> Amounts {
        let Some(Ok(subject)) = shard.subject.as_ref().map(ShardSubject::try_from) else { return missing };
        let reports = &self.journal.reports;
        for number in 0..SHARD_REPORTS_MAX {
            if missing.is_empty() {
                break;
            }
            let mut part = Amounts::NONE.with(Unit::Requests, 0);
            for (unit, amount) in missing.iter() {
                part.set(unit, Some(amount.min(part_max.get(unit).unwrap_or(u64::MAX))));
            }
            missing = subtract(missing, part);
            // After a crash, the next start makes the same reports.
            let key = format!("shard.{}.{number}", shard.id).parse().ok();
            let usage = reports.new_report(
                make_sample_request(&subject, policy).with_amounts(part),
                SentLabels::NONE,
                key,
                Origin::MeasuredOverrun,
                Details::NONE,
            );
            reports.book_later(usage).await;
        }
        missing
    }
}

/// The sum, without slots and without units that have 0.
fn add_up(parts: [Option<&v1::Amounts>; 2]) -> Amounts {
    let mut sum = Amounts::NONE;
    for part in parts.map(|part| decode_amounts("", part).unwrap_or_default()) {
        for (unit, amount) in part.iter().filter(|(unit, amount)| *unit != Unit::Slots && *amount > 0) {
            sum.set(unit, Some(amount.saturating_add(sum.get(unit).unwrap_or(0))));
        }
    }
    sum
}

/// The difference, without units of which nothing is left.
fn subtract(mut rest: Amounts, part: Amounts) -> Amounts {
    for (unit, amount) in part.iter() {
        rest.set(unit, rest.get(unit).filter(|had| *had > amount).map(|had| had - amount));
    }
    rest
}

/// Sending the report again would not help, so the log has the amounts for an operator.
fn log_still_open(id: ShardId, request: &v1::CloseShardRequest, failure: &Failure) {
    let text = |amounts: Option<&v1::Amounts>| {
        let amounts = decode_amounts("", amounts).unwrap_or_default();
        let used = amounts.iter().filter(|(_, amount)| *amount > 0);
        used.map(|(unit, amount)| format!("{unit}={amount}")).collect::<Vec<_>>().join(" ")
    };
    tracing::error!(
        shard = %id,
        spent = text(request.spent.as_ref()),
        unknown = text(request.unknown.as_ref()),
        %failure,
        "the ledger refused this gateway's report about an emergency shard, and the gateway does not repeat it. If the amounts \
         are right, enter them with `holdfast shard close`"
    );
}
