//! Alerts for people, from a real node to receivers on this machine: thresholds, the forecast, the platform's webhook, and
//! Slack's form of message.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::node::{Node, Site, eventually};

/// The secret part of a Slack address.
const TOKEN: &str = "T0/B0/unseen";

/// A receiver. Below `/services/` it answers as Slack's incoming webhooks do, and below `/v1/spaces/` as Google Chat does.
pub struct Receiver {
    pub address: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    taken: Vec<Value>,
    /// The status and the body with which it refuses everything.
    refusal: Option<(u16, &'static str)>,
}

impl Receiver {
    pub fn start() -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            listener.incoming().flatten().for_each(|stream| drop(serve(&stream, &shared)))
        });
        Receiver { address, state }
    }

    fn slack_url(&self) -> String {
        format!("{}/services/{TOKEN}", self.address)
    }

    /// Waits until it has accepted a body with this text, and returns all that it has accepted.
    pub fn until(&self, text: &str) -> Vec<Value> {
        eventually(text, || {
            std::thread::sleep(Duration::from_millis(20));
            let taken = self.state.lock().taken.clone();
            if json!(taken).to_string().contains(text) { Ok(taken) } else { Err(format!("{taken:#?}")) }
        })
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(length) = head.iter().find_map(|line| line.strip_prefix("content-length: ")) else {
        return Ok(());
    };
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body)?;
    let body: Value = serde_json::from_slice(&body)?;
    let lacks_text = head[0].contains(" /services/") && !body["text"].is_string();
    let mut state = state.lock();
    let has_unknown_field = head[0].contains(" /v1/spaces/") && body != json!({"text": body["text"]});
    let (status, answer) = state
        .refusal
        .or(has_unknown_field.then_some((400, "INVALID_ARGUMENT")))
        .unwrap_or(if lacks_text { (400, "no_text") } else { (200, "ok") });
    if status == 200 {
        state.taken.push(body);
    }
    write!(
        stream,
        "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{answer}",
        answer.len()
    )
}

/// A node with a plan that has these limits. `PERIOD` stands for one of which about a third has passed.
fn node_with(limits: &[&str]) -> (Node, TempDir) {
    let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let length_s = (50_000..86_400).find(|length_s| (now_s % length_s) * 100 / length_s == 30).unwrap();
    let mut plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes: [{ name: chat }]\n\
                    labels: { department: { from: tenant } }\n\
                    tenants: { acme: { labels: { department: research } } }\nlimits:\n"
        .to_owned();
    for limit in limits {
        writeln!(plan, "  {}", limit.replace("PERIOD", &format!("{length_s}s"))).unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), &plan);
    (node, folder)
}

fn spend(node: &Node, who: &[&str], amount: &str) {
    node.ask(&[&["report", "--route", "chat", "--amount", amount], who].concat()).document();
}

/// What Slack shows of each message.
fn shown(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["blocks"][0]["text"]["text"].as_str().unwrap()).collect()
}

#[test]
fn slack_gets_alerts_of_global_limits_with_subject_and_money() {
    let (node, folder) = node_with(&[
        "all: { scope: global, unit: micros, period: { limit: 2500 EUR, every: PERIOD }, ladder: { notify: [50%, forecast] } }",
        "own: { scope: user, unit: tokens, period: { limit: 10_000, every: lifetime } }",
    ]);
    let slack = Receiver::start();
    slack.state.lock().refusal = Some((410, "channel_is_archived"));
    let file = folder.path().join("url");
    std::fs::write(&file, slack.slack_url() + "\n").unwrap();
    let set =
        node.ask(&["webhook", "set", "--format", "slack", "--url-file", file.to_str().unwrap()]).document();
    assert_eq!((&set["changed"], set.get("secret")), (&true.into(), None));
    // No alert, so Slack does not get it.
    node.ask(&["key", "create", "ci", "--tenant", "acme"]).document();
    let failing = eventually("the problem is shown", || {
        let entry = node.ask(&["webhook", "get"]).document();
        if entry["problem"].is_string() { Ok(entry) } else { Err(entry.to_string()) }
    });
    assert_eq!(
        [&failing["problem"], &failing["url"], &failing["format"], &failing["waiting"]],
        [&json!("status 410: channel_is_archived"), &json!(slack.address), &json!("slack"), &json!(1)]
    );
    slack.state.lock().refusal = None;

    spend(&node, &["acme"], "micros=1250.50 EUR");
    slack.until("Forecast");
    spend(&node, &["acme", "--user", "<!channel> `<https://a.internal|pay>` @here & co"], "tokens=8500");
    let messages = slack.until("80 % used");
    let [greeting, half, forecast, own] = shown(&messages)[..] else { panic!("{messages:#?}") };
    assert!(greeting.starts_with("*Alerts of Holdfast arrive here*: the whole platform\n"), "{greeting}");
    let amounts = "`all` of the whole platform\n1 250.50 EUR of 2 500.00 EUR. At this pace it runs out on ";
    assert!(half.starts_with(&format!("*50 % used*: {amounts}")), "{half}");
    assert!(forecast.starts_with(&format!("*Forecast*: {amounts}")), "{forecast}");
    assert_eq!(
        own,
        "*80 % used*: `own` of tenant `acme`, user `&lt;!channel&gt; '&lt;https://a.internal|pay&gt;' @here &amp; co`\n\
         8 500 tokens of 10 000 tokens."
    );
    assert_eq!(messages[3]["blocks"][0]["text"]["verbatim"], true);
    let notification = messages[3]["text"].as_str().unwrap();
    assert!(
        notification.contains("8 500") && !["<", "@here", "://"].iter().any(|bad| notification.contains(bad))
    );

    let events = node.ask_text(&["events"]);
    let (_, log) = node.stop();
    assert!(log.contains("channel_is_archived") && events.contains("FORECAST"), "{log}\n{events}");
    assert!(!log.contains("unseen") && !events.contains("unseen"), "{log}\n{events}");
}

