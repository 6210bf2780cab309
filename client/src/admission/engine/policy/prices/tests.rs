#![allow(clippy::unwrap_used)]

use holdfast_proto::ledger::plan::{Metered, Plan, PriceBook, TokenClasses};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::PriceSource::{Alias, Default as Others, Entry, Pattern, Spelling, Undated};
use super::*;
use crate::admission::engine::policy::Policy;

const SHIPPED: &str = include_str!("pairs-0.6.0.yaml");

/// A book in which each key has this price for input and output. 0 for `unknown` refuses.
fn book(unknown: u64, models: &[(&str, u64)]) -> PriceBook {
    let price = |amount| Arc::new(Price { input: amount, output: amount, ..Price::default() });
    PriceBook {
        models: models.iter().map(|(key, amount)| ((*key).to_owned(), price(*amount))).collect(),
        unknown: if unknown == 0 { UnknownPrice::Refuse } else { UnknownPrice::Ceiling(price(unknown)) },
    }
}

fn sample() -> PriceBook {
    book(
        99,
        &[
            ("gpt-4o", 2),
            ("gpt-4o-2024-05-13", 5),
            ("gpt-4o-2024-08-06", 2),
            ("gpt-4o-2024-11-20*", 3),
            ("gpt-4o-mini", 1),
            ("o1-pro", 150),
            ("azure/*", 7),
            ("claude-haiku-4-5", 10),
            ("claude-opus-4", 15),
            ("claude-haiku-*", 4),
            ("deepseek", 6),
            ("llama3.1", 8),
            ("own", 0),
            ("local-*", 0),
            ("smart", 20),
            ("ft:gpt-4o", 9),
        ],
    )
}

fn input(book: &PriceBook, name: &str) -> Option<u64> {
    resolve(book, &ModelSettings::default(), name).price.map(|price| price.input)
}

#[test]
fn the_first_source_that_fits_gives_the_price() {
    let mut settings = ModelSettings::default();
    for model in ["my-deployment", "google/llama3.1", "azure/mine", "o1-pro"] {
        settings.add_alias("smart", model, vec![model.to_owned()]);
    }
    settings.mark_as_guessed("claude-haiku-*");
    for (name, listed, price, source, is_guess) in [
        ("gpt-4o-2024-05-13", "gpt-4o-2024-05-13", 5, Entry, false),
        ("gpt-4o-2024-08-06", "gpt-4o", 2, Entry, false),
        ("gpt-4o-2024-11-20", "gpt-4o-2024-11-20", 3, Pattern, false),
        ("azure/gpt-4o", "gpt-4o", 7, Pattern, false),
        ("claude-haiku-9", "", 4, Pattern, true),
        ("claude-haiku-4-5[1m]", "", 10, Spelling, true),
        ("claude-haiku-4-5-thinking", "", 10, Spelling, true),
        ("claude-haiku-4-5-1", "", 4, Pattern, true),
        ("o1-pro@preset/gpt-4o-mini", "", 150, Spelling, true),
        ("o1-pro,openai/gpt-4o-mini", "", 150, Spelling, true),
        ("azure/mine", "", 7, Pattern, false),
        ("o1-pro", "o1-pro", 150, Entry, false),
        ("my-deployment", "", 20, Alias, false),
        ("google/llama3.1", "llama3.1", 20, Alias, false),
        ("gpt-4o-2031-01-01", "gpt-4o", 2, Undated, false),
        ("gpt-4o@2024-05-13", "gpt-4o-2024-05-13", 5, Undated, false),
        ("claude-haiku-4-5@20251001", "claude-haiku-4-5", 10, Undated, false),
        ("own-0613", "own", 0, Undated, false),
        ("openai/gpt-4o-2024-05-13:nitro", "gpt-4o-2024-05-13", 5, Spelling, true),
        ("openai/gpt-4o-2024-11-20", "gpt-4o-2024-11-20", 3, Spelling, true),
        ("AZURE/gpt-4o", "gpt-4o", 7, Spelling, true),
        ("anthropic/Claude-Haiku-4.5", "claude-haiku-4-5", 10, Spelling, true),
        ("us.anthropic.claude-haiku-4-5-20251001-v2:0", "claude-haiku-4-5", 10, Spelling, true),
        (
            "arn:aws:bedrock:us-east-1:1:profile/eu.anthropic.claude-opus-4-v1:0",
            "claude-opus-4",
            15,
            Spelling,
            true,
        ),
        ("claude-opus-4@default", "claude-opus-4", 15, Spelling, true),
        ("anthropic/claude-haiku-9", "", 4, Spelling, true),
        ("claude-haiku-x/o1-pro", "o1-pro", 150, Spelling, true),
        ("llama3.1:latest", "llama3.1", 8, Spelling, true),
        ("ft:gpt-4o:acme::9b3x", "ft:gpt-4o", 9, Spelling, true),
    ] {
        let resolved = resolve(&sample(), &settings, name);
        let found = (resolved.listed.as_deref().unwrap_or(""), resolved.price.unwrap().input);
        assert_eq!(
            (found, resolved.source, resolved.is_guess),
            ((listed, price), source, is_guess),
            "{name}"
        );
    }
}

