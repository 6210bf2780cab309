#![allow(clippy::unwrap_used)]
use std::assert_matches;

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

#[test]
fn what_is_not_touched_stays_as_it_was() {
    let text = br#"{"b":1.10,"a":{"z":1,"a":18446744073709551616},"c":null,"b":2.50}"#;
    let mut body = Body::parse(text).unwrap();
    body.set("d", &7);
    assert_eq!(
        body.to_bytes(),
        br#"{"a":{"z":1,"a":18446744073709551616},"b":2.50,"c":null,"d":7}"#.as_slice()
    );
    assert_eq!(body.read::<u64>("c").unwrap(), None);
    assert!(body.read::<u64>("a").unwrap_err().to_string().starts_with("a invalid type"));
}

/// Reads a whole number both from a body and from a JSON value. The results must agree.
fn whole_in(text: &str) -> Option<u64> {
    let body = Body::parse(format!("{{\"n\": {text}}}").as_bytes()).unwrap();
    let read = body.read_whole("n").ok().flatten();
    assert_eq!(serde_json::from_str(text).ok().as_ref().and_then(to_whole_number), read, "{text}");
    assert_eq!(body.raw("n"), Some(text), "it is forwarded as it was written");
    read
}

#[test]
fn a_whole_number_may_be_written_as_a_float() {
    for (text, wanted) in [("2973.0", 2_973), ("2.973e3", 2_973), ("0.0", 0), ("1E+2", 100)] {
        assert_eq!(whole_in(text), Some(wanted), "{text}");
    }
    assert_eq!(whole_in("18446744073709551615"), Some(u64::MAX));
    for number in (0..48).map(|bits| (1_u64 << bits) + 1) {
        for text in [format!("{number}"), format!("{number}.0"), format!("{number}0e-1")] {
            assert_eq!(whole_in(&text), Some(number), "{text}");
        }
        for text in [format!("-{number}"), format!("-{number}.0"), format!("{number}.5")] {
            assert_eq!(whole_in(&text), None, "{text}");
        }
    }
    for other in ["-0.0", "18446744073709551616", "18446744073709551616.0", "1e300", "\"1\"", "[1]", "true"] {
        assert_eq!(whole_in(other), None, "{other}");
    }
    assert_eq!(Body::parse(b"{\"n\":null}").unwrap().read_whole("n"), Ok(None));
}

#[test]
fn a_body_has_so_many_fields() {
    let with = |count: usize| {
        let fields: Vec<String> = (0..count).map(|at| format!("\"{at}\":1")).collect();
        Body::parse(format!("{{{}}}", fields.join(",")).as_bytes())
    };
    assert!(with(BODY_FIELDS_MAX).is_ok());
    assert!(with(BODY_FIELDS_MAX + 1).unwrap_err().to_string().contains("more than 1000 fields"));
}

#[test]
fn only_objects_are_bodies() {
    for text in ["", "[]", "{\"a\":1", "\"a\"", "{\"a\":1} x"] {
        assert_matches!(Body::parse(text.as_bytes()), Err(BodyError::NotAnObject(_)), "{text}");
    }
}

#[test]
fn pieces_are_read_again_without_a_copy_of_large_values() {
    let locate_large =
        |pieces: &[Bytes]| Vec::from_iter(pieces.iter().skip(1).step_by(2).map(|piece| piece.as_ptr()));
    for seed in 0..200 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut body = Body::parse(b"{}").unwrap();
        for _ in 0..random.random_range(0..8) {
            let name = ["", "a", "\"", "\n", "é", ",", "{", "model", "Z"].choose(&mut random).unwrap();
            body.set(name, &"ü".repeat(*[0, 3, PIECE_BYTES_MIN].choose(&mut random).unwrap()));
        }
        let pieces = body.pieces();
        let again = Body::from_pieces(&pieces).unwrap().pieces();
        assert_eq!(again, pieces, "seed {seed}");
        assert_eq!(locate_large(&again), locate_large(&pieces), "seed {seed}");
    }
}

const ROUNDS: usize = 5_000;

