//! Holds the floors of `admission/`, by a search of its source text. `src/lib.rs` explains them.

#[path = "../../node/tests/architecture/imports.rs"]
mod imports;

use std::assert_matches;

use imports::{Floors, code_and_tests, names_after, sources};

const FRONT_FLOORS: Floors = Floors {
    modules: &[
        &["engine"],
        &["admitted", "options", "state"],
        &["request"],
        &["task"],
        &["limiter"],
        &["memory"],
        &["mod"],
    ],
    for_tests: &[],
};

const ENGINE_FLOORS: Floors = Floors {
    modules: &[
        &["limits"],
        &["metrics", "receipts", "tools"],
        &["settings"],
        &["link"],
        &["journal", "policy"],
        &["reports"],
        &["operations", "shards"],
        &["admit"],
        &["mod"],
    ],
    for_tests: &[],
};

/// What the root of the crate re-exports from `admission/`. An import from there would hide where it points.
const FRONT_NAMES: [&str; 4] = ["Admitted", "Limiter", "LimiterError", "LimiterOptions"];

/// Checks a file as if `admission/` and its `engine/` were crates. `path` begins inside `admission/`.
fn check_imports(path: &str, text: &str) -> Vec<String> {
    let as_crate = |module: &str| {
        text.replace("crate::", "outside::").replace(&format!("outside::{module}::"), "crate::")
    };
    let mut wrong = FRONT_FLOORS.check_imports(path, &as_crate("admission"));
    if let Some(path) = path.strip_prefix("engine/") {
        wrong.extend(ENGINE_FLOORS.check_imports(path, &as_crate("admission::engine")));
    }
    let (code, _) = code_and_tests(text);
    let from_root = names_after(&code, "crate::").into_iter().filter(|name| FRONT_NAMES.contains(name));
    wrong.extend(from_root.map(|name| format!("{path} imports {name}")));
    wrong
}

#[test]
fn imports_in_the_admission_point_down() {
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        // Its own mod.rs has only re-exports.
        if let Some(path) = path.strip_prefix("admission/").filter(|path| *path != "mod.rs") {
            wrong.extend(check_imports(path, &text));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn an_import_that_does_not_point_down_is_found() {
    for (path, text, wanted) in [
        ("engine/reports/mod.rs", "use crate::admission::engine::shards::ShardRun;", "shards"),
        ("engine/shards/run.rs", "use super::super::operations::Operations;", "operations"),
        ("engine/tools/spans.rs", "use crate::admission::engine::{limits, Backing};", "Backing"),
        ("engine/settings.rs", "use crate::{Client, Limiter};", "Limiter"),
        ("task.rs", "use super::limiter::Limiter;", "limiter"),
    ] {
        let wrong = check_imports(path, text);
        assert_matches!(&wrong[..], [one] if one.ends_with(&format!("imports {wanted}")),
            "{path}: {wrong:?}");
    }
}
