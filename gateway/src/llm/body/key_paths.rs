//! Reads and replaces strings that are nested in the JSON body of a request, such as the names of models. A `KeyPath`
//! leads to such a string. All other bytes stay as the caller has written them.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Body;
use crate::limits::MODELS_PER_REQUEST_MAX;
use crate::llm::cost::default_picture_model;
use crate::llm::json::{elements, find_members};

/// The keys that lead from the top of a body to a text. `*` stands for each element of a list.
pub(crate) type KeyPath = &'static [&'static str];

/// The field with the request's own model.
const MODEL: &str = "model";

/// Where a body names further models.
const OTHER_MODELS: [KeyPath; 8] = [
    &["svg", "model"],
    &["svg[model]"],
    &["models", "*"],
    &["models", "*", "model"],
    &["fallbacks", "*"],
    &["fallbacks", "*", "model"],
    &["tools", "*", "model"],
    &["input", "*", "tools", "*", "model"],
];

impl Body {
    /// Replaces each text at a path for which `change` gives a value. Returns whether there was one.
    ///
    /// # Errors
    /// The first error of `change`. The body stays as it was.
    pub(crate) fn replace_at<E>(
        &mut self,
        path: KeyPath,
        mut change: impl FnMut(&str) -> Result<Option<Value>, E>,
    ) -> Result<bool, E> {
        let Some(field) = path.first() else { return Ok(false) };
        let changed =
            self.with_replaced(field, |visit| self.find_raw_values(path).for_each(visit), &mut change)?;
        Ok(changed.is_some_and(|changed| self.set_raw(field, changed)))
    }

    /// Returns the JSON of a field, with each string replaced for which `change` gives a value. `None` if nothing was
    /// replaced.
    ///
    /// `parts` must call its argument with slices of the field's own text, from first to last. Their addresses give
    /// their positions.
    pub(in crate::llm) fn with_replaced<'a, E>(
        &'a self,
        field: &str,
        parts: impl FnOnce(&mut dyn FnMut(&'a str)),
        mut change: impl FnMut(&str) -> Result<Option<Value>, E>,
    ) -> Result<Option<String>, E> {
        let whole = self.raw(field).unwrap_or_default();
        let mut changed = String::new();
        let mut copied = 0;
        let mut error = None;
        parts(&mut |written| {
            if error.is_some() {
                return;
            }
            let Some(text) = text_of(written) else { return };
            let Ok(Some(value)) = change(&text).map_err(|first| error = Some(first)) else { return };
            let Some(range) = whole.substr_range(written) else { return };
            changed.push_str(&whole[copied..range.start]);
            changed.push_str(&value.to_string());
            copied = range.end;
        });
        error.map_or_else(|| Ok((copied > 0).then(|| changed + &whole[copied..])), Err)
    }

    /// All models that the body names. An empty name stands for those that it lets the provider choose.
    pub(crate) fn models(&self) -> Vec<String> {
        let mut models = self.other_models();
        models.extend(self.read::<String>(MODEL).ok().flatten());
        if self.raw("fallbacks").is_some_and(|text| text.starts_with('"')) {
            models.push(String::new());
        }
        models.extend(default_picture_model(self));
        models.sort_unstable();
        models.dedup();
        models
    }

    /// The models that the body names elsewhere than in `model`, and that may write a part of the answer: those to fall back to,
    /// advisors, and that of a picture tool. The list ends when it has so many that the request is refused.
    pub(crate) fn other_models(&self) -> Vec<String> {
        let in_other_cases =
            self.model_fields().filter(|field| *field != MODEL).filter_map(|field| self.raw(field));
        let raw_values =
            OTHER_MODELS.iter().flat_map(|path| self.find_raw_values(path)).chain(in_other_cases);
        let mut models = BTreeSet::new();
        // Collect models until there are too many; `any` only serves to stop early. One of them may be the request's
        // own model, which does not count.
        raw_values
            .filter_map(text_of)
            .any(|model| models.insert(model) && models.len() > MODELS_PER_REQUEST_MAX + 1);
        models.into_iter().collect()
    }

    /// Servers that are written in Go read field names in any case.
    fn model_fields(&self) -> impl Iterator<Item = &str> {
        self.fields().filter(|field| field.eq_ignore_ascii_case(MODEL))
    }

    /// The values at a path, as parts of the text of its first field.
    pub(crate) fn find_raw_values(&self, path: KeyPath) -> RawValues<'_> {
        let Some((field, keys, whole)) =
            path.split_first().and_then(|(field, keys)| Some((field, keys, self.raw(field)?)))
        else {
            return Box::new(std::iter::empty());
        };
        // The field's outline is an index of its outermost members. It finds the first key without reading the rest of
        // a long prompt.
        let outlined = match (whole.as_bytes().first(), keys) {
            (Some(b'['), ["*", key, inner @ ..]) | (Some(b'{'), [key, inner @ ..]) if *key != "*" => {
                self.outline(field).and_then(|outline| Some((outline.values_of(whole, key)?, inner)))
            }
            _ => None,
        };
        match outlined {
            Some((values, inner)) => Box::new(values.flat_map(move |value| find(value, inner))),
            None => find(whole, keys),
        }
    }

