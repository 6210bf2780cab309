//! Decides how gateways share the limited capacity for emergency shards. This module does no I/O.
//!
//! A *lack* is a `Shortfall`. Its *rivals* are the subjects whose shards take from the same limit.
//!
//! The ledger serves whoever asks first, and gateways do not talk to each other. But each gateway can list all shards.
//! So a gateway that gets too little adds a claim to that list as a signal: a tiny shard, with at most 1 of a single
//! unit, which it never uses. The gateway with the largest shard of the claim's subject sees the claim, and gives back
//! half of its amount of that unit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_proto::ledger::Amounts;
use holdfast_proto::ledger::ids::{LimitId, ShardId};

use crate::Unit;
use crate::admission::engine::limits::SHARD_LACKS_PER_ROUND;
use crate::core::wallet::ShardSubject;

/// A shard in the ledger's list that has not expired.
#[derive(Clone, Debug)]
pub(super) struct ListedShard {
    pub(super) id: ShardId,
    pub(super) gateway: String,
    pub(super) subject: ShardSubject,
    pub(super) amounts: Amounts,
}

/// A subject of this gateway that got too little of a unit.
#[derive(Clone, Debug)]
pub(super) struct Shortfall {
    pub(super) subject: ShardSubject,
    pub(super) unit: Unit,
    /// The least amount that is of use.
    pub(super) least: u64,
    /// The limit, or the plan's route, that has refused the shard. `None` if the ledger granted a part, since such an
    /// answer names no limit.
    pub(super) by: Option<LimitId>,
    /// It is forgotten at this time.
    pub(super) until_ms: u64,
}

/// A claim of this gateway.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) id: ShardId,
    /// The shard that is to become smaller.
    pub(super) on: ListedShard,
    pub(super) lack: Shortfall,
}

/// What one gateway lacks, what it has claimed, and what it knows of the others.
#[derive(Default)]
pub(super) struct Claims {
    gateway: String,
    /// The last complete list, without claims.
    shards: Vec<ListedShard>,
    lacks: VecDeque<Shortfall>,
    /// The claims of this gateway that have not ended.
    pending_claims: Vec<Claim>,
    /// The claims in the last list. Each one counts once.
    listed_claim_ids: BTreeSet<ShardId>,
}

impl ListedShard {
    /// The unit that is claimed. `None` for a shard that admits requests: it has requests and slots.
    fn claimed_unit(&self) -> Option<Unit> {
        let mut units = self.amounts.iter();
        units.next().filter(|(_, amount)| *amount <= 1 && units.next().is_none()).map(|(unit, _)| unit)
    }

    fn amount(&self, unit: Unit) -> u64 {
        self.amounts.get(unit).unwrap_or(0)
    }
}

impl Claims {
    pub(super) fn new(gateway: &str) -> Claims {
        Claims { gateway: gateway.to_owned(), ..Claims::default() }
    }

    /// Notes what a subject lacks after an answer of the ledger.
    pub(super) fn record_shortfalls(&mut self, subject: &ShardSubject, lacks: Vec<Shortfall>) {
        self.lacks.retain(|lack| lack.subject != *subject);
        self.lacks.extend(lacks);
    }

    /// Takes a new list of all shards. Returns this gateway's shards that have to give back half of a unit.
    pub(super) fn apply_shard_list(&mut self, list: Vec<ListedShard>) -> Vec<(ListedShard, Unit)> {
        let (claims, shards): (Vec<_>, _) =
            list.into_iter().partition(|shard| shard.claimed_unit().is_some());
        self.shards = shards;
        let previous_ids =
            std::mem::replace(&mut self.listed_claim_ids, claims.iter().map(|claim| claim.id).collect());
        let new = claims.iter().filter(|claim| !previous_ids.contains(&claim.id));
        let to_halve = new.filter_map(|claim| {
            let unit = claim.claimed_unit()?;
            let largest = self.find_largest_shard(&claim.subject, unit, &claim.gateway)?;
            (largest.gateway == self.gateway).then(|| (largest.clone(), unit))
        });
        to_halve.collect()
    }

