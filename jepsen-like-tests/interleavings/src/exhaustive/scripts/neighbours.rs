//! Test scripts in which some callers cheat, for example with absurd usage, while others are honest.

use super::super::Script;
use super::super::script::*;
use super::{all_total, plan, slots, total, user_total};
use crate::facts::Plan;

const ABSURD: u64 = 1_798_261_032;

fn capped_plan() -> Plan {
    let mut plan = plan(vec![all_total(5_000), total(3_000), user_total(400)]);
    plan.routes[0].execution_max = crate::facts::tokens(Some(500));
    plan
}

fn settling_plan() -> Plan {
    let mut plan = plan(vec![total(1_000), slots(1)]);
    plan.routes[0].settle_unknown_after_ms = Some(45_000);
    plan
}

pub(super) fn scripts() -> Vec<Script> {
    let tokens = || vec![plan(vec![total(1_000)])];
    vec![
        Script::new("a caller cannot end what a gateway runs", tokens(), vec![])
            .client([reserve(1, ACME, 600).by_gateway(), start(1, "op"), settle(1, "op", 600)])
            .client([start(1, "op"), settle(1, "op", 1), renew(1, 9_000)].map(|step| step.by_caller(ACME)))
            .client([release(1), unknown(1, "op"), correct(1, "op", 1)].map(|step| step.by_caller(ACME)))
            .client([tick(), tick(), tick()])
            .always("the gateway's settlement counts", |o| {
                o.at(0, 0) != "reserved" || o.at(0, 2) == "SETTLED"
            })
            .sometimes("all six commands are refused", |o| o.count("run by a gateway") == 6),
        Script::new("an absurd report closes no shared limit", vec![capped_plan()], vec![])
            .client([report(1, U1, ABSURD), report(2, U1, 499), void(1)])
            .client(lifecycle(3, BRAVO, 400, 400))
            .client([reserve(4, U2, 400), release(4), reserve(5, U1, 1)])
            .client([tick(), tick(), tick()])
            .always("the neighbours are admitted", |o| o.at(1, 2) == "SETTLED" && o.at(2, 0) == "reserved")
            .sometimes("the user is frozen", |o| o.at(2, 2) == "frozen"),
        Script::new("a confirmed dispute is usage", vec![capped_plan()], vec![])
            .client([report(1, U1, ABSURD), tick(), tick()])
            .client([confirm(1), confirm(1), tick()])
            .client([void(1), tick(), tick()])
            .client([reserve(2, BRAVO, 400), release(2), tick()])
            .always("there is one verdict at most", |o| o.count("dispute resolved") <= 1)
            .always("only a confirmation refuses others", |o| {
                o.at(3, 0) == "reserved" || (0..2).any(|step| o.at(1, step) == "dispute resolved")
            })
            .sometimes("a confirmation refuses others", |o| o.at(3, 0) == "debt"),
        Script::new("a repeated report is booked once", tokens(), vec![])
            .client([report(1, ACME, 500), report(1, ACME, 500), tick()])
            .client([report(1, ACME, 500), report(1, ACME, 500), report(1, ACME, 400)])
            .client(lifecycle(2, ACME, 500, 500))
            .client([tick(), tick(), tick()])
            .always("the rest of the limit is there", |o| o.at(2, 2) == "SETTLED")
            .always("another amount is a conflict", |o| o.at(1, 2) == "conflict"),
        Script::new("unknown usage returns its slot and is settled as held", vec![settling_plan()], vec![])
            .client([reserve(1, ACME, 600), start(1, "op"), unknown(1, "op")])
            .client([tick(), tick().after(30_000), tick().after(15_000)])
            .client([settle(1, "op", 100), settle(1, "op", 100), settle(1, "op", 200)])
            .client([resolve(1, 300), tick(), tick()])
            .sometimes("the late settlement counts, and the operator's does not", |o| {
                o.at(0, 2) == "USAGE_UNKNOWN" && o.at(3, 0) == "conflict" && o.at(2, 1) == "SETTLED"
            })
            .always("a second settlement with another amount is never booked", |o| {
                o.at(2, 1) != "SETTLED" || ["conflict", "not found"].contains(&o.at(2, 2))
            }),
    ]
}
