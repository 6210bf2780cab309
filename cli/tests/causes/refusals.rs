//! A refused certificate or key is named as such, wherever it shows.

use holdfast_client::{CallError, Client, ErrorReason, Request};
use holdfast_ports::HeldPort;
use holdfast_tls::authority::Validity;
use holdfast_tls::{Certificates, Role, Settings};
use serde_json::Value;

use super::logs::{check_json, check_text};
use super::site::{NodePorts, Process, Site, until_says};
use crate::common::http::{Reply, send_once};
use crate::common::node::{self, SOON};
use crate::common::stalls::check_without_stall;

const PLAN: &str = "schema: admissionBudget.v1\nroutes:\n  - name: chat.generate\nlimits:\n  \
                    tokens: { scope: tenant, unit: tokens, period: { limit: 100000, every: 1h } }\n";

const CHAT: &str = r#"{"model":"large","messages":[{"role":"user","content":"Hello"}],"max_tokens":9}"#;

/// Commands that reach the members in different ways.
const COMMANDS: [&str; 9] = [
    "status",
    "member list",
    "audit",
    "events",
    "plan apply plan.yaml",
    "reserve acme --route chat.generate --amount tokens=1",
    "snapshot save never.backup",
    "upgrade status",
    "usage verify",
];

/// Checks that commands fail with this reason and these words, and say nothing of a quorum.
fn refused(site: &Site, at: &str, caller: &[&str], commands: &[&str], reason: &str, says: &str) {
    for command in commands {
        check_without_stall(|| {
            let answer = site.run(at, caller, command);
            let said = answer.stderr + &answer.stdout;
            // A port may end a connection without TLS before its words are read. A change then cannot be certain of its outcome.
            if answer.code == 5 && says == holdfast_tls::NO_TLS && said.contains(says) {
                return;
            }
            assert!(said.contains(reason) && said.contains(says), "{command}, {says}: {said}");
            let is_misleading = ["QUORUM", "UNREACHABLE", "half of"].iter().any(|word| said.contains(word));
            assert!(
                !is_misleading && [1, 3].contains(&answer.code),
                "{command}, {says}: {}: {said}",
                answer.code
            );
        });
    }
}

struct Gateway {
    process: Process,
    port: HeldPort,
}

impl Gateway {
    /// `ledger` has the keys of that table.
    fn start(site: &Site, name: &str, endpoint: &str, ledger: &str, token: &str, more: &[&str]) -> Gateway {
        let port = HeldPort::any().unwrap();
        let config = format!(
            "name = {name:?}\ndata_dir = {name:?}\nlisten = {:?}\nendpoints = [{endpoint:?}]\nledger = {{ {ledger} }}\n\
             upstream = {{ url = \"http://{}\" }}\n",
            port.address(),
            // No request gets as far as the upstream.
            port.address()
        );
        let process =
            site.start("gateway", name, &config, more, &[("OWN_KEY", token), ("HOLDFAST_TOKEN", token)]);
        until_says(&["true"], || std::net::TcpStream::connect(port.address()).is_ok().to_string());
        Gateway { process, port }
    }

    fn ask(&self, method: &str, path: &str, key: &str, body: &str) -> Reply {
        let headers = [("authorization", &*format!("Bearer {key}")), ("content-type", "application/json")];
        send_once(&self.port.address(), method, path, &headers, body)
    }

    fn until_ready_says(&self, words: &str) {
        until_says(&[words], || self.ask("GET", "/readyz", "", "").body);
    }

    /// Checks that every entry point names the cause, and that none blames the caller's key.
    fn check_refused(&self, admin: Option<&str>, tenant: &str, logged: &str) {
        let cause = "refuses the certificate or the key of this gateway";
        self.until_ready_says(cause);
        self.process.logs(&[cause, logged]);
        let replies = [
            self.ask("POST", "/v1/chat/completions", tenant, CHAT),
            self.ask("GET", "/api/quota/acme", tenant, ""),
        ];
        let of_admin = admin.map(|admin| self.ask("GET", "/api/admin/tenants", admin, ""));
        for reply in replies.into_iter().chain(of_admin) {
            assert!(reply.status == 503 && reply.body.contains(cause), "{}: {}", reply.status, reply.body);
        }
    }
}

fn client(site: &Site, endpoints: &[&str], cert: &str) -> Client {
    let (cert, key) = (cert.into(), cert.replace(".pem", ".key").into());
    let files = Settings { ca: site.authority.certificate(), cert, key, ..Settings::default() };
    let builder = Client::builder(endpoints.iter().copied()).tls(Certificates::read(&files).unwrap());
    builder.deadline(SOON).connect_lazy().unwrap()
}

