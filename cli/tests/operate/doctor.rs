//! Runs the commands of docs/operate/alerts.md: `holdfast doctor` on real nodes and gateways. Also the warnings of `status`.

use std::path::Path;
use std::process::{Child, Stdio};

use holdfast_ports::HeldPort;
use serde_json::{Value, json};

use crate::common::node::{Site, eventually};
use crate::common::{Answer, Dev, http, program};

const PAGE: &str = include_str!("../../../docs/operate/alerts.md");

const PLAN: &str = "schema: admissionBudget.v1\nceilings: { open_reservations: 16, tenant_share: 100% }\n\
                    routes: [{ name: chat, usage_deadline: 1s }]\n\
                    limits: { own: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } } }\n";

/// Runs a command line in a folder.
fn run(folder: &Path, line: &str) -> Answer {
    let output = program().current_dir(folder).args(line.split_whitespace()).stdin(Stdio::null()).output();
    Answer::of(output.unwrap())
}

/// A gateway that forwards nothing. It is killed when this is dropped.
struct Gateway {
    child: Child,
    port: HeldPort,
    _upstream: HeldPort,
}

impl Gateway {
    fn start(folder: &Path, name: &str, host: &str, endpoint: &str, more: &str) -> Gateway {
        let (port, upstream) = (HeldPort::any().unwrap(), HeldPort::refusing().unwrap());
        let config = format!(
            "name = {name:?}\ndata_dir = {name:?}\nlisten = \"{host}:{}\"\nendpoints = [{endpoint:?}]\n\
             upstream.url = \"http://{}\"\n{more}",
            port.port(),
            upstream.address()
        );
        let file = folder.join(name).with_extension("toml");
        std::fs::write(&file, config).unwrap();
        let mut command = program();
        command.current_dir(folder).args(["gateway", "--stop-with-stdin", "--config"]).arg(file);
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        Gateway { child, port, _upstream: upstream }
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Repeats `doctor --json` until it has a finding for each of `wanted`: the beginning of `CHECK LEVEL OF`, and a part of its text or
/// advice. Returns the document.
fn until(ask: impl Fn() -> Answer, wanted: &[(&str, &str)], is_so: impl Fn(&Value) -> bool) -> Value {
    eventually("doctor has the findings", || {
        let answer = ask();
        let report: Value = serde_json::from_str(&answer.stdout).map_err(|_| answer.stderr.clone())?;
        assert_eq!(answer.code, i32::from(report["ok"] == false), "{report}");
        let mut lines = Vec::new();
        for check in report["checks"].as_array().unwrap() {
            for found in check["findings"].as_array().unwrap() {
                assert_leads_somewhere(found["advice"].as_str().unwrap());
                let parts =
                    [&check["check"], &found["level"], &found["of"], &found["text"], &found["advice"]];
                lines.push(parts.map(Value::to_string).join(" ").replace(['"', '[', ']'], ""));
            }
        }
        let has = |(head, part): &&(&str, &str)| {
            lines.iter().any(|line| line.starts_with(head) && line.contains(part))
        };
        match wanted.iter().find(|one| !has(one)) {
            None if is_so(&report) => Ok(report),
            missing => Err(format!("{missing:?} in {lines:#?}")),
        }
    })
}

/// The pages and sections that an advice names exist.
fn assert_leads_somewhere(advice: &str) {
    assert!(!advice.is_empty());
    for link in advice.split([' ', '(', ')']).filter(|word| word.starts_with("docs/")) {
        let link = link.trim_end_matches('.');
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap();
        let mut headings = page.lines().filter_map(|line| line.split_once("# "));
        assert!(
            anchor.is_empty() || headings.any(|(_, text)| text.to_lowercase().replace(' ', "-") == anchor),
            "{link}"
        );
    }
}

/// The checks with this result.
fn checks<'a>(report: &'a Value, result: &str) -> Vec<&'a str> {
    let all = report["checks"].as_array().unwrap().iter();
    all.filter(|check| check["result"] == result).map(|check| check["check"].as_str().unwrap()).collect()
}