    /// Removes the claims that have had their effect, or have lasted too long.
    pub(super) fn take_ended(&mut self, now_ms: u64) -> Vec<Claim> {
        let is_listed = |id: ShardId| self.shards.iter().any(|shard| shard.id == id);
        self.pending_claims
            .extract_if(.., |claim| now_ms >= claim.lack.until_ms || !is_listed(claim.on.id))
            .collect()
    }

    /// Removes a claim that the ledger has refused.
    pub(super) fn remove_refused(&mut self, id: ShardId) {
        self.pending_claims.retain(|claim| claim.id != id);
    }

    /// Removes all claims.
    pub(super) fn take_all(&mut self) -> Vec<Claim> {
        std::mem::take(&mut self.pending_claims)
    }

    /// Makes claims for some of the shortfalls, and returns the new claims. `own`: this gateway's shards. `rivals`
    /// returns a test whether a subject is a rival of a shortfall. `new_claim` returns an id, and the time at which a
    /// claim on this shard ends.
    pub(super) fn claim<R: Fn(&ShardSubject) -> bool>(
        &mut self,
        own: &[(ShardSubject, Amounts)],
        now_ms: u64,
        rivals: impl Fn(&Shortfall) -> R,
        mut new_claim: impl FnMut(&ListedShard) -> (ShardId, u64),
    ) -> Vec<Claim> {
        self.lacks.retain(|lack| now_ms < lack.until_ms);
        let first_new = self.pending_claims.len();
        for _ in 0..self.lacks.len().min(SHARD_LACKS_PER_ROUND) {
            let Some(lack) = self.lacks.pop_front() else { break };
            match self.find_oversized_shard(&lack, own, rivals(&lack)).cloned() {
                Some(on) => {
                    let (id, until_ms) = new_claim(&on);
                    self.pending_claims.push(Claim { id, on, lack: Shortfall { until_ms, ..lack } });
                }
                // Try again later: the shard that took the capacity may not be in the list yet.
                None => self.lacks.push_back(lack),
            }
        }
        self.pending_claims[first_new..].to_vec()
    }

    /// A shard of the gateway that has most, if that is over twice what this one has. The margin keeps gateways from taking the
    /// same amount from each other again and again.
    fn find_oversized_shard(
        &self,
        lack: &Shortfall,
        own_shards: &[(ShardSubject, Amounts)],
        is_rival: impl Fn(&ShardSubject) -> bool,
    ) -> Option<&ListedShard> {
        let unit = lack.unit;
        let own_shards = own_shards.iter().filter(|(subject, _)| is_rival(subject));
        let mut ours: u128 = own_shards.map(|(_, amounts)| u128::from(amounts.get(unit).unwrap_or(0))).sum();
        // For each other gateway: its total amount, and its largest shard whose subject this gateway has not claimed
        // yet.
        let mut others: BTreeMap<&str, (u128, Option<&ListedShard>)> = BTreeMap::new();
        for shard in
            self.shards.iter().filter(|shard| shard.gateway != self.gateway && is_rival(&shard.subject))
        {
            let (theirs, largest) = others.entry(&shard.gateway).or_default();
            let shard_amount = u128::from(shard.amount(unit));
            match self
                .pending_claims
                .iter()
                .find(|claim| claim.on.subject == shard.subject && claim.lack.unit == unit)
            {
                // Count a pending claim as if half of the shard had already moved to this gateway.
                Some(claim) if claim.on.id == shard.id => {
                    *theirs += shard_amount / 2;
                    ours += shard_amount.div_ceil(2);
                }
                Some(_) => *theirs += shard_amount,
                None => {
                    *theirs += shard_amount;
                    *largest =
                        largest.filter(|other| other.amount(unit) >= shard.amount(unit)).or(Some(shard));
                }
            }
        }
        let (theirs, largest) = others.into_values().max_by_key(|(theirs, _)| *theirs)?;
        // Half of the difference must also be a useful amount.
        let is_unfair = theirs > 2 * ours && theirs - ours >= 2 * u128::from(lack.least.max(1));
        if !is_unfair {
            return None;
        }
        self.find_largest_shard(&largest?.subject, unit, &self.gateway)
    }

