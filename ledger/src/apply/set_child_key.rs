//! The command `SetChildKey`: a *parent* key makes a short-lived key for one task. The child's requests count as its parent's, with one
//! more label, whose value is the child's id. So the parent's limits and freezes cover all its children.
//!
//! Children are many and brief. So they write no events, which would push the acts of operators out of the book, and their amounts
//! begin only [quiet generations](crate::record::Header::quiet_generations). An expired child is removed with all that names it.

use std::sync::Arc;

use super::invalid;
use super::request_checks::no_plan_refusal;
use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::credential::{Credential, CredentialRow, KeyOptions, SetChildKey, is_child_id};
use crate::ids::{ActorName, CredentialId, LimitId, TenantId};
use crate::labels::{KEY, Labels, LineageId, SetAmount};
use crate::limits::{
    CHILD_KEY_LEEWAY_MS, CHILD_KEY_LIFE_MS, CHILD_KEYS_EXPIRED_PER_ENTRY_MAX, CHILD_KEYS_MAX,
};
use crate::plan::{LabelSource, Override};
use crate::record::Lane;

impl Book {
    pub(super) fn apply_set_child_key(&mut self, set: &SetChildKey) -> Result<Answer, Refusal> {
        let SetChildKey { id, parent_secret_hash, secret_hash, expires_at_ms, amounts } = set;
        let parent = self.find_credential(parent_secret_hash, 0);
        let parent = parent.ok_or_else(|| invalid("parent", "does not work any more"))?;
        let (Some(label), Some(tenant)) = (&parent.options.makes_keys, parent.credential.holder.tenant())
        else {
            return Err(invalid("parent", "makes no keys; an operator can give it that option"));
        };
        if !is_child_id(id.as_str(), parent.id.as_str()) {
            return Err(invalid("id", format!("must be {}.NAME, and NAME has no dot", parent.id)));
        }
        let existing = self.credentials.get(id);
        match existing {
            None => self.check_room_for_child(&parent.id)?,
            Some(row) if row.options.parent.as_ref() == Some(&parent.id) => {}
            Some(_) => return Err(invalid("id", "belongs to another key; choose another name")),
        }
        // Only one label may have the id, so that the child's own label can be found by it.
        if parent.options.labels.iter().any(|(_, value)| value == id.as_str()) {
            return Err(invalid("id", "is the value of a label of the parent; choose another name"));
        }
        self.check_secret("secret_hash", id, secret_hash)?;
        let expires_at_ms = self.choose_child_expiry(label, *expires_at_ms)?;

        let own_label = Labels::from_sorted([(label.as_str(), id.as_str())]);
        let actor =
            ActorName::new(parent.id.as_str()).map_err(|error| invalid("parent", error.to_string()))?;
        let amounts =
            amounts.iter().map(|amount| self.check_child_amount(tenant, &own_label, amount, &actor));
        let amounts: Vec<SetAmount> = amounts.collect::<Result<_, _>>()?;
        let mut earlier = self.generations.amounts.list_with_label(tenant, label, id.as_str());
        earlier.retain(|subject| amounts.iter().all(|amount| amount.subject != *subject));

        let set_at_ms = self.header.clock_ms;
        let row = CredentialRow {
            id: id.clone(),
            credential: Credential {
                secret_hash: *secret_hash,
                holder: parent.credential.holder.clone(),
                label: String::new(),
                expires_at_ms: Some(expires_at_ms),
            },
            options: KeyOptions {
                forward_only: true,
                labels: parent.options.labels.joined(&own_label),
                parent: Some(parent.id.clone()),
                ..KeyOptions::default()
            },
            created_at_ms: existing.map_or(set_at_ms, |row| row.created_at_ms),
            set_at_ms,
            actor: actor.clone(),
        };
        self.put_credential(row);
        self.remove_child_amounts(earlier, &actor);
        for amount in &amounts {
            self.set_amount_quietly(amount);
        }
        Ok(Answer::Credential { changed: true })
    }

    /// Refuses the id of a child as the label `key`. No request has that label, so a freeze or an amount would have no effect.
    ///
    /// # Errors
    /// The refusal names the label that has the child's id.
    pub fn check_key_label(&self, tenant: Option<&TenantId>, labels: &Labels) -> Result<(), Refusal> {
        let row = labels.get(KEY).and_then(|id| self.credentials.get(&CredentialId::new(id).ok()?));
        let own = row.filter(|row| row.credential.holder.tenant() == tenant);
        match own.and_then(|row| Some((&row.id, row.find_child_label()?))) {
            Some((id, label)) => {
                Err(invalid("labels", format!("{id} is a child key; name it with the label {label}={id}")))
            }
            None => Ok(()),
        }
    }

