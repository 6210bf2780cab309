//! The macro `documents!`, which declares the JSON objects that Holdfast outputs. Each member is written once, and the
//! macro derives both its serialization and its JSON schema from that line.

use std::any::Any;

use schemars::Schema;
use serde::Serialize;
use serde::ser::SerializeMap;
use serde_json::{Map, Value, json};

use super::{Labels, Wide};

/// JavaScript rounds larger numbers.
pub(crate) const EXACT_IN_JAVASCRIPT: u64 = 1 << 53;

/// Declares structs that have `Serialize` and `JsonSchema`. Their comments become the descriptions in the schema.
///
/// ```
/// holdfast_proto::documents! {
///     pub struct Stock::of(name: &str, count: u64, note: Option<&str>)
///         let is_empty = count == 0;
///     {
///         name: String = name.into(),
///         count: u64 = count,
///         note: Option<String> = note.map(Into::into),
///         is_empty?: bool = is_empty,
///     }
/// }
/// let text = serde_json::to_string(&Stock::of("tea", u64::MAX, None)).unwrap();
/// assert_eq!(text, r#"{"name":"tea","count":18446744073709551615,"count_str":"18446744073709551615","note":null}"#);
/// ```
///
/// | member | JSON |
/// | --- | --- |
/// | `name: Option<T>` | null if it is `None` |
/// | `name?: T` | absent if it is [`Blank`], and never null |
/// | `name: u64` | over 2^53 also as text, under `name_str`. This is why serde's own derive is not enough |
/// | `..name: T`, before the others | the members of another document |
///
/// `of` is the constructor, which computes each `member: Type = value`. A `let` before the braces is its local variable.
/// A struct may also be declared without its constructor and the values.
#[macro_export]
macro_rules! documents {
    // The form with a constructor: declare the struct through the second rule, then add the constructor.
    ($($(#[$meta:meta])* $vis:vis struct $name:ident::$new:ident($($input:tt)*) $(let $local:pat = $known:expr;)* {
        $(..$part:ident: $part_type:ty = $part_value:expr,)*
        $($(#[doc = $doc:tt])* $(#[schemars $rule:tt])* $field:ident $(? $($absent:lifetime)?)?: $type:ty = $value:expr,)*
    })*) => {$(
        $crate::documents! {
            $(#[$meta])* $vis struct $name {
                $(..$part: $part_type,)*
                $($(#[doc = $doc])* $(#[schemars $rule])* $field $(? $($absent)?)?: $type,)*
            }
        }

        impl $name {
            /// Makes the document.
            $vis fn $new($($input)*) -> Self {
                $(let $local = $known;)*
                Self { $($part: $part_value,)* $($field: $value,)* }
            }
        }
    )*};
    // `$absent` never matches anything. A repetition needs a variable, and this one repeats with the question mark.
    ($($(#[$meta:meta])* $vis:vis struct $name:ident {
        $(..$part:ident: $part_type:ty,)*
        $($(#[doc = $doc:tt])* $(#[schemars $rule:tt])* $field:ident $(? $($absent:lifetime)?)?: $type:ty,)*
    })*) => {$(
        #[derive(Clone, Debug, ::schemars::JsonSchema)]
        $(#[$meta])*
        #[schemars(transform = $crate::json::absent_is_not_null, transform = $crate::json::declare_twins)]
        #[allow(missing_docs, non_snake_case)]
        #[non_exhaustive]
        $vis struct $name {
            $(#[schemars(flatten)] $vis $part: $part_type,)*
            $(
                $(#[doc = $doc])* $(#[schemars $rule])* $($($absent)? #[schemars(skip_serializing_if = "Blank::is_blank")])?
                $vis $field: $type,
            )*
        }

        impl $crate::json::Members for $name {
            fn put_members<M: ::serde::ser::SerializeMap>(&self, object: &mut M) -> ::std::result::Result<(), M::Error> {
                $($crate::json::Members::put_members(&self.$part, object)?;)*
                $(if true $($($absent)? && !$crate::json::Blank::is_blank(&self.$field))? {
                    $crate::json::put_member(object, stringify!($field), &self.$field)?;
                })*
                Ok(())
            }
        }

        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> ::std::result::Result<S::Ok, S::Error> {
                let mut object = serializer.serialize_map(None)?;
                $crate::json::Members::put_members(self, &mut object)?;
                ::serde::ser::SerializeMap::end(object)
            }
        }
    )*};
}

/// What can be a part of a document.
pub trait Members {
    /// Writes the members into an object that has begun.
    fn put_members<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error>;
}

impl<T: Members> Members for Option<T> {
    fn put_members<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error> {
        match self {
            Some(part) => part.put_members(object),
            None => Ok(()),
        }
    }
}

/// Writes a member. A number above 2^53 is also written as text under `NAME_str`, and one beyond 64 bits only as text.
/// The compiler resolves the downcasts, since it knows `T`.
pub fn put_member<M: SerializeMap, T: Serialize + Any>(
    object: &mut M,
    name: &str,
    value: &T,
) -> Result<(), M::Error> {
    let any: &dyn Any = value;
    let number = match any.downcast_ref() {
        Some(Wide::Text(digits)) => return object.serialize_entry(&format!("{name}_str"), digits),
        Some(Wide::Number(number)) => Some(number),
        None => any.downcast_ref::<u64>().or_else(|| any.downcast_ref::<Option<u64>>()?.as_ref()),
    };
    object.serialize_entry(name, value)?;
    let large = number.filter(|number| **number > EXACT_IN_JAVASCRIPT);
    large.map_or(Ok(()), |number| object.serialize_entry(&format!("{name}_str"), &number.to_string()))
}

/// A value that a member with `?` leaves out.
pub trait Blank {
    /// Whether it is `None`, empty or false.
    fn is_blank(&self) -> bool;
}

/// Implements `Blank` for each `Type => test`. `where T` declares a type parameter.
macro_rules! blank {
    ($($type:ty $(where $item:ident)? => $test:expr,)*) => {$(
        impl$(<$item>)? Blank for $type {
            fn is_blank(&self) -> bool {
                $test(self)
            }
        }
    )*};
}

blank! {
    Option<T> where T => Option::is_none,
    Vec<T> where T => Vec::is_empty,
    String => String::is_empty,
    Labels => |labels: &Labels| labels.0.is_empty(),
    bool => |flag: &bool| !flag,
    Wide => |_| false,
}

/// Removes `null` from the schemas of optional members. Schemars allows it for every `Option`, but these members are
/// left out when they are `None`.
pub fn absent_is_not_null(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let members = schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten();
    for (_, member) in members.filter(|(name, _)| !required.contains(&json!(name))) {
        let Some(member) = member.as_object_mut() else { continue };
        // Schemars writes either `type: [T, "null"]` or `anyOf: [T, null]`. Keep only `T`.
        if let Some(Value::Array(types)) = member.get("type") {
            member.insert("type".into(), types[0].clone());
        } else if member.get("anyOf").is_some_and(|any| any[1] == json!({"type": "null"})) {
            let any_of = member.remove("anyOf").unwrap_or_default();
            member.extend(object(&any_of[0]));
        }
    }
}

/// Declares `NAME_str` for each member that may be a number over 2^53.
pub fn declare_twins(schema: &mut Schema) {
    let Some(members) = schema.get_mut("properties").and_then(Value::as_object_mut) else { return };
    let large = members.iter().filter(|(_, member)| member["format"] == "uint64");
    for name in Vec::from_iter(large.map(|(name, _)| format!("{name}_str"))) {
        members.entry(name).or_insert_with(|| json!({"type": "string"}));
    }
}

/// A document as a tree, whose members are in the order of their names.
pub fn value(document: impl Serialize) -> Value {
    serde_json::to_value(document).unwrap_or_default()
}

/// The members of a document.
pub fn object(document: impl Serialize) -> Map<String, Value> {
    if let Value::Object(members) = value(document) { members } else { Map::new() }
}

#[cfg(test)]
mod tests {
    use schemars::generate::SchemaSettings;

    use super::*;
    use crate::json::{Counts, Instant};

    documents! {
        struct Inner::of(number: u64) {
            inner: u64 = number,
        }

        struct Outer::of(number: Option<u64>, wide: &str) {
            ..part: Option<Inner> = number.map(Inner::of),
            nullable: Option<u64> = number,
            absent?: Option<u64> = number,
            at?: Option<Instant> = None,
            wide?: Wide = wide.into(),
            counts: Counts = [("a", wide)].into_iter().collect(),
        }
    }

    #[test]
    fn a_large_number_is_also_text_and_one_beyond_64_bits_is_only_text() {
        let (exact, large, text) = (1_u64 << 53, (1_u64 << 53) + 1, "9007199254740993");
        assert_eq!(
            value(Outer::of(Some(exact), "7")),
            json!({"inner": exact, "nullable": exact, "absent": exact, "wide": 7, "counts": {"a": 7}})
        );
        let twins = json!({
            "inner": large, "inner_str": text, "nullable": large, "nullable_str": text, "absent": large, "absent_str": text,
            "wide": large, "wide_str": text, "counts": {"a": large, "a_str": text},
        });
        assert_eq!(value(Outer::of(Some(large), text)), twins);
        let beyond = "18446744073709551616";
        assert_eq!(
            value(Outer::of(None, beyond)),
            json!({"nullable": null, "wide_str": beyond, "counts": {"a_str": beyond}})
        );
    }

    #[test]
    fn the_schema_tells_null_from_absent() {
        let generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
        let schema = generator.into_root_schema_for::<Outer>().to_value();
        assert_eq!(schema["required"], json!(["nullable", "counts"]));
        let members = &schema["properties"];
        assert_eq!(members["nullable"]["type"], json!(["integer", "null"]));
        assert_eq!(members["absent"]["type"], "integer");
        assert_eq!(members["at"], json!({"$ref": "#/$defs/Instant"}));
    }
}
