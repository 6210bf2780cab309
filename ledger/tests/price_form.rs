//! Quantities, factors and tables of a price, and lists of allowed models.

use holdfast_ledger::Labels;
use holdfast_ledger::plan::{Metered, Plan, Price, TokenClasses};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const HEAD: &str = "schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
limits: { l: { scope: tenant, unit: slots, concurrency: 1 } }
";

fn with_price(price: &str) -> Result<Plan, String> {
    parse(&format!("prices: {{ models: {{ m: {{ {price} }} }} }}"))
}

fn parse(rest: &str) -> Result<Plan, String> {
    Plan::parse(&format!("{HEAD}{rest}\n")).map_err(|errors| errors[0].to_string())
}

fn price(text: &str) -> Price {
    Price::clone(&with_price(text).unwrap().prices.unwrap().models["m"])
}

fn tokens(input: u64, output: u64) -> Metered {
    Metered::of(TokenClasses { input, output, ..TokenClasses::default() })
}

#[test]
fn a_part_of_a_class_has_its_own_price_or_that_of_the_class() {
    let used = tokens(10, 1_345).with("image_output", 1_120);
    let known = price("input: 2 USD, output: 12 USD, per_million: { image_output: 120 USD }");
    assert_eq!(known.bill(&used).cost(), 137_120);
    // A part is never larger than its class.
    assert_eq!(known.bill(&tokens(0, 1).with("image_output", 9)).cost(), 120);
    let plain = price("input: 2 USD, output: 12 USD").bill(&used);
    assert_eq!((plain.cost(), plain.unpriced().count()), (16_160, 0));
}

#[test]
fn factors_multiply_and_leave_fees_alone() {
    let price = price(
        "input: 1 USD, output: 5 USD, each: { web_search_requests: 0.01 USD, requests: 7 }, discount: { flex: 50% },
         when: { speed=fast: 600%, inference_geo=us: 110% }",
    );
    let used = tokens(2_000, 200).with("web_search_requests", 5).with("pages", 3);
    assert_eq!(price.bill(&used).cost(), 53_007);
    assert_eq!(price.bill(&used).unpriced().collect::<Vec<_>>(), ["pages"]);
    let used = used.with_option("speed", "fast").with_option("inference_geo", "us");
    assert_eq!(price.bill(&used).cost(), 19_800 + 50_007);
    assert_eq!(price.bill(&used.with_option("service_tier", "flex")).cost(), 9_900 + 50_007);
    assert!(price.knows("speed", "fast") && price.knows("service_tier", "flex"));
    assert!(!price.knows("speed", "faster") && !price.knows("quality", "flex"));
}

#[test]
fn the_table_with_most_conditions_counts_and_then_the_dearest() {
    let price = price(
        r#"each: { images: 4, input_images: 100 },
           when: { quality=hd: { each: { images: 8 } }, size=big: { each: { images: 9 } },
                   "size=small, quality=hd": { each: { images: 5 } } }"#,
    );
    let cost = |quality, size| {
        let used = Metered::default().with("images", 1).with("input_images", 1);
        price.bill(&used.with_option("quality", quality).with_option("size", size)).cost()
    };
    assert_eq!(
        [cost("low", "small"), cost("hd", "x"), cost("hd", "big"), cost("hd", "small")],
        [104, 108, 109, 105]
    );
}

#[test]
fn a_table_keeps_the_surcharge_of_long_prompts() {
    let price = price(
        "input: 1 USD, output: 4 USD, above: { 100: { input: 2 USD, output: 6 USD } },
         when: { service_tier=a: { input: 3 USD, output: 8 USD }, service_tier=b: { input: 3 USD, above: { 100: { input: 5 USD } } } }",
    );
    let cost = |tier, input| price.bill(&tokens(input, 1).with_option("service_tier", tier)).cost();
    assert_eq!([cost("a", 100), cost("a", 101), cost("b", 101), cost("c", 101)], [308, 618, 509, 208]);
}