#[test]
fn the_name_of_another_model_is_no_spelling() {
    for name in [
        "claude-opus-4-10",
        "deepseek-v3",
        "deepseek-8192",
        "llama3.1:70b",
        "llama3.1:405b-instruct-q4_K_M",
        "gpt-4o-minis",
        // These would be free.
        "together/own",
        "own:nitro",
        "OWN",
        "together/local-1",
        // A server may run the expensive model of these.
        "gpt-4o-mini:x,o1-pro",
        "gpt-4o-mini:x/o1-pro",
        "",
    ] {
        let resolved = resolve(&sample(), &ModelSettings::default(), name);
        assert_eq!((resolved.listed, resolved.source, resolved.is_guess), (None, Others, true), "{name}");
    }
}

#[test]
fn a_plan_that_refuses_unknown_models_takes_only_dates() {
    let refusing = book(0, &[("big", 5), ("family-1", 2), ("family-*", 9)]);
    assert_eq!((input(&refusing, "big-2026-01-31"), input(&refusing, "vendor/big")), (Some(5), None));
    // The pattern admits this name.
    assert_eq!(input(&refusing, "family-1:nitro"), Some(2));
    assert_eq!(input(&book(0, &[("big", 5), ("*", 0)]), "vendor/big"), Some(5));
}

#[test]
fn an_edit_of_either_entry_of_a_shipped_pair_applies() {
    let shipped = Plan::parse(SHIPPED).unwrap().prices.unwrap();
    let pairs: Vec<_> = shipped.models.keys().filter_map(|key| Some((key, strip_date(key)?))).collect();
    assert_eq!(pairs.len(), 57);
    let edited = Arc::new(Price { input: 123, ..Price::default() });
    for (dated, plain) in pairs {
        let after_edit_of = |key: &str| {
            let mut book = shipped.clone();
            book.models.insert(key.to_owned(), Arc::clone(&edited));
            [plain, dated].map(|name| input(&book, name) == Some(123))
        };
        assert_eq!((after_edit_of(plain), after_edit_of(dated)), ([true, true], [false, true]), "{dated}");
    }
}

#[test]
fn prefixes_and_endings_never_change_a_price() {
    let prefixes = ["", "openai/", "openrouter/google/", "us.anthropic.", "@cf/meta/", "models/"];
    let dates = ["", "-2027-03-05", "-20271001", "@20271001", "-0613", "-2711", "-09-2027", "-05-20", "-001"];
    let endings = ["", "-latest", "-v1", "-v1:0", "-v2:0", ":nitro", ":online:floor", "@default"];
    let models =
        [("gpt-4o", 2), ("gpt-4o-mini", 1), ("o1-pro", 150), ("claude-haiku-4-5", 10), ("llama3.1", 8)];
    let book = sample();
    for seed in 0..2_000 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (model, price) = models[random.random_range(0..models.len())];
        let mut pick = |parts: &[&'static str]| parts[random.random_range(0..parts.len())];
        let name = [pick(&prefixes), model, pick(&dates), pick(&endings)].concat();
        let name = if random.random_bool(0.2) { name.to_uppercase() } else { name };
        assert_eq!(input(&book, &name), Some(price), "seed {seed}: {name}");
    }
}