    /// Replaces each model for which `new_name_of` gives a name. Returns whether there was one.
    pub(crate) fn rename_models<'a>(&mut self, new_name_of: impl Fn(&str) -> Option<&'a str>) -> bool {
        let renamed = |field: &str| {
            let model: String = serde_json::from_str(self.raw(field)?).ok()?;
            Some((field.to_owned(), new_name_of(&model)?))
        };
        let renamed_fields: Vec<(String, &str)> = self.model_fields().filter_map(renamed).collect();
        for (field, model) in &renamed_fields {
            self.set(field, model);
        }
        let rename = |model: &str| Ok::<_, ()>(new_name_of(model).map(Value::from));
        // Each path is changed, so this must not stop at the first.
        OTHER_MODELS.iter().filter(|path| self.replace_at(path, rename) == Ok(true)).count()
            + renamed_fields.len()
            > 0
    }
}

/// Values in the order of the text. They are found one at a time, since a list may have millions.
type RawValues<'a> = Box<dyn Iterator<Item = &'a str> + 'a>;

/// The values that the keys lead to. A key that is repeated counts each time.
fn find(text: &str, keys: KeyPath) -> RawValues<'_> {
    match keys {
        [] => Box::new(std::iter::once(text)),
        ["*", inner @ ..] => Box::new(elements(text).flat_map(move |value| find(value, inner))),
        [key, inner @ ..] => Box::new(find_members(text, key).flat_map(move |value| find(value, inner))),
    }
}

fn text_of(written: &str) -> Option<String> {
    written.starts_with('"').then(|| serde_json::from_str(written).ok())?
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::{Map, json};

    use super::*;

    fn renamed(text: &str) -> String {
        let mut body = Body::parse(text.as_bytes()).unwrap();
        body.rename_models(|model| (model == "smart").then_some("big\""));
        String::from_utf8(body.to_bytes().to_vec()).unwrap()
    }

    #[test]
    fn only_models_are_renamed_however_they_are_written() {
        let text = r#"{"fallbacks":[{"model":"smart","z":1.10,"a":"smart"}],"model":"smart","models":[ "a", "smart" ]}"#;
        let wanted = r#"{"fallbacks":[{"model":"big\"","z":1.10,"a":"smart"}],"model":"big\"","models":[ "a", "big\"" ]}"#;
        assert_eq!(renamed(text), wanted);
        assert_eq!(renamed(r#"{"MODEL":"smart","model":"a"}"#), r#"{"MODEL":"big\"","model":"a"}"#);
        assert_eq!(
            renamed(r#"{"tools":[7,{"\ud800":1,"\u006dodel":"sm\u0061rt","\u006dodel":"smart"}]}"#),
            r#"{"tools":[7,{"\ud800":1,"\u006dodel":"big\"","\u006dodel":"big\""}]}"#
        );
    }

    fn any_value(random: &mut ChaCha8Rng, depth: u32) -> Value {
        let texts = ["a", "b", "\"a\"", "é\\"];
        let text = |random: &mut ChaCha8Rng| texts[random.random_range(0..texts.len())].to_owned();
        match random.random_range(0..if depth == 0 { 2 } else { 8 }) {
            0 => json!(random.random_range(-9..9)),
            1 => text(random).into(),
            2..=4 => (0..random.random_range(0..4)).map(|_| any_value(random, depth - 1)).collect(),
            _ => {
                let fields =
                    (0..random.random_range(0..5)).map(|_| (text(random), any_value(random, depth - 1)));
                Value::Object(fields.collect::<Map<_, _>>())
            }
        }
    }

    /// What [`Body::replace_at`] does, on parsed JSON.
    fn mark(value: &mut Value, keys: &[&str]) {
        match (value, keys) {
            (Value::String(text), []) => text.push('!'),
            (Value::Array(values), ["*", inner @ ..]) => {
                for value in values {
                    mark(value, inner);
                }
            }
            (Value::Object(fields), [key, inner @ ..]) => {
                if let Some(value) = fields.get_mut(*key) {
                    mark(value, inner);
                }
            }
            _ => {}
        }
    }

    #[test]
    fn only_the_texts_at_a_path_change_in_any_json() {
        let paths: [KeyPath; 4] = [&["a"], &["a", "b"], &["a", "*", "b"], &["a", "*", "*"]];
        let (mut random, mut changes) = (ChaCha8Rng::seed_from_u64(236), 0);
        for _ in 0..2_000 {
            let value = json!({"a": any_value(&mut random, 2), "b": any_value(&mut random, 2)});
            for path in paths {
                let mut wanted = value.clone();
                mark(&mut wanted, path);
                let mut body = Body::parse(&serde_json::to_vec_pretty(&value).unwrap()).unwrap();
                let changed = body.replace_at(path, |text| Ok::<_, ()>(Some(format!("{text}!").into())));
                assert_eq!(changed, Ok(wanted != value), "{value}");
                assert_eq!(serde_json::from_slice::<Value>(&body.to_bytes()).unwrap(), wanted);
                changes += u32::from(wanted != value);
            }
        }
        assert!(changes > 200, "{changes}");
    }
}
