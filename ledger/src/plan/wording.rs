//! The words that a plan chooses for messages. They change no decision and no stored amount.

use crate::limits::UNIT_NAME_BYTES_MAX;
use crate::unit::Unit;

/// The keys `unit_name` and `refusal_advice` of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wording {
    /// Another name for [`Unit::Tokens`], such as `credits`.
    pub unit_name: Option<String>,
    /// What a refusal says instead of "ask an operator to raise the limit".
    pub refusal_advice: Option<String>,
}

impl Wording {
    /// Of a plan without these keys.
    pub const USUAL: Wording = Wording { unit_name: None, refusal_advice: None };

    /// Whether a text can name a unit. Such a name is also valid in the name of an HTTP header.
    pub fn is_unit_name(text: &str) -> bool {
        text.len() <= UNIT_NAME_BYTES_MAX
            && text.starts_with(|first: char| first.is_ascii_lowercase())
            && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    }

    /// The name of a unit for people.
    pub fn name_unit(&self, unit: Unit) -> &str {
        self.unit_name.as_deref().filter(|_| unit == Unit::Tokens).unwrap_or(unit.as_str())
    }

    /// The unit with this name. `tokens` is always valid.
    pub fn find_unit(&self, text: &str) -> Option<Unit> {
        if self.unit_name.as_deref() == Some(text) { Some(Unit::Tokens) } else { text.parse().ok() }
    }

    /// Renames the unit in a text of the ledger: `50 tokens granted, by kim: …` becomes `50 credits granted, by kim: …`.
    /// An operator's reason stays as it is, and so does a longer name such as `tokens-month`.
    pub fn rename_in(&self, text: &str) -> String {
        let Some(name) = &self.unit_name else { return text.to_owned() };
        let (own_words, reason) = text.split_at(text.find(", by ").unwrap_or(text.len()));
        let mut renamed = String::new();
        let mut previous = "";
        for word in own_words.split_inclusive(' ') {
            let is_place_of_unit =
                matches!(previous, "" | "in ") || previous.starts_with(|c: char| c.is_ascii_digit());
            match word.strip_prefix(Unit::Tokens.as_str()) {
                Some(rest) if is_place_of_unit && rest.chars().all(|c| " .,;:)".contains(c)) => {
                    renamed.extend([name, rest])
                }
                _ => renamed.push_str(word),
            }
            previous = word;
        }
        renamed.push_str(reason);
        renamed
    }
}
