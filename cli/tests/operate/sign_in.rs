//! The program with a token of an identity provider in HOLDFAST_TOKEN, against a real node whose access is closed.

use holdfast_oidc::key_prefix;
use holdfast_oidc::testing::Provider;
use serde_json::{Value, json};

use crate::common::node::{Site, eventually};
use crate::common::{Answer, program};

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes:
  - { name: chat, match: { route: chat } }
limits:
  team: { scope: tenant, unit: micros, period: { limit: 100 USD, every: lifetime } }
  person: { scope: tenant+user, unit: micros, period: { limit: 10 USD, every: lifetime } }
";

#[test]
fn an_operator_a_lead_and_a_member_work_with_their_tokens() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (provider, folder) = (runtime.block_on(Provider::start()), tempfile::tempdir().unwrap());
    let node = Site::new(folder.path(), &format!("[access]\nmode = \"closed\"\n{}", provider.toml()))
        .start(&["--bootstrap"]);
    let run = |who: &Value, line: &str| {
        let mut command = program();
        command.env("HOLDFAST_TOKEN", provider.token(who.clone())).env("HOLDFAST_ENDPOINTS", node.address());
        Answer::of(command.current_dir(folder.path()).arg("--json").args(line.split(' ')).output().unwrap())
    };
    let done = |who: &Value, line: &str| {
        let answer = run(who, line);
        assert_eq!(answer.code, 0, "{line}: {}", answer.stderr);
        answer.stdout
    };
    let refused = |who: &Value, line: &str, words: &str| {
        let answer = run(who, line);
        assert!(answer.code != 0 && answer.stderr.contains(words), "{line}: {}", answer.stderr);
    };
    let kim = json!({"sub": "kim", "role": "operator"});
    let (lea, ada) = (json!({"sub": "lea", "leads": "web"}), json!({"sub": "ada", "tenant": "web"}));
    std::fs::write(folder.path().join("plan.yaml"), PLAN).unwrap();
    eventually("the plan is active", || {
        let answer = run(&kim, "plan apply plan.yaml");
        if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
    });
    assert!(done(&kim, "plan list").contains("oidc:kim"));

    let prefix = key_prefix(&"web".parse().unwrap(), Some(&"ada".parse().unwrap()));
    let create =
        |id: &str| format!("key create {id} --tenant web --user ada --forward-only --expires-in 90d");
    refused(&ada, &create("laptop"), &prefix);
    done(&ada, &create(&format!("{prefix}laptop")));
    refused(&ada, &create(&format!("{prefix}laptop")), "exists already");
    done(&ada, &format!("key rotate {prefix}laptop"));
    done(&kim, "key create of-bob --tenant web --user bob");
    let listed = done(&ada, "key list");
    assert!(listed.contains(&prefix) && !listed.contains("of-bob"), "{listed}");
    done(&ada, &format!("key remove {prefix}laptop"));
    refused(&ada, "key create boss --operator", "keys of tenants");

    done(&lea, "limit set person 25000000 --tenant web --user ada");
    refused(&lea, "limit set person 25USD --tenant web --user ada", "millionths");
    refused(&lea, "limit set team 200000000 --tenant web", "ask an operator");
    refused(&ada, "limit set person 26000000 --tenant web --user ada", "has the role member");
    assert!(done(&lea, "limit list").contains("oidc:lea"));
    assert!(done(&ada, "quota web --user ada").contains("25000000"));
    for user in ["ada", "bob"] {
        done(&kim, &format!("report web --user {user} --route chat --amount micros=7"));
    }
    let report = done(&ada, "usage report --by user --since 1h");
    assert!(report.contains("\"ada\"") && !report.contains("\"bob\""), "{report}");
    refused(&json!({"sub": "ada", "tenant": "web", "exp": 1}), "key list", "has expired");
}
