//! The calls of clients, as readable JSON that can be compared with ledger commands.

use std::collections::BTreeMap;

use holdfast_ledger::command::Command;
use holdfast_ledger::ids::UserId;
use holdfast_ledger::record::FreezeScope;
use holdfast_ledger::{Amounts, Unit};
use serde::{Deserialize, Serialize};

/// Amounts by the unit's name.
pub type Words = BTreeMap<String, u64>;

/// One call. The [`super::Operation`] has the reservation's id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Call {
    /// Reserve amounts.
    Reserve {
        /// The tenant.
        tenant: String,
        /// The user.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        /// The route.
        route: String,
        /// Per unit.
        amounts: Words,
        /// The minimum of units of which less may be granted.
        #[serde(default, skip_serializing_if = "Words::is_empty")]
        minimum: Words,
        /// The idempotency key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        /// Set if the client acts as a gateway.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gateway: Option<GatewayStep>,
    },
    /// Bind an operation.
    Start {
        /// The operation.
        operation: String,
    },
    /// End a reservation and book its usage.
    Settle {
        /// The operation.
        operation: String,
        /// Per unit.
        actual: Words,
        /// The usage is an estimate, which can be corrected once.
        #[serde(default)]
        estimated: bool,
    },
    /// Correct an estimated settlement.
    Correct {
        /// The operation.
        operation: String,
        /// Per unit.
        actual: Words,
    },
    /// Report unknown usage.
    ReportUnknown {
        /// The operation.
        operation: String,
    },
    /// An operator resolves unknown usage.
    Resolve {
        /// Per unit.
        actual: Words,
    },
    /// An operator freezes a subject.
    Freeze {
        /// The subject.
        #[serde(flatten)]
        subject: FrozenSubject,
    },
    /// An operator lifts a freeze.
    Unfreeze {
        /// The subject.
        #[serde(flatten)]
        subject: FrozenSubject,
    },
    /// End a reservation without usage.
    Release,
    /// A linearizable read of one reservation.
    Get,
    /// Publish a plan.
    Publish {
        /// The document.
        document: String,
    },
}

/// One of the two reserves that a gateway makes for a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GatewayStep {
    /// The reserve on the tenant's limits, which names its next attempt.
    Ask {
        /// The upstream of the next attempt.
        upstream: String,
        /// The tokens of the next attempt.
        tokens: u64,
    },
    /// The reserve on the quotas of an upstream.
    Attempt {
        /// The upstream.
        upstream: String,
    },
}

/// The subject of a freeze.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FrozenSubject {
    /// The tenant.
    pub tenant: String,
    /// The user; absent: the whole tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The plan's route.
    pub route: String,
}

impl FrozenSubject {
    fn matches(&self, scope: &FreezeScope) -> bool {
        let FreezeScope { tenant, user, route, model, region, .. } = scope;
        self.tenant == tenant.as_str()
            && self.user.as_deref() == user.as_ref().map(UserId::as_str)
            && self.route == route.as_str()
            && model.is_none()
            && region.is_none()
    }
}

impl Call {
    /// Whether it is a command (and not a read).
    pub fn is_write(&self) -> bool {
        !matches!(self, Call::Get)
    }

    /// The upstream, if this call reserves for an attempt. Only the quotas of that upstream count such a reservation.
    pub fn upstream(&self) -> Option<&str> {
        match self {
            Call::Reserve { gateway: Some(GatewayStep::Attempt { upstream }), .. } => Some(upstream),
            _ => None,
        }
    }

    /// The reserve of the attempt that this call names as its next one.
    pub fn to_next_attempt(&self) -> Option<Call> {
        let Call::Reserve {
            tenant, user, route, gateway: Some(GatewayStep::Ask { upstream, tokens }), ..
        } = self
        else {
            return None;
        };
        Some(Call::Reserve {
            tenant: tenant.clone(),
            user: user.clone(),
            route: route.clone(),
            amounts: [("tokens".to_owned(), *tokens)].into(),
            minimum: [("tokens".to_owned(), 1)].into(),
            key: None,
            gateway: Some(GatewayStep::Attempt { upstream: upstream.clone() }),
        })
    }

