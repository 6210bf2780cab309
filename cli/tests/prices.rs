//! `holdfast prices`: from a price list to a plan.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use crate::common::{Answer, program};

const LIST: &str = r#"{
  "big": {"litellm_provider": "maker", "input_cost_per_token": 1.25e-06, "output_cost_per_token": 1e-05,
          "cache_creation_input_token_cost": 1.5e-06},
  "small": {"litellm_provider": "maker", "input_cost_per_token": 5e-07, "output_cost_per_token": 2e-06},
  "film": {"litellm_provider": "maker", "mode": "video_generation", "output_cost_per_second": 0.4}
}"#;

const PLAN: &str = "schema: admissionBudget.v1 # ours\ncurrency: EUR\nroutes:\n  - name: chat\nlimits: {}\nprices:\n  models:\n    \
                    # by contract\n    own: { input: 1 EUR, output: 1 EUR }\n    big: { input: 9 EUR, output: 9 EUR } # old\n  \
                    unknown: refuse\n";

fn import(list: &Path, args: &[&str]) -> Answer {
    let mut command = program();
    command.args(["prices", "import", "--replace=*"]).arg(list).args(args).stdin(Stdio::null());
    Answer::of(command.output().unwrap())
}

pub fn read_without_marks(file: &Path) -> String {
    let plan = std::fs::read_to_string(file).unwrap();
    plan.lines()
        .filter(|line| !line.starts_with("# From the price list"))
        .map(|line| format!("{}\n", line.split(" # imported ").next().unwrap()))
        .collect()
}

