//! Holds the floors of the gateway, by a search of its source text. `src/lib.rs` and `src/llm/mod.rs` explain them.

#[path = "../../node/tests/architecture/imports.rs"]
mod imports;

use imports::{Floors, code_and_tests, names_after, sources};

const FLOORS: Floors = Floors {
    modules: &[
        &["limits", "unix_ms"],
        &["idempotency_key", "large_work", "lazy_timeout", "trace_id"],
        &["spans"],
        &["llm"],
        &["config", "metrics"],
        &["answer", "forecast", "registry"],
        &["identity", "upstream"],
        &["explain"],
        &["proxy", "api", "envoy"],
        &["http"],
        &["serve"],
        &["lib"],
    ],
    for_tests: &[],
};

const PROXY_FLOORS: Floors = Floors {
    modules: &[
        &["services"],
        &["request"],
        &["usage"],
        &["stored"],
        &["relay", "receive"],
        &["wait"],
        &["admit", "state"],
        &["dispatch"],
        &["mod"],
    ],
    for_tests: &[],
};

const DISPATCH_FLOORS: Floors = Floors {
    modules: &[
        &["errors"],
        &["history", "verdict", "legacy_estimate"],
        &["round", "legacy_quota"],
        &["payer", "permit"],
        &["state"],
        &["lists", "sent_body", "health"],
        &["admit", "start", "attempt", "judge", "settle", "task"],
    ],
    for_tests: &[],
};

/// Checks a file as if `proxy/` were a crate. `path` begins inside it.
fn check_proxy_imports(path: &str, text: &str) -> Vec<String> {
    let text = text.replace("crate::", "outside::").replace("outside::proxy::", "crate::");
    let mut wrong = PROXY_FLOORS.check_imports(path, &text);
    let (code, _) = code_and_tests(&text);
    if (path.starts_with("admit/") || path == "wait.rs")
        && ["crate::", "super::"].iter().any(|root| names_after(&code, root).contains(&"relay"))
    {
        wrong.push(format!("{path} imports relay"));
    }
    wrong
}

#[test]
fn imports_in_the_proxy_point_down() {
    for (path, text) in sources() {
        if let Some(path) = path.strip_prefix("proxy/") {
            assert_eq!(check_proxy_imports(path, &text), [""; 0]);
        }
    }
    for (path, text, wanted) in [
        ("usage/tally.rs", "use crate::proxy::stored::Store;", "stored"),
        ("stored/mod.rs", "use super::{services, Proxy};", "Proxy"),
        ("receive/body.rs", "use super::super::relay::reply;", "relay"),
        ("admit/models.rs", "use crate::proxy::relay::reply;", "relay"),
    ] {
        assert_eq!(check_proxy_imports(path, text), [format!("{path} imports {wanted}")]);
    }
}

#[test]
fn only_the_loop_of_a_request_knows_its_steps() {
    let check =
        |path: &str, text: &str| DISPATCH_FLOORS.check_imports(path, &text.replace("crate::", "outside::"));
    for (path, text) in sources() {
        if let Some(path) = path.strip_prefix("proxy/dispatch/").filter(|path| *path != "mod.rs") {
            assert_eq!(check(path, &text), [""; 0]);
        }
    }
    assert_eq!(
        check("judge.rs", "use super::{run, settle};"),
        ["judge.rs imports run", "judge.rs imports settle"]
    );
}

/// The modules of the providers' APIs in `llm/`.
fn apis() -> Vec<&'static str> {
    let list =
        include_str!("../src/llm/apis.rs").split("static APIS").nth(1).unwrap().split(';').next().unwrap();
    list.split('&').filter_map(|entry| Some(entry.split_once("::API")?.0)).collect()
}

/// Where a file names a particular API, and must not. Tests may.
fn check_api_names(path: &str, text: &str) -> Vec<String> {
    let in_llm = path.strip_prefix("llm/").unwrap_or_default();
    let is_allowed =
        matches!(in_llm, "mod.rs" | "apis.rs") || apis().iter().any(|api| in_llm.starts_with(api));
    if is_allowed || path.ends_with("tests.rs") {
        return Vec::new();
    }
    let (code, _) = code_and_tests(text);
    let variants = ["Dialect::", "Form::"].into_iter().flat_map(|of| names_after(&code, of));
    // An unread body belongs to no API.
    let variants = variants.filter(|name| *name != "Plain" && !name.starts_with(char::is_lowercase));
    let is_named = |api: &&str| {
        let is_compared = ["==", "!="].iter().any(|sign| code.contains(&format!("{sign} \"{api}\"")));
        is_compared || code.contains(&format!("{api}::"))
    };
    variants.chain(apis().into_iter().filter(is_named)).map(|name| format!("{path} names {name}")).collect()
}

#[test]
fn imports_point_down() {
    let wrong: Vec<_> = sources().iter().flat_map(|(path, text)| FLOORS.check_imports(path, text)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn an_import_that_does_not_point_down_is_found() {
    for (path, text, wanted) in [
        ("api/quota.rs", "use crate::envoy::half;", "envoy"),
        ("answer/mod.rs", "use crate::{config::{Ledger, Requests},\n    proxy::Proxy};", "proxy"),
        ("upstream/mod.rs", "fn f() { crate::http::listen() }", "http"),
        ("proxy/mod.rs", "use super::api::JsonApi;", "api"),
        ("proxy/job.rs", "pub(crate) use super::super::{limits, envoy};", "envoy"),
        ("llm/body.rs", "#[cfg(test)]\nmod tests {\nuse super::super::super::api;", "api"),
        ("answer/mod.rs", "use crate::Gateway;", "Gateway"),
        ("answer/mod.rs", "use crate::*;", "*"),
    ] {
        assert_eq!(FLOORS.check_imports(path, text), [format!("{path} imports {wanted}")]);
    }
    assert_eq!(FLOORS.check_imports("app.rs", ""), ["app.rs is on no floor"]);
    let good = "use super::api::v3;\nuse crate::{answer::{api, Style}, envoy::Outage};\n// crate::http";
    assert!(FLOORS.check_imports("envoy/service.rs", good).is_empty());
}

#[test]
fn only_its_module_and_the_list_name_an_api() {
    let wrong: Vec<_> = sources().iter().flat_map(|(path, text)| check_api_names(path, text)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_branch_on_an_api_is_found() {
    for (text, wanted) in [
        ("if dialect == Dialect::Anthropic {}", "Anthropic"),
        ("use Form::{Plain, Messages};", "Messages"),
        ("if api == &super::openai::API {}", "openai"),
        ("if api.name == \"anthropic\" {}", "anthropic"),
    ] {
        assert_eq!(check_api_names("llm/stream.rs", text), [format!("llm/stream.rs names {wanted}")]);
        assert!(check_api_names("llm/apis.rs", text).is_empty());
    }
    assert!(check_api_names("proxy/job.rs", "(Form::Plain, Dialect::default())").is_empty());
}
