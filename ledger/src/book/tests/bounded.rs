//! Tests that the work of an entry depends on its commands and not on the size of the book. The tests count accesses, not time.
#![allow(clippy::unwrap_used)]

use crate::book::store::counted::{Counts, take_counts};
use crate::book::tests::crowd::{Crowd, plan_with, record_with, release, settle, start};
use crate::command::{Command, EntryHeader, Renew};
use crate::limits::{
    COMMANDS_PER_ENTRY_MAX, EntryWork, PLANS_KEPT_MAX, SMALL_BOOK_LINEAGES_MAX, TENANT_VERSIONS_KEPT_MAX,
};
use crate::rules::{BOUNDED_WORK, PACED_ENTRIES, RULES_VERSION_MAX, SHORT_ENTRIES, SHORTER_ENTRIES};

const WORK: EntryWork = EntryWork::under(RULES_VERSION_MAX);

/// What one entry with these commands touches.
fn touched(crowd: &mut Crowd, commands: &[Command]) -> Counts {
    take_counts();
    crowd.done(commands);
    take_counts()
}

/// What each kind of command touches in a book with `users` users.
fn of_commands(users: u64) -> Vec<(&'static str, Counts)> {
    let mut crowd = Crowd::new(users);
    crowd.now_ms += 1_000;
    let (known, new) = (7, users + 1);
    // From here on the book has the path of this user.
    crowd.reserve(known, 1);
    let mut found = Vec::new();
    for user in [known, new] {
        let (id, reserve) = crowd.request(user, 10);
        found.push(("reserve", touched(&mut crowd, &[reserve])));
        found.push(("renew", touched(&mut crowd, &[Command::Renew(Renew::new(id, 90_000))])));
        found.push(("start", touched(&mut crowd, &[start(id)])));
        found.push(("settle", touched(&mut crowd, &[settle(id, 20)])));
        let id = crowd.reserve(user, 10);
        found.push(("release", touched(&mut crowd, &[release(id)])));
    }
    let (id, reserve) = crowd.request(known, 10);
    let snapshot = crowd.book.snapshot();
    found.push(("all, after a snapshot", touched(&mut crowd, &[reserve, start(id), settle(id, 20)])));
    drop(snapshot);
    found.push(("tick", touched(&mut crowd, &[Command::Tick])));
    found.push(("tenant record", touched(&mut crowd, &[record_with(1, 2_000)])));
    found.push(("plan", touched(&mut crowd, &[plan_with(3_000)])));
    let (_, reserve) = crowd.request(known, 10);
    found.push(("reserve under a later plan", touched(&mut crowd, &[reserve])));
    for plan in 2..PLANS_KEPT_MAX as u64 {
        crowd.done(&[plan_with(3_000 + plan)]);
    }
    found.push(("the plan after which one has to go", touched(&mut crowd, &[plan_with(4_000)])));
    found.push(("the entry after it", touched(&mut crowd, &[Command::Tick])));
    crowd.settle_down();
    for record in 0..=TENANT_VERSIONS_KEPT_MAX as u64 {
        crowd.done(&[record_with(2, 5_000 + record)]);
    }
    found.push(("the record after which some have to go", touched(&mut crowd, &[record_with(2, 4_000)])));
    found.push(("the entry after it", touched(&mut crowd, &[Command::Tick])));
    found
}

#[test]
#[ignore = "slow"]
fn a_command_touches_as_much_in_a_hundred_times_larger_book() {
    // Users have two lineages each.
    let (small, large) = (of_commands(500), of_commands(50_000));
    for ((what, small), (_, large)) in small.iter().zip(&large) {
        assert_eq!(small, large, "{what}");
    }
}

/// All rows become due at once, first for forgetting and then for dropping. Each entry does a part of this work.
#[test]
fn an_entry_touches_no_more_than_its_part_of_what_is_due() {
    let mut most = Counts::new();
    let mut crowd = Crowd::new(5_000);
    for _ in 0..3 {
        crowd.now_ms += 3_600_000;
        while crowd.book.next_timer_ms().is_some_and(|due_ms| due_ms <= crowd.now_ms) {
            for (what, count) in touched(&mut crowd, &[Command::Tick]) {
                let known = most.entry(what).or_default();
                *known = count.max(*known);
            }
        }
    }
    assert_eq!(crowd.book.counts().lineages, 0);
    let of = |what: &str| most.iter().find(|(name, _)| name.ends_with(what)).map_or(0, |(_, count)| *count);
    let (legs, due) = (6, (WORK.timers + WORK.drops) as u64);
    assert!(
        of("timer") <= 4 * due
            && (1..=20 * due).contains(&of("reservation"))
            && of("Lineage") <= 4 * legs * due,
        "{most:?}"
    );
}

/// One tenant's record changes thousands of times. The lineages of its users must replay all versions: first to catch up, later
/// for the comparison with new lineages.
#[test]
fn an_entry_passes_a_bounded_number_of_records() {
    let mut crowd = Crowd::new(100);
    let records = TENANT_VERSIONS_KEPT_MAX as u64 + 2;
    for first in (0..records).step_by(500) {
        let records: Vec<Command> =
            (first..records.min(first + 500)).map(|record| record_with(1, 5_000 + record)).collect();
        crowd.done(&records);
    }
    assert!(crowd.book.has_old_generations());
    let most = (WORK.generations + 2 * TENANT_VERSIONS_KEPT_MAX) as u64;
    for hours in [0, 1, 1, 1] {
        crowd.now_ms += hours * 3_600_000;
        while crowd.book.next_timer_ms().is_some_and(|due_ms| due_ms <= crowd.now_ms) {
            let passed = touched(&mut crowd, &[Command::Tick]).get("generation").copied().unwrap_or_default();
            assert!(passed <= most, "{passed} are passed");
        }
    }
    assert_eq!(crowd.book.counts().lineages, 0);
}

