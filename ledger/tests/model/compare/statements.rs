//! Compares the statements of ended epochs in book and model.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Labels};

use super::{check_reader, reader_of, readers};
use crate::naive::Model;
use crate::subject::{Dimension, Key};
use crate::usage_record::UsageRecord;

/// Used and held amounts by lineage and start of the epoch.
type EpochFigures = BTreeMap<(Key, u64), (i128, i128)>;

/// Compares every ended epoch of all tenants and users at an instant, but not those of values that have ended.
pub fn compare_statements(
    book: &Book,
    record: &UsageRecord,
    model: &mut Model,
    at_ms: u64,
) -> Result<(), String> {
    let mut shown = EpochFigures::new();
    let labelled: BTreeSet<_> = model.units.keys().filter_map(reader_of).collect();
    for (tenant, user, labels) in readers().map(|(tenant, user)| (tenant, user, Labels::NONE)).chain(labelled)
    {
        let mut draft = book.draft_statements(
            QuerySubject { tenant: Some(&tenant), user: user.as_ref(), labels: &labels },
            at_ms,
        );
        for statement in &record.statements {
            draft.add(statement);
        }
        for of in book.finish_statements(draft).iter().filter(|of| (of.used, of.held) != (0, 0)) {
            let (key, figures) = (Key::from(&*of.lineage), (i128::from(of.used), i128::from(of.held)));
            check_reader(&key, &tenant, user.as_ref())?;
            if key.subject.labels() != labels || model.has_ended(&key) {
                continue;
            }
            if shown.insert((key, of.epoch_start_ms), figures).is_some_and(|other| other != figures) {
                return Err(format!("at {at_ms} readers see different figures of {of:?}"));
            }
        }
    }
    // Figures of statements have 64 bits and saturate.
    let cut = |amount: i128| amount.min(i128::from(u64::MAX));
    let mut wanted = EpochFigures::new();
    for key in model.keys() {
        if key.lane == Lane::Enforced && key.subject.has(Dimension::Tenant) && !model.has_ended(&key) {
            let ended = model.balance(&key, at_ms).ended(at_ms).into_iter();
            wanted.extend(ended.map(|(start, used, held)| ((key.clone(), start), (cut(used), cut(held)))));
        }
    }
    if !wanted.is_empty() {
        model.seen.insert("ended epoch");
    }
    if shown == wanted {
        return Ok(());
    }
    Err(format!("at {at_ms} the book's ended epochs are\n{shown:#?}\nand the model's\n{wanted:#?}"))
}
