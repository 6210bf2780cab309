//! Commands that create the keys of callers again.

use super::facts::Credential;
use crate::show::argument;

/// The command for a key, as a line of a shell. It makes a new secret, because nobody can read the old one.
pub fn command(key: &Credential) -> String {
    let mut line = format!("holdfast key create {}", argument(&key.id));
    match &key.holder {
        None => line += " --operator",
        Some((tenant, user)) => line += &format!("{}{}", flag("tenant", tenant), flag("user", user)),
    }
    line += &key.label.as_ref().map_or_else(String::new, |label| flag("label", label));
    let expires = key.expires.as_ref().map(|expires| format!("; ends at {expires}: add --expires-in"));
    line + &format!(" # {}{}", key.at, expires.unwrap_or_default())
}

/// A flag with its value. A value that begins with - would be another flag.
fn flag(name: &str, value: &str) -> String {
    let between = if value.starts_with('-') { '=' } else { ' ' };
    format!(" --{name}{between}{}", argument(value))
}
