//! A model has one price, however its name is spelt, and that is the price which an operator sets.

use holdfast_client::admission::engine::policy::{ModelSettings, resolve};
use holdfast_ledger::Plan;

use super::*;

/// Who spells a model so, the spelling, the model, and whether the price is a guess.
const SPELLINGS: [(&str, &str, &str, bool); 15] = [
    ("OpenAI", "gpt-5.4", "gpt-5.4", false),
    ("OpenAI", "gpt-5.4-2026-03-05", "gpt-5.4", false),
    ("Anthropic", "claude-haiku-4-5", "claude-haiku-4-5", false),
    ("Anthropic", "claude-haiku-4-5-20251001", "claude-haiku-4-5", false),
    ("Vertex AI", "claude-haiku-4-5@20251001", "claude-haiku-4-5", false),
    ("Vertex AI", "google/gemini-2.5-flash", "gemini-2.5-flash", true),
    ("Bedrock", "anthropic.claude-haiku-4-5", "claude-haiku-4-5", true),
    ("Bedrock", "us.anthropic.claude-haiku-4-5-20251001-v1:0", "claude-haiku-4-5", true),
    ("Azure", "GPT-5.4", "gpt-5.4", true),
    ("Azure", "azure/gpt-5.4-2026-03-05", "gpt-5.4", true),
    ("OpenRouter", "openai/gpt-5.4:nitro", "gpt-5.4", true),
    ("OpenRouter", "anthropic/claude-haiku-4.5", "claude-haiku-4-5", true),
    ("Ollama", "llama3.1", "llama3.1", false),
    ("Ollama", "llama3.1:latest", "llama3.1", true),
    ("Ollama", "ollama/llama3.1", "llama3.1", true),
];

/// The prices of input and output, in millionths of a dollar for a million tokens.
const PRICES: [(&str, u64, u64); 4] = [
    ("gpt-5.4", 2_500_000, 15_000_000),
    ("claude-haiku-4-5", 1_000_000, 5_000_000),
    ("gemini-2.5-flash", 300_000, 2_500_000),
    ("llama3.1", 200_000, 400_000),
];

const PROMPT_TOKENS: u64 = 10_000;
const OUTPUT_TOKENS: u64 = 1_000;

