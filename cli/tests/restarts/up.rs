//! `holdfast up`: a whole installation in one process.

mod agents;
mod defaults;
mod first_plan;
mod money;
mod own_api;
mod prices;
mod strain;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use super::*;
use crate::common::http::{Reply, send};
use crate::common::node::refused;
use crate::common::{Answer, program};

/// A user's home, and a provider.
struct Home {
    folder: tempfile::TempDir,
    provider: Provider,
    ports: [holdfast_ports::HeldPort; 4],
}

struct Up(Child);

impl Drop for Up {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

impl Home {
    fn new() -> Home {
        Home {
            folder: tempfile::tempdir().unwrap(),
            provider: Provider::start(),
            ports: [(); 4].map(|()| holdfast_ports::HeldPort::any().unwrap()),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(".local/share/holdfast").join(name)
    }

    /// Puts the directory that a release has made in place. Returns what that release has said about it.
    fn unpack(&self, release: &str) -> Value {
        let recorded = crate::released::unpacked(release, "company.tar.gz");
        std::fs::create_dir_all(self.folder.path().join(".local/share")).unwrap();
        std::fs::rename(recorded.path().join("up"), self.path("")).unwrap();
        crate::released::expected(recorded.path(), "up")
    }

    /// The program without any variable of the tests' environment, which may name real providers.
    fn command(&self, words: &[&str]) -> Command {
        let mut command = program();
        command.env_clear().env("HOME", self.folder.path()).args(["--json", "--deadline=30s"]).args(words);
        for (name, port) in ["GATEWAY", "CLIENT", "PEER", "HTTP"].iter().zip(&self.ports) {
            command.env(format!("HOLDFAST_{name}_LISTEN"), port.address());
        }
        command
    }

    fn ask(&self, words: &[&str]) -> Answer {
        Answer::of(self.command(words).output().unwrap())
    }

    fn up(&self, key: &str) -> Command {
        let mut command = self.command(&["up", "--stop-with-stdin"]);
        command.env("OPENAI_API_KEY", key).env("OPENAI_BASE_URL", &self.provider.url);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(self.folder.path().join("log")).unwrap());
        command
    }

