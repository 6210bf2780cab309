//! Reads YAML and JSON values by LiteLLM's conventions for null, booleans and environment variables.

use holdfast_yaml::Node;

/// How LiteLLM's files refer to an environment variable.
const ENVIRONMENT: &str = "os.environ/";

/// A value as LiteLLM reads it.
pub trait Setting {
    /// Whether there is no value.
    fn is_null(&self) -> bool;

    /// The text of a single value; `None`: it is a list, a mapping or nothing.
    fn text(&self) -> Option<&str>;

    /// The value of a key, if there is one.
    fn get(&self, key: &str) -> Option<&Node>;

    /// The text of a key's value.
    fn get_text(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    /// Whether the value is in an environment variable.
    fn is_from_environment(&self) -> bool {
        self.text().is_some_and(|text| text.starts_with(ENVIRONMENT))
    }

    /// Whether it is `true`.
    fn is_true(&self) -> bool {
        self.text().is_some_and(|text| ["true", "yes", "on"].contains(&text.to_lowercase().as_str()))
    }
}

impl Setting for Node {
    fn is_null(&self) -> bool {
        matches!(self.unquoted(), Some("" | "~" | "null" | "Null" | "NULL" | "None"))
    }

    fn text(&self) -> Option<&str> {
        if self.is_null() { None } else { self.scalar() }
    }

    fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.node).filter(|node| !node.is_null())
    }
}
