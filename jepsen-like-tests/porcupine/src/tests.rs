#![allow(clippy::unwrap_used)]

use porcupine_rs::{Model, Operation, check_operations};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::judge;
use crate::model::{Act, Budget, Call, Reservation};

/// A history from lines such as `0 10 a reserve 60 RESERVED 60`: times, id, call with its tokens, and the answer with its tokens.
fn history(story: &str) -> String {
    let line = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |at: usize| words.get(at).map(|word| word.parse::<u64>().unwrap());
        let (requested, told) = (json!({ "tokens": number(4) }), json!({ "tokens": number(6).unwrap_or(0) }));
        let (outcome, answered) = match words[5] {
            outcome @ ("unknown" | "unavailable") => (outcome, Value::Null),
            "refused" => {
                ("rejected", json!({ "refused": { "reason": "REJECTED", "limit": "budget-tokens" } }))
            }
            answer @ ("tombstone" | "absent") => ("ok", json!(answer)),
            state => ("ok", json!({ "receipt": { "state": state, "reserved": told, "actual": told } })),
        };
        let line = json!({
            "id": words[2], "op": words[3], "tenant": "acme", "route": "budget", "amounts": requested, "actual": requested,
            "invoked_us": number(0), "returned_us": number(1), "outcome": outcome, "answered": answered,
        });
        format!("{line}\n")
    };
    story.split(';').map(line).collect()
}

#[test]
fn histories_with_known_answers_get_them() {
    const A: &str = "0 10 a reserve 60 RESERVED 60";
    const LOST: &str = "0 10 a reserve 60 unknown";
    let cases = [
        (false, A, "5 20 b reserve 41 RESERVED 41", "a double spend"),
        (true, A, "5 20 b reserve 40 RESERVED 40", "the last tokens"),
        (true, A, "11 30 b reserve 60 RESERVED 60; 25 40 a release 0 RELEASED", "a release in time"),
        (false, A, "11 20 b reserve 60 RESERVED 60; 21 30 a release 0 RELEASED", "a release too late"),
        (true, A, "11 20 a settle 10 SETTLED 10; 21 30 b reserve 90 RESERVED 90", "the unused part returns"),
        (false, A, "11 20 a settle 11 SETTLED 11; 21 30 b reserve 90 RESERVED 90", "a lost settlement"),
        (true, A, "11 20 a settle 10 SETTLED 10; 21 30 a settle 10 SETTLED 10", "a repeat"),
        (false, A, "11 20 a settle 10 SETTLED 10; 21 30 a settle 9 SETTLED 9", "a second settlement"),
        (false, A, "11 20 a settle 10 SETTLED 10; 11 30 a release 0 RELEASED", "two ends"),
        (false, A, "11 20 a release 0 RELEASED; 21 30 a get 0 RESERVED 60", "a stale read"),
        (false, A, "11 20 a get 0 absent", "a lost write"),
        (true, A, "11 20 b reserve 41 refused", "a right refusal"),
        (false, A, "11 20 b reserve 40 refused", "a wrong refusal"),
        (true, A, "11 20 b reserve 30 refused; 15 30 c reserve 30 refused", "refusals that overlap"),
        (false, A, "11 20 b reserve 30 refused; 21 30 c reserve 30 refused", "refusals in turn"),
        (true, LOST, "20 30 b reserve 60 RESERVED 60", "an unknown call without effect"),
        (true, LOST, "20 30 a get 0 absent; 40 50 b reserve 60 refused", "one with a late effect"),
        (
            false,
            LOST,
            "20 30 a release 0 tombstone; 40 50 b reserve 60 refused",
            "an effect after its release",
        ),
        (false, "0 10 a reserve 60 unavailable", "20 30 a get 0 RESERVED 60", "an effect that was denied"),
    ];
    for (is_linearizable, first, then, what) in cases {
        let judgement = judge(history(&format!("{first}; {then}")).as_bytes()).unwrap();
        assert_eq!(judgement.not_linearizable.is_empty(), is_linearizable, "{what}");
        assert!(judgement.undecided.is_empty(), "{what}");
    }
}

/// Tries every order that fits the times.
fn has_order(state: &<Budget as Model>::State, calls: &[Operation<Budget>]) -> bool {
    let may_be_first = |at: usize| {
        let (is_right, after) = Budget::step(state, &calls[at].op);
        is_right
            && calls.iter().all(|other| other.return_time >= calls[at].call_time)
            && has_order(&after, &[&calls[..at], &calls[at + 1..]].concat())
    };
    calls.is_empty() || (0..calls.len()).any(may_be_first)
}

#[test]
fn porcupine_agrees_with_a_search_of_all_orders() {
    let (mut rng, mut verdicts) = (ChaCha8Rng::seed_from_u64(1), [0; 2]);
    for _ in 0..3_000 {
        let mut state = Budget::init();
        let call = |_| {
            let acts = [Act::Reserve(60), Act::Reserve(40), Act::Settle(20), Act::Release, Act::Read];
            let mut op = Call { id: rng.random_range(0..3), act: acts[rng.random_range(0..5)], answer: None };
            state = Budget::step(&state, &op).1;
            op.answer =
                rng.random_bool(0.9).then(|| state.get(&op.id).copied().unwrap_or(Reservation::Absent));
            // The answers are right in this order, but the times are random and often equal.
            let call_time = rng.random_range(0..6);
            let return_time = op.answer.map_or(i64::MAX, |_| call_time + rng.random_range(0..5));
            Operation { client_id: None, call_time, return_time, op, metadata: None }
        };
        let calls: Vec<Operation<Budget>> = (0..7).map(call).collect();
        let verdict = has_order(&Budget::init(), &calls);
        assert_eq!(
            check_operations(&calls),
            verdict,
            "{:?}",
            calls.iter().map(|call| &call.op).collect::<Vec<_>>()
        );
        verdicts[usize::from(verdict)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 500), "{verdicts:?}");
}

#[test]
fn a_bad_history_gets_no_verdict() {
    let good = history("0 10 a reserve 60 RESERVED 60");
    assert_eq!(judge(format!("\u{feff}{}\r\n\r\n", good.trim()).as_bytes()).unwrap().calls, 1);
    let cases = [
        (format!("{good}{{"), "line 2"),
        (history("5 10 a reserve 60 RESERVED 60; 1 2 a get 0 absent"), "line 2: the times go back"),
        (history("0 10 a reserve 60 EXPIRED 60"), "line 1: the model has no state"),
        (good.replace("budget", "chat"), "no answered call"),
    ];
    for (text, wanted) in cases {
        let error = judge(text.as_bytes()).unwrap_err();
        assert!(error.contains(wanted), "{error}");
    }
}
