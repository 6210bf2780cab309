//! Test scripts in which the plan or a tenant's record changes while reservations are open.

use super::super::Script;
use super::super::script::*;
use super::{plan, rate, slots, total, user_total};
use crate::facts::{Override, Plan, Rule};
use holdfast_ledger::Unit;
use holdfast_ledger::plan::Level;

fn two_plans(first: Plan, second: Plan) -> Vec<Plan> {
    vec![first, second]
}

pub(super) fn scripts() -> Vec<Script> {
    vec![
        Script::new(
            "a limit is reduced below the held amount",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(500)])),
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 600))
        .client(lifecycle(2, ACME, 400, 100))
        .client([publish(1), reserve(3, ACME, 100), release(3)])
        .client([tick(), reserve(4, ACME, 300), release(4)])
        .always("admitted reservations are settled", |o| {
            (0..2).all(|client| o.at(client, 0) != "reserved" || o.at(client, 2) == "SETTLED")
        })
        .sometimes("the new limit has nothing left", |o| o.at(2, 1) == "spent" || o.at(2, 1) == "held")
        .sometimes("a request never fits the new limit", |o| o.at(0, 0) == "never fits"),
        Script::new(
            "a limit is raised while reservations are open",
            two_plans(plan(vec![total(500)]), plan(vec![total(1_200)])),
            vec![],
        )
        .client(lifecycle(1, ACME, 500, 500))
        .client(lifecycle(2, ACME, 400, 400))
        .client([publish(1), reserve(3, ACME, 301), start(3, "op")])
        .client([publish(1), publish(0), tick()])
        .sometimes("both are admitted with the higher limit", |o| {
            o.at(0, 2) == "SETTLED" && o.at(1, 2) == "SETTLED"
        })
        .always("a publish never refills a limit", |o| {
            !(o.at(0, 2) == "SETTLED" && o.at(1, 2) == "SETTLED" && o.at(2, 1) == "reserved")
        }),
        Script::new(
            "debt while a limit is raised and reduced",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(1_500)])),
            vec![],
        )
        .client(lifecycle(1, ACME, 900, 1_300))
        .client([publish(1), publish(0), publish(1)])
        .client([reserve(2, ACME, 100), release(2), reserve(3, ACME, 100)])
        .client([tick(), tick(), tick()])
        .sometimes("the settlement causes debt", |o| o.at(0, 2) == "SETTLED_WITH_DEBT")
        .sometimes("the higher limit avoids debt", |o| o.at(0, 2) == "SETTLED"),
        Script::new(
            "the same plan is published several times",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(900)])),
            vec![],
        )
        .client([publish(1), publish(1), publish(1)])
        .client([publish(1), publish(1), publish(1)])
        .client(lifecycle(1, ACME, 900, 900))
        .client(lifecycle(2, ACME, 100, 100))
        .always("it is published once", |o| o.count("published") == 1 && o.count("unchanged") == 5),
        Script::new(
            "two publishers expect the same generation",
            vec![plan(vec![total(1_000)]), plan(vec![total(900)]), plan(vec![total(800)])],
            vec![],
        )
        .client([publish_over(1, 1), tick(), tick()])
        .client([publish_over(2, 1), tick(), tick()])
        .client(lifecycle(1, ACME, 700, 700))
        .client(lifecycle(2, ACME, 300, 300))
        .always("exactly one of them succeeds", |o| {
            o.count("published") == 1 && o.count("another generation") == 1
        }),
        Script::new(
            "a settlement on the account of an earlier generation",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(1_001)])),
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 200))
        .client([publish(1), publish(0), publish(1)])
        .client([reserve(2, ACME, 800), release(2), tick()])
        .client(lifecycle(3, ACME, 400, 500))
        .sometimes("returned capacity is reserved again", |o| {
            o.at(0, 2) == "SETTLED" && o.at(2, 0) == "reserved" && o.at(1, 0) == "published"
        })
        .always("both are settled if they were started", |o| {
            [0, 3]
                .iter()
                .all(|client| o.at(*client, 1) != "STARTED" || o.at(*client, 2).starts_with("SETTLED"))
        }),
        Script::new(
            "a limit with holds is removed and added again",
            two_plans(plan(vec![total(1_000), user_total(300)]), plan(vec![total(1_000)])),
            vec![],
        )
        .client(lifecycle(1, U1, 300, 400))
        .client([publish(1), publish(0), publish(1)])
        .client([reserve(2, U1, 300), release(2), tick()])
        .client(lifecycle(3, U1, 300, 100))
        .sometimes("two are admitted without the limit", |o| {
            o.at(0, 0) == "reserved" && o.at(2, 0) == "reserved"
        })
        .sometimes("one is refused with the limit", |o| o.at(2, 0) == "held" || o.at(2, 0) == "spent"),
        Script::new(
            "a bucket's burst is reduced and raised",
            two_plans(plan(vec![rate(4)]), plan(vec![rate(2)])),
            vec![],
        )
        .client([reserve(1, ACME, 1), release(1), tick()])
        .client([publish(1), publish(0), tick().after(10_000)])
        .client([reserve(2, ACME, 1), reserve(3, ACME, 1), reserve(4, ACME, 1)])
        .client(lifecycle(5, ACME, 1, 1))
        .always("at most the first burst and the refill are admitted", |o| o.count("reserved") <= 6)
        .sometimes("the small burst refuses", |o| o.count("spent") + o.count("held") > 0),
        Script::new(
            "the number of slots is reduced while they are held",
            two_plans(plan(vec![slots(3)]), plan(vec![slots(1)])),
            vec![],
        )
        .client(lifecycle(1, ACME, 1, 1))
        .client(lifecycle(2, ACME, 1, 1))
        .client([publish(1), reserve(3, ACME, 1), release(3)])
        .client([tick(), publish(0), tick()])
        .sometimes("a request is refused until slots are released", |o| o.at(2, 1) == "held")
        .always("admitted reservations are settled", |o| {
            (0..2).all(|client| o.at(client, 0) != "reserved" || o.at(client, 2) == "SETTLED")
        }),
        Script::new(
            "a tenant's record is set and removed",
            vec![plan(vec![total(1_000)])],
            vec![vec![("tokens", Override::Amount(300, None))]],
        )
        .client([set_tenant(0, Some(0)), set_tenant(0, None), set_tenant(0, Some(0))])
        .client(lifecycle(1, ACME, 400, 400))
        .client(lifecycle(2, ACME, 300, 300))
        .client([reserve(3, BRAVO, 900), release(3), tick()])
        .always("the other tenant is not affected", |o| o.at(3, 0) == "reserved")
        .sometimes("the request never fits with the record", |o| o.at(1, 0) == "never fits")
        .sometimes("the request fits without the record", |o| o.at(1, 0) == "reserved"),
        Script::new(
            "a tenant is unlimited for some time",
            vec![plan(vec![total(500)])],
            vec![vec![("tokens", Override::Unlimited)]],
        )
        .client([set_tenant(0, Some(0)), set_tenant(0, None), tick()])
        .client(lifecycle(1, ACME, 500, 900))
        .client([reserve(2, ACME, 400), release(2), tick()])
        .client(lifecycle(3, ACME, 100, 100))
        .sometimes("usage while unlimited counts afterwards", |o| o.at(3, 0) == "spent")
        .sometimes("more than the limit is admitted while unlimited", |o| {
            o.at(1, 2) == "SETTLED" && o.at(2, 0) == "reserved"
        }),
        Script::new(
            "a record and a publish at the same time",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(2_000)])),
            vec![vec![("tokens", Override::Amount(300, None))]],
        )
        .client([set_tenant(0, Some(0)), reserve(1, ACME, 301), reserve(2, ACME, 300)])
        .client([publish(1), reserve(3, BRAVO, 2_000), release(3)])
        .client([set_tenant(0, Some(0)), tick(), tick()])
        .client([tick(), tick(), tick()])
        .always("the record is active, whichever comes first", |o| {
            o.at(0, 1) == "never fits" && o.at(0, 2) == "reserved"
        })
        .always("the new plan is active for the other tenant", |o| o.at(1, 1) == "reserved"),
        Script::new(
            "a limit is added while reservations are open",
            two_plans(plan(vec![total(1_000)]), plan(vec![total(1_000), slots(1)])),
            vec![],
        )
        .client([reserve(1, ACME, 100), start(1, "op"), tick()])
        .client([reserve(2, ACME, 100), start(2, "op"), tick()])
        .client([publish(1), reserve(3, ACME, 100), start(3, "op")])
        .client([tick(), tick(), tick()])
        .always("at most two are refused, since no reservation ends and the new limit has one slot", |o| {
            o.count("held") <= 2
        })
        // All three are admitted only if two of them came before the new limit: the third keeps the slot.
        .sometimes("reservations before the new limit do not use its slot", |o| o.count("reserved") == 3)
        .sometimes("the new limit refuses a request", |o| o.count("held") > 0),
        Script::new(
            "the refill of a rate limit changes over time",
            two_plans(plan(vec![rate(2)]), plan(vec![faster_limit()])),
            vec![],
        )
        .client([reserve(1, ACME, 1), reserve(2, ACME, 1), reserve(3, ACME, 1)])
        .client([publish(1), publish(0), publish(1)])
        .client([tick().after(2_500), tick().after(2_500), tick().after(2_500)])
        .client([reserve(4, ACME, 1), release(4), tick()])
        .sometimes("all three requests are admitted", |o| (0..3).all(|step| o.at(0, step) == "reserved"))
        .sometimes("a request is refused", |o| o.count("spent") + o.count("held") > 0),
    ]
}

fn faster_limit() -> crate::facts::Limit {
    super::limit("rate", Level::Tenant, Unit::Requests, Rule::Bucket { amount: 1, per_ms: 2_000, burst: 2 })
}
