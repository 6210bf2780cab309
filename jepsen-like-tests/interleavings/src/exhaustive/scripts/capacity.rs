//! Test scripts in which clients compete for the capacity of a limit.

use super::super::Script;
use super::super::script::*;
use super::{all_total, plan, rate, slots, total, user_total};
use crate::facts::Override;

pub(super) fn scripts() -> Vec<Script> {
    vec![
        Script::new("three large estimates never fit together", vec![plan(vec![total(1_000)])], vec![])
            .client(lifecycle(1, ACME, 600, 200))
            .client(lifecycle(2, ACME, 600, 200))
            .client(lifecycle(3, ACME, 600, 200))
            .client(lifecycle(4, ACME, 600, 200))
            .always("at least one and at most three are admitted", |o| (1..4).contains(&o.count("reserved")))
            .sometimes("three are admitted", |o| o.count("reserved") == 3)
            .sometimes("only one is admitted", |o| o.count("reserved") == 1),
        Script::new("four requests use up the limit exactly", vec![plan(vec![total(1_000)])], vec![])
            .client(lifecycle(1, ACME, 250, 250))
            .client(lifecycle(2, ACME, 250, 250))
            .client(lifecycle(3, ACME, 250, 250))
            .client(lifecycle(4, ACME, 250, 250))
            .always("all are admitted and settled", |o| o.count("reserved") == 4 && o.count("SETTLED") == 4),
        Script::new(
            "the fourth request exceeds the limit by a few units",
            vec![plan(vec![total(1_000)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 251, 251))
        .client(lifecycle(2, ACME, 251, 251))
        .client(lifecycle(3, ACME, 251, 251))
        .client(lifecycle(4, ACME, 251, 251))
        .always("three are admitted", |o| o.count("reserved") == 3)
        .always("the fourth is refused as held or spent", |o| o.count("held") + o.count("spent") == 1)
        .sometimes("the refusal is *held*", |o| o.count("held") == 1)
        .sometimes("the refusal is *spent*", |o| o.count("spent") == 1),
        Script::new("two slots", vec![plan(vec![slots(2)])], vec![])
            .client(lifecycle(1, ACME, 1, 1))
            .client(lifecycle(2, ACME, 1, 1))
            .client(lifecycle(3, ACME, 1, 1))
            .client(lifecycle(4, ACME, 1, 1))
            .always("at least two are admitted", |o| o.count("reserved") >= 2)
            .always("slots are never refused as spent", |o| o.count("spent") == 0)
            .sometimes("all four are admitted, one after the other", |o| o.count("reserved") == 4),
        Script::new("a burst of three", vec![plan(vec![rate(3)])], vec![])
            .client(lifecycle(1, ACME, 1, 1))
            .client(lifecycle(2, ACME, 1, 1))
            .client(lifecycle(3, ACME, 1, 1))
            .client(lifecycle(4, ACME, 1, 1))
            .always("exactly three are admitted", |o| o.count("reserved") == 3),
        Script::new("a release returns the request to the rate limit", vec![plan(vec![rate(2)])], vec![])
            .client([reserve(1, ACME, 1), release(1), release(1)])
            .client([reserve(2, ACME, 1), release(2), release(2)])
            .client([reserve(3, ACME, 1), release(3), release(3)])
            .client([reserve(4, ACME, 1), release(4), release(4)])
            .sometimes("all four are admitted", |o| o.count("reserved") == 4)
            .always("at least two are admitted", |o| o.count("reserved") >= 2),
        Script::new(
            "limits of users and their tenant",
            vec![plan(vec![total(1_000), user_total(500)])],
            vec![],
        )
        .client(lifecycle(1, U1, 400, 400))
        .client(lifecycle(2, U1, 400, 400))
        .client(lifecycle(3, U2, 400, 400))
        .client(lifecycle(4, U2, 400, 400))
        .always("one request of each user is admitted", |o| o.count("reserved") == 2)
        .always("exactly one request of the first user is admitted", |o| {
            (o.at(0, 0) == "reserved") != (o.at(1, 0) == "reserved")
        }),
        Script::new(
            "limits of tenants and the global limit",
            vec![plan(vec![all_total(1_000), total(700)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 600))
        .client(lifecycle(2, ACME, 100, 100))
        .client(lifecycle(3, BRAVO, 600, 600))
        .client(lifecycle(4, BRAVO, 100, 100))
        .always("exactly one large request is admitted", |o| {
            (o.at(0, 0) == "reserved") != (o.at(2, 0) == "reserved")
        })
        .always("both small requests are admitted", |o| o.at(1, 0) == "reserved" && o.at(3, 0) == "reserved"),
        Script::new("a refusal by slots takes no tokens", vec![plan(vec![total(1_000), slots(1)])], vec![])
            .client(lifecycle(1, ACME, 500, 500))
            .client(lifecycle(2, ACME, 500, 500))
            .client([reserve(3, ACME, 1_000), reserve(4, ACME, 500), reserve(5, ACME, 500)])
            .client([tick(), tick(), tick()])
            .sometimes("both requests of 500 are admitted", |o| {
                o.at(0, 0) == "reserved" && o.at(1, 0) == "reserved"
            })
            .sometimes("the request of 1000 is admitted", |o| o.at(2, 0) == "reserved"),
        Script::new("never fits", vec![plan(vec![total(1_000)])], vec![])
            .client([reserve(1, ACME, 1_001), reserve(1, ACME, 1_001), reserve(1, ACME, 1_000)])
            .client(lifecycle(2, ACME, 10, 10))
            .client(lifecycle(3, ACME, 10, 0))
            .client([reserve(4, ACME, 990), release(4), release(4)])
            .always("a request over the limit never fits, whatever is left", |o| {
                o.at(0, 0) == "never fits" && o.at(0, 1) == "never fits"
            })
            .sometimes("a refusal leaves the id free", |o| o.at(0, 2) == "reserved"),
        Script::new(
            "one unlimited tenant, and one with a limit of 0",
            vec![plan(vec![total(500)])],
            vec![vec![("tokens", Override::Unlimited)], vec![("tokens", Override::Amount(0, None))]],
        )
        .client([set_tenant(0, Some(0)), reserve(1, ACME, 5_000), release(1)])
        .client([set_tenant(1, Some(1)), reserve(2, BRAVO, 1), release(2)])
        .client(lifecycle(3, ACME, 500, 700))
        .client(lifecycle(4, BRAVO, 500, 500))
        .always("the unlimited tenant is never refused", |o| {
            o.at(0, 1) == "reserved" || o.at(2, 0) == "reserved"
        })
        .always("a limit of 0 admits nothing", |o| o.at(1, 1) != "reserved"),
        Script::new(
            "released capacity is reserved by another client",
            vec![plan(vec![total(1_000)])],
            vec![],
        )
        .client([reserve(1, ACME, 1_000), release(1), reserve(5, ACME, 1_000)])
        .client([reserve(2, ACME, 1_000), release(2), reserve(6, ACME, 1_000)])
        .client([reserve(3, ACME, 1_000), release(3), reserve(7, ACME, 1_000)])
        .client([tick(), tick(), tick()])
        .sometimes("four requests are admitted in turn", |o| o.count("reserved") == 4)
        .always("at least one request is admitted", |o| o.count("reserved") >= 1),
    ]
}
