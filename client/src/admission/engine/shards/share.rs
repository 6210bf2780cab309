//! Shares the capacity for emergency shards with other gateways. A gateway that gets too little makes a claim.
//! [`Claims`] makes the decisions; this file calls the ledger and writes the log.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::convert::commands::encode_other_names;
use holdfast_proto::convert::shards::{decode_amounts, decode_subject};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ShardId};
use holdfast_proto::ledger::plan::Shape;

use super::Shards;
use super::claims::{Claim, Claims, ListedShard, Shortfall};
use crate::admission::engine::limits::{SHARD_NOTICE_PAUSE_MS, SHARD_NOTICES_MAX};
use crate::admission::engine::policy::{Policy, is_for_everybody};
use crate::core::keeper::{Ask, AskAnswer};
use crate::core::wallet::{ShardState, ShardSubject};
use crate::limits::SHARD_RETRY_MS;
use crate::{Amounts, Failure, v1};

/// What the rounds remember about other gateways and about refusals.
pub(super) struct SharingState {
    claims: Claims,
    /// The pages of the list that were read so far, and the last id in them.
    pages: Vec<ListedShard>,
    after: Option<String>,
    /// The subjects whose refusal was logged lately, with the time.
    logged: BTreeMap<ShardSubject, u64>,
}

impl SharingState {
    pub(super) fn new(gateway: &str) -> SharingState {
        SharingState { claims: Claims::new(gateway), pages: Vec::new(), after: None, logged: BTreeMap::new() }
    }
}

impl Shards {
    /// Reads the next page of the list of all shards. Each round reads only one page, however many gateways there are.
    /// After the last page, gives back capacity that other gateways have claimed, and asks again for the subjects whose
    /// own claims have ended. Returns whether the whole list lacks a shard that this process may still spend.
    pub(super) async fn read_other_shards(&self, sharing: &mut SharingState) -> bool {
        let request = v1::ListShardsRequest { after: sharing.after.clone(), ..Default::default() };
        let Ok(page) = self.client.shards(request).await else { return false };
        let ledger_ms = self.client.ledger_ms();
        sharing.after = if page.more { page.shards.last().map(|last| last.id.clone()) } else { None };
        let alive = page.shards.into_iter().filter(|entry| !entry.limiter && entry.expires_at_ms > ledger_ms);
        sharing.pages.extend(alive.filter_map(parse_listed_shard));
        if sharing.after.is_some() {
            return false;
        }
        let listed: BTreeSet<ShardId> = sharing.pages.iter().map(|shard| shard.id).collect();
        let lacks_own_shard = self.with_wallet(|wallet, now_ms| {
            wallet
                .shards(now_ms)
                .any(|shard| shard.state == ShardState::Usable && !listed.contains(&shard.terms.id))
        });
        let now_ms = self.clock.now_ms();
        for (shard, unit) in sharing.claims.apply_shard_list(std::mem::take(&mut sharing.pages)) {
            tracing::info!(
                tenant = shard.subject.tenant.as_str(), route = shard.subject.route.as_str(), %unit,
                "another gateway gets too little for its emergency shards, so this one gives back half of a shard"
            );
            self.lock_state().keeper.give_way(&shard.subject, shard.id, unit, now_ms);
        }
        for claim in sharing.claims.take_ended(now_ms) {
            let mut state = self.lock_state();
            state.closing.insert(claim.id);
            state.keeper.ask_again(&claim.lack.subject);
        }
        lacks_own_shard.unwrap_or(false)
    }

