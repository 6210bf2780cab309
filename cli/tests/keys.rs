//! API keys for gateways, made by the program and checked by a real node.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use holdfast_client::{CallError, ErrorReason};
use holdfast_proto::usage::FILTER_VALUES_MAX;

use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};

/// The holder of a secret: key, tenant, user, operator. `None`: the secret is not valid.
fn who(node: &Node, secret: &str) -> Option<(String, Option<String>, Option<String>, bool)> {
    let found = node.with_client(async |client| client.find_credential(secret).await);
    match found {
        Ok(entry) => Some((entry.id, entry.tenant, entry.user, entry.operator)),
        Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::NotFound => None,
        Err(error) => panic!("{error}"),
    }
}

fn created(node: &Node, args: &[&str]) -> String {
    let created = node.ask(&[&["key", "create"], args].concat()).document();
    created["secret"].as_str().unwrap().to_owned()
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_key_is_made_found_rotated_and_removed_and_no_node_ever_sees_its_secret() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    let first = created(&node, &["gw1", "--tenant", "acme", "--label", "chat", "--expires-in", "90d"]);
    assert!(first.starts_with("hf_gw1_") && first.len() == "hf_gw1_".len() + 43, "{first}");
    let acme = Some(("gw1".to_owned(), Some("acme".to_owned()), None, false));
    assert_eq!(who(&node, &first), acme);
    assert_eq!(who(&node, &first[..first.len() - 1]), None);

    let again = node.ask(&["key", "create", "gw1", "--tenant", "beta"]);
    assert!(again.code == 3 && again.stderr.contains("key rotate gw1"), "{}", again.stderr);
    let bot = created(&node, &["bot", "--tenant", "acme", "--user", "u1"]);
    assert_eq!(who(&node, &bot), Some(("bot".into(), Some("acme".into()), Some("u1".into()), false)));
    let operator = created(&node, &["ops", "--operator"]);
    assert_eq!(who(&node, &operator), Some(("ops".into(), None, None, true)));

    let second = node.ask(&["key", "rotate", "gw1"]).document()["secret"].as_str().unwrap().to_owned();
    assert_eq!((who(&node, &first), who(&node, &second)), (None, acme.clone()));
    let list = node.ask(&["key", "list"]);
    let keys = list.document()["keys"].clone();
    assert_eq!(
        (&keys[1]["id"], &keys[1]["label"], keys.as_array().unwrap().len()),
        (&"gw1".into(), &"chat".into(), 3)
    );
    assert!(keys[1]["expires_at"].is_string() && keys[0]["expires_at"].is_null(), "{keys}");
    assert_eq!(node.ask(&["key", "remove", "bot"]).document()["changed"], true);
    assert_eq!(node.ask(&["key", "remove", "bot"]).document()["changed"], false);
    assert_eq!(who(&node, &bot), None);

    // After a restart the node knows the key only from its log.
    let (_, said) = node.stop();
    let node = site.start(&[]);
    assert_eq!((who(&node, &second), who(&node, &first)), (acme, None));
    let (_, said_later) = node.stop();
    let mut written: Vec<Vec<u8>> =
        files(&site.data).iter().map(|path| std::fs::read(path).unwrap()).collect();
    assert!(
        written.iter().any(|bytes| bytes.windows(3).any(|part| part == b"gw1")),
        "the key's name is there"
    );
    written.extend([said.into_bytes(), said_later.into_bytes(), list.stdout.into_bytes()]);
    for secret in [first, second, operator, bot] {
        let random = &secret.as_bytes()[secret.len() - 43..];
        assert!(
            !written.iter().any(|bytes| bytes.windows(43).any(|part| part == random)),
            "{secret} was written"
        );
    }
}

#[test]
fn what_makes_no_key_is_refused_before_a_secret_is_shown() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    for (args, code, word) in [
        (&["create", "gw"][..], 2, "--operator"),
        (&["create", "gw", "--operator", "--tenant", "t"], 2, "--tenant"),
        (&["create", "gw", "--operator", "--user", "u"], 2, "--user"),
        (&["create", "a@b", "--operator"], 2, "'@'"),
        (&["create", "gw", "--operator", "--expires-in", "0s"], 2, "has passed"),
        (&["create", "gw", "--operator", "--label", &"x".repeat(257)], 2, "credential.label"),
        (&["rotate", "gw"], 1, "there is no key gw"),
    ] {
        let answer = node.ask(&[&["key"], args].concat());
        assert_eq!(answer.code, code, "{args:?}: {}", answer.stderr);
        assert!(answer.stderr.contains(word) && answer.stdout.is_empty(), "{args:?}: {}", answer.stderr);
    }
    assert_eq!(node.ask(&["key", "list"]).document()["keys"].as_array().unwrap().len(), 0);
}