fn dollars(micros: u64) -> String {
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

impl Home {
    fn ask_admin(&self, method: &str, path: &str, body: &Value) -> Value {
        let bearer = format!("Bearer {}", std::fs::read_to_string(self.path("admin.key")).unwrap().trim());
        let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let reply = send(&self.ports[0].address(), method, &format!("/api/admin/{path}"), &headers, &body);
        assert_eq!(reply.status, 200, "{}", reply.body);
        reply.document()
    }

    fn plan_file(&self) -> String {
        let file = self.folder.path().join("plan.yaml");
        std::fs::write(&file, self.ask(&["plan", "get"]).document()["document"].as_str().unwrap()).unwrap();
        file.display().to_string()
    }

    /// Does what the console's form does. Returns the result of `plan apply`.
    fn set_price(&self, model: &str, input: u64, output: u64) -> Value {
        let shown = self.ask_admin("GET", &format!("models?named={model}"), &Value::Null);
        let file = self.plan_file();
        let edit = json!({
            "document": std::fs::read_to_string(&file).unwrap(),
            "path": ["prices", "models", shown["models"][0]["key"]],
            "set": {"input": dollars(input) + " USD", "output": dollars(output) + " USD"},
        });
        std::fs::write(&file, self.ask_admin("POST", "plan/edit", &edit)["document"].as_str().unwrap())
            .unwrap();
        self.ask(&["plan", "apply", &file]).document()
    }

    /// Half of the output is reasoning, which some entries of the plan price by itself.
    fn chat(&self, key: &str, model: &str) -> Reply {
        let orders = json!({
            "stand_in_prompt_tokens": PROMPT_TOKENS,
            "stand_in_tokens": OUTPUT_TOKENS,
            "stand_in_reasoning_tokens": OUTPUT_TOKENS / 2,
        });
        let mut body = chat(model, false, orders);
        body["max_tokens"] = OUTPUT_TOKENS.into();
        let bearer = format!("Bearer {key}");
        send(&self.ports[0].address(), "POST", CHAT, &[("authorization", &bearer)], &body.to_string())
    }

    /// Waits until the gateway has the newest plan, in which a model has this cost.
    fn await_cost(&self, key: &str, model: &str, micros: u64) {
        eventually("the gateway has the new price", || {
            match self.chat(key, model).header("x-holdfast-cost") {
                cost if cost == dollars(micros) + " USD" => Ok(()),
                cost => Err(format!("{model}: {cost}")),
            }
        });
    }
}

fn cost_of(input: u64, output: u64) -> u64 {
    (input * PROMPT_TOKENS + output * OUTPUT_TOKENS) / 1_000_000
}

/// Checks every reader of prices for every spelling. The models cost `factor` times their first price.
fn assert_all_readers_agree(home: &Home, key: &str, factor: u64) {
    assert_readers_agree(home, key, factor, &SPELLINGS);
}

fn assert_readers_agree(home: &Home, key: &str, factor: u64, spellings: &[(&str, &str, &str, bool)]) {
    let plan = home.plan_file();
    for &(provider, spelling, model, is_guess) in spellings {
        let what = format!("{provider}: {spelling}, at {factor} times the first price");
        let (_, input, output) = PRICES.into_iter().find(|(listed, ..)| *listed == model).unwrap();
        let cost = cost_of(input * factor, output * factor);

        let reply = home.chat(key, spelling);
        assert_eq!(reply.status, 200, "{what}: {}", reply.body);
        assert_eq!(reply.header("x-holdfast-cost"), dollars(cost) + " USD", "bill of {what}");
        assert_eq!(reply.header("x-holdfast-price").starts_with("guessed"), is_guess, "mark of {what}");

        let id = reply.header("x-holdfast-reservation");
        let held = &home.ask(&["get", id]).document()["reserved"];
        let held_prompt = held["tokens"].as_u64().unwrap() - OUTPUT_TOKENS;
        let hold = (factor * (input * held_prompt + output * OUTPUT_TOKENS)).div_ceil(1_000_000);
        assert_eq!(held["micros"], hold, "hold of {what}");

        let row = eventually("the record has the row", || {
            let rows = home.rows();
            rows.lines().find(|row| row.contains(id)).map(|row| row.parse::<Value>().unwrap()).ok_or(rows)
        });
        assert_eq!((&row["model"], &row["micros"]), (&json!(model), &json!(cost)), "report of {what}");

        let shown = &home.ask_admin("GET", &format!("models?named={spelling}"), &Value::Null)["models"][0];
        let wanted = json!([dollars(input * factor), dollars(output * factor), is_guess, model]);
        let found =
            json!([shown["price"]["input"], shown["price"]["output"], shown["guessed"], shown["priced_as"]]);
        assert_eq!(found, wanted, "console of {what}");

        let tokens = PROMPT_TOKENS + OUTPUT_TOKENS;
        let question = json!({
            "tenant": "web", "route": "chat.generate", "model": spelling, "amounts": {"tokens": tokens}, "prompt_tokens": PROMPT_TOKENS,
        });
        let command = format!(
            "explain --tenant web --route chat.generate --model {spelling} --amount tokens={tokens} --prompt-tokens {PROMPT_TOKENS}"
        );
        let by_command = home.ask(&Vec::from_iter(command.split(' '))).document();
        for explained in [home.ask_admin("POST", "explain", &question), by_command] {
            let limits = explained["limits"].as_array().unwrap();
            assert!(limits.iter().any(|limit| limit["asked"] == cost), "explanation of {what}: {explained}");
        }

        let call = home.folder.path().join("call.json");
        std::fs::write(&call, json!({"model": spelling, "answer": reply.document()}).to_string()).unwrap();
        let mut command = home.command(&["prices", "cost", "--plan", &plan]);
        let priced = Answer::of(command.stdin(std::fs::File::open(call).unwrap()).output().unwrap());
        assert_eq!(priced.document()["micros"], cost, "`prices cost` of {what}");
    }
}

fn assert_edits_apply_to_all_spellings(home: &Home) {
    let key = home.key();
    let (own, input, output) = PRICES[3];
    home.set_price(own, input, output);
    home.await_cost(&key, own, cost_of(input, output));
    assert_all_readers_agree(home, &key, 1);

    for (model, input, output) in PRICES {
        assert_eq!(home.set_price(model, 2 * input, 2 * output)["warnings"], Value::Null, "{model}");
        home.await_cost(&key, model, 2 * cost_of(input, output));
    }
    assert_all_readers_agree(home, &key, 2);
}

#[test]
#[ignore = "slow"]
fn hold_bill_console_and_report_agree_for_every_spelling() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    assert_edits_apply_to_all_spellings(&home);
    assert!(home.rows().contains(r#""model":"gpt-5.4","answered_model":"gpt-5.4-2026-03-05""#));

    let warning = home.set_price("gpt-4o", 1_000_000, 1_000_000)["warnings"][0].to_string();
    assert!(warning.contains("prices.models.gpt-4o") && warning.contains("gpt-4o-2024-05-13"), "{warning}");
}

#[test]
#[ignore = "slow"]
fn an_edit_also_applies_in_an_installation_that_release_0_6_0_has_made() {
    let home = Home::new();
    home.unpack("0.6.0");
    let _up = home.start(home.up("sk"));
    assert_edits_apply_to_all_spellings(&home);
}

#[test]
fn no_entry_of_the_first_plan_of_release_0_6_0_changes_its_price() {
    let book = Plan::parse(include_str!("../../released/0.6.0/up.yaml")).unwrap().prices.unwrap();
    assert!(book.models.len() > 250);
    for (key, price) in &book.models {
        let name = key.replace('*', "9");
        assert_eq!(resolve(&book, &ModelSettings::default(), &name).price.as_ref(), Some(price), "{name}");
    }
}

#[test]
fn the_first_plan_has_no_entry_that_repeats_its_plain_name() {
    let mut book = Plan::parse(include_str!("../../../plans/up.yaml")).unwrap().prices.unwrap();
    book.models.retain(|key, _| !key.ends_with('*'));
    for (key, price) in &book.models {
        let mut without = book.clone();
        without.models.remove(key);
        let resolved = resolve(&without, &ModelSettings::default(), key);
        assert!(resolved.is_guess || resolved.price.is_none_or(|other| !other.charges_as(price)), "{key}");
    }
}

#[test]
fn an_update_removes_twins() {
    let home = Home::new();
    let secret = home.unpack("0.6.0")["secret"].as_str().unwrap().to_owned();
    let _up = home.start(home.up("sk"));
    let price = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 7e-6, "output_cost_per_token": 9e-6});
    let list = home.folder.path().join("list.json");
    std::fs::write(&list, json!({"gpt-5.4": price, "gpt-5.4-2026-03-05": price}).to_string()).unwrap();
    let update = || {
        let result =
            home.ask(&["prices", "update", "--replace=*", "--from", list.to_str().unwrap()]).document();
        home.await_cost(&secret, "gpt-5.4-2026-03-05", cost_of(7_000_000, 9_000_000));
        json!([result["changed"], result["removed"], result["applied"]])
    };
    assert_eq!(update(), json!([1, ["gpt-5.4-2026-03-05"], true]));
    assert_eq!(update(), json!([0, [], false]));
}

