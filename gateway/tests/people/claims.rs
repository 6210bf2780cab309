//! From claims to people: the forms of real providers, and wrong configurations.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_config::load;
use holdfast_gateway::GatewayConfig;
use holdfast_oidc::testing::Provider;
use holdfast_oidc::{Person, TokenError, Verifier, actor_name, key_prefix};
use holdfast_proto::access::Role;
use holdfast_proto::ledger::ids::{CredentialId, UserId};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::label;

/// A verifier with these keys, and with further keys of the table `[oidc]`.
fn verifier(keys: &Value, more: &str) -> Arc<Verifier> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    std::fs::write(&file, keys.to_string()).unwrap();
    let table = format!(
        "[oidc]\nissuer = \"https://login.my.internal/\"\naudience = [\"holdfast\"]\nkeys_file = {file:?}\n{more}"
    );
    Verifier::open(&load::<GatewayConfig>(&table, [], []).unwrap().oidc, folder.path()).unwrap().unwrap()
}

fn person(provider: &Provider, more: &str, mut claims: Value) -> Result<Arc<Person>, TokenError> {
    claims["iss"] = json!("https://login.my.internal/");
    verifier(&provider.jwks(), more).verify_now(&provider.token(claims))
}

#[tokio::test]
async fn claims_may_be_nested_lists_or_addresses() {
    let provider = Provider::start().await;
    let rules = r#"rules = [
        { claim = "https://my.internal/app.team", tenant = "$1" },
        { claim = "groups", value = "/teams/*", tenant = "$1" },
        { claim = "groups", value = "/teams/*/leads", leads_tenant = "$1" },
        { claim = "groups", value = "head-of-*", leads_group = "department=$1" },
        { claim = "resource_access.llm.gateway.roles", value = "finance", role = "observer" },
        { claim = "realm_access.roles", value = "platform", role = "operator" },
        { claim = "cost_centre", labels = { project = "cc-$1" } },
        { claim = "hd", value = "my.internal", tenant = "staff", labels = { project = "none" } },
    ]"#;
    let of = |mut claims: Value| {
        claims["sub"] = json!("auth0|5f7c");
        person(&provider, rules, claims)
    };
    let tenant = |claims| of(claims).unwrap().tenant.as_ref().unwrap().to_string();
    assert_eq!(tenant(json!({"https://my.internal/app": {"team": "web"}, "groups": ["/teams/ads"]})), "web");
    assert_eq!(tenant(json!({"https://my.internal/app.team": "web"})), "web");
    assert_eq!(
        tenant(json!({"groups": ["Everyone", "/teams/web", "/teams/ads"], "hd": "my.internal"})),
        "ads"
    );
    assert_eq!(tenant(json!({"groups": ["/teams/"], "hd": "my.internal"})), "staff");
    assert_eq!(
        of(json!({"hd": "not-my.internal", "groups": {"/teams/web": true}})),
        Err(TokenError::NoAccess)
    );
    assert_matches!(of(json!({"groups": ["/teams/ web"], "hd": "my.internal"})), Err(TokenError::Claim(..)));
    assert_eq!(
        of(json!({"cost_centre": 4711, "hd": "my.internal"})).unwrap().labels,
        label("project", "cc-4711")
    );

    let finance = json!({"llm.gateway": {"roles": ["finance"]}});
    assert_eq!(of(json!({"resource_access": finance})).unwrap().role, Some(Role::Observer));
    assert_eq!(
        of(json!({"resource_access": finance, "realm_access": {"roles": ["platform"]}})).unwrap().role,
        Some(Role::Operator)
    );
    let lead = of(json!({"groups": ["/teams/web", "/teams/web/leads", "head-of-a=b"]})).unwrap();
    assert_eq!((lead.name.as_str(), lead.tenant.as_ref().unwrap().as_str()), ("oidc:auth0+7C5f7c", "web"));
    assert_eq!(lead.leads.tenants, ["web".parse().unwrap()].into());
    assert_eq!(lead.leads.groups, [("department".into(), "a=b".into())].into());
}

#[tokio::test]
async fn an_address_counts_only_if_the_provider_has_verified_it() {
    let provider = Provider::start().await;
    let rule = r#"rules = [{ claim = "email", value = "*@my.internal", tenant = "staff" }]"#;
    let of = |user_claim: &str, verified: Value| {
        let claims = json!({"sub": "1", "email": "Ada@My.internal", "email_verified": verified});
        person(&provider, &format!("user_claim = {user_claim:?}\n{rule}"), claims)
    };
    for verified in [json!(true), json!("true")] {
        assert_eq!(of("email", verified).unwrap().user.as_str(), "ada@my.internal");
    }
    for unverified in [json!(false), json!("false"), Value::Null] {
        assert!(of("email", unverified.clone()).unwrap_err().to_string().contains("not verified"));
        assert_eq!(of("sub", unverified), Err(TokenError::NoAccess));
    }
}

