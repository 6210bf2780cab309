//! Injects faults into a real process, for tests. An environment variable has the *orders*: at which named point in the
//! code the process must crash, fail or wait.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::{Action, Point, failure};

/// The environment variable with the orders, for example `log_synced=crash@3,apply=wait:200`.
///
/// An order is the name of a [`Point`], `=`, and `crash`, `fail` or `wait:` with a number of milliseconds. With `@N`, the order
/// applies only to the `N`-th hit.
pub const VARIABLE: &str = "HOLDFAST_TEST_POINTS";

static ORDERS: OnceLock<Vec<Order>> = OnceLock::new();

#[derive(Debug)]
struct Order {
    point: Point,
    action: Action,
    /// The number of the only hit that the order applies to. `None`: every hit.
    nth: Option<u64>,
    times: AtomicU64,
}

pub(super) fn read_environment() -> Result<(), String> {
    let Ok(text) = std::env::var(VARIABLE) else { return Ok(()) };
    let orders = parse(&text).map_err(|problem| format!("{VARIABLE}: {problem}"))?;
    tracing::warn!("this process has failpoints: {text}");
    // Several nodes of a test's process share the orders that the first one has read.
    let _ = ORDERS.set(orders);
    Ok(())
}

pub(super) fn handle_hit(point: Point) -> io::Result<()> {
    let orders = ORDERS.get().map(Vec::as_slice).unwrap_or_default();
    for order in orders.iter().filter(|order| order.point == point) {
        let time = order.times.fetch_add(1, Ordering::Relaxed) + 1;
        if order.nth.is_some_and(|nth| nth != time) {
            continue;
        }
        match order.action {
            Action::Fail => return Err(failure(point)),
            Action::Crash => {
                eprintln!("crash at the point {}", point.as_str());
                std::process::abort();
            }
            Action::Wait(pause) => std::thread::sleep(pause),
        }
    }
    Ok(())
}

fn parse(text: &str) -> Result<Vec<Order>, String> {
    text.split(',').map(str::trim).filter(|order| !order.is_empty()).map(parse_order).collect()
}

fn parse_order(order: &str) -> Result<Order, String> {
    let (name, rest) = order
        .split_once('=')
        .ok_or_else(|| format!("{order:?} must be a point, `=` and `crash`, `fail` or `wait:MS`"))?;
    let point = Point::ALL.iter().copied().find(|point| point.as_str() == name);
    let point =
        point.ok_or_else(|| format!("there is no point {name:?}; node/src/failpoints/list.rs has all"))?;
    let (action, nth) = match rest.split_once('@') {
        None => (rest, None),
        Some((action, nth)) => match nth.parse() {
            Ok(nth) if nth > 0 => (action, Some(nth)),
            _ => return Err(format!("{order:?}: the number after `@` must be at least 1")),
        },
    };
    let action = match action {
        "crash" => Action::Crash,
        "fail" => Action::Fail,
        _ => {
            let ms = action.strip_prefix("wait:").and_then(|ms| ms.parse().ok());
            let ms =
                ms.ok_or_else(|| format!("{order:?}: the action must be `crash`, `fail` or `wait:MS`"))?;
            Action::Wait(Duration::from_millis(ms))
        }
    };
    Ok(Order { point, action, nth, times: AtomicU64::new(0) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn orders_are_read() {
        let orders = parse("log_synced=crash@3, apply=wait:200,vote_save=fail,").unwrap();
        let found: Vec<_> = orders.iter().map(|order| (order.point, order.action, order.nth)).collect();
        let expected = [
            (Point::LogSynced, Action::Crash, Some(3)),
            (Point::Apply, Action::Wait(Duration::from_millis(200)), None),
            (Point::VoteSave, Action::Fail, None),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_wrong_order_is_named() {
        for wrong in [
            "nowhere=crash",
            "apply",
            "apply=",
            "apply=explode",
            "apply=wait:",
            "apply=wait:-1",
            "apply=fail@0",
        ] {
            let problem = parse(wrong).unwrap_err();
            assert!(problem.contains(wrong.split('=').next().unwrap()), "{wrong}: {problem}");
        }
    }
}