#[test]
fn a_list_becomes_the_prices_of_a_plan() {
    let folder = tempfile::tempdir().unwrap();
    let list = folder.path().join("list.json");
    // As PowerShell saves a download.
    let utf16: Vec<u8> = format!("\u{feff}{LIST}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&list, utf16).unwrap();
    let expected = "prices:\n  models:\n    \
                    big: { input: 1.25 USD, output: 10 USD, cache_write: 1.50 USD } # imported 35262f\n    \
                    small: { input: 0.50 USD, output: 2 USD } # imported 2374cb\n";
    let answer = import(&list, &[]);
    assert_eq!((answer.code, answer.stdout.as_str()), (0, expected), "{}", answer.stderr);
    let left_out =
        "1 model left out: no price for what the gateway counts (film)\n  output_cost_per_second: 1 model\n";
    assert_eq!(answer.stderr, left_out);

    let document = import(&list, &["--provider", "Maker", "--json"]).document();
    assert_eq!((&document["models"], &document["document"]), (&2.into(), &expected.into()));
    assert_eq!(document["notes"][0]["models"][0]["detail"], "output_cost_per_second");
    assert_eq!(document["notes"][0]["fields"]["output_cost_per_second"], 1);

    let mut child = program()
        .args(["prices", "import", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(LIST.as_bytes()).unwrap();
    assert_eq!(Answer::of(child.wait_with_output().unwrap()).stdout, expected);
}

#[test]
fn prices_go_into_a_plan_file_and_the_rest_stays() {
    let folder = tempfile::tempdir().unwrap();
    let [list, file, link] = ["list.json", "plan.yaml", "link.yaml"].map(|name| folder.path().join(name));
    std::fs::write(&list, LIST).unwrap();
    std::fs::write(&file, PLAN).unwrap();
    std::os::unix::fs::symlink(&file, &link).unwrap();
    let into = ["--into", link.to_str().unwrap(), "--rate", "0.5"];
    let answer = import(&list, &into);
    assert_eq!(answer.code, 0, "{}", answer.stderr);
    assert!(answer.stdout.ends_with("2 of 2 prices are new or changed\n"), "{}", answer.stdout);
    let old = "    big: { input: 9 EUR, output: 9 EUR } # old\n";
    let new = "    big: { input: 0.625 EUR, output: 5 EUR, cache_write: 0.75 EUR } # old\n    \
               small: { input: 0.25 EUR, output: 1 EUR }\n";
    assert_eq!(read_without_marks(&file), PLAN.replace(old, new));
    assert!(link.is_symlink());
    assert_eq!(import(&list, &[&into[..], &["--json"]].concat()).document()["changed"], 0);
    let names: Vec<_> =
        std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names.len(), 3, "{names:?}");
}

#[test]
fn fees_and_factors_that_the_list_lacks_stay() {
    let folder = tempfile::tempdir().unwrap();
    let [list, file] = ["list.json", "plan.yaml"].map(|name| folder.path().join(name));
    let own = "each: { file_search_requests: 0.002 EUR }, discount: { batch: 50% }, when: { inference_geo=us: 110% }";
    std::fs::write(&list, LIST).unwrap();
    std::fs::write(&file, PLAN.replace("output: 9 EUR }", &format!("output: 9 EUR, {own} }}"))).unwrap();
    let into = ["--into", file.to_str().unwrap(), "--rate", "1", "--json"];
    assert_eq!(import(&list, &into).document()["changed"], 2);
    let plan = std::fs::read_to_string(&file).unwrap();
    assert!(plan.contains(&format!("output: 10 EUR, cache_write: 1.50 EUR, {own} }}")), "{plan}");
    assert_eq!(import(&list, &into).document()["changed"], 0);
}

#[test]
fn tables_and_prices_of_long_prompts_that_the_list_lacks_stay() {
    let folder = tempfile::tempdir().unwrap();
    let [list, file] = ["list.json", "plan.yaml"].map(|name| folder.path().join(name));
    let above = "above: { 200000: { input: 18 EUR, output: 27 EUR } }";
    let flex = "service_tier=flex: { input: 0.50 EUR, output: 3 EUR, cached: 0.01 EUR }";
    std::fs::write(&list, LIST).unwrap();
    let own = format!("output: 9 EUR, {above}, when: {{ {flex} }} }}");
    std::fs::write(&file, PLAN.replace("output: 9 EUR }", &own)).unwrap();
    let into = ["--into", file.to_str().unwrap(), "--rate", "1", "--json"];
    let document = import(&list, &into).document();
    let plan = std::fs::read_to_string(&file).unwrap();
    assert!(plan.contains("output: 10 EUR") && plan.contains(above) && plan.contains(flex), "{plan}");
    assert!(document["notes"].to_string().contains("not_listed"), "{document}");
    assert_eq!(import(&list, &into).document()["changed"], 0);
}

#[test]
fn a_retired_model_gets_its_price_if_the_pattern_of_its_family_is_lower() {
    let folder = tempfile::tempdir().unwrap();
    let [list, file] = ["list.json", "plan.yaml"].map(|name| folder.path().join(name));
    let entries = r#"    "claude-opus-*": { input: 2 EUR, output: 10 EUR }
    "claude-sonnet-*": { input: 9 EUR, output: 9 EUR }
    claude-opus-4: { input: 1 EUR, output: 1 EUR }
  unknown:"#;
    std::fs::write(&file, PLAN.replace("  unknown:", entries)).unwrap();
    let import_from = |provider: &str| {
        std::fs::write(&list, LIST.replace("maker", provider)).unwrap();
        let answer = import(&list, &["--into", file.to_str().unwrap(), "--rate", "0.5"]);
        assert_eq!(answer.code, 0, "{}", answer.stderr);
        std::fs::read_to_string(&file).unwrap()
    };
    assert!(!import_from("openai").contains("claude-opus-4-1"));

    let plan = import_from("anthropic");
    assert!(plan.contains("claude-opus-4-1: { input: 7.50 EUR, output: 37.50 EUR,"), "{plan}");
    assert!(plan.contains("claude-opus-4: { input: 1 EUR,"), "{plan}");
    assert!(!plan.contains("claude-sonnet-4") && !plan.contains("-2025"), "{plan}");
    assert_eq!(import_from("anthropic"), plan);
}

#[test]
fn a_date_gets_an_entry_only_for_a_price_of_its_own() {
    let price = |input: f64, output: f64| {
        serde_json::json!({
            "litellm_provider": "maker", "input_cost_per_token": input, "output_cost_per_token": output, "output_cost_per_reasoning_token": output,
        })
    };
    let mut with_batch = price(1e-6, 2e-6);
    with_batch["input_cost_per_token_batches"] = 5e-7.into();
    with_batch["output_cost_per_token_batches"] = 1e-6.into();
    let models = serde_json::json!({
        "big": price(1e-6, 2e-6), "big-2026-01-31": price(1e-6, 2e-6), "big-2025-05-13": price(3e-6, 4e-6),
        "turbo": price(1e-6, 2e-6), "turbo-0409": with_batch,
        "tiny": price(1e-6, 2e-6), "tiny-2026-01-31": price(1e-6, 2e-6),
        "alone-0613": price(1e-6, 2e-6),
        // This date keeps the price that release 0.6.0 had for both names, so its entry would look like a twin.
        "tts-1": {"litellm_provider": "maker", "mode": "audio_speech", "input_cost_per_character": 1e-5},
        "tts-1-1106": {"litellm_provider": "maker", "mode": "audio_speech", "input_cost_per_character": 1.5e-5},
    });
    let folder = tempfile::tempdir().unwrap();
    let [list, file] = ["list.json", "plan.yaml"].map(|name| folder.path().join(name));
    std::fs::write(&list, models.to_string()).unwrap();
    let head = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\nlimits: {}\n";
    let old = ["big-2026-01-31", "\"tiny-*\"", "tiny-2026-01-31", "tts-1-1106"]
        .map(|key| format!("{key}: {{ input: 9, output: 9 }}"));
    for prices in [
        format!("prices:\n  models: # ours\n    {}", old.join("\n    ")),
        format!("prices:\r\n  models: # ours\r\n    {}\r\n", old.join("\r\n    ")),
        format!("prices: {{ models: {{ {} }} }} # ours\n", old.join(", ")),
    ] {
        std::fs::write(&file, format!("{head}{prices}")).unwrap();
        let result = import(&list, &["--into", file.to_str().unwrap(), "--json"]).document();
        assert_eq!(result["removed"], serde_json::json!(["big-2026-01-31", "tts-1-1106"]), "{prices}");
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(text.contains("# ours") && !text.contains("reasoning"), "{text}");
        let book = holdfast_ledger::Plan::parse(&text).unwrap().prices.unwrap();
        let keys = Vec::from_iter(book.models.keys().map(String::as_str)).join(" ");
        // Without its entry, the date of tiny would get the price of the pattern.
        assert_eq!(keys, "alone-0613 big big-2025-05-13 tiny tiny-* tiny-2026-01-31 tts-1 tts-1-1106* turbo");
        assert!(text.contains("batch: 50%"), "only the date of turbo had this discount: {text}");
        assert_eq!(import(&list, &["--into", file.to_str().unwrap(), "--json"]).document()["changed"], 0);
    }
}

#[test]
fn what_cannot_be_imported_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [list, other, file, wrong] =
        ["list.json", "other.json", "plan.yaml", "wrong.yaml"].map(|name| folder.path().join(name));
    std::fs::write(&list, LIST).unwrap();
    std::fs::write(&other, "{\"a\": 1}").unwrap();
    std::fs::write(&file, PLAN).unwrap();
    std::fs::write(&wrong, PLAN.replace("routes", "rotes")).unwrap();
    let (into, into_wrong) = (["--into", file.to_str().unwrap()], ["--into", wrong.to_str().unwrap()]);
    for (list, args, code, said) in [
        (&other, &[][..], 1, "is not a price list of LiteLLM or models.dev"),
        (&list, &["--provider", "makr"], 2, "its providers are maker"),
        (&list, &["--model", "b*g"], 2, "has a * before its end"),
        (&list, &["--model", "huge*"], 1, "the list has none of the chosen models"),
        (&list, &["--model", "film"], 1, "none of the chosen models has a price"),
        (&list, &["--currency", "euro"], 2, "is not three letters"),
        (&list, &["--currency", "eur"], 2, "what 1 USD costs in EUR"),
        (&list, &["--rate", "0,92"], 2, "is not a number above 0, such as 0.92"),
        (&list, &["--rate", "2"], 2, "--currency"),
        (&list, &into, 2, "what 1 USD costs in EUR"),
        (&list, &[into[0], into[1], "--currency", "CNY"], 2, "the plan's currency is EUR, not CNY"),
        (&list, &into_wrong, 1, "wrong.yaml:line 3: rotes: is not a known key here"),
        (&list, &["--into", "-"], 2, "--into needs a file"),
    ] {
        let answer = import(list, args);
        assert!(
            answer.code == code && answer.stderr.contains(said),
            "{args:?}: {} {}",
            answer.code,
            answer.stderr
        );
        assert_eq!(answer.stdout, "", "{args:?}");
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), PLAN);
}

