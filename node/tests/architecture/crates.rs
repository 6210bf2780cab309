//! Dependencies between the crates point one way.

use toml::Table;

use crate::root;

/// Each folder with the crates that its library or program may use, without `holdfast-`. A crate uses only crates above it.
const ARROWS: &[(&str, &[&str])] = &[
    ("support/config", &[]),
    ("support/http-client", &[]),
    ("support/ports", &[]),
    ("support/tls", &[]),
    ("support/yaml", &[]),
    ("ledger", &["yaml"]),
    ("proto", &["ledger"]),
    ("proto/codegen", &[]),
    ("support/ceiling", &["proto"]),
    ("support/oidc", &["config", "https", "proto"]),
    ("client", &["proto", "tls"]),
    ("node", &["ceiling", "config", "https", "ledger", "oidc", "proto", "tls"]),
    ("gateway/stand-in", &[]),
    ("gateway", &["ceiling", "client", "config", "https", "oidc", "proto", "stand-in", "tls", "yaml"]),
    ("cli", &["client", "config", "gateway", "ledger", "node", "ports", "proto", "stand-in", "tls", "yaml"]),
    ("jepsen-like-tests/interleavings", &["client", "ledger", "proto"]),
    ("jepsen-like-tests", &["client", "interleavings", "ledger", "node", "ports", "proto", "stand-in"]),
];

fn manifest(folder: &str) -> Table {
    std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap().parse().unwrap()
}

#[test]
fn a_crate_uses_only_the_crates_of_its_row() {
    for (folder, allowed) in ARROWS {
        let manifest = manifest(folder);
        let dependencies = manifest["dependencies"].as_table().unwrap().keys();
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
