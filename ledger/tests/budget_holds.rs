//! Requests of unknown size in random orders, judged by what they really use.

use std::sync::Arc;

use holdfast_ledger::answer::Answer;
use holdfast_ledger::capacity::{ReserveOptions, WorstCase};
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan, Request, Reserve, Sender, Settle, Start};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Amounts, Book, Plan, ReservationId, Unit};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const NOW_MS: u64 = 1_800_000_000_000;
const ESTIMATE: u64 = 50;
const CAPPED_ANSWER: u64 = 300;
const LONGEST_ANSWER: u64 = 1_200;
const LONGEST_PROMPT: u64 = 900;

fn apply(book: &mut Book, command: Command) -> Answer {
    let index = book.applied().0 + 1;
    let rules_version = Some(RULES_VERSION_MAX);
    let header = EntryHeader { index, term: 1, stamp_ms: NOW_MS, epoch_bounds: Vec::new(), rules_version };
    book.apply_entry(&header, &[command]).remove(0)
}

fn open_book(budget: u64) -> Book {
    let document = format!(
        "schema: admissionBudget.v1
routes: [{{ name: chat }}]
limits:
  company: {{ scope: global, unit: tokens, period: {{ limit: 1000000, every: lifetime }} }}
  team: {{ scope: tenant, unit: tokens, period: {{ limit: {budget}, every: lifetime }} }}
"
    );
    let mut book = Book::new();
    let publish = PublishPlan {
        expected_generation: None,
        force: false,
        plan: Arc::new(Plan::parse(&document).unwrap()),
        document: document.into(),
        actor: "test".parse().unwrap(),
    };
    apply(&mut book, Command::PublishPlan(publish));
    book
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

fn reserve(id: ReservationId, minimum: Amounts, worst_case: WorstCase) -> Command {
    let request = Request {
        tenant: "acme".parse().unwrap(),
        user: None,
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: tokens(ESTIMATE),
        minimum,
        hold_ttl_ms: None,
    };
    let options = ReserveOptions { worst_case: Some(Box::new(worst_case)), ..ReserveOptions::default() };
    Command::Reserve(Reserve {
        options: options.into_shared(),
        ..Reserve::new(id, request.digest(), request)
    })
    .sent_by(Some(&Sender::Gateway))
}

#[test]
fn requests_of_unknown_size_exceed_a_budget_by_at_most_one_of_them() {
    for seed in holdfast_seeds::below(300) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let budget = random.random_range(100..20_000);
        let mut book = open_book(budget);
        let mut running: Vec<(ReservationId, u64)> = Vec::new();
        let mut uses = Vec::new();
        for step in 1..150 {
            let operation = "op".parse().unwrap();
            if !running.is_empty() && random.random_bool(0.3) {
                let (id, used) = running.swap_remove(random.random_range(0..running.len()));
                apply(&mut book, Command::Settle(Settle::new(id, operation, tokens(used))));
                continue;
            }
            let id = ReservationId::from_parts(NOW_MS, step);
            let linked = if random.random_bool(0.3) { LONGEST_PROMPT } else { 0 };
            let worst_case = WorstCase {
                prompt: tokens(linked + ESTIMATE),
                capped: tokens(linked + CAPPED_ANSWER),
                uncapped: tokens(linked + LONGEST_ANSWER),
                has_waited: random.random_bool(0.2),
            };
            let command =
                reserve(id, if random.random_bool(0.5) { tokens(10) } else { Amounts::NONE }, worst_case);
            let preview = book.preview_command(&command, NOW_MS).map(|(refusal, _)| refusal);
            let receipt = match apply(&mut book, command) {
                Answer::Reservation(receipt) => receipt,
                Answer::Refused(refusal) => {
                    assert_eq!(preview, Some(refusal), "seed {seed}");
                    let left = budget.saturating_sub(uses.iter().sum());
                    assert!(
                        !running.is_empty() || left < ESTIMATE,
                        "seed {seed}: refused alone with {left} left"
                    );
                    continue;
                }
                other => panic!("{other:?}"),
            };
            assert_eq!(preview, None, "seed {seed}");

            // What a gateway and a provider make of the receipt.
            let reserved = receipt.reserved.get(Unit::Tokens).unwrap();
            let maximum = receipt.extras.as_ref().unwrap().budget_hold.filter(|hold| hold.needs_maximum);
            let is_crowded = !running.is_empty() || worst_case.has_waited;
            assert!(is_crowded || maximum.is_none(), "seed {seed}: a maximum, although it is alone");
            let longest_answer = match maximum {
                _ if reserved < ESTIMATE => reserved,
                Some(hold) => hold.amounts.get(Unit::Tokens).unwrap().saturating_sub(linked).max(ESTIMATE),
                None => LONGEST_ANSWER,
            };
            let used = if random.random_bool(0.5) { linked + longest_answer } else { 5 };
            apply(&mut book, Command::Start(Start::new(id, operation)));
            running.push((id, used));
            uses.push(used);
            let used = uses.iter().sum::<u64>() - uses.iter().max().unwrap();
            assert!(used <= budget, "seed {seed}: {uses:?} on a budget of {budget}");
        }
        assert_eq!(book.audit().violations, [], "seed {seed}");
        assert_eq!(Book::restore(book.snapshot().records()).unwrap().digest(), book.digest(), "seed {seed}");
    }
}