    /// The shard that a claim of `claimant` is meant for. All gateways find the same one.
    fn find_largest_shard(&self, subject: &ShardSubject, unit: Unit, claimant: &str) -> Option<&ListedShard> {
        let others =
            self.shards.iter().filter(|shard| shard.subject == *subject && shard.gateway != claimant);
        others.filter(|shard| shard.amount(unit) > 0).max_by_key(|shard| (shard.amount(unit), shard.id))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn subject(tenant: &str) -> ShardSubject {
        ShardSubject {
            tenant: tenant.parse().unwrap(),
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
        }
    }

    /// Shards by gateway, tenant and slots. Their ids count from 0.
    fn list(shards: &[(&str, &str, u64)]) -> Vec<ListedShard> {
        let listed = |(id, (gateway, tenant, slots)): (u128, &(&str, &str, u64))| ListedShard {
            id: ShardId(id),
            gateway: (*gateway).to_owned(),
            subject: subject(tenant),
            amounts: Amounts::NONE.with(Unit::Requests, 9).with(Unit::Slots, *slots),
        };
        (0..).zip(shards).map(listed).collect()
    }

    #[test]
    fn which_shards_are_claimed() {
        let singles: Vec<_> = ["t0", "t1", "t2", "t3", "t4", "t5"].map(|tenant| ("a", tenant, 1)).into();
        // Columns: the shards, how many subjects lack slots at "me". Expected: the shards that it claims.
        for (shards, lacks, claimed) in [
            (&[("a", "t", 10)][..], 3, &[0][..]),
            (&[("a", "t", 1)], 1, &[]),
            (&[("me", "t", 10)], 1, &[]),
            (&[("a", "t", 9), ("me", "t", 1)], 1, &[0]),
            (&[("a", "t", 6), ("me", "t", 3)], 1, &[]),
            (&[("a", "t", 4), ("b", "t", 6)], 1, &[1]),
            (&[("a", "apart", 10)], 1, &[]),
            (&singles, 6, &[0, 1]),
        ] {
            let (mut claims, list) = (Claims::new("me"), list(shards));
            let own = list.iter().filter(|shard| shard.gateway == "me");
            let own: Vec<_> = own.map(|shard| (shard.subject.clone(), shard.amounts)).collect();
            claims.apply_shard_list(list);
            for nth in 0..lacks {
                let subject = subject(&format!("l{nth}"));
                let lack = Shortfall {
                    subject: subject.clone(),
                    unit: Unit::Slots,
                    least: 1,
                    by: None,
                    until_ms: 1,
                };
                claims.record_shortfalls(&subject, vec![lack]);
            }
            let is_rival = |other: &ShardSubject| *other != subject("apart");
            let made = claims.claim(&own, 0, |_| is_rival, |_| (ShardId(99), 5));
            assert_eq!(made.iter().map(|claim| claim.on.id.0).collect::<Vec<_>>(), claimed, "{shards:?}");
            assert!(claims.take_ended(4).is_empty());
            assert_eq!(claims.take_ended(5).len(), made.len(), "nobody has answered them");
        }
    }

    #[test]
    fn only_the_largest_shard_gives_way_and_only_once() {
        let mut shards = list(&[("a", "t", 4), ("b", "t", 6), ("c", "t", 0)]);
        shards[2].amounts = Amounts::NONE.with(Unit::Slots, 0);
        let (mut a, mut b) = (Claims::new("a"), Claims::new("b"));
        assert_eq!(
            (a.apply_shard_list(shards.clone()).len(), b.apply_shard_list(shards.clone()).len()),
            (0, 1)
        );
        shards[1].amounts.set(Unit::Slots, Some(3));
        assert_eq!((a.apply_shard_list(shards.clone()).len(), b.apply_shard_list(shards).len()), (0, 0));
    }
}