    fn start(&self, mut command: Command) -> Up {
        let (mut up, mut line) = (Up(command.spawn().unwrap()), String::new());
        BufReader::new(up.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let said = line + &std::fs::read_to_string(self.folder.path().join("log")).unwrap();
        assert!(said.contains("\"providers\"") && !said.contains("hf_"), "{said}");
        up
    }

    fn key(&self) -> String {
        self.ask(&["key", "create", "laptop", "--tenant", "web", "--user", "ada"]).document()["secret"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    fn post(&self, path: &str, key: &str, body: &Value) -> Reply {
        let bearer = format!("Bearer {key}");
        send(
            &self.ports[0].address(),
            "POST",
            path,
            &[("authorization", &bearer), ("x-session-id", "ses_1"), ("content-type", "application/json")],
            &body.to_string(),
        )
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Sends a request, and leaves the answer to the caller.
    fn begin(&self, path: &str, key: &str, body: &str) -> std::net::TcpStream {
        let mut stream = std::net::TcpStream::connect(self.ports[0].address()).unwrap();
        let request = format!(
            "POST {path} HTTP/1.0\r\nauthorization: Bearer {key}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
        stream
    }

    /// As [`Home::up`], with a provider of Anthropic's API too.
    fn up_with_batches(&self) -> Command {
        let mut command = self.up("sk");
        command.env("ANTHROPIC_BASE_URL", &self.provider.url);
        command
    }

    fn rows(&self) -> String {
        let rows = self.ask(&["usage", "export"]);
        assert_eq!(rows.code, 0, "{}", rows.stderr);
        rows.stdout
    }
}

const CHAT: &str = "/v1/chat/completions";
const BATCHES: &str = "/v1/messages/batches";

#[test]
fn one_command_is_a_closed_installation_that_drains_and_starts_again() {
    let home = Home::new();
    let mut up = home.start(home.up("sk-first-0123456789abcdef"));
    let (key, short) = (home.key(), chat("gpt-5-mini", false, json!({"stand_in_tokens": 5})));
    assert!(home.post(CHAT, &key, &short).header("x-holdfast-cost").ends_with(" USD"));
    assert_eq!(home.provider.last_key(), "Bearer sk-first-0123456789abcdef");
    assert_eq!(home.post(CHAT, "", &short).status, 401);
    let unpriced = json!({"model": "gpt-4o", "input": "Hello", "service_tier": "new"});
    assert!(home.post("/v1/responses", &key, &unpriced).body.contains("unknown_price"));
    assert_ne!(home.ask(&["--endpoints", &home.ports[1].address(), "key", "list"]).code, 0);
    eventually("doctor is content", || {
        let found = home.ask(&["doctor"]);
        if found.code == 0 && !found.stdout.contains("cannot lose") { Ok(()) } else { Err(found.stdout) }
    });
    let made = home.post("/v1/responses", &key, &json!({"model": "gpt-5-mini", "input": "Hello"})).document();

    let slow = chat("gpt-5", false, json!({"stand_in_tokens": 5, "stand_in_delay_ms": 1_500}));
    std::thread::scope(|scope| {
        let running = scope.spawn(|| home.post(CHAT, &key, &slow).status);
        eventually("it runs", || (home.provider.seen.count() == 3).then_some(()).ok_or_else(String::new));
        assert!(Command::new("kill").arg(up.0.id().to_string()).status().unwrap().success());
        assert_eq!(running.join().unwrap(), 200);
    });
    assert!(up.0.wait().unwrap().success());
    assert!(
        home.ask(&["status"]).stderr.contains("no address of a cluster"),
        "the secret goes to no dead port"
    );

    let _up = home.start(home.up("sk-second-0123456789abcdef"));
    let next = json!({"model": "gpt-5-mini", "input": "More", "previous_response_id": made["id"]});
    assert_eq!(home.post("/v1/responses", &key, &next).status, 200);
    assert_eq!(home.rows().matches("\"reported\"").count(), 4);
    assert_eq!(home.ask(&["plan", "get"]).document()["generation"], 1);
}

#[test]
fn the_first_admin_signs_in_at_the_console() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let (address, key) = (home.ports[0].address(), std::fs::read_to_string(home.path("admin.key")).unwrap());
    let origin = format!("http://{address}");
    let mut headers = vec![("origin", origin.as_str()), ("x-holdfast-console", "1")];
    let session = send(&address, "POST", "/console/session", &headers, &json!({"key": key}).to_string());
    assert_eq!(session.status, 204, "{}", session.body);
    headers.push(("cookie", session.header("set-cookie").split(';').next().unwrap()));
    assert!(!headers[2].1.contains("hf_"));
    assert_eq!(send(&address, "GET", "/api/me", &headers, "").status, 401, "the cookie alone");
    headers[1].1 = session.header("x-holdfast-console");
    assert_eq!(send(&address, "GET", "/api/me", &headers, "").document()["role"], "operator");
    assert_eq!(send(&address, "GET", "/api/admin/keys", &headers, "").status, 200);
}

#[test]
fn a_link_signs_in_once_and_its_session_ends_with_the_sign_out() {
    let home = Home::new();
    assert!(home.ask(&["console"]).stderr.contains("Start `holdfast up`"));
    let (_up, address) = (home.start(home.up("sk")), home.ports[0].address());
    let open = |secret: &str| {
        send(
            &address,
            "POST",
            "/console/session",
            &[("x-holdfast-console", "1")],
            &json!({"link": secret}).to_string(),
        )
    };
    let as_page = |method: &str, path: &str, session: &Reply| {
        let cookie = session.header("set-cookie").split(';').next().unwrap();
        send(
            &address,
            method,
            path,
            &[("cookie", cookie), ("x-holdfast-console", session.header("x-holdfast-console"))],
            "",
        )
    };
    let keys = |session: &Reply| as_page("GET", "/api/admin/keys", session);
    let label = holdfast_gateway::limits::LINK_LABEL;
    let forged = home.ask(&["key", "create", "forged", "--tenant", "web", "--label", label]).document();
    assert_eq!(open(forged["secret"].as_str().unwrap()).status, 401);

    let link = home.ask(&["console"]).document();
    let secret = link["link"]
        .as_str()
        .unwrap()
        .strip_prefix(&format!("http://{address}/console/#/start?link="))
        .unwrap();
    let session = open(secret);
    assert_eq!((session.status, open(secret).status), (204, 401));
    let (cookie, bearer) =
        (session.header("set-cookie").split(';').next().unwrap(), format!("Bearer {secret}"));
    assert_eq!(send(&address, "GET", "/api/admin/keys", &[("authorization", &bearer)], "").status, 401);
    assert_eq!(open(cookie.split_once('=').unwrap().1).status, 401, "a session is no link");

    home.ask(&["key", "create", "stale", "--admin", "--label", label, "--expires-in", "3s"]).document();
    eventually("a new link removes expired ones, and ends no session", || {
        home.ask(&["console"]).document();
        let list = keys(&session);
        assert_eq!(list.status, 200);
        if list.body.contains("\"stale\"") { Err(list.body) } else { Ok(()) }
    });
    let admin = std::fs::read_to_string(home.path("admin.key")).unwrap();
    let entered = send(
        &address,
        "POST",
        "/console/session",
        &[("x-holdfast-console", "1")],
        &json!({"key": admin}).to_string(),
    );
    // A key that somebody has entered is used elsewhere too, so it stays.
    for (session, status) in [(&session, 401), (&entered, 200)] {
        assert_eq!(as_page("POST", "/console/sign-out", session).status, 204);
        assert_eq!(keys(session).status, status);
    }
    assert!(!std::fs::read_to_string(home.folder.path().join("log")).unwrap().contains("hf_"));
}

#[test]
fn the_sample_file_gives_an_address_tls_and_sso() {
    let (home, runtime) = (Home::new(), tokio::runtime::Runtime::new().unwrap());
    let identities = runtime.block_on(holdfast_oidc::testing::Provider::start());
    let (folder, address) = (home.folder.path().to_str().unwrap(), home.ports[0].address());
    home.ask(&["cert", "authority", "--cluster", "holdfast", "--dir", folder]).document();
    home.ask(&["cert", "gateway", "server", "--address", "localhost", "--dir", folder]).document();
    let url = format!("https://{}", address.replace("127.0.0.1", "localhost"));
    let sample = include_str!("../../../scripts/up.toml");
    assert!(sample.lines().count() <= 25);
    let text = sample[sample.find("\n\n").unwrap()..]
        .replace("\n# ", "\n")
        .replace("0.0.0.0:8443", &address)
        .replace("https://llm.internal:8443", &url)
        .replace("https://login.internal/realms/company", &identities.settings().issuer)
        .replace("/etc/holdfast/", &format!("{folder}/gateway-"));
    let with = |text: &str| {
        let (mut command, file) = (home.up("sk"), home.folder.path().join("up.toml"));
        std::fs::write(&file, text).unwrap();
        command.env_remove("HOLDFAST_GATEWAY_LISTEN").arg("--config").arg(file);
        command
    };
    let wrong = refused(with("\nlisen = 1")).stderr;
    assert!(wrong.contains("up.toml") && wrong.contains("line 2") && !home.path("").exists(), "{wrong}");
    let status = |token: &str, path: &str| {
        let mut curl = Command::new("curl");
        curl.env_clear().args(["-so/dev/null", "-w%{http_code}", "--oauth2-bearer", token, "--cacert"]);
        String::from_utf8(
            curl.args([format!("{folder}/ca.pem"), format!("{url}{path}")]).output().unwrap().stdout,
        )
        .unwrap()
    };
    let token = identities.token(json!({"aud": "holdfast", "email": "ada@my.internal", "email_verified": true, "groups": ["platform"]}));
    for (text, of_token) in [(text.as_str(), "200"), (&text[..text.find("issuer").unwrap()], "401")] {
        let _up = home.start(with(text));
        // The node checks the token of this call itself.
        assert_eq!([status(&token, "/api/admin/keys"), status("none", "/metrics")], [of_token, "401"]);
        assert!(home.ask(&["console"]).stdout.contains(&url));
        eventually("doctor reads the node and the gateway", || {
            let found = home.ask(&["doctor", "--cacert", &format!("{folder}/ca.pem")]);
            if found.code == 0 { Ok(()) } else { Err(found.stdout + &found.stderr) }
        });
    }
}

#[test]
fn prices_update_shows_and_applies_a_list() {
    use std::io::Write;
    let home = Home::new();
    let (_up, key) = (home.start(home.up("sk")), home.key());
    let price = |provider| json!({"litellm_provider": provider, "mode": "chat", "input_cost_per_token": 7e-6, "output_cost_per_token": 9e-6});
    let list =
        json!({"gpt-5": price("openai"), "gpt-9.1": price("openai"), "other": price("reseller")}).to_string();
    let update = |status: &str, body: &str, flags: &[&str]| {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let from = format!("--from=http://{}/list", server.local_addr().unwrap());
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        std::thread::spawn(move || {
            let mut socket = server.accept().unwrap().0;
            BufReader::new(&socket).lines().find(|line| line.as_ref().unwrap().is_empty());
            socket.write_all(response.as_bytes()).unwrap();
        });
        let mut command = program();
        command
            .env_clear()
            .env("HOME", home.folder.path())
            .args(["prices", "update", "--deadline=30s", &from])
            .args(flags);
        Answer::of(command.output().unwrap())
    };
    assert!(update("404 Not Found", "", &[]).stderr.contains("--from FILE"));
    assert!(update("200 OK", &list[..60], &[]).stderr.contains("is not a price list"));
    let shown = update("200 OK", &list, &["--dry-run"]).stdout;
    assert!(shown.contains("1 new model: gpt-9.1\n") && shown.matches("gpt-9.1").count() == 1, "{shown}");
    assert!(shown.lines().any(|line| line.contains("1.25 USD") && line.contains("7 USD")), "{shown}");
    home.ask(&["limit", "set", "team-month", "400 USD", "--tenant", "web"]).document();
    for changed in [2, 0] {
        let result = update("200 OK", &list, &["--json"]).document();
        assert_eq!((&result["changed"], &result["generation"]), (&json!(changed), &json!(3)));
    }
    for model in ["gpt-9.1", "gpt-5-mini"] {
        eventually("the model has a price", || {
            let reply = home.post(CHAT, &key, &chat(model, false, json!({})));
            if reply.status == 200 && reply.header("x-holdfast-price").is_empty() {
                Ok(())
            } else {
                Err(reply.body)
            }
        });
    }
}

#[test]
fn any_agent_gets_a_shorter_answer_and_its_session_is_a_run() {
    let (home, other) = (Home::new(), Provider::start());
    let mut command = home.up("sk");
    command.env("ANTHROPIC_BASE_URL", &other.url).env("GOOGLE_GEMINI_BASE_URL", &other.url);
    let (_up, key) = (home.start(command), home.key());
    home.ask(&["limit", "set", "team-month", "0.50 USD", "--tenant", "web"]).document();
    let mut large = chat("claude-opus-5", false, json!({"stand_in_tokens": 5}));
    large["max_tokens"] = 32_000.into();
    assert_eq!(home.post("/v1/messages", &key, &large).status, 200);
    assert!(home.rows().contains("ses_1"));
    home.post(CHAT, &key, &chat("gemini-2.5-flash", false, json!({})));
    assert!(home.rows().contains("\"upstream\":\"gemini\"") && home.provider.seen.count() == 0);
}

#[test]
fn a_chat_for_claude_goes_to_anthropic_unless_a_server_of_ones_own_comes_first() {
    for (variable, upstream) in [("AZURE_OPENAI_ENDPOINT", "anthropic"), ("OPENAI_BASE_URL", "openai")] {
        let (home, anthropic) = (Home::new(), Provider::start());
        let mut command = home.up("sk");
        command.env_remove("OPENAI_API_KEY").env_remove("OPENAI_BASE_URL");
        command.env(variable, &home.provider.url).env("ANTHROPIC_BASE_URL", &anthropic.url);
        let (_up, key) = (home.start(command), home.key());
        assert_eq!(home.post(CHAT, &key, &chat("claude-opus-5", false, json!({}))).status, 200);
        assert!(home.rows().contains(&format!("\"upstream\":\"{upstream}\"")));
        assert_eq!(home.provider.seen.count() + anthropic.seen.count(), 1);
    }
}

#[test]
fn what_is_wrong_is_said_with_what_to_do() {
    let home = Home::new();
    let says = |words: &str, adjust: &dyn Fn(&mut Command) -> &mut Command| {
        let mut command = home.up("");
        adjust(&mut command);
        let answer = refused(command);
        assert!(
            answer.code != 0 && answer.stderr.contains(words) && answer.stderr.contains("\"advice\":\""),
            "{}",
            answer.stderr
        );
    };
    let own = format!("http://{}/v1", home.ports[0].address().replace("127.0.0.1", "localhost"));
    says("this gateway itself", &|up| up.env("OPENAI_BASE_URL", &own));
    says("OPENAI_BASE_URL is no URL", &|up| up.env("OPENAI_BASE_URL", "localhost:1"));
    says("AZURE_OPENAI_ENDPOINT is not", &|up| up.env("AZURE_OPENAI_API_KEY", "key"));
    says("[[upstreams]]", &|up| up.env("HOLDFAST_GATEWAY_UPSTREAM_SLOTS", "3"));
    says("has not made", &|up| up.arg("--dir").arg(home.folder.path()));
    assert!(!home.path("").exists());
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    says("--listen", &|up| up.args(["--listen", &address]));
    says("HOLDFAST_HTTP_LISTEN", &|up| up.env("HOLDFAST_HTTP_LISTEN", &address));
    let _up = home.start(home.up(""));
    says("is in use by process", &|up| up);
}

#[test]
fn a_variable_that_is_not_used_is_named_and_no_provider_gets_a_key_of_holdfast() {
    let home = Home::new();
    let mut command = home.up("hf_laptop_secret");
    command.env("ANTHROPIC_AUTH_TOKEN", "token").env("OPENAI_ORG_ID", "org-1");
    let up = home.start(command);
    let chat = json!({"model": "gpt-4o-mini", "max_tokens": 5, "messages": []});
    assert_eq!(home.post("/v1/chat/completions", &home.key(), &chat).status, 200);
    assert!(!home.provider.seen.requests().pop().unwrap().headers.contains_key("authorization"));
    for words in [
        "OPENAI_API_KEY is not used: it has a key of Holdfast",
        "ANTHROPIC_AUTH_TOKEN is not used",
        "OPENAI_ORG_ID is not used",
    ] {
        assert!(home.log().contains(words), "{}", home.log());
    }
    drop(up);

    let file = home.folder.path().join("up.toml");
    std::fs::write(&file, format!("[[upstreams]]\nname = \"own\"\nurl = \"{}\"\n", home.provider.url))
        .unwrap();
    let mut command = home.up("sk-1");
    command.arg("--config").arg(file);
    let _up = home.start(command);
    assert!(home.log().contains("OPENAI_API_KEY is not used: the configuration file"), "{}", home.log());
}

#[test]
fn a_new_upstream_in_the_file_needs_no_restart_and_an_error_changes_nothing() {
    let home = Home::new();
    let (file, mut command) = (home.folder.path().join("up.toml"), home.up("sk"));
    let upstream = |name: &str| {
        format!(
            "[[upstreams]]\nname = \"{name}\"\nurl = \"{}\"\nmodels = [\"gpt-{name}\"]\n",
            home.provider.url
        )
    };
    std::fs::write(&file, upstream("first")).unwrap();
    command.arg("--config").arg(&file);
    let (_up, key) = (home.start(command), home.key());
    let status = |name: &str| {
        home.post(CHAT, &key, &chat(&format!("gpt-{name}"), false, json!({"stand_in_tokens": 5}))).status
    };
    let logs = |words: &str| eventually(words, || home.log().contains(words).then_some(()).ok_or(home.log()));
    assert_eq!([status("first"), status("second")], [200, 404]);

    std::fs::write(&file, format!("region = \"eu\"\n{}{}", upstream("first"), upstream("second"))).unwrap();
    logs("need a restart");
    assert!(home.log().contains("keys=\"region\""), "{}", home.log());
    assert_eq!([status("first"), status("second")], [200, 200]);

    std::fs::write(&file, upstream("third") + "wieght = 1\n").unwrap();
    logs("nothing has changed");
    assert!(home.log().contains("wieght"), "{}", home.log());
    assert_eq!([status("second"), status("third")], [200, 404]);
}

#[test]
fn doctor_names_a_provider_quota_that_matches_no_upstream() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let apply = |upstream: &str| {
        let plan = home.folder.path().join("plan.yaml");
        let quota = format!(
            "{{ scope: global, unit: tokens, match: {{ upstream: {upstream} }}, bucket: {{ amount: 9000, per: 1m }} }}"
        );
        let text =
            format!("schema: admissionBudget.v1\nroutes: [{{ name: all }}]\nlimits:\n  tpm: {quota}\n");
        std::fs::write(&plan, text).unwrap();
        home.ask(&["plan", "apply", plan.to_str().unwrap(), "--force"]).document();
    };
    let expect_finding = |is_expected: bool| {
        eventually("doctor has seen the plan", || {
            let report = home.ask(&["doctor"]).stdout;
            let is_named = report.contains(r#"quota tpm is meant for the upstream \"opnai\""#);
            (is_named == is_expected).then_some(()).ok_or(report)
        });
    };
    apply("opnai");
    expect_finding(true);
    apply("openai");
    expect_finding(false);
}

#[test]
#[ignore = "slow"]
fn doctor_names_a_tenant_that_gets_no_shard() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let key = home.key();
    // One request does not fit the route's maximum, then it fits, and then it does not fit half of the rate.
    for (per_gateway, rate, is_missing) in
        [(900, 90_000, true), (90_000, 90_000, false), (90_000, 1_500, true)]
    {
        let plan = home.folder.path().join("plan.yaml");
        let emergency = format!(
            "{{ per_gateway_max: {{ tokens: {per_gateway} }}, total_max: {{ tokens: 90000 }}, ttl: 30s }}"
        );
        let text = format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: all, match: {{ route: '*' }}, on_unavailable: shard, emergency: {emergency} }}]\n\
             limits:\n  r{rate}: {{ scope: tenant, unit: tokens, bucket: {{ amount: {rate}, per: 1s }} }}\n"
        );
        std::fs::write(&plan, text).unwrap();
        home.ask(&["plan", "apply", plan.to_str().unwrap(), "--force"]).document();
        let chat = json!({"model": "gpt-5-mini", "max_tokens": 1_000, "messages": [{"role": "user", "content": "Hi"}]});
        eventually("doctor has seen the shards", || {
            home.post("/v1/chat/completions", &key, &chat);
            let report = home.ask(&["doctor"]).stdout;
            let is_named = report.contains(r#"no emergency shard here: \"web\"."#);
            (is_named == is_missing).then_some(()).ok_or(report)
        });
    }
}

#[test]
fn prompts_for_a_model_of_ones_own_reach_no_outside_provider() {
    let home = Home::new();
    let own = Provider::start();
    let file = home.folder.path().join("up.toml");
    let outside = format!("[[upstreams]]\nname = \"outside\"\nurl = \"{}\"\n", home.provider.url);
    let inside = format!("[[upstreams]]\nname = \"own\"\nurl = \"{}\"\nmodels = [\"llama-*\"]\n", own.url);
    std::fs::write(&file, outside + &inside).unwrap();
    let mut command = home.up("sk");
    command.arg("--config").arg(&file);
    let _up = home.start(command);
    let key = home.key();
    home.ask(&["prices", "set", "llama-3", "--input", "0", "--output", "0"]).document();
    let ask = |model: &str, orders: Value| home.post(CHAT, &key, &chat(model, false, orders)).status;
    eventually("the gateway has the price", || {
        (ask("llama-3", json!({"stand_in_tokens": 5})) == 200).then_some(()).ok_or(home.log())
    });
    assert_eq!(ask("llama-3", json!({"stand_in_status": 503})), 502);
    assert_eq!((home.provider.seen.count(), own.seen.count()), (0, 2));
    assert_eq!((ask("gpt-5", json!({"stand_in_tokens": 5})), home.provider.seen.count()), (200, 1));
}

#[test]
fn a_kill_during_the_first_start_leaves_something_that_starts() {
    for made in ["lock", "gateway.key", "ids.secret", "node/lock", "node/log", "node/usage-index", "founded"]
    {
        let home = Home::new();
        let mut up = Up(home.up("sk").spawn().unwrap());
        while !home.path(made).exists() && !home.path("addresses").exists() {
            assert!(up.0.try_wait().unwrap().is_none());
            std::thread::sleep(std::time::Duration::from_micros(200));
        }
        drop(up);
        let _up = home.start(home.up("sk"));
        assert_eq!(home.post(CHAT, &home.key(), &chat("gpt-5", false, json!({}))).status, 200, "{made}");
    }
}

#[test]
#[ignore = "slow"]
fn a_lost_ledger_is_not_founded_again_but_restored_with_its_rows() {
    let home = Home::new();
    let mut command = home.up("sk");
    command.env("HOLDFAST_BACKUP_EVERY_MS", "1000").env("HOLDFAST_BACKUP_KEEP", "200");
    let (up, key, body) = (home.start(command), home.key(), chat("gpt-5", false, json!({})));
    assert_eq!(home.post(CHAT, &key, &body).status, 200);
    let backups = || {
        let all = home.path("backups").read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
        all.filter(|path| path.extension().is_some_and(|end| end == "backup")).collect::<Vec<_>>()
    };
    let before = backups().len();
    eventually("a backup has the row", || {
        (backups().len() >= before + 2).then_some(()).ok_or_else(String::new)
    });
    drop(up);
    std::fs::remove_dir_all(home.path("node")).unwrap();
    assert!(refused(home.up("sk")).stderr.contains("Restore a backup"));
    let (newest, data) =
        (backups().into_iter().max().unwrap(), format!("data_dir={}", home.path("node").display()));
    home.ask(&[
        "snapshot",
        "restore",
        newest.to_str().unwrap(),
        "--set",
        &data,
        "--set",
        "cluster_id=holdfast-2",
    ])
    .document();
    let _up = home.start(home.up("sk"));
    eventually("the key works", || {
        (home.post(CHAT, &key, &body).status == 200).then_some(()).ok_or_else(String::new)
    });
    assert_eq!(home.rows().matches("\"reported\"").count(), 2);

    // The backup's file alone has no rows. The gateway says so.
    drop(_up);
    std::fs::remove_dir_all(home.path("node")).unwrap();
    let alone = home.folder.path().join("alone.backup");
    std::fs::copy(newest, &alone).unwrap();
    let restored = home.ask(&[
        "snapshot",
        "restore",
        alone.to_str().unwrap(),
        "--set",
        &data,
        "--set",
        "cluster_id=holdfast-3",
    ]);
    assert!(restored.stdout.contains("the backup has no usage record"), "{}", restored.stdout);
    let _up = home.start(home.up("sk"));
    let bearer = format!("Bearer {}", std::fs::read_to_string(home.path("admin.key")).unwrap().trim());
    let get = |path: &str| {
        send(
            &home.ports[0].address(),
            "GET",
            &format!("/api/admin/usage/{path}"),
            &[("authorization", &bearer)],
            "",
        )
    };
    home.ask(&["key", "create", "new", "--operator"]).document();
    let gone = get("report?from=2020-01-01").document();
    for coverage in [
        get("report").document()["coverage"].take(),
        get("rows").document()["coverage"].take(),
        get("export").header("x-holdfast-coverage").parse().unwrap(),
        get("report?format=csv").header("x-holdfast-coverage").parse().unwrap(),
    ] {
        assert_eq!(
            [&coverage["cause"], &gone["cause"], &coverage["from"]],
            [&json!("restore"), &json!("restore"), &gone["covered_from"]]
        );
    }
    assert_eq!(get(&format!("report?from={}", gone["covered_from"].as_str().unwrap())).status, 200);
}

#[test]
fn the_directory_of_a_release_keeps_its_keys_rows_and_budgets() {
    ["0.5.0", "0.6.0"].into_iter().for_each(keeps_keys_rows_and_budgets);
}

fn keeps_keys_rows_and_budgets(release: &str) {
    use crate::released::still_says;
    let home = Home::new();
    let said = home.unpack(release);
    let _up = home.start(home.up("sk"));
    let reply = home.post(CHAT, said["secret"].as_str().unwrap(), &chat("gpt-5.4-mini", false, json!({})));
    assert_eq!(reply.status, 200, "{}", reply.body);
    let (rows, earlier) = (home.rows(), said["rows"].as_array().unwrap());
    let rows: Value = rows.lines().take(earlier.len()).map(|row| row.parse::<Value>().unwrap()).collect();
    assert!(still_says(&rows, &said["rows"]), "{rows}");
    assert!(home.ask(&["limit", "list"]).stdout.contains("77000000"));
    assert_eq!(home.ask(&["plan", "get"]).document()["generation"], 1);
}

#[test]
fn a_build_that_is_not_optimised_says_so_once() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let log = std::fs::read_to_string(home.folder.path().join("log")).unwrap();
    let bench = ["bench", "--dev", "--nodes=1", "--clients=1", "--seconds=1", "--warm-up-ms=0"];
    let bench = Answer::of(program().args(bench).output().unwrap()).stderr;
    for said in [log, bench] {
        assert_eq!(said.matches("not optimised").count(), usize::from(cfg!(debug_assertions)), "{said}");
    }
}

#[test]
fn the_secret_of_a_removed_or_rotated_gateway_key_never_comes_back() {
    let home = Home::new();
    let (mut up, key) = (home.start(home.up("sk")), home.key());
    let secret = || std::fs::read_to_string(home.path("gateway.key")).unwrap();
    for act in ["list", "remove", "rotate"] {
        let (old, words) = (secret(), ["key", act, "up-gateway"]);
        home.ask(&words[..if act == "list" { 2 } else { 3 }]).document();
        drop(up);
        up = home.start(home.up("sk"));
        assert_eq!(home.post(CHAT, &key, &chat("gpt-5", false, json!({}))).status, 200);
        let with_old =
            home.ask(&["--endpoints", &home.ports[1].address(), "--token", old.trim(), "quota", "web"]);
        assert_eq!([with_old.code == 0, secret() == old], [act == "list"; 2], "{act}: {}", with_old.stderr);
    }
}
