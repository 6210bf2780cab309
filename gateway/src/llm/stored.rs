//! Finds where a request refers to objects that a provider has stored earlier, such as files. The gateway
//! must check that these objects belong to the caller, and cannot measure how much they add to the prompt.

use serde_json::Value;

use super::body::{Body, FILE_IDS, KeyPath, OBJECT_IDS, is_address_member, is_picture_address_member};
use super::json::{elements, find_members, members};
use super::{Api, Form};

/// Keys whose values only the caller reads, or that repeat what an earlier answer has cited. A provider opens no file for them.
const UNREAD: [&str; 10] = [
    "parameters",
    "input_schema",
    "output_schema",
    "schema",
    "input_examples",
    "arguments",
    "metadata",
    "annotations",
    "citations",
    "results",
];

/// Fields of a request that let the provider put stored content into the prompt.
pub(super) const STORED_PROMPTS: [&str; 2] = ["previous_response_id", "conversation"];

/// An item of the input with an id and with none of these is one that the provider looks up.
const ITEM_CONTENTS: [&str; 5] = ["content", "encrypted_content", "output", "arguments", "input"];

/// Endings of documents, sounds and videos. Some providers also accept those in the place of a picture.
const DOCUMENT_ENDINGS: [&str; 14] =
    ["pdf", "txt", "md", "csv", "docx", "xlsx", "pptx", "mp3", "m4a", "wav", "ogg", "mp4", "mov", "webm"];

/// Levels of objects and lists that are searched. No API has a file below the eighth.
const DEPTH_MAX: usize = 16;

/// One member of an object in a request.
struct Member<'a, 'b> {
    key: &'b str,
    value: &'a str,
    /// The key under which its object stands.
    parent: &'b str,
    is_in_picture: bool,
}

impl<'a> Member<'a, '_> {
    /// Calls `visit` with this member and with all below it that a provider reads, in the order of the text.
    fn walk(&self, depth: usize, visit: &mut impl FnMut(&Member<'a, '_>)) {
        // The variables of a stored prompt may have any name. Below the top, `input` has the arguments of a tool.
        let is_unread = UNREAD.contains(&self.key) || (self.key == "input" && !self.parent.is_empty());
        if depth > DEPTH_MAX || (is_unread && self.parent != "variables") {
            return;
        }
        visit(self);
        for value in elements(self.value) {
            Member { value, ..*self }.walk(depth + 1, visit);
        }
        let kinds = find_members(self.value, "type").map(|kind| kind.trim_matches('"')).map(|kind| {
            (
                kind.ends_with("code_execution_output"),
                matches!(kind, "image" | "input_image" | "computer_screenshot"),
            )
        });
        // If an object has `type` several times, each flag is set only if all values agree.
        let (is_output, is_picture) =
            kinds.reduce(|all, one| (all.0 && one.0, all.1 && one.1)).unwrap_or_default();
        // This only names a file that the provider's own tool has made.
        if is_output {
            return;
        }
        let is_in_picture =
            self.is_in_picture || matches!(self.key, "images" | "mask" | "input_image_mask") || is_picture;
        for (key, value) in members(self.value) {
            Member { key: key.as_str(), value, parent: self.key, is_in_picture }.walk(depth + 1, visit);
        }
    }

    /// Whether it names a file by its id or its address, other than a picture.
    fn links_document(&self) -> bool {
        let read_address = || {
            let address = serde_json::from_str::<String>(self.value).ok()?;
            (address.contains("://") && !address.starts_with("data:")).then_some(address)
        };
        if is_picture_address_member(self.parent, self.key) {
            return read_address().is_some_and(|address| has_document_ending(&address));
        }
        let is_id = FILE_IDS.contains(&self.key) && self.value.starts_with('"');
        !self.is_in_picture
            && (is_id || (is_address_member(self.parent, self.key) && read_address().is_some()))
    }

    /// Whether it names content that the provider fetches, other than a picture.
    fn names_unseen_content(&self) -> bool {
        match (self.parent, self.key) {
            _ if self.links_document() => true,
            (_, "vector_store_ids") => self.value.starts_with('"'),
            ("prompt", "id") => true,
            ("", "input") => {
                let has = |keys: &[&str]| {
                    members(self.value).any(|(key, value)| keys.contains(&key.as_str()) && value != "null")
                };
                has(&["id"]) && !has(&ITEM_CONTENTS)
            }
            _ => false,
        }
    }
}

/// A provider may go by the end of the path, or by the end of the whole address.
fn has_document_ending(address: &str) -> bool {
    let mut endings = address.split(['?', '#']).filter_map(|part| part.rsplit_once('.'));
    endings.any(|(_, ending)| DOCUMENT_ENDINGS.iter().any(|known| ending.eq_ignore_ascii_case(known)))
}

