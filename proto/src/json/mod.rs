//! JSON documents that the command line, gateways and webhooks share. [`documents!`](crate::documents) says how one is declared.

mod audit;
mod changes;
mod document;
mod event;
mod explanation;
mod exposed;
mod operations;
mod people;
mod plans;
mod quota;
mod rates;
mod receipt;
mod refusal;
mod subject;
mod values;
mod webhook;
pub mod words;

use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::v1;

pub use audit::*;
pub use changes::change_text;
pub use document::*;
pub use event::*;
pub use explanation::*;
pub use exposed::{exposed_gateway, exposed_member, is_loopback};
pub use operations::*;
pub use people::*;
pub use plans::*;
pub use quota::*;
pub use rates::*;
pub use receipt::*;
pub use refusal::*;
pub use subject::*;
pub use values::*;
pub use webhook::*;

///  Adds a number under `name`. Over 2^53 it also adds the text under `name_str`, since JavaScript would round the number.
pub fn put_u64(object: &mut Map<String, Value>, name: &str, value: u64) {
    object.insert(name.to_owned(), value.into());
    if value > EXACT_IN_JAVASCRIPT {
        object.insert(format!("{name}_str"), value.to_string().into());
    }
}

/// An instant in UTC as RFC 3339, with milliseconds if they are not 0. A number out of range stays a number.
pub fn instant(at_ms: u64) -> String {
    match i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) {
        Some(instant) if at_ms.is_multiple_of(1_000) => format!("{instant:.0}"),
        Some(instant) => format!("{instant:.3}"),
        None => at_ms.to_string(),
    }
}

/// The name of the lane.
pub fn lane(shadow: bool) -> &'static str {
    if shadow { "shadow" } else { "enforced" }
}

/// Adds the member `labels`, an object with the value of each label. Adds nothing if there is no label.
pub fn put_labels(object: &mut Map<String, Value>, labels: &[v1::Label]) {
    if !labels.is_empty() {
        object.insert("labels".into(), value(Labels::of(labels)));
    }
}

/// Puts a decimal number: as a number if it fits in 64 bits, else as text under its name with `_str`.
pub fn put_wide(object: &mut Map<String, Value>, name: &str, amount: &str) {
    match amount.parse() {
        Ok(amount) => put_u64(object, name, amount),
        Err(_) => drop(object.insert(format!("{name}_str"), amount.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_values_exist_as_text_too() {
        let mut object = Map::new();
        put_u64(&mut object, "small", 1 << 53);
        put_u64(&mut object, "large", (1 << 53) + 1);
        assert!(object.get("small_str").is_none());
        assert_eq!(object.get("large_str"), Some(&Value::from("9007199254740993")));
    }
}
