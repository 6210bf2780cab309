//! Draws random models and costs for simulated requests. A world without prices uses no random choices here.

use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::World;
use crate::plans::MODELS;
use crate::priced::MICROS_PER_TOKEN;

impl World<'_> {
    /// Draws a model, or sometimes none. The first one is the most likely, so that requests compete for the same
    /// balances.
    pub fn draw_model(&mut self) -> Option<&'static str> {
        let which = self.family.has_prices.then(|| self.choices.index(7).saturating_sub(3))?;
        MODELS.get(which).copied()
    }

    /// The micros of a request with these amounts. Some requests are free, and some have no price.
    pub fn draw_price(&mut self, amounts: &Amounts) -> Option<u64> {
        let tokens = amounts.get(Unit::Tokens).unwrap_or(100);
        match self.family.has_prices.then(|| self.choices.below(10))? {
            0..6 => Some(tokens * MICROS_PER_TOKEN),
            6 => Some(tokens * 2 * MICROS_PER_TOKEN),
            7 | 8 => Some(0),
            _ => None,
        }
    }

    /// Adds the cost to the usage of a reservation.
    pub fn with_cost(&self, id: ReservationId, used: Amounts) -> Amounts {
        with_cost(|unit| self.cluster.tally.held(id, unit), used)
    }
}

/// Adds the cost to a usage, at the price of its hold. A free request pays for the tokens beyond its hold.
pub fn with_cost(held: impl Fn(Unit) -> Option<u64>, used: Amounts) -> Amounts {
    let Some(micros) = held(Unit::Micros) else { return used };
    let tokens = used.get(Unit::Tokens).unwrap_or(0);
    let cost = match held(Unit::Tokens) {
        None => micros,
        Some(held) if micros == 0 => tokens.saturating_sub(held),
        Some(held) => micros * tokens / held.max(1),
    };
    used.with(Unit::Micros, cost)
}
