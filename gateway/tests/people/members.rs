//! What a member sees and changes.

use holdfast_client::{ErrorReason, Request, v1};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::{RemoveCredential, SetKey};
use holdfast_proto::ledger::credential::{Holder, SecretHash};
use holdfast_proto::ledger::plan::Override;
use serde_json::json;

use super::{Company, DAY_MS, ask, assert_denied, assert_refused, label};
use crate::client::read;
use crate::cluster::eventually;

fn removal(id: &str) -> RemoveCredential {
    RemoveCredential { id: id.parse().unwrap(), actor: "somebody-else".parse().unwrap() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_and_all_keys_of_a_member_share_one_budget() {
    let company = Company::new().await;
    let claims = json!({"sub": "Zoë+ai@my.internal", "tenant": "acme"});
    let (zoe, token) = (company.as_person(claims.clone()), company.provider.token(claims));
    let key = |name| company.key("acme", "Zoë+ai@my.internal", name);
    for name in ["laptop", "ci"] {
        zoe.set_key(&key(name)).await.unwrap();
    }
    let secrets = [token.as_str(), "hf_laptop", "hf_ci"];
    for status in [true, false] {
        for secret in secrets {
            assert_eq!(ask(&company.gateway, secret).await.status == 200, status, "{secret}");
        }
    }
    assert_eq!(company.world.used("acme", "team").await, 3);

    let name = "oidc:Zo+C3+AB+2Bai@my.internal";
    let events = company.world.ledger.events(0, false, Some("acme")).next().await.unwrap().unwrap();
    let made = events.iter().filter(|event| event.kind == "CREDENTIAL_SET");
    assert_eq!(made.map(|event| event.actor()).collect::<Vec<_>>(), [name, name]);
    // The token counts as a key.
    let quota = zoe.quota_with("acme", None, &label("key", name)).await.unwrap();
    assert_eq!(quota.lines.iter().find(|line| line.limit_id == "key").unwrap().used, 1);

    let mut rotated = key("laptop").set;
    rotated.credential.secret_hash = SecretHash::of("hf_rotated");
    zoe.set_credential(&rotated).await.unwrap();
    zoe.remove_credential(&removal(key("ci").set.id.as_str())).await.unwrap();
    for secret in ["hf_laptop", "hf_ci"] {
        eventually("the secret has ended", async || {
            (ask(&company.gateway, secret).await.status == 401).then_some(())
        })
        .await;
    }
    assert!(company.world.ledger.find_credential("hf_rotated").await.unwrap().forward_only);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_makes_no_key_that_could_do_more_than_the_token() {
    let company = Company::new().await;
    let ada = company.as_person(json!({"sub": "ada", "tenant": "acme", "project": "search"}));
    let key = |tenant, user, name: &str| {
        let mut key = company.key(tenant, user, name);
        key.options.labels = label("project", "search");
        key
    };
    let changed = |change: &dyn Fn(&mut SetKey)| {
        let mut key = key("acme", "ada", "one");
        change(&mut key);
        key
    };
    let revision = company.revision().await;
    for (key, words) in [
        (key("acme", "bob", "one"), "single user"),
        (key("acme", "", "one"), "single user"),
        (key("beta", "ada", "one"), "another tenant"),
        (changed(&|key| key.set.credential.holder = Holder::Operator), "keys of tenants"),
        (changed(&|key| key.set.id = "ci-with-a-large-amount".parse().unwrap()), "must begin with sso-ada-"),
        (changed(&|own| own.set.id = key("beta", "ada", "one").set.id), "must begin with sso-ada-"),
        (changed(&|key| key.options.forward_only = false), "forwarded requests"),
        (changed(&|key| key.options.labels = label("project", "ads")), "labels of your token"),
        (changed(&|key| key.options.labels = Default::default()), "labels of your token"),
        (
            changed(&|key| {
                key.amounts = vec![("key".parse().unwrap(), Override::Amount { amount: 99, burst: None })]
            }),
            "do not lead",
        ),
    ] {
        match key.set.credential.holder {
            Holder::Tenant { .. } => assert_denied(ada.set_key(&key).await, words),
            _ => assert_denied(ada.set_credential(&key.set).await, words),
        }
    }
    // The call of earlier releases cannot say that a key only forwards.
    assert_denied(ada.set_credential(&key("acme", "ada", "one").set).await, "forwarded requests");
    for end_ms in [None, Some(company.world.ledger.ledger_ms() + 91 * DAY_MS)] {
        let made = ada.set_key(&changed(&|key| key.set.credential.expires_at_ms = end_ms)).await;
        assert!(made.unwrap_err().to_string().contains("within 90 days"));
    }
    assert_eq!(company.revision().await, revision);

    // Calls at the same time do not get past the bound either.
    let keys: Vec<_> = (0..8).map(|n| key("acme", "ada", &format!("k{n}"))).collect();
    let (made, refused): (Vec<_>, Vec<_>) =
        futures_util::future::join_all(keys.iter().map(|key| ada.set_key(key)))
            .await
            .into_iter()
            .partition(Result::is_ok);
    assert_eq!(made.len(), 3);
    for outcome in refused {
        assert_denied(outcome, "oidc.keys_max");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_sees_no_neighbour() {
    let company = Company::new().await;
    let ada = company.as_person(json!({"sub": "ada", "tenant": "acme"}));
    for (tenant, user) in [("acme", "ada"), ("acme", "bob"), ("beta", "ada")] {
        company.spend(tenant, user).await;
        for n in 1..=3 {
            company.world.key(&format!("k{n}-{tenant}-{user}"), &format!("{tenant}/{user}")).await;
        }
    }
    let first = ada.credentials_page("").await.unwrap();
    assert_eq!((first.credentials.len(), first.next.as_str()), (2, "k2-acme-ada"));
    let keys: Vec<_> = ada.credentials().await.unwrap().credentials.into_iter().map(|key| key.id).collect();
    assert_eq!(keys, ["k1-acme-ada", "k2-acme-ada", "k3-acme-ada"]);
    for id in ["k1-acme-bob", "k1-beta-ada", "none"] {
        assert_denied(ada.credential(id).await, "no key with this name");
        assert_denied(ada.remove_credential(&removal(id)).await, "no key with this name");
        assert_denied(ada.quota_with("acme", Some("ada"), &label("key", id)).await, "another credential");
    }
    ada.quota_with("acme", Some("ada"), &label("key", "k1-acme-ada")).await.unwrap();
    assert!(ada.remove_credential(&removal("k1-acme-ada")).await.unwrap().changed);

    let rows = ada.usage_page(v1::ListUsageRequest::default()).await.unwrap().rows;
    assert_eq!(rows.iter().map(|row| (&*row.tenant, &*row.user)).collect::<Vec<_>>(), [("acme", "ada")]);
    for (tenant, user) in [("acme", "bob"), ("beta", "ada"), ("nobody", "ada")] {
        assert_denied(ada.quota(tenant, Some(user)).await, "");
        assert_denied(ada.explain(&Request::new(tenant, "chat").user(user)).await, "");
        let of_other = v1::ListStatementsRequest {
            tenant: tenant.into(),
            user: Some(user.into()),
            ..Default::default()
        };
        assert_denied(ada.statements(of_other, &Default::default()).await, "");
    }
    let explained = ada.explain(&Request::new("acme", "chat").user("ada").tokens(1)).await.unwrap();
    let limits: Vec<_> =
        explained.limits.iter().map(|limit| &*limit.subject.as_ref().unwrap().limit).collect();
    assert_eq!(limits, ["team", "person", "person-tokens", "key"]);
    assert_denied(ada.quota_global(&label("department", "research")).await, "all tenants");
    assert_denied(ada.plan(None).await, "has the role member");
    assert_denied(ada.top("person", Some("acme"), &Default::default(), 5).await, "has the role member");
    assert!(ada.upgrade_status().await.unwrap().members.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_who_is_a_member_reads_everything_and_changes_only_own_keys() {
    let company = Company::new().await;
    let claims = json!({"sub": "olga", "tenant": "acme", "role": "observer"});
    let (olga, token) = (company.as_person(claims.clone()), company.provider.token(claims));
    olga.quota("shop", Some("bob")).await.unwrap();
    olga.set_key(&company.key("acme", "olga", "own")).await.unwrap();
    assert_denied(olga.set_key(&company.key("shop", "bob", "foreign")).await, "another tenant");
    assert_eq!(ask(&company.gateway, &token).await.status, 200);

    let bearer = format!("Bearer {token}");
    assert_eq!(company.gateway.get("/api/quota/shop", &[("authorization", &bearer)]).await.status, 200);
    let id = ReservationId::from_parts(company.world.ledger.ledger_ms(), 1);
    for tenant in ["acme", "shop"] {
        let body =
            json!({"tenant": tenant, "user": "olga", "route": "chat", "amounts": {"tokens": 1}}).to_string();
        let path = format!("/v1/reservations/{id}");
        let answer =
            read(company.gateway.send("PUT", &path, &[("authorization", &bearer)], body).await).await;
        assert_eq!(answer.status, 403, "{}", answer.text);
    }
    let direct =
        holdfast_client::Client::builder([&company.world.cluster.configs[0].client.listen]).token(token);
    let reserved =
        direct.connect().await.unwrap().reserve(Request::new("acme", "chat").user("olga").tokens(1)).await;
    assert_denied(reserved, "forwarded requests only");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_can_have_the_name_of_a_person() {
    let company = Company::new().await;
    let mut key = company.key("acme", "ada", "one");
    key.set.id = "oidc:ada".parse().unwrap();
    let kim = company.as_person(json!({"sub": "kim", "role": "operator"}));
    assert_refused(kim.set_key(&key).await, ErrorReason::Invalid, "names of people");
    let answer =
        ask(&company.gateway, &company.provider.token(json!({"sub": "kim", "role": "operator"}))).await;
    assert!(answer.status == 403 && answer.text.contains("no_tenant"), "{}", answer.text);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_person_who_floods_the_ledger_with_changes_slows_nobody_else() {
    let company = Company::new().await;
    let of = |user: &str| company.as_person(json!({"sub": user, "tenant": "acme"})).with_one_attempt();
    let (ada, key, mut made) = (of("ada"), company.key("acme", "ada", "one"), 0);
    let refused = loop {
        match ada.set_key(&key).await {
            Ok(_) => made += 1,
            refused => break refused,
        }
        assert!(made < 3_000, "nothing has slowed her");
    };
    assert_refused(refused, ErrorReason::Overloaded, "go on more slowly");
    assert!(made >= 600);
    of("bob").set_key(&company.key("acme", "bob", "two")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_lengthens_a_key_under_load_but_not_beyond_the_life_of_its_secret() {
    let company = Company::new().await;
    let ada = company.as_person(json!({"sub": "ada", "tenant": "acme"}));
    let bob = company.as_person(json!({"sub": "bob", "tenant": "acme"}));
    let mut key = company.key("acme", "ada", "laptop");
    ada.set_key(&key).await.unwrap();
    let (id, actor) = (key.set.id.clone(), key.set.actor.clone());
    let made_at_ms = ada.credential(id.as_str()).await.unwrap().set_at_ms;
    let after_days = |days: u64| Some(made_at_ms + days * DAY_MS);

    let load = async {
        loop {
            assert_ne!(ask(&company.gateway, "hf_laptop").await.status, 401);
        }
    };
    let lengthening = async {
        for days in [31, 60, 90] {
            assert!(ada.set_key_expiry(&id, after_days(days), &actor).await.unwrap().changed);
            assert_ne!(ask(&company.gateway, "hf_laptop").await.status, 401);
        }
    };
    tokio::select! { () = load => {}, () = lengthening => {} }
    let entry = ada.credential(id.as_str()).await.unwrap();
    assert_eq!((entry.expires_at_ms, entry.set_at_ms), (after_days(90), made_at_ms));

    for end_ms in [after_days(91), None] {
        assert_refused(
            ada.set_key_expiry(&id, end_ms, &actor).await,
            ErrorReason::Invalid,
            "after the secret was made",
        );
    }
    key.set.credential.label = "the same secret, as if it were new".to_owned();
    assert_denied(ada.set_key(&key).await, "needs a new secret");
    assert_denied(bob.set_key_expiry(&id, after_days(1), &actor).await, "you have no key");

    let operator = &company.world.ledger;
    assert!(operator.set_key_expiry(&id, None, &actor).await.unwrap().changed);
    ada.remove_credential(&removal(id.as_str())).await.unwrap();
    assert_refused(
        operator.set_key_expiry(&id, after_days(5), &actor).await,
        ErrorReason::Invalid,
        "names no credential",
    );
    assert!(operator.find_credential("hf_laptop").await.is_err());
}
