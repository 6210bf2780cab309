//! The JSON object of a request. Only its top level is parsed.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::Serialize;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::limits::BODY_FIELDS_MAX;

/// A JSON object whose values stay text, so that the gateway forwards unchanged fields exactly as they were sent.
///
/// If a field appears twice, only its last value is kept and forwarded. So the upstream gets what was estimated.
#[derive(Clone, Debug)]
pub struct Body(BTreeMap<String, Box<RawValue>>);

/// Why a body was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body is not a JSON object.
    #[error("the body is not a JSON object: {0}")]
    NotAnObject(String),
    /// A field that the gateway reads has the wrong type.
    #[error("{field} {problem}")]
    Field {
        /// The field.
        field: &'static str,
        /// What is wrong with it.
        problem: String,
    },
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Body, D::Error> {
        deserializer.deserialize_map(Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Body;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Body, A::Error> {
        let mut fields = BTreeMap::new();
        while let Some((name, value)) = entries.next_entry()? {
            fields.insert(name, value);
            if fields.len() > BODY_FIELDS_MAX {
                return Err(A::Error::custom(format_args!("it has more than {BODY_FIELDS_MAX} fields")));
            }
        }
        Ok(Body(fields))
    }
}

impl Body {
    /// Reads an object.
    ///
    /// # Errors
    /// If the text is not a JSON object.
    pub fn parse(text: &[u8]) -> Result<Body, BodyError> {
        serde_json::from_slice(text).map_err(|error| BodyError::NotAnObject(error.to_string()))
    }

    /// The names of the fields.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The text of a field; `None` if it is absent or `null`.
    pub fn raw(&self, field: &str) -> Option<&str> {
        self.0.get(field).map(|value| value.get()).filter(|text| *text != "null")
    }

    /// The value of a field; `None` if it is absent or `null`.
    ///
    /// # Errors
    /// If the field has another type.
    pub fn read<T: DeserializeOwned>(&self, field: &'static str) -> Result<Option<T>, BodyError> {
        let wrong = |error: serde_json::Error| BodyError::Field { field, problem: error.to_string() };
        self.raw(field).map(|text| serde_json::from_str(text).map_err(wrong)).transpose()
    }

    /// The whole number in a field, which may be written as `2973.0`; `None` if it is absent or `null`.
    ///
    /// # Errors
    /// If the field has anything else.
    pub fn read_whole(&self, field: &'static str) -> Result<Option<u64>, BodyError> {
        let as_float = || whole(self.raw(field)?.parse().ok()?);
        self.read(field).or_else(|wrong| as_float().map(Some).ok_or(wrong))
    }

    /// Sets a field.
    pub fn set(&mut self, field: &str, value: &impl Serialize) {
        // Never fails for numbers, strings and maps of them.
        if let Ok(raw) = serde_json::value::to_raw_value(value) {
            self.0.insert(field.to_owned(), raw);
        }
    }

    /// Removes a field.
    pub fn remove(&mut self, field: &str) {
        self.0.remove(field);
    }

    /// The object as text.
    pub fn to_bytes(&self) -> Bytes {
        let length: usize = self.0.iter().map(|(name, value)| name.len() + value.get().len() + 4).sum();
        let mut text = Vec::with_capacity(length + 1);
        // Writing texts to memory never fails.
        let _ = serde_json::to_writer(&mut text, &self.0);
        text.into()
    }
}

/// The whole number in a JSON value, which may be written as `2973.0`.
pub(super) fn whole_of(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| whole(value.as_f64()?))
}

/// Converts a float without a fraction to an integer. JSON Schema treats such floats as integers.
fn whole(number: f64) -> Option<u64> {
    // As a float, the largest integer is 2^64.
    let is_whole = number.is_sign_positive() && number.fract() == 0.0 && number < u64::MAX as f64;
    is_whole.then_some(number as u64)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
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
        assert_eq!(serde_json::from_str(text).ok().as_ref().and_then(whole_of), read, "{text}");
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
        for other in
            ["-0.0", "18446744073709551616", "18446744073709551616.0", "1e300", "\"1\"", "[1]", "true"]
        {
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
            assert!(matches!(Body::parse(text.as_bytes()), Err(BodyError::NotAnObject(_))), "{text}");
        }
    }
}