/// The sum differs from that of the parts only by rounding.
#[test]
fn the_bills_of_several_models_add_up() {
    let mut random = ChaCha8Rng::seed_from_u64(222);
    let prices = [
        price("input: 1 USD, output: 5 USD, when: { speed=fast: 600% }"),
        price("input: 5 USD, output: 25 USD, each: { requests: 3 }, when: { speed=fast: 250% }"),
        price("input: 1 USD, output: 0.03 USD"),
    ];
    for _ in 0..2_000 {
        let speed = if random.random_bool(0.5) { "fast" } else { "standard" };
        let mut part = || {
            let used = tokens(random.random_range(0..9_999), random.random_range(0..999));
            prices[random.random_range(0..3)].bill(&used.with_option("speed", speed))
        };
        let (mut whole, others) = (part(), [part(), part()]);
        let sum = whole.cost() + others[0].cost() + others[1].cost();
        for other in others {
            whole.add(other, "other");
        }
        assert!((sum.saturating_sub(2)..=sum).contains(&whole.cost()), "{whole:?} {sum}");
        assert!(whole.items.iter().filter(|item| item.name == "input").count() <= 1);
    }
}

#[test]
fn wrong_prices_are_named() {
    for (price, problem) in [
        ("input: 1, each: { images: 1 }", "\"output\" is missing"),
        ("each: { input: 1 }", "each.input: is a class of tokens"),
        ("each: { \"a b\": 1 }", "is no name of a quantity"),
        ("each: { a: 1 }, per_million: { a: 1 }", "is in per_million, too"),
        ("each: { a: 99999999 USD }", "is too large"),
        ("when: { fast: 200% }", "when.fast: is no condition"),
        ("when: { \"a=b,a=c\": 200% }", "is no condition"),
        ("when: { a=b: 2 }", "must be a percentage with its sign"),
        ("when: { \"a=b,c=d\": 1%, \"c=d,a=b\": {} }", "is the condition of an earlier entry"),
        ("when: { a=b: { when: {} } }", "when: is not a known key here"),
        ("input: 1, output: 1, input_max: 0", "input_max: is 0; at least 1"),
        ("input: 1, output: 1, above: { 9: { input_max: 9 } }", "input_max: is not a known key here"),
        ("input: 1, output: 1, output_max: 0", "output_max: is 0; at least 1"),
        ("input: 1, output: 1, final: yes", "final: must be true or false"),
        ("input: 1, output: 1, when: { a=b: { final: true } }", "final: is not a known key here"),
    ] {
        let error = with_price(price).unwrap_err();
        assert!(error.contains(problem), "{price}: {error}");
    }
}

#[test]
fn each_new_key_needs_rules_version_10_and_shows_in_a_difference() {
    let before = with_price("input: 1, output: 1").unwrap();
    for key in ["each: { a: 1 }", "per_million: { a: 1 }", "when: { a=b: 5% }", "when: { a=b: { input: 2 } }"]
    {
        let after = with_price(&format!("input: 1, output: 1, {key}")).unwrap();
        assert_eq!((before.diff(&after).len(), after.needs.0.unwrap().rules_version), (1, 10), "{key}");
    }
    let listed = parse("allowed_models: { all: { models: [] } }").unwrap();
    assert_eq!((parse("").unwrap().diff(&listed).len(), listed.needs.0.unwrap().rules_version), (1, 10));
}

#[test]
fn input_max_needs_rules_version_11_and_costs_nothing() {
    let keys = ["input: 1, output: 1", "input: 1, output: 1, input_max: 200_000"];
    let [before, after] = keys.map(|keys| with_price(keys).unwrap());
    assert!(before.diff(&after)[0].to_string().ends_with(", input_max 200000"));
    assert_eq!(after.needs.0.unwrap().rules_version, 11);
    let [without, with] = keys.map(price);
    assert_eq!((without.input_max, with.input_max), (None, Some(200_000)));
    assert_eq!(with.bill(&Metered::default()), without.bill(&Metered::default()));
}