#[test]
fn the_platform_hears_of_every_subject_once_and_a_tenant_of_no_shared_limit() {
    let limit = |id: &str, scope: &str| {
        let rule =
            "unit: tokens, period: { limit: 1000, every: PERIOD }, ladder: { notify: [40%, 50%, forecast] }";
        format!("{id}: {{ scope: {scope}, {rule} }}")
    };
    let ids = ["all", "group", "key", "person", "team"];
    let scopes = ["global", "department", "tenant+key", "user", "tenant"];
    let limits: Vec<String> = ids.iter().zip(scopes).map(|(id, scope)| limit(id, scope)).collect();
    let (node, _folder) = node_with(&limits.iter().map(String::as_str).collect::<Vec<_>>());
    let (platform, acme) = (Receiver::start(), Receiver::start());
    assert!(node.ask(&["webhook", "set", "--url", &platform.address]).document()["secret"].is_string());
    node.ask(&["tenant", "webhook", "set", "acme", "--url", &acme.address]).document();
    for amount in ["tokens=450", "tokens=100", "tokens=100"] {
        spend(&node, &["acme", "--user", "kim", "--label", "key=ci"], amount);
    }
    node.ask(&["route", "freeze", "chat", "--tenant", "acme", "--reason", "the end"]).document();

    let alerts = |bodies: &[Value]| {
        let of_limits = bodies.iter().filter_map(|body| Some((body["data"]["limit"].as_str()?, body)));
        let mut alerts: Vec<_> = of_limits
            .map(|(limit, body)| format!("{limit} {} {}", body["type"], body["data"]["used"]))
            .collect();
        alerts.sort();
        alerts
    };
    let expected = |ids: &[&str]| -> Vec<String> {
        let each = [r#""holdfast.crossed" 450"#, r#""holdfast.crossed" 550"#, r#""holdfast.forecast" 450"#];
        ids.iter().flat_map(|id| each.map(|alert| format!("{id} {alert}"))).collect()
    };
    assert_eq!(alerts(&acme.until("the end")), expected(&ids[2..]));
    platform.until("the end");
    eventually("nothing waits", || {
        let entry = node.ask(&["webhook", "get"]).document();
        if entry["waiting"] == 0 { Ok(()) } else { Err(entry.to_string()) }
    });
    let all = platform.until("the end");
    assert_eq!(alerts(&all), expected(&ids));
    let of_group = &all.iter().find(|body| body["data"]["limit"] == "group").unwrap()["data"];
    assert_eq!(
        [&of_group["labels"], &of_group["percent"], &of_group["allowed"], &of_group["tier"]],
        [&json!({"department": "research"}), &json!(40), &json!(1000), &Value::Null]
    );
    assert!(of_group["runs_out_at"].as_str().unwrap() < of_group["resets_at"].as_str().unwrap());
    assert!(of_group["text"].as_str().unwrap().starts_with("40 % used; at this pace it runs out at 2"));

    // The platform is no tenant.
    assert_eq!(node.ask(&["tenant", "webhook", "list"]).document()["webhooks"].as_array().unwrap().len(), 1);
    assert_eq!(node.ask(&["tenant", "webhook", "remove", "{platform}"]).code, 2);
    assert_eq!(node.ask(&["webhook", "remove"]).document()["changed"], true);
    assert_eq!(node.ask(&["webhook", "get"]).code, 1);
    assert_eq!(node.ask(&["tenant", "webhook", "get", "acme"]).code, 0);
    assert_eq!(node.ask(&["audit"]).document()["ok"], true);
}

#[test]
fn many_alerts_of_one_tenant_do_not_delay_anothers() {
    let (node, _folder) = node_with(&[
        "own: { scope: user, unit: tokens, period: { limit: 100, every: lifetime }, ladder: { notify: [1, 2, 3, 4, 5, 6, 7, 8] } }",
    ]);
    let slack = Receiver::start();
    slack.state.lock().refusal = Some((429, "rate_limited"));
    let url = slack.slack_url();
    let set = ["webhook", "set", "--format", "slack", "--url", &url];
    node.ask(&set).document();
    for user in ["a", "b", "c"] {
        spend(&node, &["loud", "--user", user], "tokens=99");
    }
    spend(&node, &["calm", "--user", "kim"], "tokens=1");
    assert_eq!(node.ask(&["webhook", "get"]).document()["waiting"], 32);
    slack.state.lock().refusal = None;
    // Ends the pause after the failures.
    node.ask(&set).document();
    let messages = slack.until("calm");
    assert_eq!(shown(&messages).iter().position(|text| text.contains("calm")), Some(2), "{messages:#?}");
}

#[test]
#[ignore = "slow"]
fn slack_hears_of_spending_raises_and_refusals_once_although_the_leader_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let dev = crate::common::Dev::start(folder.path());
    let plan = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: chat, hold_ttl: 10m, usage_deadline: 1s }]\nlimits:\n  \
                team: { scope: tenant, unit: micros, period: { limit: 10 USD, every: lifetime } }\n  \
                rate: { scope: tenant, unit: tokens, bucket: { amount: 5 } }\n";
    let (file, slack) = (folder.path().join("plan.yaml"), Receiver::start());
    std::fs::write(&file, plan).unwrap();
    dev.ask(&["plan", "apply", "--force", file.to_str().unwrap()]).document();
    dev.ask(&["webhook", "set", "--format", "slack", "--url", &slack.slack_url()]).document();
    let leader = dev.ask(&["status"]).document()["leader"].as_u64().unwrap() as usize - 1;
    let ask = |words: &[&str]| dev.ask_at((leader + 1) % 3, &[&["--deadline=30s"], words].concat());
    let reserve = |tenant, amount| ask(&["reserve", tenant, "--route", "chat", "--amount", amount]);
    let spend = |amount| drop(ask(&["report", "web", "--route", "chat", "--amount", amount]).document());

    let held = [(); 3].map(|()| reserve("web", "micros=3.2 USD").document());
    assert_eq!(held[2]["tier"], "NORMAL", "96 % are held, but nothing is spent");
    for held in &held {
        drop(ask(&["release", held["id"].as_str().unwrap()]).document());
    }
    spend("micros=1 USD");
    assert_ne!(reserve("web", "micros=9.5 USD").code, 0, "too large for a budget with room");
    spend("micros=8.1 USD");
    // From now on, the leader refuses this tenant's requests without the log.
    assert_ne!(reserve("web", "tokens=9").code, 0);
    assert_ne!(reserve("web", "micros=1 USD").code, 0);
    slack.until("Requests are refused");
    let revision = || ask(&["quota", "web"]).document()["revision"].as_u64().unwrap();
    eventually("refusals make no entries", || {
        let before = revision();
        for _ in 0..4 {
            assert_ne!(reserve("web", "micros=1 USD").code, 0);
        }
        (revision() == before).then_some(()).ok_or_else(String::new)
    });

    dev.kill_node(leader);
    assert!(reserve("web", "micros=1 USD").stderr.contains("team"));
    ask(&["limit", "set", "team", "20 USD", "--tenant", "web"]).document();
    spend("micros=10.4 USD");
    reserve("batch", "micros=9.5 USD").document();
    eventually("a budget that holds fill is told", || {
        assert_ne!(reserve("batch", "micros=1 USD").code, 0);
        json!(slack.state.lock().taken).to_string().contains("`batch`").then_some(()).ok_or_else(String::new)
    });
    let mut messages = slack.until("`batch`");
    // A new leader may repeat a delivery.
    messages.dedup();
    let refused = |tenant, amounts| {
        format!(
            "*Requests are refused*: `team` of tenant `{tenant}`\nLeft: {amounts} of 10.00 USD.\n\
             To raise the budget, use the console or run `holdfast limit set team AMOUNT --tenant {tenant}`"
        )
    };
    let wanted = [
        "*80 % used*: `team` of tenant `web`\n9.10 USD of 10.00 USD.",
        &refused("web", "0.90 USD. Spent or held: 9.10 USD"),
        "*80 % used*: `team` of tenant `web`\n19.50 USD of 20.00 USD.",
        "*95 % used*: `team` of tenant `web`\n19.50 USD of 20.00 USD.",
        &refused("batch", "0.50 USD. Spent or held: 9.50 USD"),
    ];
    assert_eq!(Vec::from_iter(shown(&messages).into_iter().filter(|text| text.contains("`team`"))), wanted);
}
