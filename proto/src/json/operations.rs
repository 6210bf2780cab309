//! The JSON documents for operators' tasks: adjustments of balances, refunds, disputed usage, emergency shards and
//! registered gateways.
//!
//! A *standing* is a balance before or after an adjustment.

use super::words::{epoch, shard_state};
use super::{Instant, Labels, SubjectNames, UnitAmounts, UnitName, Wide};
use crate::v1::adjustment_kind::Kind;
use crate::{documents, v1};

documents! {
    /// The receipt of an adjustment
    pub struct Adjustment::of(revision: u64, adjustment: &v1::Adjustment)
        let request = adjustment.request.clone().unwrap_or_default();
    {
        ..subject: SubjectNames = SubjectNames::of(&request.subject.unwrap_or_default()),
        id: String = request.id,
        unit: UnitName = UnitName(adjustment.unit),
        epoch: String = epoch(adjustment.epoch_start_ms),
        what: AdjustmentKind = AdjustmentKind::of(request.what.and_then(|what| what.kind).as_ref()),
        actor: String = request.actor,
        reason: String = request.reason,
        #[schemars(with = "Standing")]
        before: Option<Standing> = adjustment.before.as_ref().map(Standing::of),
        #[schemars(with = "Standing")]
        after: Option<Standing> = adjustment.after.as_ref().map(Standing::of),
        revision: u64 = revision,
        booked_revision: u64 = adjustment.revision,
        generation: u64 = adjustment.generation,
        at_ms: u64 = adjustment.at_ms,
        warning?: Option<&'static str> = crate::figures::warn_of_grant(adjustment),
    }

    /// Has one of its members. `until` goes with `boost`, and `lasting` with `grant` or `take`
    pub struct AdjustmentKind::of(kind: Option<&Kind>) {
        grant?: Option<u64> = if let Some(Kind::Grant(amount) | Kind::GrantLasting(amount)) = kind { Some(*amount) } else { None },
        take?: Option<u64> = if let Some(Kind::Take(amount) | Kind::TakeLasting(amount)) = kind { Some(*amount) } else { None },
        lasting?: Option<bool> = matches!(kind, Some(Kind::GrantLasting(_) | Kind::TakeLasting(_))).then_some(true),
        charge?: Option<u64> = if let Some(Kind::Charge(amount)) = kind { Some(*amount) } else { None },
        correct?: Option<u64> = if let Some(Kind::Correct(amount)) = kind { Some(*amount) } else { None },
        set_used?: Option<u64> = if let Some(Kind::SetUsed(used)) = kind { Some(*used) } else { None },
        boost?: Option<u64> = if let Some(Kind::Boost(boost)) = kind { Some(boost.amount) } else { None },
        until?: Option<Instant> = if let Some(Kind::Boost(boost)) = kind { Some(Instant(boost.until_ms)) } else { None },
        end_boost?: Option<String> = if let Some(Kind::EndBoost(id)) = kind { Some(id.clone()) } else { None },
    }

    pub struct Standing::of(standing: &v1::Standing) {
        used: u64 = standing.used,
        held: u64 = standing.held,
        limit: Option<u64> = standing.limit,
        remaining: Option<u64> = standing.remaining,
        /// The lasting credits within `remaining`. Absent if there are none
        lasting?: Option<u64> = Some(standing.lasting).filter(|lasting| *lasting > 0),
        debt: u64 = standing.debt,
    }

    /// The receipt of a reversal
    pub struct Reversal::of(request: &v1::ReverseRequest, answer: &v1::ReverseResponse) {
        id: String = request.id.clone(),
        booking: String = request.booking.clone(),
        tenant: String = answer.tenant.clone(),
        user: Option<String> = answer.user.clone(),
        currency: Option<String> = answer.currency.clone(),
        /// What it has taken back
        returned: UnitAmounts = UnitAmounts::of(answer.returned.as_ref()),
        /// What was left of the booking afterwards
        left: UnitAmounts = UnitAmounts::of(answer.left.as_ref()),
        /// False: an earlier call with this id has booked it
        changed: bool = answer.changed,
        /// What it leaves as it is
        stays: Vec<ReversalNote> = answer.stays.iter().map(ReversalNote::of).collect(),
        revision: u64 = answer.revision,
    }

    pub struct ReversalNote::of(note: &v1::ReversalNote) {
        /// `freeze`, `bucket`, `summed_dispute`, `ended_epoch`, `repaid_debt` or `shard`
        kind: String = note.kind.clone(),
        text: String = note.text.clone(),
        /// The command that changes it, or shows it
        command: Option<String> = note.command.clone(),
    }

    /// Disputed usage that waits for an operator
    pub struct Dispute::of(dispute: &v1::Dispute) {
        id: String = dispute.id.clone(),
        tenant: String = dispute.tenant.clone(),
        user: Option<String> = dispute.user.clone(),
        route: Option<String> = dispute.route.clone(),
        at: Instant = Instant(dispute.at_ms),
        bookings: u64 = dispute.bookings,
        amounts: Vec<DisputedAmount> = dispute.amounts.iter().map(DisputedAmount::of).collect(),
    }

    pub struct DisputedAmount::of(disputed: &v1::DisputedAmount)
        let subject = disputed.subject.clone().unwrap_or_default();
    {
        limit: String = subject.limit,
        tenant: Option<String> = subject.tenant,
        route: Option<String> = subject.route,
        model: Option<String> = subject.model,
        region: Option<String> = subject.region,
        labels?: Labels = Labels::of(&subject.labels),
        unit: UnitName = UnitName(disputed.unit),
        epoch: String = epoch(disputed.epoch_start_ms),
        amount?: Wide = disputed.amount.as_str().into(),
    }

    /// An emergency shard
    pub struct Shard::of(shard: &v1::ShardEntry)
        let subject = shard.subject.clone().unwrap_or_default();
    {
        schema: &'static str = "emergencyShard.v1",
        id: String = shard.id.clone(),
        holder: String = shard.holder.clone(),
        limiter: bool = shard.limiter,
        boot_epoch: u64 = shard.boot_epoch,
        tenant: String = subject.tenant,
        route: String = subject.route,
        model: Option<String> = subject.model,
        region: Option<String> = subject.region,
        state: &'static str = shard_state(shard.state),
        amounts: UnitAmounts = UnitAmounts::of(shard.amounts.as_ref()),
        spent: UnitAmounts = UnitAmounts::of(shard.spent.as_ref()),
        unknown: UnitAmounts = UnitAmounts::of(shard.unknown.as_ref()),
        back: UnitAmounts = UnitAmounts::of(shard.back.as_ref()),
        issued_at: Instant = Instant(shard.issued_at_ms),
        expires_at: Instant = Instant(shard.expires_at_ms),
        lost_at: Instant = Instant(shard.lost_at_ms),
        ended_at: Option<Instant> = shard.ended_at_ms.map(Instant),
    }

    /// The registration of a gateway
    pub struct Gateway::of(gateway: &v1::GatewayEntry) {
        name: String = gateway.name.clone(),
        boot_epoch: u64 = gateway.boot_epoch,
        registered_at: Instant = Instant(gateway.registered_at_ms),
    }
}
