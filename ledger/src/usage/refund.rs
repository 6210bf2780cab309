//! Writes and reads the event for a reversal.
//!
//! The client crate exposes [`EventKind`] and [`Act`], so a new variant or field would break its users. The event is
//! therefore an [`Act`] whose text has one line for each field. This is unambiguous: no name has a control character,
//! and the free text of the reason comes last.

use crate::event::{Act, EventKind};
use crate::ids::{ActorName, ReservationId, TenantId, UserId};
use crate::unit::{Amounts, Unit};

/// The kind of the event.
pub const REVERSED: &str = "REVERSED";

/// What the event says since rules version 12. Before, it has only a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refund {
    /// The booking.
    pub id: ReservationId,
    /// Its tenant.
    pub tenant: Option<TenantId>,
    /// Its user.
    pub user: Option<UserId>,
    /// What was taken back.
    pub returned: Amounts,
    /// The currency of the booking.
    pub currency: Option<String>,
    /// Why.
    pub reason: String,
}

impl Refund {
    pub(crate) fn to_act(&self, actor: ActorName) -> Act {
        let Refund { id, tenant, user, returned, currency, reason } = self;
        let returned: Vec<_> = returned.iter().map(|(unit, amount)| format!("{unit}={amount}")).collect();
        let [tenant, user, currency] =
            [tenant.as_ref().map(TenantId::as_str), user.as_ref().map(UserId::as_str), currency.as_deref()]
                .map(Option::unwrap_or_default);
        let what = format!("{id}\n{tenant}\n{user}\n{}\n{currency}\n{reason}", returned.join(" "));
        Act { kind: REVERSED.to_owned(), actor, what }
    }

    /// `None`: the event is of another kind, or of an earlier rules version.
    pub fn of(kind: &EventKind) -> Option<Refund> {
        let EventKind::Acted(act) = kind else { return None };
        if act.kind != REVERSED {
            return None;
        }
        let mut lines = act.what.splitn(6, '\n');
        let mut line = || lines.next();
        let add = |all: Amounts, word: &str| {
            let (unit, amount) = word.split_once('=')?;
            Some(all.with(unit.parse::<Unit>().ok()?, amount.parse().ok()?))
        };
        Some(Refund {
            id: line()?.parse().ok()?,
            tenant: line()?.parse().ok(),
            user: line()?.parse().ok(),
            returned: line()?.split_whitespace().try_fold(Amounts::NONE, add)?,
            currency: Some(line()?.to_owned()).filter(|code| !code.is_empty()),
            reason: line()?.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_names_and_reasons_come_back() -> Result<(), crate::ids::IdError> {
        let pieces = ["", "a", " ", "=", "\n", "é", "\r"];
        let texts: Vec<String> = pieces
            .iter()
            .flat_map(|one| pieces.map(|other| [one, other, "a"].concat()))
            .chain([String::new()])
            .collect();
        let amounts = [Amounts::NONE, Amounts::NONE.with(Unit::Micros, u64::MAX).with(Unit::Tokens, 0)];
        for (name, reason) in texts.iter().flat_map(|name| texts.iter().map(move |reason| (name, reason))) {
            for (returned, currency) in amounts.into_iter().zip([None, Some("USD".to_owned())]) {
                let (id, tenant, user) =
                    (ReservationId::from_parts(1, 1), name.parse().ok(), reason.parse().ok());
                let refund = Refund { id, tenant, user, returned, currency, reason: reason.clone() };
                assert_eq!(
                    Refund::of(&EventKind::Acted(Box::new(refund.to_act("ops".parse()?)))),
                    Some(refund)
                );
            }
        }
        Ok(())
    }
}
