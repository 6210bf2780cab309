//! Every operation as every role: for the caller's own subject, for a colleague, and for another tenant.

use std::collections::BTreeSet;

use holdfast_node::config::AccessMode;
use serde_json::{Value, json};

use super::{Company, OPERATOR};
use crate::api::schemas::Schemas;
use crate::client::Answer;

/// `acme` is in the group that G leads, and L leads it. C and M are its user `ada`.
const SUBJECTS: [(&str, &str); 3] = [("acme", "ada"), ("acme", "bob"), ("zeta", "zoe")];

/// Who may use an operation for each of [`SUBJECTS`], or for everything if it has no subject.
///
/// N has no credential, C is a tenant's key, M a member, L a lead, G a group's lead, W a gateway, O an observer and P an operator.
/// B is a key that makes keys, and K its child. They may do what C may, and B also [`LIST_OF_CHILDREN`].
const OWN: &[&str] = &["CMLGWOP", "LGWOP", "WOP"];
const OWN_OF_PEOPLE: &[&str] = &["MLGOP", "LGOP", "OP"];
const OWN_CHANGE: &[&str] = &["MLGP", "LGP", "P"];
const LED: &[&str] = &["LGOP", "LGOP", "OP"];
const LED_CHANGE: &[&str] = &["LGP", "LGP", "P"];
const OPERATORS: &[&str] = &["P", "P", "P"];

