//! Conversions of enums: units, levels, states, tiers, reasons of a rejection.

use holdfast_ledger::answer::{Reason, State, Tier};
use holdfast_ledger::dispute::DisputeStep;
use holdfast_ledger::event::CredentialChange;
use holdfast_ledger::plan::Level;
use holdfast_ledger::record::{FreezeKind, LimitKind};
use holdfast_ledger::shadow::Undecided;
use holdfast_ledger::shard::{ShardState, ShardStep};
use holdfast_ledger::unit::Unit;

use crate::field::FieldError;
use crate::table::field_types;
use crate::v1;

/// A ledger enum that has numbers on the wire.
pub trait Word: Copy + Sized {
    /// The value's number.
    fn number(self) -> i32;
    /// The value of a number; `None` for 0 and for numbers of a newer definition.
    fn of_number(number: i32) -> Option<Self>;
}

/// The value in a field. Refuses an unspecified or unknown number.
pub fn word<T: Word>(field: &str, number: i32) -> Result<T, FieldError> {
    T::of_number(number).ok_or_else(|| match number {
        0 => FieldError::missing(field),
        number => FieldError::new(field, format!("has the number {number}, which is not known here")),
    })
}

/// `words!(LedgerEnum, ProtobufEnum, { variants })` implements `Word` for the ledger's enum. Both enums use the same
/// names for these variants. Through `field_types!`, it also implements `Encode` and `Decode` for an `i32` field.
macro_rules! words {
    ($ledger:ident, $wire:ty, { $($name:ident,)* }) => {
        field_types! { $ledger as i32: |it| it.number(), |field, wire| word(field, *wire); }

        impl Word for $ledger {
            fn number(self) -> i32 {
                match self { $($ledger::$name => <$wire>::$name as i32,)* }
            }

            fn of_number(number: i32) -> Option<Self> {
                match <$wire>::try_from(number) {
                    $(Ok(<$wire>::$name) => Some($ledger::$name),)*
                    Ok(<$wire>::Unspecified) | Err(_) => None,
                }
            }
        }
    };
}

words!(Unit, v1::Unit, { Requests, Tokens, Slots, Micros, });
words!(Level, v1::Level, { Global, Tenant, User, });
words!(LimitKind, v1::LimitKind, { Bucket, Concurrency, Total, });
words!(Tier, v1::Tier, { Normal, DegradedLight, DegradedHeavy, });
words!(Reason, v1::RejectionReason, { Frozen, NeverFits, Debt, Held, Spent, });
words!(Undecided, v1::ShadowUndecided, { ReservationMax, LegsMax, AccountsMax, EpochBounds, });
words!(ShardState, v1::ShardState, { Issued, Expired, Closed, Lost, Corrected, });
words!(DisputeStep, v1::event_dispute::Step, { Opened, Confirmed, Voided, });
words!(ShardStep, v1::event_shard::Step, { Issued, Closed, Lost, Corrected, });
words!(CredentialChange, v1::CredentialChange, { Created, Rotated, Edited, Expiry, });
words!(State, v1::ReservationState, {
    Reserved, Started, Expiring, Expired, Released, UsageUnknown, Settled, SettledWithDebt,
});

field_types! { FreezeKind as i32: |it| it.number(), |field, wire| word(field, *wire); }

/// Most freezes are ordinary, so that is the kind of a message without the field.
impl Word for FreezeKind {
    fn number(self) -> i32 {
        i32::from(match self {
            FreezeKind::Ordinary => v1::FreezeKind::Unspecified,
            FreezeKind::Close => v1::FreezeKind::Close,
            FreezeKind::Person => v1::FreezeKind::Person,
        })
    }

    fn of_number(number: i32) -> Option<Self> {
        Some(match v1::FreezeKind::try_from(number).ok()? {
            v1::FreezeKind::Unspecified => FreezeKind::Ordinary,
            v1::FreezeKind::Close => FreezeKind::Close,
            v1::FreezeKind::Person => FreezeKind::Person,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unspecified_and_unknown_numbers_are_refused() {
        assert_eq!(word::<Unit>("unit", 0), Err(FieldError::missing("unit")));
        assert!(word::<Unit>("unit", 99).is_err_and(|error| error.problem.contains("99")));
        assert_eq!(word::<Unit>("unit", 2), Ok(Unit::Tokens));
    }
}