#[test]
fn a_list_of_models_binds_those_that_it_matches() {
    let plan = |matches: &str| {
        parse(&format!(
            "tiers: {{ free: {{}} }}\nlabels: {{ run: {{ from: caller }} }}\n\
             allowed_models: {{ few: {{ match: {{ {matches} }}, models: [small, \"mini*\"] }} }}"
        ))
    };
    let (tenant, tier, user) = ("web".parse().unwrap(), "free".parse().unwrap(), "kim".parse().unwrap());
    let labels = Labels::new([("key", "ci")]).unwrap();
    for (matches, binds) in [
        ("", true),
        ("tier: free, tenant: w*, user: kim, labels: { key: ci }", true),
        ("tenant: other", false),
        ("user: lee", false),
        ("labels: { key: prod }", false),
    ] {
        let list = &plan(matches).unwrap().allowed_models["few"];
        assert_eq!(list.applies_to(&tenant, Some(&tier), Some(&user), &labels), binds, "{matches}");
        assert!(list.allows("mini-2") && !list.allows("smaller") && !list.allows(""));
    }
    assert!(plan("tier: fre").unwrap_err().contains("did you mean \"free\""));
    assert!(plan("labels: { run: a }").unwrap_err().contains("which is from the caller"));
}

#[test]
fn final_and_output_max_need_rules_version_15_and_show_in_a_difference() {
    let before = with_price("input: 1, output: 1").unwrap();
    for (key, ending) in [("final: true", ", final"), ("output_max: 64_000", ", output_max 64000")] {
        let document = format!("{HEAD}prices: {{ models: {{ m: {{ input: 1, output: 1, {key} }} }} }}\n");
        let after = Plan::parse(&document).unwrap();
        let changes = before.diff(&after);
        assert!(changes[0].to_string().ends_with(ending), "{changes:?}");
        assert_eq!(after.needs.0.unwrap().rules_version, 15, "{key}");
    }
}

#[test]
fn only_an_exact_name_can_have_a_final_price() {
    let price = "{ input: 1, output: 1, final: true }";
    let of_pattern = parse(&format!("prices: {{ models: {{ 'm*': {price} }} }}")).unwrap_err();
    assert!(of_pattern.contains("applies only to an exact name"), "{of_pattern}");
    let of_unknown = parse(&format!("prices: {{ models: {{}}, unknown: {price} }}")).unwrap_err();
    assert!(of_unknown.contains("final: is not a known key here"), "{of_unknown}");
}

#[test]
fn a_later_price_keeps_what_it_leaves_out_in_proportion() {
    let text = "input: 2 USD, cached: 1 USD, output: 4 USD, each: { images: 5 }, above: { 100: { input: 4 USD } }, \
                discount: { flex: 50% }, when: { speed=fast: { input: 6 USD } }, input_max: 9, \
                from: { 1970-01-02: { input: 4 USD }, 1970-01-03T00:00:01Z: { above: {}, when: {} } }";
    let plan = with_price(text).unwrap();
    assert_eq!(plan.needs.0.unwrap().rules_version, 17);
    let book = plan.prices.unwrap();
    let cached = Metered::of(TokenClasses { cached: 1, ..TokenClasses::default() }).with("images", 1);
    let [flex, fast] = [("service_tier", "flex"), ("speed", "fast")]
        .map(|(name, value)| tokens(1, 0).with_option(name, value));
    let usages = [tokens(1, 1), cached, tokens(1_000, 0), flex, fast];
    for (unix_ms, wanted) in [
        (86_399_999, [6, 6, 4_000, 1, 6]),
        (86_400_000, [8, 7, 8_000, 2, 12]),
        (172_801_000, [8, 7, 4_000, 4, 4]),
    ] {
        let price = &book.at(unix_ms).models["m"];
        assert_eq!(
            (usages.each_ref().map(|used| price.bill(used).cost()), price.input_max),
            (wanted, Some(9))
        );
    }
}

#[test]
fn the_dates_of_a_price_are_checked() {
    for (dates, said) in [
        ("2027-02-29: { input: 1 }", "is no time in UTC"),
        ("\"2027-03-01T08:00:00+01:00\": { input: 1 }", "is no time in UTC"),
        ("2027-03-01: { input: 1 }, 2027-02-01: { input: 2 }", "must be later"),
        ("2027-03-01: { final: true }", "final"),
    ] {
        let problem = with_price(&format!("input: 1, output: 1, from: {{ {dates} }}")).unwrap_err();
        assert!(problem.contains(said), "{problem}");
    }
}
