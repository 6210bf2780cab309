//! Test scripts in which requests use more than they reserved, which leads to debt, refusals or a freeze.

use super::super::Script;
use super::super::script::*;
use super::{plan, total, user_total};
use crate::facts::{Limit, Plan};

fn capped_plan(debt_max: Option<u64>, execution_max: Option<u64>, limits: Vec<Limit>) -> Plan {
    let mut plan = plan(limits);
    plan.routes[0].debt_max = crate::facts::tokens(debt_max);
    plan.routes[0].execution_max = crate::facts::tokens(execution_max);
    plan
}

pub(super) fn scripts() -> Vec<Script> {
    let tokens = || vec![plan(vec![total(1_000)])];
    vec![
        Script::new("a settlement over the reserved amount, and concurrent reserves", tokens(), vec![])
            .client(lifecycle(1, ACME, 600, 900))
            .client(lifecycle(2, ACME, 300, 300))
            .client([reserve(3, ACME, 200), release(3), release(3)])
            .client([tick(), tick(), tick()])
            .always("every started reservation is settled", |o| {
                o.at(0, 0) != "reserved" || o.at(0, 2).starts_with("SETTLED")
            })
            .sometimes("the remaining capacity pays for it", |o| o.at(0, 2) == "SETTLED")
            .sometimes("it causes debt", |o| o.at(0, 2) == "SETTLED_WITH_DEBT")
            .sometimes("debt refuses other requests", |o| o.at(2, 0) == "debt"),
        Script::new("unused capacity of others repays debt", tokens(), vec![])
            .client(lifecycle(1, ACME, 500, 700))
            .client(lifecycle(2, ACME, 500, 100))
            .client([reserve(3, ACME, 100), reserve(3, ACME, 100), release(3)])
            .client([tick(), reserve(4, ACME, 1), release(4)])
            .sometimes("a request is refused because of debt", |o| o.count("debt") > 0)
            .sometimes("and not any more", |o| o.at(2, 0) == "debt" && o.at(2, 1) == "reserved")
            .always("no subject is frozen", |o| o.count("frozen") == 0),
        Script::new("two settlements over the reserved amount", tokens(), vec![])
            .client(lifecycle(1, ACME, 500, 800))
            .client(lifecycle(2, ACME, 500, 800))
            .client([reserve(3, ACME, 1), reserve(4, ACME, 1), reserve(5, ACME, 1)])
            .client([tick(), tick(), tick()])
            .always("every started reservation is settled", |o| {
                (0..2).all(|client| o.at(client, 0) != "reserved" || o.at(client, 2).starts_with("SETTLED"))
            })
            .sometimes("both settlements cause debt", |o| o.count("SETTLED_WITH_DEBT") == 2),
        Script::new(
            "a settlement over the reserved amount on two levels",
            vec![plan(vec![total(1_000), user_total(400)])],
            vec![],
        )
        .client(lifecycle(1, U1, 400, 600))
        .client([reserve(2, U1, 1), release(2), tick()])
        .client(lifecycle(3, U2, 400, 400))
        .client([reserve(4, ACME, 100), release(4), tick()])
        .sometimes("debt refuses the user's requests", |o| o.at(1, 0) == "debt")
        .always("the other user is refused only if the tenant is in debt", |o| {
            o.at(2, 0) != "debt" || o.at(0, 2) == "SETTLED_WITH_DEBT"
        })
        .sometimes("the tenant's other requests are admitted", |o| {
            o.at(0, 2) == "SETTLED_WITH_DEBT" && o.at(3, 0) == "reserved"
        }),
        Script::new(
            "an execution over its maximum freezes the subject",
            vec![capped_plan(None, Some(700), vec![total(2_000)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 701))
        .client(lifecycle(2, ACME, 100, 100))
        .client([reserve(3, ACME, 100), reserve(4, ACME, 100), release(3)])
        .client([unfreeze(ACME), unfreeze(ACME), reserve(5, ACME, 10)])
        .sometimes("a request is refused because of the freeze", |o| o.at(2, 0) == "frozen")
        .sometimes("and not any more", |o| o.at(2, 0) == "frozen" && o.at(2, 1) == "reserved")
        .always("a started reservation is settled", |o| o.at(1, 1) != "STARTED" || o.at(1, 2) == "SETTLED"),
        Script::new(
            "an execution with exactly the maximum freezes no one",
            vec![capped_plan(None, Some(700), vec![total(2_000)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 700))
        .client([reserve(2, ACME, 100), reserve(3, ACME, 100), reserve(4, ACME, 100)])
        .client([tick(), tick(), tick()])
        .client([unfreeze(ACME), unfreeze(ACME), unfreeze(ACME)])
        .always("no subject is frozen", |o| o.count("frozen") == 0 && o.count("unfrozen") == 0)
        .always("all requests are admitted", |o| o.count("reserved") == 4),
        Script::new(
            "debt over its maximum freezes the subject",
            vec![capped_plan(Some(99), None, vec![total(1_000)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 600, 1_100))
        .client(lifecycle(2, ACME, 400, 400))
        .client([reserve(3, ACME, 50), release(3), release(3)])
        .client([unfreeze(ACME), reserve(4, ACME, 1), release(4)])
        .sometimes("a request is refused because of the freeze", |o| o.at(2, 0) == "frozen")
        .sometimes("the freeze is lifted, and the debt remains", |o| {
            o.at(3, 0) == "unfrozen" && o.at(3, 1) == "debt"
        }),
        Script::new(
            "the narrowest level is frozen",
            vec![capped_plan(None, Some(500), vec![total(5_000), user_total(5_000)])],
            vec![],
        )
        .client(lifecycle(1, U1, 100, 501))
        .client(lifecycle(2, U2, 100, 100))
        .client([reserve(3, U1, 1), reserve(4, U2, 1), reserve(5, ACME, 1)])
        .client([unfreeze(ACME), unfreeze(U2), unfreeze(U1)])
        .always("other subjects are admitted", |o| o.at(2, 1) == "reserved" && o.at(2, 2) == "reserved")
        .always("other subjects have no freeze to lift", |o| {
            o.at(3, 0) == "not frozen" && o.at(3, 1) == "not frozen"
        })
        .sometimes("a request is refused because of the freeze", |o| o.at(2, 0) == "frozen")
        .sometimes("the freeze is lifted", |o| o.at(3, 2) == "unfrozen"),
        Script::new(
            "a freeze allows starts of existing reservations",
            vec![capped_plan(None, Some(500), vec![total(5_000)])],
            vec![],
        )
        .client(lifecycle(1, ACME, 100, 900))
        .client(lifecycle(2, ACME, 100, 100))
        .client([reserve(3, ACME, 100), renew(3, 9_000), release(3)])
        .client([reserve(1, ACME, 100), reserve(1, ACME, 100), reserve(1, ACME, 100)])
        .always("an admitted reservation is started and settled", |o| {
            o.at(1, 0) != "reserved" || (o.at(1, 1) == "STARTED" && o.at(1, 2) == "SETTLED")
        })
        .sometimes("a repeated reserve returns its receipt despite the freeze", |o| {
            o.at(3, 2).starts_with("SETTLED") && o.at(2, 0) == "frozen"
        }),
    ]
}
