//! The form of logs: JSON, and no debug text of Rust.

use std::path::Path;

use serde_json::Value;

use super::site::Site;

/// The first piece of Rust's debug text in a line.
fn debug_text(line: &str) -> Option<&str> {
    let known = ["Some(", "Ok(", "Err(", "=None", " None", "b\"", "Error("].into_iter().find(|mark| {
        line.match_indices(mark).any(|(at, _)| !mark.starts_with('b') || line[..at].ends_with('('))
    });
    let is_type = |word: &&str| word.starts_with(char::is_uppercase) && word.contains(char::is_lowercase);
    let opened = line.match_indices(" { ").chain(line.match_indices('('));
    let mut names = opened.filter_map(|(at, _)| line[..at].rsplit(|c: char| !c.is_alphanumeric()).next());
    known.or_else(|| names.find(is_type))
}

/// Checks a log for people.
pub fn check_text(log: &str) {
    assert!(!log.is_empty());
    for line in log.lines() {
        assert_eq!(debug_text(line), None, "{line}");
    }
}

/// Checks a log in JSON, and returns its last line.
pub fn check_json(log: &str) -> Value {
    let read = |line: &str| {
        let object: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(["level", "target", "message"].iter().all(|name| object[name].is_string()), "{line}");
        object["time"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap();
        assert_eq!(debug_text(line), None, "{line}");
        object
    };
    log.lines().map(read).collect::<Vec<_>>().pop().unwrap()
}

#[test]
fn debug_text_is_found() {
    for bad in ["at=Some(3)", "duty=Promote(4)", "Os { code: 2 }", "to: Addresses { peer: 1 }", "last=None"] {
        assert!(debug_text(bad).is_some(), "{bad}");
    }
    assert_eq!(
        debug_text("Connection refused (os error 111) request{trace_id=1} members=[{ id = 1 }]"),
        None
    );
}

/// The calls of log macros in a source text that format a value with `Debug`.
fn calls_with_debug(source: &str) -> Vec<&str> {
    let starts = ["trace!(", "debug!(", "info!(", "warn!(", "error!("].into_iter();
    let calls = starts.flat_map(|start| source.match_indices(start)).map(|(at, _)| {
        let mut depth = 0;
        let end = source[at..].find(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            c == ')' && depth == 0
        });
        &source[at..at + end.unwrap_or_default()]
    });
    calls.filter(|call| ["?}", " ?", "(?"].iter().any(|mark| call.contains(mark))).collect()
}

fn check_sources(folder: &Path, found: &mut Vec<String>) {
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            check_sources(&path, found);
        } else if path.extension().is_some_and(|end| end == "rs") && !path.ends_with(file!()) {
            let source = std::fs::read_to_string(&path).unwrap();
            found.extend(calls_with_debug(&source).iter().map(|call| format!("{}: {call}", path.display())));
        }
    }
}

#[test]
fn no_line_of_a_log_is_formatted_with_debug() {
    let sample = "info!(?duty, \"a\"); warn!(at = f(1), \"{b:?}\"); info!(%c, \"why?\"); d(?e)";
    assert_eq!(calls_with_debug(sample).len(), 2);
    let mut found = Vec::new();
    for folder in ["cli/src", "client/src", "gateway/src", "node/src", "support"] {
        check_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder), &mut found);
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn a_fatal_error_is_the_last_line_of_a_log_in_json() {
    let site = Site::new("test");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for (command, more, code, says) in [
        ("serve", "node_id = 0\nno_key = 1".to_owned(), 6, "no_key"),
        ("gateway", "no_key = 1".to_owned(), 6, "no_key"),
        ("gateway", format!("log_level = \"off\"\nlisten = {address:?}"), 1, address.as_str()),
    ] {
        let config = format!("\u{feff}log_format = \"json\"\r\n{more}");
        let (ended, log) = site.start(command, command, &config, &[], &[]).ended();
        let last = check_json(&log);
        assert_eq!(
            (ended, &last["code"], &last["level"]),
            (Some(code), &code.into(), &"ERROR".into()),
            "{log}"
        );
        assert!(last["message"].as_str().unwrap().contains(says), "{log}");
    }
    let (code, log) = site.start("serve", "wrong", "log_format = \"xml\"", &[], &[]).ended();
    assert!(code == Some(6) && log.contains("log_format") && log.contains("json"), "{log}");
}
