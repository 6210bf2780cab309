//! Checks the commands of tenant members and of leads. The Raft leader checks them against its book before it proposes
//! them. The ledger cannot do this when it applies a command, because it knows nothing of SSO tokens.
//!
//! The checks count keys and compare amounts, so they would be wrong if another such command were under way. These
//! commands therefore run one at a time, under a lock. To hold that lock is to have the *turn*. Each check sees a book
//! that has all earlier commands.

use std::collections::HashMap;
use std::time::Instant;

use holdfast_ledger::command::{SetCredential, SetKey, Unfreeze};
use holdfast_ledger::credential::KeyOptions;
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::{FreezeCause, Lane, LineageKey};
use holdfast_ledger::{Answer, Book, Command};
use holdfast_oidc::{ACTOR_PREFIX, Person, Settings};
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::{ErrorReason, Failure};
use tokio::sync::{Mutex, MutexGuard};

use super::leads::find_freeze_cause;
use super::reach::{Permissions, Scope, denied_failure};
use crate::api::{Context, failures};
use crate::limits::{PERSON_CHANGE_PAUSE, PERSON_CHANGES_AT_ONCE};
use crate::propose::ProposeError;

/// The lock that lets one such command run at a time. It also holds a rate limit: for each person, the time at which
/// their recent changes no longer count.
#[derive(Default)]
pub(super) struct ChangeTurns(Mutex<HashMap<ActorName, Instant>>);

/// No other command that needs a turn is proposed until it is dropped.
pub(in crate::api) type ChangeTurn<'a> = MutexGuard<'a, HashMap<ActorName, Instant>>;

/// What is needed to check a change that a member or a lead asks for.
pub(super) struct PersonCheck<'a> {
    pub(super) person: &'a Person,
    pub(super) permissions: Permissions<'a>,
    pub(super) book: &'a Book,
    pub(super) settings: &'a Settings,
    pub(super) now_ms: u64,
}

impl PersonCheck<'_> {
    pub(super) fn check(&self, command: &Command) -> Result<(), Failure> {
        let labels = command.labels();
        match command {
            Command::RemoveCredential(remove) => self.check_removal(remove),
            _ if self.person.is_frozen => Err(denied_failure(PERSON_FROZEN)),
            Command::SetKey(key) => {
                self.check_key(&key.set, Some(&key.options))?;
                self.check_key_amounts(key)
            }
            Command::SetCredential(set) => self.check_key(set, None),
            Command::SetKeyExpiry(set) => self.check_new_expiry(set),
            Command::SetAmount(set) => self.check_amount(&set.subject, set.amount),
            Command::Adjust(adjust) => {
                self.check_adjustment(&LineageId::new(&adjust.lineage, labels), adjust.what)
            }
            Command::Freeze(freeze) => self.check_freeze(&freeze.scope, labels),
            Command::Unfreeze(unfreeze) => self.check_unfreeze(&unfreeze.scope, labels),
            _ => Err(denied_failure(
                "a member's token is for forwarded requests only; it can neither reserve nor report",
            )),
        }
    }

    /// Checks each override that is set together with a key.
    fn check_key_amounts(&self, key: &SetKey) -> Result<(), Failure> {
        let tenant = key.set.credential.holder.tenant();
        let labels = KeyOptions::default().labels_of(&key.set.id);
        for (limit, amount) in &key.amounts {
            let limit = limit.clone();
            let tenant = tenant.cloned();
            let lane = Lane::Enforced;
            let tenant_lineage =
                LineageKey { limit, tenant, user: None, route: None, model: None, region: None, lane };
            self.check_amount(&LineageId::new(&tenant_lineage, &labels), Some(*amount))?;
        }
        Ok(())
    }
}

