//! Child keys are many and brief. They fill no table, and cost other tenants nothing.
#![allow(clippy::unwrap_used)]

use crate::book::store::counted::take_counts;
use crate::book::tests::crowd::{Crowd, publish, settle, start};
use crate::command::{Command, SetCredential, SetKey};
use crate::credential::{Credential, Holder, KeyOptions, SecretHash, SetChildKey};
use crate::limits::{CHILD_KEYS_MAX, TENANT_VERSIONS_KEPT_MAX};
use crate::plan::Override;
use crate::{Answer, Labels, Refusal, SentLabels};

const PLAN: &str = "
schema: admissionBudget.v1
id_window: 1m
routes: [{ name: chat }]
labels:
  task: { from: credential, idle: 10m, values_max: 300 }
limits:
  task-cap: { scope: tenant+task, unit: tokens, period: { limit: 1000, every: lifetime } }
  user-tokens: { scope: tenant+user, unit: tokens, ladder: none, period: { limit: 1000000, every: lifetime } }
";

fn crowd_with_parent() -> Crowd {
    let mut crowd = Crowd::new(0);
    let Command::PublishPlan(mut plan) = publish(PLAN) else { unreachable!() };
    plan.force = true;
    let holder = Holder::Tenant { tenant: "t0".parse().unwrap(), user: None };
    let credential =
        Credential { secret_hash: SecretHash::of("boss"), holder, label: String::new(), expires_at_ms: None };
    let set = SetCredential { id: "boss".parse().unwrap(), credential, actor: "ops".parse().unwrap() };
    let options = KeyOptions { makes_keys: Some("task".to_owned()), ..KeyOptions::default() };
    crowd.done(&[
        Command::PublishPlan(plan),
        Command::SetKey(Box::new(SetKey { set, options, amounts: Vec::new() })),
    ]);
    crowd
}

fn make_child(crowd: &Crowd, number: usize) -> Command {
    Command::SetChildKey(Box::new(SetChildKey {
        id: format!("boss.t{number}").parse().unwrap(),
        parent_secret_hash: SecretHash::of("boss"),
        secret_hash: SecretHash::of(&number.to_string()),
        expires_at_ms: Some(crowd.now_ms + 60_000),
        amounts: vec![("task-cap".parse().unwrap(), Override::Amount { amount: 10, burst: None })],
    }))
}

#[test]
#[ignore = "slow"]
fn a_child_in_debt_each_second_fills_no_table() {
    let mut crowd = crowd_with_parent();
    let events_before = crowd.book.last_event();
    let mut sizes = Vec::new();
    for second in 1..=2 * 3_600 {
        crowd.now_ms += 1_000;
        let (id, reserve) = crowd.request(0, 10);
        let of_credential =
            Labels::new([("key", "boss".to_owned()), ("task", format!("boss.t{second}"))]).unwrap();
        let reserve = reserve.with_labels(SentLabels { named: Labels::NONE, of_credential });
        crowd.done(&[make_child(&crowd, second), reserve, start(id), settle(id, 11)]);
        crowd.book.drain_effects();
        if second % 3_600 == 0 {
            crowd.check();
            crowd.restart();
            let book = &crowd.book;
            sizes.push((book.credentials.len(), book.values.len(), book.lineages.len()));
            // A removed amount has two versions.
            assert!(book.generations.amounts.versions.count < 2 * TENANT_VERSIONS_KEPT_MAX + 1_000);
        }
    }
    assert_eq!(sizes, [(61, sizes[0].1, sizes[0].2); 2]);
    assert!(sizes[0].1 < 400, "{sizes:?}");
    assert_eq!(crowd.book.last_event(), events_before);
}

#[test]
fn a_new_child_touches_no_debtor_and_refuses_no_plan() {
    let mut crowd = crowd_with_parent();
    let count_work = |crowd: &mut Crowd, number| {
        take_counts();
        crowd.done(&[make_child(crowd, number)]);
        crowd.settle_down();
        take_counts()
    };
    let without_debtors = count_work(&mut crowd, 0);
    for user in 1..10 {
        let id = crowd.reserve(user, 10);
        crowd.done(&[start(id), settle(id, 2_000_000)]);
    }
    let generation = crowd.book.generation();
    assert_eq!(count_work(&mut crowd, 1), without_debtors);

    let Command::PublishPlan(mut plan) = publish(&PLAN.replace("1000,", "900,")) else { unreachable!() };
    plan.expected_generation = Some(generation);
    crowd.done(&[Command::PublishPlan(plan)]);
    crowd.check();
}

#[test]
fn a_parent_has_a_bounded_number_of_children() {
    let mut crowd = crowd_with_parent();
    for number in 0..CHILD_KEYS_MAX {
        crowd.done(&[make_child(&crowd, number)]);
    }
    let answers = crowd.apply(&[make_child(&crowd, CHILD_KEYS_MAX), make_child(&crowd, 0)]);
    assert!(matches!(
        answers[..],
        [Answer::Refused(Refusal::Invalid { .. }), Answer::Credential { changed: true }]
    ));
    crowd.now_ms += 60_000;
    crowd.settle_down();
    assert_eq!(crowd.book.credentials.len(), 1);
    crowd.check();
}