/// The way of docs/operate/access.md from nothing to a closed node with a key of one's own.
#[test]
fn a_new_node_is_closed_and_its_first_admin_makes_the_others() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("holdfast.toml");
    let data = folder.path().join("data");
    let mut command = program();
    command.args(["serve", "--init", "--json", "--config"]).arg(&file);
    let free = ["client.listen", "peer.listen", "http.listen"].map(|key| format!("{key}=127.0.0.1:0"));
    for value in free.into_iter().chain([format!("data_dir={}", data.display())]) {
        command.args(["--set", &value]);
    }
    let written = Answer::of(command.output().unwrap()).document();
    let secret_file = written["admin_key"].as_str().unwrap();
    let mode = std::fs::metadata(secret_file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let again = Answer::of(command.output().unwrap());
    assert!(again.code == 3 && again.stderr.contains("exists already"), "{}", again.stderr);

    let mut serve = program();
    serve.args(["serve", "--bootstrap", "--stop-with-stdin", "--config"]).arg(&file);
    let node = Node::start(serve);
    let refused = node.ask(&["key", "list"]);
    assert!(refused.code == 3 && refused.stderr.contains("UNAUTHENTICATED"), "{}", refused.stderr);
    let admin = std::fs::read_to_string(secret_file).unwrap();
    let with = |secret: &str, args: &[&str]| node.ask(&[&["--token", secret.trim()], args].concat());
    let own =
        with(&admin, &["key", "create", "kim", "--admin"]).document()["secret"].as_str().unwrap().to_owned();
    let eyes = with(&own, &["key", "create", "eyes", "--observer"]).document()["secret"]
        .as_str()
        .unwrap()
        .to_owned();
    assert_eq!(with(&eyes, &["audit"]).document()["ok"], true);
    let keys = with(&eyes, &["key", "list"]).document()["keys"].clone();
    assert_eq!((&keys[0]["role"], &keys[0]["actor"]), (&"observer".into(), &"kim".into()));
    assert_eq!((&keys[1]["role"], &keys[1]["actor"]), (&"admin".into(), &"first-admin".into()));
    let denied = with(&eyes, &["key", "remove", "kim"]);
    assert!(denied.code == 3 && denied.stderr.contains("DENIED"), "{}", denied.stderr);
    let open = with(&eyes, &["status"]).document()["open"].to_string();
    assert!(open.contains("no TLS") && !open.contains("Access is open"), "{open}");

    // The log tells of refused calls, and of no secret.
    let (_, said) = node.stop();
    assert!(said.contains("calls from this address were refused"), "{said}");
    for secret in [&admin, &own, &eyes] {
        assert!(!said.contains(secret.trim()), "{said}");
    }
}

#[test]
fn an_expired_key_is_listed_so_and_needs_a_new_end() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    created(&node, &["old", "--operator", "--expires-in", "3s"]);
    eventually("the key has expired", || {
        let list = node.ask_text(&["key", "list"]);
        if list.contains("expired") { Ok(()) } else { Err(list) }
    });
    let refused = node.ask(&["key", "rotate", "old"]);
    assert!(refused.code == 1 && refused.stderr.contains("--expires-in"), "{}", refused.stderr);
    node.ask(&["key", "rotate", "old", "--expires-in", "1d"]).document();
    assert!(!node.ask_text(&["key", "list"]).contains("expired"));
}

#[test]
fn no_control_character_of_a_description_reaches_the_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    let text = "a\x1b[2J\u{9b}b\nc\u{202e}";
    created(&node, &["bot", "--tenant", "acme", "--label", text]);
    assert_eq!(node.ask(&["key", "list"]).document()["keys"][0]["label"], text);
    let (table, json) = (node.ask_text(&["key", "list"]), node.ask(&["key", "list"]).stdout);
    assert!(table.contains(r"a\u{1b}[2J\u{9b}b\nc\u{202e}") && table.lines().count() == 2, "{table:?}");
    assert!(json.trim_end().chars().all(|letter| letter.is_ascii_graphic()), "{json:?}");
}

