//! Freeze: an operator stops admissions for a subject on one route or on all, until an operator lifts the freeze.

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::{Book, CountChange, RowKind, hash_freeze};
use crate::command::Freeze;
use crate::event::EventKind;
use crate::labels::Labels;
use crate::plan::LabelSource;
use crate::record::{self, FreezeCause, FreezeKind, FreezeScope};
use crate::rules::FREEZE_KINDS;

impl Book {
    pub(super) fn apply_freeze(&mut self, freeze: &Freeze) -> Result<Answer, Refusal> {
        self.check_freeze(&freeze.scope, &freeze.labels)?;
        let Freeze { scope, actor, reason, labels } = freeze.clone();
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

    fn check_freeze(&self, scope: &FreezeScope, labels: &Labels) -> Result<(), Refusal> {
        let tenant = scope.tenant.clone();
        let whole = match scope.kind {
            FreezeKind::Ordinary => return self.check_ordinary_freeze(scope, labels),
            FreezeKind::Close => Some(FreezeScope::of_close(tenant)),
            FreezeKind::Person => scope.user.clone().map(|user| FreezeScope::of_person(tenant, user)),
        };
        if whole.as_ref() != Some(scope) || !labels.is_empty() {
            return Err(invalid(
                "kind",
                "is only for all requests of a tenant or a person, with the route *",
            ));
        }
        Ok(())
    }

    fn check_ordinary_freeze(&self, scope: &FreezeScope, labels: &Labels) -> Result<(), Refusal> {
        let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
        let is_for_all_routes = scope.only_route().is_none() && self.header.rules_version >= FREEZE_KINDS;
        if !is_for_all_routes && plan.route(&scope.route).is_none() {
            // A misspelt name would freeze nothing, without anybody noticing.
            return Err(invalid("route", format!("the active plan has no route {:?}", scope.route)));
        }
        if labels.iter().count() > 1 {
            return Err(invalid("labels", "a freeze has at most one label"));
        }
        self.check_key_label(Some(&scope.tenant), labels)?;
        let Some((name, _)) = labels.iter().next() else { return Ok(()) };
        match plan.source_of(name) {
            None => Err(invalid("labels", format!("the active plan has no label {name}"))),
            Some(LabelSource::Tenant) => Err(invalid(
                "labels",
                format!(
                    "{name} is the same for a whole tenant; freeze the tenant, or set the amount of the group to 0"
                ),
            )),
            Some(LabelSource::Credential | LabelSource::Caller) => Ok(()),
        }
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
