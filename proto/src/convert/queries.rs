//! Converts the answers to queries to protobuf: quotas, statements and audits.
//!
//! A *drain* shows the reservations and debts that remain from plan versions that were rolled back.

use std::collections::HashMap;

use holdfast_ledger::adjust::Boost;
use holdfast_ledger::event::Statement;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::query::{
    AuditReport, Drain, DrainDebt, EpochStatement, QuotaLine, RolledBack, Violation,
};
use holdfast_ledger::record::{Columns, Freeze, FreezeCause, Header};
use holdfast_ledger::unit::Unit;

use crate::convert::answers::encode_digest;
use crate::convert::operators::encode_scope;
use crate::records::named_columns;
use crate::table::{Encode, convert, encode, field_types};
use crate::v1;
use crate::words::Word;

convert! {
    QuotaLine <=> QuotaLine {
        limit as limit_id, level, unit, user, route, model, region, labels, lane as shadow, used, held,
        in_shards, disputed, limit_amount as limit, remaining, lasting, ratio_ppm, tier, debt, suspended, frozen,
        closed, stopped, refusing, amount, reset_at_ms, generation, epoch_start_ms, boosts;
        encode { unit_name: None }
    }
    Boost <=> RunningBoost { id, amount, until_ms }
}

encode! {
    EpochStatement => EpochStatement {
        lineage as subject, unit, epoch_start_ms, generation, used, held, columns,
    }
    Statement => HistoryStatement {
        lineage as subject, unit, generation, epoch_start_ms, columns;
        ledger_only { at_ms }
        encode { shadow: lineage.lane.to_wire() }
    }
}

field_types! { Columns as HashMap<String, String>: |it| encode_nonzero_columns(it); }

impl From<&Freeze> for v1::FreezeInForce {
    fn from(Freeze { scope, labels, at_ms, cause }: &Freeze) -> Self {
        let head = v1::FreezeInForce {
            scope: Some(encode_scope(scope, labels)),
            at_ms: *at_ms,
            ..Default::default()
        };
        match cause {
            FreezeCause::Operator { actor, reason } => {
                v1::FreezeInForce { actor: Some(actor.to_string()), reason: reason.clone(), ..head }
            }
            FreezeCause::Breach { reservation, limit, level: _, unit, used } => v1::FreezeInForce {
                limit: Some(limit.to_string()),
                reservation: Some(reservation.to_string()),
                unit: unit.number(),
                used: *used,
                ..head
            },
        }
    }
}

/// The columns that are not 0, by name.
fn encode_nonzero_columns(columns: &Columns) -> HashMap<String, String> {
    let named = named_columns(columns).into_iter().filter(|(_, sum)| *sum != 0);
    named.map(|(name, sum)| (name.to_owned(), sum.to_string())).collect()
}

impl From<&Drain> for v1::RollbackStatus {
    fn from(drain: &Drain) -> Self {
        let Drain {
            generation,
            rolled_back: RolledBack { restored, first },
            at_ms,
            actor,
            reserved,
            started,
            usage_unknown,
            held,
            debts,
        } = drain;
        let held = Unit::ALL.into_iter().zip(held).filter(|(_, held)| **held > 0);
        let debt = |(limit, owed): (&LimitId, &DrainDebt)| v1::DrainDebt {
            limit: limit.as_str().to_owned(),
            lineages: owed.lineages,
            debt: owed.debt.to_string(),
        };
        v1::RollbackStatus {
            generation: *generation,
            restored: *restored,
            first: *first,
            last: generation.saturating_sub(1),
            at_ms: *at_ms,
            actor: actor.as_str().to_owned(),
            drained: drain.is_done(),
            reserved: *reserved,
            started: *started,
            usage_unknown: *usage_unknown,
            held: held
                .map(|(unit, held)| v1::WideAmount { unit: unit.number(), amount: held.to_string() })
                .collect(),
            debts: debts.iter().map(debt).collect(),
        }
    }
}

/// Encodes the result of a member's audit.
pub fn encode_audit(node_id: u64, header: &Header, report: &AuditReport) -> v1::AuditResponse {
    let AuditReport { ok, revision, digest, accounts, open_reservations, sums, violations } = report;
    let mut columns = Vec::new();
    for (unit, sums) in Unit::ALL.into_iter().zip(sums) {
        for (column, sum) in named_columns(sums) {
            columns.push(v1::ColumnSum {
                unit: unit.number(),
                column: column.to_owned(),
                sum: sum.to_string(),
            });
        }
    }
    v1::AuditResponse {
        node_id,
        ok: *ok,
        revision: *revision,
        digest: encode_digest(*digest),
        clock_ms: header.clock_ms,
        generation: header.generation,
        rules_version: header.rules_version,
        accounts: *accounts,
        reservations_open: *open_reservations,
        sums: columns,
        violations: violations.iter().map(encode_violation).collect(),
    }
}

fn encode_violation(Violation { rule, place, detail }: &Violation) -> v1::Violation {
    v1::Violation { invariant: format!("{rule:?}"), text: format!("{place}: {detail}") }
}
