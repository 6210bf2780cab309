//! Compares the quotas of book and model.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::plan::Limit;
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Labels, QuotaLine};

use super::{check_reader, reader_of, readers};
use crate::lineage::Balance;
use crate::naive::Model;
use crate::subject::{DEPARTMENT, Dimension, Key, Subject, scope_of};
use crate::verdict::{Figures, figures_of};

/// Compares every quota at an instant: each one that the book shows, and that none is missing.
pub fn compare_quotas(book: &Book, model: &Model, at_ms: u64) -> Result<(), String> {
    let mut quotas = BTreeMap::new();
    for quota in [Lane::Enforced, Lane::Shadow].into_iter().flat_map(|lane| book.quota_global(lane, at_ms)) {
        quotas.insert(Key::of_quota(None, &quota), quota);
    }
    check_complete(model, &Subject::default(), &quotas, at_ms)?;
    let labelled: BTreeSet<_> = model.units.keys().filter_map(reader_of).collect();
    for (tenant, user, labels) in readers().map(|(tenant, user)| (tenant, user, Labels::NONE)).chain(labelled)
    {
        let subject_of_query = QuerySubject { tenant: Some(&tenant), user: user.as_ref(), labels: &labels };
        let own = [Lane::Enforced, Lane::Shadow]
            .map(|lane| book.quota_part_of(subject_of_query, lane, at_ms, None, usize::MAX).0)
            .concat();
        let own: BTreeMap<_, _> =
            own.into_iter().map(|quota| (Key::of_quota(Some(&tenant), &quota), quota)).collect();
        let reader = Subject::default().with(Dimension::Tenant, tenant.as_str()).with_labels(&labels);
        let reader = user.iter().fold(reader, |reader, user| reader.with(Dimension::User, user.as_str()));
        check_complete(model, &reader, &own, at_ms)?;
        for (key, quota) in own {
            check_reader(&key, &tenant, user.as_ref())?;
            if let Some(other) = quotas.insert(key, quota.clone()).filter(|other| *other != quota) {
                return Err(format!("at {at_ms} readers see different lines:\n{quota:?}\n{other:?}"));
            }
        }
    }
    for (key, quota) in &quotas {
        let balance = model.balance(key, at_ms);
        let disputed = u64::try_from(model.disputed_on(key)).unwrap_or(u64::MAX);
        let (shown, wanted) = ((shown(quota, &balance), quota.disputed), (wanted(&balance), disputed));
        if shown != wanted {
            return Err(format!(
                "at {at_ms} the book shows {key} as\n{shown:?}\nand the model as\n{wanted:?}\n{quota:?}\n{balance:?}"
            ));
        }
    }
    Ok(())
}

/// Checks that a reader has every quota of its level. An enforced limit that is keyed by its level only always has one.
/// Other lineages need one only while something is booked on them.
fn check_complete(
    model: &Model,
    reader: &Subject,
    quotas: &BTreeMap<Key, QuotaLine>,
    at_ms: u64,
) -> Result<(), String> {
    let is_level = |dimension| matches!(dimension, Dimension::Tenant | Dimension::User);
    let limits = model.plan().into_iter().flat_map(|plan| &plan.limits);
    let plain = limits.filter(|limit: &&Limit| scope_of(limit).into_iter().all(is_level));
    let plain = plain.filter_map(|limit| Key::of(limit, reader, Lane::Enforced));
    let with_tenant_labels = model.with_tenant_labels(reader.clone());
    let is_for_it = |key: &Key| {
        let limit = model.plan().and_then(|plan| plan.limit(&key.limit));
        key.subject.only(|of| of.label().is_some()).covers(reader)
            && limit.is_none_or(|limit| {
                with_tenant_labels.is_in(&limit.audience, |of| with_tenant_labels.has(of) || of == DEPARTMENT)
            })
    };
    let is_missing = |key: &Key| {
        key.subject.has(Dimension::Tenant) == reader.has(Dimension::Tenant)
            && !quotas.contains_key(key)
            && key.subject.only(is_level).covers(reader)
            && (!reader.has(Dimension::Tenant) || is_for_it(key))
    };
    let stands = |key: &Key| {
        let balance = model.balance(key, at_ms);
        let is_used = balance.epoch.is_some() && balance.spent > 0;
        balance.rule.is_some() && (balance.held > 0 || is_used || balance.debt > 0)
    };
    let booked = model.units.keys().filter(|key| is_missing(key) && stands(key)).cloned();
    match plain.filter(is_missing).chain(booked).next() {
        Some(key) => Err(format!("at {at_ms} the book has no quota line of {key}")),
        None => Ok(()),
    }
}

/// What is compared of a quota: figures, epoch and reset.
type QuotaFigures = (Figures, Option<u64>, Option<u64>);

fn shown(quota: &QuotaLine, balance: &Balance) -> QuotaFigures {
    let is_period = balance.epoch.is_some();
    let figures = (
        quota.limit_amount.map(i128::from),
        quota.remaining.map(i128::from),
        i128::from(quota.held),
        is_period.then_some(i128::from(quota.used)),
        i128::from(quota.debt),
        i128::from(quota.lasting),
    );
    let epoch = |instant_ms: Option<u64>| instant_ms.filter(|_| is_period);
    (figures, epoch(quota.epoch_start_ms), epoch(quota.reset_at_ms))
}

fn wanted(balance: &Balance) -> QuotaFigures {
    // After a change of scope, the earlier lineage may still have a quota. It has no rule, so it never resets.
    let end = balance.epoch.map(|(_, end)| end).filter(|end| *end != u64::MAX && balance.rule.is_some());
    (figures_of(balance), balance.epoch.map(|(start, _)| start), end)
}
