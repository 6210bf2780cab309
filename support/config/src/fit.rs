//! Checks that each key of a configuration exists, and that its value has the right type. It compares them with a
//! *sample*: a configuration that has a valid value for every key.
//!
//! In this file, `found` is what the user wrote, and `form` is the sample's value at the same key. A *layer* is one
//! value from an environment variable or a flag.
//!
//! serde stops at the first value that it refuses. So each value is tried alone, in a configuration whose other values are valid.
//! A value that does not fit is reported and left out.

use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table, Value};

use crate::document::{Document, EntryProblem};
use crate::text::lookalike;
use crate::{ConfigProblem, Findings, Layer, Source, flatten, overlay};

/// The wildcard key in a sample. A table with this key accepts any name, with values of the wildcard's type.
pub(crate) const ANY: &str = "*";

/// A configuration that is being read.
pub(crate) struct ConfigReader<'a> {
    /// Every key with a valid value.
    sample: Table,
    /// See [`crate::Configuration::REMOVED_KEYS`].
    removed_keys: &'a [(&'a str, &'a str)],
    /// Tries a whole configuration. The error is serde's reason to refuse it.
    accepts: &'a dyn Fn(Value) -> Result<(), String>,
    /// The values that were set and that fit.
    pub set: Table,
    pub findings: Findings,
    /// The removed keys that were set.
    pub warnings: Vec<ConfigProblem>,
}

/// Where a value is in the configuration.
struct ValueOrigin<'a> {
    key: String,
    /// A valid value of the same type.
    form: &'a Value,
    /// Whether the value is an element of a list. Elements have no defaults.
    is_element: bool,
    /// Makes a configuration with a value at this key and valid values everywhere else.
    whole: &'a dyn Fn(Value) -> Value,
}

impl<'a> ConfigReader<'a> {
    pub fn new(
        sample: Table,
        removed_keys: &'a [(&'a str, &'a str)],
        accepts: &'a dyn Fn(Value) -> Result<(), String>,
    ) -> Self {
        ConfigReader {
            sample,
            removed_keys,
            accepts,
            set: Table::new(),
            findings: Findings::with_source_tracking(),
            warnings: Vec::new(),
        }
    }

    /// Notes a warning if a key is among the removed ones. Returns whether it is.
    fn warn_if_removed(&mut self, key: &str, source: Source) -> bool {
        let without_indexes: String = key.split(['[', ']']).step_by(2).collect();
        let Some((_, advice)) = self.removed_keys.iter().find(|(removed, _)| *removed == without_indexes)
        else {
            return false;
        };
        let problem = format!("this key no longer has an effect, so remove it; {advice}");
        self.warnings.push(ConfigProblem { key: key.to_owned(), source: Some(source), problem });
        true
    }

    /// Reads the file. Returns whether the whole file could be checked.
    pub fn file(&mut self, text: &str) -> bool {
        let (document, table, problems) = Document::file(text);
        self.findings.add(problems);
        self.read_document(&document, &table);
        document.is_whole()
    }

