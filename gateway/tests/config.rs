//! The configuration of a gateway: its defaults, its table in the documentation, and what is said of a wrong file.

use holdfast_config::{Configuration, Layer, env_name, keys, load, values};
use holdfast_gateway::{CompletionBound, ConfigProblem, Dialect, EnvoyCount, EnvoyUnit, GatewayConfig};
use holdfast_tls::authority::{Authority, Validity};

/// The page with the table of all keys.
const KEYS: &str = include_str!("../../docs/reference/gateway-configuration.md");
/// The page of `holdfast up`.
const MANUAL: &str = include_str!("../../docs/start/one-server.md");
/// The other pages with configurations of a gateway.
const OTHERS: [&str; 4] = [
    include_str!("../../docs/guides/clouds.md"),
    include_str!("../../docs/guides/clients.md"),
    include_str!("../../docs/guides/envoy.md"),
    include_str!("../../docs/guides/upstreams.md"),
];

/// The code blocks of a page in one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let begin = format!("```{language}\n");
    page.split(begin.as_str()).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

fn env(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    variables.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

fn flag(key: &str, text: &str) -> Layer {
    Layer { source: "--set".into(), key: key.into(), text: text.into() }
}

fn problems(file: &str) -> Vec<ConfigProblem> {
    load::<GatewayConfig>(file, [], []).unwrap_err()
}

#[test]
fn an_empty_file_and_a_written_one_are_the_defaults() {
    let defaults = GatewayConfig::default();
    assert_eq!(load("", [], []).as_ref(), Ok(&defaults));
    let written = toml::to_string(&defaults).unwrap();
    assert_eq!(load(&written, [], []).as_ref(), Ok(&defaults));
    assert_eq!(toml::from_str::<GatewayConfig>(&written).unwrap(), defaults);
    assert_eq!(defaults.validate(), []);
}

#[test]
fn the_document_tells_every_key_and_its_default() {
    let known = keys::<GatewayConfig>();
    for (key, default) in values(&GatewayConfig::default()) {
        // The default of `paths` is too long for a table.
        let row = if key == "paths" { "| `paths` | ".into() } else { format!("| `{key}` | `{default}` |") };
        assert!(KEYS.contains(&row), "docs/reference/gateway-configuration.md lacks {row}");
    }
    for key in &known {
        assert!(
            KEYS.contains(&format!("| `{key}` | ")),
            "docs/reference/gateway-configuration.md lacks {key}"
        );
    }
    let (_, table) = KEYS.split_once("| key | default | meaning |\n").unwrap();
    for row in table.lines().take_while(|line| line.starts_with('|')).skip(1) {
        let key = row.split('`').nth(1).unwrap();
        // These tables take any name as a key.
        let is_open = matches!(
            key,
            "fallbacks"
                | "upstream.tenant_keys"
                | "upstream.tenant_key_files"
                | "upstream.aliases"
                | "upstream.headers"
                | "upstream.headers_env"
                | "upstream.headers_file"
        );
        let is_known = is_open || known.iter().any(|known| known == key);
        assert!(is_known, "docs/reference/gateway-configuration.md tells of {key}, which does not exist");
    }

    let paths = blocks(KEYS, "toml")[0];
    assert_eq!(
        load(paths, [], []),
        Ok(GatewayConfig::default()),
        "the built-in paths in docs/reference/gateway-configuration.md"
    );
}

/// The files that the documentation shows are right.
#[test]
fn the_examples_of_the_documents_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let (authority, _) = Authority::make(folder.path(), "test", Validity::days(1)).unwrap();
    for name in ["vertex.token", "ids.secret", "azure.secret", "proxy.token"] {
        std::fs::write(folder.path().join(name), "a secret that is long enough to sign").unwrap();
    }
    for page in OTHERS.into_iter().chain([MANUAL, KEYS]) {
        let blocks = blocks(page, "toml");
        assert!(!blocks.is_empty());
        for block in blocks {
            let block =
                &block.replace("/etc/holdfast/company-ca.pem", authority.certificate().to_str().unwrap());
            let block = &block.replace("/etc/holdfast", folder.path().to_str().unwrap());
            assert!(has_only_unset_variables(block), "{block}\n{:?}", load::<GatewayConfig>(block, [], []));
        }
    }
}

