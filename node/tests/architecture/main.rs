//! Checks the rules of ARCHITECTURE.md in the source text, and the links of all pages. `gateway/tests/floors.rs` checks the gateway.
#![allow(clippy::unwrap_used)]

mod crates;
mod floors;
mod imports;
mod links;
mod names;
mod services;

use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// Every Rust file at or below `location`, as a path from the root.
fn sources(location: &str) -> Vec<String> {
    let at = root().join(location);
    if at.is_file() {
        return vec![location.to_owned()];
    }
    let mut found = Vec::new();
    let entries = std::fs::read_dir(&at).unwrap_or_else(|error| panic!("{location}: {error}"));
    for entry in entries {
        let name = format!("{location}/{}", entry.unwrap().file_name().to_string_lossy());
        if root().join(&name).is_dir() {
            found.extend(sources(&name));
        } else if name.ends_with(".rs") {
            found.push(name);
        }
    }
    found.sort();
    found
}
