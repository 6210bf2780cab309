//! The bytes of every stored command. If a test here fails, the stored format has changed: then also change the format's version
//! and node/FORMATS.md.

use std::sync::Arc;

use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::{
    AdvanceWebhook, Correct, EpochBounds, Freeze, LowerHold, PublishPlan, Release, RemoveCredential, Renew,
    Report, ReportUnknown, Request, Reserve, ResolveUnknown, RollBack, Sender, SetCredential, SetKey,
    SetTenant, SetWebhook, Settle, Start, Unfreeze,
};
use holdfast_ledger::credential::{Credential, Holder, KeyOptions, SecretHash};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::ids::{ActorName, CredentialId, TenantId};
use holdfast_ledger::labels::{LineageId, SetAmount, SetTenantLabels};
use holdfast_ledger::member::RetireMember;
use holdfast_ledger::plan::{Calendar, Override, Overrides, Period, Plan, TenantRecord};
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::traffic::{AnsweredKey, AnsweredSums, RefusedKey, ReportTraffic};
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};
use holdfast_ledger::{
    Adjust, Adjustment, AdjustmentId, Amounts, Command, Labels, ReservationId, SentLabels, Unit,
};
use holdfast_proto::log::{decode_entry, encode_entry};

const PLAN: &str = include_str!("../../scripts/plans/three-level.yaml");
const ID: ReservationId = ReservationId(0x0123_4567_89ab_cdef_0011_2233_4455_6677);

/// Encodes a command as the only one of an entry, which gives the bytes on disk.
fn check(command: Command, golden: &str) {
    let payload = encode_entry(1, &[], [&command]);
    assert_eq!(hex::encode(&payload), golden, "{command:?}");
    let (header, commands) = decode_entry(payload, 5, 2).unwrap();
    assert_eq!((header.index, header.term, header.stamp_ms), (5, 2, 1));
    assert_eq!(commands, [command]);
}

fn request() -> Request {
    Request {
        tenant: "acme".parse().unwrap(),
        user: Some("u1".parse().unwrap()),
        route: "chat".parse().unwrap(),
        model: Some("large".parse().unwrap()),
        region: Some("eu".parse().unwrap()),
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 600).with(Unit::Micros, 0),
        minimum: Amounts::NONE,
        hold_ttl_ms: Some(30_000),
    }
}

#[test]
fn reserve() {
    let reserve = Reserve { attempt: 2, ..Reserve::new(ID, [0xab; 32], request()) };
    check(
        Command::Reserve(reserve),
        "08011a6c0a6a0a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab",
    );
}

/// Optional fields do not change the bytes of commands without them.
#[test]
fn reserve_up_to() {
    let minimum = Amounts::NONE.with(Unit::Tokens, 200);
    let request = Request { minimum, ..request() };
    let reserve = Reserve { attempt: 2, ..Reserve::new(ID, [0xab; 32], request) };
    check(
        Command::Reserve(reserve),
        "08011a750a730a100123456789abcdef001122334455667710021a3b0a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea0142070a05080210c8012220abababababababababababababababababababababababababababababababab",
    );
}

#[test]
fn reserve_with_a_key() {
    let key = Some("order-7".parse().unwrap());
    let reserve = Reserve { attempt: 2, key, ..Reserve::new(ID, [0xab; 32], request()) };
    check(
        Command::Reserve(reserve),
        "08011a750a730a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab2a076f726465722d37",
    );
}

#[test]
fn start() {
    check(
        Command::Start(Start::new(ID, "op-1".parse().unwrap())),
        "08011a1a12180a100123456789abcdef001122334455667712046f702d31",
    );
}

#[test]
fn settle() {
    let actual = Amounts::NONE.with(Unit::Tokens, 200);
    check(
        Command::Settle(Settle::new(ID, "op-1".parse().unwrap(), actual)),
        "08011a231a210a100123456789abcdef001122334455667712046f702d311a070a05080210c801",
    );
    check(
        Command::Settle(Settle { estimated: true, ..Settle::new(ID, "op-1".parse().unwrap(), actual) }),
        "08011a251a230a100123456789abcdef001122334455667712046f702d311a070a05080210c8012001",
    );
}

