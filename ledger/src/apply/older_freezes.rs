//! Before `FREEZE_KINDS`, a freeze is for one route and has no kind. A close, or the stop of a person, is then a freeze of each route
//! with a certain reason. Only this file knows that form.

use crate::book::Book;
use crate::command::{self, Command, Unfreeze};
use crate::labels::Labels;
use crate::record::{Freeze, FreezeCause, FreezeKind, FreezeScope};
use crate::rules::FREEZE_KINDS;

/// Begins the reason of each freeze of a close.
const CLOSED: &str = "closed: ";

/// The reason in the freeze of a person. Members and leads can read it, so it is not the operator's own reason.
pub const PERSON_REASON: &str = "the person is frozen or removed";

impl Book {
    /// One of the book's freezes as callers see it: with its kind, under any rules. It keeps its route.
    pub fn show_freeze(&self, freeze: &Freeze) -> Freeze {
        let mut shown = if self.header.rules_version >= FREEZE_KINDS { freeze.clone() } else { join(freeze) };
        shown.scope.route = freeze.scope.route.clone();
        shown
    }

    /// The commands for single routes that stand for a freeze or an unfreeze of all routes. `None`: propose the command as it is.
    pub fn split_by_route(&self, command: &Command) -> Option<Vec<Command>> {
        let (Command::Freeze(command::Freeze { scope, actor, reason, labels })
        | Command::Unfreeze(Unfreeze { scope, actor, reason, labels })) = command
        else {
            return None;
        };
        if self.header.rules_version >= FREEZE_KINDS || scope.only_route().is_some() {
            return None;
        }
        let on = |route| FreezeScope { route, kind: FreezeKind::Ordinary, ..scope.clone() };
        let unfreeze = |route| {
            Command::Unfreeze(Unfreeze {
                scope: on(route),
                actor: actor.clone(),
                reason: reason.clone(),
                labels: labels.clone(),
            })
        };
        let mut parts = Vec::new();
        if matches!(command, Command::Freeze(_)) {
            let reason =
                if scope.kind == FreezeKind::Close { format!("{CLOSED}{reason}") } else { reason.clone() };
            for route in &self.plan()?.plan.routes {
                let scope = on(route.name.clone());
                parts.push(Command::Freeze(command::Freeze {
                    scope,
                    actor: actor.clone(),
                    reason: reason.clone(),
                    labels: labels.clone(),
                }));
            }
        } else {
            let of_kind = self.freezes_of(&scope.tenant, scope.user.as_ref()).filter(|freeze| {
                freeze.scope == on(freeze.scope.route.clone())
                    && self.show_freeze(freeze).scope.kind == scope.kind
            });
            parts.extend(of_kind.map(|freeze| unfreeze(freeze.scope.route.clone())));
            if parts.is_empty() {
                // This changes nothing, but the caller's rights are checked as usual.
                parts.push(unfreeze(scope.route.clone()));
            }
        }
        Some(parts)
    }

    /// Replaces the freezes of each close and of each person with one freeze of that kind.
    pub(super) fn join_older_freezes(&mut self) {
        let pairs = self.freezes().map(|freeze| (freeze.scope.clone(), join(freeze)));
        let pairs: Vec<_> = pairs.filter(|(_, joined)| joined.scope.kind != FreezeKind::Ordinary).collect();
        for (scope, joined) in pairs {
            self.remove_freeze(scope, Labels::NONE);
            self.insert_freeze(joined);
        }
    }
}

/// The freeze for all routes that an older freeze is a part of, or else the freeze itself.
fn join(freeze: &Freeze) -> Freeze {
    let FreezeScope { tenant, user, model, region, .. } = freeze.scope.clone();
    let FreezeCause::Operator { actor, reason } = &freeze.cause else { return freeze.clone() };
    let (scope, reason) = match (user, reason.strip_prefix(CLOSED)) {
        _ if model.is_some() || region.is_some() || !freeze.labels.is_empty() => return freeze.clone(),
        (None, Some(reason)) => (FreezeScope::of_close(tenant), reason),
        (Some(user), _) if reason == PERSON_REASON => (FreezeScope::of_person(tenant, user), PERSON_REASON),
        _ => return freeze.clone(),
    };
    let cause = FreezeCause::Operator { actor: actor.clone(), reason: reason.to_owned() };
    Freeze { scope, cause, ..freeze.clone() }
}