#[test]
fn doctor_passes_a_closed_cluster_with_tls_and_then_finds_what_goes_wrong() {
    let of_page: Vec<_> = PAGE.lines().filter_map(|line| line.strip_prefix("$ holdfast ")).collect();
    let [doctor, doctor_of_gateway, make_observer] = of_page[..] else { panic!("{of_page:?}") };
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let make = |line: &str| drop(run(folder, &format!("--json {line}")).document());
    let servers = ["cert node 1 --address 127.0.0.1", "cert gateway gw-1 --address 127.0.0.1"];
    make("cert authority --cluster test");
    servers.into_iter().chain([make_observer, "cert person ada --role admin"]).for_each(make);
    let at = folder.display();
    let files = |table: &str, name: &str| {
        format!("[{table}]\nca = \"{at}/ca.pem\"\ncert = \"{at}/{name}.pem\"\nkey = \"{at}/{name}.key\"\n")
    };
    let closed = "[access]\nmode = \"closed\"\n";
    let backups = format!("[backup]\ndir = \"{at}/backups\"\nevery_ms = 1000\n");
    let node =
        Site::new(folder, &format!("{}{closed}{backups}", files("tls", "node-1"))).start(&["--bootstrap"]);
    let with = |cert: &str, line: &str| {
        run(
            folder,
            &format!("--endpoints {} --cacert ca.pem --cert {cert}.pem --json {line}", node.address()),
        )
    };
    let admin = |line: &str| with("admin-ada", line).document();
    let observer = |line: &str| with("observer-prometheus", line);
    std::fs::write(folder.join("plan.yaml"), PLAN).unwrap();
    admin("plan apply plan.yaml");
    let to_ledger = files("ledger", "gateway-gw-1") + closed;
    let secure = Gateway::start(
        folder,
        "gw-1",
        "127.0.0.1",
        node.address(),
        &(files("tls", "gateway-gw-1") + &to_ledger),
    );

    let well = until(
        || observer(doctor),
        &[("quorum warning", "cannot lose")],
        |report| checks(report, "ok").len() == 16,
    );
    assert_eq!((&well["ok"], &well["of"]), (&json!(true), &json!(["node 1", "gateway gw-1"])));

    // The benchmark reaches this gateway too, and is asked for a key.
    let bench = format!(
        "--cacert ca.pem bench --http https://{} --clients 1 --seconds 1 --warm-up-ms 0",
        secure.port.address()
    );
    eventually("the gateway answers the benchmark", || {
        let said = run(folder, &bench).stderr;
        said.contains("errors: 401").then_some(()).ok_or(said)
    });

    // Anybody who follows events can pass for a gateway. So one without TLS gets the key only if the operator names it.
    let plain = Gateway::start(folder, "gw-2", "127.0.0.1", node.address(), &to_ledger);
    let key = admin("key create kim --observer")["secret"].as_str().unwrap().to_owned();
    let name_it = format!("--gateway http://{}", plain.port.address());
    let wanted =
        [("metrics unchecked gateway gw-2", name_it.as_str()), ("ceilings unchecked gateway gw-2", "")];
    until(|| observer(&format!("{doctor} --token {key}")), &wanted, |report| report["ok"] == false);
    let all = json!(["node 1", "gateway gw-2", "gateway gw-1"]);
    until(
        || observer(&format!("{doctor} --token {key} {name_it}")),
        &[],
        |report| report["ok"] == true && report["of"] == all,
    );
    drop(plain);

    for line in servers {
        make(&format!("{line} --days 10"));
    }
    // The node may make the directory again at any moment.
    eventually("a file is in the place of the backups", || {
        std::fs::remove_dir_all(folder.join("backups")).ok();
        std::fs::write(folder.join("backups"), "").map_err(|error| error.to_string())
    });
    let reserved: Vec<_> =
        (0..13).map(|_| admin("reserve acme --route chat --amount tokens=1 --hold-ttl 5m")).collect();
    admin(&format!("start {} --operation lost", reserved[12]["id"].as_str().unwrap()));
    std::fs::write(folder.join("gw-1.toml"), "slotz = 3").unwrap();
    let hang_up = format!("kill -HUP {}", secure.child.id());
    assert!(std::process::Command::new("sh").args(["-c", &hang_up]).status().unwrap().success());
    let wanted = [
        ("reloads problem gateway gw-1", "has failed"),
        ("gateways warning gateway gw-2", "has left"),
        ("certificates problem", "Node 1: The certificate"),
        ("certificates problem gateway gw-1", "certificate for the ledger ends in"),
        ("backups problem node 1", "Its backups fail"),
        ("ceilings problem node 1", "open_reservations is 81 % full"),
        ("usage warning", "unknown usage hold capacity: 1,"),
    ];
    let named = doctor_of_gateway.replace("10.0.0.9:8080", &secure.port.address());
    until(|| observer(&named), &wanted, |report| report["of"] == well["of"]);
    drop(secure);
    until(
        || observer(&named),
        &[("metrics unchecked gateway at https://", "Start it")],
        |report| report["ok"] == false,
    );
}

