//! Test scripts in which an epoch ends while reservations are open.

use holdfast_ledger::ReservationId;

use super::super::Script;
use super::super::script::*;
use super::{minute, plan, rate};

/// An id from just before the end of the first minute: in the future at the start, and valid over the end of the minute.
fn late_id(number: u8) -> ReservationId {
    ReservationId::from_parts(BEGIN_MS + 59_990, u128::from(number))
}

/// Reserve, start and settle with such an id.
fn late_lifecycle(number: u8, who: Requester, held: u64, used: u64) -> [Step; 3] {
    [
        reserve_id(late_id(number), who, held),
        start_id(late_id(number), "op"),
        settle_id(late_id(number), "op", used),
    ]
}

pub(super) fn scripts() -> Vec<Script> {
    let minute_plan = |carry_over, carry_debt| vec![plan(vec![minute(1_000, carry_over, carry_debt)])];
    let end_first_minute = || [tick().after(59_999), tick().after(1), tick()];
    let third = ReservationId::from_parts(BEGIN_MS + 149_000, 9);
    vec![
        Script::new("a reservation that is open at the end of its epoch", minute_plan(0, true), vec![])
            .client(lifecycle(1, ACME, 600, 600))
            .client(end_first_minute())
            .client(late_lifecycle(2, ACME, 600, 600))
            .client([tick(), tick(), tick()])
            .always("a started reservation is settled", |o| {
                o.at(0, 1) != "STARTED" || o.at(0, 2) == "SETTLED"
            })
            .sometimes("each epoch has one reservation", |o| o.count("reserved") == 2)
            .sometimes("one is refused, since both are in one epoch", |o| {
                o.count("held") + o.count("spent") == 1
            }),
        Script::new("unused capacity carries over, up to a maximum", minute_plan(300, true), vec![])
            .client(lifecycle(1, ACME, 500, 500))
            .client(end_first_minute())
            .client([reserve_id(late_id(2), ACME, 1_300), release_id(late_id(2)), tick()])
            .client([tick(), reserve_id(late_id(3), ACME, 1_301), tick()])
            .always("more than the maximum is never admitted", |o| o.at(3, 1) != "reserved")
            .sometimes("the limit and the maximum carry-over are admitted", |o| o.at(2, 0) == "reserved"),
        Script::new("debt that carries over to the next epoch", minute_plan(0, true), vec![])
            .client(lifecycle(1, ACME, 900, 1_400))
            .client(end_first_minute())
            .client([reserve_id(late_id(2), ACME, 601), release_id(late_id(2)), tick()])
            .client([tick(), reserve_id(late_id(3), ACME, 600), release_id(late_id(3))])
            .sometimes("the next epoch first repays the debt and admits only the rest", |o| {
                o.at(0, 2) == "SETTLED_WITH_DEBT" && o.at(3, 1) == "reserved" && o.at(2, 0) == "spent"
            }),
        Script::new("debt that ends with its epoch", minute_plan(0, false), vec![])
            .client(lifecycle(1, ACME, 900, 1_400))
            .client(end_first_minute())
            .client([reserve_id(late_id(2), ACME, 1_000), release_id(late_id(2)), tick()])
            .client([tick(), reserve(3, ACME, 100), release(3)])
            .sometimes("the next epoch has its full limit", |o| {
                o.at(0, 2) == "SETTLED_WITH_DEBT" && o.at(2, 0) == "reserved"
            })
            .sometimes("debt refuses requests until the epoch ends", |o| o.at(3, 1) == "debt"),
        Script::new("a refund after the end of its epoch", minute_plan(0, true), vec![])
            .client(lifecycle(1, ACME, 1_000, 100))
            .client(end_first_minute())
            .client([
                reserve_id(late_id(2), ACME, 1_001),
                reserve_id(late_id(3), ACME, 1_000),
                release_id(late_id(3)),
            ])
            .client([tick(), reserve(4, ACME, 900), release(4)])
            .sometimes("unused capacity returns within the epoch", |o| {
                o.at(0, 2) == "SETTLED" && o.at(3, 1) == "reserved"
            })
            .sometimes("the next epoch has its full limit", |o| {
                o.at(0, 0) == "reserved" && o.at(2, 1) == "reserved"
            })
            .always("an epoch never admits more than its limit", |o| o.at(2, 0) != "reserved"),
        Script::new(
            "a settlement over the reserved amount after the end of its epoch",
            minute_plan(200, true),
            vec![],
        )
        .client(lifecycle(1, ACME, 500, 800))
        .client(end_first_minute())
        .client(late_lifecycle(2, ACME, 1_000, 1_000))
        .client([reserve(3, ACME, 100), release(3), tick()])
        .sometimes("the new epoch pays for it", |o| o.at(0, 2) == "SETTLED")
        .sometimes("the new epoch cannot pay, so there is debt", |o| o.at(0, 2) == "SETTLED_WITH_DEBT"),
        Script::new("two epochs end at once", minute_plan(500, true), vec![])
            .client(lifecycle(1, ACME, 800, 1_900))
            .client([tick().after(150_000), tick(), tick().after(30_000)])
            .client([reserve_id(third, ACME, 1_100), release_id(third), tick()])
            .client([tick(), tick(), tick()])
            // The debt is 900: the second minute repays it and carries 100 over to the third.
            .sometimes("each epoch repays debt and carries the rest over", |o| {
                o.at(0, 2) == "SETTLED_WITH_DEBT" && o.at(2, 0) == "reserved"
            }),
        Script::new(
            "a publish at the end of an epoch",
            vec![plan(vec![minute(1_000, 400, true)]), plan(vec![minute(600, 400, true)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 700, 300))
        .client([tick().after(59_999), publish(1).after(1), publish(0)])
        .client([reserve(2, ACME, 900), release(2), tick()])
        .client([tick(), tick(), tick()])
        .sometimes("the reserve is admitted before the publish", |o| o.at(2, 0) == "reserved")
        .sometimes("the reserve is refused after the publish", |o| o.at(2, 0) != "reserved"),
        Script::new("a rate limit refills between reserves", vec![plan(vec![rate(2)])], vec![])
            .client([reserve(1, ACME, 1), reserve(2, ACME, 1), tick()])
            .client([tick().after(4_999), tick().after(5_000), tick().after(1)])
            .client([reserve(3, ACME, 1), tick(), tick()])
            .client([tick(), reserve(4, ACME, 1), tick()])
            .always("two to four requests are admitted", |o| (2..=4).contains(&o.count("reserved")))
            .sometimes("three requests are admitted", |o| o.count("reserved") == 3)
            .sometimes("two requests are admitted", |o| o.count("reserved") == 2),
        Script::new(
            "a limit per minute and a lifetime limit",
            vec![plan(vec![total_user(), minute(1_000, 0, true)])],
            vec![],
        )
        .client(lifecycle(1, U1, 700, 700))
        .client(end_first_minute())
        .client(late_lifecycle(2, U1, 700, 700))
        .client([reserve(3, U2, 300), release(3), tick()])
        .always("the user's lifetime limit does not reset", |o| {
            !(o.at(0, 2) == "SETTLED" && o.at(2, 2) == "SETTLED")
        }),
    ]
}

fn total_user() -> crate::facts::Limit {
    super::user_total(1_200)
}
