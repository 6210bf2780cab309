//! Formats disputes as table rows.

use holdfast_proto::v1;

use super::Money;
use super::subject::limit_text;
use super::words::{instant, name};
use crate::output::group_digits;

/// One row for each account.
pub fn dispute_rows(dispute: &v1::Dispute, money: &Money) -> Vec<[String; 8]> {
    let row = |disputed: &v1::DisputedAmount| {
        let subject = disputed.subject.clone().unwrap_or_default();
        let money = money.for_past_amounts(&subject.limit);
        [
            dispute.id.clone(),
            instant(dispute.at_ms),
            name(&dispute.tenant),
            name(dispute.user.as_deref().unwrap_or_default()),
            name(dispute.route.as_deref().unwrap_or_default()),
            group_digits(dispute.bookings),
            limit_text(&subject),
            money.sum_with_unit(disputed.unit, &disputed.amount),
        ]
    };
    dispute.amounts.iter().map(row).collect()
}
