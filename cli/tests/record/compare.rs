//! `usage compare`. The answers have the shapes of the providers' SDKs and docs.

use std::path::Path;

use holdfast_client::{Amounts, Request, Unit, usage, v1};
use serde_json::{Value, json};

use super::{PLAN, ask, assert_fails, assert_lines, run, start};
use crate::common::node::Node;

/// Books 3 000 tokens for 3 USD on `large-1`: one request, one with an unpriced fee, and an estimate with a free attempt that has no
/// answer. Returns the day of the rows.
fn book(node: &Node) -> String {
    let fee = v1::UsageItem { name: "search".into(), quantity: 1, price: None };
    let answered = v1::UsageDetails { model: "large-1".into(), price_generation: 1, ..Default::default() };
    let unpriced = v1::UsageDetails { fees: vec![fee], ..answered.clone() };
    let unanswered = v1::UsageDetails { free_attempts: 1, ..Default::default() };
    let used = Amounts::NONE.with(Unit::Tokens, 1_000).with(Unit::Micros, 1_000_000);
    node.with_client(async |client| {
        // All rows must be of one day.
        let left_ms = 86_400_000 - client.record_status().await.unwrap().now_ms % 86_400_000;
        tokio::time::sleep(std::time::Duration::from_millis(if left_ms < 20_000 { left_ms } else { 0 }))
            .await;
        for details in [answered, unpriced, unanswered] {
            let mut held =
                client.reserve(Request::new("web", "chat").model("large").tokens(1).micros(1)).await.unwrap();
            held.start("op").await.unwrap();
            held.set_details(usage::check_details(&details).unwrap());
            if details.model.is_empty() {
                held.settle_estimated(used).await.unwrap();
            } else {
                held.settle(used).await.unwrap();
            }
        }
    });
    ask(node, "usage report --by day")["lines"][0]["by"]["day"].as_str().unwrap().to_owned()
}

fn save(folder: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    std::fs::write(folder.join(name), content).unwrap();
    folder.join(name).display().to_string()
}

/// The model, the provider's figures and the difference of each line.
fn compared(node: &Node, files: &str) -> Value {
    let document = ask(node, &format!("usage compare {files}"));
    let lines = document["lines"].as_array().unwrap().iter();
    lines
        .map(|line| {
            json!([
                line["model"],
                line["provider"]["tokens"],
                line["provider"]["cost"],
                line["difference"]["cost"]
            ])
        })
        .collect()
}