#[test]
fn any_text_has_a_price_and_only_a_free_name_is_free() {
    let parts =
        ["own", "local-", "gpt-4o", "/", ".", ":", "@", "-", "-v", "1", "0613", "é", "*", "\\", "arn:", "b"];
    let book = sample();
    for seed in 0..5_000 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let name: String =
            (0..random.random_range(0..7)).map(|_| parts[random.random_range(0..parts.len())]).collect();
        let is_listed_as_free = name.starts_with("local-") || strip_date(&name).unwrap_or(&name) == "own";
        assert!(input(&book, &name).unwrap() > 0 || is_listed_as_free, "seed {seed}: {name}");
    }
}

#[test]
fn a_freeze_also_covers_a_spelling_that_has_its_own_limit() {
    let plan = Plan::parse(
        "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\n\
         prices: { models: { big: { input: 1 USD, output: 1 USD }, small: { input: 1 USD, output: 1 USD } } }\n\
         limits: { dated: { scope: tenant, unit: requests, match: { model: [big-20250929, small-20250929] }, \
         period: { limit: 1, every: lifetime } } }\n",
    )
    .unwrap();
    let scope = holdfast_proto::ledger::record::FreezeScope {
        tenant: "web".parse().unwrap(),
        user: None,
        route: "all".parse().unwrap(),
        model: Some("vendor/big".parse().unwrap()),
        region: None,
        kind: Default::default(),
    };
    let scopes = super::super::list_freeze_scopes(Some(&plan), &scope);
    let models = Vec::from_iter(scopes.iter().map(|scope| scope.model.as_ref().unwrap().as_str()));
    assert_eq!(models, ["vendor/big", "big", "big-20250929"]);
}

#[test]
fn an_unknown_ending_costs_at_least_as_much_as_its_model_unless_a_pattern_has_its_price() {
    for (unknown, any_model, wanted) in [
        (1, None, (5, true)),
        (9, None, (9, true)),
        (0, Some(1), (1, false)),
        (0, Some(9), (9, false)),
        (0, Some(0), (0, false)),
    ] {
        let mut models = vec![("gpt-4o", 5)];
        models.extend(any_model.map(|price| ("*", price)));
        let book = book(unknown, &models);
        let resolved = resolve(&book, &ModelSettings::default(), "gpt-4o-thinking");
        assert_eq!((resolved.price.unwrap().input, resolved.is_guess), wanted, "{unknown} {any_model:?}");
    }
}

const EXTENDED: &str = "
schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
limits: {}
prices:
  unknown: { input: 9 USD, output: 9 USD }
  models:
    big: { input: 5 USD, output: 5 USD, output_max: 100 }
    big-2026-01-01: { input: 5 USD, output: 5 USD, output_max: 50 }
    big-2026-02-02: { input: 5 USD, output: 5 USD, final: true }
    reserved: { input: 1 USD, output: 1 USD, final: true }
    'azure/*': { input: 6 USD, output: 6 USD }
";

#[test]
fn only_the_exact_name_has_a_final_price() {
    let policy = Policy::from_plan_text(EXTENDED);
    let used =
        Metered { tokens: TokenClasses { input: 10, ..TokenClasses::default() }, ..Metered::default() };
    for (requested, micros) in
        [("reserved", 10), ("Reserved", 10), ("reserved-2026-01-01", 50), ("vendor/reserved", 50)]
    {
        assert_eq!(policy.bill(requested, "big", "", &used).unwrap().cost(), micros, "{requested}");
    }
}

#[test]
fn a_final_entry_is_no_twin_and_another_maximum_makes_no_difference() {
    let policy = Policy::from_plan_text(EXTENDED);
    for (name, listed, output_max) in [
        ("big-2026-01-01", "big", Some(50)),
        ("big-2026-02-02", "big-2026-02-02", None),
        ("big-2026-03-03", "big", Some(100)),
        ("azure/big", "big", Some(100)),
    ] {
        let resolved = policy.resolve(name);
        assert_eq!((resolved.listed.as_deref(), resolved.output_max), (Some(listed), output_max), "{name}");
    }
}

#[test]
fn the_latest_tag_of_a_free_model_is_free_and_keeps_its_name() {
    let resolved = resolve(&sample(), &ModelSettings::default(), "own:latest");
    assert_eq!((resolved.price_sum(), resolved.listed, resolved.is_guess), (0, None, false));
    assert_eq!(input(&sample(), "together/own:latest"), Some(99));
}

