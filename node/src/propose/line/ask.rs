//! One reserve as the lines see it, and the key of the place that it belongs to.

use std::hash::{DefaultHasher, Hash, Hasher};

use holdfast_ledger::capacity::{BalanceDemand, LineRefusal, Wait, Waiting};
use holdfast_ledger::command::{Request, Reserve};
use holdfast_ledger::{Command, ReservationId};

/// A place belongs to one request of one tenant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlaceKey {
    pub(super) first_id: ReservationId,
    /// `None` for a gateway. Its request keeps the place if its prices, its model or its upstream change. Any other caller could
    /// wait with a small request, and then send a large one.
    request_digest: Option<[u8; 32]>,
    /// A hash of the tenant and the user. With a digest, also of the labels and the other names of the model.
    context: u64,
}

pub(super) struct Ask<'a> {
    pub(super) reserve: &'a Reserve,
    pub(super) wait: Wait,
    pub(super) key: PlaceKey,
    /// Whether it reserves for an attempt at an upstream.
    pub(super) is_at_upstream: bool,
    pub(super) has_next_attempt: bool,
}

impl Ask<'_> {
    pub(super) fn from_command(command: &Command) -> Option<Ask<'_>> {
        let Command::Reserve(reserve) = command else { return None };
        let options = command.options();
        let wait = options.wait.unwrap_or_default();
        let is_by_gateway = reserve.by_gateway;
        let mut context = DefaultHasher::new();
        (&reserve.request.tenant, &reserve.request.user).hash(&mut context);
        if !is_by_gateway {
            let Request { labels, other_names, .. } = &reserve.request;
            (&labels.named, &labels.of_credential, other_names).hash(&mut context);
        }
        let key = PlaceKey {
            first_id: wait.place.unwrap_or(reserve.id),
            request_digest: (!is_by_gateway).then_some(reserve.request_digest),
            context: context.finish(),
        };
        Some(Ask {
            reserve,
            wait,
            key,
            is_at_upstream: options.upstream.is_some(),
            has_next_attempt: options.next_attempt.is_some(),
        })
    }

    /// Tells the caller to ask again after a pause.
    pub(super) fn tell_to_wait(&self, balance: &BalanceDemand, pause_ms: u64, left_ms: u64) -> LineRefusal {
        let waiting = Waiting { place: self.key.first_id, pause_ms: pause_ms.min(left_ms), left_ms };
        LineRefusal { waiting: Some(waiting), ..self.refuse(balance, None) }
    }

    /// The final refusal.
    pub(super) fn refuse(&self, balance: &BalanceDemand, turn_in_ms: Option<u64>) -> LineRefusal {
        LineRefusal {
            refusal: balance.refusal.clone(),
            is_behind_others: !balance.is_short,
            has_line: false,
            is_by_quota: balance.is_quota && self.has_next_attempt,
            turn_in_ms,
            waiting: None,
        }
    }
}
