//! The Rust example of the README and of the client's README.

use holdfast_client::{Amounts, CallError, Client, Request, Unit};

use crate::common::Dev;

async fn example(node: &str) -> Result<(), CallError> {
    let client = Client::connect([node]).await?; // any one node is enough
    let mut reservation = client.reserve(Request::new("acme", "chat.generate").tokens(600)).await?;
    reservation.start("op-7f3a").await?; // your id for the work, which begins now
    reservation.settle(Amounts::NONE.with(Unit::Tokens, 212)).await?; // the other 388 tokens are free again
    client.close().await;
    Ok(())
}

#[test]
fn the_readmes_show_the_code_that_books_212_tokens_on_the_demo_cluster() {
    let code: Vec<_> = include_str!("readme.rs").lines().map(str::trim).collect();
    let code = code.join("\n").replace("[node]", r#"["127.0.0.1:8081"]"#).replace("CallError, ", "");
    for page in [include_str!("../../../README.md"), include_str!("../../../client/README.md")] {
        let shown = page.split_once("```rust\n").unwrap().1.split_once("```").unwrap().0;
        for part in shown.split("\n\n") {
            assert!(code.contains(part), "{part}");
        }
    }

    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let node = dev.node(1, "client");
    tokio::runtime::Runtime::new().unwrap().block_on(example(&node)).unwrap();
    dev.until("the usage is booked", &["usage", "report", "--by", "tenant"], |report| {
        report["lines"][0]["by"]["tenant"] == "acme" && report["lines"][0].to_string().contains(":212")
    });
}