#[test]
fn an_update_warns_that_a_new_entry_may_rename_a_balance() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let plan = home.folder.path().join("own-plan.yaml");
    let each = "each: { scope: tenant+model, unit: requests, period: { limit: 9, every: day } }";
    std::fs::write(
        &plan,
        format!("schema: admissionBudget.v1\ncurrency: USD\nroutes: [{{ name: all }}]\nlimits:\n  {each}\n"),
    )
    .unwrap();
    home.ask(&["plan", "apply", plan.to_str().unwrap(), "--force"]).document();
    let price = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 7e-6, "output_cost_per_token": 9e-6});
    let list = home.folder.path().join("list.json");
    std::fs::write(&list, json!({"own": price}).to_string()).unwrap();
    let update =
        || home.ask(&["prices", "update", "--replace=*", "--from", list.to_str().unwrap()]).document();
    assert!(update()["warnings"].to_string().contains("starts again from zero"));
    assert!(update()["warnings"].is_null());
}

#[test]
fn an_import_keeps_final_and_a_maximum_that_the_list_lacks() {
    let home = Home::new();
    let plan = home.folder.path().join("own-plan.yaml");
    let head = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\nlimits: {}\nprices:\n  models:\n";
    let entries = "    own: { input: 1 USD, output: 1 USD, output_max: 50 }\n    own-2026-01-31: { input: 1 USD, output: 1 USD, final: true }\n";
    std::fs::write(&plan, format!("{head}{entries}")).unwrap();
    let price = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 7e-6, "output_cost_per_token": 7e-6});
    let list = home.folder.path().join("list.json");
    std::fs::write(&list, json!({"own": price, "own-2026-01-31": price}).to_string()).unwrap();
    let _up = home.start(home.up("sk"));
    home.ask(&["prices", "import", "--replace=*", list.to_str().unwrap(), "--into", plan.to_str().unwrap()])
        .document();
    assert_eq!(
        crate::prices::read_without_marks(&plan),
        format!("{head}{}", entries.replace("1 USD", "7 USD"))
    );
}

