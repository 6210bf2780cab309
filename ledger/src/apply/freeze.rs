//! Freeze: an operator stops admissions for a subject and route, until an operator lifts the freeze.

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::{Book, CountChange, RowKind, hash_freeze};
use crate::command::Freeze;
use crate::event::EventKind;
use crate::labels::Labels;
use crate::plan::LabelSource;
use crate::record::{self, FreezeCause};

impl Book {
    pub(super) fn apply_freeze(&mut self, freeze: &Freeze, labels: Labels) -> Result<Answer, Refusal> {
        let plan = self.plan().ok_or_else(no_plan_refusal)?;
        if plan.plan.route(&freeze.scope.route).is_none() {
            // A misspelt name would freeze nothing, without anybody noticing.
            return Err(invalid("route", format!("the active plan has no route {:?}", freeze.scope.route)));
        }
        if labels.iter().count() > 1 {
            return Err(invalid("labels", "a freeze has at most one label"));
        }
        if let Some((name, _)) = labels.iter().next() {
            match plan.plan.source_of(name) {
                None => return Err(invalid("labels", format!("the active plan has no label {name}"))),
                Some(LabelSource::Tenant) => {
                    return Err(invalid(
                        "labels",
                        format!(
                            "{name} is the same for a whole tenant; freeze the tenant, or set the amount of the group to 0"
                        ),
                    ));
                }
                Some(LabelSource::Credential | LabelSource::Caller) => {}
            }
        }
        let Freeze { scope, actor, reason } = freeze.clone();
        let changed = self.insert_freeze(record::Freeze {
            scope: scope.clone(),
            labels: labels.clone(),
            at_ms: self.header.clock_ms,
            cause: FreezeCause::Operator { actor: actor.clone(), reason: reason.clone() },
        });
        if changed {
            self.push_event(EventKind::Frozen { scope, labels, actor, reason });
        }
        Ok(Answer::Frozen { changed })
    }

    /// False: the scope is frozen already. The earlier freeze stays, with its cause.
    pub(super) fn insert_freeze(&mut self, freeze: record::Freeze) -> bool {
        let key = (freeze.scope.clone(), freeze.labels.clone());
        if self.freezes.contains_key(&key) {
            return false;
        }
        self.small_sum = self.small_sum.wrapping_add(hash_freeze(&freeze));
        self.derived.shares.count(Some(&freeze.scope.tenant), RowKind::Freeze, CountChange::Added);
        self.freezes.insert(key, freeze);
        true
    }
}