/// Whether a file is right where the variables with the keys of providers are set.
fn has_only_unset_variables(file: &str) -> bool {
    let problems = load::<GatewayConfig>(file, [], []).err().unwrap_or_default();
    problems.iter().all(|problem| problem.problem.ends_with("is not set"))
}

#[test]
fn every_problem_is_named_with_its_line() {
    let file = r#"
listen = "0.0.0.0:80"
dev_identity = true
name = "a b"
endpoints = ["127.0.0.1", 3]
log_level = "info,hyper=loud"
lsten = "a"
[upstream]
url = "ftp://x"
slots = 0
turn_ms = "30s"
waiting_max = 5000000000
api_key_env = "HOLDFAST_NO_SUCH_VARIABLE"
[ledger]
shards = 100000
[requests]
bodies_bytes_max = 5
[envoy]
user = "tenant"
deadline_ms = 1.5
[[paths]]
path = "v1"
route = ""
form = "chatty"
[[paths]]
path = "/admin/x"
[[paths]]
path = "v1"
route = "r"
methods = ["get"]
"#;
    let said: Vec<String> = problems(file).iter().map(ToString::to_string).collect();
    let expected = [
        "listen (line 2): is 0.0.0.0:80; dev_identity requires a loopback address, such as 127.0.0.1:8080",
        "name (line 4): has the character ' '",
        "endpoints[1] (line 5): is the integer 3; must be a string",
        "endpoints[0] (line 5): is \"127.0.0.1\"; must be HOST:PORT",
        "log_level (line 6): has \"hyper=loud\"; the level must be off, error",
        "lsten (line 7): there is no such key; the known keys here are ",
        "upstream.url (line 9): is \"ftp://x\"; must be a URL",
        "upstream.slots (line 10): is 0; must be at least 1",
        "upstream.turn_ms (line 11): is the string \"30s\"; must be an integer",
        "upstream.waiting_max (line 12): is 5000000000; must be at most 4294967295",
        "upstream.api_key_env (line 13): the environment variable HOLDFAST_NO_SUCH_VARIABLE is not set",
        "ledger.shards (line 15): is 100000; must be at most 1024",
        "requests.bodies_bytes_max (line 17): is 5; must be at least requests.body_bytes_max, 16777216",
        "envoy.user (line 19): is \"tenant\", the same as envoy.tenant; each needs its own",
        "envoy.deadline_ms (line 20): is the float 1.5; must be an integer",
        "paths[0].path (line 22): is \"v1\"; must be a path",
        "paths[0].route (line 23): ",
        "paths[0].form (line 24): is \"chatty\"; must be one of chat, completions, responses, embeddings, messages, plain",
        "paths[1].route (line 25): is missing",
        "paths[1].path (line 26): is \"/admin/x\", which the gateway answers itself",
        "paths[2].path (line 28): is \"v1\"; must be a path",
        "paths[2].path (line 28): is \"v1\", the same as paths[0].path; keep one",
        "paths[2].methods[0] (line 30): is \"get\"; must be one of GET, POST, PUT, PATCH, DELETE",
    ];
    for (line, expected) in said.iter().zip(expected) {
        assert!(line.starts_with(expected), "{line:?} is not {expected:?} in {said:#?}");
    }
    assert_eq!(said.len(), expected.len(), "{said:#?}");
}

#[test]
fn another_path_leaves_the_built_in_ones() {
    let forwarded = |file: &str| -> Vec<String> {
        let config: GatewayConfig = load(file, [], []).unwrap();
        config.forwarded().into_iter().map(|rule| rule.path).collect()
    };
    let built_in = forwarded("");
    assert_eq!(built_in.len(), GatewayConfig::default().paths.len());
    let rerank = "[[paths]]\npath = \"/v1/rerank\"\nroute = \"rerank\"\n";
    let mut both = vec!["/v1/rerank".to_owned()];
    both.extend(built_in.into_iter().filter(|path| path != "/v1/rerank"));
    assert_eq!(forwarded(rerank), both);
    assert_eq!(forwarded(&format!("built_in_paths = false\n{rerank}")), ["/v1/rerank"]);
    // A file that names built-in paths has always been the whole list, so that it can forward fewer.
    let chat = "[[paths]]\npath = \"/v1/chat/completions\"\nroute = \"chat\"\nform = \"chat\"\n";
    assert_eq!(forwarded(chat), ["/v1/chat/completions"]);
    assert_eq!(forwarded("[[paths]]\npath = \"/v1/*\"\nroute = \"all\"\n"), ["/v1/*"]);
    assert!(forwarded("paths = []\n").is_empty());
    // These paths came later, so a list that names them may also be one that adds to the first ones.
    let messages = "[[paths]]\npath = \"/v1/messages\"\nroute = \"chat\"\n";
    let mut with_own = vec!["/v1/messages".to_owned()];
    with_own.extend(forwarded("").into_iter().filter(|path| path != "/v1/messages"));
    assert_eq!(forwarded(messages), with_own);
}