/// Parts of strings. The first [`RIGHT_PARTS`] are valid.
const PARTS: [&str; 30] = [
    "a",
    "n",
    "u",
    " ",
    "all work and no play",
    "é",
    "注",
    "😀",
    r"\n",
    r"\t",
    r#"\""#,
    r"\\",
    r"\/",
    r"\r",
    r"\b\f",
    r"\u0061",
    r"\u00E9",
    r"\u6ce8",
    r"\ud83d\ude00",
    "\u{7f}",
    r"\ud83d",
    r"\ude00",
    r"\ud83d\u0061",
    r"\u12",
    r"\u+123",
    r"\x",
    "\\",
    "\"",
    "\n",
    "\0",
];
const RIGHT_PARTS: usize = 20;

const NAMES: [&str; 14] = [
    "a",
    "a",
    "b",
    r"\u0061",
    "",
    "data",
    r"d\u0061ta",
    "url",
    "result",
    "signature",
    "media_type",
    "file_data",
    "input_audio",
    "é",
];

/// The first [`RIGHT_WORDS`] are usual.
const WORDS: [&str; 26] = [
    "null",
    "true",
    "false",
    "0",
    "-0",
    "17",
    "-1.50",
    "2e3",
    "1E-07",
    "18446744073709551616",
    "1e999",
    "0e999",
    "01",
    "-",
    "1.",
    ".5",
    "1e",
    "1e+",
    "+1",
    "--1",
    "1.e1",
    "nul",
    "truee",
    "NaN",
    "",
    "1 2",
];
const RIGHT_WORDS: usize = 10;

/// Writes JSON in many ways, and sometimes with mistakes.
struct Writer(ChaCha8Rng);