    /// Checks the options of a key that makes keys.
    pub(super) fn check_parent(&self, label: &str, options: &KeyOptions) -> Result<(), Refusal> {
        self.find_child_life_ms_max(label)?;
        if options.names_users {
            return Err(invalid("makes_keys", "is not possible for a key that names users"));
        }
        if options.labels.get(label).is_some() {
            return Err(invalid(
                "labels",
                format!("cannot have {label}, since that label names the key's children"),
            ));
        }
        Ok(())
    }

    /// The `idle` of the children's label. If a child lived longer, its usage could end before it.
    fn find_child_life_ms_max(&self, label: &str) -> Result<u64, Refusal> {
        let declared = self.plan().ok_or_else(no_plan_refusal)?.plan.labels.get(label);
        let fitting = declared
            .filter(|declared| declared.source == LabelSource::Credential && declared.values.is_empty());
        fitting.and_then(|declared| declared.idle_ms).ok_or_else(|| {
            let problem =
                format!("needs this line under the plan's labels: `{label}: {{from: credential, idle: 1d}}`");
            invalid("makes_keys", problem)
        })
    }

    fn check_room_for_child(&self, parent: &CredentialId) -> Result<(), Refusal> {
        if self.list_children(parent).count() >= CHILD_KEYS_MAX {
            let problem = format!("has {CHILD_KEYS_MAX} children; remove some, or give them a shorter life");
            return Err(invalid("parent", problem));
        }
        // All tenants share the table, and the other half stays for the keys of operators and people.
        if self.credentials.len() >= self.credentials_max() / 2 {
            return Err(Refusal::Overloaded { ceiling: "credentials" });
        }
        Ok(())
    }

    fn choose_child_expiry(&self, label: &str, asked_ms: Option<u64>) -> Result<u64, Refusal> {
        let now_ms = self.header.clock_ms;
        let life_ms_max = self.find_child_life_ms_max(label)?;
        let latest_ms = now_ms.saturating_add(life_ms_max);
        match asked_ms {
            Some(end_ms) if end_ms <= now_ms => Err(invalid("expires_at_ms", "has passed")),
            Some(end_ms) if end_ms > latest_ms.saturating_add(CHILD_KEY_LEEWAY_MS) => {
                let seconds = life_ms_max / 1_000;
                let problem = format!(
                    "is too late; a child lives at most {seconds} s, the `idle` of the label {label}"
                );
                Err(invalid("expires_at_ms", problem))
            }
            _ => Ok(asked_ms.unwrap_or(now_ms.saturating_add(CHILD_KEY_LIFE_MS)).min(latest_ms)),
        }
    }

    /// Any amount is allowed, because the parent's limits still apply.
    fn check_child_amount(
        &self,
        tenant: &TenantId,
        own_label: &Labels,
        (limit, amount): &(LimitId, Override),
        actor: &ActorName,
    ) -> Result<SetAmount, Refusal> {
        let declared = self.plan().and_then(|published| published.plan.limit(limit));
        if let Some((label, _)) = own_label.iter().next()
            && declared.is_some_and(|declared| !declared.is_keyed_by(label))
        {
            let problem = format!(
                "can name only limits whose scope has the label {label}, and {limit} is not one of them"
            );
            return Err(invalid("amounts", problem));
        }
        let subject = LineageId {
            limit: limit.clone(),
            tenant: Some(tenant.clone()),
            user: None,
            dimensions: own_label.clone(),
            lane: Lane::Enforced,
        };
        let set = SetAmount { subject: Arc::new(subject), amount: Some(*amount), actor: actor.clone() };
        self.check_amount(&set)?;
        Ok(set)
    }

    pub(super) fn remove_children(&mut self, parent: &CredentialId, actor: &ActorName) {
        for id in Vec::from_iter(self.list_children(parent).map(|row| row.id.clone())) {
            if let Some(row) = self.take_credential(&id) {
                self.clear_child(&row, actor);
            }
        }
    }

    pub(crate) fn remove_expired_children(&mut self, now_ms: u64) {
        let due = self.derived.children_due.iter().take_while(|(end_ms, _)| *end_ms <= now_ms);
        for id in Vec::from_iter(due.take(CHILD_KEYS_EXPIRED_PER_ENTRY_MAX).map(|(_, id)| id.clone())) {
            if let Some(row) = self.take_credential(&id) {
                self.clear_child(&row, &row.actor);
            }
        }
    }

    /// If a removed key was a child, removes its amounts and its freezes.
    pub(super) fn clear_child(&mut self, row: &CredentialRow, actor: &ActorName) {
        let (Some(label), Some(tenant)) = (row.find_child_label(), row.credential.holder.tenant()) else {
            return;
        };
        let id = row.id.as_str();
        self.remove_child_amounts(self.generations.amounts.list_with_label(tenant, label, id), actor);
        self.lift_key_freezes(tenant, actor, |labels| labels.get(label) == Some(id));
    }

    fn remove_child_amounts(&mut self, subjects: Vec<Arc<LineageId>>, actor: &ActorName) {
        for subject in subjects {
            self.set_amount_quietly(&SetAmount { subject, amount: None, actor: actor.clone() });
        }
    }
}