#[test]
fn status_and_doctor_warn_of_what_is_open_to_the_network() {
    let temporary = tempfile::tempdir().unwrap();
    let (folder, port) = (temporary.path(), HeldPort::any().unwrap());
    // Only the port for metrics is on all addresses. The log up to a snapshot needs more than a disk has.
    let (listen, advertise) =
        (format!("http.listen=0.0.0.0:{}", port.port()), format!("http.advertise={}", port.address()));
    let node = Site::new(folder, "[snapshot]\nlog_bytes = 1099511627776\n").start(&[
        "--bootstrap",
        "--set",
        &listen,
        "--set",
        &advertise,
        "--set=access.mode=open",
    ]);
    node.publish(folder, PLAN);
    let start = |name, host, more| Gateway::start(folder, name, host, node.address(), more);
    let gateways = [
        start("wide", "0.0.0.0", ""),
        start("near", "127.0.0.1", ""),
        start("shut", "0.0.0.0", "access.mode = \"closed\""),
    ];

    let wanted = [
        ("access problem", "Node 1 at"),
        ("access problem", "Gateway wide at 127.0.0.1 is open to the network"),
        ("access warning gateway near", "Access is open"),
        ("metrics unchecked gateway shut", "needs a credential"),
        ("backups problem", "No node"),
    ];
    let report = until(|| node.ask(&["doctor"]), &wanted, |_| true);
    let warnings = node.ask(&["status"]).document()["warnings"].clone();
    let [of_node, of_gateway] = &warnings.as_array().unwrap()[..] else { panic!("{warnings}") };
    let (of_node, of_gateway) = (of_node.as_str().unwrap(), of_gateway.as_str().unwrap());
    assert!(of_node.starts_with("Node 1 ") && of_gateway.starts_with("Gateway wide "), "{warnings}");
    assert!(node.ask_text(&["status"]).ends_with(&format!("\nWARNING: {of_node}\nWARNING: {of_gateway}\n")));
    let key = node.ask(&["key", "create", "kim", "--observer"]).document()["secret"].clone();
    let bearer = format!("Bearer {}", key.as_str().unwrap());
    let get = |address: String, path| http::send(&address, "GET", path, &[("authorization", &bearer)], "");
    assert_eq!(get(gateways[1].port.address(), "/api/admin/cluster").document()["notes"], warnings);

    let warns = |at: usize| get(gateways[at].port.address(), "/readyz").body.contains("open to the network");
    eventually("the gateway is ready", || warns(0).then_some(()).ok_or_else(String::new));
    assert!(!warns(1) && !warns(2));

    let page = get(port.address(), "/metrics").body + &get(gateways[0].port.address(), "/metrics").body;
    let value = |name: &str| -> u64 {
        let line =
            page.lines().find(|line| line.starts_with(name)).unwrap_or_else(|| panic!("{name} in {page}"));
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    assert_eq!(value(&format!("holdfast_build_info{{{version}")), 1);
    assert_eq!(value(&format!("holdfast_gateway_build_info{{name=\"wide\",{version}")), 1);
    assert_eq!([value("holdfast_voters"), value("holdfast_learners")], [1, 0]);
    assert!(
        value("holdfast_memory_resident_bytes").min(value("holdfast_gateway_memory_resident_bytes"))
            > 1 << 20
    );
    // Few machines have more than this.
    let is_low = value("holdfast_disk_free_bytes") < 1 << 40;
    assert!(!is_low || checks(&report, "problem").contains(&"disks"), "{report}");
}

#[test]
fn without_a_quorum_doctor_calls_nothing_fine_that_it_could_not_check() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    until(
        || dev.ask(&["doctor"]),
        &[],
        |report| {
            checks(report, "problem") == ["backups"]
                && checks(report, "warning") == ["access"]
                && checks(report, "ok").len() == 15
        },
    );
    assert_eq!(dev.ask(&["status"]).document()["warnings"], json!([]));
    dev.kill_node(0);
    dev.kill_node(2);
    let wanted = [
        ("quorum problem", "no quorum: 1 of 3 nodes answers"),
        ("quorum problem", "status of node 3"),
        ("disks unchecked node 1,node 3", ""),
    ];
    // One member has the whole book, so it can speak of the usage.
    until(
        || dev.ask(&["doctor"]),
        &wanted,
        |report| checks(report, "ok") == ["names", "records", "models", "prices", "usage", "upstreams"],
    );
    let text = run(folder.path(), &format!("--endpoints {} doctor", dev.node(1, "client")));
    assert!(text.stdout.contains("\ndisks         UNCHECKED  node 1, node 3: "), "{}", text.stdout);
    assert!(text.code == 1 && text.stderr.contains("problems with quorum"), "{}", text.stderr);
    assert_eq!(dev.ask(&["doctor", "--gateway", "gw.internal:8080"]).code, 2);
}