#[test]
fn correct() {
    let actual = Amounts::NONE.with(Unit::Tokens, 200);
    check(
        Command::Correct(Correct::new(ID, "op-1".parse().unwrap(), actual)),
        "08011a236a210a100123456789abcdef001122334455667712046f702d311a070a05080210c801",
    );
}

#[test]
fn release() {
    check(Command::Release(Release::new(ID)), "08011a1422120a100123456789abcdef0011223344556677");
}

#[test]
fn renew() {
    check(Command::Renew(Renew::new(ID, 60_000)), "08011a182a160a100123456789abcdef001122334455667710e0d403");
}

#[test]
fn lower_hold() {
    let lower_to = |tokens| {
        let amounts = Amounts::NONE.with(Unit::Tokens, tokens);
        Command::LowerHold(LowerHold {
            id: ID,
            operation: "op-1".parse().unwrap(),
            amounts,
            on_budgets: Amounts::NONE,
            caller: None,
        })
    };
    check(lower_to(200), "08011a24ea05210a100123456789abcdef001122334455667712046f702d311a070a05080210c801");
    check(lower_to(0), "08011a21ea051e0a100123456789abcdef001122334455667712046f702d311a040a020802");
}

#[test]
fn report_unknown() {
    let command = ReportUnknown::new(ID, "op-1".parse().unwrap());
    check(Command::ReportUnknown(command), "08011a1a32180a100123456789abcdef001122334455667712046f702d31");
}

#[test]
fn set_tenant() {
    let overrides: Overrides = [
        ("a".parse().unwrap(), Override::Unlimited),
        ("b".parse().unwrap(), Override::Amount { amount: 5, burst: Some(7) }),
    ]
    .into();
    let record = TenantRecord {
        anchor: None,
        tier: Some("beta".parse().unwrap()),
        users: [("u1".parse().unwrap(), overrides.clone())].into(),
        overrides,
    };
    let command = SetTenant {
        tenant: "acme".parse().unwrap(),
        record: Some(Arc::new(record)),
        expected_generation: Some(3),
        actor: "ops".parse().unwrap(),
    };
    check(
        Command::SetTenant(command),
        "08011a41423f0a0461636d6512300a046265746112050a0161120012090a01621a04080510071a160a02753112050a0161120012090a01621a0408051007180322036f7073",
    );
}

fn scope() -> FreezeScope {
    FreezeScope {
        tenant: "acme".parse().unwrap(),
        user: Some("u1".parse().unwrap()),
        route: "chat".parse().unwrap(),
        model: Some("large".parse().unwrap()),
        region: None,
        kind: Default::default(),
    }
}

#[test]
fn unfreeze() {
    let command = Unfreeze {
        scope: scope(),
        actor: "ops".parse().unwrap(),
        reason: "looked into".into(),
        labels: Default::default(),
    };
    check(
        Command::Unfreeze(command),
        "08011a2d4a2b0a170a0461636d65120275311a046368617422056c6172676512036f70731a0b6c6f6f6b656420696e746f",
    );
}

#[test]
fn freeze() {
    let command = Freeze {
        scope: scope(),
        actor: "ops".parse().unwrap(),
        reason: "looked into".into(),
        labels: Default::default(),
    };
    check(
        Command::Freeze(command),
        "08011a2d7a2b0a170a0461636d65120275311a046368617422056c6172676512036f70731a0b6c6f6f6b656420696e746f",
    );
}

#[test]
fn webhooks() {
    let webhook = Webhook {
        url: WebhookUrl::new("https://acme.example/").unwrap(),
        secret: WebhookSecret::new(&[7; 24]).unwrap(),
    };
    let (tenant, actor) = ("acme".parse().unwrap(), "ops".parse().unwrap());
    let set = SetWebhook { tenant, webhook: Some(webhook), actor };
    check(
        Command::SetWebhook(set.clone()),
        "08011a41ca013e0a0461636d6512310a1568747470733a2f2f61636d652e6578616d706c652f12180707070707070707070707070707070707070707070707071a036f7073",
    );
    check(Command::SetWebhook(SetWebhook { webhook: None, ..set }), "08011a0eca010b0a0461636d651a036f7073");
    let of_platform = AdvanceWebhook { tenant: holdfast_ledger::ids::TenantId::platform(), cursor: 300 };
    check(Command::AdvanceWebhook(of_platform), "08011a12d2010f0a0a7b706c6174666f726d7d10ac02");
    let advance = AdvanceWebhook { tenant: "acme".parse().unwrap(), cursor: 300 };
    check(Command::AdvanceWebhook(advance), "08011a0cd201090a0461636d6510ac02");
}

