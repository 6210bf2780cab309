//! Finds the ids of stored objects in JSON text, without parsing it.

use crate::llm::IdFields;

/// The ids of responses, their items, conversations and containers.
pub(super) static RESPONSES: IdFields = IdFields {
    ids: &[
        "id",
        "item_id",
        "response_id",
        "previous_response_id",
        "conversation",
        "conversation_id",
        "container_id",
        "approval_request_id",
        "first_id",
        "last_id",
    ],
    // These contain only values of the caller or of the platform.
    others: &["metadata", "attributes", "arguments", "tools", "tool_choice", "prompt", "text"],
    within: None,
};

/// The id of a new container. A list has those of all tenants, so its ids get no tag.
pub(super) static NEW_CONTAINER: IdFields = IdFields { ids: &["id"], others: &["data"], within: None };

/// Changes the ids in JSON text and leaves all other text as it is. The text may have lines between its tokens, as events do.
/// `None` if nothing was changed.
pub(super) fn replace_ids(
    text: &[u8],
    fields: &IdFields,
    change: impl Fn(&str) -> Option<String>,
) -> Option<Vec<u8>> {
    let mut changed = Vec::new();
    // Up to where the text was copied.
    let mut copied_until = 0;
    let mut at = 0;
    // Up to where the text may have ids.
    let mut ids_until = if fields.within.is_some() { 0 } else { text.len() };
    while let Some(start) = text.get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'"')) {
        // A string is the name of a field if a colon follows it.
        let start = at + start;
        let Some(end) = end_of_string(text, start) else { break };
        let colon = skip_space(text, end + 1);
        if text.get(colon) != Some(&b':') {
            at = end + 1;
            continue;
        }
        let name = &text[start + 1..end];
        let value_start = skip_space(text, colon + 1);

        // Skip the fields that have no id to change.
        if fields.others.iter().any(|field| field.as_bytes() == name) {
            at = end_of_value(text, value_start);
            continue;
        }
        at = value_start;
        if at >= ids_until && fields.within.is_some_and(|field| field.as_bytes() == name) {
            ids_until = end_of_value(text, value_start);
        }
        if at >= ids_until
            || text.get(value_start) != Some(&b'"')
            || !fields.ids.iter().any(|field| field.as_bytes() == name)
        {
            continue;
        }

        // Replace the id.
        let Some(end) = end_of_string(text, value_start) else { break };
        at = end + 1;
        let id = std::str::from_utf8(&text[value_start + 1..end]).ok().filter(|id| is_id(id));
        if let Some(id) = id.and_then(&change) {
            changed.extend_from_slice(&text[copied_until..=value_start]);
            changed.extend_from_slice(id.as_bytes());
            copied_until = end;
        }
    }
    if copied_until == 0 {
        return None;
    }
    changed.extend_from_slice(&text[copied_until..]);
    Some(changed)
}

/// Whether the text can be an id of a provider. Such text has the same form in JSON.
fn is_id(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\'))
}

fn skip_space(text: &[u8], at: usize) -> usize {
    let rest = text.get(at..).unwrap_or_default();
    at + rest.iter().take_while(|byte| byte.is_ascii_whitespace()).count()
}

/// The position of the quote that ends the string which begins at `start`.
fn end_of_string(text: &[u8], start: usize) -> Option<usize> {
    let rest = text.get(start + 1..)?;
    // A quote is escaped if an odd number of backslashes comes before it.
    let is_end = |at: &usize| rest[..*at].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 0;
    memchr::memchr_iter(b'"', rest).find(is_end).map(|at| start + 1 + at)
}

/// The position after an object, a list or a string. Other values contain no strings, so their beginning is enough.
fn end_of_value(text: &[u8], mut at: usize) -> usize {
    let mut depth = 0_usize;
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => at = end_of_string(text, at).unwrap_or(text.len()),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ if depth == 0 => return at,
            _ => {}
        }
        at += 1;
        if depth == 0 {
            break;
        }
    }
    at
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::{Map, Value, json};

    use super::*;

    /// What [`replace_ids`] does, on parsed JSON.
    fn changed(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in
                    fields.iter_mut().filter(|(name, _)| !RESPONSES.others.contains(&name.as_str()))
                {
                    match value {
                        Value::String(id) if RESPONSES.ids.contains(&name.as_str()) && is_id(id) => {
                            id.push('!')
                        }
                        other => changed(other),
                    }
                }
            }
            Value::Array(values) => {
                for value in values {
                    changed(value);
                }
            }
            _ => {}
        }
    }

    fn any_text(random: &mut ChaCha8Rng) -> String {
        let pieces =
            ["id", "metadata", "text", "item_id", "a", "\"", "\\", ":", "{", "]", "\n", "é", " ", ","];
        let count = if random.random_bool(0.6) { 1 } else { random.random_range(0..5) };
        (0..count).map(|_| pieces[random.random_range(0..pieces.len())]).collect()
    }

    fn any_value(random: &mut ChaCha8Rng, depth: u32) -> Value {
        match random.random_range(0..if depth == 0 { 4 } else { 8 }) {
            0 => Value::Null,
            1 => json!(random.random_range(-9..9)),
            2 | 3 => any_text(random).into(),
            4 | 5 => (0..random.random_range(0..4)).map(|_| any_value(random, depth - 1)).collect(),
            _ => {
                let fields =
                    (0..random.random_range(0..5)).map(|_| (any_text(random), any_value(random, depth - 1)));
                Value::Object(fields.collect::<Map<_, _>>())
            }
        }
    }

    #[test]
    fn only_ids_change_in_any_json() {
        let mut random = ChaCha8Rng::seed_from_u64(132);
        for round in 0..5_000 {
            let value = any_value(&mut random, 4);
            let text = if round % 2 == 0 {
                value.to_string()
            } else {
                serde_json::to_string_pretty(&value).unwrap()
            };
            let mut wanted = value.clone();
            changed(&mut wanted);
            let found = replace_ids(text.as_bytes(), &RESPONSES, |id| Some(format!("{id}!")));
            assert_eq!(found.is_some(), wanted != value, "{text}");
            let found = found.unwrap_or(text.clone().into_bytes());
            assert_eq!(serde_json::from_slice::<Value>(&found).unwrap(), wanted, "{text}");
            // Text that is cut off anywhere does no harm.
            let cut = random.random_range(0..=text.len());
            replace_ids(&text.as_bytes()[cut..], &RESPONSES, |id| Some(id.to_owned()));
            replace_ids(&text.as_bytes()[..cut], &RESPONSES, |id| Some(id.to_owned()));
        }
    }
}
