//! Converts LiteLLM's names of keys, users and tags to names that are valid in Holdfast.
//!
//! Holdfast's callback for LiteLLM (`_litellm/names.py` in `sdk/python`) must convert them in the same way, or the
//! imported limits would match no request. Both are tested with `sdk/litellm-names.json`.

use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::UserId;
use holdfast_ledger::limits::LABEL_NAME_BYTES_MAX;
use holdfast_yaml::Node;

use super::setting::Setting;

/// The label of teams that makes an organization a group.
pub const ORGANIZATION: &str = "organization";
/// The label with the organization of a key.
pub const ORG: &str = "org";
/// The label with the end user, whom LiteLLM also calls a customer.
pub const END_USER: &str = "end-user";
/// The label with the first tag.
pub const TAG: &str = "tag";
/// The value of a tag's own label.
pub const YES: &str = "yes";

/// The user id that LiteLLM records when the administrator creates something. It is not a real user.
pub const ADMINISTRATOR: &str = "default_user_id";

/// How LiteLLM's secrets begin.
const SECRET_PREFIX: &str = "sk-";

/// The label that a request has if it has this tag.
pub fn label_of_tag(tag: &str) -> String {
    format!("{TAG}.{}", to_identifier(tag))
}

/// The text, if it can be the value of a label. Otherwise as [`to_identifier`].
pub fn to_label_value(text: &str) -> String {
    // Values of labels have the syntax of a user's name.
    if text.parse::<UserId>().is_ok() && !text.starts_with(SECRET_PREFIX) {
        text.to_owned()
    } else {
        to_identifier(text)
    }
}

/// The text, if a key or a label can have it in its name. Otherwise its beginning and a hash, so that names stay apart.
pub fn to_identifier(text: &str) -> String {
    let fits = text.len() < LABEL_NAME_BYTES_MAX - TAG.len() && text.chars().all(is_identifier_char);
    if fits && text.starts_with(|c: char| c.is_ascii_alphanumeric()) && !text.starts_with(SECRET_PREFIX) {
        return text.to_owned();
    }
    let start = if text.contains(SECRET_PREFIX) { String::new() } else { sanitize(text, 40) };
    let start = Some(start.trim_matches(['.', '_', '-'])).filter(|start| !start.is_empty());
    let hash = hex::encode(&SecretHash::of(text).0[..6]);
    format!("{}-{hash}", start.unwrap_or("hash"))
}

/// The beginning of a text, with `-` for each character that an id should not have.
pub fn sanitize(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).map(|c| if is_identifier_char(c) { c } else { '-' }).collect()
}

fn is_identifier_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// The name of a key for people, unless somebody has put a secret there.
pub fn alias_of(key: &Node) -> Option<&str> {
    key.get_text("key_alias").filter(|alias| !alias.is_empty() && !alias.starts_with(SECRET_PREFIX))
}

/// The value of the label `key`. Never a part of the secret.
pub fn key_label_value(key: &Node) -> Option<String> {
    alias_of(key).map(to_identifier).or_else(|| name_from_hash(key))
}

/// The user of a key that belongs to nobody.
pub fn ownerless_key_user(key: &Node) -> Option<String> {
    alias_of(key).map(|alias| sanitize(alias, 60)).or_else(|| name_from_hash(key))
}

fn name_from_hash(key: &Node) -> Option<String> {
    let is_hash = |text: &&str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    key.get_text("token").filter(is_hash).map(|hash| format!("key-{}", &hash[..12]))
}
