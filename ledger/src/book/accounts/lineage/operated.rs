//! The capacity that operators have added to a lineage or taken from it. A *grant* counts only in the running epoch.
//!
//! A boost is an operator's grant that every epoch gets until the boost ends. It does not change the generation: reservations
//! made under it look like any other.

use std::sync::Arc;

use crate::adjust::Operated;
use crate::book::accounts::lineage::LineageOutput;
use crate::book::store::bytes::RowBytes;
use crate::event::EventKind;
use crate::exact::{Exact, ExactSum};
use crate::plan::Rule;
use crate::record::{LimitKind, Lineage};
use crate::rules::{BOOST_GRANTS, SHORTFALLS};
use crate::unit::saturate;

/// A bucket's figures, boosts included.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    pub(crate) amount: u64,
    pub(crate) per_ms: u64,
    pub(crate) burst: u64,
}

impl Lineage {
    /// What operators granted minus what they took in the running epoch, without boosts.
    pub(crate) fn net_grants(&self) -> i128 {
        self.operated.as_ref().map_or(0, |operated| operated.net)
    }

    /// The sum of the boosts that run.
    pub(crate) fn boost(&self) -> u128 {
        self.operated
            .as_ref()
            .map_or(0, |operated| operated.boosts.iter().map(|boost| u128::from(boost.amount)).exact_sum())
    }

    /// The total of an epoch, or the concurrency cap, boosts included; `None`: a bucket, unlimited, or withdrawn.
    pub(crate) fn limit(&self) -> Option<u128> {
        match &self.rule {
            Some(Rule::Period { limit, .. }) | Some(Rule::Concurrency { limit }) => {
                Some(u128::from(*limit).plus(self.boost()))
            }
            Some(Rule::Bucket { .. } | Rule::Unlimited { .. }) | None => None,
        }
    }

    /// The figures of a bucket, boosts included.
    pub(crate) fn bucket(&self) -> Option<Bucket> {
        let Some(Rule::Bucket { amount, per_ms, burst }) = self.rule else { return None };
        let boost = if self.operated.is_none() { 0 } else { saturate(self.boost()) };
        let amount = amount.saturating_add(boost);
        let burst = burst.saturating_add(boost);
        Some(Bucket { amount, per_ms, burst })
    }

    /// When the next boost ends, ms.
    pub(crate) fn next_boost_end_ms(&self) -> Option<u64> {
        self.operated.as_ref()?.boosts.iter().map(|boost| boost.until_ms).min()
    }

    /// Changes the operators' grants and boosts. Drops their record if it becomes empty.
    pub(crate) fn update_grants_and_boosts(&mut self, change: impl FnOnce(&mut Operated)) {
        let mut operated = self.operated.take().unwrap_or_default();
        change(&mut operated);
        self.operated = (*operated != Operated::default()).then_some(operated);
    }

    /// Ends the boosts that are due by `at_ms` and forfeits what is available beyond the rule. What was used of a boost stays
    /// used and makes no debt.
    pub(crate) fn end_boosts(&mut self, at_ms: u64, rules_version: u32, sink: &mut LineageOutput) {
        self.end_phase(at_ms);
        self.remove_boosts(rules_version, |lineage| lineage.forget_boosts(at_ms, sink));
    }

    /// Lets `remove` take boosts from the list, and fits the account to what is left.
    pub(crate) fn remove_boosts(&mut self, rules_version: u32, remove: impl FnOnce(&mut Lineage)) {
        let boost_before = self.boost();
        let used_credits = self.used_credits();
        let bucket_before = self.bucket();
        let missing_before = self.count_missing();
        remove(self);
        self.keep_used_boost(boost_before, used_credits, rules_version);
        self.forfeit_surplus();
        if let Some(before) = bucket_before
            && rules_version >= SHORTFALLS
        {
            let earlier = self.take_shortfall();
            self.carry_shortfall(earlier, missing_before, before);
        }
    }

    /// After boosts of a budget have ended, turns their used or held part into a grant. Otherwise the next grant would
    /// first have to cover that usage again. `boost_before`: the sum of all boosts before these ended. This applies
    /// since the rules version `BOOST_GRANTS`.
    fn keep_used_boost(&mut self, boost_before: u128, used_credits: u128, rules_version: u32) {
        if let (LimitKind::Total, Some(allowance), BOOST_GRANTS..) =
            (self.kind, self.plain_allowance_signed(), rules_version)
        {
            // The usage beyond the new allowance. At most the amount of the ended boosts is granted.
            let beyond = self.used().minus(self.epoch_debt()).minus(used_credits as i128).minus(allowance);
            let used = beyond.clamp(0, boost_before.minus(self.boost()) as i128);
            self.update_grants_and_boosts(|operated| operated.net.increase(used));
        }
    }

    /// Removes the boosts that are due by `at_ms` and leaves the account as it is. This is enough at the end of an
    /// epoch, because the account that received the boosts is then closed.
    pub(crate) fn forget_boosts(&mut self, at_ms: u64, sink: &mut LineageOutput) {
        let Some(operated) = &self.operated else { return };
        let ended = operated.boosts.iter().filter(|boost| boost.until_ms <= at_ms).map(|boost| boost.id);
        let told = |boost| EventKind::BoostEnded { lineage: Arc::clone(&self.key), boost };
        sink.events.extend(ended.map(told));
        self.update_grants_and_boosts(|operated| operated.boosts.retain(|boost| boost.until_ms > at_ms));
    }

    /// Forfeits what is available beyond what the rule gives now.
    pub(crate) fn forfeit_surplus(&mut self) {
        let burst = self.bucket().map(|bucket| u128::from(bucket.burst));
        let most = burst.unwrap_or_else(|| self.expected_available().unwrap_or(0));
        let columns = &mut self.current.columns;
        let excess = columns.available.saturating_sub(most);
        columns.forfeited.increase(excess);
        columns.available.decrease(excess);
        if burst.is_some_and(|burst| columns.available >= burst) {
            // A full bucket keeps no fraction, as in `credit`.
            self.refill_remainder = 0;
        }
    }
}

pub(crate) fn write(operated: Option<&Operated>, out: &mut RowBytes) {
    let Some(Operated { net, boosts }) = operated else {
        out.put_u8(0);
        return;
    };
    out.put_u8(1);
    out.put_u128(*net as u128);
    out.put_u32(boosts.len() as u32);
    for boost in boosts {
        out.put_u128(boost.id.0);
        out.put_u64(boost.amount);
        out.put_u64(boost.until_ms);
    }
}
