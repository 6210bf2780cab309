//! Converts two settings of a limit to and from their messages in a snapshot: its rule (a bucket, a total or a cap) and
//! its ladder.

use holdfast_ledger::plan::{Ladder, Notify, Rule};

use crate::field::{FieldError, required};
use crate::table::{convert, nested, variants};
use crate::v1;
use crate::v1::stored_rule::Rule as Wire;

variants! {
    Rule <=> Wire
    inline {
        Bucket <=> StoredBucket { amount, per_ms, burst }
        Period <=> StoredPeriod { limit, calendar, carry_over, carry_debt }
        Concurrency <=> StoredConcurrency { limit }
        Unlimited <=> StoredUnlimited { calendar }
    }
}

impl From<&Rule> for v1::StoredRule {
    fn from(rule: &Rule) -> Self {
        v1::StoredRule { rule: Some(encode_variant(rule)) }
    }
}

impl TryFrom<v1::StoredRule> for Rule {
    type Error = FieldError;

    fn try_from(wire: v1::StoredRule) -> Result<Self, FieldError> {
        decode_rule(&wire)
    }
}

fn decode_rule(wire: &v1::StoredRule) -> Result<Rule, FieldError> {
    decode_variant(required("rule", wire.rule.as_ref())?)
}

nested! { Rule as StoredRule: |it| it.into(), |wire| decode_rule(wire); }

convert! {
    Ladder <=> StoredLadder {
        alert_percent, degrade_percent;
        encode { notify_percents: notify.packed(), notify_forecast: notify.has_forecast() }
        decode { notify: decode_notify(*notify_percents, *notify_forecast)? }
    }
}

impl From<Ladder> for v1::StoredLadder {
    fn from(ladder: Ladder) -> Self {
        Self::from(&ladder)
    }
}

/// Each byte of `packed` is one threshold in percent. Unused bytes are 0.
fn decode_notify(packed: u64, forecast: bool) -> Result<Notify, FieldError> {
    Notify::new(packed.to_le_bytes().into_iter().filter(|percent| *percent > 0), forecast)
        .ok_or_else(|| FieldError::new("notify_percents", "has a threshold above 100"))
}