#[test]
fn doctor_lists_what_names_with_capitals_have_from_before_the_setting() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), &PLAN.replace("scope: tenant,", "scope: tenant+user,"));
    for line in [
        "key create old --tenant acme --user Kim",
        "key create fine --tenant acme --user lee",
        "limit set own 5 --tenant acme --user Ada",
        "route freeze chat --tenant acme --user Eve --reason test",
        "person freeze Zed --reason test",
        "adjust own --tenant acme --user Dan --charge 1200 --reason test",
    ] {
        node.ask(&line.split(' ').collect::<Vec<_>>()).document();
    }
    until(|| node.ask(&["doctor"]), &[], |report| checks(report, "ok").contains(&"names"));
    node.stop();

    let node = site.start(&["--set", "access.lower_case_users=true"]);
    let _gateway = Gateway::start(folder.path(), "gw", "127.0.0.1", node.address(), "");
    let wanted = [
        ("names problem gateway gw", "access.lower_case_users"),
        ("names problem", "a freeze: */Zed, acme/Eve."),
        ("names warning", "a key: acme/Kim."),
        ("names warning", "an amount: acme/Ada."),
        ("names warning", "debt: acme/Dan."),
    ];
    until(|| node.ask(&["doctor"]), &wanted, |_| true);
    for line in [
        "key rotate old",
        "person unfreeze Zed --reason test",
        "limit unset own --tenant acme --user Ada",
        "route unfreeze chat --tenant acme --user Eve --reason test",
        "adjust own --tenant acme --user Dan --correct 200 --reason test",
    ] {
        node.ask(&line.split(' ').collect::<Vec<_>>()).document();
    }
    until(|| node.ask(&["doctor"]), &[], |report| !report.to_string().contains("with capitals have"));
    let silent = HeldPort::refusing().unwrap();
    let url = format!("http://{}", silent.address());
    until(|| node.ask(&["doctor", "--gateway", &url]), &[("names unchecked gateway at", "")], |_| true);
}