impl Context {
    /// Takes the lock if the current caller is a tenant member or a lead, and waits until the book has all earlier
    /// commands. Other callers get `None` at once. `at` is the deadline.
    pub(in crate::api) async fn take_turn(
        &self,
        at: tokio::time::Instant,
    ) -> Result<Option<ChangeTurn<'_>>, Failure> {
        let Some(caller) = super::caller().filter(|caller| matches!(caller.scope, Scope::Person(..))) else {
            return Ok(None);
        };
        let turn = self.count_change(&caller.name, at).await?;
        self.wait_for_read_point(false, at).await?;
        Ok(Some(turn))
    }

    /// Takes the lock, and counts one change of a person or a parent key.
    pub(super) async fn count_change(
        &self,
        name: &ActorName,
        at: tokio::time::Instant,
    ) -> Result<ChangeTurn<'_>, Failure> {
        let mut turn = self.next_turn(at).await?;
        // Changes have a rate limit, because each takes room in tables that all tenants share: events, adjustments and
        // old amounts.
        let now = Instant::now();
        // Each change moves the person's time one pause further into the future. If it is too far ahead, the change is
        // refused.
        turn.retain(|_, counts_until| *counts_until > now);
        let counts_until = turn.entry(name.clone()).or_insert(now);
        if *counts_until - now >= PERSON_CHANGE_PAUSE * PERSON_CHANGES_AT_ONCE {
            let message =
                format!("you have made {PERSON_CHANGES_AT_ONCE} changes in a short time; go on more slowly");
            let mut failure = Failure::new(ErrorReason::Overloaded, message);
            failure.facts.retry_after_ms = u64::try_from(PERSON_CHANGE_PAUSE.as_millis()).ok();
            return Err(failure);
        }
        *counts_until += PERSON_CHANGE_PAUSE;
        Ok(turn)
    }

    async fn next_turn(&self, at: tokio::time::Instant) -> Result<ChangeTurn<'_>, Failure> {
        let turn = tokio::time::timeout_at(at, self.access.turns.0.lock()).await;
        turn.map_err(|_| failures::from_propose_error(ProposeError::Late))
    }

    /// Proposes a key unless another key has its name. The ledger does not check this, so every caller creates keys
    /// under the lock.
    pub(in crate::api) async fn propose_new_key(
        &self,
        mut command: Command,
        at: tokio::time::Instant,
    ) -> Result<(Answer, u64), Failure> {
        let _turn = match self.take_turn(at).await? {
            Some(turn) => turn,
            None => {
                let turn = self.next_turn(at).await?;
                self.wait_for_read_point(false, at).await?;
                turn
            }
        };
        // Permissions are checked first, so that nobody learns of a key that they may not see.
        self.normalize_user_names(&mut command)?;
        if let Some(caller) = super::caller() {
            caller.check(&mut command, self)?;
        }
        let set = match &command {
            Command::SetKey(key) => Some(&key.set),
            Command::SetCredential(set) => Some(set),
            _ => None,
        };
        // With the same secret, it is the same call again.
        let is_taken = |set: &&SetCredential| {
            self.replica().read(|book| {
                book.credential(&set.id)
                    .is_some_and(|row| row.credential.secret_hash != set.credential.secret_hash)
            })
        };
        match set.filter(is_taken) {
            Some(set) => Err(Failure::new(ErrorReason::Conflict, format!("key {} exists already", set.id))),
            None => self.propose_in_turn(command, None, at).await,
        }
    }

    /// Proposes a freeze. If an operator freezes what a person has frozen before, the freeze becomes the operator's. Otherwise it would
    /// change nothing, and that person could lift it.
    pub(in crate::api) async fn propose_freeze(
        &self,
        mut command: Command,
        at: tokio::time::Instant,
    ) -> Result<(Answer, u64), Failure> {
        if self.access.tokens.is_none()
            || !self.read_with_permissions(|permissions, _| permissions.sees_all())
        {
            return self.propose_one(command, at).await;
        }
        let _turn = self.next_turn(at).await?;
        self.wait_for_read_point(false, at).await?;
        self.normalize_user_names(&mut command)?;
        if let Some(caller) = super::caller() {
            caller.check(&mut command, self)?;
        }
        let Command::Freeze(freeze) = &command else { return self.propose_one(command, at).await };
        let frozen_by_other_person =
            self.replica().read(|book| match find_freeze_cause(book, &freeze.scope, &freeze.labels) {
                Some(FreezeCause::Operator { actor, .. }) => {
                    actor.as_str().starts_with(ACTOR_PREFIX) && *actor != freeze.actor
                }
                _ => false,
            });
        if !frozen_by_other_person {
            return self.propose_one(command, at).await;
        }
        let scope = freeze.scope.clone();
        let actor = freeze.actor.clone();
        // The old freeze is lifted and the new one is set in one log entry, so that no request passes between them.
        let lift = Command::Unfreeze(Unfreeze {
            scope,
            actor,
            reason: "taken over by an operator".into(),
            labels: freeze.labels.clone(),
        });
        let (mut answers, first_revision) = self.propose_all(&[lift, command], at).await?;
        Ok((answers.pop().ok_or_else(failures::lost_answer)?, first_revision + 1))
    }
}
