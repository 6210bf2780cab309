//! Values that many documents have: instants, words, numbers and labels.

use std::collections::BTreeMap;

use holdfast_ledger::unit::Unit;
use schemars::JsonSchema;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;

use super::{instant, lane, put_member, words};
use crate::words::Word;
use crate::{documents, v1};

/// The syntax of the names of tenants, users, routes, models and regions, and of the values of labels.
pub const NAME_PATTERN: &str =
    r"^[^\s\u0000-\u001f\u007f-\u009f{]([^\u0000-\u001f\u007f-\u009f]*[^\s\u0000-\u001f\u007f-\u009f])?$";

/// The syntax of the ids of limits and operations.
pub const ID_PATTERN: &str = "^[A-Za-z0-9][A-Za-z0-9._:@/+-]*$";

/// Declares values of the wire format that are text in JSON, each with the function that writes it.
/// `Name(WireType) = function, [words];` generates `struct Name(WireType)`. The optional words are the values that its
/// schema allows.
macro_rules! texts {
    ($($(#[$meta:meta])* $name:ident($wire:ty) = $text:path $(, $words:tt)?;)*) => {$(
        #[derive(Clone, Copy, Debug, JsonSchema)]
        $(#[$meta])*
        $(#[schemars(extend("enum" = $words))])?
        pub struct $name(#[schemars(with = "String")] pub $wire);

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                $text(self.0).serialize(serializer)
            }
        }
    )*};
}

texts! {
    /// RFC 3339
    Instant(u64) = instant;
    /// What a limit counts. `micros` are millionths of the plan's currency
    UnitName(i32) = words::unit, ["requests", "tokens", "slots", "micros"];
    /// Whose usage a limit counts
    LevelName(i32) = words::level, ["global", "tenant", "user"];
    /// How far service is degraded
    TierName(i32) = words::tier, ["NORMAL", "DEGRADED_LIGHT", "DEGRADED_HEAVY"];
    /// Whether limits refuse requests, or only count them
    LaneName(bool) = lane, ["enforced", "shadow"];
    /// The state of a reservation
    StateName(i32) = words::state,
        ["RESERVED", "STARTED", "EXPIRING", "EXPIRED", "RELEASED", "USAGE_UNKNOWN", "SETTLED", "SETTLED_WITH_DEBT"];
}

/// An exact decimal number
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Decimal(pub String);

/// A number that never has its text beside it.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[schemars(inline, description = "")]
pub struct Bare(pub u64);

/// A sum. If it does not fit in 64 bits, it is there only as text, under `NAME_str`
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline, with = "u64")]
pub enum Wide {
    /// It fits.
    Number(u64),
    /// Its digits.
    Text(String),
}

impl From<&str> for Wide {
    fn from(digits: &str) -> Self {
        digits.parse().map_or_else(|_| Wide::Text(digits.to_owned()), Wide::Number)
    }
}

impl From<u64> for Wide {
    fn from(number: u64) -> Self {
        Wide::Number(number)
    }
}

/// A number for each name
#[derive(Clone, Debug, Default, JsonSchema)]
#[schemars(inline, extend("patternProperties" = {"_str$": {"type": ["integer", "string"]}}))]
pub struct Counts(pub BTreeMap<String, Wide>);

impl Counts {
    /// The numbers of each group, from rows with a group, a name and a number.
    pub fn grouped<'a>(rows: impl Iterator<Item = (String, &'a str, Wide)>) -> BTreeMap<String, Counts> {
        let mut groups = BTreeMap::<_, Counts>::new();
        for (group, name, number) in rows {
            groups.entry(group).or_default().0.insert(name.to_owned(), number);
        }
        groups
    }
}

impl<K: Into<String>, N: Into<Wide>> FromIterator<(K, N)> for Counts {
    fn from_iter<I: IntoIterator<Item = (K, N)>>(pairs: I) -> Self {
        Counts(pairs.into_iter().map(|(name, number)| (name.into(), number.into())).collect())
    }
}

impl Serialize for Counts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        for (name, number) in self.0.iter() {
            put_member(&mut object, name, number)?;
        }
        object.end()
    }
}

/// The value of each label, by its name
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(extend(
    "propertyNames" = {"pattern": "^[A-Za-z][A-Za-z0-9._-]*$", "maxLength": 63},
    "additionalProperties" = json!({"type": "string", "minLength": 1, "maxLength": 256, "pattern": NAME_PATTERN})
))]
pub struct Labels(pub BTreeMap<String, String>);

impl Labels {
    /// The labels of a message.
    pub fn of(labels: &[v1::Label]) -> Self {
        Labels(labels.iter().map(|label| (label.name.clone(), label.value.clone())).collect())
    }
}

documents! {
    /// The amount of each unit
    pub struct UnitAmounts::of(amounts: Option<&v1::Amounts>)
        let parts = amounts.map_or(&[][..], |amounts| &amounts.amounts);
        let of = |unit| parts.iter().rfind(|part| Unit::of_number(part.unit) == unit).map(|part| part.amount);
    {
        requests?: Option<u64> = of(Some(Unit::Requests)),
        tokens?: Option<u64> = of(Some(Unit::Tokens)),
        slots?: Option<u64> = of(Some(Unit::Slots)),
        micros?: Option<u64> = of(Some(Unit::Micros)),
        #[schemars(skip)]
        unknown_to_this_version?: Option<u64> = of(None),
    }
}