#[test]
fn the_answers_of_both_providers_stand_beside_the_record() {
    let (folder, node) = start(PLAN);
    let day = book(&node);
    let (starting_at, folder) = (format!("{day}T00:00:00Z"), folder.path());
    let start = starting_at.parse::<jiff::Timestamp>().unwrap().as_second();
    let page = |name: &str, entries: Value| {
        save(folder, name, json!({"data": entries, "has_more": false}).to_string())
    };
    let openai = |name, results: Value| {
        page(name, json!([{"start_time": start, "end_time": start + 86_400, "results": results}]))
    };
    let anthropic =
        |name, results: Value| page(name, json!([{"starting_at": starting_at, "results": results}]));

    let dollars =
        |item: &str, value: Value| json!({"line_item": item, "amount": {"value": value, "currency": "usd"}});
    let costs = json!([
        dollars("large-1, input", json!(2.0000004)),
        dollars("batch | large-1, output", json!("1.2500004")),
        dollars("other", json!(5e-1))
    ]);
    let tokens = json!([{"model": "large-1", "input_tokens": 3_000, "input_cached_tokens": 900, "output_tokens": 200}]);
    let both = format!("{} {}", openai("costs", costs), openai("usage", tokens));
    assert_eq!(
        compared(&node, &both),
        json!([["large-1", 3_200, "3.250001", "0.250001"], ["other", 0, "0.500000", "0.500000"]])
    );
    let beside = "estimates: 1 (1 USD); requests with unpriced usage: 1; requests with free attempts: 1";
    let text = run(&node, &format!("usage compare {both}")).stdout;
    assert_lines(
        &text,
        &[&format!("{day} large-1 3 200 3 000 200 3.250001 USD 3 USD 0.250001 USD {beside}")],
    );
    assert_eq!(
        ask(&node, &format!("usage compare {both}"))["total"]["difference"],
        json!({"tokens": 200, "cost": "0.750001"})
    );

    let cents = json!({"model": "large-1", "amount": "300.5", "currency": "USD"});
    let created = json!({"ephemeral_1h_input_tokens": 1, "ephemeral_5m_input_tokens": 20});
    let tokens = json!({"model": "large-1", "uncached_input_tokens": 300, "cache_read_input_tokens": 4_000, "cache_creation": created, "output_tokens": 50_000});
    let wanted = json!([["large-1", 54_321, "3.005000", "0.005000"]]);
    assert_eq!(
        compared(&node, &format!("{} {}", anthropic("a", json!([cents])), anthropic("b", json!([tokens])))),
        wanted
    );
    let row = |name: &str, figures: &Value| {
        page(name, json!([{"starting_at": starting_at, "group": {"model": "large-1"}, name: figures}]))
    };
    assert_eq!(compared(&node, &format!("{} {}", row("cost", &cents), row("usage", &tokens))), wanted);

    let ungrouped =
        json!({"has_more": true, "data": [{"start_time": start, "results": [{"amount": {"value": 3}}]}]});
    let ungrouped = save(folder, "ungrouped", ungrouped.to_string());
    assert_eq!(compared(&node, &ungrouped), json!([[null, null, "3.000000", "0.000000"]]));
    let warnings = run(&node, &format!("usage compare {ungrouped}")).stderr;
    assert!(warnings.contains("is not whole") && warnings.contains("only by day"), "{warnings}");
    assert_fails(&node, &format!("usage compare {ungrouped} {ungrouped}"), 2, "name each page only once");
    assert_fails(&node, &format!("usage compare {ungrouped} --zone Asia/Tokyo"), 2, "those of UTC");
    let week = page("week", json!([{"start_time": start, "end_time": start + 7 * 86_400, "results": []}]));
    assert_fails(&node, &format!("usage compare {week}"), 2, "more than one day");
}

