//! Handles an emergency shard that the ledger refuses to close. An operator, a timer, or a gateway with a copy of this
//! gateway's directory may have ended it. Or the ledger comes from a backup that is older than the shard. The usage that the
//! ledger still lacks is booked by reports.

use holdfast_proto::convert::shards::{decode_amounts, decode_subject};
use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::usage::is;

use super::Shards;
use super::share::make_sample_request;
use crate::admission::engine::limits::SHARD_REPORTS_MAX;
use crate::admission::engine::policy::Policy;
use crate::admission::engine::reports::{LostUsage, Origin, find_first_row};
use crate::{Amounts, CallError, Details, Failure, Unit, v1};

impl Shards {
    /// Reports the usage that the ledger lacks. Returns false if that has to be tried again.
    pub(super) async fn report_refused_close(
        &self,
        id: ShardId,
        close: &v1::CloseShardRequest,
        certificate: Option<&v1::ShardCertificate>,
        failure: &Failure,
    ) -> bool {
        // Leave out unknown usage if the close was rebuilt from a journal. That journal may be a copy, and the original
        // gateway may have booked the requests that were running.
        let unknown = if close.journal.is_none() { close.unknown.as_ref() } else { None };
        let used = add_up([close.spent.as_ref(), unknown]);
        let Ok(listed) = self.find_listed_shard(id).await else { return false };
        let spent = add_up([close.spent.as_ref(), None]);
        let spent_or_unknown = add_up([close.spent.as_ref(), close.unknown.as_ref()]);
        let lost = match (&listed, certificate) {
            (Some(shard), _) if shard.ended_at_ms.is_none() => {
                log_usage(shard, spent, close, failure);
                Amounts::NONE
            }
            (Some(shard), _) => {
                let Some(policy) = self.policy.borrow().clone() else { return false };
                let booked = add_up([shard.spent.as_ref(), shard.unknown.as_ref()]);
                let missing = subtract(used, booked);
                if shard.state() == v1::ShardState::Lost {
                    // The operator must not enter what the reports book.
                    log_usage(shard, subtract(spent, missing), close, failure);
                } else {
                    log_excess(shard, spent_or_unknown);
                }
                self.report_in_parts(id, shard.subject.as_ref(), missing, &policy).await
            }
            (None, Some(certificate)) if !spent_or_unknown.is_empty() => {
                let Some(policy) = self.policy.borrow().clone() else { return false };
                match self.is_newer_than_backup(id, certificate).await.map_err(CallError::without_access) {
                    Ok(true) => {
                        self.report_in_parts(id, certificate.subject.as_ref(), spent_or_unknown, &policy)
                            .await
                    }
                    Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return false,
                    Ok(false) | Err(_) => used,
                }
            }
            (None, _) => used,
        };
        if !lost.is_empty() {
            let lost = LostUsage { used: lost, id: Some(close.id.clone()), ..LostUsage::default() };
            self.journal
                .reports
                .note_lost(lost, &format!("the ledger refuses the end of an emergency shard: {failure}"));
        }
        true
    }

    /// Finds out why the ledger does not have a shard. True: a restore has lost it. False: it has ended, and is forgotten.
    async fn is_newer_than_backup(
        &self,
        id: ShardId,
        certificate: &v1::ShardCertificate,
    ) -> Result<bool, CallError> {
        if self.client.shard_keys_page("").await?.cluster_id == certificate.cluster_id {
            return Ok(false);
        }
        // If it ended before the backup, the old cluster has written a row about it.
        let tenant = decode_subject(certificate.subject.as_ref())?.tenant;
        let first_row =
            find_first_row(&self.client, &tenant, id.time_ms(), is("id", [id.to_string()])).await?;
        let record = self.client.record_status().await?.record;
        Ok(first_row.is_none_or(|row| row.record == record))
    }

    /// Reports the missing usage in parts of at most the route's `execution_max`, since a larger report would freeze the tenant.
    /// Returns what is not reported.
    async fn report_in_parts(
        &self,
        id: ShardId,
        subject: Option<&v1::ShardSubject>,
        mut missing: Amounts,
        policy: &Policy,
    ) -> Amounts {
        let Ok(subject) = decode_subject(subject) else { return missing };
        let request = make_sample_request(&subject, policy);
        let part_max = policy.route_for(&request).map_or(Amounts::NONE, |route| route.execution_max);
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
            let key = format!("shard.{id}.{number}").parse().ok();
            let usage = reports.new_report(
                request.clone().with_amounts(part),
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
pub(super) fn add_up(parts: [Option<&v1::Amounts>; 2]) -> Amounts {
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

/// An operator or a copy of the journal may have closed the shard with more than was `used`. Only an operator can take
/// usage back: unknown usage by the shard's one correction, and the rest by adjustments.
fn log_excess(shard: &v1::ShardEntry, used: Amounts) {
    let mut booked = add_up([shard.spent.as_ref(), shard.unknown.as_ref()]);
    if shard.state() == v1::ShardState::Closed {
        let known = add_up([shard.spent.as_ref(), None]);
        let unused = subtract(add_up([shard.unknown.as_ref(), None]), subtract(used, known));
        booked = subtract(booked, unused);
        if !unused.is_empty() {
            tracing::warn!(
                "an emergency shard was closed with unknown usage, which counts as used, but this gateway's journal has \
                 less. Unless that journal is an old copy, correct the limits and the bill with {}",
                format_correction(shard, booked)
            );
        }
    }
    let excess = subtract(booked, used);
    if excess.is_empty() {
        return;
    }
    tracing::warn!(
        shard = %shard.id,
        tenant = shard.subject.as_ref().map(|subject| subject.tenant.as_str()),
        excess = list_amounts(shard, excess).join(" "),
        "an emergency shard was closed with more usage than this gateway's journal has. Unless that journal is an old copy, \
         refund the excess with the shard's id: `holdfast usage refund ID --amount tokens=AMOUNT --reason TEXT`"
    );
}

/// Sending the report again would not help, so the log has the amounts for an operator.
pub(super) fn log_usage(
    shard: &v1::ShardEntry,
    spent: Amounts,
    close: &v1::CloseShardRequest,
    failure: &Failure,
) {
    tracing::error!(
        shard = %shard.id,
        spent = list_amounts(shard, spent).join(" "),
        unknown = list_amounts(shard, add_up([close.unknown.as_ref(), None])).join(" "),
        %failure,
        "the ledger refused this gateway's report about an emergency shard, and the gateway does not repeat it. If the amounts \
         are right, enter them with {}",
        format_correction(shard, spent)
    );
}

fn format_correction(shard: &v1::ShardEntry, spent: Amounts) -> String {
    let id = &shard.id;
    let usage_flags = format!(" --actual {}", list_amounts(shard, spent).join(" --actual "));
    format!("`holdfast shard close {id}{usage_flags} --reason journal`")
}

/// `UNIT=AMOUNT` for each unit of the shard, also with 0: an operator's correction changes only the units that it names.
fn list_amounts(shard: &v1::ShardEntry, amounts: Amounts) -> Vec<String> {
    let allocated = decode_amounts("", shard.amounts.as_ref()).unwrap_or_default();
    let units = allocated.iter().map(|(unit, _)| unit).filter(|unit| *unit != Unit::Slots);
    units.map(|unit| format!("{unit}={}", amounts.get(unit).unwrap_or(0))).collect()
}