    /// Reads a value that an environment variable or a flag sets.
    pub fn layer(&mut self, layer: &Layer) {
        let Layer { source, key, text } = layer;
        if self.warn_if_removed(key, Source::Layer(source.clone())) {
            return;
        }
        let Some((toml_key, form)) = find(&self.sample, key) else {
            let problem = format!("there is no such key; the known keys are {}", self.suggest_keys(key));
            let source = Some(Source::Layer(source.clone()));
            return self.findings.add([ConfigProblem { key: key.clone(), source, problem }]);
        };
        // This value replaces the earlier one, so problems of the earlier one do not matter.
        self.findings.forget(key);
        self.findings.record_source(key, Source::Layer(source.clone()));
        let parse_toml = |text: &str| format!("value = {text}").parse::<Table>().ok()?.remove("value");
        // Read the text by the key's type: a string as it is, a list of strings as TOML or as `a,b`, and anything else
        // as TOML.
        let value = match form {
            Value::String(_) => Some(Value::String(text.clone())),
            Value::Array(list) if list.iter().any(Value::is_str) => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                let items = || Value::Array(items.map(Value::from).collect());
                Some(parse_toml(text).filter(Value::is_array).unwrap_or_else(items))
            }
            _ => parse_toml(text),
        };
        // Make a TOML document with this one key, so that it gets the same checks as the file.
        let document = value.map(|value| format!("{toml_key} = {value}"));
        match document.as_ref().and_then(|text| Document::of_layer(text, source)) {
            Some((document, table)) => self.read_document(&document, &table),
            None => {
                let problem = format!("is {text:?}; must be {}", add_article(form.type_str()));
                self.findings.report_unusable(key, problem);
            }
        }
    }

    fn read_document(&mut self, document: &Document<'_>, table: &DeTable<'_>) {
        let sample = Value::Table(self.sample.clone());
        let origin =
            ValueOrigin { key: String::new(), form: &sample, is_element: false, whole: &|whole| whole };
        let fitting = self.read_table(document, &origin, table, &self.sample.clone());
        overlay(&mut self.set, fitting);
    }

    /// The entries of `found` that fit `form`.
    fn read_table(
        &mut self,
        document: &Document<'_>,
        origin: &ValueOrigin<'_>,
        found: &DeTable<'_>,
        form: &Table,
    ) -> Table {
        let mut fitting = Table::new();
        for (name, value) in found {
            let key_offset = name.span().start;
            let name = name.get_ref().as_ref();
            let key = if origin.key.is_empty() { name.to_owned() } else { format!("{}.{name}", origin.key) };
            // Skip entries after a syntax error from which the parser could not recover.
            if !document.reaches(if value.get_ref().is_table() { key_offset } else { value.span().end }) {
                continue;
            }
            let Some(entry_form) = form.get(name).or_else(|| form.get(ANY)) else {
                if self.warn_if_removed(&key, document.source(key_offset)) {
                    continue;
                }
                self.findings.record_source(&key, document.source(key_offset));
                let problem = lookalike(name).unwrap_or_else(|| self.describe_unknown_key(name, form));
                self.findings.say(&key, problem);
                continue;
            };
            let whole = |value| {
                let mut table = form.clone();
                table.insert(name.to_owned(), value);
                (origin.whole)(Value::Table(table))
            };
            let entry_origin = ValueOrigin { key, form: entry_form, is_element: false, whole: &whole };
            if let Some(value) = self.read_value(document, &entry_origin, key_offset, value) {
                fitting.insert(name.to_owned(), value);
            } else if origin.is_element {
                // A list element has no defaults, so the sample's value replaces the wrong one. Then the other checks
                // can still run.
                fitting.insert(name.to_owned(), entry_form.clone());
            }
        }
        if origin.is_element && document.is_whole() {
            self.report_missing_keys(origin, found, form, &mut fitting);
        }
        fitting
    }

    /// Reports the required keys that an element of a list does not have.
    fn report_missing_keys(
        &mut self,
        origin: &ValueOrigin<'_>,
        found: &DeTable<'_>,
        form: &Table,
        fitting: &mut Table,
    ) {
        for (name, sample) in form.iter().filter(|(name, _)| !found.contains_key(name.as_str())) {
            let mut without = form.clone();
            without.remove(name);
            if (self.accepts)((origin.whole)(Value::Table(without))).is_err() {
                self.findings.report_unusable(&format!("{}.{name}", origin.key), "is missing");
                fitting.insert(name.clone(), sample.clone());
            }
        }
    }

    /// Returns a value if it fits. Its key begins at `key_offset`.
    fn read_value(
        &mut self,
        document: &Document<'_>,
        origin: &ValueOrigin<'_>,
        key_offset: usize,
        found: &Spanned<DeValue<'_>>,
    ) -> Option<Value> {
        let ValueOrigin { key, form, .. } = origin;
        // Record no source for a whole table, unless it is a list element. Otherwise its unset keys would seem to come
        // from that line.
        if origin.is_element || !(found.get_ref().is_table() && form.is_table()) {
            self.findings.record_source(key, document.source(key_offset));
        }
        let problem = match (document.unreadable(key_offset), found.get_ref(), form) {
            (Some(EntryProblem::Other(why)), ..) => why.clone(),
            (Some(EntryProblem::Bare(word)), _, Value::String(_)) => {
                format!("is {word} without quotes; must be \"{word}\"")
            }
            (Some(EntryProblem::Bare(word)), ..) => {
                format!("is {word}; must be {}", add_article(form.type_str()))
            }
            (None, DeValue::Table(found), Value::Table(form)) => {
                return Some(Value::Table(self.read_table(document, origin, found, form)));
            }
            (None, DeValue::Array(found), Value::Array(list)) => {
                return Some(self.read_array(document, origin, found, list.first()?));
            }
            (None, found, form) => match read_scalar(found) {
                Some(value) if value.same_type(form) => match (self.accepts)((origin.whole)(value.clone())) {
                    Ok(()) => return Some(value),
                    Err(why) => describe_refusal(&value, &why),
                },
                None if found.is_integer() && form.is_integer() => {
                    format!("is {}; must be between 0 and {}", describe_value(found), i64::MAX)
                }
                // The text may be a header with its secret.
                _ if form.get("*").is_some() => "must be a table, such as { name = … }".to_owned(),
                _ => format!("is {}; must be {}", describe_value(found), add_article(form.type_str())),
            },
        };
        self.findings.report_unusable(key, problem);
        None
    }

    /// Reads the elements of a list. `form` is the sample element, which also replaces each element that does not fit.
    fn read_array(
        &mut self,
        document: &Document<'_>,
        origin: &ValueOrigin<'_>,
        found: &[Spanned<DeValue<'_>>],
        form: &Value,
    ) -> Value {
        let key = &origin.key;
        let whole = |value| (origin.whole)(Value::Array(vec![value]));
        let mut fitting = Vec::new();
        for (i, item) in found.iter().enumerate() {
            let element_origin =
                ValueOrigin { key: format!("{key}[{i}]"), form, is_element: true, whole: &whole };
            let value = self.read_value(document, &element_origin, item.span().start, item);
            fitting.push(value.unwrap_or_else(|| form.clone()));
        }
        Value::Array(fitting)
    }

    fn keys(&self) -> Vec<String> {
        let mut rows = Vec::new();
        flatten("", self.sample.clone(), &mut rows);
        rows.into_iter().map(|(key, _)| key).collect()
    }

    /// Suggestions for an unknown key. If it names a table, these are the keys of that table. Otherwise they are the keys of the
    /// table that contains it, or else all keys.
    fn suggest_keys(&self, key: &str) -> String {
        let table_of =
            |key: &str| key.split_once('.').map_or(String::new(), |(table_of, _)| table_of.to_owned());
        let all = self.keys();
        let wanted =
            if all.iter().any(|known| table_of(known) == key) { key.to_owned() } else { table_of(key) };
        let sibling_keys: Vec<&str> =
            all.iter().map(String::as_str).filter(|known| table_of(known) == wanted).collect();
        if sibling_keys.is_empty() { all.join(", ") } else { sibling_keys.join(", ") }
    }

    fn describe_unknown_key(&self, name: &str, form: &Table) -> String {
        let keys = self.keys();
        let same = keys.iter().find(|key| key.rsplit('.').next() == Some(name));
        match same {
            Some(key) if !key.contains('.') => {
                format!("there is no such key; {key} must stand above the first [table] of the file")
            }
            Some(key) => format!("there is no such key; did you mean {key}?"),
            None => {
                let names: Vec<_> = form.keys().map(String::as_str).collect();
                format!("there is no such key; the known keys here are {}", names.join(", "))
            }
        }
    }
}