#[test]
#[ignore = "slow"]
fn an_expiry_is_changed_and_announced_once() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    let secret = created(&node, &["laptop", "--tenant", "acme", "--user", "ada", "--expires-in", "90d"]);
    created(&node, &["brief", "--tenant", "acme", "--expires-in", "1d"]);
    created(&node, &["later", "--tenant", "acme", "--expires-in", "30d"]);
    let wait_for_notice = |node: &Node, key: &str| {
        eventually("the key is announced", || {
            let events = node.ask(&["events", "--tenant", "acme"]).stdout;
            let notices: Vec<String> = events
                .lines()
                .filter(|line| line.contains("CREDENTIAL_EXPIRING"))
                .map(str::to_owned)
                .collect();
            if notices.iter().any(|line| line.contains(&format!("{key} expires at"))) {
                Ok(notices)
            } else {
                Err(events)
            }
        })
    };
    assert_eq!(node.ask(&["key", "expiry", "laptop", "--expires-in", "7d3s"]).document()["changed"], true);
    assert!(who(&node, &secret).is_some());
    assert!(wait_for_notice(&node, "laptop")[0].contains(r#""user":"ada""#));

    node.stop();
    let node = site.start(&[]);
    node.ask(&["key", "expiry", "later", "--expires-in", "7d1s"]).document();
    assert_eq!(wait_for_notice(&node, "later").len(), 2);
    assert!(node.ask(&["key", "expiry", "laptop", "--never"]).document()["expires_at"].is_null());
    assert!(node.ask(&["key", "expiry", "nobody", "--never"]).stderr.contains("there is no key nobody"));
}

const BUDGETS: &str = "schema: admissionBudget.v1
currency: EUR
routes: [{ name: chat }]
limits:
  team: { scope: tenant, unit: micros, period: { limit: 20 EUR, every: month } }
  person: { scope: tenant+user, unit: micros, period: { limit: 10 EUR, every: month } }
  own: { scope: tenant+key, unit: micros, period: { limit: 10 EUR, every: month } }
  rate: { scope: tenant, unit: requests, bucket: { amount: 100, per: 1d } }
";

fn spend(node: &Node, tenant: &str, key: &str, money: &str) {
    let (label, amount) = (format!("key={key}"), format!("micros={money}"));
    node.ask(&["report", tenant, "--user", "ada", "--route", "chat", "--label", &label, "--amount", &amount])
        .document();
}

#[test]
fn the_list_has_the_day_of_the_last_use() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), BUDGETS);
    created(&node, &["busy", "--tenant", "acme"]);
    created(&node, &["idle", "--tenant", "acme"]);
    spend(&node, "acme", "busy", "1 EUR");
    let keys = node.ask(&["key", "list"]).document()["keys"].clone();
    let day = keys[0]["last_used"].as_str().unwrap();
    assert!(day.len() == 10 && day >= &keys[0]["created_at"].as_str().unwrap()[..10], "{keys}");
    assert!(keys[1]["last_used"].is_null() && keys[1]["last_use_unknown"].is_null(), "{keys}");
    // The record does not name the key of a gateway.
    created(&node, &["service", "--gateway"]);
    assert_eq!(node.ask(&["key", "list"]).document()["keys"][2]["last_use_unknown"], true);
    let text = node.ask_text(&["key", "list"]);
    let last_word = |key: &str| text.lines().find(|line| line.starts_with(key))?.split_whitespace().last();
    assert_eq!(["busy", "idle", "service"].map(last_word), [Some(day), Some("never"), Some("unknown")]);
}

#[test]
fn the_list_has_the_last_use_of_more_keys_than_a_filter_takes() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), BUDGETS);
    let file = folder.path().join("people.csv");
    let users: String = (0..=FILTER_VALUES_MAX).map(|number| format!("user-{number}\n")).collect();
    std::fs::write(&file, format!("user\n{users}")).unwrap();
    node.ask(&["key", "import", file.to_str().unwrap(), "--tenant", "acme"]).document();
    let list = || node.ask(&["key", "list"]).document()["keys"].as_array().unwrap().clone();
    let ids: Vec<_> = list().iter().map(|key| key["id"].as_str().unwrap().to_owned()).collect();
    spend(&node, "acme", &ids[FILTER_VALUES_MAX], "1 EUR");
    // Another tenant's row with that name is no use of the key.
    spend(&node, "beta", &ids[0], "1 EUR");
    let mut keys = list();
    assert!(keys.iter().all(|key| key["last_use_unknown"].is_null()));
    keys.retain(|key| !key["last_used"].is_null());
    assert!(keys.len() == 1 && keys[0]["id"] == ids[FILTER_VALUES_MAX], "{keys:?}");
}

#[test]
fn metrics_have_the_budgets_of_tenants_only_if_an_operator_wants_that() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), BUDGETS);
    for (tenant, money) in [("acme", "1.25 EUR"), ("beta", "3 EUR"), ("small", "0.01 EUR")] {
        spend(&node, tenant, "ci", money);
    }
    let read = |node: &Node| crate::common::http::send(&node.http, "GET", "/metrics", &[], "").body;
    assert!(!read(&node).contains("acme"));

    node.stop();
    let node = site.start(&["--set", "metrics.budgets_max=2"]);
    let page = eventually("the leader has the budgets", || {
        Some(read(&node)).filter(|page| page.contains("acme")).ok_or(String::new())
    });
    let series = r#"{limit="team",unit="EUR",tenant="acme"}"#;
    for line in [
        format!("budget_used{series} 1.25\n"),
        format!("budget_size{series} 20\n"),
        format!("budget_reset_timestamp_seconds{series} "),
        "budgets_omitted 1\n".to_owned(),
    ] {
        assert!(page.contains(&format!("\nholdfast_{line}")), "{line}: {page}");
    }
    assert_eq!(page.matches("\nholdfast_budget_used").count(), 2);
}