impl Writer {
    fn pick(&mut self, all: &[&'static str], right: usize) -> &'static str {
        let choice = if self.0.random_ratio(1, 150) { all } else { &all[..right] };
        choice.choose(&mut self.0).unwrap()
    }

    fn space(&mut self) -> &'static str {
        self.pick(&["", "", "", " ", "\r\n\t", "\u{c}", ",", "\u{a0}"], 5)
    }

    fn string(&mut self) -> String {
        let text: String = match self.0.random_range(0..8) {
            0 => self.pick(&["image/png", r"audio\/wav", "text/plain", "https://a.internal/b"], 4).into(),
            1 => {
                let start = self.pick(&["", "JVBERi", "data:audio/wav;base64,", r"data:a\/b;base64,\n"], 4);
                format!("{start}{}", "Az09+/-_".repeat(self.0.random_range(0..700)))
            }
            _ => (0..self.0.random_range(0..24)).map(|_| self.pick(&PARTS, RIGHT_PARTS)).collect(),
        };
        format!("\"{text}\"")
    }

    fn list(&mut self, item: impl Fn(&mut Self) -> String) -> String {
        let items: Vec<String> = (0..self.0.random_range(0..4)).map(|_| item(self)).collect();
        items.join(",") + self.space()
    }

    fn object(&mut self, depth: u32) -> String {
        let member = |writer: &mut Self| {
            let (before, name, after) = (writer.space(), writer.pick(&NAMES, NAMES.len()), writer.space());
            format!("{before}\"{name}\"{after}:{}", writer.value(depth))
        };
        format!("{{{}}}", self.list(member))
    }

    fn value(&mut self, depth: u32) -> String {
        let value = match self.0.random_range(0..if depth == 0 { 3 } else { 7 }) {
            0 => self.pick(&WORDS, RIGHT_WORDS).to_owned(),
            1 | 2 => self.string(),
            3 | 4 => format!("[{}]", self.list(|writer| writer.value(depth - 1))),
            _ => self.object(depth - 1),
        };
        format!("{}{value}{}", self.space(), self.space())
    }
}

/// Compares with what serde_json reads. Returns whether the scan has read the text.
fn check_against_serde(text: &[u8]) -> bool {
    let shown = String::from_utf8_lossy(text);
    let is_scanned = Body::try_scan(Bytes::copy_from_slice(text)).is_some();
    let Ok(wanted) = serde_json::from_slice::<BTreeMap<String, Box<RawValue>>>(text) else {
        assert!(Body::parse(text).is_err(), "{shown}");
        return false;
    };
    let body = Body::parse(text).unwrap();
    assert_eq!(body.to_bytes(), serde_json::to_vec(&wanted).unwrap(), "{shown}");
    let without_outline =
        |(name, field): (&String, &Field)| (name.clone(), Field { outline: None, ..field.clone() });
    let plain = Body(body.0.iter().map(without_outline).collect());
    for name in NAMES {
        assert_eq!(body.size_of(name), plain.size_of(name), "{name} in {shown}");
    }
    let paths: [KeyPath; 6] =
        [&["a"], &["a", "a"], &["a", "*"], &["a", "*", "a"], &["a", "a", "*", "b"], &["a", "*", "*", "a"]];
    for path in paths {
        assert!(body.find_raw_values(path).eq(plain.find_raw_values(path)), "{path:?} in {shown}");
    }
    is_scanned
}

#[test]
fn the_scan_reads_any_text_as_serde_json_does() {
    let (mut writer, mut scanned) = (Writer(ChaCha8Rng::seed_from_u64(39)), 0);
    for _ in 0..ROUNDS {
        let mut text = format!("{}{}{}", writer.space(), writer.object(3), writer.space()).into_bytes();
        scanned += usize::from(check_against_serde(&text));
        let at = writer.0.random_range(0..text.len());
        match writer.0.random_range(0..3) {
            0 => text.truncate(at),
            1 => _ = text.remove(at),
            _ => text[at] = *b"\"\\{}[]:,0e \x1f\x80\xff".choose(&mut writer.0).unwrap(),
        }
        check_against_serde(&text);
    }
    assert!(scanned > ROUNDS / 2, "{scanned}");
}

#[test]
fn an_escape_may_be_anywhere_in_a_block() {
    for (first, second) in PARTS.iter().flat_map(|first| PARTS.map(|second| (first, second))) {
        for before in 0..35 {
            let text = format!("\"{}{first}{second}\"", "a".repeat(before));
            let wanted = serde_json::from_str::<String>(&text).ok().map(|decoded| decoded.len());
            let whole = strings::measure(text.as_bytes(), 1).filter(|(end, _)| *end == text.len() - 1);
            assert_eq!(whole.map(|(_, length)| length), wanted, "{text}");
        }
    }
}

#[test]
fn what_is_too_much_for_the_scan_is_still_read() {
    for depth in [99, 100, 101, 127, 128, 129, 10_000] {
        let text = format!(r#"{{"a":{}1{}}}"#, "[".repeat(depth), "]".repeat(depth));
        assert_eq!(check_against_serde(text.as_bytes()), depth <= 100);
    }
    assert!(!check_against_serde(format!(r#"{{"a":1{}}}"#, "0".repeat(400)).as_bytes()));
    let many = format!(r#"{{"a":[{}{{"a":"last"}}]}}"#, r#"{"b":1},"#.repeat(1 << 16));
    assert!(Body::parse(many.as_bytes()).unwrap().find_raw_values(&["a", "*", "a"]).eq([r#""last""#]));
}

#[test]
fn a_large_value_is_sent_from_where_it_has_arrived() {
    let arrived =
        Bytes::from(format!(r#"{{"model":"a", "messages":["{}"]}}"#, "b\\n".repeat(PIECE_BYTES_MIN)));
    let mut body = Body::from_bytes(arrived.clone()).unwrap();
    body.set("model", &"c");
    let pieces = body.pieces();
    assert_eq!((&pieces[0][..], &pieces[2][..]), (&br#"{"messages":"#[..], &br#","model":"c"}"#[..]));
    assert!(arrived.as_ptr_range().contains(&pieces[1].as_ptr()));
}

#[test]
fn only_a_key_can_be_the_id_of_a_file() {
    let text =
        r#"{"a":[{"b":{"file\u005fid":"x"}}],"c":[{"text":"file_id"}],"d":{"file_ids":[]},"file_id":"x"}"#;
    let body = Body::from_bytes(text.into()).unwrap();
    assert_eq!(
        ["a", "c", "d", "file_id"].map(|field| body.may_have_file_id(field)),
        [true, false, true, true]
    );
}
