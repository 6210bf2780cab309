//! What a tenant's key cannot do at a node: end a gateway's reservation, pay less, or close a limit of others.

use holdfast_client::{CallError, Client, Command, Done, ErrorReason, Request, ReservationId, State};
use holdfast_ledger::command::SetKey;
use holdfast_ledger::credential::KeyOptions;
use holdfast_proto::convert::answers::Decided;
use holdfast_proto::ledger::command::{Correct, LowerHold, Release, Renew, Report, ReportUnknown, Settle};
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::dispute::{ResolveDispute, Verdict};
use holdfast_proto::ledger::{Amounts, Receipt, Unit, command};

use crate::access::{ADMIN, closed, hired, page, set, start, tenant, told, with};
use crate::client::id;
use crate::cluster::{Cluster, eventually};

const PLAN: &str = "schema: admissionBudget.v1
ceilings: { open_reservations: 20 }
routes:
  - { name: chat, execution_max: { tokens: 100 } }
limits:
  all: { scope: global, unit: tokens, period: { limit: 1000, every: lifetime } }
  team: { scope: tenant, unit: tokens, period: { limit: 500, every: lifetime } }
";

/// A closed cluster with the clients of an admin, a gateway and the tenant `acme`.
async fn found() -> (Cluster, [Client; 3]) {
    let cluster = Cluster::found(1, closed);
    let admin = with(&cluster, ADMIN).await;
    eventually("the node leads", async || admin.publish_plan(PLAN, None, false, "ops").await.ok()).await;
    let gateway = hired(&cluster, &admin, "edge", Holder::Gateway).await;
    let acme = hired(&cluster, &admin, "acme-1", tenant("acme")).await;
    (cluster, [admin, gateway, acme])
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

fn report(used: u64) -> Report {
    let request = command::Request {
        tenant: "acme".parse().unwrap(),
        user: Some("kim".parse().unwrap()),
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: tokens(used),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    Report::new(id().parse().unwrap(), request)
}

fn receipt(decided: Result<Decided, CallError>) -> Receipt {
    match decided.unwrap().done {
        Done::Receipt(receipt) => Receipt::clone(&receipt),
        other => panic!("{other:?}"),
    }
}

fn settle(id: ReservationId, used: u64, estimated: bool) -> Command {
    Command::Settle(Settle { estimated, ..Settle::new(id, "op".parse().unwrap(), tokens(used)) })
}

/// Used and disputed tokens of `acme`.
async fn booked(client: &Client) -> (u64, u64) {
    let lines = client.quota("acme", None).await.unwrap().lines;
    (lines[0].used, lines[0].disputed)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_reads_a_gateways_reservation_and_cannot_change_it() {
    let (_cluster, [_, gateway, acme]) = found().await;
    let id = gateway.as_gateway().reserve(Request::new("acme", "chat").tokens(90)).await.unwrap().detach().id;
    let operation = || "op".parse().unwrap();
    let commands = [
        Command::Release(Release::new(id)),
        start(id),
        Command::Renew(Renew::new(id, 1_000)),
        settle(id, 0, false),
        Command::ReportUnknown(ReportUnknown::new(id, operation())),
        Command::Correct(Correct::new(id, operation(), tokens(0))),
    ];
    let callers = [acme.clone(), acme.as_gateway(), gateway.for_caller(&"acme".parse().unwrap())];
    for step in [start(id), settle(id, 80, true), start(id)] {
        for (caller, command) in
            callers.iter().flat_map(|caller| commands.iter().map(move |command| (caller, command)))
        {
            assert_eq!(
                told(caller.submit(command.clone()).await.unwrap_err()).0,
                ErrorReason::Denied,
                "{command:?}"
            );
        }
        gateway.submit(step).await.unwrap();
    }
    acme.get(id).await.unwrap();
    assert_eq!(booked(&acme).await, (80, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_those_who_may_settle_a_reservation_lower_its_hold() {
    let (cluster, [admin, gateway, acme]) = found().await;
    let beta = hired(&cluster, &admin, "beta-1", tenant("beta")).await;
    let lower = async |client: &Client, id: ReservationId, amount: u64| {
        let lowered = client
            .lower_hold(&LowerHold {
                id,
                operation: "op".parse().unwrap(),
                amounts: tokens(amount).with(Unit::Slots, 0),
                on_budgets: Amounts::NONE,
                caller: None,
            })
            .await;
        lowered.map_err(|error| told(error).0)
    };
    let held = async || acme.quota("acme", None).await.unwrap().lines[0].held;
    let request = || Request::new("acme", "chat").tokens(90);

    let id = gateway.as_gateway().reserve(request()).await.unwrap().detach().id;
    assert_eq!(lower(&gateway, id, 30).await, Err(ErrorReason::WrongState));
    gateway.submit(start(id)).await.unwrap();
    for caller in [acme.clone(), acme.as_gateway(), gateway.for_caller(&"acme".parse().unwrap())] {
        assert_eq!(lower(&caller, id, 0).await, Err(ErrorReason::Denied));
    }
    assert_eq!(lower(&beta, id, 0).await, Err(ErrorReason::NotFound));
    assert_eq!(held().await, 90);

    for amount in [30, 30, 60] {
        assert_eq!(lower(&gateway.as_gateway(), id, amount).await, Ok(()));
        assert_eq!(held().await, 30);
    }
    let estimate = Settle { estimated: true, ..Settle::new(id, "op".parse().unwrap(), Amounts::NONE) };
    let settled = receipt(gateway.submit(Command::Settle(estimate)).await);
    assert_eq!(settled.reserved, tokens(30).with(Unit::Requests, 1).with(Unit::Slots, 0));
    assert_eq!(booked(&acme).await, (30, 0));

    // A tenant lowers its own reservation. The answer to a later command brings its receipt up to date.
    let mut own = acme.reserve(request()).await.unwrap();
    let id = own.start("op").await.unwrap().id;
    assert_eq!(lower(&acme, id, 10).await, Ok(()));
    assert_eq!(held().await, 10);
    let unknown = own.report_unknown().await.unwrap();
    assert_eq!(unknown.reserved.get(Unit::Tokens), Some(10));
    assert_eq!(unknown.hold.legs.iter().map(|leg| leg.amount).collect::<Vec<_>>(), [10, 10]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_is_booked_once_and_its_excess_waits_for_an_operator() {
    let (_cluster, [admin, gateway, acme]) = found().await;
    // A tenant's key cannot claim that a gateway has measured it.
    let absurd = report(1_000_000);
    let first = receipt(acme.as_gateway().report(&absurd).await);
    assert_eq!((first.state, first.actual.unwrap().get(Unit::Tokens)), (State::Settled, Some(1_000_000)));
    assert_eq!(receipt(gateway.report(&absurd).await), first);
    assert_eq!(booked(&acme).await, (100, 999_900));
    gateway.reserve(Request::new("acme", "chat").user("lee").tokens(10)).await.unwrap().detach();

    let disputes = admin.disputes_page("").await.unwrap().disputes;
    assert_eq!((disputes.len(), &disputes[0].id, disputes[0].amounts.len()), (1, &absurd.id.to_string(), 2));
    let void = ResolveDispute {
        id: absurd.id,
        verdict: Verdict::Void,
        actor: "ops".parse().unwrap(),
        reason: "a typo".into(),
    };
    for caller in [&acme, &gateway] {
        assert_eq!(told(caller.resolve_dispute(&void).await.unwrap_err()).0, ErrorReason::Denied);
    }
    admin.resolve_dispute(&void).await.unwrap();
    assert_eq!(told(admin.resolve_dispute(&void).await.unwrap_err()).0, ErrorReason::NotFound);
    assert_eq!(booked(&acme).await, (100, 0));

    let mut foreign = report(1);
    foreign.request.tenant = "beta".parse().unwrap();
    assert_eq!(told(acme.report(&foreign).await.unwrap_err()).0, ErrorReason::Denied);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_only_forwards_neither_reserves_nor_reports() {
    let (cluster, [admin, ..]) = found().await;
    admin
        .set_key(&SetKey {
            set: set("app", tenant("acme")),
            options: KeyOptions { forward_only: true, ..KeyOptions::default() },
            amounts: Vec::new(),
        })
        .await
        .unwrap();
    let app = with(&cluster, "hf_app_secret").await;
    assert_eq!(told(app.report(&report(1)).await.unwrap_err()).0, ErrorReason::Denied);
    assert_eq!(told(app.reserve(Request::new("acme", "chat")).await.unwrap_err()).0, ErrorReason::Denied);
    assert_eq!(booked(&app).await, (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_past_its_share_is_told_the_ceiling_and_others_go_on() {
    let (cluster, [admin, gateway, acme]) = found().await;
    for _ in 0..11 {
        acme.reserve(Request::new("acme", "chat")).await.unwrap().detach();
    }
    let (reason, message, _) = told(acme.reserve(Request::new("acme", "chat")).await.unwrap_err());
    assert_eq!(reason, ErrorReason::Overloaded);
    assert!(message.contains("open_reservations"), "{message}");
    let other = gateway.reserve(Request::new("beta", "chat")).await.unwrap().detach();

    let metrics =
        page(&cluster.configs[0].http.listen, "/metrics", &format!("Authorization: Bearer {ADMIN}\r\n"))
            .await;
    for (name, value) in [("used", 12), ("max", 20), ("refusals_total", 1)] {
        let line = format!("holdfast_ceiling_{name}{{ceiling=\"open_reservations\"}} {value}\n");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }

    assert_eq!(admin.open_reservations_page(None, "").await.unwrap().receipts.len(), 12);
    let listed = admin.open_reservations_page(Some("beta"), "").await.unwrap().receipts;
    assert_eq!(listed.iter().map(|receipt| &receipt.id).collect::<Vec<_>>(), [&other.id.to_string()]);
}
