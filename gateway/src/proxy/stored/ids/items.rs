//! Checks the ids of the *items* in a request, such as messages, reasoning and tool calls from earlier responses. A
//! provider may look up a stored item by its id. It must never look up an item of another tenant.
//!
//! An item is *sealed* if it carries its content in encrypted form.
//!
//! Providers add types of items all the time, and agents give them ids of their own. So no type is refused for being unknown.

use std::collections::HashSet;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::scan_ids::{RESPONSES, replace_ids};
use super::tags::split;
use super::{TenantIds, object_not_found};
use crate::answer::ErrorAnswer;
use crate::llm::{Body, BodyError, elements};

/// Types of items that are useless without what the provider has stored under their id, unless they are sealed.
const STORED_ITEMS: [&str; 10] = [
    "item_reference",
    "reasoning",
    "compaction",
    "web_search_call",
    "file_search_call",
    "image_generation_call",
    "code_interpreter_call",
    "mcp_call",
    "mcp_list_tools",
    "mcp_approval_request",
];

/// Those of them that contain everything they need if they have `encrypted_content`.
const SEALED_ITEMS: [&str; 2] = ["reasoning", "compaction"];

impl TenantIds {
    /// Puts the provider's ids into a list of items.
    pub(super) fn claim_items(&mut self, body: &mut Body, field: &'static str) -> Result<(), ErrorAnswer> {
        let Some(text) = body.raw(field).filter(|text| text.starts_with('[')) else { return Ok(()) };
        // Unknown ids keep their tag or are removed, so the provider finds nothing under them.
        let mut unknown_ids = HashSet::new();
        let mut positions_to_strip = Vec::new();
        let mut sealed_at = None;

        // First check the id of each item.
        for (at, item) in elements(text).enumerate() {
            let item_error = |error| BodyError::Field { field, problem: format!("item {}: {error}", at + 1) };
            let item: Item<'_> = serde_json::from_str(item).map_err(item_error)?;
            let Some(id) = item.id.as_deref() else { continue };
            if item.is_sealed() {
                sealed_at = self.tags.find(id).map(|(_, index)| index).or(sealed_at);
            }
            if item.is_whole() {
                continue;
            }
            // Providers do not look up reasoning that includes its text, so such an item may go to any upstream.
            let is_open = item.is_open_reasoning();
            let is_known =
                if is_open { self.tags.find(id).is_some() } else { self.provider_id(id).is_some() };
            if is_known {
                continue;
            }
            // The id is not this caller's. An item that works without an id loses it. Reasoning with its text keeps a
            // foreign tag. Any other item is refused.
            if !item.is_stored() {
                positions_to_strip.push(at);
            } else if is_open && split(id).is_some() {
                unknown_ids.insert(id.to_owned());
            } else {
                return Err(object_not_found("Item", id, "not_found"));
            }
        }
        self.affinity.sealed_at = self.affinity.sealed_at.or(sealed_at);

        // Then rewrite the list.
        let stripped =
            if positions_to_strip.is_empty() { None } else { Some(without_ids(text, &positions_to_strip)?) };
        // The provider does not look up the remaining ids, so a tag from an earlier secret is simply removed. With the tag,
        // providers would refuse the id as too long.
        let untagged = replace_ids(stripped.as_deref().unwrap_or(text.as_bytes()), &RESPONSES, |id| {
            let without_old_tag =
                || split(id).filter(|_| !unknown_ids.contains(id)).map(|(untagged, _)| untagged);
            self.tags.find(id).map(|(untagged, _)| untagged).or_else(without_old_tag).map(str::to_owned)
        });
        // Only ids have changed, so the text is still UTF-8 and JSON.
        if let Some(untagged) = untagged.or(stripped).and_then(|untagged| String::from_utf8(untagged).ok()) {
            body.set_raw(field, untagged);
        }
        Ok(())
    }
}

/// A list of items without the ids of those at these positions, which are sorted.
fn without_ids(list: &str, positions: &[usize]) -> Result<Vec<u8>, ErrorAnswer> {
    let mut text = Vec::with_capacity(list.len());
    for (at, item) in elements(list).enumerate() {
        text.push(if at == 0 { b'[' } else { b',' });
        if positions.binary_search(&at).is_ok() {
            let mut item = Body::parse(item.as_bytes())?;
            item.remove("id");
            text.extend_from_slice(&item.to_bytes());
        } else {
            text.extend_from_slice(item.as_bytes());
        }
    }
    text.push(b']');
    Ok(text)
}

/// What decides whether the provider looks up an item of the input.
#[derive(Deserialize)]
struct Item<'a> {
    #[serde(rename = "type")]
    kind: Option<String>,
    id: Option<String>,
    role: Option<IgnoredAny>,
    call_id: Option<IgnoredAny>,
    output: Option<IgnoredAny>,
    #[serde(borrow)]
    content: Option<&'a RawValue>,
    #[serde(borrow)]
    encrypted_content: Option<&'a RawValue>,
}

impl Item<'_> {
    fn is_stored(&self) -> bool {
        match &self.kind {
            Some(kind) => STORED_ITEMS.contains(&kind.as_str()),
            // Messages and references may leave out their type. Only messages have a role.
            None => self.role.is_none(),
        }
    }

    /// Whether it contains everything it needs. Messages do, and the calls that the caller runs, with their results.
    fn is_whole(&self) -> bool {
        let is_callers = self.role.is_some() || self.call_id.is_some() || self.output.is_some();
        self.is_sealed() || (is_callers && !self.is_stored())
    }

    /// Whether its content is encrypted. Only the account that made it can read it, and the provider does not look up
    /// its id.
    fn is_sealed(&self) -> bool {
        let is_kind =
            !self.is_stored() || self.kind.as_deref().is_some_and(|kind| SEALED_ITEMS.contains(&kind));
        is_kind && is_filled(self.encrypted_content)
    }

    /// Whether this is reasoning with its text, as providers of open models return it. They ignore its id.
    fn is_open_reasoning(&self) -> bool {
        self.kind.as_deref() == Some("reasoning") && is_filled(self.content)
    }
}

/// Whether a text or a list is there and not empty.
fn is_filled(value: Option<&RawValue>) -> bool {
    value.is_some_and(|value| value.get().len() > "[]".len())
}
