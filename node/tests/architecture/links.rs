//! The pages lead where they say.

use std::path::{Path, PathBuf};

use crate::root;

/// The lines of a page outside of its code blocks.
fn prose(page: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(page).unwrap();
    let (mut lines, mut is_code) = (Vec::new(), false);
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// The end of an address that leads to a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn pages() -> Vec<PathBuf> {
    // The pages for developers lie beside the code.
    let beside =
        ["", "client", "gateway", "jepsen-like-tests", "ledger", "node"].map(|name| root().join(name));
    let files = beside.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap());
    let mut pages: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    pages.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    let mut folders = vec![root().join("docs")];
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages
}

#[test]
fn links_between_pages_lead_to_a_file_and_a_heading() {
    let mut wrong = Vec::new();
    for page in &pages() {
        let text = prose(page).join("\n");
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let leads_to = |line: &String| line.starts_with('#') && anchor(line) == heading;
            if !target.exists() || (!heading.is_empty() && !prose(&target).iter().any(leads_to)) {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn paths_of_the_repository_in_pages_exist() {
    let tops = [
        "ledger",
        "proto",
        "client",
        "node",
        "gateway",
        "cli",
        "support",
        "jepsen-like-tests",
        "sdk",
        "scripts",
        "docs",
    ];
    let is_path = |text: &&str| {
        let is_plain =
            text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "/._-".contains(c));
        is_plain && text.split_once('/').is_some_and(|(top, _)| tops.contains(&top))
    };
    let mut wrong = Vec::new();
    for page in pages() {
        let text = prose(&page).join("\n");
        let missing =
            text.split('`').skip(1).step_by(2).filter(is_path).filter(|path| !root().join(path).exists());
        wrong.extend(missing.map(|path| format!("{}: {path}", page.display())));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn the_tests_and_checkers_of_the_guarantees_exist() {
    let read = |path: &str| std::fs::read_to_string(root().join(path)).unwrap();
    let directories = ["cli/tests", "gateway/tests", "node/tests", "jepsen-like-tests/tests"];
    let tests: String = directories.into_iter().flat_map(crate::sources).map(|path| read(&path)).collect();
    let page = read("docs/concepts/guarantees.md");
    let (checkers, invariants) = (read("TESTING.md"), read("ledger/INVARIANTS.md"));
    let cells = page.lines().filter_map(|row| row.strip_suffix(" |")?.rsplit(" | ").next());
    let cells = cells.filter(|cell| cell.starts_with("the test") || cell.starts_with("the checker"));
    let names: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(names.len() > 20, "{names:?}");
    for name in names {
        let is_checker =
            checkers.contains(&format!("\n| `{name}` |")) || invariants.contains(&format!(" | `{name}` | "));
        assert!(is_checker || tests.contains(&format!("fn {name}(")), "{name}");
    }
}
