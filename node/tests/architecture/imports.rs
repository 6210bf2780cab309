//! Finds imports that do not point down, by a search of the source text. The node, the gateway and the client include
//! this file.

use std::fs;
use std::path::{Path, PathBuf};

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// A folder of this crate, and all below it.
fn folders(top: &Path) -> Vec<PathBuf> {
    let below = entries(top).into_iter().filter(|path| path.is_dir()).flat_map(|path| folders(&path));
    below.chain([top.to_owned()]).collect()
}

/// The files in `src/` that are not generated: their paths from there, and their text.
pub fn sources() -> Vec<(String, String)> {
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
pub fn code_and_tests(text: &str) -> (String, String) {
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
pub fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let starts = code.match_indices(prefix).filter(|(at, _)| !code[..*at].ends_with(is_in_name));
    starts.flat_map(|(at, _)| first_names(&code[at + prefix.len()..])).collect()
}

/// The modules of a crate, from the lowest floor up. A module imports only from lower floors.
pub struct Floors {
    pub modules: &'static [&'static [&'static str]],
    /// The modules that tests on any floor may import.
    pub for_tests: &'static [&'static str],
}

impl Floors {
    fn floor_of(&self, module: &str) -> Option<usize> {
        self.modules.iter().position(|floor| floor.contains(&module))
    }

    /// What a file takes from the root of the crate, and must not. Re-exports of the root are on no floor, so they are refused too.
    pub fn check_imports(&self, path: &str, text: &str) -> Vec<String> {
        let modules: Vec<&str> = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let Some(floor) = self.floor_of(modules[0]) else { return vec![format!("{path} is on no floor")] };
        let (code, tests) = code_and_tests(text);
        let is_test = path.ends_with("/tests.rs") || path.ends_with("/suite.rs");
        let mut wrong = Vec::new();
        for (code, depth, is_test) in [(&code, modules.len(), is_test), (&tests, modules.len() + 1, true)] {
            let names = [names_after(code, "crate::"), names_after(code, &"super::".repeat(depth))].concat();
            let is_allowed = |name: &str| {
                let is_below = self.floor_of(name).is_some_and(|other| other < floor);
                is_below || name == modules[0] || is_test && self.for_tests.contains(&name)
            };
            wrong.extend(names.into_iter().filter(|name| !is_allowed(name)));
        }
        wrong.into_iter().map(|name| format!("{path} imports {name}")).collect()
    }
}
