#![allow(clippy::unwrap_used)]

use holdfast_ledger::event::EventKind;
use holdfast_ledger::limits::EVENTS_KEPT_MAX;
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};

use super::*;

fn tenant(name: &str) -> TenantId {
    name.parse().unwrap()
}

fn row(tenant: TenantId, cursor: u64) -> WebhookRow {
    let url = WebhookUrl::new("https://hooks.internal/").unwrap();
    let webhook = Webhook { url, secret: WebhookSecret::new(&[7; 32]).unwrap() };
    WebhookRow { tenant, webhook, cursor, set_at_ms: 0, actor: "kim".parse().unwrap() }
}

/// An event of a tenant, or of nobody if the name is empty.
fn event(sequence: u64, about: &str) -> Arc<Event> {
    let actor = "kim".parse().unwrap();
    let kind = match about.parse() {
        Ok(tenant) => EventKind::WebhookSet { tenant, removed: false, actor },
        Err(_) => EventKind::PlanPublished { generation: 1, forced: false, actor },
    };
    Arc::new(Event { sequence, at_ms: 0, revision: 0, kind })
}

fn sequences(due: &[DueEvent]) -> Vec<(&str, u64)> {
    due.iter().map(|due| (due.tenant.as_str(), due.event.sequence)).collect()
}

fn status_500() -> DeliveryFailure {
    "status 500".to_owned().into()
}

/// Delivers so many events of the only webhook.
fn deliver(schedule: &mut Schedule, count: usize) -> Vec<DueEvent> {
    let next = |_| {
        let due = schedule.take_due(0).remove(0);
        schedule.on_delivered(&due, 0);
        due
    };
    (0..count).map(next).collect()
}

fn numbers(due: &[DueEvent]) -> Vec<u64> {
    due.iter().map(|due| due.event.sequence).collect()
}

/// Webhooks of acme and beta, and events 1 to 6 of acme, nobody, beta, acme, beta, acme.
fn two() -> Schedule {
    let mut schedule = Schedule::begin([row(tenant("acme"), 0), row(tenant("beta"), 3)].iter(), 1);
    for (sequence, about) in (1..).zip(["acme", "", "beta", "acme", "beta", "acme"]) {
        schedule.on_event(&event(sequence, about));
    }
    schedule
}

#[test]
fn each_webhook_has_its_events_in_order_and_one_at_a_time() {
    let mut schedule = two();
    let due = schedule.take_due(0);
    assert_eq!(sequences(&due), [("acme", 1), ("beta", 5)]);
    assert_eq!(schedule.take_due(0), []);
    schedule.on_delivered(&due[0], 0);
    assert_eq!(sequences(&schedule.take_due(0)), [("acme", 4)]);
    // The cursor of acme goes up to the event before its next one. Nothing of beta is delivered yet.
    assert_eq!(schedule.cursors_to_store(), [(tenant("acme"), 3)]);
    schedule.on_delivered(&due[1], 0);
    assert_eq!(schedule.cursors_to_store(), [(tenant("acme"), 3), (tenant("beta"), 6)]);
    schedule.on_recorded(&[(tenant("acme"), 3), (tenant("beta"), 6)]);
    assert_eq!(schedule.cursors_to_store(), []);
}

#[test]
fn a_webhook_that_fails_is_tried_again_later_and_holds_up_nobody() {
    let (acme, mut schedule) = (tenant("acme"), two());
    let mut now_ms = 0;
    let mut pauses = Vec::new();
    for failures in 1..=12 {
        let due = schedule.take_due(now_ms);
        assert_eq!(sequences(&due)[0], ("acme", 1));
        schedule.on_failed(&acme, status_500(), now_ms, 0);
        assert_eq!(schedule.problems()[&acme], (failures, "status 500".into()));
        for of_beta in &due[1..] {
            schedule.on_delivered(of_beta, now_ms);
        }
        let due_ms = schedule.next_due_ms().unwrap();
        assert_eq!(schedule.take_due(due_ms - 1), []);
        pauses.push(due_ms - now_ms);
        now_ms = due_ms;
    }
    assert_eq!(pauses[..4], [1_000, 2_000, 4_000, 8_000]);
    assert_eq!(pauses.last(), Some(&WEBHOOK_PAUSE_MS_MAX));
    // The pause may be shortened by up to half. There is no pause after the address was changed.
    schedule.take_due(now_ms);
    schedule.on_failed(&acme, status_500(), now_ms, u32::MAX);
    let pause_ms = schedule.next_due_ms().unwrap() - now_ms;
    assert!((WEBHOOK_PAUSE_MS_MAX / 2..WEBHOOK_PAUSE_MS_MAX).contains(&pause_ms), "{pause_ms}");
    schedule.on_webhook(&acme, Some(&row(acme.clone(), 0)));
    let due = schedule.take_due(now_ms);
    assert_eq!(sequences(&due), [("acme", 1)]);
    schedule.on_delivered(&due[0], now_ms);
    assert!(schedule.problems().is_empty());
}