/// Node.js has signed these tokens, which end in the year 2200. The keys also have one for encryption and one of an unknown type.
#[test]
fn every_algorithm_counts_only_if_the_configuration_names_it() {
    let signed: Value = serde_json::from_str(include_str!("signed.json")).unwrap();
    let tokens = signed["tokens"].as_object().unwrap();
    let of = |names: Vec<&String>| {
        verifier(
            &signed,
            &format!("algorithms = {names:?}\nrules = [{{ claim = \"sub\", tenant = \"acme\" }}]"),
        )
    };
    assert_eq!(tokens.len(), 9);
    for (name, token) in tokens {
        let (token, all) = (token.as_str().unwrap(), of(tokens.keys().collect()));
        assert_eq!(all.verify_now(token).unwrap().user.as_str(), "ada", "{name}");
        assert_eq!(
            of(tokens.keys().filter(|other| *other != name).collect()).verify_now(token),
            Err(TokenError::Algorithm)
        );
        let mut random = ChaCha8Rng::seed_from_u64(37);
        for _ in 0..40 {
            let (mut bytes, offset) = (token.as_bytes().to_vec(), random.random_range(0..token.len()));
            bytes[offset] ^= random.random_range(1..128u8);
            assert!(all.verify_now(&String::from_utf8(bytes).unwrap()).is_err(), "{name}, byte {offset}");
        }
    }
}

#[test]
fn different_users_have_different_names_and_prefixes() {
    let (mut random, mut names) = (ChaCha8Rng::seed_from_u64(37), BTreeMap::new());
    let pieces = ["a", "A", "+", "2B", "|", "7C", "ë", " ", ".", &"x".repeat(60), &"|".repeat(20)];
    for _ in 0..20_000 {
        let text: String =
            (0..random.random_range(1..6)).map(|_| pieces[random.random_range(0..pieces.len())]).collect();
        let Ok(user) = UserId::new(&text) else { continue };
        let prefix = key_prefix(&"acme".parse().unwrap(), Some(&user));
        assert!(
            CredentialId::new(&prefix).is_ok() && prefix != key_prefix(&"beta".parse().unwrap(), Some(&user))
        );
        for name in [actor_name(&user).unwrap().to_string(), prefix] {
            assert_eq!(*names.entry(name).or_insert(text.clone()), text);
        }
    }
    assert!(names.len() > 10_000);
}

#[test]
fn a_wrong_table_is_refused_with_its_key() {
    let good = "issuer = \"https://login.my.internal\"\nclient_id = \"holdfast\"\n";
    let with = |more: &str| format!("{good}{more}\nrules = [{{ claim = \"team\", tenant = \"$1\" }}]");
    let rule = |rule: &str| format!("{good}rules = [{{ {rule} }}]");
    for (table, key) in [
        ("client_id = \"holdfast\"".to_owned(), "oidc.issuer"),
        (with("").replace("https:", "http:"), "oidc.issuer"),
        (with("").replace("client_id = \"holdfast\"", ""), "oidc.audience"),
        (with("algorithms = [\"HS256\"]"), "oidc.algorithms"),
        (with("algorithms = [\"none\"]"), "oidc.algorithms"),
        (with("scopes = [\"email\"]"), "oidc.scopes"),
        (with("gateway_url = \"https://llm.my.internal/console\""), "oidc.gateway_url"),
        (with("gateway_url = \"https://llm.my.internal/llm?a\""), "oidc.gateway_url"),
        (good.to_owned(), "oidc.rules"),
        (rule("claim = \"team\""), "oidc.rules[0]"),
        (rule("tenant = \"acme\""), "oidc.rules[0].claim"),
        (rule("claim = \"groups\", role = \"admin\""), "oidc.rules[0].value"),
        (rule("claim = \"groups\", value = \"*-*\", tenant = \"$1\""), "oidc.rules[0].value"),
        (rule("claim = \"groups\", value = \"*\", role = \"$1\""), "oidc.rules[0].role"),
        (rule("claim = \"groups\", value = \"web\", tenant = \"$1\""), "oidc.rules[0].tenant"),
        (rule("claim = \"groups\", leads_tenant = \"*\""), "oidc.rules[0].leads_tenant"),
        (rule("claim = \"groups\", leads_group = \"$1\""), "oidc.rules[0].leads_group"),
        (rule("claim = \"groups\", labels = { key = \"$1\" }"), "oidc.rules[0].labels.key"),
    ] {
        let problems = load::<GatewayConfig>(&format!("[oidc]\n{table}"), [], []).unwrap_err();
        assert_eq!(problems.iter().map(|problem| &*problem.key).collect::<Vec<_>>(), [key], "{table}");
    }
}

#[test]
fn the_examples_of_the_guide_are_read() {
    let blocks: Vec<_> = include_str!("../../../docs/guides/sign-in.md").split("```toml\n").skip(1).collect();
    assert!(!blocks.is_empty());
    for block in blocks.into_iter().map(|rest| rest.split("```").next().unwrap()) {
        assert!(load::<GatewayConfig>(block, [], []).unwrap().oidc.is_on());
        assert!(holdfast_node::config::load(block, [], []).unwrap().oidc.is_on());
    }
}