/// A follower waits for a key that it does not know, and each node delays its refusals after many wrong keys.
#[test]
#[ignore = "slow"]
fn a_wrong_key_is_named_by_every_node_however_often_it_is_tried() {
    let site = Site::new("test");
    let cert = site.sign(Role::Admin, "kim", Validity::days(1));
    let node_ports = [1, 2, 3].map(NodePorts::new);
    let _nodes =
        node_ports.each_ref().map(|ports| site.node(ports, &node_ports.each_ref(), &["--bootstrap"]));
    std::thread::scope(|scope| {
        for ports in &node_ports {
            scope.spawn(|| {
                site.done(&ports.client, &["--cacert", "ca.pem", "--cert", &cert], "key list");
                let wrong = ["--cacert", "ca.pem", "--token", "hf_wrong_1"];
                refused(&site, &ports.client, &wrong, &[COMMANDS[5]; 20], "UNAUTHENTICATED", "is not valid");
            });
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_refusal_is_no_lost_quorum() {
    let site = Site::new("test");
    let sign = |role, name| site.sign(role, name, Validity::days(1));
    let (cert, lost) = (sign(Role::Admin, "kim"), sign(Role::Admin, "eve"));
    site.revoke(&lost);
    let kim = ["--cacert", "ca.pem", "--cert", &cert];
    let node_ports = [1, 2, 3].map(NodePorts::new);
    let [one, two, three] =
        node_ports.each_ref().map(|ports| site.node(ports, &node_ports.each_ref(), &["--bootstrap"]));
    let all = node_ports.each_ref().map(|ports| ports.client.as_str());
    let (at, everywhere) = (all[0], all.join(","));
    std::fs::write(site.path().join("plan.yaml"), PLAN).unwrap();
    site.done(at, &kim, "plan apply plan.yaml");
    let key = |flags: &str| {
        let made: Value =
            serde_json::from_str(&site.done(at, &kim, &format!("--json key create {flags}"))).unwrap();
        made["secret"].as_str().unwrap().to_owned()
    };
    let (admin, tenant, own) = (key("lee --admin"), key("app --tenant acme"), key("edge --gateway"));

    // The members refuse the caller.
    let with = |cert| ["--cacert", "ca.pem", "--cert", cert];
    let no = "UNAUTHENTICATED";
    refused(&site, &everywhere, &with(&lost), &COMMANDS, no, "it is revoked");
    refused(&site, &everywhere, &[], &COMMANDS, no, "this port needs TLS");
    let some = &[COMMANDS[0], COMMANDS[5]];
    let expired =
        site.sign(Role::Admin, "bob", Validity { from_s: 1, until_s: Validity::days(0).until_s - 60 });
    refused(&site, at, &with(&expired), some, no, "it has expired");
    let stranger = Site::new("test");
    let strange = stranger.sign(Role::Admin, "mal", Validity::days(1));
    refused(&site, at, &with(&strange), some, no, "another authority has signed it");
    refused(&site, at, &kim[..2], some, no, "needs a credential");
    refused(&site, at, &["--cacert", "ca.pem", "--token", "hf_wrong_1"], some, no, "is not valid");

    // The caller refuses the members.
    let wrong = "WRONG_IDENTITY";
    let strange_ca = stranger.authority.certificate().display().to_string();
    refused(&site, &everywhere, &["--cacert", &strange_ca], &COMMANDS, wrong, "another authority has signed");
    let other = Site::new("other");
    let foreign = other.sign(Role::Admin, "ada", Validity::days(1));
    refused(&site, at, &with(&foreign), some, wrong, "this is cluster other");
    let plain = node::Site::new(other.path(), "").start(&["--bootstrap"]);
    refused(&site, plain.address(), &kim, some, wrong, "speaks no TLS");

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        // Each client begins at a random endpoint. One that refuses fails no call.
        for _ in 0..8 {
            let client = client(&site, &[plain.address(), at], &cert);
            client.reserve(Request::new("acme", "chat.generate").tokens(1)).await.unwrap().detach();
        }
        let error = client(&site, &all, &lost).publish_plan(PLAN, None, false, "eve").await.unwrap_err();
        let is_named =
            matches!(&error, CallError::Unavailable(no) if no.reason == ErrorReason::Unauthenticated);
        assert!(is_named, "{error}");
    });
    drop(plain);

    // Gateways: one loses its key and one its certificate, while they run.
    let with_key = "ca = \"ca.pem\", token_env = \"OWN_KEY\"";
    let keyed = Gateway::start(&site, "keyed", at, with_key, &own, &[]);
    let certified = Gateway::start(&site, "certified", at, &site.tls(Role::Gateway, "certified"), "", &[]);
    let good = Gateway::start(
        &site,
        "good",
        at,
        &site.tls(Role::Gateway, "good"),
        "",
        &["--set=log_format=json", "--set=ledger.deadline_ms=1000"],
    );
    let common = Gateway::start(&site, "common", at, "ca = \"ca.pem\"", &own, &[]);
    until_says(&["200"], || common.ask("GET", "/readyz", "", "").status.to_string());
    check_text(&common.process.kill());
    for gateway in [&keyed, &certified, &good] {
        until_says(&["200"], || gateway.ask("GET", "/api/admin/tenants", &admin, "").status.to_string());
    }
    site.done(at, &kim, "key remove edge");
    site.revoke("gateway-certified.pem");
    // The admin API calls with its caller's key, so it may go on without the gateway's.
    keyed.check_refused(None, &tenant, "the credential is not valid");
    certified.check_refused(Some(&admin), &tenant, "it is revoked");
    check_text(&keyed.process.kill());
    check_text(&certified.process.kill());

    // The members refuse one of them.
    site.revoke("node-3.pem");
    let cause = "refused this program's certificate: it is revoked";
    three.logs(&["TLS with the node at", cause]);
    let seen = ["Nodes 1, 2: TLS with the node at", "the certificate is revoked"];
    until_says(&seen, || site.done(at, &kim, "status"));

    // A quorum that is really lost is named too.
    check_text(&three.kill());
    check_text(&two.kill());
    good.until_ready_says("out of reach");
    until_says(&["has no quorum"], || good.ask("GET", "/api/admin/tenants", &admin, "").body);
    refused(&site, &everywhere, &with(&lost), &["--deadline 1s events", "status"], no, "it is revoked");
    check_text(&one.kill());
    check_json(&good.process.kill());
}
