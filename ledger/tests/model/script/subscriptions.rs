//! Scripts in which tenants have anchors and buy lasting credits.

use holdfast_ledger::Adjustment;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Act, Writer};
use crate::plans::{RECORDS, Scale};

/// Whether the periods of a script are months and years. Otherwise they are seconds.
pub fn has_months(shape: u64) -> bool {
    shape.is_multiple_of(2)
}

/// A plan with the routes of `document`, and with limits of its own.
pub fn replace_limits(document: &str, shape: u64, variant: u8, scale: Scale) -> String {
    let mut random = ChaCha8Rng::seed_from_u64(shape.rotate_left(17).wrapping_add(u64::from(variant)));
    let periods = if has_months(shape) {
        ["month, starts_on: anchor", "year, starts_on: anchor", "864000s"]
    } else {
        ["20s", "7s", "60s"]
    };
    let mut rule = |scope: &str, most| {
        let every = periods[random.random_range(0..8_usize).saturating_sub(5)];
        let carry_over = [0, 0, 25][random.random_range(0..3)];
        let limit = scale.amount(&mut random, most).min(u64::MAX - carry_over);
        let carry_debt = random.random_ratio(3, 4);
        format!(
            "{{ unit: tokens, scope: {scope}, period: {{ limit: {limit}, every: {every}, carry_over: {carry_over}, carry_debt: {carry_debt} }} }}"
        )
    };
    let mut limits = format!("limits:\n  j-model-total: {}\n", rule("tenant+model", 900));
    limits += "  b-all-total: { unit: tokens, scope: global, period: { limit: 3000, every: lifetime } }\n";
    if variant != 4 {
        limits += &format!("  d-tenant-total: {}\n", rule("tenant", 30));
    }
    let (head, _) = document.split_once("limits:\n").unwrap();
    format!("{head}{limits}{}", &document[document.find("tiers:").unwrap()..])
}

/// The anchor in the record with this number. Scripts begin on 15 January at 08:00.
pub fn anchor(tenant: u8, number: u8) -> Option<&'static str> {
    let anchors = [["2026-12-15T08:00:20Z", "2027-01-31T09:30:00Z"], ["2029-01-15T08:00:45Z", "2024-02-29"]];
    Some(anchors[usize::from(tenant)][usize::from(number.checked_sub(2)?)])
}

impl Writer {
    /// Often a purchase, a chargeback, another adjustment of that limit, or a change of the record.
    pub(super) fn subscription_act(&mut self) -> Option<Act> {
        if !self.has_subscriptions || !self.random.random_ratio(1, 4) {
            return None;
        }
        let Act::Adjust { id, subject, what, .. } = self.adjust() else { return None };
        let amount = self.scale.amount(&mut self.random, 90);
        let what = match self.random.random_range(0..9) {
            0..3 => Adjustment::GrantLasting(amount),
            3 => Adjustment::TakeLasting(amount),
            4..6 => what,
            _ => {
                return Some(Act::SetTenant {
                    tenant: subject.tenant,
                    number: self.random.random_range(0..RECORDS),
                });
            }
        };
        let limit = if self.random.random_ratio(1, 20) { "j-model-total" } else { "d-tenant-total" };
        Some(Act::Adjust { id, limit, subject, old_epoch: false, what })
    }
}