impl Body {
    fn walk<'a>(&'a self, field: &str, mut visit: impl FnMut(&Member<'a, '_>)) {
        let value = self.raw(field).unwrap_or_default();
        Member { key: field, value, parent: "", is_in_picture: false }.walk(0, &mut visit);
    }

    /// Replaces each id of a file for which `change` gives a value. Returns whether there was one.
    ///
    /// # Errors
    /// The first error of `change`.
    pub(crate) fn replace_files<E>(
        &mut self,
        mut change: impl FnMut(&str) -> Result<Option<Value>, E>,
    ) -> Result<bool, E> {
        let mut changed = Vec::new();
        for field in self.fields().filter(|field| self.may_have_file_id(field)) {
            let ids = |visit: &mut dyn FnMut(_)| {
                self.walk(field, |member| _ = FILE_IDS.contains(&member.key).then(|| visit(member.value)));
            };
            changed.extend(self.with_replaced(field, ids, &mut change)?.map(|text| (field.to_owned(), text)));
        }
        Ok(changed.into_iter().filter(|(field, text)| self.set_raw(field, text.clone())).count() > 0)
    }

    /// The vector stores, skills and stored prompts of the provider's account that a request names: their kinds and ids.
    pub(crate) fn list_untagged_objects(&self) -> Vec<(&'static str, String)> {
        let read = |written: &str| serde_json::from_str::<String>(written).ok();
        let prompts = self.find_raw_values(&["prompt", "id"]).filter_map(read);
        let mut objects = Vec::from_iter(prompts.map(|id| ("Prompt", id)));
        for field in self.fields().filter(|field| self.may_have_file_id(field)) {
            self.walk(field, |member| {
                let what = OBJECT_IDS.iter().find(|(key, _)| *key == member.key);
                objects.extend(what.and_then(|(_, what)| Some((*what, read(member.value)?))));
            });
        }
        // The skills that a provider offers to everybody have names such as `xlsx`.
        objects.retain(|(what, id)| *what != "Skill" || id.starts_with("skill_"));
        objects
    }

    /// Whether the provider adds something to the prompt that the gateway cannot measure: stored content, or a document by id or URL.
    pub(crate) fn names_unseen_content(&self, api: &Api) -> bool {
        let is_id = |written: &str| written.starts_with('"') && written != "\"auto\"";
        let mut references = api.references.iter().filter(|reference| !reference.is_hint);
        let mut is_named = STORED_PROMPTS.iter().any(|field| self.raw(field).is_some())
            || references.any(|reference| self.find_raw_values(reference.path).any(is_id));
        for field in self.fields() {
            self.walk(field, |member| is_named |= member.names_unseen_content());
        }
        is_named
    }
}

/// What the provider adds to the prompt in a request's body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum LinkedPrompt {
    #[default]
    Nothing,
    /// The stored answer with this id, and all that came before it.
    Answer(String),
    /// Such an answer, whose size in tokens is known.
    Tokens(u64),
    /// A document or a conversation of any size.
    Unknown,
}

impl LinkedPrompt {
    /// The files of the provider's own tools do not count: a tool reads only parts of them.
    pub(crate) fn from_body(form: Form, body: &Body) -> LinkedPrompt {
        let spec = form.spec();
        let mut is_unknown = spec.is_stored && body.raw("conversation").is_some();
        for field in spec.prompt_fields.iter().filter(|field| **field != "tools" && body.may_link_file(field))
        {
            body.walk(field, |member| is_unknown |= member.links_document());
        }
        if is_unknown {
            return LinkedPrompt::Unknown;
        }
        let written = spec.previous_answer.and_then(|path| body.find_raw_values(path).last());
        written
            .and_then(|id| serde_json::from_str(id).ok())
            .map_or(LinkedPrompt::Nothing, LinkedPrompt::Answer)
    }
}

/// Where a request may have the id of a stored object.
pub(crate) struct Reference {
    pub(crate) path: KeyPath,
    /// The kind of object, in messages.
    pub(crate) what: &'static str,
    /// Whether the request means the same without it. An unknown id is then left out, and not refused.
    pub(crate) is_hint: bool,
}

impl Reference {
    pub(super) const fn new(what: &'static str, path: KeyPath) -> Reference {
        Reference { path, what, is_hint: false }
    }

    pub(super) const fn hint(path: KeyPath) -> Reference {
        Reference { path, what: "", is_hint: true }
    }
}

/// Which texts of an answer are ids of stored objects.
pub(crate) struct IdFields {
    /// Fields whose values are such ids.
    pub(crate) ids: &'static [&'static str],
    /// Fields that contain none, at any depth.
    pub(crate) others: &'static [&'static str],
    /// The only field that contains any. `None`: they may be anywhere.
    pub(crate) within: Option<&'static str>,
}