#[test]
fn the_summary_names_what_is_sent_where() {
    let url = "[upstream]\nurl = \"https://me:secret@api.my.internal:8443/v1beta/openai/\"\n";
    let config: GatewayConfig = load(url, [], []).unwrap();
    let summary = config.summary();
    assert_eq!(summary.len(), config.paths.len());
    assert_eq!(
        summary[0],
        "forwards POST /v1/chat/completions to https://api.my.internal:8443/v1beta/openai/chat/completions, \
         route chat.generate"
    );
    let lonely = "answers POST /v1/messages with 404: no upstream of this gateway speaks Anthropic's API; ";
    assert!(
        summary.iter().any(|line| line.starts_with(lonely) && line.contains("set upstream.dialect")),
        "{summary:?}"
    );
}

const SEVERAL: &str = r#"
[[upstreams]]
name = "openai"
url = "https://api.openai.com/v1"
models = ["gpt-*", "o4-mini"]
stream_options = true

[[upstreams]]
name = "local"
url = "http://10.0.0.7:8000"
dialect = "both"
slots = 4
completion_bound = "max_tokens"
tenant_keys = { acme = "PATH", "auth0|5f7c" = "HOME" }
"#;

#[test]
fn several_upstreams_have_their_own_keys() {
    let config: GatewayConfig = load(SEVERAL, [], []).unwrap();
    let [openai, local] = &config.upstreams[..] else { panic!("{:?}", config.upstreams) };
    assert_eq!((openai.dialect, openai.stream_options, openai.slots), (Dialect::OpenAi, Some(true), 256));
    assert_eq!((local.dialect, local.slots, local.tenant_keys.len()), (Dialect::Both, 4, 2));
    assert_eq!(local.completion_bound, Some(CompletionBound::MaxTokens));
    assert_eq!(load(&toml::to_string(&config).unwrap(), [], []), Ok(config.clone()));

    let summary = config.summary();
    assert_eq!(
        summary[0],
        "forwards POST /v1/chat/completions to openai (gpt-*, o4-mini) at https://api.openai.com/v1/chat/completions, \
         then local (all models except those that other upstreams name) at http://10.0.0.7:8000/v1/chat/completions, route chat.generate"
    );
    assert_eq!(
        *summary.iter().find(|line| line.contains("POST /v1/messages ")).unwrap(),
        "forwards POST /v1/messages to local (all models except those that other upstreams name) at http://10.0.0.7:8000/v1/messages, route chat.generate"
    );
    // Tenants may have any name.
    let key = flag("upstream.tenant_keys.auth0|5f7c.example", "HOME");
    let one: GatewayConfig = load("", [], [key]).unwrap();
    assert_eq!(one.upstream.tenant_keys["auth0|5f7c.example"], "HOME");
    assert_eq!(config.notes(), Vec::<String>::new());
    let without_anthropic: GatewayConfig = load(&SEVERAL.replace("both", "openai"), [], []).unwrap();
    let notes = without_anthropic.notes().join("\n");
    assert!(notes.contains("/v1/messages is answered with 404"));
}

