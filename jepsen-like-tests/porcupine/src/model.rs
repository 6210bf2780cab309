//! The model: a budget on one machine, which takes one call at a time.

use std::collections::BTreeMap;

use crate::BUDGET_TOKENS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reservation {
    Absent,
    Held(u64),
    Settled(u64),
    Released,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Act {
    Reserve(u64),
    Settle(u64),
    Release,
    Read,
}

#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) id: usize,
    pub(crate) act: Act,
    /// The reservation after the call, as the caller was told. `None`: the outcome is unknown.
    pub(crate) answer: Option<Reservation>,
}

#[derive(Clone)]
pub(crate) struct Budget;

impl porcupine_rs::Model for Budget {
    type State = BTreeMap<usize, Reservation>;
    type Op = Call;
    type Metadata = ();

    fn init() -> Self::State {
        BTreeMap::new()
    }

    fn step(state: &Self::State, call: &Call) -> (bool, Self::State) {
        use Reservation::{Absent, Held, Released, Settled};
        let tokens_of =
            |one: &Reservation| if let Held(tokens) | Settled(tokens) = one { *tokens } else { 0 };
        let left = BUDGET_TOKENS.saturating_sub(state.values().map(tokens_of).fold(0, u64::saturating_add));
        let after = match (state.get(&call.id).copied().unwrap_or(Absent), call.act) {
            (Absent, Act::Reserve(tokens)) if tokens <= left => Held(tokens),
            (Held(_), Act::Settle(tokens)) => Settled(tokens),
            (Absent | Held(_), Act::Release) => Released,
            (unchanged, _) => unchanged,
        };
        let mut state = state.clone();
        if after != Absent {
            state.insert(call.id, after);
        }
        (call.answer.is_none_or(|answer| answer == after), state)
    }
}