#[test]
fn a_freeze_of_one_spelling_stops_all_and_doctor_finds_one_that_does_not() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let key = home.key();
    let act = |verb: &str, model: &str| {
        home.ask(&["route", verb, "all", "--tenant", "web", "--model", model, "--reason", "test"]).document()
    };
    let statuses = || {
        ["gpt-5.4", "gpt-5.4-2026-03-05", "openai/GPT-5.4", "gpt-5.4-mini"].map(|model| {
            home.post(CHAT, &key, &chat(model, false, json!({"stand_in_tokens": 5}))).status == 200
        })
    };
    let is_noted = || home.ask(&["doctor"]).stdout.contains("name only a spelling");
    for model in ["gpt-5.4", "gpt-5.4-2026-03-05"] {
        act("freeze", model);
        assert_eq!((statuses(), is_noted()), ([false, false, false, true], false), "{model}");
        let lifted = act("unfreeze", model);
        assert!(lifted["changed"] == true && lifted["warnings"].is_null(), "{lifted}");
        assert_eq!(statuses(), [true; 4], "{model}");
    }
    let freeze =
        json!({"tenant": "web", "route": "all", "model": "openai/gpt-5.4", "labels": {}, "reason": "test"});
    home.ask_admin("POST", "freezes", &freeze);
    assert_eq!(statuses(), [false, false, false, true]);
    // This leaves what an earlier release would have made.
    let lifted = act("unfreeze", "gpt-5.4");
    assert!(lifted["warnings"].to_string().contains("openai/gpt-5.4"), "{lifted}");
    assert!(is_noted());
}

#[test]
fn a_model_that_was_free_is_not_free_for_long_prompts_or_tiers_afterwards() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    for price in ["0", "2 USD"] {
        home.ask(&["prices", "set", "gpt-5.4", "--input", price, "--output", price]).document();
    }
    let plan = Plan::parse(&std::fs::read_to_string(home.plan_file()).unwrap()).unwrap();
    let price = &plan.prices.unwrap().models["gpt-5.4"];
    for (input, tier) in [(1_000, Some("flex")), (300_000, None)] {
        let tokens = holdfast_ledger::plan::TokenClasses { input, ..Default::default() };
        assert_eq!(price.cost(tokens, tier), 2 * input);
    }
}