#[test]
fn slack_gets_one_message_a_second_and_the_pause_that_it_asks_for() {
    let mut of_slack = row(tenant("acme"), 0);
    of_slack.webhook.url = of_slack.webhook.url.for_slack();
    let mut schedule = Schedule::begin([of_slack].iter(), 1);
    for sequence in 1..=2 {
        schedule.on_event(&event(sequence, "acme"));
    }
    deliver(&mut schedule, 1);
    let mut now_ms = schedule.next_due_ms().unwrap();
    assert_eq!(now_ms, 1_000);
    for (retry_after_ms, pause_ms) in [(30_000, 30_000), (u64::MAX, WEBHOOK_PAUSE_MS_MAX)] {
        assert_eq!(numbers(&schedule.take_due(now_ms)), [2]);
        schedule.on_failed(&tenant("acme"), DeliveryFailure { retry_after_ms, ..status_500() }, now_ms, 0);
        now_ms += pause_ms;
        assert_eq!(schedule.next_due_ms(), Some(now_ms));
    }
}

#[test]
fn tenants_take_turns_on_the_platforms_webhook_and_its_cursor_skips_nothing() {
    let platform = TenantId::platform();
    let mut schedule = Schedule::begin([row(platform.clone(), 0)].iter(), 1);
    for (sequence, about) in (1..).zip(["loud", "loud", "loud", "calm", "", "calm"]) {
        schedule.on_event(&event(sequence, about));
    }
    assert_eq!(numbers(&deliver(&mut schedule, 3)), [1, 4, 5]);
    assert_eq!(schedule.cursors_to_store(), [(platform.clone(), 1)]);
    schedule.on_recorded(&[(platform.clone(), 1)]);
    assert_eq!(schedule.cursors_to_store(), []);
    assert_eq!(numbers(&deliver(&mut schedule, 3)), [2, 6, 3]);
    assert_eq!(schedule.cursors_to_store(), [(platform, 6)]);
}

#[test]
fn a_flood_pushes_out_only_its_own_events() {
    let mut schedule = Schedule::begin([row(TenantId::platform(), 0)].iter(), 1);
    schedule.on_event(&event(1, "loud"));
    let under_way = schedule.take_due(0).remove(0);
    schedule.on_event(&event(2, "calm"));
    let last = WEBHOOK_EVENTS_WAITING_MAX as u64 + 1;
    for sequence in 3..=last {
        schedule.on_event(&event(sequence, "loud"));
    }
    let first_kept = last + 1 - EVENTS_KEPT_MAX as u64;
    schedule.drop_excess_events(first_kept);
    schedule.on_delivered(&under_way, 0);
    let due = deliver(&mut schedule, 2);
    assert_eq!(numbers(&due), [first_kept, 2]);
    assert_eq!((due[0].missed, due[1].missed), (Some((1, first_kept - 1)), None));
}

#[test]
fn what_is_not_kept_any_more_is_told_with_the_next_delivery() {
    let mut schedule = Schedule::begin([row(tenant("acme"), 10)].iter(), 51);
    for sequence in 51..=54 {
        schedule.on_event(&event(sequence, "acme"));
    }
    let due = deliver(&mut schedule, 2);
    assert_eq!((due[0].missed, due[1].missed), (Some((11, 50)), None));
    let too_old = schedule.take_due(0).remove(0);
    schedule.on_forgotten(&too_old);
    assert_eq!(schedule.take_due(0)[0].missed, Some((53, 53)));
}

#[test]
fn a_webhook_without_events_is_recorded_before_its_cursor_is_out_of_sight() {
    let mut schedule = Schedule::begin([row(tenant("acme"), 0)].iter(), 1);
    for sequence in 1..WEBHOOK_CURSOR_LAG_MAX {
        schedule.on_event(&event(sequence, ""));
    }
    assert_eq!(schedule.cursors_to_store(), []);
    schedule.on_event(&event(WEBHOOK_CURSOR_LAG_MAX, ""));
    assert_eq!(schedule.cursors_to_store(), [(tenant("acme"), WEBHOOK_CURSOR_LAG_MAX)]);
}

#[test]
fn no_more_are_under_way_than_may_be_and_those_that_failed_come_last() {
    let names: Vec<TenantId> = (0..WEBHOOKS_UNDER_WAY_MAX + 5).map(|i| tenant(&format!("t{i:03}"))).collect();
    let rows: Vec<WebhookRow> = names.iter().map(|name| row(name.clone(), 0)).collect();
    let mut schedule = Schedule::begin(rows.iter(), 1);
    for (sequence, name) in (1..).zip(&names) {
        schedule.on_event(&event(sequence, name.as_str()));
    }
    let first = schedule.take_due(0);
    assert_eq!(first.len(), WEBHOOKS_UNDER_WAY_MAX);
    assert_eq!(schedule.next_due_ms(), None, "nothing can be begun");
    for due in &first {
        schedule.on_failed(&due.tenant, status_500(), 0, 0);
    }
    let second = schedule.take_due(1_000_000);
    assert_eq!(second[..5].iter().map(|due| due.tenant.clone()).collect::<Vec<_>>(), names[first.len()..]);
    // A removed webhook makes room for another one.
    schedule.on_webhook(&second[0].tenant, None);
    assert_eq!(schedule.take_due(1_000_000).len(), 1);
}