#[test]
fn every_problem_of_an_upstream_has_its_key() {
    let file = r#"
[upstream]
slots = 3
[[upstreams]]
name = "a"
url = "a.example"
models = ["gpt-*", "gpt-*-mini"]
[[upstreams]]
name = "a"
url = "https://a.example/v1/messages"
dialect = "anthropic"
turn_ms = 0
[[upstreams]]
name = ""
url = "https://a.example"
dialect = "claude"
[[upstreams]]
name = "b c"
api_key_env = "HOLDFAST_NO_SUCH_VARIABLE"
[upstreams.tenant_keys]
acme = "HOLDFAST_NO_SUCH_KEY"
"#;
    let said: Vec<String> = problems(file).iter().map(ToString::to_string).collect();
    let expected = [
        "upstream.slots (line 3): cannot be set beside upstreams",
        "upstreams[0].url (line 6): is \"a.example\"; must be a URL",
        "upstreams[0].models[1] (line 7): is \"gpt-*-mini\"; must be a model, or the beginning",
        "upstreams[1].name (line 9): is \"a\", the same as upstreams[0].name; each needs its own",
        "upstreams[1].url (line 10): is \"https://a.example/v1/messages\"; must be \"https://a.example/v1\"",
        "upstreams[1].turn_ms (line 12): is 0; must be at least 1",
        "upstreams[2].name (line 14): is empty",
        "upstreams[2].dialect (line 16): is \"claude\"; must be one of openai, anthropic, both",
        "upstreams[3].url (line 17): is missing",
        "upstreams[3].name (line 18): is \"b c\"; must have only letters",
        "upstreams[3].api_key_env (line 19): the environment variable HOLDFAST_NO_SUCH_VARIABLE is not set",
        "upstreams[3].tenant_keys.acme (line 21): the environment variable HOLDFAST_NO_SUCH_KEY is not set",
    ];
    for (line, expected) in said.iter().zip(expected) {
        assert!(line.starts_with(expected), "{line:?} is not {expected:?} in {said:#?}");
    }
    assert_eq!(said.len(), expected.len(), "{said:#?}");
}

#[test]
fn urls_and_origins_that_cannot_work_are_named() {
    let said = |file: &str| problems(file).iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    let url = said("[upstream]\nurl = \"https://a.example/v1/chat/completions\"\n");
    assert!(url.contains("must be \"https://a.example/v1\""), "{url}");
    for wrong in ["https://a.example/", "a.example", "https://*.example", "null", ""] {
        let said = said(&format!("cors_origins = [\"*\", \"http://localhost:3000\", \"{wrong}\"]\n"));
        assert!(said.starts_with("cors_origins[2] (line 1): ") && !said.contains('\n'), "{said}");
    }
}

#[test]
fn the_secret_of_stored_responses_is_checked() {
    let wrong = problems("[upstream]\nids_secret_env = \"HOLDFAST_NO_SUCH_SECRET\"\n");
    let wanted =
        "upstream.ids_secret_env (line 2): the environment variable HOLDFAST_NO_SUCH_SECRET is not set";
    assert_eq!(wrong.iter().map(ToString::to_string).collect::<Vec<_>>(), [wanted]);
    assert_eq!(GatewayConfig::default().notes(), Vec::<String>::new());
}

#[test]
fn what_descriptors_of_envoy_count_is_checked() {
    let config: GatewayConfig =
        load("[[envoy.counts]]\nkey = \"usage\"\nunit = \"tokens\"\n", [], []).unwrap();
    let (key, value) = ("usage".into(), String::new());
    assert_eq!(config.envoy.counts, [EnvoyCount { key, value, unit: EnvoyUnit::Tokens, reported: true }]);

    let file =
        "[[envoy.counts]]\nkey = \"\"\nunit = \"tokens\"\n[[envoy.counts]]\nkey = \"a\"\nunit = \"slots\"\n";
    let said: Vec<String> = problems(file).iter().map(ToString::to_string).collect();
    assert!(said[0].starts_with("envoy.counts[0].key (line 2): is empty"), "{said:#?}");
    assert!(
        said[1].starts_with(
            "envoy.counts[1].unit (line 6): is \"slots\"; must be one of requests, tokens, micros"
        )
    );
    assert_eq!(said.len(), 2, "{said:#?}");
    let long = format!("name = \"{}\"", "a".repeat(120));
    assert!(problems(&long)[0].problem.starts_with("makes an operation id that is 147 bytes long"));
}

