//! Converts lineages to and from their messages in a snapshot.

use holdfast_ledger::adjust::{Boost, Operated};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::{Credits, Lineage, LineageKey, Phase, Shortfall};

use super::wide::{decode_i128, encode_i128};
use crate::convert::labels::{decode_labels, encode_labels};
use crate::field::FieldError;
use crate::table::{Decode, convert, nested};
use crate::v1;

convert! {
    Lineage <=> StoredLineage {
        key, unit, kind, rule, ladder, overdraft_max, seen_generation, replayed_ms, refill_remainder,
        epoch_first, epoch_end_ms, current, debt, debt_generation, carried_in, earlier_repaid,
        past_used, past_debt, archived_debt, archived_used, legs, drop_at_ms, in_shards, held_full_since_ms;
        encode {
            slot: 0,
            crossed: (0..=101).filter(|percent| *crossed & (1 << percent) != 0).collect(),
            net_grants: operated.as_ref().and_then(|operated| encode_i128(operated.net)),
            boosts: operated.iter().flat_map(|operated| &operated.boosts).map(Into::into).collect(),
            shortfall: shortfall.as_deref().map(Into::into),
            credits: credits.as_deref().map(Into::into),
        }
        decode {
            shortfall: shortfall.as_ref().map(Shortfall::try_from).transpose()?.map(Box::new),
            credits: credits.as_ref().map(Credits::try_from).transpose()?.map(Box::new),
            crossed: decode_crossed(crossed)?,
            operated: {
                let boosts = Decode::from_wire("boosts", boosts)?;
                let operated = Operated { net: decode_i128(*net_grants), boosts };
                (operated != Operated::default()).then(|| Box::new(operated))
            },
        }
    }
    Shortfall <=> StoredShortfall { amount, refill_ms, full_ms }
    Credits <=> StoredCredits { amount, phases, held_before, previous, previous_start_ms, previous_taken }
    Phase <=> StoredPhase { until_ms, allowance, used }
    Boost <=> StoredBoost { id, amount, until_ms }
    // Without the labels.
    LineageKey <=> StoredLineageKey {
        limit, tenant, user, route, model, region, lane as shadow;
        encode { labels: Vec::new() }
    }
}

nested! {
    LineageId as StoredLineageKey:
        |it| it.into(),
        |wire| Ok(LineageId::new(&wire.try_into()?, &decode_labels("labels", &wire.labels)?));
}

impl From<&LineageId> for v1::StoredLineageKey {
    fn from(id: &LineageId) -> Self {
        v1::StoredLineageKey { labels: encode_labels(&id.labels()), ..(&id.key()).into() }
    }
}

/// Builds the bit set of the alerts that were already raised. Bits 1 to 100 are thresholds in percent. Bits 0 and 101
/// stand for the two other alerts: a forecast, and refused requests.
fn decode_crossed(percents: &[u32]) -> Result<u128, FieldError> {
    percents.iter().try_fold(0, |crossed, percent| match percent {
        0..=101 => Ok(crossed | 1 << percent),
        _ => Err(FieldError::new("crossed", format!("has {percent} percent"))),
    })
}
