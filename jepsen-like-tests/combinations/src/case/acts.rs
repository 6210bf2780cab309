//! What admins do during a case, the faults, and the events that start them.

use serde::{Deserialize, Serialize};

use super::names::{Caller, FRESH, Model};
use super::setup::{Limit, Price, Setup};

/// The event of a wave that starts an act or a fault. If it never comes, an act follows the wave, and a fault is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trigger {
    WaveBegins,
    AttemptRuns,
    SomebodyWaits,
    SomebodyIsRefused,
    /// A call with an idempotency key has ended, and its caller will repeat it.
    RepeatIsDue,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Act {
    /// On all routes.
    Freeze(Frozen),
    Unfreeze(Frozen),
    RemoveKey(String),
    FreezePerson(String),
    RemovePerson(String),
    /// For the balance of this caller.
    SetAmount {
        limit: Limit,
        caller: Caller,
        amount: u64,
    },
    Boost {
        limit: Limit,
        caller: Caller,
        amount: u64,
    },
    /// Refunds the last request that was answered.
    Refund,
    Publish(PlanEdit),
    /// Reloads both gateways without this upstream.
    RemoveUpstream(String),
    /// Reloads both gateways with the alias [`FRESH`].
    AddAlias,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frozen {
    pub tenant: String,
    pub user: Option<String>,
    /// A spelling or an alias.
    pub model: Option<String>,
}

impl Frozen {
    pub fn names(&self, caller: &Caller) -> bool {
        self.tenant == caller.tenant && self.user.as_ref().is_none_or(|user| *user == caller.user)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanEdit {
    SetPrice(Model, Price),
    /// Gives a dated name, or a cloud's name, its own entry.
    AddPrice(String, Price),
    AddLimit(Limit),
    Allow {
        key: String,
        names: Vec<String>,
    },
    EndDryRun,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// The ledger is silent for one gateway.
    CutOff {
        gateway: usize,
        for_ms: u64,
    },
    /// All nodes are stopped.
    Outage {
        for_ms: u64,
    },
    KillLeader,
    /// The gateway starts again at once, with its journal.
    KillGateway {
        gateway: usize,
    },
}

impl Setup {
    /// The setup after an act. `None` if the act changes neither the plan nor the configuration.
    pub fn after(&self, act: &Act) -> Option<Setup> {
        let mut next = self.clone();
        match act {
            Act::Publish(PlanEdit::SetPrice(model, price)) => _ = next.prices.insert(*model, *price),
            Act::Publish(PlanEdit::AddPrice(spelling, price)) => {
                _ = next.spelling_prices.insert(spelling.clone(), *price)
            }
            Act::Publish(PlanEdit::AddLimit(limit)) => next.limits.push(limit.clone()),
            Act::Publish(PlanEdit::Allow { key, names }) => {
                _ = next.allowed.insert(key.clone(), names.clone())
            }
            Act::Publish(PlanEdit::EndDryRun) => next.routes.is_dry_run = false,
            Act::RemoveUpstream(name) => next.remove_upstream(name),
            Act::AddAlias => next.add_alias(),
            _ => return None,
        }
        Some(next)
    }

    fn add_alias(&mut self) {
        for upstream in self.upstreams.iter_mut().filter(|upstream| upstream.models.contains(&Model::Large)) {
            upstream.aliases.insert(FRESH.to_owned(), Model::Large);
        }
    }

    /// A gateway refuses fallbacks from or to a name that no upstream has, so these go too.
    fn remove_upstream(&mut self, name: &str) {
        self.upstreams.retain(|upstream| upstream.name != name);
        for (requested_name, mut fallbacks) in std::mem::take(&mut self.fallbacks) {
            let is_served = |name: &String| !self.list_candidates(name).is_empty();
            fallbacks.retain(is_served);
            if is_served(&requested_name) && !fallbacks.is_empty() {
                self.fallbacks.insert(requested_name, fallbacks);
            }
        }
    }
}
