//! How the console's files are served. scripts/clients.d/console uses them in a browser.

use std::fs;
use std::path::Path;

use holdfast_gateway::AccessMode;

use crate::client::Answer;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 5000, every: day } }\n";

/// The files in the console's folder `assets`, by their paths from there, with their text.
fn assets() -> Vec<(String, String)> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/api/console/assets");
    let (mut folders, mut found) = (vec![top.clone()], Vec::new());
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else {
                let name = path.strip_prefix(&top).unwrap().to_str().unwrap().to_owned();
                found.push((name, fs::read_to_string(path).unwrap()));
            }
        }
    }
    assert!(found.len() > 30, "the files were not found");
    found
}

async fn closed_gateway(world: &World) -> RunningGateway {
    world.gateway("a", |config| (config.dev_identity, config.access.mode) = (false, AccessMode::Closed)).await
}

fn assert_strict(answer: &Answer, path: &str) {
    let header = |name: &str| answer.headers.get(name).map_or("", |value| value.to_str().unwrap());
    let policy: Vec<&str> = header("content-security-policy").split("; ").collect();
    for rule in [
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "connect-src 'self'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
    ] {
        assert!(policy.contains(&rule), "{path}: {policy:?} lacks {rule}");
    }
    let others =
        ["x-content-type-options", "x-frame-options", "referrer-policy", "cache-control"].map(header);
    assert_eq!(others, ["nosniff", "DENY", "no-referrer", "no-cache"], "{path}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_file_is_served_with_strict_headers_and_without_a_credential() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = closed_gateway(&world).await;
    let page = gateway.get("/console/", &[]).await;
    assert_eq!(
        (page.status.as_u16(), page.headers["content-type"].to_str().unwrap()),
        (200, "text/html; charset=utf-8")
    );
    assert_strict(&page, "/console/");

    for (name, text) in assets() {
        let answer = gateway.get(&format!("/console/assets/{name}"), &[]).await;
        assert_eq!(answer.status, 200, "add {name} to src/api/console/files.rs");
        assert!(answer.text == text, "{name} has another text");
        assert_strict(&answer, &name);
        let wanted = match name.rsplit('.').next().unwrap() {
            "js" => "text/javascript; charset=utf-8",
            "css" => "text/css; charset=utf-8",
            _ => "image/svg+xml",
        };
        assert_eq!(answer.headers["content-type"], wanted, "{name}");
        assert!(page.text.contains(&format!("href=\"assets/{name}\"")), "the page does not name {name}");
    }

    let short = gateway.get("/console", &[]).await;
    assert_eq!((short.status.as_u16(), short.headers["location"].to_str().unwrap()), (308, "console/"));
    for path in ["nothing.js", "../mod.rs", "%2e%2e/files.rs", "app", "%ff"] {
        assert_eq!(gateway.get(&format!("/console/assets/{path}"), &[]).await.status, 404, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_browser_has_is_not_sent_again() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = closed_gateway(&world).await;
    let first = gateway.get("/console/assets/main.js", &[]).await;
    let etag = first.headers["etag"].to_str().unwrap();
    for known in [etag.to_owned(), format!("\"earlier\", W/{etag}")] {
        let again = gateway.get("/console/assets/main.js", &[("if-none-match", &known)]).await;
        assert_eq!((again.status.as_u16(), again.text.as_str()), (304, ""), "{known}");
        assert_eq!(again.headers["etag"], etag);
        assert_strict(&again, "main.js");
    }
    assert_eq!(gateway.get("/console/", &[("if-none-match", etag)]).await.status, 200);
}

/// Not every browser enforces the policy's rule against markup from text.
#[test]
fn the_scripts_write_no_markup_and_name_no_other_host() {
    for (name, text) in assets() {
        for way in
            ["innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval(", "Function(", "srcdoc"]
        {
            assert!(!text.contains(way), "{name} has {way}");
        }
        assert!(text.split("://").skip(1).all(|address| address.starts_with("www.w3.org/")), "{name}");
    }
}