#[test]
fn credentials() {
    let credential = Credential {
        secret_hash: SecretHash([7; 32]),
        holder: Holder::Tenant { tenant: "acme".parse().unwrap(), user: Some("u1".parse().unwrap()) },
        label: "chat".to_owned(),
        expires_at_ms: Some(300),
    };
    let (id, actor): (CredentialId, ActorName) = ("gw1".parse().unwrap(), "ops".parse().unwrap());
    let set = SetCredential { id: id.clone(), credential: credential.clone(), actor: actor.clone() };
    check(
        Command::SetCredential(set.clone()),
        "08011a44f201410a0367773112350a200707070707070707070707070707070707070707070707070707070707070707120461636d651a0275312a046368617430ac021a036f7073",
    );
    let bare =
        Credential { holder: Holder::Operator, label: String::new(), expires_at_ms: None, ..credential };
    check(
        Command::SetCredential(SetCredential { credential: bare, ..set }),
        "08011a33f201300a0367773112240a20070707070707070707070707070707070707070707070707070707070707070720011a036f7073",
    );
    let expiry = holdfast_ledger::credential::SetKeyExpiry {
        id: "gw1".parse().unwrap(),
        expires_at_ms: Some(5),
        actor: "ops".parse().unwrap(),
    };
    check(Command::SetKeyExpiry(expiry), "08011a0ff2050c0a0367773110051a036f7073");
    let child = holdfast_ledger::credential::SetChildKey {
        id: "a.b".parse().unwrap(),
        parent_secret_hash: holdfast_ledger::credential::SecretHash([1; 32]),
        secret_hash: holdfast_ledger::credential::SecretHash([2; 32]),
        expires_at_ms: Some(5),
        amounts: Vec::new(),
    };
    let hashes = format!("1220{}1a20{}", "01".repeat(32), "02".repeat(32));
    check(Command::SetChildKey(Box::new(child)), &format!("08011a4efa054b0a03612e62{hashes}2005"));
    check(Command::RemoveCredential(RemoveCredential { id, actor }), "08011a0dfa010a0a0367773112036f7073");
}

#[test]
fn resolve_unknown() {
    let command = ResolveUnknown {
        id: ID,
        actual: Amounts::NONE.with(Unit::Tokens, 200),
        actor: "ops".parse().unwrap(),
        reason: "looked into".into(),
    };
    check(
        Command::ResolveUnknown(command),
        "08011a2f722d0a100123456789abcdef001122334455667712070a05080210c8011a036f7073220b6c6f6f6b656420696e746f",
    );
}