/// The valid value of a key that can be set, and the key as TOML writes it.
fn find<'a>(table: &'a Table, key: &str) -> Option<(String, &'a Value)> {
    if let Some(value) = table.get(ANY) {
        // The rest is one name, which may have dots and other characters that need quotes.
        return Some((Value::from(key).to_string(), value));
    }
    match key.split_once('.') {
        None => table.get(key).filter(|value| !value.is_table()).map(|value| (key.to_owned(), value)),
        Some((name, rest)) => {
            let (rest, value) = find(table.get(name)?.as_table()?, rest)?;
            Some((format!("{name}.{rest}"), value))
        }
    }
}

/// A value that is neither a list nor a table. `None` also for integers of more than 64 bits.
fn read_scalar(found: &DeValue<'_>) -> Option<Value> {
    match found {
        DeValue::String(text) => Some(Value::String(text.as_ref().to_owned())),
        DeValue::Integer(number) => {
            let digits = number.as_str();
            let radix = number.radix();
            // `Value` holds 63 bits. A larger number, such as 18446744073709551615, means "no bound" and becomes the largest
            // value.
            let largest = || u64::from_str_radix(digits, radix).ok().map(|_| i64::MAX);
            i64::from_str_radix(digits, radix).ok().or_else(largest).map(Value::Integer)
        }
        DeValue::Float(number) => number.as_str().parse().ok().map(Value::Float),
        DeValue::Boolean(yes) => Some(Value::Boolean(*yes)),
        DeValue::Datetime(at) => Some(Value::Datetime(*at)),
        DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn describe_value(found: &DeValue<'_>) -> String {
    match found {
        DeValue::Integer(number) if read_scalar(found).is_none() => number.to_string(),
        _ => match read_scalar(found) {
            Some(value) => format!("the {} {value}", found.type_str()),
            None => add_article(found.type_str()),
        },
    }
}

/// A type's name with its article.
fn add_article(name: &str) -> String {
    match name {
        "boolean" => "true or false".into(),
        _ if name.starts_with(['a', 'i']) => format!("an {name}"),
        _ => format!("a {name}"),
    }
}

/// serde's reason as a message for people.
fn describe_refusal(value: &Value, why: &str) -> String {
    let expected = why.rsplit_once("expected ").map_or(why, |(_, expected)| expected).replace('`', "");
    match value {
        Value::Integer(number) if *number < 0 => format!("is {number}; must not be negative"),
        Value::Integer(number) if expected == "u32" => format!("is {number}; must be at most {}", u32::MAX),
        _ => format!("is {value}; must be {expected}"),
    }
}
