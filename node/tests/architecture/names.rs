//! Who may name what.
//!
//! The check is a text search for names in the sources. It finds accidental uses, not every possible violation.

use crate::{root, sources};

/// A rule, with a function that finds lines which break it.
struct Rule {
    sentence: &'static str,
    /// Files and directories that the rule covers, from the root of the workspace.
    locations: &'static [&'static str],
    /// Files and directories in `locations` that are exceptions.
    allowed: &'static [&'static str],
    breaks: fn(&str) -> bool,
    /// Examples of lines that break the rule, and below of lines that do not. They test the rule itself.
    bad: &'static [&'static str],
    good: &'static [&'static str],
}

const EVERYWHERE: &[&str] =
    &["ledger", "proto", "client", "node", "gateway", "cli", "support", "jepsen-like-tests"];

const RULES: &[Rule] = &[
    Rule {
        sentence: "only node/src/raft/ names an openraft type",
        locations: EVERYWHERE,
        allowed: &["node/src/raft/"],
        breaks: |line| ["openraft::", "use openraft;", "use openraft as"].iter().any(|name| has(line, name)),
        bad: &["use openraft::Raft;", "fn f(e: &openraft::errors::Fatal) {}", "pub use openraft as raft;"],
        good: &["use openraft_rt::AsyncRuntime;", "openraft_rt_tokio::TokioRuntime", "// openraft::Raft"],
    },
    Rule {
        sentence: "only node/src/storage/ touches a file",
        locations: &["node/src"],
        // The disk for tests of real processes reads its orders from a file.
        allowed: &["node/src/storage/", "node/src/testing/faulty_disk.rs"],
        breaks: |line| {
            ["fs::", "File::", "OpenOptions", "std::fs", "sled::"].iter().any(|name| has(line, name))
        },
        bad: &[
            "use std::fs::File;",
            "tokio::fs::read(path)",
            "fs::write(a, b)",
            "File::open(path)",
            "use std::fs;",
        ],
        good: &["SnapshotFile::open(store)", "pub(super) files: Arc<SnapshotFiles>,", "/// std::fs::File"],
    },
    Rule {
        sentence: "only node/src/clock/mod.rs reads the wall clock",
        locations: &["ledger/src", "proto/src", "node/src"],
        allowed: &["node/src/clock/mod.rs"],
        breaks: |line| {
            let names =
                ["SystemTime", "UNIX_EPOCH", "Timestamp::now", "Zoned::now", "Utc::now", "Local::now"];
            names.iter().any(|name| has(line, name))
        },
        bad: &["SystemTime::now()", "jiff::Timestamp::now()", "since(std::time::UNIX_EPOCH)"],
        good: &["R::Instant::now()", "clock.now_ms()"],
    },
    Rule {
        sentence: "only support/tls/ and support/http-client/ name a type of rustls",
        locations: EVERYWHERE,
        allowed: &["support/tls/", "support/http-client/"],
        breaks: |line| ["rustls::", "webpki::", "rcgen::"].iter().any(|name| has(line, name)),
        bad: &[
            "use rustls::ServerConfig;",
            "fn f(c: &tokio_rustls::rustls::Error) {}",
            "rcgen::KeyPair::generate()",
        ],
        good: &["use holdfast_tls::Certificates;", "hyper_rustls::HttpsConnector", "// rustls::Error"],
    },
    Rule {
        sentence: "what runs in the simulator takes tasks, time and randomness from the runtime type",
        locations: &[
            "node/src/propose",
            "node/src/raft",
            "node/src/peers",
            "node/src/membership",
            "node/src/guards",
            "node/src/testing",
            "node/src/tasks",
            "node/src/handle.rs",
            "node/src/start.rs",
            "node/src/replica",
            "node/src/clock",
            "node/src/storage",
        ],
        // The transport over gRPC, the threads of the log and the history index, and tests.
        allowed: &[
            "node/src/peers/grpc.rs",
            "node/src/raft/storage/suite.rs",
            "node/src/storage/log/thread.rs",
            "node/src/storage/history/",
        ],
        breaks: |line| {
            let names = ["tokio::", "std::thread", "thread::spawn", "rand::rng", "rand::random"];
            names.iter().any(|name| has(line, name)) || has(line, "std::time::") && line.contains("Instant")
        },
        bad: &[
            "tokio::spawn(task)",
            "use std::time::{Duration, Instant};",
            "std::thread::sleep(pause)",
            "rand::random()",
        ],
        good: &[
            "R::spawn(task)",
            "use std::time::Duration;",
            "R::thread_rng().random()",
            "use openraft_rt_tokio::x;",
        ],
    },
    Rule {
        sentence: "what runs Raft knows neither the ports nor the process",
        locations: &[
            "node/src/raft",
            "node/src/peers",
            "node/src/membership",
            "node/src/guards",
            "node/src/propose",
            "node/src/tasks",
            "node/src/handle.rs",
            "node/src/start.rs",
        ],
        allowed: &[],
        breaks: |line| uses(line, &["api", "http", "serve", "webhooks"]),
        bad: &["use crate::api::Context;", "crate::serve::run()"],
        good: &["use crate::replica::Replica;"],
    },
    Rule {
        sentence: "the node does not use its test machinery",
        locations: &["node/src"],
        // The machinery itself, the disk that a debug build may ask for, and tests.
        allowed: &["node/src/testing/", "node/src/serve/data.rs", "node/src/raft/storage/suite.rs"],
        // An indented line is in a module of tests.
        breaks: |line| !line.starts_with(' ') && uses(line, &["testing"]),
        bad: &["use crate::testing::SimDisk;"],
        good: &["    use crate::testing::SimDisk;"],
    },
    Rule {
        sentence: "the ledger adds up numbers only with a check for overflows",
        locations: &["ledger/src"],
        allowed: &[],
        // The lint in `ledger/src/lib.rs` finds operators, but not these methods. A table's `sum` is its hash.
        breaks: |line| {
            [").sum()", ".sum::<", ".product(", ".pow("].iter().any(|name| code(line).contains(name))
        },
        bad: &["rows.map(debt).sum()", "legs.sum::<u32>()", "10_u64.pow(digits)"],
        good: &["rows.map(debt).exact_sum()", "self.lineages.sum()", "10_u64.checked_pow(digits)"],
    },
    Rule {
        sentence: "the ledger knows no clock, randomness, async, disk, network, protobuf, floats or hash order",
        locations: &["ledger/src", "support/yaml/src"],
        allowed: &[],
        breaks: |line| {
            let names = [
                "std::time",
                "std::fs",
                "std::net",
                "std::thread",
                "std::env",
                "tokio",
                "rand::",
                "prost",
                "tonic",
                "async",
                "HashMap",
                "HashSet",
                "RandomState",
                "f32",
                "f64",
            ];
            names.iter().any(|name| word(line, name))
        },
        bad: &[
            "use std::collections::HashMap;",
            "let ratio = used as f64;",
            "async fn apply() {}",
            "rand::random()",
        ],
        good: &["hashbrown::HashTable<u32>", "let brand::new", "use std::collections::BTreeMap;"],
    },
];

