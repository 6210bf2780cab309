//! A refused token explains itself: in the log, and with `holdfast oidc check`. And `holdfast person`.

use std::io::Write;
use std::process::Stdio;

use holdfast_client::v1;
use holdfast_oidc::testing::Provider;
use serde_json::{Value, json};

use crate::common::node::Site;
use crate::common::{Answer, program};

fn settings(provider: &Provider) -> String {
    let issuer = provider.settings().issuer;
    format!(
        "[oidc]\nissuer = {issuer:?}\naudience = [\"holdfast\"]\nuser_claim = \"email\"\n\
         rules = [{{ claim = \"groups\", value = \"team-*\", tenant = \"$1\" }}]\n"
    )
}

fn check(config: &str, input: &str, options: &[&str]) -> Answer {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("oidc.toml"), config).unwrap();
    let mut command = program();
    command.current_dir(folder.path()).args(options).args(["oidc", "check", "--config", "oidc.toml"]);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let answer = Answer::of(child.wait_with_output().unwrap());
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "it leaves no file");
    answer
}

fn token(provider: &Provider, more: Value) -> String {
    let mut claims = json!({"email": "Ada@my.internal", "email_verified": true});
    claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    provider.token(claims)
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_check_says_what_each_provider_has_done() {
    let provider = Provider::start().await;
    let config = settings(&provider);
    for (claims, words) in [
        (json!({"groups": ["/team-web"]}), "no match in `/team-web`; these are paths"),
        (json!({}), "no such claim; check oidc.scopes"),
        (json!({"_claim_names": {"groups": "src1"}}), "too many groups"),
        (json!({"groups": ["team-web"], "iss": "https://sts.my.internal/1/"}), "https://sts.my.internal/1/"),
        (json!({"groups": ["team-web"], "email_verified": null}), "oidc.trust_email"),
        (json!({"groups": ["a\u{1b}[2J"]}), r"`a\u{1b}[2J`"),
    ] {
        let answer = check(&config, &token(&provider, claims), &[]);
        let said = answer.stdout + &answer.stderr;
        assert!(answer.code == 1 && said.contains(words) && said.contains("Ada@my.internal"), "{said}");
    }

    let trusting = format!("{config}trust_email = true\n");
    let unmarked = token(&provider, json!({"groups": ["team-web"], "email_verified": null}));
    let pasted = format!("\u{feff}Authorization: Bearer {}\r\n  {}\r\n", &unmarked[..70], &unmarked[70..]);
    let gives = check(&trusting, &pasted, &["--json"]).document()["gives"].clone();
    assert_eq!([&gives["user"], &gives["tenant"]], ["ada@my.internal", "web"]);
    let unverified = token(&provider, json!({"groups": ["team-web"], "email_verified": false}));
    assert!(check(&trusting, &unverified, &[]).stderr.contains("is not true"));
    assert_eq!(check(&config, "hf_secret", &[]).code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_each_refused_person_once_and_never_the_token() {
    let (provider, folder) = (Provider::start().await, tempfile::tempdir().unwrap());
    let node = Site::new(folder.path(), &settings(&provider)).start(&["--bootstrap"]);
    let tokens = ["ada", "ada", "bob"].map(|name| {
        token(&provider, json!({"email": format!("{name}@my.internal"), "groups": ["/team-web"]}))
    });
    for token in &tokens {
        assert!(node.ask(&["--token", token, "key", "list"]).stderr.contains("gives no tenant"));
    }
    let (_, log) = node.stop();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("a token was refused")).collect();
    assert!(
        lines.len() == 2 && lines[0].contains("ada@my.internal") && lines[1].contains("bob@my.internal"),
        "{log}"
    );
    assert!(lines[1].contains(r#"rules[0] (groups = "team-*"): no match in `/team-web`"#), "{log}");
    assert!(tokens.iter().all(|token| !log.contains(token.rsplit('.').next().unwrap())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_listed_shown_frozen_and_removed() {
    let (provider, folder) = (Provider::start().await, tempfile::tempdir().unwrap());
    let token = token(&provider, json!({"groups": ["team-web"], "name": "Ada\u{1b}[2J\nPoe"}));
    let steps = move || {
        let node = Site::new(folder.path(), &settings(&provider)).start(&["--bootstrap"]);
        node.with_client(async |client| {
            client.sign_in(v1::SignInRequest { token, ..Default::default() }).await
        })
        .unwrap();
        node.ask(&["key", "create", "laptop", "--tenant", "web", "--user", "ada@my.internal"]).document();
        let list = node.ask_text(&["person", "list", "--search", "POE"]);
        assert!(list.contains(r"Ada\u{1b}[2J\nPoe") && list.lines().count() == 2, "{list}");
        let act =
            |what: &str| node.ask(&["person", what, "ada@my.internal", "--reason", "a test"]).document();
        assert_eq!(act("freeze")["frozen"]["reason"], "a test");
        assert!(node.ask_text(&["key", "list"]).contains("person frozen"));
        let plan = folder.path().join("plan.yaml");
        std::fs::write(&plan, "schema: admissionBudget.v1\nroutes: [{ name: chat }]\nlimits:\n  day: { scope: tenant, unit: requests, period: { limit: 9, every: day } }\n").unwrap();
        node.ask(&["plan", "apply", plan.to_str().unwrap()]).document();
        let explained =
            node.ask(&["explain", "--tenant", "web", "--user", "ada@my.internal", "--route", "chat"]);
        assert!(explained.document()["warnings"].to_string().contains("is frozen"));
        assert_eq!(
            (&act("unfreeze")["frozen"], &act("remove")["keys_removed"]),
            (&Value::Null, &json!(["laptop"]))
        );
        assert!(node.ask_text(&["person", "show", "adaa"]).contains("none; check the spelling"));
    };
    tokio::task::spawn_blocking(steps).await.unwrap();
}
