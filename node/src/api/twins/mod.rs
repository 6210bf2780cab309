//! Keeps an operator's act from missing its target because of a name's spelling. A *twin* is a name that the book does
//! not know, and that differs from a known one only in case, spaces or invisible characters.
//!
//! An act that stops or changes something is refused for a twin. An act that creates a name is not: its caller asks
//! `Search.Twins` and shows a warning. The book is not involved, and requests of callers are never checked.
//!
//! Only names in the caller's reach count as known, so an answer tells nothing about other tenants.

mod comparison;
mod scans;
mod tables;

use holdfast_ledger::credential::Holder;
use holdfast_ledger::ids::{CredentialId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::LabelSource;
use holdfast_ledger::{Adjust, Adjustment, Book, Command};
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tokio::time::Instant;

use self::comparison::{Comparison, Names, is_generated_id};
pub(super) use self::comparison::{fold, quote_visibly};
pub(crate) use self::scans::TwinScans;
use super::Context;
use super::access::{self, Permissions, REPORTS};
use crate::limits::{TWIN_LOOKS_MAX, TWIN_SUBJECTS_MAX};

/// Compares one part of a table. It gets the position that its last call has returned, and returns `None` at the end.
type ReadPart<P> = fn(&mut Comparison, Permissions<'_>, &Book, Option<P>) -> Option<P>;

impl Context {
    /// Refuses a command that would stop or change a twin.
    pub(super) async fn refuse_twins_in(&self, command: &Command, at: Instant) -> Result<(), Failure> {
        let labels = command.labels();
        let adjusted;
        let generated;
        let names = match command {
            Command::Freeze(freeze) => self.omit_priced_model(Names::from_freeze(&freeze.scope, labels)),
            Command::Unfreeze(lift) => self.omit_priced_model(Names::from_freeze(&lift.scope, labels)),
            Command::SetAmount(set) if set.amount.is_some() => {
                generated = self.list_generated_labels(&set.subject);
                Names { skipped_labels: &generated, ..Names::from_lineage(&set.subject) }
            }
            Command::SetAmount(unset) => Names::from_lineage(&unset.subject),
            Command::Adjust(adjust) if !is_reported_usage(adjust) => {
                adjusted = LineageId::new(&adjust.lineage, labels);
                Names::from_lineage(&adjusted)
            }
            Command::SetTenant(set) if set.record.is_none() => Names::from_subject(&set.tenant, None),
            Command::SetTenantLabels(set) => Names::from_subject(&set.tenant, None),
            Command::SetWebhook(set) if !set.tenant.is_platform() => Names::from_subject(&set.tenant, None),
            Command::RemoveCredential(remove) => Names { key: Some(remove.id.as_str()), ..Names::default() },
            _ => return Ok(()),
        };
        self.refuse_twins(names, matches!(command, Command::Freeze(_)), at).await?;
        match command {
            // What was set under the wrong tenant can still be removed.
            Command::Unfreeze(_) => Ok(()),
            Command::SetAmount(set) if set.amount.is_none() => Ok(()),
            _ => self.find_misplaced_key(names).map_or(Ok(()), Err),
        }
    }

    /// The callers' labels whose value is a generated id. A program may set a budget for each new run, and a search for
    /// each new id would keep the node scanning.
    fn list_generated_labels<'a>(&self, subject: &'a LineageId) -> Vec<&'a str> {
        self.replica().read(|book| {
            let is_open = |name: &str| {
                let label = book.plan().and_then(|published| published.plan.labels.get(name));
                label.is_some_and(|label| label.source == LabelSource::Caller && label.values.is_empty())
            };
            let generated =
                subject.each_label().filter(|(name, value)| is_open(name) && is_generated_id(value));
            generated.map(|(name, _)| name).collect()
        })
    }

    /// The refusal of an act that names a key together with another tenant than its own.
    fn find_misplaced_key(&self, names: Names<'_>) -> Option<Failure> {
        let id = CredentialId::new(names.key?).ok()?;
        let named = names.tenant?;
        self.read_with_permissions(|permissions, book| {
            let row = book.credential(&id).filter(|row| permissions.sees_key(row))?;
            let Holder::Tenant { tenant, .. } = &row.credential.holder else { return None };
            if let Some(label) = row.find_child_label() {
                let message = format!(
                    "the requests of the child {id} have its parent's key, so this would not affect it; use the label {label}={id}"
                );
                return Some(Failure::new(ErrorReason::Invalid, message));
            }
            let own = quote_visibly(tenant.as_str());
            let message = format!(
                "the key {id} belongs to the tenant {own}, so this would not affect it; name that tenant"
            );
            (tenant.as_str() != named).then(|| Failure::new(ErrorReason::Invalid, message))
        })
    }

    /// Refuses an act on a person whose name is a twin.
    pub(super) async fn refuse_twin_person(&self, user: &UserId, at: Instant) -> Result<(), Failure> {
        self.refuse_twins(Names { user: Some(user.as_str()), ..Names::default() }, false, at).await
    }

    /// The twins among the names of some subjects.
    pub(super) async fn search_twins(
        &self,
        subjects: &[v1::TwinSubject],
        at: Instant,
    ) -> Result<Vec<v1::Twin>, Failure> {
        if subjects.len() > TWIN_SUBJECTS_MAX {
            return Err(
                FieldError::new("subjects", format!("has more than {TWIN_SUBJECTS_MAX} entries")).into()
            );
        }
        let labels = subjects.iter().map(|subject| decode_labels("labels", &subject.labels));
        let labels = labels.collect::<Result<Vec<_>, FieldError>>()?;
        let mut names = Vec::new();
        for (subject, labels) in subjects.iter().zip(&labels) {
            names.push(Names {
                tenant: subject.tenant.as_deref(),
                user: subject.user.as_deref(),
                key: subject.key.as_deref(),
                limit: subject.limit.as_deref(),
                labels: Some(labels),
                ..Names::default()
            });
        }
        self.wait_for_read_point(false, at).await?;
        Ok(self.find_twins(&names, false).await)
    }

    async fn refuse_twins(&self, names: Names<'_>, is_freeze: bool, at: Instant) -> Result<(), Failure> {
        if self.find_twins(&[names], is_freeze).await.is_empty() {
            return Ok(());
        }
        // This member may lack the entry that has created the name. Only a refusal pays for the round trip.
        self.wait_for_read_point(false, at).await?;
        match self.find_twins(&[names], is_freeze).await.into_iter().next() {
            Some(twin) => Err(Failure::new(ErrorReason::Invalid, twin.refusal)),
            None => Ok(()),
        }
    }

    async fn find_twins(&self, subjects: &[Names<'_>], is_freeze: bool) -> Vec<v1::Twin> {
        let mut comparison = Comparison::new(subjects, self.access.spelling);
        comparison.is_freeze = is_freeze;
        self.read_with_permissions(|permissions, book| {
            tables::look_up(&mut comparison, permissions, book, subjects);
        });
        if comparison.knows_all() {
            return Vec::new();
        }
        self.twin_scans.find_twins(access::caller(), comparison, |merged| self.scan_tables(merged)).await
    }

    async fn scan_tables(&self, mut comparison: Comparison) -> Comparison {
        self.read_with_permissions(|permissions, book| tables::read_plan(&mut comparison, permissions, book));
        self.scan_for_twins(&mut comparison, tables::read_keys).await;
        self.scan_for_twins(&mut comparison, tables::read_records).await;
        self.scan_for_twins(&mut comparison, tables::read_labels).await;
        self.scan_for_twins(&mut comparison, tables::read_webhooks).await;
        self.scan_for_twins(&mut comparison, tables::read_freezes).await;
        self.scan_for_twins(&mut comparison, tables::read_people).await;
        self.scan_for_twins(&mut comparison, tables::read_amounts).await;
        self.scan_for_twins(&mut comparison, tables::read_balances).await;
        comparison
    }

    /// Reads a table until all names are known.
    async fn scan_for_twins<P: Send>(&self, comparison: &mut Comparison, read: ReadPart<P>) {
        let mut position = None;
        for _ in 0..TWIN_LOOKS_MAX {
            if comparison.knows_all() {
                return;
            }
            let _turn = self.twin_scans.part_turn.lock().await;
            position = self.read_with_permissions(|permissions, book| {
                read(comparison, permissions, book, position.take())
            });
            tokio::task::yield_now().await;
            if position.is_none() {
                return;
            }
        }
    }

    /// Prices are found in any case, and the sender of a freeze also freezes the name that the prices list. So such a
    /// freeze does not miss its model.
    fn omit_priced_model<'a>(&self, names: Names<'a>) -> Names<'a> {
        let Some(model) = names.model else { return names };
        let is_priced = self.replica().read(|book| {
            let prices = book.plan().and_then(|published| published.plan.prices.as_ref());
            prices.is_some_and(|prices| prices.models.keys().any(|listed| listed.eq_ignore_ascii_case(model)))
        });
        if is_priced { Names { model: None, ..names } } else { names }
    }
}

/// Whether a gateway books what a caller has used. That must not be lost, however the caller spells its name.
fn is_reported_usage(adjust: &Adjust) -> bool {
    let is_operator = access::caller().is_none_or(|caller| caller.operator_name().is_some());
    matches!(adjust.what, Adjustment::Charge(_)) && (!is_operator || REPORTS.contains(&adjust.actor.as_str()))
}
