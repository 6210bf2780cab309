//! What requests cost under imported prices, for each kind of field.
#![allow(clippy::unwrap_used)]

use holdfast_ledger::plan::{Metered, PriceBook, TokenClasses, UtcTime};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use super::tests::{PLAN, book_of, import};
use super::{Choice, Decimal, Reader, lite_llm, lite_llm_fields, models_dev, read};

/// The prices of a list, and its notes.
fn book(list: &Value) -> (PriceBook, Vec<String>) {
    let (lines, notes) = import(&list.to_string(), &[], &[]);
    (book_of(&format!("{PLAN}prices: {{ models: {{ {} }} }}\n", lines.join(", "))), notes)
}

/// An entry of LiteLLM's list for a model at 1/5, with further fields.
fn chat(provider: &str, more: Value) -> Value {
    let mut entry = json!({"litellm_provider": provider, "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 5e-6});
    entry.as_object_mut().unwrap().extend(serde_json::from_value::<Map<_, _>>(more).unwrap());
    entry
}

/// The cost of a usage such as `input:1000 images:2 size=1024x1024`. All of it must have a price.
#[track_caller]
fn cost(book: &PriceBook, model: &str, usage: &str) -> u64 {
    let mut used = Metered::default();
    for word in usage.split(' ') {
        if let Some((option, value)) = word.split_once('=') {
            used = used.with_option(option, value);
            continue;
        }
        let (name, count) = word.split_once(':').unwrap();
        let count = count.parse().unwrap();
        let TokenClasses { input, output, cached, cache_write, cache_write_hour, audio_input, .. } =
            &mut used.tokens;
        match name {
            "input" => *input = count,
            "output" => *output = count,
            "cached" => *cached = count,
            "cache_write" => *cache_write = count,
            "cache_write_hour" => *cache_write_hour = count,
            "audio_input" => *audio_input = count,
            _ => used = used.with(name, count),
        }
    }
    let bill = book.price(model).unwrap_or_else(|| panic!("{model} has no price")).bill(&used);
    assert_eq!(bill.unpriced().next(), None, "{model} {usage}");
    bill.cost()
}

#[track_caller]
fn assert_costs(book: &PriceBook, cases: &[(&str, &str, u64)]) {
    for (model, usage, micros) in cases {
        assert_eq!(cost(book, model, usage), *micros, "{model} {usage}");
    }
}

#[test]
fn speeds_tiers_and_long_cache_writes_of_lite_llm() {
    let (book, notes) = book(&json!({
        "opus": chat("anthropic", json!({"provider_specific_entry": {"fast": 6, "us": 1.1, "free_images": 2}})),
        "sol": chat("openai", json!({
            "input_cost_per_token_ultrafast": 6e-6, "output_cost_per_token_ultrafast": 3e-5,
            "input_cost_per_token_priority": 2e-6, "output_cost_per_token_priority": 1.5e-5,
            "input_cost_per_token_above_272k_tokens": 2e-6, "input_cost_per_token_above_272k_tokens_priority": 7e-6,
            "cache_creation_input_token_cost": 1.25e-6, "cache_creation_input_token_cost_above_12hr": 2.5e-6,
            "cache_creation_input_token_cost_above_12hr_above_272k_tokens": 6e-6,
            "input_cost_per_token_batches": 5e-7, "input_cost_per_token_balanced": 2e-5,
        })),
    }));
    assert_costs(
        &book,
        &[
            ("opus", "input:1000 output:100 speed=fast", 9_000),
            ("opus", "input:1000 output:100 speed=fast inference_geo=us", 9_900),
            ("sol", "input:1000 output:100 service_tier=ultrafast", 9_000),
            ("sol", "input:1000 output:100 service_tier=priority", 3_500),
            ("sol", "input:1000 output:100 service_tier=fast", 3_500),
            ("sol", "input:1000 output:100 service_tier=batch", 750),
            ("sol", "input:1000 output:100 service_tier=balanced", 30_000),
            ("sol", "input:300000 service_tier=priority", 2_100_000),
            ("sol", "input:300000 service_tier=ultrafast", 3_600_000),
            ("sol", "cache_write:1000 cache_write_hour:1000", 3_750),
            ("sol", "cache_write_hour:300000", 1_800_000),
        ],
    );
    assert_eq!(notes, [""; 0]);
}

#[test]
fn modes_of_models_dev() {
    let mode = |input: u32, output: u32, body| json!({"cost": {"input": input, "output": output}, "provider": {"body": body}});
    let (book, notes) = book(&json!({"maker": {"models": {"m": {
        "cost": {"input": 1, "output": 5, "cache_read": 0.1, "tiers": [
            {"tier": {"type": "context", "size": 2000}, "input": 2, "output": 10},
            {"tier": {"type": "time", "size": 8}, "input": 9, "output": 9},
        ]},
        "experimental": {"modes": {
            "quick": mode(6, 30, json!({"speed": "fast"})),
            "fast": mode(2, 15, json!({"service_tier": "priority"})),
            "ultrafast": {"cost": {"input": 6, "output": 30}},
            "pro": mode(9, 90, json!({"reasoning": {"mode": "pro"}})),
            "odd": mode(9, 90, json!({"verbosity": "high"})),
            "plain": {"provider": {"body": {"speed": "slow"}}},
        }},
    }}}}));
    assert_costs(
        &book,
        &[
            ("m", "input:1000 output:100 speed=fast", 9_000),
            ("m", "input:1000 cached:1000 output:100 service_tier=priority", 3_700),
            ("m", "input:3000 service_tier=priority", 12_000),
            ("m", "input:1000 output:100 reasoning_mode=pro", 18_000),
            ("m", "input:1000 output:100 service_tier=ultrafast", 9_000),
        ],
    );
    assert_eq!(notes, ["other_prices maker/m experimental.modes.odd", "other_prices maker/m tiers"]);
}

#[test]
fn the_maker_goes_before_resellers() {
    let at = |provider: &str, input: f64| chat(provider, json!({"input_cost_per_token": input * 1e-6}));
    let (lite_llm, _) = book(&json!({
        "xai/grok-9": at("xai", 1.0), "azure_ai/grok-9": at("azure_ai", 11.0), "oci/grok-9": at("oci", 11.0),
        "gemini/gemini-9": at("gemini", 1.0), "gemini-9": at("vertex_ai-language-models", 2.0),
        "dashscope/glm-9": at("dashscope", 3.0), "zai/glm-9": at("zai", 1.0),
    }));
    let sells = |name: &str, input: u32| json!({"models": {name: {"cost": {"input": input, "output": 5}}}});
    let list = json!({
        "a": sells("qwen9", 11), "b": sells("qwen9", 11), "alibaba": sells("qwen9", 1), "alibaba-coding-plan": sells("qwen9", 0),
        "c": sells("Qwen/Qwen9", 11), "d": sells("Qwen/Qwen9", 11), "e": sells("Qwen/Qwen9", 1), "alibaba-cn": sells("qwen9", 3),
    });
    let (models_dev, _) = book(&list);
    assert_costs(&lite_llm, &["grok-9", "gemini-9", "glm-9"].map(|model| (model, "input:1000", 1_000)));
    assert_costs(&models_dev, &["qwen9", "Qwen/Qwen9"].map(|model| (model, "input:1000", 1_000)));
    assert_eq!(
        import(&list.to_string(), &["b", "alibaba"], &[]).0,
        ["qwen9: { input: 11 USD, output: 5 USD }"]
    );
}

#[test]
fn fees_and_parts_of_tokens() {
    let sizes = json!({"search_context_size_low": 0.03, "search_context_size_medium": 0.035, "search_context_size_high": 0.05});
    let (book, _) = book(&json!({
        "m": chat("maker", json!({
            "search_context_cost_per_query": sizes, "input_cost_per_request": 0.005, "output_cost_per_image_token": 1.2e-4,
            "input_cost_per_token_priority": 2e-6, "output_cost_per_token_priority": 1.5e-5, "input_cost_per_token_flex": 5e-7,
            "file_search_cost_per_1k_calls": 2.5, "citation_cost_per_token": 2e-6,
        })),
        "m-search-preview": chat("maker", json!({"search_context_cost_per_query": sizes})),
    }));
    assert_costs(
        &book,
        &[
            ("m", "input:1000 web_search_requests:2 search_context_size=medium", 76_000),
            ("m", "input:1000 web_search_requests:2 search_context_size=high service_tier=priority", 107_000),
            ("m", "input:1000 web_search_requests:2 search_context_size=low service_tier=flex", 65_500),
            ("m", "output:1100 image_output:1000", 125_500),
            ("m", "output:1100 image_output:1000 service_tier=priority", 366_500),
            ("m", "file_search_requests:2 citation_tokens:500", 11_000),
            ("m-search-preview", "input:1000 web_search_requests:1 search_context_size=high", 51_000),
        ],
    );
}

#[test]
fn pictures_speech_and_rerank() {
    let of = |mode: &str, mut entry: Value| {
        entry["mode"] = mode.into();
        entry["litellm_provider"] = "shop".into();
        entry
    };
    let picture = |entry| of("image_generation", entry);
    let (book, notes) = book(&json!({
        "shop/standard/1024-x-1024/draw": picture(json!({"input_cost_per_pixel": 3.81469e-8, "output_cost_per_token": 0})),
        "standard/1024-x-1792/draw": picture(json!({"input_cost_per_image": 0.08})),
        "hd/1024-x-1024/draw": picture(json!({"input_cost_per_image": 0.07})),
        "hd/1024-x-1792/draw": picture(json!({"output_cost_per_image": 0.12})),
        "512-x-512/50-steps/diffuse": picture(json!({"output_cost_per_image": 0.018})),
        "512-x-512/max-steps/diffuse": picture(json!({"output_cost_per_image": 0.036})),
        "banana": picture(json!({"output_cost_per_image": 0.08, "output_cost_per_image_4K": 0.16, "input_cost_per_image": 0.01})),
        "paint": picture(json!({"input_cost_per_token": 5e-6, "output_cost_per_image_token": 4e-5})),
        "low/1024-x-1024/paint": picture(json!({"input_cost_per_image": 0.011})),
        "say": of("audio_speech", json!({"input_cost_per_character": 1.5e-5})),
        "hear": of("audio_transcription", json!({"input_cost_per_second": 0.0001, "output_cost_per_second": 0.0001})),
        "listen": of("audio_transcription", json!({"input_cost_per_audio_token": 2e-6, "input_cost_per_second": 0.0001})),
        "sort": of("rerank", json!({"input_cost_per_query": 0.002, "input_cost_per_token": 0})),
        "judge": of("moderation", json!({"input_cost_per_token": 0})),
    }));
    assert_costs(
        &book,
        &[
            ("draw", "images:2", 80_000),
            ("draw", "images:1 quality=hd", 70_000),
            ("draw", "images:1 size=1024x1792", 80_000),
            ("draw", "images:1 quality=hd size=1024x1792", 120_000),
            ("diffuse", "images:1", 36_000),
            ("banana", "images:1 input_images:2 size=4K", 180_000),
            ("paint", "input:10 output:1000", 40_050),
            ("say", "characters:1000", 15_000),
            ("hear", "seconds:60", 6_000),
            ("listen", "input:10 audio_input:1000", 2_020),
            ("sort", "search_units:3", 6_000),
            ("judge", "input:1000", 0),
        ],
    );
    // Neither is paid twice.
    assert!(!book.price("paint").unwrap().names("images") && !book.price("listen").unwrap().names("seconds"));
    for note in [
        "same_cost paint images",
        "same_cost listen seconds",
        "free judge ",
        "other_prices 512-x-512/50-steps/diffuse the number of steps",
    ] {
        assert!(notes.iter().any(|known| known == note), "{note} is not in {notes:#?}");
    }
}

#[test]
fn each_field_that_is_left_out_is_named_with_its_count() {
    let odd: Map<_, _> = (0..7).map(|number| (format!("cost_per_thing_{number}"), json!(1))).collect();
    let list = json!({
        "a": chat("maker", odd.into()),
        "b": chat("maker", json!({"cost_per_thing_6": 2, "input_cost_per_token_turbo": 3e-6, "input_cost_per_token_decisions": 1e-7,
            "provider_specific_entry": {"fast": 1.125, "extra": {"cost_per_layer": 1}}})),
        // Nobody counts the characters of a chat, so these would be free.
        "c": {"mode": "chat", "input_cost_per_character": 1e-6},
        "d": {"mode": "chat", "input_cost_per_token": 0, "output_cost_per_token": 0, "output_cost_per_image": 0.04},
    });
    let mut reader = Reader::new(Decimal::ONE, Choice::default());
    assert_eq!(read(&list.to_string(), &mut reader).unwrap().len(), 2);
    let text = reader.notes.text();
    for part in [
        "2 models left out: no price for what the gateway counts (c, d)\n  input_cost_per_character: 1 model\n",
        "  cost_per_thing_5: 1 model\n  cost_per_thing_6: 2 models\n  input_cost_per_token_decisions: 1 model\n",
        "  provider_specific_entry.extra: 1 model\n",
        "the price of a service tier (b)\n  input_cost_per_token_turbo: 1 model\n",
        "1 model with a factor that was changed",
    ] {
        assert!(text.contains(part), "{part}\nis not in\n{text}");
    }
    assert_costs(
        &book(&list).0,
        &[("b", "input:1000 service_tier=turbo", 3_000), ("b", "input:1000 speed=fast", 1_130)],
    );
}

#[test]
fn the_manual_has_every_field() {
    let manual = include_str!("../../../docs/reference/price-lists.md");
    let rows = lite_llm_fields::FIELDS.iter().map(|(name, _, item)| (*name, *item)).chain(models_dev::FIELDS);
    for (name, item) in rows {
        let has = |line: &str, word: &str| line.contains(&format!("`{word}`"));
        assert!(manual.lines().any(|line| has(line, name) && has(line, item.name())), "{name}");
    }
    assert!(lite_llm::COMPOUND_FIELDS.iter().all(|(name, _)| manual.contains(&format!("`{name}"))));
}

/// Any list gives prices that a plan takes.
#[test]
fn random_lists_become_valid_plans() {
    let mut random = ChaCha8Rng::seed_from_u64(36);
    let mut pick = |count: usize| random.random_range(0..count);
    let stems = lite_llm_fields::FIELDS.iter().map(|(name, ..)| *name);
    let stems: Vec<&str> = stems.chain(lite_llm::COMPOUND_FIELDS.map(|(name, _)| name)).collect();
    let endings = [
        "",
        "",
        "",
        "_flex",
        "_priority",
        "_batches",
        "_above_8k_tokens",
        "_above_0_tokens_fast",
        "_4K",
        "_é",
        "_",
        "_null",
        "_a.b",
    ];
    let keys = ["m", "p/m", "hd/8-x-8/m", "8-x-8/m", "a,b/8-x-8/m", "max-x-max/9-steps/m", "p/8-x-8/"];
    let modes = ["chat", "image_generation", "audio_speech", "rerank", "embedding", ""];
    let values = [
        json!(0),
        json!(1e-6),
        json!(3.3e-7),
        json!(1e-20),
        json!(0.5),
        json!(-1),
        json!(1e30),
        json!(null),
        json!({"fast": 1e9, "us": 0, "search_context_size_low": 0.1, "search_context_size_a b": 1}),
        json!([{"range": [0, 5], "input_cost_per_token": 1e-6}, {"range": [5, 9], "output_cost_per_token_flex": 1}]),
    ];
    let mut models = 0;
    for _ in 0..1_500 {
        let mut list = json!({});
        for _ in 0..3 {
            let mut entry = chat("p", json!({"mode": modes[pick(modes.len())]}));
            for _ in 0..pick(9) {
                entry[format!("{}{}", stems[pick(stems.len())], endings[pick(endings.len())])] =
                    values[pick(values.len())].clone();
            }
            list[keys[pick(keys.len())]] = entry;
        }
        models += book(&list).0.models.len();
    }
    assert!(models > 1_000, "{models}");
}

#[test]
fn a_scheduled_price_applies_from_its_date() {
    let changes = json!([
        {"effective_at": "2099-01-01T00:00:00+01:00", "output_cost_per_token": 9e-6, "cache_read_input_token_cost": null},
        {"effective_at": "2020-01-01T08:00:00Z", "input_cost_per_token": 2e-6, "source": "a page"},
    ]);
    let more = json!({"cache_read_input_token_cost": 1e-7, "scheduled_pricing": changes});
    let (book, notes) = book(&json!({"flash": chat("maker", more)}));
    assert_eq!(notes, [""; 0]);
    let from = "2098-12-31T23:00:00Z".parse::<UtcTime>().unwrap().unix_ms();
    for (unix_ms, wanted) in [(from - 1, 7_100), (from, 13_000)] {
        assert_eq!(cost(&book.at(unix_ms), "flash", "input:1000 cached:1000 output:1000"), wanted);
    }
}

#[test]
fn a_plan_reads_a_time_as_the_calendar_does() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    for _ in 0..5_000 {
        let time = jiff::Timestamp::from_second(random.random_range(0..250_000_000_000)).unwrap();
        let read: UtcTime = time.to_string().parse().unwrap();
        assert_eq!((read.unix_ms() as i64, read.to_string()), (time.as_millisecond(), time.to_string()));
        let mut changed = time.to_string().into_bytes();
        changed[random.random_range(0..20_usize)] = random.random_range(b'+'..=b':');
        let changed = String::from_utf8(changed).unwrap();
        if let Ok(read) = changed.parse::<UtcTime>() {
            assert_eq!(read.unix_ms() as i64, changed.parse::<jiff::Timestamp>().unwrap().as_millisecond());
        }
    }
}

#[test]
fn numbers_in_quotes_are_numbers() {
    let more = json!({"input_cost_per_token": "2e-6", "max_input_tokens": "1000", "max_output_tokens": "50"});
    let (lines, _) = import(&json!({"quoted": chat("maker", more)}).to_string(), &[], &[]);
    assert_eq!(lines, ["quoted: { input: 2 USD, output: 5 USD, input_max: 1000, output_max: 50 }"]);
}

#[test]
fn openais_higher_search_fee_is_only_for_its_earlier_tool() {
    let with_fee = |fee: f64| {
        chat("openai", json!({"search_context_cost_per_query": {"search_context_size_medium": fee}}))
    };
    let (book, _) = book(&json!({"gpt-4.1": with_fee(0.025), "gpt-5": with_fee(0.01), "o3": with_fee(0.01)}));
    assert_costs(
        &book,
        &[
            ("gpt-4.1", "web_search_requests:1", 10_000),
            ("gpt-4.1", "web_search_requests:1 search_tool=preview", 25_000),
        ],
    );
}