#[test]
fn a_table_gives_the_same_however_a_spreadsheet_has_saved_it() {
    let (folder, node) = start(PLAN);
    let day = book(&node);
    let german = day.rsplit('-').collect::<Vec<_>>().join(".");
    let clean = format!("day,model,cost\n{day},large,1000.5\n{day},large,3\n");
    let utf16 =
        format!("\u{feff}{}", clean.replace(',', "\t")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let windows = format!(
        "sep=;\r\nMärz\r\n\r\nModel;Date;Cost (USD);\r\nlarge;{german};1\u{a0}000,50;\r\n;;;\r\nlarge;{german};3\r\nTotal;;1003,5\r\n"
    );
    for content in [
        clean.clone().into_bytes(),
        clean.replace('\n', "\r").into_bytes(),
        format!("\u{feff}\"Day\",\"Model\",\"Cost\"\r\n{day}, large ,\"$1,000.50\"\r\n{day},large,$3.00")
            .into_bytes(),
        utf16,
        windows.chars().map(|char| char as u8).collect(),
    ] {
        let file = save(folder.path(), "bill.csv", &content);
        let wanted = json!([["large", null, "1003.500000", "1000.500000"]]);
        assert_eq!(compared(&node, &file), wanted, "{}", String::from_utf8_lossy(&content));
    }
    let two = save(folder.path(), "two.csv", format!("{clean}{day},small,7\n"));
    let total = ask(&node, &format!("usage compare {two} --model large"))["total"].clone();
    assert_eq!(total["difference"]["cost"], "1000.500000");
    assert_fails(&node, &format!("usage compare {two} {two}"), 2, "name each file only once");
    for (content, options, code, part) in [
        (clean.replace("1000.5", "NaN"), "", 2, "NaN"),
        (clean.replace("1000.5", "1000.5 EUR"), "", 1, "the statement is in EUR, and the record in USD"),
        (clean.replace("cost", "cost €"), "", 1, "€\\\", and the record in USD"),
        (clean.replace(&day, "2020-01-31"), "", 1, "the record has no usage on these days"),
        (clean.clone(), "--month 2020-01", 2, "has none of these days"),
        (clean.replace("1000.5", "1000,5"), "", 2, "line 2: it has more cells"),
        (clean.replace(",3", ",three").replace('\n', "\r\n\r\n"), "", 2, "line 5: "),
        ("a,b\n1,2\n".to_owned(), "", 2, "no line has the titles"),
        ("day,model,cost\n".to_owned(), "", 2, "neither costs nor tokens"),
    ] {
        let file = save(folder.path(), "wrong.csv", content);
        assert_fails(&node, &format!("usage compare {file} {options}"), code, part);
    }
}

/// The provider's cost in all, and the warnings.
fn total(node: &Node, files: &str) -> (Value, String) {
    let document = ask(node, &format!("usage compare {files}"));
    let problems =
        document["warnings"].as_array().into_iter().flatten().map(|one| one["problem"].to_string());
    (document["total"]["provider"]["cost"].clone(), problems.collect())
}

#[test]
fn a_bill_is_read_rightly_or_with_a_warning() {
    let (folder, node) = start(PLAN);
    let (day, folder) = (book(&node), folder.path());
    let start = format!("{day}T00:00:00Z").parse::<jiff::Timestamp>().unwrap().as_second();
    let page = |name: &str, days_ago: i64, has_more: bool, value: f64| {
        let start = start - days_ago * 86_400;
        let results = json!([{"line_item": "large-1, input", "amount": {"value": value}}]);
        let data = json!([{"start_time": start, "end_time": start + 86_400, "results": results}]);
        save(folder, name, json!({"data": data, "has_more": has_more}).to_string())
    };
    let [first, second, third] = [page("1", 2, true, 2.0), page("2", 1, true, 2.0), page("3", 0, false, 2.0)];
    let (later, whole) = (page("later", 0, false, 2.5), format!("{third} {first} {second}"));
    let table = |name: &str, lines: &str| {
        save(
            folder,
            name,
            format!("day,model,cost\nDAY,large-1,2\nDAY,small-1,4\n{lines}").replace("DAY", &day),
        )
    };
    for (files, cost, warning) in [
        (whole.clone(), "6", ""),
        (format!("{first} {third}"), "4", "a page is missing"),
        (format!("{whole} {later}"), "8.5", "both have"),
        (format!("{} {}", table("a", ""), table("b", "DAY,tiny-1,0")), "12", "both have"),
        (table("c", "DAY,Subtotal,6\nDAY Total,,6\n,large-1 Ergebnis,2\nDAY,All models,6\n"), "6", ""),
        (table("d", "DAY,,6\nTotal,,6\n"), "6", "line 4 has no model"),
        (table("e", "DAY,Sous-ensemble,6\n"), "12", "line 4 may be a subtotal"),
        (save(folder, "h", "day,model,token type,cost\nDAY,large-1,input,2\nDAY,large-1,total,2\nDAY,small-1,total,4\nDAY,,total,6".replace("DAY", &day)), "6", ""),
        (table("f", "DAY,tiny-1,\n"), "6", "line 4 has no cost"),
        (table("g", "DAY,,\nDAY,web search,1\n"), "7", ""),
    ] {
        let (read, warnings) = total(&node, &files);
        assert_eq!(read, format!("{:.6}", cost.parse::<f64>().unwrap()), "{files}");
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{files}: {warnings}"
        );
    }
}

/// Books 1 000 tokens for 1 USD for each request: the model that was asked for, and the details. One without a status is an estimate.
fn book_each(node: &Node, requests: &[(&str, v1::UsageDetails)]) -> String {
    let day = book(node);
    let used = Amounts::NONE.with(Unit::Tokens, 1_000).with(Unit::Micros, 1_000_000);
    node.with_client(async |client| {
        for (requested_model, details) in requests {
            let request = Request::new("shop", "chat").model(*requested_model).tokens(1).micros(1);
            let mut held = client.reserve(request).await.unwrap();
            held.start("op").await.unwrap();
            held.set_details(usage::check_details(details).unwrap());
            match details.status {
                0 => drop(held.settle_estimated(used).await.unwrap()),
                _ => drop(held.settle(used).await.unwrap()),
            }
        }
    });
    day
}

fn answer(model: &str, status: u32) -> v1::UsageDetails {
    v1::UsageDetails { model: model.into(), status, upstream: "main".into(), ..Default::default() }
}