#[test]
fn adjust() {
    let id = |number: u128| AdjustmentId(0x0123_4567_89ab_cdef_0011_2233_4455_6600 + number);
    let command = |number: u128, what| {
        let lineage = LineageKey {
            limit: "tokens".parse().unwrap(),
            tenant: Some("acme".parse().unwrap()),
            user: Some("u1".parse().unwrap()),
            route: None,
            model: Some("large".parse().unwrap()),
            region: None,
            lane: Lane::Enforced,
        };
        Command::Adjust(Box::new(Adjust {
            id: id(number),
            lineage: Arc::new(lineage),
            epoch_start_ms: (number == 1).then_some(5),
            what,
            actor: "ops".parse().unwrap(),
            reason: "why".into(),
            labels: Default::default(),
        }))
    };
    check(
        command(1, Adjustment::Grant(7)),
        "08011a3f623d0a100123456789abcdef001122334455660112190a06746f6b656e73120461636d651a0275312a056c617267651805220208072a036f70733203776879",
    );
    check(
        command(2, Adjustment::Take(7)),
        "08011a3d623b0a100123456789abcdef001122334455660212190a06746f6b656e73120461636d651a0275312a056c61726765220210072a036f70733203776879",
    );
    check(
        command(3, Adjustment::Charge(7)),
        "08011a3d623b0a100123456789abcdef001122334455660312190a06746f6b656e73120461636d651a0275312a056c61726765220218072a036f70733203776879",
    );
    check(
        command(4, Adjustment::Correct(7)),
        "08011a3d623b0a100123456789abcdef001122334455660412190a06746f6b656e73120461636d651a0275312a056c61726765220220072a036f70733203776879",
    );
    check(
        command(5, Adjustment::SetUsed(0)),
        "08011a3d623b0a100123456789abcdef001122334455660512190a06746f6b656e73120461636d651a0275312a056c61726765220228002a036f70733203776879",
    );
    check(
        command(6, Adjustment::Boost { amount: 7, until_ms: 8 }),
        "08011a41623f0a100123456789abcdef001122334455660612190a06746f6b656e73120461636d651a0275312a056c6172676522063204080710082a036f70733203776879",
    );
    check(
        command(7, Adjustment::EndBoost { boost: id(6) }),
        "08011a5762550a100123456789abcdef001122334455660712190a06746f6b656e73120461636d651a0275312a056c61726765221c3a1a30313444325046324442535151473034393236443235415347362a036f70733203776879",
    );
}

#[test]
fn report_traffic() {
    let tenant: Option<TenantId> = Some("acme".parse().unwrap());
    let refused = |limit: Option<&str>, reason| RefusedKey {
        tenant: tenant.clone(),
        limit: limit.map(|limit| limit.parse().unwrap()),
        reason,
    };
    let refused = vec![(refused(Some("tokens"), Reason::Spent), 4), (refused(None, Reason::Frozen), 1)];
    let of_acme = AnsweredSums { requests: 2, tokens: 30, output_tokens: 10, micros: 300 };
    let of_others = AnsweredSums { requests: 1, ..AnsweredSums::default() };
    let answered = vec![
        (AnsweredKey { tenant, model: Some("large".parse().unwrap()) }, of_acme),
        (AnsweredKey { tenant: None, model: None }, of_others),
    ];
    let report =
        ReportTraffic { gateway: "g1".parse().unwrap(), sequence: 7, answered, refused, named: Vec::new() };
    check(
        Command::ReportTraffic(report),
        "08011a5092034d0a02673110071a160a0461636d6512056c617267651802201e280a30ac021a02180122170a0461636d651206746f6b656e731a057370656e74200422100a0461636d651a0666726f7a656e2001",
    );
}

#[test]
fn record_act() {
    let act = holdfast_ledger::event::Act {
        kind: "A".into(),
        actor: "kim".parse().unwrap(),
        what: "node 3".into(),
    };
    check(Command::RecordAct(Box::new(act)), "08011a13d205100a014112036b696d1a066e6f64652033");
}

#[test]
fn retire_member() {
    let retire = RetireMember { node_id: 3, disk_id: ID.0 };
    check(Command::RetireMember(retire), "08011a17ba0314080312100123456789abcdef0011223344556677");
}

#[test]
fn tick_and_rules() {
    check(Command::Tick, "08011a025200");
    check(Command::RaiseRules { rules_version: 2, actor: None }, "08011a045a020802");
}

#[test]
fn roll_back() {
    let command = RollBack { to: 3, expected_generation: Some(5), actor: "ops".parse().unwrap() };
    check(Command::RollBack(command), "08011a0ca20109080310051a036f7073");
}

#[test]
fn publish_plan() {
    let command = PublishPlan {
        expected_generation: Some(3),
        force: false,
        document: PLAN.into(),
        plan: Arc::new(Plan::parse(PLAN).unwrap()),
        actor: "ops".parse().unwrap(),
    };
    let payload = encode_entry(1, &[], [&Command::PublishPlan(command.clone())]);
    // The entry contains the document unchanged. The bytes before and after it are checked.
    let text = hex::encode(&payload);
    let document = hex::encode(PLAN.as_bytes());
    assert!(text.contains(&document));
    let (head, tail) = text.split_once(&document).unwrap();
    assert!(head.starts_with("08011a") && head.contains("3a") && head.contains("080312"), "{head}");
    assert_eq!(tail, "1a036f7073");
    assert_eq!(decode_entry(payload, 5, 2).unwrap().1, [Command::PublishPlan(command.clone())]);
    let forced = Command::PublishPlan(PublishPlan { force: true, ..command });
    let payload = encode_entry(1, &[], [&forced]);
    assert!(hex::encode(&payload).ends_with(&format!("{document}1a036f70732001")));
    assert_eq!(decode_entry(payload, 5, 2).unwrap().1, [forced]);
}