    /// The call's name in messages.
    pub fn word(&self) -> &'static str {
        match self {
            Call::Reserve { .. } => "reserve",
            Call::Start { .. } => "start",
            Call::Settle { .. } => "settle",
            Call::Correct { .. } => "correct",
            Call::ReportUnknown { .. } => "report unknown",
            Call::Resolve { .. } => "resolve",
            Call::Freeze { .. } => "freeze",
            Call::Unfreeze { .. } => "unfreeze",
            Call::Release => "release",
            Call::Get => "get",
            Call::Publish { .. } => "publish",
        }
    }

    /// Whether `command` is the command of this call on the reservation `id`. Ignores the attempt number, since a retry is the
    /// same call.
    pub fn asks_for(&self, id: &str, command: &Command) -> bool {
        match (self, command) {
            (Call::Reserve { tenant, user, route, amounts, minimum, key, .. }, Command::Reserve(reserve)) => {
                reserve.id.to_string() == id
                    && reserve.request.tenant.as_str() == tenant
                    && reserve.request.user.as_ref().map(|user| user.as_str()) == user.as_deref()
                    && reserve.request.route.as_str() == route
                    && with_defaults(&reserve.request.amounts) == with_defaults(&amounts_from_words(amounts))
                    && amounts_to_words(&reserve.request.minimum) == *minimum
                    && reserve.key.as_ref().map(|key| key.as_str()) == key.as_deref()
                    && command.options().upstream.as_ref().map(|upstream| upstream.as_str())
                        == self.upstream()
            }
            (Call::Start { operation }, Command::Start(start)) => {
                start.id.to_string() == id && start.operation.as_str() == operation
            }
            (Call::Settle { operation, actual, estimated }, Command::Settle(settle)) => {
                settle.id.to_string() == id
                    && settle.operation.as_str() == operation
                    && amounts_to_words(&settle.actual) == *actual
                    && settle.estimated == *estimated
            }
            (Call::Correct { operation, actual }, Command::Correct(correct)) => {
                correct.id.to_string() == id
                    && correct.operation.as_str() == operation
                    && amounts_to_words(&correct.actual) == *actual
            }
            (Call::ReportUnknown { operation }, Command::ReportUnknown(report)) => {
                report.id.to_string() == id && report.operation.as_str() == operation
            }
            (Call::Resolve { actual }, Command::ResolveUnknown(resolve)) => {
                resolve.id.to_string() == id && amounts_to_words(&resolve.actual) == *actual
            }
            (Call::Freeze { subject }, Command::Freeze(freeze)) => subject.matches(&freeze.scope),
            (Call::Unfreeze { subject }, Command::Unfreeze(unfreeze)) => subject.matches(&unfreeze.scope),
            (Call::Release, Command::Release(release)) => release.id.to_string() == id,
            (Call::Publish { document }, Command::PublishPlan(publish)) => *publish.document == **document,
            _ => false,
        }
    }
}

/// Adds the default of 1 for `requests` and `slots`, which a caller may leave out.
fn with_defaults(amounts: &Amounts) -> Amounts {
    let mut filled = *amounts;
    for unit in [Unit::Requests, Unit::Slots] {
        if filled.get(unit).is_none() {
            filled.set(unit, Some(1));
        }
    }
    filled
}

/// Amounts by the unit's name.
pub fn amounts_to_words(amounts: &Amounts) -> Words {
    amounts.iter().map(|(unit, amount)| (unit.as_str().to_owned(), amount)).collect()
}

/// Amounts from unit names. Ignores unknown units; the comparison then fails.
pub fn amounts_from_words(words: &Words) -> Amounts {
    let mut amounts = Amounts::NONE;
    for (word, amount) in words {
        if let Ok(unit) = word.parse::<Unit>() {
            amounts.set(unit, Some(*amount));
        }
    }
    amounts
}
