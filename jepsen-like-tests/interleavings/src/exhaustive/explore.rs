//! Explores all orders of a script's steps.
//!
//! The search is breadth-first: a *layer* has all states after the same number of steps. Equivalent states are merged,
//! and their numbers of orders are added. Each state has a book and a tally.

use std::collections::HashMap;

use holdfast_ledger::command::EntryHeader;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Book, Command};

use super::canonical;
use super::outcome::{Outcomes, name_answer};
use super::script::{BEGIN_MS, Script};
use crate::tally::Tally;

/// The result of a script.
#[derive(Debug, Default)]
pub struct Explored {
    /// Number of orders.
    pub orders: u64,
    /// Number of different states.
    pub states: u64,
    /// The first violations, each with an order of clients that causes it.
    pub failures: Vec<String>,
}

/// Most violations of a script that are kept.
const FAILURES_MAX: usize = 3;

/// A state after some of the steps.
struct State {
    book: Book,
    tally: Tally,
    outcomes: Outcomes,
    /// The number of orders that lead to this state.
    orders: u64,
    /// One of these orders, as a list of clients.
    order: Vec<u8>,
}

/// Runs a script in every order of its steps.
pub fn explore(script: &Script) -> Explored {
    let mut explored = Explored::default();
    let mut layer = vec![begin(script)];
    let steps: usize = script.clients.iter().map(Vec::len).sum();
    for _ in 0..steps {
        let mut next: HashMap<(u128, Outcomes), State> = HashMap::new();
        for state in &mut layer {
            explored.states += 1;
            for client in 0..script.clients.len() {
                let Some(mut after) = take_step(script, state, client, &mut explored) else { continue };
                match next.entry((canonical::hash(&mut after.book), after.outcomes.clone())) {
                    std::collections::hash_map::Entry::Occupied(mut known) => {
                        known.get_mut().orders += after.orders;
                    }
                    std::collections::hash_map::Entry::Vacant(vacant) => {
                        vacant.insert(after);
                    }
                }
            }
        }
        layer = next.into_values().collect();
        // Sorted, since the order of a hash map is random.
        layer.sort_by(|a, b| a.order.cmp(&b.order));
    }
    judge(script, &mut layer, &mut explored);
    explored
}

/// The first state: the script's first plan is active.
fn begin(script: &Script) -> State {
    let outcomes = Outcomes(script.clients.iter().map(|_| Vec::new()).collect());
    let mut state =
        State { book: Book::new(), tally: Tally::new(script.family), outcomes, orders: 1, order: Vec::new() };
    let publish = super::script::publish(0).command(script.family);
    apply(&mut state, &publish, BEGIN_MS);
    state
}

fn apply(state: &mut State, command: &Command, stamp_ms: u64) -> &'static str {
    let index = state.book.applied().0 + 1;
    let term = 1;
    let rules_version = (index == 1).then_some(RULES_VERSION_MAX);
    let header = EntryHeader { index, term, stamp_ms, epoch_bounds: Vec::new(), rules_version };
    let revision_before = state.book.revision();
    let commands = std::slice::from_ref(command);
    let answers = state.book.apply_entry(&header, commands);
    let effects = state.book.drain_effects();
    state.tally.follow(stamp_ms, revision_before, commands, &answers, &effects);
    answers.first().map_or("nothing", |answer| name_answer(answer, state.book.revision()))
}

/// The state after a client's next step; `None` if the client has no step left or there is a violation.
fn take_step(script: &Script, state: &mut State, client: usize, explored: &mut Explored) -> Option<State> {
    let step = script.clients[client].get(state.outcomes.0[client].len())?;
    let book = match Book::restore(state.book.snapshot().records()) {
        Ok(book) => book,
        Err(error) => {
            explored.fail(&state.order, || format!("the snapshot cannot be restored: {error}"));
            return None;
        }
    };
    let mut after = State {
        book,
        tally: state.tally.clone(),
        outcomes: state.outcomes.clone(),
        orders: state.orders,
        order: state.order.clone(),
    };
    after.order.push(client as u8);
    let stamp_ms = after.book.clock_ms() + step.wait_ms;
    let outcome = apply(&mut after, &step.command(script.family), stamp_ms);
    after.outcomes.0[client].push(outcome);
    // Check that no subject is refused because another one has exceeded its own bounds.
    let neighbour_violation = after.tally.ask_for_neighbours(&after.book);
    if let Some(found) = neighbour_violation.as_ref().or(after.tally.found().first()) {
        explored.fail(&after.order, || found.to_string());
        return None;
    }
    Some(after)
}

/// Checks what the script says must hold in every final state, and what must happen in at least one.
fn judge(script: &Script, layer: &mut [State], explored: &mut Explored) {
    let mut seen = vec![false; script.sometimes.len()];
    for state in layer {
        explored.orders += state.orders;
        for (description, claim) in &script.always {
            if !claim(&state.outcomes) {
                explored.fail(&state.order, || format!("not always: {description}: {:?}", state.outcomes.0));
            }
        }
        for ((_, claim), seen) in script.sometimes.iter().zip(&mut seen) {
            *seen |= claim(&state.outcomes);
        }
        let audit = state.book.audit();
        if let Some(violation) = audit.violations.first() {
            explored.fail(&state.order, || violation.to_string());
        }
        state.tally.compare_quotas(&state.book);
        if let Some(found) = state.tally.found().first() {
            explored.fail(&state.order, || found.to_string());
        }
    }
    for ((description, _), _) in script.sometimes.iter().zip(seen).filter(|(_, seen)| !seen) {
        explored.failures.push(format!("never: {description}"));
    }
    let expected = count_orders(script);
    if explored.failures.is_empty() && explored.orders != expected {
        explored.failures.push(format!("{} orders were explored instead of {expected}", explored.orders));
    }
}

/// The number of orders: 369 600 for four clients with three steps each.
fn count_orders(script: &Script) -> u64 {
    let mut orders = 1u64;
    let mut placed = 0u64;
    for client in &script.clients {
        for step in 1..=client.len() as u64 {
            placed += 1;
            orders = orders * placed / step;
        }
    }
    orders
}

impl Explored {
    fn fail(&mut self, order: &[u8], what: impl FnOnce() -> String) {
        if self.failures.len() < FAILURES_MAX {
            self.failures.push(format!("clients in the order {order:?}: {}", what()));
        }
    }
}