#[test]
fn a_price_gets_the_fees_of_its_maker_that_it_does_not_state() {
    let fee = |currency: &str, model: &str| {
        let plan = Plan::parse(&format!(
            "schema: admissionBudget.v1\ncurrency: {currency}\nroutes: [{{ name: all }}]\nlimits: {{}}\nprices:
  unknown: {{ input: 9, output: 9 }}
  models:
    gpt-5: {{ input: 1, output: 1 }}
    gpt-4o: {{ input: 1, output: 1, each: {{ code_execution_requests: 7 }} }}
    gpt-home: {{ input: 0, output: 0 }}"
        ));
        let policy = Policy::for_plan(Arc::new(plan.unwrap()), 1);
        let run = Metered::default().with("code_execution_requests", 1);
        let bill = policy.price(model).unwrap().bill(&run);
        bill.unpriced().next().is_none().then(|| bill.cost())
    };
    for (model, wanted) in [
        ("gpt-5", Some(30_000)),
        ("azure/gpt-9", Some(30_000)),
        ("chat-latest", Some(30_000)),
        ("daybreak-blue-latest", Some(30_000)),
        ("ft:gpt-4.1-2025-04-14:acme::x", Some(30_000)),
        ("ft:open-mistral-7b:acme", None),
        ("gpt-4o", Some(7)),
        ("us.anthropic.claude-new", Some(4_167)),
        ("gpt-home", None),
        ("gpt-oss-120b", None),
        ("llama3", None),
    ] {
        assert_eq!(fee("USD", model), wanted, "{model}");
    }
    assert_eq!(fee("EUR", "gpt-5"), None);
}

#[test]
fn openais_completion_windows_lower_the_price_in_any_currency() {
    let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes: [{ name: all }]\nlimits: {}
prices: { models: { gpt-5: { input: 1 EUR, output: 1 EUR } } }";
    let price = Policy::for_plan(Arc::new(Plan::parse(plan).unwrap()), 1).price("gpt-5").unwrap();
    let mut used = Metered::default();
    used.tokens.input = 100;
    let costs =
        ["2h", "8h"].map(|window| price.bill(&used.clone().with_option("completion_window", window)).cost());
    assert_eq!(costs, [70, 60]);
}

#[test]
fn a_list_of_allowed_models_takes_snapshots_but_no_other_provider() {
    let plan = "schema: admissionBudget.v1\nroutes: [{ name: all }]\nlimits: {}
allowed_models: { few: { match: { tenant: acme }, models: [llama3, gpt-4o] } }";
    let request = crate::Request::new("acme", "chat").check().unwrap();
    let policy = Arc::new(Policy::for_plan(Arc::new(Plan::parse(plan).unwrap()), 1));
    let is_allowed = |policy: &Policy, model: &str| {
        policy.allowed_models(&request).find_refusing_list(model, model).is_none()
    };
    for model in ["llama3", "llama3:latest", "gpt-4o-2024-08-06"] {
        assert!(is_allowed(&policy, model), "{model}");
    }
    for model in ["together/llama3", "llama3:cloud", "llama3:70b", "gpt-4o-mini"] {
        assert!(!is_allowed(&policy, model), "{model}");
    }
    let mut settings = ModelSettings::default();
    settings.add_alias("gpt-4o", "gpt-4o-mini", vec!["gpt-4o-mini".to_owned()]);
    assert!(!is_allowed(&policy.with_model_settings(&Arc::new(settings)), "gpt-4o-2024-08-06"));
}

#[test]
fn a_new_alias_applies_although_a_later_price_has_begun() {
    let policy = Arc::new(Policy::from_plan_text(
        "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\nlimits: {}
prices: { models: { big: { input: 1, output: 1, from: { 1970-01-02: { input: 2 } } } } }",
    ));
    let now_ms = 1_800_000_000_000;
    assert_eq!(Arc::clone(&policy).at(now_ms).models_behind("smart"), ["smart"]);
    let mut settings = ModelSettings::default();
    settings.add_alias("smart", "big", vec!["big".to_owned()]);
    assert_eq!(policy.with_model_settings(&Arc::new(settings)).at(now_ms).models_behind("smart"), ["big"]);
}
