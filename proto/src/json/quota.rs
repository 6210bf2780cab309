//! The JSON documents for the quota of a tenant or user, with its freezes.

use holdfast_ledger::answer::Tier;
use holdfast_ledger::plan::Level;
use holdfast_ledger::unit::Unit;

use super::{ID_PATTERN, Instant, Labels, LaneName, LevelName, NAME_PATTERN, TierName, UnitName, instant};
use crate::figures::{Blockage, refilling};
use crate::words::Word;
use crate::{documents, v1};

documents! {
    /// Usage and remaining quota of a subject
    pub struct SubjectQuota::of(tenant: &str, user: Option<&str>, quota: &v1::GetQuotaResponse) {
        #[schemars(length(min = 1, max = 256), pattern(NAME_PATTERN))]
        tenant: String = tenant.into(),
        #[schemars(length(min = 1, max = 256), pattern(NAME_PATTERN))]
        user: Option<String> = user.map(Into::into),
        /// The tier of the plan that the tenant is in, such as `pro`
        plan_tier?: Option<String> = quota.plan_tier.clone(),
        revision: u64 = quota.revision,
        generation: u64 = quota.generation,
        at: Instant = Instant(quota.at_ms),
        limits: Vec<Limit> = quota.lines.iter().map(Limit::of).collect(),
        /// The freezes of the tenant and the user. Absent if there are none
        freezes?: Vec<Freeze> = quota.freezes.iter().map(Freeze::of).collect(),
    }

    /// A subject's balance of one limit
    pub struct Limit::of(row: &v1::QuotaLine) {
        #[schemars(length(min = 1, max = 128), pattern(ID_PATTERN))]
        id: String = row.limit_id.clone(),
        /// A group's limit is of the global level, and a key's or a run's of the user level
        #[schemars(with = "LevelName")]
        level: Option<&'static str> = Level::of_number(row.level).map(Level::as_str),
        #[schemars(with = "UnitName")]
        unit: Option<&'static str> = Unit::of_number(row.unit).map(Unit::as_str),
        /// The plan's name for the unit, such as `credits`
        unit_name?: Option<String> = row.unit_name.clone(),
        #[schemars(with = "TierName")]
        tier: Option<&'static str> = Tier::of_number(row.tier).map(Tier::as_str),
        used: u64 = row.used,
        /// Only for a bucket: what it lacks to be full. `used` has the same number, although a raised bucket was not used
        refilling?: Option<u64> = refilling(row),
        held: u64 = row.held,
        limit: Option<u64> = row.limit,
        /// The amount of the plan or the override, if boosts, adjustments or a carried amount make `limit` differ from it
        amount?: Option<u64> = row.amount,
        remaining: Option<u64> = row.remaining,
        /// The lasting credits within `remaining`. Absent if there are none
        lasting?: Option<u64> = Some(row.lasting).filter(|lasting| *lasting > 0),
        debt: u64 = row.debt,
        /// Usage of a breach that waits for an operator. It takes nothing from the limit
        disputed: u64 = row.disputed,
        ratio: f64 = row.ratio_ppm as f64 / 1e6,
        suspended: bool = row.suspended,
        frozen: bool = row.frozen,
        /// Why requests that this limit counts are refused. Absent: they are not, or only until a rate has refilled
        #[schemars(extend("enum" = ["closed", "frozen", "debt", "spent", "held"]))]
        refuses?: Option<&'static str> = Blockage::find(row).map(Blockage::as_str),
        lane: LaneName = LaneName(row.shadow),
        reset_at: Option<Instant> = row.reset_at_ms.map(Instant),
        epoch: String = row.epoch_start_ms.map_or_else(|| "continuous".to_owned(), instant),
        generation: u64 = row.generation,
        route?: Option<String> = row.route.clone(),
        model?: Option<String> = row.model.clone(),
        region?: Option<String> = row.region.clone(),
        /// The labels by which the limit is keyed. Absent if there are none
        labels?: Labels = Labels::of(&row.labels),
        boosts?: Vec<Boost> = row.boosts.iter().map(Boost::of).collect(),
    }

    /// A boost that runs
    pub struct Boost::of(boost: &v1::RunningBoost) {
        id: String = boost.id.clone(),
        amount: u64 = boost.amount,
        until: Instant = Instant(boost.until_ms),
    }

    /// A freeze that stops a key
    pub struct KeyFreeze::of(scope: &v1::FreezeScope) {
        /// As in a freeze
        #[schemars(extend("enum" = ["close", "person"]))]
        kind?: Option<&'static str> = name_kind(scope.kind()),
        /// `*`: all routes
        route: String = scope.route.clone(),
    }

    /// A freeze in force
    pub struct Freeze::of(freeze: &v1::FreezeInForce)
        let scope = freeze.scope.clone().unwrap_or_default();
    {
        at: Instant = Instant(freeze.at_ms),
        /// `close`: the tenant is closed. `person`: a person is frozen or removed. Absent for all other freezes
        #[schemars(extend("enum" = ["close", "person"]))]
        kind?: Option<&'static str> = name_kind(scope.kind()),
        tenant: String = scope.tenant,
        user?: Option<String> = scope.user,
        /// `*`: all routes
        route: String = scope.route,
        model?: Option<String> = scope.model,
        region?: Option<String> = scope.region,
        /// Only requests with this label are frozen
        labels?: Labels = Labels::of(&scope.labels),
        /// Absent: the ledger has frozen the subject after a breach
        actor?: Option<String> = freeze.actor.clone(),
        reason?: String = freeze.reason.clone(),
        limit?: Option<String> = freeze.limit.clone(),
        reservation?: Option<String> = freeze.reservation.clone(),
        unit?: Option<UnitName> = (freeze.used > 0).then_some(UnitName(freeze.unit)),
        used?: Option<u64> = (freeze.used > 0).then_some(freeze.used),
    }
}

fn name_kind(kind: v1::FreezeKind) -> Option<&'static str> {
    match kind {
        v1::FreezeKind::Unspecified => None,
        v1::FreezeKind::Close => Some("close"),
        v1::FreezeKind::Person => Some("person"),
    }
}