impl Home {
    /// Gives `llama3.1` its usual price, and further keys. Returns the warnings.
    fn add_own_model(&self, more: &str) -> String {
        let file = self.plan_file();
        let entry = format!("  models:\n    llama3.1: {{ input: 0.20 USD, output: 0.40 USD, {more} }}\n");
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replacen("  models:\n", &entry, 1))
            .unwrap();
        self.ask(&["plan", "apply", &file]).document()["warnings"].to_string()
    }
}

#[test]
#[ignore = "slow"]
fn all_readers_agree_before_and_after_the_date_of_a_price() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let (key, (model, input, output)) = (home.key(), PRICES[3]);
    let later = |time: &str, factor: u64| {
        format!(
            "\"{time}\": {{ input: {} USD, output: {} USD }}",
            dollars(factor * input),
            dollars(factor * output)
        )
    };
    home.add_own_model(&format!("from: {{ {}, {} }}", later("2020-01-01", 2), later("2099-01-01", 5)));
    home.await_cost(&key, model, 2 * cost_of(input, output));
    assert_readers_agree(&home, &key, 2, &SPELLINGS[12..13]);

    // An edit changes the price that is in force.
    let warnings = home.set_price(model, 3 * input, 3 * output)["warnings"].to_string();
    assert!(warnings.contains("the new price ends at 2099-01-01T00:00:00Z"), "{warnings}");
    home.await_cost(&key, model, 3 * cost_of(input, output));

    // The next price begins without a new plan.
    let soon = format!("{:.0}", jiff::Timestamp::now() + std::time::Duration::from_secs(3));
    let file = home.plan_file();
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("2099-01-01", &soon)).unwrap();
    home.ask(&["plan", "apply", &file]).document();
    home.await_cost(&key, model, 5 * cost_of(input, output));
    assert_readers_agree(&home, &key, 5, &SPELLINGS[12..13]);
    let report = home.ask(&["usage", "report", "--by", "price_generation"]).document();
    assert!(report["lines"].as_array().unwrap().len() >= 3, "{report}");
}

#[test]
fn the_dearest_upstream_is_held_and_the_one_that_answers_is_paid() {
    let home = Home::new();
    let dead = holdfast_ports::HeldPort::any().unwrap();
    let file = home.folder.path().join("up.toml");
    let upstream = |name: &str, url: &str, model: &str| {
        format!("[[upstreams]]\nname = '{name}'\nurl = '{url}'\nmodels = ['{model}']\n")
    };
    let upstreams = [
        upstream("first", &format!("http://{}", dead.address()), "llama3.1"),
        upstream("azure", &home.provider.url, "llama3.1"),
        upstream("unused", &home.provider.url, "other"),
    ];
    std::fs::write(&file, upstreams.concat()).unwrap();
    let mut command = home.up("sk");
    command.arg("--config").arg(file);
    let _up = home.start(command);
    let (key, (model, input, output)) = (home.key(), PRICES[3]);
    let when = "upstream=first: 200%, upstream=azure: 110%, upstream=unused: 900%, upstream=azur: 1%, service_teir=priority: 1%";
    let warnings = home.add_own_model(&format!("when: {{ {when} }}"));
    assert_eq!(warnings.matches("never applies").count(), 1, "{warnings}");
    assert!(warnings.contains("did you mean"), "{warnings}");

    home.await_cost(&key, model, cost_of(input, output) * 11 / 10);
    let reply = home.chat(&key, model);
    let held = &home.ask(&["get", reply.header("x-holdfast-reservation")]).document()["reserved"];
    let held_prompt = held["tokens"].as_u64().unwrap() - OUTPUT_TOKENS;
    assert_eq!(held["micros"], (2 * (input * held_prompt + output * OUTPUT_TOKENS)).div_ceil(1_000_000));
    assert_eq!(home.log().matches("a price names an upstream").count(), 1, "{}", home.log());
}