    /// Notes a shard that is far smaller than it should be.
    pub(super) fn note_granted(
        &self,
        sharing: &mut SharingState,
        shard_request: &Ask,
        answer: AskAnswer,
        policy: &Policy,
    ) {
        let AskAnswer::Granted { allocated, .. } = answer else { return };
        let request = make_sample_request(&shard_request.subject, policy);
        // A small grant from a bucket (a rate limit) is no shortfall. The bucket fills the shard in steps, and other
        // shards take nothing from it meanwhile.
        let has_bucket = |unit| {
            let limits = policy.limits_for(&request);
            let mut limits = limits.filter(|limit| policy.is_source_of_shards(limit));
            limits.any(|limit| limit.unit == unit && matches!(limit.shape, Shape::Bucket { .. }))
        };
        let short = shard_request
            .amounts
            .iter()
            .filter(|(unit, wanted)| allocated.get(*unit).unwrap_or(0) < wanted.div_ceil(2));
        let shortfalls = short
            .filter(|(unit, _)| !has_bucket(*unit))
            .map(|(unit, _)| self.make_shortfall(shard_request, unit, None));
        sharing.claims.record_shortfalls(&shard_request.subject, shortfalls.collect());
    }

    /// Counts and logs a refused shard.
    pub(super) fn note_refused(&self, sharing: &mut SharingState, shard_request: &Ask, failure: &Failure) {
        self.metrics.shard_asks_refused.inc();
        let by_shards = failure.facts.rejection.iter().filter(|rejection| rejection.reason == Reason::Held);
        let shortfalls = by_shards.map(|rejection| {
            self.make_shortfall(shard_request, rejection.unit, Some(rejection.limit.clone()))
        });
        sharing.claims.record_shortfalls(&shard_request.subject, shortfalls.collect());
        let now_ms = self.clock.now_ms();
        sharing.logged.retain(|_, at_ms| now_ms < at_ms.saturating_add(SHARD_NOTICE_PAUSE_MS));
        if sharing.logged.len() < SHARD_NOTICES_MAX && !sharing.logged.contains_key(&shard_request.subject) {
            sharing.logged.insert(shard_request.subject.clone(), now_ms);
            let ShardSubject { tenant, route, model, region } = &shard_request.subject;
            // The ledger's message for this reason is meant for a request, and advises it to wait.
            let why = match &failure.facts.rejection {
                Some(held) if held.reason == Reason::Held => {
                    format!(
                        "the part of {} that shards may take has too few {} for one request",
                        held.limit, held.unit
                    )
                }
                _ => failure.to_string(),
            };
            tracing::warn!(
                tenant = tenant.as_str(),
                route = route.as_str(),
                model = model.as_ref().map(|name| name.as_str()),
                region = region.as_ref().map(|name| name.as_str()),
                why,
                "the ledger refused an emergency shard, so these requests get 503 while it is out of reach. The gateway asks again; \
                 docs/concepts/emergency.md says how much a limit gives"
            );
        }
    }

    fn make_shortfall(&self, shard_request: &Ask, unit: crate::Unit, by: Option<LimitId>) -> Shortfall {
        let least = shard_request.minimum.get(unit).unwrap_or(1);
        let until_ms = self.clock.now_ms() + SHARD_RETRY_MS;
        Shortfall { subject: shard_request.subject.clone(), unit, least, by, until_ms }
    }

    /// Leaves claims where other gateways have far more than this one.
    pub(super) async fn claim(&self, sharing: &mut SharingState, secret: &str, policy: &Policy) {
        let own_shards = self.with_wallet(|wallet, now_ms| {
            let usable = wallet.shards(now_ms).filter(|shard| shard.state == ShardState::Usable);
            usable.map(|shard| (shard.terms.subject.clone(), shard.terms.allocated)).collect::<Vec<_>>()
        });
        let now_ms = self.clock.now_ms();
        let ledger_ms = self.client.ledger_ms();
        let new_claim = |target: &ListedShard| {
            let ttl_ms =
                policy.emergency_of_route(&target.subject.route).map_or(0, |emergency| emergency.ttl_ms);
            (ShardId::from_parts(ledger_ms, rand::random()), now_ms.saturating_add(ttl_ms))
        };
        let claims = sharing.claims.claim(
            &own_shards.unwrap_or_default(),
            now_ms,
            |lack| make_rival_filter(lack, policy),
            new_claim,
        );
        if claims.is_empty() {
            return;
        }
        self.send_claims(sharing, secret, &claims, policy).await;
    }

