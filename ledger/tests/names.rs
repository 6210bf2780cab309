//! Every legal name can be written as text and read again. proto/tests/round_trip.rs tests messages, log entries and snapshots.

use std::str::FromStr;

use holdfast_ledger::command::Request;
use holdfast_ledger::ids::{IdError, LimitId};
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::{Amounts, Plan};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Characters that texts around a name also use, and some that need more than one byte.
const PARTS: [&str; 20] = [
    "a",
    "Z",
    "7",
    "_",
    "-",
    "/",
    "@",
    "|",
    "\"",
    "\\",
    "'",
    " ",
    "=",
    ",",
    "*",
    " user=",
    " lane=shadow",
    "{",
    "é",
    "元",
];

fn name<T: FromStr<Err = IdError>>(random: &mut ChaCha8Rng) -> T {
    loop {
        let count = random.random_range(1..8);
        let text: String = (0..count).map(|_| PARTS[random.random_range(0..PARTS.len())]).collect();
        if let Ok(name) = text.parse() {
            return name;
        }
    }
}

fn maybe<T: FromStr<Err = IdError>>(random: &mut ChaCha8Rng) -> Option<T> {
    if random.random_bool(0.5) { Some(name(random)) } else { None }
}

/// Reads a name as it is written between other words. Returns it with the rest of the text.
fn read_quoted(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(' ').unwrap_or(text.len());
        return (text[..end].to_owned(), &text[end..]);
    };
    let (mut name, mut characters) = (String::new(), quoted.char_indices());
    while let Some((at, next)) = characters.next() {
        match next {
            '"' => return (name, &quoted[at + 1..]),
            '\\' => name.push(characters.next().unwrap().1),
            _ => name.push(next),
        }
    }
    panic!("{text} has no end");
}

#[test]
fn the_text_of_a_lineage_can_be_read_again() {
    for seed in holdfast_seeds::below(20_000) {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let key = LineageKey {
            limit: LimitId::new("tokens").unwrap(),
            tenant: maybe(random),
            user: maybe(random),
            route: maybe(random),
            model: maybe(random),
            region: maybe(random),
            lane: if random.random_bool(0.5) { Lane::Shadow } else { Lane::Enforced },
        };
        let text = key.to_string();
        let mut rest = text.strip_prefix("tokens").unwrap();
        let mut next = |word: &str| {
            let (name, after) = read_quoted(rest.strip_prefix(word)?);
            rest = after;
            Some(name)
        };
        let names = [
            (" tenant=", key.tenant.as_ref().map(|name| name.as_str())),
            (" user=", key.user.as_ref().map(|name| name.as_str())),
            (" route=", key.route.as_ref().map(|name| name.as_str())),
            (" model=", key.model.as_ref().map(|name| name.as_str())),
            (" region=", key.region.as_ref().map(|name| name.as_str())),
        ];
        for (word, name) in names {
            assert_eq!(next(word).as_deref(), name, "seed {seed}: {text}");
        }
        assert_eq!(rest, if key.lane == Lane::Shadow { " lane=shadow" } else { "" }, "seed {seed}: {text}");
    }
}

/// A text in double quotes in YAML.
fn in_yaml(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[test]
fn a_plan_can_name_everybody() {
    for seed in holdfast_seeds::below(2_000) {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let request = Request {
            tenant: name(random),
            user: None,
            route: name(random),
            model: Some(name(random)),
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let pattern = |name: &str| name.replace('\\', "\\\\").replace('*', "\\*");
        let (route, model) = (request.route.as_str(), request.model.as_ref().unwrap().as_str());
        let begins = model.chars().next().unwrap().to_string();
        let document = format!(
            "schema: admissionBudget.v1\nlimits: {{}}\nroutes:\n  - name: exact\n    match: {{route: {}, model: {}}}\n  \
             - name: rest\n    match: {{model: {}}}\ntenants: {{{}: {{}}}}\n",
            in_yaml(&pattern(route)),
            in_yaml(&pattern(model)),
            in_yaml(&format!("{}*", pattern(&begins))),
            in_yaml(request.tenant.as_str()),
        );
        let plan =
            Plan::parse(&document).unwrap_or_else(|errors| panic!("seed {seed}: {document}{errors:?}"));
        assert_eq!(plan.route_for(&request).unwrap().name.as_str(), "exact", "seed {seed}: {document}");
        let other = Request { route: "another".parse().unwrap(), ..request.clone() };
        assert_eq!(plan.route_for(&other).unwrap().name.as_str(), "rest", "seed {seed}: {document}");
        assert!(plan.tenants.contains_key(&request.tenant), "seed {seed}: {document}");
        assert!(plan.diff(&plan).is_empty());
    }
}