#[test]
fn epoch_bounds() {
    let calendar = |period| Arc::new(Calendar { period, zone: "Asia/Tokyo".into() });
    let bounds = [
        EpochBounds { calendar: calendar(Period::Month(1)), bounds_ms: vec![1_000, 2_000, 300_000] },
        EpochBounds { calendar: calendar(Period::Days(30)), bounds_ms: vec![0, 1] },
    ];
    let payload = encode_entry(1_800_000_000_000, &bounds, []);
    assert_eq!(
        hex::encode(&payload),
        "0880a0f1c2b134121b0a10080510011a0a417369612f546f6b796f1207e807d00fe0a71212160a100807101e1a0a417369612f546f6b796f12020001"
    );
    let (header, commands) = decode_entry(payload, 1, 1).unwrap();
    assert_eq!(header.stamp_ms, 1_800_000_000_000);
    assert_eq!((header.epoch_bounds.as_slice(), commands.len()), (bounds.as_slice(), 0));
}

#[test]
fn report_with_its_sender() {
    let request = Request { hold_ttl_ms: None, ..request() };
    let report =
        Command::Report(Box::new(Report { key: Some("k".parse().unwrap()), ..Report::new(ID, request) }));
    check(
        report.clone(),
        "08011a48e203450a100123456789abcdef0011223344556677122e0a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a0208041a016b",
    );
    check(
        report.sent_by(Some(&Sender::Gateway)),
        "08011a4be203450a100123456789abcdef0011223344556677122e0a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a0208041a016b800101",
    );
}

#[test]
fn resolve_dispute() {
    let (actor, reason) = ("ops".parse().unwrap(), "why".to_owned());
    check(
        Command::ResolveDispute(ResolveDispute {
            id: ID,
            verdict: Verdict::Confirm { bookings: 2 },
            actor,
            reason,
        }),
        "08011a21ea031e0a100123456789abcdef001122334455667710021a036f70732203776879",
    );
}

#[test]
fn reverse() {
    use holdfast_proto::v1;
    let used = Some(Amounts::NONE.with(Unit::Tokens, 9).into());
    let subject = Some(v1::LimitSubject { limit: "all".into(), ..Default::default() });
    let legs = vec![v1::UsageLeg { subject, unit: v1::Unit::Tokens.into(), used: 9, ..Default::default() }];
    let (id, kind) = (ID.to_string(), v1::UsageKind::Report.into());
    let row = v1::UsageRow { kind, id: id.clone(), tenant: "acme".into(), used, legs, ..Default::default() };
    let request = v1::ReverseRequest { id, actor: "ops".into(), reason: "why".into(), ..Default::default() };
    let reverse = holdfast_proto::usage::reversal_of(&request, &[row], 7, Default::default());
    check(
        Command::Reverse(Box::new(reverse.unwrap().unwrap())),
        "08011a66da05630a260a1a3031344432504632444253515147303439323644323541534b5122036f70732a0377687912370a1a3031344432504632444253515147303439323644323541534b51120461636d6562060a04080210096a0b0a050a03616c6c100228092807",
    );
}