/// The request for each operation, and who may make it. `$T` and `$U` are the subject, `$N` is a new number, and `$ID` is from
/// [`prepare`]. A name after `>` is that of a list, which may be empty in place of a refusal.
const CASES: &[(&str, &str, &str, &[&str])] = &[
    ("me", "GET /api/me", "", &["CMLGWOP"]),
    ("getLimits", "GET /quota?tenant=$T&user=$U", "", OWN),
    ("getLimits", "GET /quota", "", &["WOP"]),
    ("getLimits", "GET /quota?label=department=research", "", &["GWOP"]),
    ("getLimits", "GET /quota?label=department=sales", "", &["WOP"]),
    ("getStanding", "GET /standing?tenant=$T&user=$U", "", OWN),
    ("getStanding", "GET /standing?tenant=$T&label=key=$ID", "", OWN_OF_PEOPLE),
    ("listBalances", "GET /balances?tenant=$T", "", LED),
    ("listRates", "GET /rates", "", &["CMLGWOP"]),
    ("getActivity", "GET /usage/activity?tenant=$T&user=$U >intervals", "", OWN),
    ("listBalances", "GET /balances", "", &["LGOP"]),
    (
        "explain",
        "POST /explain",
        r#"{"tenant": "$T", "user": "$U", "route": "chat", "model": "large", "amounts": {"tokens": 9}}"#,
        OWN_OF_PEOPLE,
    ),
    (
        "setAmount",
        "PUT /amounts",
        r#"{"subject": {"limit": "person", "tenant": "$T", "user": "$U"}, "amount": "30.$N EUR"}"#,
        LED_CHANGE,
    ),
    (
        "setAmount",
        "PUT /amounts",
        r#"{"subject": {"limit": "team", "tenant": "$T"}, "amount": "200.$N EUR"}"#,
        OPERATORS,
    ),
    (
        "setAmount",
        "PUT /amounts",
        r#"{"subject": {"limit": "department", "labels": {"department": "research"}}, "amount": "900.$N EUR"}"#,
        &["P"],
    ),
    (
        "previewAmount",
        "POST /amounts/preview",
        r#"{"subject": {"limit": "person", "tenant": "$T", "user": "$U"}, "amount": "30 EUR"}"#,
        LED_CHANGE,
    ),
    (
        "previewAdjustment",
        "POST /adjustments/preview",
        r#"{"subject": {"limit": "person", "tenant": "$T", "user": "$U"}, "grant": 5, "reason": ""}"#,
        LED_CHANGE,
    ),
    ("listAmounts", "GET /amounts?tenant=$T", "", LED),
    ("listAmounts", "GET /amounts", "", &["LGOP"]),
    ("removeAmount", "DELETE /amounts?limit=person&tenant=$T&user=$U", "", LED_CHANGE),
    (
        "adjust",
        "POST /adjustments",
        r#"{"subject": {"limit": "person", "tenant": "$T", "user": "$U"}, "grant": 5, "reason": "r"}"#,
        LED_CHANGE,
    ),
    (
        "adjust",
        "POST /adjustments",
        r#"{"subject": {"limit": "person", "tenant": "$T", "user": "$U"}, "correct": 1, "reason": "r"}"#,
        OPERATORS,
    ),
    (
        "adjust",
        "POST /adjustments",
        r#"{"subject": {"limit": "team", "tenant": "$T"}, "grant": 5, "reason": "r"}"#,
        OPERATORS,
    ),
    (
        "freeze",
        "POST /freezes",
        r#"{"tenant": "$T", "user": "$U", "route": "all", "model": "m$N", "reason": "r"}"#,
        LED_CHANGE,
    ),
    (
        "freeze",
        "POST /freezes",
        r#"{"tenant": "$T", "route": "all", "model": "m$N", "reason": "r"}"#,
        OPERATORS,
    ),
    (
        "unfreeze",
        "POST /freezes/lift",
        r#"{"tenant": "$T", "user": "$U", "route": "all", "model": "m$N", "reason": "r"}"#,
        LED_CHANGE,
    ),
    ("listFreezes", "GET /freezes?tenant=$T", "", LED),
    ("listFreezes", "GET /freezes", "", &["LGOP"]),
    ("listTenants", "GET /tenants", "", &["LGOP"]),
    ("closeTenant", "POST /tenants/$ID/close", r#"{"reason": "r"}"#, &["P"]),
    ("reopenTenant", "POST /tenants/$ID/reopen", r#"{"reason": "r"}"#, &["P"]),
    ("listTenants", "GET /tenants?search=$T >tenants", "", LED),
    ("getTenant", "GET /tenants/$T", "", LED),
    ("setTenant", "PUT /tenants/$T", r#"{"limits": {"team": {"amount": "300.$N EUR"}}}"#, OPERATORS),
    ("removeTenant", "DELETE /tenants/$T", "", OPERATORS),
    ("setTenantTier", "PUT /tenants/new$N/tier", r#"{"tier": "pro"}"#, &["P"]),
    ("setTenantLabels", "PATCH /tenants/new$N/labels", r#"{"department": "other"}"#, &["P"]),
    ("setWebhook", "PUT /tenants/$T/webhook", r#"{"url": "$ID"}"#, OPERATORS),
    ("listWebhooks", "GET /webhooks?tenant=$T", "", OPERATORS),
    ("removeWebhook", "DELETE /tenants/$T/webhook", "", OPERATORS),
    ("setPlatformWebhook", "PUT /webhook", r#"{"url": "$ID", "slack": true}"#, &["P"]),
    ("getPlatformWebhook", "GET /webhook", "", &["P"]),
    ("testPlatformWebhook", "POST /webhook/test", "", &["P"]),
    ("removePlatformWebhook", "DELETE /webhook", "", &["P"]),
    ("createKey", "POST /keys", r#"{"name": "k$N", "tenant": "$T", "user": "$U"}"#, OWN_CHANGE),
    ("createKey", "POST /keys", r#"{"id": "k$N", "role": "observer"}"#, &["P"]),
    ("listKeys", "GET /keys?tenant=$T&user=$U >keys", "", OWN_OF_PEOPLE),
    ("listKeys", "GET /keys", "", &["MLGOP"]),
    ("getKey", "GET /keys/$ID", "", OWN_OF_PEOPLE),
    ("getKey", "GET /keys/ops", "", &["OP"]),
    ("rotateKey", "POST /keys/$ID/rotate", "{}", OWN_CHANGE),
    ("setKeyExpiry", "POST /keys/$ID/expiry", r#"{"expires_at": "$SOON"}"#, OWN_CHANGE),
    ("removeKey", "DELETE /keys/$ID", "", OWN_CHANGE),
    ("listPeople", "GET /people", "", &["MLGOP"]),
    ("listPeople", "GET /people?leads_of=$T", "", &["MLGOP", "MLGOP", "OP"]),
    ("getPerson", "GET /people/$U", "", &["OP", "OP", "OP"]),
    ("freezePerson", "POST /people/p$N/freeze", r#"{"reason": "r"}"#, &["P"]),
    ("unfreezePerson", "POST /people/$ID/unfreeze", r#"{"reason": "r"}"#, &["P"]),
    ("removePerson", "POST /people/p$N/remove", r#"{"reason": "r"}"#, &["P"]),
    ("sumUsage", "GET /usage/report?by=tenant,user&tenant=$T&user=$U >lines", "", OWN),
    ("sumUsage", "GET /usage/report?by=user,tenant&most=1", "", &["CMLGWOP"]),
    ("listUsage", "GET /usage/rows?tenant=$T&user=$U >rows", "", OWN),
    ("listUsage", "GET /usage/rows?most=1000", "", &["CMLGWOP"]),
    ("getRequest", "GET /usage/requests/$ID", "", OWN),
    ("exportUsage", "GET /usage/export", "", &["CMLGWOP"]),
    ("listEvents", "GET /events?tenant=$T", "", LED),
    ("listEvents", "GET /events?most=1000", "", &["LGOP"]),
    ("listDisputes", "GET /disputes", "", &["OP"]),
    ("confirmDispute", "POST /disputes/$ID/confirm", r#"{"bookings": 1, "reason": "r"}"#, OPERATORS),
    ("voidDispute", "POST /disputes/$ID/void", r#"{"reason": "r"}"#, OPERATORS),
    ("previewReversal", "GET /usage/requests/$ID/reverse", "", OPERATORS),
    ("reverseRequest", "POST /usage/requests/$ID/reverse", r#"{"reason": "r"}"#, OPERATORS),
    (
        "reverseRequest",
        "POST /usage/requests/$ID/reverse",
        r#"{"amounts": {"tokens": 1}, "reason": "r"}"#,
        OPERATORS,
    ),
    ("listUnknown", "GET /unknown?tenant=$T", "", LED),
    (
        "resolveUnknown",
        "POST /unknown/$ID/resolve",
        r#"{"actual": {"tokens": 1, "micros": "0.01 EUR"}, "reason": "r"}"#,
        OPERATORS,
    ),
    ("getPlan", "GET /plan", "", &["OP"]),
    ("checkPlan", "POST /plan/check", r#"{"document": "$ID"}"#, &["OP"]),
    (
        "editPlan",
        "POST /plan/edit",
        r#"{"document": "$ID", "path": [], "set": {"id_window": "1h"}}"#,
        &["OP"],
    ),
    ("diffPlan", "POST /plan/diff", r#"{"document": "$ID"}"#, &["OP"]),
    ("applyPlan", "PUT /plan", r#"{"document": "$ID"}"#, &["P"]),
    ("rollBackPlan", "POST /plan/rollback", r#"{"to": 2}"#, &["P"]),
    ("getPlanStatus", "GET /plan/status", "", &["OP"]),
    ("listPlans", "GET /plans", "", &["OP"]),
    ("getPlanVersion", "GET /plans/1", "", &["OP"]),
    ("listModels", "GET /models", "", &["OP"]),
    ("listModels", "GET /models?named=new", "", &["OP"]),
    ("checkKeyFile", "POST /key-file/check", r#"{"file": "dXNlcgphZGE=", "tenant": "acme"}"#, &["P"]),
    ("listUpstreams", "GET /upstreams", "", &["OP"]),
    ("testUpstream", "POST /upstreams/default/test", "", &["P"]),
    ("audit", "POST /audit", "", &["OP"]),
    ("getCluster", "GET /cluster", "", &["OP"]),
    ("listGateways", "GET /gateways", "", &["OP"]),
    ("listShards", "GET /shards", "", &["OP"]),
    ("findError", "GET /errors/$ID >errors", "", OWN),
];

/// All other requests about keys name no child, so a parent may not make them. `children.rs` tries those that do.
const LIST_OF_CHILDREN: &str = "GET /keys";

/// Operations that change nothing, though they are no `GET`.
const QUESTIONS: [&str; 9] = [
    "explain",
    "previewAmount",
    "previewAdjustment",
    "checkKeyFile",
    "checkPlan",
    "editPlan",
    "diffPlan",
    "testUpstream",
    "audit",
];

/// Makes what an operation needs for one subject. Returns the text for `$ID`.
async fn prepare(company: &Company, operation: &str, (tenant, user): (&str, &str), number: u32) -> String {
    let receiver = company.world.config("unused", |_| {}).upstream.url + "/hook";
    let change = async |route: &str, body: Value| drop(company.ask(200, OPERATOR, route, body).await);
    match operation {
        "removeAmount" => {
            change(
                "PUT /amounts",
                json!({"subject": {"limit": "person", "tenant": tenant, "user": user}, "amount": "9 EUR"}),
            )
            .await
        }
        "removeTenant" => {
            change(&format!("PUT /tenants/{tenant}"), json!({"limits": {"team": {"amount": "400 EUR"}}}))
                .await
        }
        "removeWebhook" => change(&format!("PUT /tenants/{tenant}/webhook"), json!({"url": receiver})).await,
        "unfreezePerson" => {
            change(&format!("POST /people/p{number}/freeze"), json!({"reason": "r"})).await;
            return format!("p{number}");
        }
        "closeTenant" => return format!("ended{number}"),
        "reopenTenant" => {
            change(&format!("POST /tenants/ended{number}/close"), json!({"reason": "r"})).await;
            return format!("ended{number}");
        }
        "findError" => {
            let member = company.member(tenant, user);
            let refused = company.send(&member, "GET /usage/requests/no-id", &[], &Value::Null).await;
            return refused.headers["x-holdfast-request-id"].to_str().unwrap().to_owned();
        }
        "setWebhook" | "setPlatformWebhook" => return receiver,
        "getKey" | "getStanding" | "rotateKey" | "setKeyExpiry" | "removeKey" => {
            let key = json!({"name": format!("made{number}"), "tenant": tenant, "user": user});
            return company.ask(201, OPERATOR, "POST /keys", key).await["id"].as_str().unwrap().to_owned();
        }
        "getRequest" | "previewReversal" | "reverseRequest" => {
            return company.spend(tenant, user, 1, 1).await;
        }
        "listDisputes" | "confirmDispute" | "voidDispute" => {
            return company.spend(tenant, &format!("{user}{number}"), 200_000, 1).await;
        }
        "listUnknown" | "resolveUnknown" => {
            let mut running = company.start(tenant, user).await;
            running.report_unknown().await.unwrap();
            return running.detach().id.to_string();
        }
        "checkPlan" | "editPlan" | "diffPlan" | "applyPlan" => {
            let plan = company.ledger.plan(None).await.unwrap().document;
            return plan.replace("20 EUR", "21 EUR").replace('"', "'").replace('\n', "\\n");
        }
        _ => {}
    }
    String::new()
}

struct Role {
    letter: char,
    secret: String,
    /// Its name in events.
    name: &'static str,
    /// What no answer to it may contain, unless its request does.
    hidden: &'static [&'static str],
}

async fn roles(company: &Company) -> Vec<Role> {
    let token = |claims: Value| company.provider.token(claims);
    let key = company
        .ask(201, OPERATOR, "POST /keys", json!({"id": "ada-key", "tenant": "acme", "user": "ada"}))
        .await;
    let parent = company.make_parent(json!({"user": "ada"})).await;
    let child = company.make_child(&parent, json!({"name": "t7"})).await;
    let roles: [(char, String, &str, &[&str]); 10] = [
        ('N', String::new(), "", &["acme", "zeta"]),
        ('B', parent, "boss", &["zeta", "zoe", "sales", "\"bob", "ada-key"]),
        ('K', child, "boss.t7", &["zeta", "zoe", "sales", "\"bob", "ada-key"]),
        ('C', key["secret"].as_str().unwrap().to_owned(), "ada-key", &["zeta", "zoe", "sales", "\"bob"]),
        ('M', company.member("acme", "ada"), "oidc:ada", &["zeta", "zoe", "sales", "\"bob"]),
        ('L', token(json!({"sub": "lee", "leads": ["acme"]})), "oidc:lee", &["zeta", "zoe", "sales"]),
        (
            'G',
            token(json!({"sub": "gil", "leads_department": "research"})),
            "oidc:gil",
            &["zeta", "zoe", "sales"],
        ),
        ('W', std::env::var("PATH").unwrap().trim().to_owned(), "edge", &[]),
        ('O', token(json!({"sub": "oli", "role": "observer"})), "oidc:oli", &[]),
        ('P', token(json!({"sub": "pat", "role": "operator"})), "oidc:pat", &[]),
    ];
    roles.map(|(letter, secret, name, hidden)| Role { letter, secret, name, hidden }).into()
}

/// What is wrong with an answer to a role that may not make the request.
fn fault_of_refusal(
    role: &Role,
    answer: &Answer,
    operation: &str,
    list: Option<&str>,
) -> Option<&'static str> {
    let is_refused = match answer.status.as_u16() {
        401 => role.letter == 'N',
        403 => role.letter != 'N',
        400 => role.letter == 'B' && operation == "createKey",
        404 => operation == "getRequest",
        200 => list.is_some_and(|list| answer.document()[list] == json!([])),
        _ => false,
    };
    (!is_refused).then_some("it was not refused")
}

async fn ask_everything(mode: AccessMode) {
    let company = Company::with(mode).await;
    let (roles, schemas) = (roles(&company).await, Schemas::of(&company.gateway).await);
    let described = schemas.operations("admin");
    assert_eq!(CASES.iter().map(|case| case.0).collect::<BTreeSet<_>>(), described.keys().copied().collect());
    for (tenant, user) in SUBJECTS {
        company.spend(tenant, user, 100, 1_000).await;
    }
    let (mut number, mut faults) = (1_000, Vec::new());
    for (operation, route, body, allowed) in CASES {
        let (route, list) =
            route.split_once(" >").map_or((*route, None), |(route, list)| (route, Some(list)));
        let is_change = !route.starts_with("GET") && !QUESTIONS.contains(operation);
        for (subject, allowed) in SUBJECTS.into_iter().zip(*allowed) {
            let mut prepared = None;
            for role in &roles {
                number += 1;
                let id = match prepared.take() {
                    Some(id) => id,
                    None => prepare(&company, operation, subject, number).await,
                };
                let fill = |text: &str| {
                    text.replace("$T", subject.0)
                        .replace("$U", subject.1)
                        .replace("$N", &number.to_string())
                        .replace("$ID", &id)
                        .replace(
                            "$SOON",
                            &(jiff::Timestamp::now() + jiff::SignedDuration::from_hours(48)).to_string(),
                        )
                };
                let (route, body) = (fill(route), serde_json::from_str(&fill(body)).unwrap_or(Value::Null));
                let is_allowed = match role.letter {
                    'B' if route == LIST_OF_CHILDREN
                        || route == format!("{LIST_OF_CHILDREN}?tenant=acme&user=ada") =>
                    {
                        true
                    }
                    // The child has no rows of its own, and reads no others.
                    'K' if route.contains("/usage/") && (list.is_some() || *operation == "getRequest") => {
                        false
                    }
                    'B' | 'K' => allowed.contains('C'),
                    letter => allowed.contains(letter),
                };
                if *operation == "unfreeze" {
                    company
                        .ask(
                            200,
                            if is_allowed { &role.secret } else { OPERATOR },
                            "POST /freezes",
                            body.clone(),
                        )
                        .await;
                }
                let condition =
                    [("if-match", "*")].into_iter().filter(|_| operation.ends_with("Plan") && is_change);
                let before = if is_change { company.next_event().await } else { 0 };
                let answer = company.send(&role.secret, &route, &condition.collect::<Vec<_>>(), &body).await;
                let mut found = Vec::new();
                if !is_allowed {
                    found.extend(fault_of_refusal(role, &answer, operation, list));
                } else if !answer.status.is_success() {
                    found.push("it was refused");
                } else if list.is_some_and(|list| answer.document()[list] == json!([])) {
                    found.push("it is empty");
                } else if *operation != "exportUsage" {
                    schemas.check_answer(described[operation], &answer);
                }
                if is_change {
                    let events =
                        company.ledger.events(before, false, None).next().await.unwrap().unwrap_or_default();
                    if is_allowed && events.iter().all(|event| event.actor() != role.name) {
                        found.push("no event has its name");
                    } else if !is_allowed && !events.is_empty() {
                        found.push("something has changed");
                    }
                }
                let asked = format!("{route} {body}");
                if role
                    .hidden
                    .iter()
                    .any(|word| answer.text.contains(word) && !asked.contains(word.trim_start_matches('"')))
                {
                    found.push("it tells of somebody else");
                }
                let text: String = answer.text.chars().take(300).collect();
                faults.extend(
                    found
                        .iter()
                        .map(|fault| format!("{} {asked}: {fault}: {} {text}", role.letter, answer.status)),
                );
                // A change may have used up what was prepared.
                prepared = (!(is_change && is_allowed)).then_some(id);
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(company.ledger.audit().await.unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_operation_admits_only_its_roles_in_their_reach_on_a_closed_cluster() {
    ask_everything(AccessMode::Closed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_operation_admits_only_its_roles_in_their_reach_on_an_open_cluster() {
    ask_everything(AccessMode::Open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_counts_beside_a_foreign_token_but_not_beside_ours() {
    let company = Company::new().await;
    let foreign = super::Provider::start().await.token(json!({"sub": "ada", "tenant": "acme"}));
    let me = async |token: &str, key: &str| {
        company.send(token, "GET /api/me", &[("x-api-key", key)], &Value::Null).await
    };
    assert_eq!(me(&foreign, OPERATOR).await.document()["may"], me("", OPERATOR).await.document()["may"]);
    assert_eq!(me(&foreign, "none").await.status, 401);
    assert!(me(&company.member("acme", "ada"), OPERATOR).await.text.contains("ada"));
}
