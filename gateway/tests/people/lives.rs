//! People join, move and leave: their records, sessions and keys, and the act that stops one.

use futures_util::future::join_all;
use holdfast_client::{ErrorReason, v1};
use holdfast_oidc::testing::Provider;
use holdfast_proto::ledger::credential::{Holder, KeyOptions};
use serde_json::{Value, json};

use super::session::{Browser, CONSOLE};
use super::{Company, DAY_MS, LIMITS, ask, assert_refused, trust};
use crate::client::{Answer, chat};
use crate::cluster::{Cluster, eventually};
use crate::world::{RunningGateway, World, plan};

pub(super) fn now_s() -> u64 {
    std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Waits until a key or a token gets this status, with these words.
pub(super) async fn until(gateway: &RunningGateway, secret: &str, status: u16, words: &str) {
    let has_it = async || {
        Some(ask(gateway, secret).await)
            .filter(|answer| answer.status == status && answer.text.contains(words))
    };
    eventually(&format!("the answer is {status} {words}"), has_it).await;
}

impl Company {
    /// As [`Company::new`], with room for many requests, and with the settings of the samples.
    pub(super) async fn modern() -> Company {
        let provider = Provider::start().await;
        let cluster = Cluster::found(1, |node| {
            node.oidc = provider.settings();
            (node.oidc.choose_tenant, node.oidc.key_idle_days, node.page_entries_max) = (true, 30, 2);
        });
        let limits = LIMITS
            .replace("limit: 3,", "limit: 9000,")
            .replace("limit: 70,", "limit: 9000,")
            .replace("limit: 100,", "limit: 9000,");
        let lists =
            "allowed_models:\n  interns: { match: { labels: { project: intern } }, models: [small] }\n";
        let world = World::with(cluster, &plan("", &(limits + lists))).await;
        let gateway = world.gateway("one", |config| trust(config, &provider)).await;
        Company { world, gateway, provider }
    }

    pub(super) async fn signed_in(&self, claims: Value) -> Browser {
        let mut browser = Browser::default();
        self.provider.orders(|orders| orders.signs_in = claims);
        assert_eq!(browser.sign_in(&self.gateway, "").await, "/console/");
        browser
    }

    pub(super) async fn by(&self, browser: &mut Browser, route: &str, body: Value) -> Answer {
        let (method, path) = route.split_once(' ').unwrap();
        browser.send(&self.gateway, method, &format!("/api/admin{path}"), &[CONSOLE], body).await
    }

    /// The id and the secret.
    pub(super) async fn key_by(&self, browser: &mut Browser, body: Value) -> (String, String) {
        let answer = self.by(browser, "POST /keys", body).await;
        assert_eq!(answer.status, 201, "{}", answer.text);
        ["id", "secret"].map(|member| answer.document()[member].as_str().unwrap().to_owned()).into()
    }

    pub(super) async fn by_role(&self, role: &str, route: &str) -> Answer {
        let body = if route.starts_with("POST") { json!({"reason": "a test"}) } else { Value::Null };
        self.call(&self.provider.token(json!({"sub": format!("the-{role}"), "role": role})), route, body)
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_an_old_team_stops_and_its_holder_can_remove_it() {
    let company = Company::modern().await;
    let mut before = company.signed_in(json!({"sub": "mo", "tenant": "acme"})).await;
    let (id, key) = company.key_by(&mut before, json!({"name": "old"})).await;
    let of_operator = company.world.key("given", "acme/mo").await;
    assert_eq!(ask(&company.gateway, &key).await.status, 200);

    // Providers leave a claim out when they cannot tell it.
    company.signed_in(json!({"sub": "mo", "role": "observer"})).await;
    assert_eq!(company.by_role("observer", "GET /people/mo").await.document()["teams"], json!(["acme"]));
    let mut mo = company.signed_in(json!({"sub": "mo", "tenant": "beta"})).await;
    until(&company.gateway, &key, 401, "not in the team acme").await;
    assert_refused(
        company.world.ledger.on_behalf(&key).unwrap().quota("acme", None).await,
        ErrorReason::Unauthenticated,
        "team",
    );
    assert_eq!(ask(&company.gateway, of_operator.trim_start_matches("Bearer ")).await.status, 200);
    let me = before.me(&company.gateway, &[CONSOLE]).await.document();
    assert_eq!(
        [&me["tenant"], &me["role"]],
        ["beta", "member"],
        "an earlier session follows, and no role outlives its claim"
    );

    let keys = company.by(&mut mo, "GET /keys?user=mo", Value::Null).await.document()["keys"].take();
    assert!(
        keys.as_array().unwrap().len() == 1 && keys[0]["id"] == id && keys[0]["stopped"].is_string(),
        "{keys}"
    );
    assert_eq!(company.by(&mut mo, &format!("POST /keys/{id}/rotate"), json!({})).await.status, 403);
    assert_eq!(company.by(&mut mo, &format!("DELETE /keys/{id}"), Value::Null).await.status, 200);

    // An older token changes nothing. An empty claim does, though it gives no session.
    let (_, key) = company.key_by(&mut mo, json!({"name": "new"})).await;
    company.signed_in(json!({"sub": "mo", "tenant": "acme", "iat": now_s() - 600})).await;
    assert_eq!(company.by_role("observer", "GET /people/mo").await.document()["teams"], json!(["beta"]));
    company.provider.orders(|orders| orders.signs_in = json!({"sub": "mo", "tenant": []}));
    assert_eq!(Browser::default().sign_in(&company.gateway, "").await, "/console/?sign_in_error=no_access");
    until(&company.gateway, &key, 401, "not in the team beta").await;
    assert_eq!(mo.me(&company.gateway, &[CONSOLE]).await.status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_a_group_moves_nobody() {
    let (company, plain) = tokio::join!(Company::modern(), Company::new());
    let both = json!({"sub": "ada", "tenant": ["all-hands", "beta"]});
    for (company, may_choose) in [(&company, true), (&plain, false)] {
        // Her key is older than her record.
        company
            .call(
                &company.provider.token(json!({"sub": "ada", "tenant": "beta"})),
                "POST /keys",
                json!({"name": "a"}),
            )
            .await;
        company.signed_in(both.clone()).await;
        let mut ada = company.signed_in(both.clone()).await;
        assert_eq!(
            company.by(&mut ada, "POST /keys", json!({"name": "b"})).await.document()["tenant"],
            "beta"
        );
        let chosen = company
            .by(&mut ada, "POST /keys", json!({"name": "c", "tenant": "all-hands", "user": "ada"}))
            .await;
        assert_eq!(chosen.status == 201, may_choose, "{}", chosen.text);
        assert_eq!(
            company
                .by(&mut ada, "POST /keys", json!({"name": "d", "tenant": "shop", "user": "ada"}))
                .await
                .status,
            403
        );

        assert_eq!(ask(&company.gateway, &company.provider.token(both.clone())).await.status, 200);
        assert_eq!(company.world.used("all-hands", "team").await, 1, "a bare token keeps its rule");
        assert!(company.by(&mut ada, "GET /usage/rows", Value::Null).await.text.contains("all-hands"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_have_the_labels_that_their_person_has_now() {
    let company = Company::modern().await;
    let with = |project: Value| json!({"sub": "ada", "tenant": "acme", "project": project});
    let mut lea = company.signed_in(json!({"sub": "lea", "leads": "acme"})).await;
    let mut ada = company.signed_in(with(json!([]))).await;
    let (_, own) = company.key_by(&mut ada, json!({"name": "own"})).await;
    let (_, given) = company
        .key_by(
            &mut lea,
            json!({"name": "given", "tenant": "acme", "user": "ada", "labels": {"project": "ads"}}),
        )
        .await;
    assert_eq!(ask(&company.gateway, &own).await.status, 200);

    company.signed_in(with(json!("intern"))).await;
    let (_, copy) = company.key_by(&mut ada, json!({"name": "copy"})).await;
    for key in [&own, &given, &copy] {
        until(&company.gateway, key, 403, "model_not_allowed").await;
    }
    company.signed_in(with(json!([]))).await;
    for key in [&own, &given, &copy] {
        until(&company.gateway, key, 200, "").await;
    }
    let labels = async |key| {
        company
            .world
            .ledger
            .find_credential(key)
            .await
            .unwrap()
            .labels
            .into_iter()
            .map(|label| label.value)
            .collect::<Vec<_>>()
    };
    assert_eq!((labels(&given).await, labels(&copy).await), (vec!["ads".to_owned()], Vec::new()));
    assert_eq!(ada.me(&company.gateway, &[CONSOLE]).await.document()["standing"]["blocked"], false);
    assert_eq!(
        company.by(&mut lea, "GET /keys?search=oidc:lea", Value::Null).await.document()["keys"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_pause_without_a_sign_in_and_come_back_with_one_that_succeeds() {
    let company = Company::modern().await;
    let mut ada = company
        .signed_in(json!({"sub": "ada", "tenant": "acme", "iat": now_s() - 31 * DAY_MS / 1_000}))
        .await;
    let (_, key) = company.key_by(&mut ada, json!({"name": "own"})).await;
    until(&company.gateway, &key, 401, "has not signed in for 30 days").await;
    // Some providers leave the claim out for a person without any group.
    company.provider.orders(|orders| orders.signs_in = json!({"sub": "ada"}));
    assert_eq!(Browser::default().sign_in(&company.gateway, "").await, "/console/?sign_in_error=no_access");
    assert!(company.world.ledger.find_credential(&key).await.unwrap_err().to_string().contains("paused"));
    company.signed_in(json!({"sub": "ada", "tenant": "acme"})).await;
    until(&company.gateway, &key, 200, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_outlasts_its_token_and_cannot_renew_itself() {
    let company = Company::modern().await;
    let claims = json!({"sub": "ada", "tenant": "acme", "exp": now_s() + 5});
    let (mut ada, token) = (company.signed_in(claims.clone()).await, company.provider.token(claims));
    until(&company.gateway, &token, 401, "expired").await;
    company.key_by(&mut ada, json!({"name": "own"})).await;

    let (session, ledger) = (ada.secret(), &company.world.ledger);
    assert_eq!(ask(&company.gateway, &session).await.status, 401);
    for token in [session.clone(), token, String::new()] {
        assert_refused(
            ledger.sign_in(v1::SignInRequest { token, ..Default::default() }).await,
            ErrorReason::Denied,
            "token",
        );
    }
    let forged = session.replace("hfs_YWRh", "hfs_Ym9i");
    assert_refused(
        ledger.with_token(&forged).unwrap().credentials().await,
        ErrorReason::Unauthenticated,
        "not valid",
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn simultaneous_sign_ins_all_count_and_a_person_has_only_so_many_sessions() {
    let company = Company::modern().await;
    let (ledger, token) =
        (&company.world.ledger, company.provider.token(json!({"sub": "ada", "tenant": "acme"})));
    let sign_in = || ledger.sign_in(v1::SignInRequest { token: token.clone(), ..Default::default() });
    let mut events = ledger.new_events(None).await.unwrap();
    let given: Vec<_> =
        join_all((0..10).map(|_| sign_in())).await.into_iter().map(|given| given.unwrap().session).collect();
    let lasting = async || {
        let clients: Vec<_> = given.iter().map(|session| ledger.with_token(session).unwrap()).collect();
        join_all(clients.iter().map(|client| client.credentials())).await.iter().flatten().count()
    };
    assert_eq!(lasting().await, 10);
    eventually("a further sign-in is accepted", async || sign_in().await.ok()).await;
    assert_eq!(lasting().await, 9);
    let kinds: Vec<_> =
        events.next().await.unwrap().unwrap().into_iter().map(|event| (event.kind, event.user)).collect();
    assert_eq!(kinds, [("PERSON_CHANGED".to_owned(), Some("ada".to_owned()))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_come_from_userinfo_if_it_is_about_the_same_person() {
    let company = Company::modern().await;
    company
        .provider
        .orders(|orders| orders.user_info = json!({"sub": "ada", "tenant": "acme", "name": "Ada"}));
    let me = company.signed_in(json!({"sub": "ada"})).await.me(&company.gateway, &[CONSOLE]).await.document();
    assert_eq!([&me["tenant"], &me["display_name"]], ["acme", "Ada"]);
    company.provider.orders(|orders| orders.signs_in = json!({"sub": "bob"}));
    assert_eq!(Browser::default().sign_in(&company.gateway, "").await, "/console/?sign_in_error=bad_token");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_freeze_stops_a_person_in_every_team_and_in_every_way() {
    let company = Company::modern().await;
    let Company { world, provider, .. } = &company;
    let other = world.gateway("two", |config| trust(config, provider)).await;
    let claims = json!({"sub": "mo", "tenant": "acme", "leads": "acme"});
    let mut mo = company.signed_in(claims.clone()).await;
    let (id, key) = company.key_by(&mut mo, json!({"name": "own"})).await;
    let (made, for_ci) = company.key_by(&mut mo, json!({"name": "ci", "tenant": "acme"})).await;
    let mut front = company.key("shop", "", "front");
    front.options = KeyOptions { names_users: true, ..KeyOptions::default() };
    world.ledger.set_key(&front).await.unwrap();
    let by_front = async || {
        other
            .post(
                "/v1/chat/completions",
                &[("authorization", "Bearer hf_front"), ("x-holdfast-user", "mo")],
                &chat(json!({})),
            )
            .await
    };
    let (token, later) =
        (provider.token(claims), provider.token(json!({"sub": "mo", "tenant": "joined-later"})));
    for answer in [ask(&other, &key).await, ask(&other, &token).await, by_front().await] {
        assert_eq!(answer.status, 200, "{}", answer.text);
    }

    let report = company.by_role("operator", "POST /people/mo/freeze").await.document();
    assert_eq!(
        (&report["tenants"], &report["keys_for_others"][0]["id"]),
        (&json!(["acme", "shop"]), &json!(made)),
        "{report}"
    );
    for secret in [&key, &token] {
        until(&other, secret, 403, "person_frozen").await;
    }
    assert_eq!(ask(&other, &later).await.status, 403);
    assert!(by_front().await.text.contains("frozen"));
    assert_eq!(ask(&other, &for_ci).await.status, 200);
    assert_eq!(company.by_role("operator", "POST /people/mo/freeze").await.document()["changed"], false);

    let me = mo.me(&company.gateway, &[CONSOLE]).await.document();
    assert_eq!((&me["role"], &me["standing"]["blocked"]), (&json!("member"), &json!(true)));
    let lift = json!({"tenant": "acme", "user": "mo", "route": "all", "reason": "r"});
    assert_eq!(company.by(&mut mo, "POST /freezes/lift", lift).await.status, 403);
    assert_eq!(company.by(&mut mo, "POST /keys", json!({"name": "more"})).await.status, 403);
    assert_eq!(company.by(&mut mo, "GET /usage/rows", Value::Null).await.status, 200);
    let cancel = other
        .post("/v1/responses/resp_1/cancel", &[("authorization", &format!("Bearer {key}"))], &json!({}))
        .await;
    assert_eq!(cancel.status, 404, "only the id is refused: {}", cancel.text);
    assert_eq!(company.by(&mut mo, &format!("DELETE /keys/{id}"), Value::Null).await.status, 200);

    company.by_role("operator", "POST /people/mo/unfreeze").await;
    until(&other, &token, 200, "").await;
    assert_eq!(by_front().await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_ends_sessions_keys_and_tokens_and_forgets_the_name() {
    let company = Company::modern().await;
    let claims = json!({"sub": "mo", "tenant": "acme", "name": "Mo Salah"});
    let (mut mo, token) = (company.signed_in(claims.clone()).await, company.provider.token(claims));
    let (id, key) = company.key_by(&mut mo, json!({"name": "own"})).await;
    company.world.key("given", "acme/mo").await;
    company
        .world
        .set_key(
            "namesake",
            "hf_namesake",
            Holder::Tenant { tenant: "shop".parse().unwrap(), user: "mo".parse().ok() },
        )
        .await;
    until(&company.gateway, &token, 200, "").await;

    let report = company.by_role("operator", "POST /people/mo/remove").await;
    assert_eq!(report.document()["keys_removed"], json!(["given", id]));
    assert!(
        report.document()["keys"][0]["id"] == "namesake" && !report.text.contains("Salah"),
        "{}",
        report.text
    );
    until(&company.gateway, &key, 401, "").await;
    until(&company.gateway, &token, 401, "has removed this person").await;
    assert_eq!(mo.me(&company.gateway, &[CONSOLE]).await.status, 401);
    let again = company.world.ledger.sign_in(v1::SignInRequest { token, ..Default::default() }).await;
    assert_refused(again, ErrorReason::Denied, "has removed");
    let mut back = company.signed_in(json!({"sub": "mo", "tenant": "beta", "iat": now_s() + 2})).await;
    until(&company.gateway, &company.key_by(&mut back, json!({"name": "own"})).await.1, 200, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_stops_a_stranger_but_no_admin() {
    let company = Company::modern().await;
    assert_eq!(
        company.by_role("operator", "POST /people/stranger/freeze").await.document()["tenants"],
        json!([])
    );
    assert_eq!(
        ask(&company.gateway, &company.provider.token(json!({"sub": "stranger", "tenant": "acme"})))
            .await
            .status,
        403
    );

    let mut root = company.signed_in(json!({"sub": "root", "role": "admin"})).await;
    for act in ["freeze", "remove"] {
        assert_eq!(company.by_role("operator", &format!("POST /people/root/{act}")).await.status, 403);
        // This admin has never signed in, so no record says that it is one.
        assert_eq!(company.by_role("operator", &format!("POST /people/the-admin/{act}")).await.status, 200);
    }
    assert_eq!(company.by_role("admin", "POST /people/root/freeze").await.status, 200);
    assert_eq!(company.by(&mut root, "GET /plan", Value::Null).await.status, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn leads_find_their_people_by_name_and_members_their_leads() {
    let company = Company::modern().await;
    let mut ada =
        company.signed_in(json!({"sub": "5f7c", "tenant": ["acme", "shop"], "name": "Ada <b>Poe"})).await;
    let mut lea = company.signed_in(json!({"sub": "9a1e", "leads": "acme", "name": "Lea"})).await;
    for claims in [
        json!({"sub": "gia", "tenant": "beta", "leads_department": "research"}),
        json!({"sub": "sam", "tenant": "shop", "name": "Sam Poe"}),
    ] {
        company.signed_in(claims).await;
    }
    let users = |answer: Answer| {
        answer.document()["people"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["user"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let found = company.by(&mut lea, "GET /people?search=poe", Value::Null).await;
    assert!(found.text.contains("Ada <b>Poe") && !found.text.contains("shop"), "{}", found.text);
    assert_eq!(users(found), ["5f7c"]);
    assert_eq!(users(company.by(&mut lea, "GET /people?named=sam&named=5f7c", Value::Null).await), ["5f7c"]);
    assert_eq!(users(company.by(&mut ada, "GET /people", Value::Null).await), ["5f7c"]);
    let leads = company.by(&mut ada, "GET /people?leads_of=acme", Value::Null).await;
    assert!(!leads.text.contains("beta"), "{}", leads.text);
    assert_eq!(users(leads), ["9a1e", "gia"]);
    assert_eq!(company.by(&mut ada, "GET /people?leads_of=beta", Value::Null).await.status, 403);
    let next =
        company.by_role("observer", "GET /people").await.document()["next"].as_str().unwrap().to_owned();
    assert_eq!(
        users(company.by_role("observer", &format!("GET /people?after={next}")).await),
        ["gia", "sam"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_standing_follows_keys_into_other_teams_and_a_pasted_token_can_take_all_teams_away() {
    let company = Company::modern().await;
    let mut ada = company.signed_in(json!({"sub": "ada", "tenant": ["acme", "beta"]})).await;
    let (_, key) = company.key_by(&mut ada, json!({"name": "a", "tenant": "beta", "user": "ada"})).await;
    let operator = company.provider.token(json!({"sub": "kim", "role": "operator"}));
    for (tenant, is_blocked) in [("acme", false), ("beta", true)] {
        let freeze = json!({"tenant": tenant, "user": "ada", "route": "all", "reason": "a test"});
        assert!(company.call(&operator, "POST /freezes", freeze).await.status.is_success());
        assert_eq!(ada.me(&company.gateway, &[CONSOLE]).await.document()["standing"]["blocked"], is_blocked);
    }
    let pasted = json!({"key": company.provider.token(json!({"sub": "ada", "tenant": []}))});
    let refused =
        Browser::default().send(&company.gateway, "POST", "/console/session", &[CONSOLE], pasted).await;
    assert_eq!(refused.status, 401);
    until(&company.gateway, &key, 401, "not in the team beta").await;
}
