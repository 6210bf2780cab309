//! Test scripts that mix requests with commands of operators, and with usage that is reported late.

use super::super::Script;
use super::super::script::*;
use super::{minute, plan, total};

/// A boost from the start of the script on.
fn boost(amount: u64, length_ms: u64) -> Adjustment {
    Adjustment::Boost { amount, until_ms: BEGIN_MS + length_ms }
}

pub(super) fn scripts() -> Vec<Script> {
    let tokens = || vec![plan(vec![total(1_000)])];
    vec![
        Script::new("less is granted than was requested", tokens(), vec![])
            .client([reserve_up_to(1, ACME, 900, 300), start(1, "op"), settle(1, "op", 300)])
            .client([reserve_up_to(2, ACME, 900, 300), start(2, "op"), settle(2, "op", 300)])
            .client(lifecycle(3, ACME, 400, 400))
            .client([tick(), tick(), tick()])
            .sometimes("all three are settled", |o| o.count("SETTLED") == 3)
            .sometimes("even the minimum is not available", |o| o.count("held") > 0)
            .always("usage within the minimum never causes debt", |o| o.count("SETTLED_WITH_DEBT") == 0),
        Script::new("an estimate is corrected once", tokens(), vec![])
            .client([reserve(1, ACME, 600), start(1, "op"), settle_estimated(1, "op")])
            .client([correct(1, "op", 100), correct(1, "op", 100), correct(1, "op", 200)])
            .client([reserve(2, ACME, 900), start(2, "op"), tick()])
            .client([correct(1, "other", 0), tick(), tick()])
            .sometimes("the correction returns capacity", |o| {
                o.at(0, 2) == "SETTLED" && o.at(2, 0) == "reserved"
            })
            .sometimes("a second, different correction is a conflict", |o| {
                o.at(1, 0) == "SETTLED" && o.at(1, 2) == "conflict"
            })
            .always("a correction with another operation is refused", |o| o.at(3, 0) != "SETTLED"),
        Script::new("an estimate is corrected upwards, with a concurrent reserve", tokens(), vec![])
            .client([reserve(1, ACME, 600), start(1, "op"), settle_estimated(1, "op")])
            .client([correct(1, "op", 1_100), tick(), tick()])
            .client([reserve(2, ACME, 400), release(2), tick()])
            .client([tick(), reserve(3, ACME, 1), release(3)])
            .sometimes("the correction causes debt", |o| o.at(1, 0) == "SETTLED_WITH_DEBT")
            .sometimes("the debt refuses requests", |o| o.at(3, 1) == "debt"),
        Script::new("an operator and an executor end the same reservation", tokens(), vec![])
            .client([reserve(1, ACME, 600), start(1, "op"), unknown(1, "op")])
            .client([resolve(1, 200), resolve(1, 200), tick()])
            .client([settle(1, "op", 300), settle(1, "op", 300), settle(1, "op", 300)])
            .client([reserve(2, ACME, 700), release(2), tick()])
            .always("a running operation cannot be resolved", |o| {
                o.at(1, 0) != "SETTLED" || o.at(0, 2) == "USAGE_UNKNOWN"
            })
            .sometimes("the operator comes first", |o| o.at(1, 1) == "SETTLED" && o.at(2, 2) == "conflict")
            .sometimes("the executor comes first", |o| o.at(2, 2) == "SETTLED" && o.at(1, 1) == "conflict"),
        Script::new("an operator's freeze and a request", tokens(), vec![])
            .client(lifecycle(1, ACME, 400, 400))
            .client([freeze(ACME), unfreeze(ACME), freeze(ACME)])
            .client(lifecycle(2, U1, 400, 400))
            .client([reserve(3, BRAVO, 400), release(3), tick()])
            .always("other tenants are not frozen", |o| o.at(3, 0) == "reserved")
            .always("admitted reservations are settled", |o| {
                o.at(0, 0) != "reserved" || o.at(0, 2) == "SETTLED"
            })
            .sometimes("the tenant's users are frozen too", |o| o.at(2, 0) == "frozen"),
        Script::new("a boost ends around a request", tokens(), vec![])
            .client([adjust(1, boost(500, 10_000)), tick(), tick()])
            .client(lifecycle(1, ACME, 1_200, 1_200))
            .client([tick().after(10_000), reserve(2, ACME, 400), release(2)])
            .client([reserve(3, ACME, 300), release(3), tick()])
            .always("usage of the boost causes no debt", |o| o.count("SETTLED_WITH_DEBT") == 0)
            .sometimes("the boost admits a request", |o| o.at(1, 2) == "SETTLED")
            .sometimes("without the boost the request never fits", |o| o.at(1, 0) == "never fits")
            .sometimes("the usage counts after the boost has ended", |o| o.at(2, 1) == "spent"),
        Script::new("a grant is booked once", vec![plan(vec![minute(1_000, 0, true)])], vec![])
            .client([adjust(1, Adjustment::Grant(500)), adjust(1, Adjustment::Grant(500)), tick()])
            .client([adjust(1, Adjustment::Grant(500)), adjust(1, Adjustment::Grant(600)), tick()])
            .client([reserve(1, ACME, 1_500), release(1), reserve(2, ACME, 1_501)])
            .client([tick(), tick(), tick()])
            .always("the grant is never booked twice", |o| o.at(2, 2) != "reserved")
            .always("the same id with another amount is refused", |o| {
                o.at(1, 1) == "another adjustment" && o.at(1, 0) == "adjusted"
            })
            .sometimes("the grant admits a larger request", |o| o.at(2, 0) == "reserved")
            .sometimes("without the grant the request never fits", |o| o.at(2, 0) == "never fits"),
        Script::new("a charge causes debt, and a correction repays it", tokens(), vec![])
            .client([adjust(1, Adjustment::Charge(700)), adjust(2, Adjustment::Correct(700)), tick()])
            .client(lifecycle(1, ACME, 600, 600))
            .client([reserve(2, ACME, 300), release(2), tick()])
            .client([adjust(3, Adjustment::Take(300)), tick(), tick()])
            .sometimes("the debt refuses a request", |o| o.at(2, 0) == "debt")
            .sometimes("a request is admitted without debt", |o| {
                o.at(2, 0) == "reserved" && o.at(0, 1) == "adjusted"
            }),
        Script::new(
            "a rollback with reservations of the generation in between",
            vec![plan(vec![total(1_000)]), plan(vec![total(1_600)])],
            vec![],
        )
        .client([publish(1), roll_back(1), roll_back(1)])
        .client(lifecycle(1, ACME, 800, 800))
        .client(lifecycle(2, ACME, 800, 800))
        .client([reserve(3, ACME, 100), release(3), tick()])
        .always("admitted reservations are settled", |o| {
            (1..3).all(|client| o.at(client, 0) != "reserved" || o.at(client, 2) == "SETTLED")
        })
        .always("the second rollback changes nothing", |o| o.at(0, 2) == "unchanged")
        .sometimes("both are admitted with the higher limit", |o| o.count("SETTLED") == 2),
    ]
}
