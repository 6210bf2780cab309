//! The loader with a small configuration: what it takes, and what it says of the rest.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use holdfast_config::{
    ConfigProblem, Configuration, Findings, Layer, Source, decode, env_name, from_bytes, keys, load,
    load_over,
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Shop {
    name: String,
    open: bool,
    owners: Vec<String>,
    till: Till,
    goods: Vec<Good>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Till {
    coins: u32,
    notes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Good {
    label: String,
    #[serde(default)]
    kind: Kind,
    #[serde(default)]
    sizes: Vec<Kind>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Fresh,
    Dry,
}

impl Default for Till {
    fn default() -> Self {
        Till { coins: 10, notes: 5 }
    }
}

impl Default for Shop {
    fn default() -> Self {
        let till = Till::default();
        Shop { name: "corner".into(), open: true, owners: vec!["ada".into()], till, goods: Vec::new() }
    }
}

impl Configuration for Shop {
    const ENV_PREFIX: &'static str = "SHOP_";
    const REMOVED_KEYS: &'static [(&'static str, &'static str)] =
        &[("till.cheques", "use notes"), ("goods.colour", "use label")];

    fn sample() -> Self {
        let good = Good { label: String::new(), kind: Kind::Fresh, sizes: vec![Kind::Fresh] };
        Shop { goods: vec![good], ..Shop::default() }
    }

    fn check(&self, findings: &mut Findings) {
        if self.name.is_empty() {
            findings.say("name", "must not be empty");
        }
        if self.till.coins < 2 {
            findings.say("till.coins", format!("is {}; must be at least 2", self.till.coins));
        }
        if findings.is_usable("till.coins") && self.till.notes >= u64::from(self.till.coins) {
            findings.say("till.notes", format!("is {}; must be below till.coins", self.till.notes));
        }
        for (i, good) in self.goods.iter().enumerate() {
            if good.label == "x" {
                findings.say(&format!("goods[{i}].label"), "must not be x");
            }
        }
    }
}

fn problems(file: &str) -> Vec<String> {
    problems_of(file, &[], &[])
}

fn problems_of(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Vec<String> {
    let env = variables.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
    let loaded = load::<Shop>(file, env, flags.iter().map(|(key, text)| flag(key, text)));
    loaded.unwrap_err().iter().map(ToString::to_string).collect()
}

fn flag(key: &str, text: &str) -> Layer {
    Layer { source: "--set".into(), key: key.into(), text: text.into() }
}

#[test]
fn every_problem_is_named_with_its_source() {
    let file = r#"
name = ""
colour = "red"
open = "yes"
owners = ["ada", 3]
[till]
coins = 1
notes = -4
name = "x"
[[goods]]
label = "x"
kind = "wet"
[[goods]]
sizes = ["dry", "DRY"]
[[goods]]
label = 7
"#;
    let variables = [("SHOP_TILL_NOTES", "many"), ("SHOP_TILL_COIN", "1"), ("HOME", "/")];
    let flags = [("till.coins", "5000000000"), ("tills", "1"), ("till", "1"), ("open", "perhaps")];
    let said = problems_of(file, &variables, &flags);
    let expected = [
        "name (line 2): must not be empty",
        "colour (line 3): there is no such key; the known keys here are goods, name, open, owners, till",
        "open (line 4): is the string \"yes\"; must be true or false",
        "owners[1] (line 5): is the integer 3; must be a string",
        "till.notes (line 8): is -4; must not be negative",
        "till.name (line 9): there is no such key; name must stand above the first [table] of the file",
        "goods[0].label (line 11): must not be x",
        "goods[0].kind (line 12): is \"wet\"; must be fresh or dry",
        "goods[1].label (line 13): is missing",
        "goods[1].sizes[1] (line 14): is \"DRY\"; must be fresh or dry",
        "goods[2].label (line 16): is the integer 7; must be a string",
        "SHOP_TILL_COIN: this variable sets no key; similar variables are SHOP_TILL_COINS, SHOP_TILL_NOTES",
        "till.notes (SHOP_TILL_NOTES): is \"many\"; must be an integer",
        "till.coins (--set): is 5000000000; must be at most 4294967295",
        "tills (--set): there is no such key; the known keys are goods, name, open, owners",
        "till (--set): there is no such key; the known keys are till.coins, till.notes",
        "open (--set): is \"perhaps\"; must be true or false",
    ];
    assert_eq!(said, expected, "{said:#?}");
}

#[test]
fn a_problem_of_a_default_says_so() {
    assert_eq!(problems("till.coins = 4"), ["till.notes (default): is 5; must be below till.coins"]);
    assert_eq!(problems("till.coins = \"x\"").len(), 1, "no value is compared with one that cannot be used");
}

#[test]
fn values_that_are_no_toml_hide_no_others() {
    let file = "name = corner shop\nopen = True\nowners = [ada]\n[till]\ncoins = 5s\ncoins = 4\nnotes = \ncards = 1\n";
    let said = problems(file);
    let expected = [
        "name (line 1): is corner shop without quotes; must be \"corner shop\"",
        "open (line 2): is True; must be true or false",
        "owners (line 3): cannot be read: string values must be quoted, expected literal string",
        "till.coins (line 5): is 5s; must be an integer",
        "coins (line 6): is set twice; keep one",
        "till.notes (line 7): has no value",
        "till.cards (line 8): there is no such key; the known keys here are coins, notes",
    ];
    assert_eq!(said, expected, "{said:#?}");
}

#[test]
fn behind_a_line_that_is_no_toml_nothing_is_judged() {
    let said = problems("open = 3\nname: corner\ncolour = 1\n[[goods]]\nkind = \"dry\"\n");
    assert_eq!(said.len(), 2, "{said:#?}");
    assert!(said[0].starts_with("open (line 1): "), "{said:#?}");
    assert!(said[1].starts_with("the file (line 2): \"name: corner\" is not TOML"), "{said:#?}");
    let said = problems("owners = [\n  \"ada\",\nopen = false\n[till]\ncoins = 0\n");
    assert!(said.len() == 1 && said[0].starts_with("the file (line 3): \"open = false\""), "{said:#?}");
}

#[test]
fn a_later_source_beats_an_earlier_one() {
    let env = [("SHOP_NAME", "42"), ("SHOP_TILL_COINS", "7"), ("SHOP_OWNERS", "eve, bob")];
    let env = env.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let goods = flag("goods", "[{ label = \"tea\", kind = \"dry\" }]");
    let file = "name = \"a\"\n[till]\ncoins = 6\nnotes = 3\n[[goods]]\nlabel = \"x\"\n";
    let shop: Shop = load(file, env, [flag("till.coins", "8"), goods]).unwrap();
    assert_eq!((shop.name.as_str(), shop.till), ("42", Till { coins: 8, notes: 3 }));
    assert_eq!(shop.owners, ["eve", "bob"]);
    for (text, owners) in [("[\"a,b\"]", &["a,b"][..]), ("[::1]:1, c", &["[::1]:1", "c"]), ("", &[])] {
        assert_eq!(load::<Shop>("", [], [flag("owners", text)]).unwrap().owners, owners, "{text}");
    }
    assert_eq!(shop.goods, [Good { label: "tea".into(), kind: Kind::Dry, sizes: Vec::new() }]);
}

#[test]
fn a_number_for_no_bound_is_taken_and_a_larger_one_refused() {
    let file = |notes: &str| format!("[till]\ncoins = 4000000000\nnotes = {notes}\n");
    assert_eq!(
        problems(&file("18446744073709551615")),
        ["till.notes (line 3): is 9223372036854775807; must be below till.coins"]
    );
    let said = problems(&file("18446744073709551616"));
    assert_eq!(
        said,
        ["till.notes (line 3): is 18446744073709551616; must be between 0 and 9223372036854775807"]
    );
}

#[test]
fn keys_have_one_variable_each() {
    assert_eq!(keys::<Shop>(), ["goods", "name", "open", "owners", "till.coins", "till.notes"]);
    assert_eq!(env_name::<Shop>("till.coins"), "SHOP_TILL_COINS");
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Street {
    lit: Option<bool>,
    houses: BTreeMap<String, u32>,
}

impl Configuration for Street {
    const ENV_PREFIX: &'static str = "STREET_";

    fn sample() -> Self {
        Street { lit: Some(true), houses: BTreeMap::from([("*".to_owned(), 1)]) }
    }

    fn check(&self, _: &mut Findings) {}
}

#[test]
fn a_key_may_be_absent_and_a_table_may_take_any_key() {
    assert_eq!(load::<Street>("", [], []), Ok(Street::default()));
    assert_eq!(keys::<Street>(), ["lit"]);
    let env = [("STREET_LIT".to_owned(), "false".to_owned())];
    let street = load::<Street>("[houses]\n\"old mill\" = 3\n", env, [flag("houses.inn", "4")]).unwrap();
    let houses = BTreeMap::from([("inn".to_owned(), 4), ("old mill".to_owned(), 3)]);
    assert_eq!(street, Street { lit: Some(false), houses });
    let said = load::<Street>("lit = 1\nhouses = { mill = \"x\", inn = -1 }\n", [], []).unwrap_err();
    let said: Vec<String> = said.iter().map(ToString::to_string).collect();
    let expected = [
        "lit (line 1): is the integer 1; must be true or false",
        "houses.inn (line 2): is -1; must not be negative",
        "houses.mill (line 2): is the string \"x\"; must be an integer",
    ];
    assert_eq!(said, expected, "{said:#?}");
}

const CLEAN: &str = "name = \"a\"\nopen = false # really\n\n[till]\ncoins = 1_000\nnotes = 0x10\n\n[[goods]]\nlabel = 'tea'\n";

#[test]
fn a_file_is_read_as_editors_save_it() {
    let clean: Shop = load(CLEAN, [], []).unwrap();
    for (name, text) in [
        ("byte order mark", format!("\u{feff}{CLEAN}")),
        ("CRLF", CLEAN.replace('\n', "\r\n")),
        ("no last newline", CLEAN.trim_end().to_owned()),
        ("tabs", CLEAN.replace(" = ", "\t=\t").replace("\nopen", "\n\topen")),
        ("non-breaking spaces in a comment", CLEAN.replace("# really", "#\u{a0}really\u{a0}")),
        ("trailing spaces", CLEAN.replace('\n', "  \n")),
    ] {
        let text = from_bytes(text.into_bytes()).unwrap();
        assert_eq!(load::<Shop>(&text, [], []).as_ref(), Ok(&clean), "{name}");
    }
    let with_mark = problems("\u{feff}name = 1\r\n[till]\r\ncoins = \"x\"\r\n");
    assert!(with_mark[0].starts_with("name (line 1)") && with_mark[1].starts_with("till.coins (line 3)"));
}

#[test]
fn utf_16_is_read_and_another_encoding_is_named() {
    let utf16 =
        |bytes: fn(u16) -> [u8; 2], text: &str| -> Vec<u8> { text.encode_utf16().flat_map(bytes).collect() };
    let clean: Shop = load(CLEAN, [], []).unwrap();
    let marked = format!("\u{feff}{}", CLEAN.replace("really", "wirklich öffnen 🎉").replace('\n', "\r\n"));
    for bytes in [utf16(u16::to_le_bytes, &marked), utf16(u16::to_be_bytes, &marked)] {
        let text = from_bytes(bytes.clone()).unwrap();
        assert!(text.contains("wirklich öffnen 🎉") && !text.contains('\u{feff}'), "{text:?}");
        assert_eq!(load::<Shop>(&text, [], []).as_ref(), Ok(&clean));
        for end in [bytes.len() - 1, 3] {
            assert!(from_bytes(bytes[..end].to_vec()).unwrap_err().contains("is not UTF-16"));
        }
    }
    assert!(from_bytes(utf16(u16::to_le_bytes, CLEAN)).unwrap_err().contains("UTF-16 without"));
    assert!(from_bytes(CLEAN.replace('\n', "\r").into_bytes()).unwrap_err().contains("CR only"));
    let latin = format!("{}# caf\u{e9}\n", "\n".repeat(21));
    let latin: Vec<u8> = latin.chars().map(|c| u32::from(c) as u8).collect();
    assert_eq!(from_bytes(latin).unwrap_err(), "line 22 is not UTF-8: save the file as UTF-8");
}

/// Every text arrives as it was saved. Random bytes are text or an error.
#[test]
fn any_text_is_read_in_each_encoding() {
    let mut random = ChaCha8Rng::seed_from_u64(138);
    for _ in 0..1_000 {
        let length = random.random_range(0..20);
        let text: String = (0..length).map(|_| random.random_range('\u{1}'..=char::MAX)).collect();
        let marked = format!("\u{feff}{text}");
        for bytes in [
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(decode(bytes).as_ref(), Ok(&text));
        }
        let noise: Vec<u8> = (0..length).map(|_| random.random()).collect();
        let _ = decode(noise);
    }
}

#[test]
fn characters_that_look_like_others_are_named() {
    for (file, key, word) in [
        ("name\u{a0}= \"a\"", "name", "non-breaking space (U+00A0)"),
        ("till.coins = 2\u{a0}", "till.coins", "non-breaking space (U+00A0)"),
        ("name = \u{201c}a\u{201d}", "name", "typographic quotation mark (U+201C)"),
        ("\u{200b}name = \"a\"", "\u{200b}name", "invisible character (U+200B)"),
        ("name\u{200e}= \"a\"", "name", "invisible character (U+200E)"),
        ("name：= \"a\"", "name", "full-width colon (U+FF1A)"),
    ] {
        let said = problems(file);
        assert!(said.len() == 1 && said[0].starts_with(key) && said[0].contains(word), "{file:?}: {said:#?}");
    }
}

/// Files with random damage: the loader ends, and names a line that there is.
#[test]
fn damaged_files_are_judged_without_a_panic() {
    const PIECES: [&str; 14] =
        ["\"", "'", "[", "]", "{", "}", "=", "\n", "#", ",", "-", "\u{a0}", "goods", "99999999999999999999"];
    let mut random = ChaCha8Rng::seed_from_u64(7);
    for _ in 0..1_000 {
        let mut text: Vec<char> = CLEAN.chars().collect();
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(0..text.len());
            let end = (at + random.random_range(0..4)).min(text.len());
            text.splice(at..end, PIECES[random.random_range(0..PIECES.len())].chars());
        }
        let text: String = text.into_iter().collect();
        let strict = toml::from_str::<Shop>(&text);
        match load::<Shop>(&text, [], []) {
            Ok(shop) => assert_eq!(strict.as_ref(), Ok(&shop), "{text}"),
            Err(problems) => {
                assert!(!problems.is_empty(), "{text}");
                let line = |problem: &ConfigProblem| match problem.source {
                    Some(Source::Line(line)) => line,
                    _ => 1,
                };
                let lines = text.split('\n').count();
                assert!(
                    problems.iter().map(line).all(|line| (1..=lines).contains(&line)),
                    "{text}\n{problems:#?}"
                );
                // Whatever serde takes has only the problems that the checks find.
                if let Ok(shop) = strict {
                    assert!(!holdfast_config::validate(&shop).is_empty(), "{text}\n{problems:#?}");
                }
            }
        }
    }
}

/// A string that a flag or a variable sets arrives as it is.
#[test]
fn any_text_can_be_set() {
    let mut random = ChaCha8Rng::seed_from_u64(8);
    for _ in 0..1_000 {
        let length = random.random_range(1..12);
        let any = |random: &mut ChaCha8Rng| match random.random_range(0..3) {
            0 => char::from(random.random_range(0..128_u8)),
            1 => ['"', '\'', '\\', '\n', '\r', ' ', '=', '#'][random.random_range(0..8)],
            _ => random.random(),
        };
        let text: String = (0..length).map(|_| any(&mut random)).collect();
        let shop = load::<Shop>("", [], [flag("name", &text)]);
        assert_eq!(shop.map(|shop| shop.name), Ok(text));
    }
}

#[test]
fn a_removed_key_is_accepted_with_a_warning() {
    let file = "[till]\ncheques = 3\ncoins = 7\n[[goods]]\nlabel = \"tea\"\ncolour = \"green\"\n";
    let env = [("SHOP_TILL_CHEQUES".to_owned(), "4".to_owned())];
    let flags = [Layer { source: "--set".into(), key: "till.cheques".into(), text: "5".into() }];
    let mut warnings = Vec::new();
    let shop =
        load_over(&Shop::default(), file, env, flags, |warning| warnings.push(warning.to_string())).unwrap();
    assert_eq!((shop.till.coins, shop.goods[0].label.as_str()), (7, "tea"));
    warnings.sort();
    assert_eq!(
        warnings,
        [
            "goods[0].colour (line 6): this key no longer has an effect, so remove it; use label",
            "till.cheques (--set): this key no longer has an effect, so remove it; use notes",
            "till.cheques (SHOP_TILL_CHEQUES): this key no longer has an effect, so remove it; use notes",
            "till.cheques (line 2): this key no longer has an effect, so remove it; use notes",
        ]
    );
}
