//! Dependencies between the crates point one way, and no manifest hides a test.

use std::collections::BTreeSet;

use toml::Table;

use crate::{root, sources};

/// Each folder with the crates that its library or program may use, without `holdfast-`. A crate uses only crates above it.
const ARROWS: &[(&str, &[&str])] = &[
    ("support/secrets", &[]),
    ("support/config", &["secrets"]),
    ("support/erased", &[]),
    ("support/open-files", &[]),
    ("support/wake-relay", &[]),
    ("support/http-client", &["open-files", "wake-relay"]),
    ("support/identities", &["config", "https"]),
    ("support/ports", &[]),
    ("support/seeds", &[]),
    ("support/sim-runtime", &[]),
    ("support/spreadsheet", &["config"]),
    ("support/tls", &["open-files", "wake-relay"]),
    ("support/yaml", &[]),
    ("ledger", &["yaml"]),
    ("proto", &["ledger"]),
    ("proto/codegen", &[]),
    ("support/ceiling", &["proto"]),
    ("support/fair", &["ledger"]),
    ("support/oidc", &["config", "https", "proto"]),
    ("client", &["ceiling", "erased", "fair", "open-files", "proto", "secrets", "tls"]),
    (
        "node",
        &[
            "ceiling",
            "config",
            "erased",
            "fair",
            "https",
            "ledger",
            "oidc",
            "open-files",
            "ports",
            "proto",
            "tls",
        ],
    ),
    ("review", &["client", "config", "proto", "spreadsheet", "yaml"]),
    ("gateway/stand-in", &["ports"]),
    (
        "gateway",
        &[
            "ceiling",
            "client",
            "config",
            "https",
            "identities",
            "oidc",
            "open-files",
            "ports",
            "proto",
            "review",
            "stand-in",
            "tls",
            "wake-relay",
        ],
    ),
    (
        "cli",
        &[
            "client",
            "config",
            "gateway",
            "https",
            "ledger",
            "node",
            "oidc",
            "open-files",
            "ports",
            "proto",
            "review",
            "spreadsheet",
            "stand-in",
            "tls",
            "yaml",
        ],
    ),
    ("jepsen-like-tests/interleavings", &["client", "ledger", "proto"]),
    ("jepsen-like-tests/porcupine", &[]),
    (
        "jepsen-like-tests",
        &[
            "client",
            "interleavings",
            "ledger",
            "node",
            "oidc",
            "porcupine",
            "ports",
            "proto",
            "sim-runtime",
            "stand-in",
        ],
    ),
    ("jepsen-like-tests/combinations", &["client", "gateway", "node", "ports", "proto", "stand-in"]),
];

fn manifest(folder: &str) -> Table {
    std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap().parse().unwrap()
}

#[test]
fn a_crate_uses_only_the_crates_of_its_row() {
    for (folder, allowed) in ARROWS {
        let manifest = manifest(folder);
        let dependencies =
            manifest.get("dependencies").into_iter().flat_map(|table| table.as_table().unwrap().keys());
        for own in dependencies.filter_map(|name| name.strip_prefix("holdfast-")) {
            assert!(allowed.contains(&own), "{folder} must not depend on holdfast-{own}");
        }
    }
}

#[test]
fn every_library_has_a_row() {
    let workspace = manifest(".");
    let dependencies = workspace["workspace"]["dependencies"].as_table().unwrap().values();
    for folder in dependencies.filter_map(|dependency| dependency.get("path")?.as_str()) {
        assert!(ARROWS.iter().any(|(known, _)| *known == folder), "{folder} needs a row in {}", file!());
    }
}

/// A feature that only a test turns on would make `cargo test` compile the program's crates a second time.
#[test]
fn the_program_and_the_tests_share_one_build() {
    let features = |edges: &str| {
        let mut tree = std::process::Command::new(env!("CARGO"));
        tree.current_dir(root()).args([
            "tree",
            "--frozen",
            "--workspace",
            "--prefix=none",
            "--format={p} [{f}]",
        ]);
        let output = tree.args(["--edges", edges]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect::<BTreeSet<_>>()
    };
    let changed: Vec<_> = features("no-dev").difference(&features("normal,build,dev")).cloned().collect();
    assert!(
        changed.is_empty(),
        "tests add features to {changed:?}: add them to jepsen-like-tests/Cargo.toml too"
    );
}

/// `test = false` and `doctest = false` save the build of an empty program. A test that is added there later would never run.
#[test]
fn a_target_whose_tests_are_not_built_has_none() {
    for (folder, _) in ARROWS {
        let manifest = manifest(folder);
        let programs = manifest.get("bin").and_then(toml::Value::as_array).into_iter().flatten();
        let programs = programs.map(|program| (program, program["path"].as_str().unwrap()));
        for (target, directory) in programs.chain(manifest.get("lib").map(|library| (library, "src"))) {
            for (key, marks) in [("test", ["#[test]", "#[tokio::test"]), ("doctest", ["/// ```", "//! ```"])]
            {
                if target.get(key).and_then(toml::Value::as_bool) != Some(false) {
                    continue;
                }
                for file in sources(&format!("{folder}/{directory}")) {
                    let text = std::fs::read_to_string(root().join(&file)).unwrap();
                    let count = |mark: &str| text.matches(mark).count();
                    // A block of plain text has two marks, and is no test.
                    let plain = if key == "doctest" { 2 * count("```text") } else { 0 };
                    let found = marks.map(count).iter().sum::<usize>();
                    assert!(
                        found <= plain,
                        "{file} has a test: remove `{key} = false` from {folder}/Cargo.toml"
                    );
                }
            }
        }
    }
}
