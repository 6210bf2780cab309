//! Amounts for one subject cost the same however many there are, and the book does not keep all their versions.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use crate::book::store::counted::take_counts;
use crate::book::tests::crowd::Crowd;
use crate::command::Command;
use crate::labels::{LineageId, SetAmount};
use crate::plan::Override;
use crate::record::{Lane, LineageKey, Record};

/// Sets the tokens of a user of [`Crowd`].
fn amount(user: u64, tokens: Option<u64>) -> Command {
    let key = LineageKey {
        limit: "user-tokens".parse().unwrap(),
        tenant: Some(format!("t{}", user % 10).parse().unwrap()),
        user: Some(format!("u{user}").parse().unwrap()),
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    let amount = tokens.map(|amount| Override::Amount { amount, burst: None });
    Command::SetAmount(SetAmount {
        subject: Arc::new(LineageId::from(key)),
        amount,
        actor: "test".parse().unwrap(),
    })
}

fn versions(crowd: &mut Crowd) -> usize {
    crowd.book.snapshot().records().filter(|record| matches!(record, Record::Amount(_))).count()
}

#[test]
fn the_5000th_amount_and_a_request_after_it_touch_as_much_as_the_first() {
    let mut crowd = Crowd::new(5_000);
    let mut touched = Vec::new();
    for user in 0..5_000 {
        take_counts();
        crowd.done(&[amount(user, Some(5_000))]);
        let of_amount = take_counts();
        if [10, 4_990].contains(&user) {
            crowd.reserve(user, 4_000);
            touched.push((of_amount, take_counts()));
        }
    }
    assert_eq!(touched[0], touched[1]);
    assert_eq!(versions(&mut crowd), 5_000);
    crowd.check();
}

#[test]
fn versions_that_no_lineage_needs_are_dropped() {
    let mut crowd = Crowd::new(10);
    for round in 0..20_000 {
        crowd.done(&[
            amount(1, Some(2_000 + round)),
            amount(100 + round, Some(1)),
            amount(100 + round, None),
        ]);
    }
    crowd.settle_down();
    let kept = versions(&mut crowd);
    assert!(kept < 10_000, "{kept} of 60 000 versions are kept");
    crowd.check();
    crowd.reserve(1, 21_999 - 40);
}
