//! Units and amounts.

use crate::exact::Exact;
use std::fmt;
use std::str::FromStr;

/// A unit of capacity. All amounts are unsigned integers in the unit's smallest part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Unit {
    /// Calls. Defaults to 1 per reservation.
    Requests = 0,
    /// Tokens of a language model.
    Tokens = 1,
    /// Concurrency: held while the operation runs, never spent. Defaults to 1 per reservation.
    Slots = 2,
    /// Money: millionths of the plan's currency.
    Micros = 3,
}

impl Unit {
    /// Every unit, in the order of their numbers.
    pub const ALL: [Unit; 4] = [Unit::Requests, Unit::Tokens, Unit::Slots, Unit::Micros];

    /// The word used in plans, on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Unit::Requests => "requests",
            Unit::Tokens => "tokens",
            Unit::Slots => "slots",
            Unit::Micros => "micros",
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The text is not the word of any unit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is {0:?}, not one of requests, tokens, slots, micros")]
pub struct UnknownUnit(pub String);

impl FromStr for Unit {
    type Err = UnknownUnit;
    fn from_str(text: &str) -> Result<Self, UnknownUnit> {
        Unit::ALL.into_iter().find(|unit| unit.as_str() == text).ok_or_else(|| UnknownUnit(text.to_owned()))
    }
}

/// An amount for some of the units. A unit that is absent is not part of the request, except that `requests` and `slots`
/// default to 1 when a reservation is made.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Amounts {
    /// Bit u: unit u is present. Stored separately, because four `Option<u64>` take twice the memory.
    present: u8,
    /// 0 where absent, so that equality by field is equality of content.
    amounts: [u64; 4],
}

impl Amounts {
    /// Without any unit.
    pub const NONE: Amounts = Amounts { present: 0, amounts: [0; 4] };

    /// The amount of one unit, if it is present.
    pub fn get(&self, unit: Unit) -> Option<u64> {
        (self.present & (1 << unit as u8) != 0).then_some(self.amounts[unit as usize])
    }

    /// Sets or removes one unit.
    pub fn set(&mut self, unit: Unit, amount: Option<u64>) {
        self.amounts[unit as usize] = amount.unwrap_or(0);
        match amount {
            Some(_) => self.present |= 1 << unit as u8,
            None => self.present &= !(1 << unit as u8),
        }
    }

    /// The same amounts with one unit set.
    #[must_use]
    pub fn with(mut self, unit: Unit, amount: u64) -> Self {
        self.set(unit, Some(amount));
        self
    }

    /// The same units, each with at most its amount in `most`. A unit that `most` lacks keeps its amount.
    #[must_use]
    pub fn capped_at(mut self, most: &Amounts) -> Self {
        for (unit, cap) in most.iter() {
            self.set(unit, self.get(unit).map(|amount| amount.min(cap)));
        }
        self
    }

    /// The same units, each with at least its amount in `least`.
    #[must_use]
    pub fn raised_to(mut self, least: &Amounts) -> Self {
        for (unit, floor) in least.iter() {
            self.set(unit, self.get(unit).map(|amount| amount.max(floor)));
        }
        self
    }

    /// This usage with money, if it states tokens but no money: the `held` money in proportion to the tokens, rounded up.
    #[must_use]
    pub fn with_proportional_money(mut self, held: &Amounts) -> Self {
        if self.get(Unit::Micros).is_none()
            && let Some(tokens) = self.get(Unit::Tokens)
            && let Some(held_micros) = held.get(Unit::Micros)
            && let Some(held_tokens) = held.get(Unit::Tokens).filter(|tokens| *tokens > 0)
        {
            let micros = u128::from(held_micros).saturating_mul(tokens.into()).div_ceil(held_tokens.into());
            self.set(Unit::Micros, Some(saturate(micros)));
        }
        self
    }

    /// The sum of both, in each unit that one of them has.
    #[must_use]
    pub fn joined(self, other: &Amounts) -> Self {
        other.iter().fold(self, |sum, (unit, amount)| {
            sum.with(unit, sum.get(unit).unwrap_or(0).saturating_add(amount))
        })
    }

    /// Whether no unit is present.
    pub fn is_empty(&self) -> bool {
        self.present == 0
    }

    /// Which units are present: bit `unit as u8` for each.
    pub fn unit_bits(&self) -> u8 {
        self.present
    }

    /// The units present with their amounts, in the units' order.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (Unit, u64)> + '_ {
        let mut left = self.present;
        std::iter::from_fn(move || {
            let unit = match left.trailing_zeros() {
                0 => Unit::Requests,
                1 => Unit::Tokens,
                2 => Unit::Slots,
                3 => Unit::Micros,
                _ => return None,
            };
            left &= left.minus(1);
            Some((unit, self.amounts[unit as usize]))
        })
    }
}

impl fmt::Debug for Amounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(unit, amount)| (unit.as_str(), amount))).finish()
    }
}

/// An amount in 64 bits; `u64::MAX` if it is larger.
pub(crate) fn saturate(amount: u128) -> u64 {
    u64::try_from(amount).unwrap_or(u64::MAX)
}
