//! Reads the JSON objects of this API strictly. A field that is unknown, comes twice or has another type is refused by name, so
//! that a mistake never reserves or settles something else.

use std::fmt;
use std::str::FromStr;

use holdfast_client::{Amounts, Labels, Unit};
use holdfast_proto::ledger::ids::IdError;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::problem::invalid;
use crate::answer::ErrorAnswer;
use crate::api::labels;
use crate::limits::RESERVATION_FIELDS_MAX;

/// JavaScript rounds numbers from this value on. So such numbers may also be sent as strings.
const TEXT_MIN: u64 = 1 << 53;

/// The fields of an object. Their values are still text.
#[derive(Debug)]
pub(super) struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Object)
    }
}

struct Object;

impl<'de> Visitor<'de> for Object {
    type Value = Fields<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Fields<'de>, A::Error> {
        let mut fields: Vec<(String, &'de RawValue)> = Vec::new();
        while let Some((name, value)) = entries.next_entry::<String, &'de RawValue>()? {
            if fields.iter().any(|(known, _)| *known == name) {
                return Err(A::Error::custom(format_args!("the field {name:?} comes twice")));
            }
            if fields.len() == RESERVATION_FIELDS_MAX {
                return Err(A::Error::custom(format_args!(
                    "it has more than {RESERVATION_FIELDS_MAX} fields"
                )));
            }
            fields.push((name, value));
        }
        Ok(Fields(fields))
    }
}

impl<'a> Fields<'a> {
    /// Reads a body that has no other fields than `known`. An empty body is an object without fields.
    pub(super) fn read(body: &'a [u8], known: &[&str]) -> Result<Fields<'a>, ErrorAnswer> {
        if body.is_empty() {
            return Ok(Fields(Vec::new()));
        }
        let fields: Fields<'a> = serde_json::from_slice(body)
            .map_err(|error| invalid(format!("the body cannot be read: {error}")))?;
        fields.only(known)
    }

    fn only(self, known: &[&str]) -> Result<Fields<'a>, ErrorAnswer> {
        let is_unknown = |name: &&String| !known.contains(&name.as_str());
        let unknown = self.0.iter().map(|(name, _)| name).find(is_unknown).cloned();
        match unknown {
            None => Ok(self),
            Some(name) if known.is_empty() => {
                Err(invalid(format!("{name:?} is an unknown field; remove it")))
            }
            Some(name) => Err(invalid(format!(
                "{name:?} is an unknown field; the allowed fields are {}",
                known.join(", ")
            ))),
        }
    }

    /// The text of a value; `None` if the field is absent or `null`.
    fn raw(&self, field: &str) -> Option<&'a str> {
        let (_, value) = self.0.iter().find(|(name, _)| name == field)?;
        Some(value.get()).filter(|text| *text != "null")
    }

    /// A value of a simple type.
    pub(super) fn get<T: DeserializeOwned>(&self, field: &str) -> Result<Option<T>, ErrorAnswer> {
        let wrong = |error: serde_json::Error| invalid(format!("{field} has the wrong type: {error}"));
        self.raw(field).map(|text| serde_json::from_str(text).map_err(wrong)).transpose()
    }

    /// A name or an id.
    pub(super) fn name<T: FromStr<Err = IdError>>(&self, field: &str) -> Result<Option<T>, ErrorAnswer> {
        let text: Option<String> = self.get(field)?;
        let name = text.map(|text| text.parse::<T>()).transpose();
        name.map_err(|error| invalid(format!("{field} {error}")))
    }

    /// A whole number.
    pub(super) fn number(&self, field: &str) -> Result<Option<u64>, ErrorAnswer> {
        self.raw(field).map(|text| whole(field, text)).transpose()
    }

    /// Amounts by unit.
    pub(super) fn amounts(&self, field: &str) -> Result<Option<Amounts>, ErrorAnswer> {
        let Some(fields) = self.object(field)? else { return Ok(None) };
        let mut amounts = Amounts::NONE;
        for (name, value) in &fields.0 {
            let unit = name.parse::<Unit>();
            let unit = unit.map_err(|error| invalid(format!("a unit in {field} {error}")))?;
            amounts.set(unit, Some(whole(&format!("{field}.{unit}"), value.get())?));
        }
        Ok(Some(amounts))
    }

    /// Whole numbers by name.
    pub(super) fn numbers(&self, field: &str) -> Result<Vec<(String, u64)>, ErrorAnswer> {
        let members = self.object(field)?.into_iter().flat_map(|fields| fields.0);
        members
            .map(|(name, value)| whole(&format!("{field}.{name}"), value.get()).map(|number| (name, number)))
            .collect()
    }

    /// Labels by name.
    pub(super) fn labels(&self, field: &str) -> Result<Labels, ErrorAnswer> {
        self.raw(field).map_or(Ok(Labels::NONE), |text| labels::of_json(text).map_err(invalid))
    }

    /// An object that has no other fields than `known`.
    pub(super) fn object_of(&self, field: &str, known: &[&str]) -> Result<Option<Fields<'a>>, ErrorAnswer> {
        self.object(field)?.map(|fields| fields.only(known)).transpose()
    }

    fn object(&self, field: &str) -> Result<Option<Fields<'a>>, ErrorAnswer> {
        let wrong = |error: serde_json::Error| invalid(format!("{field} cannot be read: {error}"));
        self.raw(field).map(|text| serde_json::from_str(text).map_err(wrong)).transpose()
    }
}