#[test]
fn the_files_of_the_consoles_have_one_line_for_each_model() {
    let (folder, node) = start(PLAN);
    let requests = [
        ("claude-sonnet-4-5", answer("claude-sonnet-4-5-20250929", 200)),
        ("claude-sonnet-4-5", answer("claude-sonnet-4-5", 0)),
        ("claude-3-5-haiku-latest", answer("claude-3-5-haiku-latest", 0)),
        ("smart", answer("gpt-5-2025-08-07", 200)),
        ("smart", answer("smart", 0)),
        ("gpt-image-1", answer("gpt-image-1", 200)),
    ];
    let day = book_each(&node, &requests);
    let file = |name: &str, text: &str| save(folder.path(), name, text.replace("DAY", &day));
    let cost = file(
        "cost.csv",
        "usage_date_utc,model,workspace,api_key,usage_type,context_window,token_type,cost_usd,cost_type
DAY,Claude Sonnet 4.5,Default,ci,message,≤ 200k,input_no_cache,0.50,token
DAY,Claude Sonnet 4.5,Default,ci,message,≤ 200k,output,1.50,token
DAY,Claude Haiku 3.5,Default,ci,message,≤ 200k,output,1.25,token",
    );
    let tokens = file(
        "tokens.csv",
        "usage_date_utc,model_version,usage_input_tokens_no_cache,usage_input_tokens_cache_write_5m,usage_input_tokens_cache_write_1h,\
usage_input_tokens_cache_read,usage_output_tokens,web_search_count
DAY 00:00,claude-sonnet-4-5-20250929,1,20,300,4000,50000,7",
    );
    assert_eq!(
        compared(
            &node,
            &format!("{cost} {tokens} --model claude-sonnet-4-5 --model claude-3-5-haiku-latest")
        ),
        json!([
            ["Claude Haiku 3.5", 0, "1.250000", "0.250000"],
            ["claude-sonnet-4-5-20250929", 54_321, "2.000000", "0.000000"]
        ])
    );
    assert_fails(&node, &format!("usage compare {cost} --zone Asia/Tokyo"), 2, "those of UTC");

    let tokens = file(
        "completions.csv",
        "start_time,end_time,start_time_iso,end_time_iso,num_model_requests,model,input_tokens,output_tokens,input_cached_tokens,input_uncached_tokens
1,2,DAYT02:00:00+02:00,,2.0,gpt-5-2025-08-07,1500.0,500.0,400.0,1100.0
1,2,DAYT00:00:00+00:00,,,,,,,",
    );
    let cost = file(
        "costs.csv",
        "start_time_iso,amount_value,amount_currency,line_item
DAY,2,usd,\"gpt-5-2025-08-07, input\"\nDAY,0.75,usd,\"gpt-image-1 image, output\"\nDAY,0.25,usd,\"gpt-image-1 text, input\"",
    );
    assert_eq!(
        compared(&node, &format!("{cost} {tokens} --model smart --model gpt-image-1")),
        json!([
            ["gpt-5-2025-08-07", 2_000, "2.000000", "0.000000"],
            ["gpt-image-1", 0, "1.000000", "0.000000"]
        ])
    );
}

#[test]
fn what_an_upstream_may_bill_stands_beside_its_difference() {
    let (folder, node) = start(PLAN);
    let failed_over =
        v1::UsageDetails { upstream: "spare".into(), free_attempts: 1, ..answer("other-1", 200) };
    let requests = [("smart", answer("gpt-5", 200)), ("smart", failed_over), ("smart", Default::default())];
    let day = book_each(&node, &requests);
    let file = save(folder.path(), "bill.csv", format!("day,model,cost\n{day},gpt-5,3"));
    let beside = "requests with free attempts at any upstream: 1; rows without an upstream: 1 (1 USD)";
    let text = run(&node, &format!("usage compare {file} --where upstream=main")).stdout;
    assert_lines(
        &text,
        &[
            &format!("{day} gpt-5 3 USD 1 USD 2 USD {beside}"),
            // A killed gateway does not say which model has answered, so the statement may have another name for it.
            &format!("{day} large 0 USD 0 USD 0 USD rows without an upstream: 1 (1 USD)"),
            &format!("(in all) 3 USD 1 USD 2 USD {}", beside.replace("1 (1 USD)", "2 (2 USD)")),
        ],
    );
}
