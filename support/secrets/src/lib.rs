//! Cuts secrets from text for logs and traces. People paste keys into wrong places: a URL, a model's name, a variable's name.
//!
//! A *chunk* is an unbroken sequence of ASCII letters and digits within a word.

use std::borrow::Cow;

/// How our own keys, those of providers, and tokens begin.
const PREFIXES: [&str; 11] =
    ["hf_", "whsec_", "sk-", "sk_", "gsk_", "xai-", "nvapi-", "AIza", "ya29.", "ABSK", "eyJ"];

/// The shortest chunk that looks random. A word that has one of `PREFIXES` and such a chunk is a key.
const CHUNK_MIN: usize = 16;

/// A word with one of `PREFIXES` is also a key if its chunks change at least this often between digits, capitals and
/// small letters.
const CHANGES_MIN: usize = 8;

/// The most bytes that `is_key` examines, from the start of the word.
const KEY_BYTES_MAX: usize = 256;

/// The shortest chunk that is a key without a prefix, if it mixes digits, capitals and small letters.
/// The ids of providers' responses are shorter.
const MIXED_CHUNK_MIN: usize = 32;

/// Which words count as secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Suspects {
    /// Words with the form of a key. Ids of requests and traces stay, and so do names such as `sk-telecom`.
    Keys,
    /// Also ids, short keys and masked keys. For text that is likely to have a secret.
    RandomWords,
}

/// Replaces each secret by `…`.
pub fn cut_secrets(text: &str, suspects: Suspects) -> Cow<'_, str> {
    let is_separator = |char: char| !(char.is_ascii_alphanumeric() || "-_*+/=.~%".contains(char));
    if text.split(is_separator).all(|word| find_secret(word, suspects).is_none()) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for part in text.split_inclusive(is_separator) {
        let word = part.trim_end_matches(is_separator);
        match find_secret(word, suspects) {
            Some(start) => shown.extend([&word[..start], "…", &part[word.len()..]]),
            None => shown.push_str(part),
        }
    }
    Cow::Owned(shown)
}

fn has_prefix(word: &str) -> bool {
    PREFIXES.iter().any(|prefix| word.starts_with(prefix))
}

/// Whether a word begins as keys do, and looks random.
pub fn is_key(word: &str) -> bool {
    let classify = |byte: u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let chunks = word.as_bytes()[..word.len().min(KEY_BYTES_MAX)].split(|byte| !byte.is_ascii_alphanumeric());
    let changes = chunks
        .clone()
        .flat_map(|chunk| chunk.windows(2))
        .filter(|pair| classify(pair[0]) != classify(pair[1]));
    has_prefix(word)
        && (chunks.clone().any(|chunk| chunk.len() >= CHUNK_MIN) || changes.count() >= CHANGES_MIN)
}

/// Where a secret begins in a word of ASCII characters. It reaches to the end of the word.
///
/// The first of five rules that matches decides. `Suspects::RandomWords` is the *strict* mode: it adds rules 1 and 4, and
/// widens rule 3.
fn find_secret(word: &str, suspects: Suspects) -> Option<usize> {
    /// The offset of a secret that fills the whole word.
    const WHOLE_WORD: usize = 0;
    /// The number of digits in an escape such as `%20`.
    const ESCAPE_DIGITS: usize = 2;

    let is_strict = suspects == Suspects::RandomWords;
    // Rule 1: a masked key, such as `abc***xyz`, still shows a part of the secret.
    if is_strict && word.contains("**") {
        return Some(WHOLE_WORD);
    }
    let mut start = 0;
    for chunk in word.split(|char: char| !char.is_ascii_alphanumeric()) {
        let has = |class: fn(&u8) -> bool| chunk.as_bytes().iter().any(class);
        let rest = &word[start..];
        // Rule 2: a key after an escape in a path, such as `Bearer%20sk-…`.
        let is_escape = word[..start].ends_with('%') && chunk.len() > ESCAPE_DIGITS;
        if is_escape && is_key(&rest[ESCAPE_DIGITS..]) {
            return Some(start + ESCAPE_DIGITS);
        }
        // Rule 3: a key with a known prefix. In the strict mode, the prefix alone is enough.
        if is_key(rest) || (is_strict && has_prefix(rest)) {
            return Some(start);
        }
        // Rule 4: a long chunk with a digit, which may be an id or a key.
        if is_strict && chunk.len() >= CHUNK_MIN && has(u8::is_ascii_digit) {
            return Some(WHOLE_WORD);
        }
        // Rule 5: a key without a known prefix.
        if chunk.len() >= MIXED_CHUNK_MIN
            && has(u8::is_ascii_lowercase)
            && has(u8::is_ascii_uppercase)
            && has(u8::is_ascii_digit)
        {
            return Some(start);
        }
        // Skip the chunk and the one character that ends it.
        start += chunk.len() + 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_cut_and_names_and_ids_stay() {
        let key = "Zm9v7".repeat(8);
        for (text, shown) in [
            (format!("/v1/hf_ada-laptop_{key}/chat"), "/v1/…"),
            (format!("é \"sk-proj-{}\", {key}!", &key[..12]), "é \"…\", …!"),
            (format!("/Bearer%20sk-{}", &key[..16]), "/Bearer%20…"),
            (format!("model=eyJ0.{key}.c2ln\nnext"), "model=…\nnext"),
        ] {
            assert_eq!(cut_secrets(&text, Suspects::Keys), shown);
        }
        let ids = ["01JBQ4ZK8W3N5X7Y9A2C4E6G8H", "4bf92f3577b34da6a3ce929d0e0e4736"];
        for text in [
            "",
            "sk-telecom-ada2-example.com",
            "hf_models/Llama-3.1-8B",
            "task-20261101-large",
            "ASIA_PACIFIC_OPENAI_KEY",
        ]
        .iter()
        .chain(&ids)
        {
            assert_eq!(cut_secrets(text, Suspects::Keys), *text);
        }
        assert_eq!(cut_secrets(&ids.join(" "), Suspects::RandomWords), "… …");
    }
}