/// Reads a whole number.
fn whole(field: &str, text: &str) -> Result<u64, ErrorAnswer> {
    let quoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let digits = quoted.unwrap_or(text);
    let is_whole =
        digits.bytes().all(|byte| byte.is_ascii_digit()) && (digits == "0" || !digits.starts_with('0'));
    let number = digits.parse::<u64>().ok().filter(|_| is_whole);
    match number {
        Some(number) if quoted.is_none() || number >= TEXT_MIN => Ok(number),
        Some(_) => Err(invalid(format!("{field} is text; write a number without quotes"))),
        None => Err(invalid(format!("{field} must be a whole number from 0 to {}", u64::MAX))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::Value;

    use super::*;

    fn refused<T: fmt::Debug>(read: Result<T, ErrorAnswer>) -> String {
        format!("{:?}", read.unwrap_err())
    }

    #[test]
    fn what_is_not_expected_is_refused_by_name() {
        let read = |text: &'static str| Fields::read(text.as_bytes(), &["a", "b"]);
        assert!(read("").unwrap().0.is_empty());
        assert!(refused(read(r#"{"a":1,"tokenz":2}"#)).contains("tokenz"));
        assert!(refused(read(r#"{"a":1,"a":1}"#)).contains("comes twice"));
        for text in ["null", "[]", "1", "{", r#"{"a":1"#, r#"{"a":1} {}"#, r#"{'a':1}"#, "\u{feff}{}"] {
            assert!(refused(read(text)).contains("the body cannot be read"), "{text}");
        }
        let many: String = (0..=RESERVATION_FIELDS_MAX).map(|at| format!("\"{at}\":1,")).collect();
        assert!(refused(Fields::read(format!("{{{many}\"a\":1}}").as_bytes(), &["a"])).contains("more than"));
    }

    #[test]
    fn amounts_have_units_and_whole_numbers() {
        let read = |text: &str| {
            let body = format!(r#"{{"used":{text}}}"#);
            Fields::read(body.as_bytes(), &["used"]).unwrap().amounts("used")
        };
        let most = r#"{"tokens":18446744073709551615,"micros":"18446744073709551615","requests":0}"#;
        let amounts = Amounts::NONE.with(Unit::Tokens, u64::MAX).with(Unit::Micros, u64::MAX);
        assert_eq!(read(most).unwrap(), Some(amounts.with(Unit::Requests, 0)));
        assert_eq!(read("null").unwrap(), None);
        assert!(refused(read(r#"{"token":1}"#)).contains("not one of requests, tokens, slots, micros"));
        assert!(refused(read(r#"{"tokens":1,"tokens":2}"#)).contains("comes twice"));
        assert!(refused(read("7")).contains("used cannot be read"));
        for wrong in
            ["1.0", "1e3", "-1", "18446744073709551616", "null", "true", r#""""#, r#""a""#, r#""01""#, "[1]"]
        {
            let text = refused(read(&format!(r#"{{"tokens":{wrong}}}"#)));
            assert!(text.contains("used.tokens must be a whole number"), "{wrong}: {text}");
        }
        assert!(refused(read(r#"{"tokens":"600"}"#)).contains("used.tokens is text"));
    }

    /// Every body is either refused or parsed to the same values as with serde_json.
    #[test]
    fn random_bodies_are_read_exactly_or_refused() {
        const NAMES: [&str; 5] = ["\"a\"", "\"b\"", "\"c\"", "a", ""];
        const COLONS: [&str; 4] = [":", ":", " : ", ","];
        const VALUES: [&str; 10] =
            ["1", "0", "9007199254740993", "\"9007199254740993\"", "\"7\"", "null", "{}", "[1]", "1.5", "01"];
        let mut random = ChaCha8Rng::seed_from_u64(20);
        let mut accepted = 0;
        for _ in 0..20_000 {
            let mut any = |parts: &[&'static str]| parts[random.random_range(0..parts.len())];
            let fields = [(); 2].map(|()| format!("{}{}{}", any(&NAMES), any(&COLONS), any(&VALUES)));
            let body = format!("{{{}}}", fields.join(any(&[",", ",", ", ", ";"])));
            let Ok(fields) = Fields::read(body.as_bytes(), &["a", "b"]) else { continue };
            let value: Value = serde_json::from_str(&body).unwrap();
            for name in ["a", "b"] {
                let Ok(number) = fields.number(name) else { continue };
                let same = value.get(name).filter(|value| !value.is_null()).map(|value| match value {
                    Value::String(text) => text.parse().unwrap(),
                    number => number.as_u64().unwrap(),
                });
                assert_eq!(number, same, "{body}");
                accepted += u32::from(number.is_some());
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