/// Whether `line` names one of these modules of its crate.
fn uses(line: &str, modules: &[&str]) -> bool {
    modules.iter().any(|module| word(line, &format!("crate::{module}")))
}

/// Whether `line` contains `name`, but not as the end of a longer name.
fn has(line: &str, name: &str) -> bool {
    let line = code(line);
    let mut from = 0;
    while let Some(at) = line[from..].find(name).map(|at| at + from) {
        if !line[..at].ends_with(is_part_of_a_name) {
            return true;
        }
        from = at + name.len();
    }
    false
}

/// Whether `line` contains `name` as a whole name.
fn word(line: &str, name: &str) -> bool {
    let line = code(line);
    let mut from = 0;
    while let Some(at) = line[from..].find(name).map(|at| at + from) {
        let after = &line[at + name.len()..];
        let ends = name.ends_with(':') || !after.starts_with(is_part_of_a_name);
        if !line[..at].ends_with(is_part_of_a_name) && ends {
            return true;
        }
        from = at + name.len();
    }
    false
}

fn is_part_of_a_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The line without its comment.
fn code(line: &str) -> &str {
    line.split("//").next().unwrap_or_default()
}

fn violations(rule: &Rule) -> Vec<String> {
    let mut found = Vec::new();
    for file in rule.locations.iter().flat_map(|location| sources(location)) {
        if file == file!() || rule.allowed.iter().any(|allowed| file.starts_with(allowed)) {
            continue;
        }
        let text = std::fs::read_to_string(root().join(&file)).unwrap();
        let broken = text.lines().enumerate().filter(|(_, line)| (rule.breaks)(line));
        found.extend(broken.map(|(at, line)| format!("{file}:{}: {}", at + 1, line.trim())));
    }
    found
}

#[test]
fn every_sentence_is_kept() {
    let broken: Vec<String> = RULES
        .iter()
        .flat_map(|rule| violations(rule).into_iter().map(|at| format!("{}: {at}", rule.sentence)))
        .collect();
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

#[test]
fn every_sentence_can_be_broken() {
    for rule in RULES {
        for line in rule.bad {
            assert!((rule.breaks)(line), "{}: {line:?} was not found", rule.sentence);
        }
        for line in rule.good {
            assert!(!(rule.breaks)(line), "{}: {line:?} was found", rule.sentence);
        }
    }
}

/// An exception for a file that no longer exists must be removed.
#[test]
fn every_exception_exists() {
    for allowed in RULES.iter().flat_map(|rule| rule.allowed) {
        assert!(root().join(allowed).exists(), "{allowed} is allowed something and does not exist");
    }
}