#[test]
fn the_address_of_a_region_has_its_own_prices() {
    let folder = tempfile::tempdir().unwrap();
    let list = folder.path().join("list.json");
    let tokens = r#""input_cost_per_token": 1e-06, "output_cost_per_token": 2e-06"#;
    let text = format!(
        r#"{{"a": {{{tokens}, "regional_processing_uplift_multiplier_eu": 1.1, "input_cost_per_request": 0.01}},
            "b": {{{tokens}, "regional_endpoint_uplift_multiplier": 1.25}}}}"#
    );
    std::fs::write(&list, text).unwrap();
    let told = import(&list, &[]).stderr;
    assert!(told.starts_with("2 models with a higher price") && told.contains("--region (a, b)"), "{told}");
    for (region, a, b) in [("eu", "1.10", "1.25"), ("us-east5", "1", "1.25"), ("global", "1", "1")] {
        let answer = import(&list, &["--region", region]);
        for part in
            [format!("a: {{ input: {a} USD"), format!("b: {{ input: {b} USD"), "requests: 0.01 USD".into()]
        {
            assert!(answer.stdout.contains(&part), "{part} is not in {}", answer.stdout);
        }
        assert_eq!(answer.stderr, "");
    }
}

#[test]
fn prices_that_are_too_many_bytes_for_a_plan_say_what_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let [list, file] = ["list.json", "plan.yaml"].map(|name| folder.path().join(name));
    let write = |count: usize| {
        let entry = |number| {
            format!(r#""{number:0>250}": {{"input_cost_per_token": 1, "output_cost_per_token": 1}}"#)
        };
        std::fs::write(&list, format!("{{{}}}", (0..count).map(entry).collect::<Vec<_>>().join(",")))
            .unwrap();
    };
    let plan = format!("{PLAN}#{}\n", "x".repeat(900_000));
    std::fs::write(&file, &plan).unwrap();
    for (count, args) in [(4_000, &[][..]), (600, &["--into", file.to_str().unwrap(), "--rate", "1"])] {
        write(count);
        let answer = import(&list, args);
        assert_eq!((answer.code, answer.stdout.as_str()), (1, ""));
        assert!(
            answer.stderr.contains("Choose fewer models with --provider or --model"),
            "{}",
            answer.stderr
        );
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), plan);
}
