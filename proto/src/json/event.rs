//! The JSON document for an event of the ledger, such as a crossed threshold or a published plan.

use holdfast_ledger::answer::Tier;
use holdfast_ledger::unit::Unit;

use super::{Instant, Labels, LaneName, TierName, UnitAmounts, UnitName};
use crate::words::Word;
use crate::{documents, v1};

documents! {
    /// An event, with only the members that its kind has
    pub struct Event::of(event: &v1::Event) {
        sequence: u64 = event.sequence,
        revision: u64 = event.revision,
        at: Instant = Instant(event.at_ms),
        kind: String = event.kind.clone(),
        text: String = event.text.clone(),
        tenant?: Option<String> = event.tenant.clone(),
        user?: Option<String> = event.user.clone(),
        limit?: Option<String> = event.limit.clone(),
        route?: Option<String> = event.route.clone(),
        model?: Option<String> = event.model.clone(),
        region?: Option<String> = event.region.clone(),
        labels?: Labels = Labels::of(&event.labels),
        reservation?: Option<String> = event.reservation.clone(),
        adjustment?: Option<String> = event.adjustment.clone(),
        credential?: Option<String> = event.credential.clone(),
        /// What has happened to the credential: `created`, `rotated`, `edited` or `expiry`
        change?: Option<&'static str> = match event.change() {
            v1::CredentialChange::Unspecified => None,
            v1::CredentialChange::Created => Some("created"),
            v1::CredentialChange::Rotated => Some("rotated"),
            v1::CredentialChange::Edited => Some("edited"),
            v1::CredentialChange::Expiry => Some("expiry"),
        },
        /// When the credential expires after that change. Absent: never
        expires_at?: Option<Instant> = event.expires_at_ms.map(Instant),
        actor?: Option<String> = event.actor.clone(),
        reason?: Option<String> = event.reason.clone(),
        amount?: Option<String> = event.amount.clone(),
        currency?: Option<String> = event.currency.clone(),
        unit?: Option<UnitName> = Unit::of_number(event.unit).and(Some(UnitName(event.unit))),
        tier?: Option<TierName> = Tier::of_number(event.tier).and(Some(TierName(event.tier))),
        epoch?: Option<Instant> = event.epoch_start_ms.map(Instant),
        percent?: Option<u32> = event.percent,
        used?: Option<u64> = event.allowed.and(event.used),
        allowed?: Option<u64> = event.used.and(event.allowed),
        resets_at?: Option<Instant> = event.epoch_end_ms.map(Instant),
        runs_out_at?: Option<Instant> = event.runs_out_at_ms.map(Instant),
        generation?: Option<u64> = event.generation,
        rules_version?: Option<u32> = event.rules_version,
        disputed?: Option<UnitAmounts> = event.disputed.as_ref().map(|disputed| UnitAmounts::of(Some(disputed))),
        returned?: Option<UnitAmounts> = event.returned.as_ref().map(|returned| UnitAmounts::of(Some(returned))),
        lane?: Option<LaneName> = event.shadow.then_some(LaneName(true)),
        forced?: bool = event.forced,
        restored?: Option<u64> = event.first_rolled_back.and(event.restored),
        first_rolled_back?: Option<u64> = event.restored.and(event.first_rolled_back),
    }
}