#[test]
fn doctor_finds_what_stops_all_requests_and_usage_list_finds_their_errors() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let node = Site::new(folder, "").start(&["--bootstrap"]);
    node.publish(
        folder,
        "schema: admissionBudget.v1\nroutes: [{ name: chat.generate }]\nlimits:\n  \
         rate: { scope: global, unit: tokens, match: { upstream: gpu }, bucket: { amount: 1000, per: 1m } }\n  \
         slots: { scope: global, unit: slots, concurrency: { limit: 1 } }\n",
    );
    let ask = |line: &str| node.ask(&line.split(' ').collect::<Vec<_>>());
    let is_well = |report: &Value| checks(report, "ok").contains(&"upstreams");

    // Both limits are busy.
    ask("adjust rate --charge 1900 --reason test").document();
    let reserved = ask("reserve acme --route chat.generate --amount slots=1").document();
    let id = reserved["id"].as_str().unwrap();
    ask(&format!("start {id} --operation work")).document();
    assert!(is_well(&serde_json::from_str(&ask("doctor").stdout).unwrap()));

    ask("adjust rate --charge 60000 --reason test").document();
    ask(&format!("unknown report {id} --operation work")).document();
    let wanted = [
        ("upstreams problem", "quota rate is closed by a debt"),
        ("upstreams problem", "Lost requests hold 1 of"),
    ];
    let report = until(|| ask("doctor"), &wanted, |_| true).to_string();
    ask(report
        .split("`holdfast ")
        .find(|rest| rest.starts_with("adjust"))
        .unwrap()
        .split('`')
        .next()
        .unwrap())
    .document();
    ask(&format!("unknown resolve {id} --as-held --reason test")).document();
    until(|| ask("doctor"), &[], is_well);

    let cloud = HeldPort::refusing().unwrap();
    std::fs::write(folder.join("secret"), "a-text-that-all-gateways-share").unwrap();
    let settings = format!(
        "dev_identity = true\nupstream.name = \"gpu\"\nupstream.models = [\"large\"]\nupstream.ids_secret_file = \"secret\"\n\
         upstream.tenant_key_files.own = \"secret\"\n\
         upstream.identity = {{ source = \"azure-workload\", tenant_id = \"t\", client_id = \"c\", token_file = \"secret\", \
         endpoint = \"http://{}\" }}\n",
        cloud.address()
    );
    let gateway = Gateway::start(folder, "gw", "127.0.0.1", node.address(), &settings);
    until(|| ask("doctor"), &[("upstreams problem gateway gw", "no credential for the upstream")], |_| true);

    let headers = [("x-tenant", "acme"), ("content-type", "application/json")];
    let chat = r#"{"model": "nobody-has-it", "messages": []}"#;
    let refused = http::send(&gateway.port.address(), "POST", "/v1/chat/completions", &headers, chat);
    let id = refused.header("x-holdfast-request-id");
    let found = ask(&format!("usage list {id}")).document();
    assert_eq!(found["recent_error"]["code"], "model_not_found", "{found}");
    let missed = ask("usage list 01MB507G97H5H3JGBQNNGTCD9V");
    let said = missed.stdout + &missed.stderr;
    assert!(missed.code == 1 && said.contains("another gateway may have it"), "{said}");

    let chat = r#"{"model": "large", "max_tokens": 1, "messages": []}"#;
    let send =
        |to: &Gateway| http::send(&to.port.address(), "POST", "/v1/chat/completions", &headers, chat).body;
    ask("adjust rate --grant 1000 --reason test").document();
    let failure = send(&gateway);
    assert!(failure.contains("has no credential"), "{failure}");
    let with_own_key = [("x-tenant", "own"), headers[1]];
    let failure = http::send(&gateway.port.address(), "POST", "/v1/chat/completions", &with_own_key, chat);
    assert!(failure.body.contains("cannot be reached"), "{}", failure.body);
    let astray = Gateway::start(folder, "astray", "127.0.0.1", node.address(), "dev_identity = true\n");
    eventually("it listens", || {
        std::net::TcpStream::connect(astray.port.address()).map_err(|error| error.to_string())
    });
    let send_and_ask = || {
        send(&astray);
        ask("doctor")
    };
    until(send_and_ask, &[("upstreams warning gateway astray", "have all failed")], |_| true);
}
