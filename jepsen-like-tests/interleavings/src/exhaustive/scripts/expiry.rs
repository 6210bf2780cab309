//! Test scripts in which reservations expire, or miss the deadline for their usage.

use super::super::Script;
use super::super::script::*;
use super::{plan, rate, slots, total};

pub(super) fn scripts() -> Vec<Script> {
    let tokens = || vec![plan(vec![total(1_000)])];
    let pass_nine_seconds = || [tick().after(4_000), tick().after(4_000), tick().after(1_000)];
    vec![
        Script::new("a start around the end of the hold", tokens(), vec![])
            .client(lifecycle(1, ACME, 600, 600))
            .client(pass_nine_seconds())
            .client(lifecycle(2, ACME, 600, 600))
            .client([tick(), tick(), tick()])
            .always("a reservation is settled exactly if it was started", |o| {
                (o.at(0, 1) == "STARTED") == (o.at(0, 2) == "SETTLED")
            })
            .sometimes("the start is refused while EXPIRING", |o| o.at(0, 1) == "not while EXPIRING")
            .sometimes("the start is refused while EXPIRED", |o| o.at(0, 1) == "not while EXPIRED")
            .sometimes("the other client gets the capacity", |o| {
                o.at(0, 1) == "not while EXPIRED" && o.at(2, 2) == "SETTLED"
            }),
        Script::new("a release around the end of the hold", tokens(), vec![])
            .client([reserve(1, ACME, 600), release(1), release(1)])
            .client(pass_nine_seconds())
            .client([reserve(2, ACME, 600), release(2), release(2)])
            .client([tick(), tick(), tick()])
            .sometimes("the release succeeds", |o| o.at(0, 1) == "RELEASED")
            .sometimes("the hold expires first", |o| o.at(0, 1) == "not while EXPIRED"),
        Script::new("a renewal around the end of the hold", tokens(), vec![])
            .client([reserve(1, ACME, 600), renew(1, 9_000), start(1, "op")])
            .client(pass_nine_seconds())
            .client([renew(1, 1), renew(1, 1), renew(1, 1)])
            .client([reserve(2, ACME, 600), tick(), release(2)])
            // The renewal by nine seconds and the grace period are longer than the time that passes.
            .always("a renewal never shortens", |o| {
                !(o.at(0, 1) == "RESERVED" && o.at(0, 2) == "not while EXPIRED")
            })
            .sometimes("the renewed hold lasts longer than the first one", |o| {
                o.at(0, 1) == "RESERVED" && o.at(0, 2) == "STARTED"
            })
            .sometimes("the renewal is too late", |o| o.at(0, 1) == "not while EXPIRED"),
        Script::new("capacity stays held during the grace period", tokens(), vec![])
            .client([reserve(1, ACME, 1_000), tick(), tick()])
            .client([tick().after(8_000), tick().after(499), tick().after(1)])
            .client([reserve(2, ACME, 1_000), tick(), tick()])
            .client([reserve(3, ACME, 1_000), tick(), tick()])
            .sometimes("both other requests are refused as held", |o| o.count("held") == 2)
            .sometimes("two requests are admitted in turn", |o| o.count("reserved") == 2)
            .always("not all three requests are admitted", |o| o.count("reserved") < 3),
        Script::new("a settlement around the usage deadline", tokens(), vec![])
            .client(lifecycle(1, ACME, 600, 200))
            .client([tick().after(20_000), tick().after(20_000), tick()])
            .client([reserve(2, ACME, 600), tick(), release(2)])
            .client([renew(1, 40_000), unknown(1, "op"), tick()])
            .always("a started reservation is settled, even after the deadline", |o| {
                o.at(0, 1) != "STARTED" || o.at(0, 2) == "SETTLED"
            })
            .sometimes("its usage is unknown for some time", |o| o.at(3, 1) == "USAGE_UNKNOWN"),
        Script::new("unknown usage stays held", tokens(), vec![])
            .client([reserve(1, ACME, 1_000), start(1, "op"), unknown(1, "op")])
            .client([tick().after(3_000), tick().after(40_000), tick()])
            .client([reserve(2, ACME, 1), reserve(2, ACME, 1), reserve(2, ACME, 1)])
            .client([tick(), settle(1, "op", 999), tick()])
            .always("no other request is admitted before the settlement", |o| {
                !(o.at(0, 1) == "STARTED" && o.at(3, 1) != "SETTLED")
                    || (0..3).all(|step| o.at(2, step) != "reserved")
            })
            .sometimes("after the settlement another request is admitted", |o| {
                o.at(3, 1) == "SETTLED" && o.at(2, 2) == "reserved"
            }),
        Script::new("a report of unknown usage and a settlement", tokens(), vec![])
            .client(lifecycle(1, ACME, 600, 700))
            .client([unknown(1, "op"), unknown(1, "op"), unknown(1, "other")])
            .client([release(1), renew(1, 1_000), tick()])
            .client(lifecycle(2, ACME, 400, 400))
            .always("a report with another operation is refused", |o| o.at(1, 2) != "USAGE_UNKNOWN")
            .sometimes("reported, then settled", |o| {
                o.at(1, 0) == "USAGE_UNKNOWN" && o.at(0, 2).starts_with("SETTLED")
            })
            .sometimes("settled, then reported", |o| o.at(1, 0).starts_with("not while SETTLED")),
        Script::new("slots return when holds expire", vec![plan(vec![slots(1)])], vec![])
            .client([reserve(1, ACME, 1), tick(), tick()])
            .client(lifecycle(2, ACME, 1, 1))
            .client(pass_nine_seconds())
            .client([reserve(3, ACME, 1), tick(), release(3)])
            .sometimes("two requests are admitted in turn", |o| o.count("reserved") == 2)
            .sometimes("three requests are admitted in turn", |o| o.count("reserved") == 3),
        Script::new("rate limits get requests back when holds expire", vec![plan(vec![rate(1)])], vec![])
            .client([reserve(1, ACME, 1), tick(), tick()])
            .client(lifecycle(2, ACME, 1, 1))
            .client(pass_nine_seconds())
            .client([tick(), reserve(3, ACME, 1), tick()])
            .always("three requests are never admitted within nine seconds", |o| o.count("reserved") < 3)
            .sometimes("two requests are admitted in turn", |o| o.count("reserved") >= 2),
    ]
}