#[test]
fn flag_beats_environment_beats_file() {
    let file = "name = \"file\"\nregion = \"file\"\n[upstream]\nslots = 1\n[[paths]]\npath = \"/a\"\nroute = \"a\"\n";
    let env = env(&[
        ("HOLDFAST_GATEWAY_REGION", "env"),
        ("HOLDFAST_GATEWAY_UPSTREAM_SLOTS", "2"),
        ("HOLDFAST_GATEWAY_ENDPOINTS", "a:1,b:2"),
    ]);
    let config: GatewayConfig = load(file, env, [flag("upstream.slots", "3")]).unwrap();
    assert_eq!((config.name.as_str(), config.region.as_str(), config.upstream.slots), ("file", "env", 3));
    assert_eq!((config.paths.len(), config.endpoints.len()), (1, 2));
}

#[test]
fn a_gateway_may_have_no_bound() {
    let file = "[requests]\nbodies_bytes_max = 18446744073709551615\n";
    assert!(
        load::<GatewayConfig>(file, [], []).is_ok_and(|config| config.requests.bodies_bytes_max > 1 << 62)
    );
}

/// One environment may have the variables of the program, of a node, of a gateway and of Kubernetes.
#[test]
fn the_variables_of_gateway_and_node_are_apart() {
    let others = [
        ("HOLDFAST_ENDPOINTS", "a:1"),
        ("HOLDFAST_WRITE_OUT", "json"),
        ("HOLDFAST_DEADLINE", "1s"),
        ("HOLDFAST_SETTINGS", "x.toml"),
        ("HOLDFAST_LOG_LEVEL", "trace"),
        ("HOLDFAST_RAFT_HEARTBEAT_MS", "50"),
        ("HOLDFAST_GATEWAY_SERVICE_HOST", "10.0.0.1"),
        ("HOLDFAST_GATEWAY_SERVICE_PORT", "8080"),
        ("HOLDFAST_GATEWAY_PORT", "tcp://10.0.0.1:8080"),
        ("HOLDFAST_GATEWAY_PORT_8080_TCP_ADDR", "10.0.0.1"),
        ("HOLDFAST_GATEWAY_ENVOY_SERVICE_PORT", "8090"),
    ];
    assert_eq!(load("", env(&others), []), Ok(GatewayConfig::default()));

    let mut names: Vec<String> =
        keys::<GatewayConfig>().iter().map(|key| env_name::<GatewayConfig>(key)).collect();
    let own: Vec<(String, String)> = names.iter().map(|name| (name.clone(), "x".to_owned())).collect();
    let node = holdfast_node::config::load("", own, []);
    assert_eq!(node, Ok(holdfast_node::config::NodeConfig::default()));
    names.extend(holdfast_node::config::keys().iter().map(|key| holdfast_node::config::env_name(key)));
    let count = names.len();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), count, "two keys have one variable");

    let misspelt =
        load::<GatewayConfig>("", env(&[("HOLDFAST_GATEWAY_UPSTREAM_SLOT", "2")]), []).unwrap_err();
    assert!(misspelt[0].problem.contains("HOLDFAST_GATEWAY_UPSTREAM_SLOTS"), "{misspelt:?}");
}

#[test]
fn the_page_of_the_gateway_is_not_forwarded() {
    let problems_of = |path: &str| {
        let file = format!("[[paths]]\npath = \"{path}\"\nroute = \"a\"\n");
        load::<GatewayConfig>(&file, [], []).err().unwrap_or_default().len()
    };
    assert_eq!([problems_of("/usage"), problems_of("/usage/*"), problems_of("/usages")], [1, 0, 0]);
}

/// The loader learns the type of a list's elements from the sample, and would drop a list that has none there.
#[test]
fn every_list_can_be_set() {
    let sample = GatewayConfig::sample().to_table().to_string();
    assert!(!sample.contains("[]"), "{sample}");
}

#[test]
fn a_gateway_with_a_credential_is_closed_and_envoys_port_needs_a_written_mode() {
    let is_open = |file: &str| load::<GatewayConfig>(file, [], []).unwrap().is_open();
    assert!(is_open(""));
    assert!(!is_open("ledger.token_env = \"PATH\""));
    assert!(is_open("ledger.token_env = \"PATH\"\naccess.mode = \"open\""));
    let envoy = "envoy_listen = \"127.0.0.1:8090\"\n";
    assert_eq!(problems(envoy)[0].key, "access.mode");
    assert!(!is_open(&format!("{envoy}access.mode = \"closed\"")));
}
