//! Which names the models of a call have, by the manual's rules, while plans and aliases change.

use std::collections::BTreeSet;

use super::evidence::Evidence;
use super::trace::{Role, Trace};
use crate::case::acts::{Act, PlanEdit};
use crate::case::names::{Model, is_alias, list_forms};
use crate::case::setup::{Setup, Upstream};
use crate::history::Attempt;

impl Evidence<'_> {
    fn list_all_setups(&self) -> Vec<&Setup> {
        self.timeline.list_setups(&(0..=u64::MAX))
    }

    /// All models that a name has stood for at some time, in any spelling.
    pub fn find_models(&self, name: &str) -> BTreeSet<Model> {
        self.list_all_setups().into_iter().flat_map(|setup| setup.find_models(name)).collect()
    }

    /// Whether the provider's model had this name under each setup that the call may have met.
    pub fn surely_names(&self, trace: &Trace<'_>, name: &str, sent_name: &str) -> bool {
        self.list_setups(trace).iter().all(|setup| setup.list_names(sent_name).contains(name))
    }

    pub fn may_name(&self, trace: &Trace<'_>, name: &str) -> bool {
        let named = self.find_models(name);
        self.list_candidates(trace).iter().any(|(_, candidate)| named.contains(&candidate.model))
    }

    /// Whether one reservation may cover several models or spellings: the call has an idempotency key, and asks for their alias.
    pub fn shares_reservation(&self, trace: &Trace<'_>) -> bool {
        let requested = self.list_candidates(trace).into_iter().filter(|(role, _)| *role == Role::Requested);
        let sent_names: BTreeSet<String> = requested.map(|(_, candidate)| candidate.sent_name).collect();
        trace.request.has_key() && sent_names.len() > 1
    }

    /// Whether a limit names an alias of the attempt's model. Gateways may then count the model under that alias.
    pub fn limits_alias_of(&self, attempt: &Attempt) -> bool {
        let mut names = self.timeline.last_setup().limits.iter().filter_map(|limit| limit.model.as_deref());
        names.any(|name| {
            is_alias(name) && self.find_models(name).into_iter().any(|model| attempt.is_of(model))
        })
    }

    /// Attempts for which this name is equal share their balance in a limit with `+model`. It is the plain name, unless the
    /// spelling has an entry, a limit or an alias at some time.
    pub fn find_balance_name<'a>(&self, sent_name: &'a str) -> &'a str {
        let is_set_apart = self.list_all_setups().iter().any(|setup| {
            list_forms(sent_name).into_iter().any(|form| setup.spelling_prices.contains_key(form))
                || setup.limits.iter().any(|limit| limit.model.as_deref() == Some(sent_name))
                || setup.upstreams.iter().flat_map(Upstream::list_aliases).any(|(_, name)| name == sent_name)
        });
        match Model::find(sent_name) {
            Some(model) if !is_set_apart => model.name(),
            _ => sent_name,
        }
    }

    /// Whether an edit before the call's end concerned the attempt's model, and its answers are counted under several names.
    pub fn may_be_renamed(&self, trace: &Trace<'_>, attempt: &Attempt) -> bool {
        let Some(model) = Model::find(&attempt.model) else { return false };
        let concerns_model = |act: &Act| match act {
            Act::Publish(PlanEdit::AddLimit(limit)) => {
                limit.model.as_ref().is_some_and(|name| self.find_models(name).contains(&model))
            }
            Act::Publish(PlanEdit::AddPrice(spelling, _)) => Model::find(spelling) == Some(model),
            // A date is a separate model only while its price differs.
            Act::Publish(PlanEdit::SetPrice(changed, _)) => {
                *changed == model
                    && self.timeline.last_setup().spelling_prices.contains_key(model.dated_name())
            }
            Act::AddAlias | Act::RemoveUpstream(_) => self.limits_alias_of(attempt),
            _ => false,
        };
        let is_edited = self
            .history
            .acts
            .iter()
            .any(|done| done.began_ms <= *trace.span.end() && concerns_model(&done.act));
        let mut counted_names = BTreeSet::new();
        for other in &self.traces {
            if other.find_delivered().is_some_and(|answer| answer.is_of(model)) {
                counted_names.extend(other.rows.iter().filter(|row| row.has_usage()).map(|row| &row.model));
            }
        }
        is_edited && counted_names.len() > 1
    }
}