/// Every entry is full of new users whose holds expire, and there is no tick. A member that restarts often has the same book.
#[test]
fn full_entries_add_rows_no_faster_than_the_book_forgets_them() {
    let (mut crowd, mut twin) = (Crowd::new(0), Crowd::new(0));
    let users = COMMANDS_PER_ENTRY_MAX as u64;
    for entry in 0..8 {
        let reserves: Vec<Command> =
            (0..users).map(|user| crowd.request(entry * users + user, 1).1).collect();
        for member in [&mut crowd, &mut twin] {
            member.done(&reserves);
            member.now_ms += 2 * 3_600_000;
        }
        twin.restart();
        assert_eq!(crowd.book.digest(), twin.book.digest());
        let counts = crowd.book.counts();
        assert!(
            counts.reserved + counts.remembered <= 2 * users && counts.lineages <= 7 * users,
            "{counts:?}"
        );
    }
    crowd.check();
}

/// Members of an earlier release must get the same book.
#[test]
fn the_bounds_are_those_of_the_rules_version_in_force() {
    for (rules_version, left) in [(BOUNDED_WORK, 0), (SHORT_ENTRIES, 600 - 512), (SHORTER_ENTRIES, 600 - 256)]
    {
        let mut crowd = Crowd::under(rules_version, 600);
        crowd.now_ms += 3_600_000;
        crowd.done(&[Command::Tick]);
        assert_eq!(crowd.book.counts().remembered, left);
    }
}

/// Many reservations and lineages are due, and an entry has 200 new users, with two lineages each.
#[test]
fn the_first_timer_work_counts_toward_the_pace_since_its_rules_version() {
    for (rules_version, forgotten, dropped) in
        [(SHORTER_ENTRIES, 256 + 400, 128 + 400), (PACED_ENTRIES, 400, 400)]
    {
        let mut crowd = Crowd::under(rules_version, 1_500);
        crowd.now_ms += 3_600_000;
        crowd.done(&[Command::Tick]);
        let before = crowd.book.counts();
        let reserves: Vec<Command> = (2_000..2_200).map(|user| crowd.request(user, 1).1).collect();
        crowd.done(&reserves);
        let after = crowd.book.counts();
        assert_eq!(before.remembered - after.remembered, forgotten, "version {rules_version}");
        assert_eq!(before.lineages + 400 - after.lineages, dropped, "version {rules_version}");
        crowd.check();
    }
}

#[test]
fn entries_are_smaller_in_a_large_book_and_while_lineages_wait_to_be_dropped() {
    // Users have two lineages each, and tenants have some too.
    let cost_max = |lineages: usize| Crowd::new(lineages as u64 / 2).book.entry_cost_max();
    assert_eq!([SMALL_BOOK_LINEAGES_MAX - 100, SMALL_BOOK_LINEAGES_MAX].map(cost_max), [1_024, 256]);

    let mut crowd = Crowd::new(500);
    crowd.now_ms += 3_600_000;
    crowd.done(&[Command::Tick]);
    assert_eq!(crowd.book.entry_cost_max(), 256);
    crowd.settle_down();
    assert_eq!(crowd.book.entry_cost_max(), 1_024);
}

#[test]
fn endings_that_are_left_out_change_only_the_effects() {
    let (mut crowd, mut twin) = (Crowd::new(0), Crowd::new(0));
    let [(first, one), (second, other)] = [1, 2].map(|user| crowd.request(user, 10));
    let commands = [one, start(first), settle(first, 5), other, release(second)];
    let header = EntryHeader {
        index: 2,
        term: 1,
        stamp_ms: crowd.now_ms,
        epoch_bounds: Vec::new(),
        rules_version: None,
    };
    let answers = twin.book.apply_entry(&header, &commands);
    assert_eq!(crowd.book.without_endings(|book| book.apply_entry(&header, &commands)), answers);
    assert_eq!(crowd.book.digest(), twin.book.digest());
    assert_eq!([crowd, twin].map(|mut member| member.book.drain_effects().len()), [0, 2]);
}

#[test]
fn only_forgetting_waits_for_another_entry() {
    for (users, wait_ms) in [(3, 1_000), (300, 0)] {
        let mut crowd = Crowd::new(users);
        let forget_ms = crowd.book.next_timer_ms().unwrap();
        assert_eq!(crowd.book.next_tick_ms(), Some(forget_ms + wait_ms), "{users} reservations");

        // A hold whose grace ends while the forgetting waits.
        crowd.now_ms = forget_ms - 500 - crate::limits::EXPIRING_GRACE_MS;
        let (_, mut reserve) = crowd.request(1, 1);
        if let Command::Reserve(reserve) = &mut reserve {
            reserve.request.hold_ttl_ms = Some(1_200);
        }
        crowd.done(&[reserve]);
        assert_eq!(crowd.book.next_tick_ms(), Some(forget_ms + wait_ms.min(700)));
    }
}
