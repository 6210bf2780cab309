//! The Rust example of client/README.md.

use std::error::Error;
use std::path::Path;

use holdfast_client::{Client, Limiter, LimiterOptions, Request, Usage};

use crate::common::Dev;

async fn example(node: &str, data_dir: &Path) -> Result<(), Box<dyn Error>> {
    let nodes = Client::builder([node]); // any one node is enough
    let limiter = Limiter::open(nodes, LimiterOptions::new("chat-1", data_dir)).await?;

    // Hold the price of 12 input tokens and up to 588 output tokens.
    let request = Request::new("acme", "chat.generate").model("large").estimate(12, 588);
    let admitted = limiter.admit(request).await?; // fails if a budget has too little left
    admitted.meter().record(Usage::new("large", 12, 200)); // from the model's response
    admitted.finish().await; // books 212 tokens and 0.011368 CNY, and frees the rest
    limiter.close().await;
    Ok(())
}

#[test]
fn the_clients_readme_shows_the_code_that_books_212_tokens_on_the_demo_cluster() {
    let code: Vec<_> = include_str!("readme.rs").lines().map(str::trim).collect();
    let code = code.join("\n").replace("[node]", r#"["127.0.0.1:8081"]"#);
    let code = code.replace("data_dir", r#""chat-1.data""#);
    let page = include_str!("../../../client/README.md");
    let shown = page.split_once("```rust\n").unwrap().1.split_once("```").unwrap().0;
    for part in shown.split("\n\n") {
        assert!(code.contains(part), "{part}");
    }

    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let node = dev.node(1, "client");
    tokio::runtime::Runtime::new().unwrap().block_on(example(&node, &folder.path().join("limiter"))).unwrap();
    dev.until("the usage is booked", &["usage", "report", "--by", "tenant"], |report| {
        let line = report["lines"][0].to_string();
        report["lines"][0]["by"]["tenant"] == "acme" && line.contains(":212") && line.contains("11368")
    });
}