    /// Asks the ledger for the tiny shard of each claim, and forgets the claims that it refuses.
    async fn send_claims(&self, sharing: &mut SharingState, secret: &str, claims: &[Claim], policy: &Policy) {
        let ids: Vec<ShardId> = claims.iter().map(|claim| claim.id).collect();
        if self.journal.write_new_shards(&ids, secret).await.is_err() {
            // The gateway is about to stop.
            return;
        }
        // The ledger does not accept a request for an amount of 0. But with a minimum of 0, it issues the shard even if
        // nothing is left.
        let make_shard_request = |claim: &Claim| v1::ShardAsk {
            id: claim.id.to_string(),
            subject: Some((&claim.on.subject).into()),
            amounts: Some(Amounts::NONE.with(claim.lack.unit, 1).into()),
            minimum: Some(Amounts::NONE.with(claim.lack.unit, 0).into()),
            other_names: encode_other_names(
                &policy.name_shard_subject(&make_sample_request(&claim.on.subject, policy)).other_names,
            ),
        };
        // Without an answer, the claims may exist. They are closed like the others.
        let Ok(answers) = self
            .client
            .issue_shards(&self.name, secret, claims.iter().map(make_shard_request).collect())
            .await
        else {
            return;
        };
        for (claim, answer) in claims.iter().zip(answers) {
            match answer {
                // If the journal fails, the gateway stops.
                Ok(certificate) => drop(self.journal.write_certificate(claim.id, secret, &certificate).await),
                Err(_) => {
                    sharing.claims.remove_refused(claim.id);
                    self.give_up_refused(claim.id).await;
                }
            }
        }
    }

    /// Closes all claims of this gateway as soon as possible.
    pub(super) fn drop_claims(&self, sharing: &mut SharingState) {
        self.lock_state().closing.extend(sharing.claims.take_all().iter().map(|claim| claim.id));
    }
}

/// Returns a test for whether a subject's shards take from the limit or cap that has caused the shortfall. Only such
/// subjects may have to give capacity back.
fn make_rival_filter<'a>(lack: &Shortfall, policy: &'a Policy) -> impl Fn(&ShardSubject) -> bool + use<'a> {
    let Shortfall { subject, unit, by, .. } = lack.clone();
    // Find the balance that has refused the shard. A lineage identifies one subject's balance of one limit.
    let mut lineages = policy.lineages(&make_sample_request(&subject, policy)).into_iter();
    let lineage = lineages.find(|(limit_unit, key)| *limit_unit == unit && Some(&key.limit) == by.as_ref());
    // The gateway does not know which other tenants are in a group. So unless everybody shares the limit, only shards
    // of the same tenant compete.
    let same_tenant_only = lineage
        .as_ref()
        .and_then(|(_, key)| policy.limit(&key.limit))
        .is_some_and(|limit| !is_for_everybody(limit));
    move |other| match (&lineage, &by) {
        _ if same_tenant_only && other.tenant != subject.tenant => false,
        (Some(lineage), _) => policy.lineages(&make_sample_request(other, policy)).contains(lineage),
        // No limit has this name, so the cap of a route has refused the shard.
        (None, Some(by)) => policy
            .route_for(&make_sample_request(other, policy))
            .is_some_and(|route| route.name.as_str() == by.as_str()),
        (None, None) => *other == subject,
    }
}

/// A request that uses the limits from which a subject's shard is taken. The ledger's list of shards lacks the other names, so
/// they are those of the counted name.
pub(super) fn make_sample_request(subject: &ShardSubject, policy: &Policy) -> Request {
    let mut request = subject.request(Amounts::NONE);
    policy.add_other_names(&mut request);
    request
}

fn parse_listed_shard(entry: v1::ShardEntry) -> Option<ListedShard> {
    Some(ListedShard {
        id: entry.id.parse().ok()?,
        subject: decode_subject(entry.subject.as_ref()).ok()?,
        amounts: decode_amounts("", entry.amounts.as_ref()).ok()?,
        gateway: entry.holder,
    })
}