#[test]
fn labels_and_amounts() {
    let label = |name, value| Labels::new([(name, value)]).unwrap();
    let actor = || "ops".parse().unwrap();
    let labels = SentLabels { named: label("run", "r1"), of_credential: label("key", "k1") };
    let request_digest = [0xab; 32];
    check(
        Command::Reserve(Reserve { attempt: 2, ..Reserve::new(ID, request_digest, request()) })
            .with_labels(labels),
        "08011a84010a6a0a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab9201090a0372756e120272319a01090a036b657912026b31",
    );
    let (limit, tenant) = ("cap".parse().unwrap(), Some("acme".parse().unwrap()));
    let key = LineageKey {
        limit,
        tenant,
        user: None,
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    let (subject, amount) =
        (Arc::new(LineageId::new(&key, &label("run", "r1"))), Override::Amount { amount: 50, burst: None });
    check(
        Command::SetAmount(SetAmount { subject, amount: Some(amount), actor: actor() }),
        "08011a26b204230a160a03636170120461636d653a090a0372756e120272311204120208321a036f7073",
    );
    let (tenant, set, unset) =
        ("acme".parse().unwrap(), label("department", "sales"), vec!["site".to_owned()]);
    check(
        Command::SetTenantLabels(Box::new(SetTenantLabels { tenant, set, unset, actor: actor() })),
        "08011a29ba04260a0461636d6512130a0a6465706172746d656e74120573616c65731a047369746522036f7073",
    );
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
    let credential =
        Credential { secret_hash: SecretHash([7; 32]), holder, label: String::new(), expires_at_ms: None };
    let set = SetCredential { id: "k1".parse().unwrap(), credential, actor: actor() };
    let options = KeyOptions {
        forward_only: true,
        names_users: true,
        labels: label("project", "shop"),
        ..KeyOptions::default()
    };
    check(
        Command::SetKey(Box::new(SetKey { set, options, amounts: vec![(key.limit, amount)] })),
        "08011a5afa03570a330a026b3112280a200707070707070707070707070707070707070707070707070707070707070707120461636d651a036f70731215080110011a0f0a0770726f6a656374120473686f701a090a036361701a020832",
    );
}

#[test]
fn write_to_the_registry() {
    use holdfast_ledger::registry::{EntryKey, EntryValue, WriteEntry, WriteId};
    let key = EntryKey { space: "work".into(), tenant: "acme".parse().ok(), name: "a".into() };
    let (value, write) =
        (Some(EntryValue { bytes: [7].into(), ends_at_ms: Some(8) }), WriteId { id: ID.0, deadline_ms: 9 });
    let event =
        Some(holdfast_ledger::event::Act { kind: "K".into(), actor: "o".parse().unwrap(), what: "w".into() });
    let write = WriteEntry { key, expected: Some(3), value, write, by_operator: true, event };
    check(
        Command::WriteEntry(Box::new(write)),
        "08011a40e2053d0a0f0a04776f726b120461636d651a016110031a050a0107100822140a10012345\
         6789abcdef00112233445566771009280132090a014b12016f1a0177",
    );
}

#[test]
fn outage_in_the_registry() {
    let outage = holdfast_proto::v1::UpstreamOutage {
        since_ms: 1,
        last_failure_ms: 2,
        gateway: "g".into(),
        problem: "p".into(),
    };
    assert_eq!(prost::Message::encode_to_vec(&outage), b"\x08\x01\x10\x02\x1a\x01g\x22\x01p");
}

#[test]
fn other_names_and_key_only() {
    use holdfast_ledger::OtherNames;
    use holdfast_ledger::capacity::ReserveOptions;

    let other_names = OtherNames::new(["smart", "big"]).unwrap();
    let options = ReserveOptions { key_only: true, ..Default::default() };
    let reserve = Reserve { attempt: 2, ..Reserve::new(ID, [0xab; 32], request()) };
    check(
        Command::Reserve(Reserve { options: options.into_shared(), ..reserve })
            .with_other_names(other_names.clone())
            .sent_by(Some(&Sender::Gateway)),
        "08011a80010a6a0a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab800101ba010e2a036269672a05736d6172743001",
    );
    let report = Command::Report(Box::new(Report::new(ID, request())));
    assert_eq!(report.clone().with_other_names(OtherNames::NONE), report);
    check(
        report.with_other_names(other_names),
        "08011a58e203460a100123456789abcdef001122334455667712320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea01ba010c2a036269672a05736d617274",
    );
}

#[test]
fn other_names_in_runs_and_rows() {
    use holdfast_proto::v1;
    use prost::Message;

    let names = || vec!["a".to_owned()];
    assert_eq!(v1::UsageRun { other_names: names(), ..Default::default() }.encode_to_vec(), b"\x4a\x01a");
    assert_eq!(
        v1::StoredShard { other_names: names(), ..Default::default() }.encode_to_vec(),
        b"\xba\x01\x01a"
    );
    assert_eq!(
        v1::StoredReservation { other_names: names(), ..Default::default() }.encode_to_vec(),
        b"\x9a\x02\x01a"
    );
}

#[test]
fn holds_on_budgets() {
    use holdfast_ledger::capacity::{ReserveOptions, WorstCase};

    let tokens = |tokens| Amounts::NONE.with(Unit::Tokens, tokens);
    let worst_case =
        WorstCase { prompt: tokens(1), capped: tokens(2), uncapped: tokens(3), has_waited: true };
    let options =
        ReserveOptions { worst_case: Some(Box::new(worst_case)), needs_money: true, ..Default::default() };
    let reserve = Reserve { attempt: 2, ..Reserve::new(ID, [0xab; 32], request()) };
    check(
        Command::Reserve(Reserve { options: options.into_shared(), ..reserve })
            .sent_by(Some(&Sender::Gateway)),
        "08011a90010a6a0a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab800101ba011e4a1a0a060a040802100112060a04080210021a060a040802100320015001",
    );
    let lower = LowerHold {
        id: ID,
        operation: "op-1".parse().unwrap(),
        amounts: tokens(1),
        on_budgets: tokens(2),
        caller: None,
    };
    check(
        Command::LowerHold(lower),
        "08011a2bea05280a100123456789abcdef001122334455667712046f702d311a060a040802100122060a0408021002",
    );
}

#[test]
fn rate_tokens() {
    use holdfast_ledger::capacity::ReserveOptions;
    use holdfast_proto::v1;
    use prost::Message;

    let options = ReserveOptions { rate_tokens: Some(300), ..Default::default() };
    let reserve = Reserve { attempt: 2, ..Reserve::new(ID, [0xab; 32], request()) };
    check(
        Command::Reserve(Reserve { options: options.into_shared(), ..reserve })
            .sent_by(Some(&Sender::Gateway)),
        "08011a750a6a0a100123456789abcdef001122334455667710021a320a0461636d65120275311a046368617422056c617267652a02657532110a04080110010a05080210d8040a02080438b0ea012220abababababababababababababababababababababababababababababababab800101ba010338ac02",
    );
    let actual = Amounts::NONE.with(Unit::Tokens, 200);
    let settle = Settle::new(ID, "op-1".parse().unwrap(), actual);
    check(
        Command::Settle(Settle { rate_tokens: Some(0), ..settle }),
        "08011a281a210a100123456789abcdef001122334455667712046f702d311a070a05080210c801ba01023800",
    );
    assert_eq!(
        v1::StoredReservation { rate_lineages: vec![0, 7], ..Default::default() }.encode_to_vec(),
        b"\xa2\x02\x02\x00\x07"
    );
}

#[test]
fn waited_ms_in_details() {
    use holdfast_proto::{usage, v1};

    let encode =
        |waited_ms| usage::details(v1::UsageDetails { status: 200, waited_ms, ..Default::default() });
    assert_eq!(encode(0).as_bytes(), b"\x20\xc8\x01");
    assert_eq!(encode(300).as_bytes(), b"\x20\xc8\x01\x90\x02\xac\x02");
    let with_limit = usage::details(v1::UsageDetails { waited_for: "rate".into(), ..Default::default() });
    assert_eq!(with_limit.as_bytes(), b"\x9a\x02\x04rate");
}

/// Nodes parse a stored plan again, so the YAML parser is part of the stored format. Later versions of it refuse this comment.
#[test]
fn a_stored_plan_may_have_a_control_character_in_a_comment() {
    let document = "schema: admissionBudget.v1 # bell \u{7}\nroutes: [{ name: chat }]\nlimits: {}\n";
    let publish = Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: document.into(),
        plan: Arc::new(Plan::parse(document).unwrap()),
        actor: "ada".parse().unwrap(),
    });
    let (_, commands) = decode_entry(encode_entry(1, &[], [&publish]), 5, 2).unwrap();
    assert_eq!(commands, [publish]);
}
