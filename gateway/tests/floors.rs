//! Holds the floors of the gateway, by a search of its source text. `src/lib.rs` and `src/llm/mod.rs` explain them.

use std::fs;
use std::path::{Path, PathBuf};

/// The modules of the crate, from the lowest floor up. A module imports only from lower floors.
const FLOORS: &[&[&str]] = &[
    &["limits", "unix_ms"],
    &["breaker", "lazy_timeout", "log_throttle"],
    &["llm"],
    &["config", "metrics", "review"],
    &["admission"],
    &["answer"],
    &["identity", "upstream"],
    &["proxy", "api", "envoy"],
    &["http"],
    &["serve"],
    &["lib", "moved"],
];

/// The only import that points up: earlier names of limits stay public there.
const EARLIER_NAMES: &str = "pub use crate::moved::limits::*;";

/// The modules of the providers' APIs in `llm/`.
fn apis() -> Vec<&'static str> {
    let list =
        include_str!("../src/llm/apis.rs").split("static APIS").nth(1).unwrap().split(';').next().unwrap();
    list.split('&').filter_map(|entry| Some(entry.split_once("::API")?.0)).collect()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// A folder of this crate, and all below it.
fn folders(top: &Path) -> Vec<PathBuf> {
    let below = entries(top).into_iter().filter(|path| path.is_dir()).flat_map(|path| folders(&path));
    below.chain([top.to_owned()]).collect()
}

/// The files in `src/` that are not generated: their paths from there, and their text.
fn sources() -> Vec<(String, String)> {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let files = folders(&src).into_iter().flat_map(|folder| entries(&folder));
    let named = files.map(|file| file.strip_prefix(&src).unwrap().to_str().unwrap().to_owned());
    let own = named.filter(|path| path.ends_with(".rs") && !path.starts_with("envoy/generated/"));
    let sources: Vec<_> =
        own.map(|path| (path.clone(), fs::read_to_string(src.join(path)).unwrap())).collect();
    assert!(sources.len() > 100, "the sources were not found");
    sources
}

/// The text without lines of comments, divided into its code and its module of tests.
fn code_and_tests(text: &str) -> (String, String) {
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let text = lines.join("\n");
    let (code, tests) = text.split_once("#[cfg(test)]\nmod tests {").unwrap_or((&text, ""));
    (code.to_owned(), tests.to_owned())
}

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// The first name of each path that continues with `rest`. A group `{a::b, c}` continues several.
fn first_names(rest: &str) -> Vec<&str> {
    let Some(group) = rest.strip_prefix('{') else {
        let end = rest.find(|letter| !is_in_name(letter) && letter != '*').unwrap_or(rest.len());
        return if end == 0 { Vec::new() } else { vec![&rest[..end]] };
    };
    let (mut names, mut depth) = (first_names(group.trim_start()), 0);
    for (at, letter) in group.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.extend(first_names(group[at + 1..].trim_start())),
            _ => {}
        }
    }
    names
}

/// The names that follow `prefix` in paths.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let starts = code.match_indices(prefix).filter(|(at, _)| !code[..*at].ends_with(is_in_name));
    starts.flat_map(|(at, _)| first_names(&code[at + prefix.len()..])).collect()
}

fn floor_of(module: &str) -> Option<usize> {
    FLOORS.iter().position(|floor| floor.contains(&module))
}

/// What a file takes from the root of the crate, and must not. Re-exports of the root are on no floor, so they are refused too.
fn check_imports(path: &str, text: &str) -> Vec<String> {
    let modules: Vec<&str> = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let Some(floor) = floor_of(modules[0]) else { return vec![format!("{path} is on no floor")] };
    let (code, tests) = code_and_tests(&text.replace(EARLIER_NAMES, ""));
    let mut names = Vec::new();
    for (code, depth) in [(&code, modules.len()), (&tests, modules.len() + 1)] {
        names.extend(names_after(code, "crate::"));
        names.extend(names_after(code, &"super::".repeat(depth)));
    }
    let is_allowed = |name: &str| name == modules[0] || floor_of(name).is_some_and(|other| other < floor);
    names.into_iter().filter(|name| !is_allowed(name)).map(|name| format!("{path} imports {name}")).collect()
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
    let wrong: Vec<_> = sources().iter().flat_map(|(path, text)| check_imports(path, text)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn an_import_that_does_not_point_down_is_found() {
    for (path, text, wanted) in [
        ("api/quota.rs", "use crate::envoy::half;", "envoy"),
        ("admission/mod.rs", "use crate::{config::{Ledger, Requests},\n    proxy::Proxy};", "proxy"),
        ("upstream/mod.rs", "fn f() { crate::http::listen() }", "http"),
        ("proxy/mod.rs", "use super::api::JsonApi;", "api"),
        ("proxy/job.rs", "pub(crate) use super::super::{limits, envoy};", "envoy"),
        ("llm/body.rs", "#[cfg(test)]\nmod tests {\nuse super::super::super::api;", "api"),
        ("answer/mod.rs", "use crate::Gateway;", "Gateway"),
        ("answer/mod.rs", "use crate::*;", "*"),
    ] {
        assert_eq!(check_imports(path, text), [format!("{path} imports {wanted}")]);
    }
    assert_eq!(check_imports("app.rs", ""), ["app.rs is on no floor"]);
    let good = "use super::api::v3;\nuse crate::{answer::{api, Style}, envoy::Outage};\n// crate::http";
    assert!(check_imports("envoy/service.rs", good).is_empty());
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
