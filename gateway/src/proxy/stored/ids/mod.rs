//! Ids of what the provider stores: responses, their items, conversations, containers, and messages that a request can continue.
//!
//! To *claim* an id means to check its tag, and to replace it with the provider's id.
//!
//! All tenants use the provider with one key, so the provider would give each of them what another one has stored. Therefore the
//! gateway adds a tag to these ids in every answer, and accepts only ids with the tag of the tenant that sends them. The tag is an
//! HMAC of tenant and id. So nothing has to be kept, and all gateways with the same secret agree.
//!
//! The tag of a user's object also names the user, so colleagues are kept apart in the same way.
//!
//! With several upstreams, the tag also has the name of the one that stores the object. Requests about the object go only there.

mod batches;
mod items;
mod scan_ids;
mod secret;
mod tags;

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::plan::pattern_matches;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};

use self::scan_ids::{NEW_CONTAINER, RESPONSES, replace_ids};
use self::secret::Secret;
use self::tags::Tags;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::{GatewayConfig, is_version};
use crate::llm::{Api, Body, Form, IdFields};
use crate::proxy::request::owner::Owner;
use crate::proxy::request::parsed::ParsedRequest;
use crate::upstream::{IdSigner, UpstreamAffinity};

pub(crate) use batches::BatchIds;
pub(crate) use secret::SharedSecret;

/// Characters of an unknown id that an error repeats.
const SHOWN_CHARS: usize = 128;

/// Names below `/responses/` that are operations, not ids.
pub(crate) const OPERATIONS: [&str; 2] = ["input_tokens", "compact"];

/// Knows what each tenant has stored.
pub(crate) struct StoredIds {
    signers: Vec<IdSigner>,
    pub(crate) secret: Arc<SharedSecret>,
    /// The tags, and the ledger's secret with which they were made.
    tags: Mutex<(Tags, Option<Secret>)>,
    /// The patterns of the providers' ids that any tenant may name.
    shared_files: Vec<String>,
}

/// The ids of what one tenant has stored.
#[derive(Clone)]
pub(crate) struct TenantIds {
    tags: Tags,
    /// The upstream that the request's ids tie it to.
    pub(crate) affinity: UpstreamAffinity,
    /// The ids in the answer that get tags.
    in_answer: Option<&'static IdFields>,
    /// Whether the body is one of the API for responses and conversations.
    has_items: bool,
    /// The provider's id of the response that the address names.
    response: Option<String>,
}

impl StoredIds {
    pub(crate) fn new(signers: Vec<IdSigner>, secret: Arc<SharedSecret>) -> Self {
        let tags = Mutex::new((Tags::new(signers.clone()), None));
        StoredIds { signers, secret, tags, shared_files: Vec::new() }
    }

    fn make_tags(&self, tenant: &TenantId, caller: Option<Owner>) -> Tags {
        let (tags, made_with) = &mut *self.tags.lock();
        if let Some(secret) = self.secret.get().filter(|secret| Some(secret) != made_with.as_ref()) {
            // The first signer of an upstream signs, and all of them check.
            let without_own = self.signers.iter().filter(|signer| !signer.is_configured);
            let with_secret =
                without_own.map(|signer| IdSigner { secret: secret.to_vec(), ..signer.clone() });
            *tags = Tags::new(with_secret.chain(self.signers.iter().cloned()).collect());
            *made_with = Some(secret);
        }
        tags.for_tenant(tenant, caller)
    }

    /// If the configuration forwards a collection unread, none of its objects has a tag, so all are shared.
    pub(crate) fn with_shared_files(self, config: &GatewayConfig) -> Self {
        let mut shared_files = config.requests.shared_files.clone();
        for (path, ids) in [("/v1/files", "*"), ("/v1/vector_stores", "vs_*"), ("/v1/skills", "skill_*")] {
            if config.forwarded().iter().any(|rule| rule.covers(path) && rule.kind().is_none()) {
                shared_files.push(ids.to_owned());
            }
        }
        StoredIds { shared_files, ..self }
    }

    /// The ids for a request. `None` if its path has nothing to do with stored objects.
    pub(crate) fn for_request(
        &self,
        tenant: &TenantId,
        caller: Option<Owner>,
        form: Form,
        path: &str,
    ) -> Option<TenantIds> {
        if form.spec().is_stored || (form == Form::Plain && is_about_stored(path)) {
            return Some(TenantIds {
                has_items: true,
                ..self.make_tenant_ids(tenant, caller, Some(&RESPONSES))
            });
        }
        let is_about_containers = form == Form::Plain && is_below(path, &["containers"]);
        is_about_containers.then(|| {
            self.make_tenant_ids(tenant, caller, path.ends_with("/containers").then_some(&NEW_CONTAINER))
        })
    }

    fn make_tenant_ids(
        &self,
        tenant: &TenantId,
        caller: Option<Owner>,
        in_answer: Option<&'static IdFields>,
    ) -> TenantIds {
        TenantIds {
            tags: self.make_tags(tenant, caller),
            affinity: UpstreamAffinity::default(),
            in_answer,
            has_items: false,
            response: None,
        }
    }

    /// Puts the provider's ids into a request. `ids` is the result of `for_request`; this call sets it if only the body
    /// names stored objects. `counts_tokens` means that the request only counts tokens: its body is not parsed yet, but
    /// has the format of a request for a model.
    ///
    /// # Errors
    /// The request continues or quotes an object that the tenant did not make.
    pub(crate) fn claim(
        &self,
        ids: &mut Option<TenantIds>,
        (tenant, api): (&TenantId, &Api),
        request: &mut ParsedRequest,
        counts_tokens: bool,
    ) -> Result<(), ErrorAnswer> {
        let caller = request.owner;
        let has_items = ids.as_ref().is_some_and(|ids| ids.has_items);
        let mut newly_parsed = match &request.body {
            // A new container may get files. Other bodies of its paths need not be JSON.
            None if !has_items && ids.is_some() => Body::from_bytes(request.bytes.clone()).ok(),
            None if (has_items || counts_tokens) && !request.bytes.is_empty() => {
                Some(Body::from_bytes(request.bytes.clone())?)
            }
            _ => None,
        };
        let Some(body) = request.body.as_mut().or(newly_parsed.as_mut()) else { return Ok(()) };
        if let Some(in_answer) = (request.form.spec().stored_ids)(body) {
            *ids = Some(self.make_tenant_ids(tenant, caller, Some(in_answer)));
        }

        let mut is_changed = has_items;
        is_changed |= self.claim_references(ids, tenant, caller, api, body)?;
        is_changed |= self.claim_files(ids, tenant, caller, body)?;
        self.check_shared_objects(body)?;
        if let Some(ids) = ids.as_mut()
            && has_items
        {
            ids.claim_body(body)?;
        }
        if let Some(body) = newly_parsed
            && is_changed
        {
            request.bytes = body.to_bytes();
        }
        Ok(())
    }

    /// Claims the ids in the fields with which this API refers to stored objects. Returns whether the body has changed.
    fn claim_references(
        &self,
        ids: &mut Option<TenantIds>,
        tenant: &TenantId,
        caller: Option<Owner>,
        api: &Api,
        body: &mut Body,
    ) -> Result<bool, ErrorAnswer> {
        let mut is_changed = false;
        for reference in api.references {
            is_changed |= body.replace_at(reference.path, |id| {
                // This word asks for a new object.
                if id == "auto" {
                    return Ok(None);
                }
                let ids = ids.get_or_insert_with(|| self.make_tenant_ids(tenant, caller, None));
                if reference.is_hint {
                    return Ok(Some(ids.tags.find(id).map_or(Value::Null, |(untagged, _)| untagged.into())));
                }
                let untagged =
                    ids.provider_id(id).ok_or_else(|| object_not_found(reference.what, id, "not_found"));
                untagged.map(|untagged| Some(untagged.into()))
            })?;
        }
        Ok(is_changed)
    }

    fn is_shared(&self, id: &str) -> bool {
        self.shared_files.iter().any(|shared| pattern_matches(shared, id))
    }

    /// Objects that no gateway makes have no tag. So a request may name them only if an operator has shared them.
    fn check_shared_objects(&self, body: &Body) -> Result<(), ErrorAnswer> {
        match body.list_untagged_objects().into_iter().find(|(_, id)| !self.is_shared(id)) {
            Some((what, id)) => {
                let shown = format_for_message(&id);
                let detail = format!(
                    "{what} with id {shown} not found. An operator can share it in requests.shared_files."
                );
                Err(ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail))
            }
            None => Ok(()),
        }
    }

    /// Claims the ids of files, except for shared ones. All must be at one upstream. Returns whether the body has changed.
    fn claim_files(
        &self,
        ids: &mut Option<TenantIds>,
        tenant: &TenantId,
        caller: Option<Owner>,
        body: &mut Body,
    ) -> Result<bool, ErrorAnswer> {
        body.replace_files(|id| {
            if tags::split(id).is_none() && self.is_shared(id) {
                return Ok(None);
            }
            let affinity =
                &mut ids.get_or_insert_with(|| self.make_tenant_ids(tenant, caller, None)).affinity;
            let untagged = self
                .for_batches(tenant, caller)
                .find(id)
                .ok()
                .filter(|(_, index)| affinity.stored_at.get_or_insert(*index) == index);
            untagged
                .map(|(untagged, _)| Some(untagged.into()))
                .ok_or_else(|| object_not_found("File", id, "not_found"))
        })
    }
}

impl TenantIds {
    /// Records which upstream answers, by its index.
    pub(crate) fn set_upstream(&mut self, index: usize) {
        self.tags.answering = index;
    }

    /// The provider's id of an object that the provider looks up for this request. `None` if the tenant did not make the object, or
    /// if another upstream stores the other objects of the request.
    fn provider_id<'a>(&mut self, id: &'a str) -> Option<&'a str> {
        let (untagged, index) = self.tags.find(id)?;
        (*self.affinity.stored_at.get_or_insert(index) == index).then_some(untagged)
    }

    /// The response that the address names: the index of its upstream, and the provider's id.
    pub(crate) fn response(&self) -> Option<(usize, &str)> {
        self.affinity.stored_at.zip(self.response.as_deref())
    }

    /// Adds tags to the ids in an answer, or in whole events of a stream.
    pub(crate) fn tag_ids(&self, text: Bytes) -> Bytes {
        let tagged = self.in_answer.and_then(|fields| replace_ids(&text, fields, |id| self.tags.add_to(id)));
        tagged.map_or(text, Bytes::from)
    }

    /// The address with the provider's ids.
    ///
    /// # Errors
    /// The address names an object that the tenant did not create.
    pub(crate) fn address(&mut self, requested: &Uri) -> Result<Uri, ErrorAnswer> {
        let mut path = Vec::new();
        // Set if the previous segment names a collection, so that the current one is an id.
        let mut collection = String::new();
        for segment in requested.path().split('/') {
            let decoded = decode_segment(segment);
            let is_operation = collection == "responses" && OPERATIONS.contains(&decoded.as_str());
            if collection.is_empty() || decoded.is_empty() || is_operation {
                path.push(segment);
                collection =
                    if is_collection(&decoded) { decoded.to_ascii_lowercase() } else { String::new() };
                continue;
            }
            let untagged = self.provider_id(&decoded);
            // The ids in the answer are tagged for the owner of this object, whoever asks.
            self.tags.owner = self.tags.find_owned(&decoded).and_then(|(.., owner)| owner);
            if collection == "responses" {
                self.response = untagged.map(str::to_owned);
            }
            // Cut the tag from the original segment, so that the id keeps its percent-encoding.
            let untagged = untagged.and_then(|untagged| segment.strip_suffix(decoded.get(untagged.len()..)?));
            let what = match collection.as_str() {
                "responses" => "Response",
                "conversations" => "Conversation",
                "containers" => "Container",
                _ => "Item",
            };
            path.push(untagged.ok_or_else(|| object_not_found(what, &decoded, "not_found"))?);
            collection.clear();
        }
        let mut address = path.join("/");
        if let Some(query) = requested.query() {
            let pairs: Vec<Cow<'_, str>> = query.split('&').map(|pair| self.cursor(pair)).collect();
            address = format!("{address}?{}", pairs.join("&"));
        }
        address.parse().map_err(|error| ErrorAnswer::invalid(&format!("the address is invalid: {error}")))
    }

    /// Rewrites one query parameter. Lists of items use an item's id as their `after` or `before` cursor.
    fn cursor<'a>(&self, pair: &'a str) -> Cow<'a, str> {
        let named = pair.split_once('=').filter(|(name, _)| matches!(*name, "after" | "before"));
        match named.and_then(|(name, id)| Some((name, self.tags.find(id)?.0))) {
            Some((name, untagged)) => Cow::Owned(format!("{name}={untagged}")),
            None => Cow::Borrowed(pair),
        }
    }

    /// Puts the provider's ids into a request for responses or conversations.
    fn claim_body(&mut self, body: &mut Body) -> Result<(), ErrorAnswer> {
        if let Some(id) = body.read::<String>("previous_response_id")? {
            let provider_id = self.provider_id(&id);
            let provider_id = provider_id
                .ok_or_else(|| object_not_found("Previous response", &id, "previous_response_not_found"))?;
            body.set("previous_response_id", &provider_id);
        }
        let is_object = body.raw("conversation").is_some_and(|text| text.starts_with('{'));
        let conversation = if is_object {
            body.read::<Conversation>("conversation")?.map(|conversation| conversation.id)
        } else {
            body.read::<String>("conversation")?
        };
        if let Some(id) = conversation {
            let provider_id =
                self.provider_id(&id).ok_or_else(|| object_not_found("Conversation", &id, "not_found"))?;
            body.set(
                "conversation",
                &if is_object { json!({ "id": provider_id }) } else { json!(provider_id) },
            );
        }
        self.claim_items(body, "input")?;
        self.claim_items(body, "items")
    }
}

/// The field `conversation`, if it is an object.
#[derive(Deserialize)]
struct Conversation {
    id: String,
}

/// The answer about an object that does not exist, or that another tenant made.
fn object_not_found(what: &str, id: &str, code: &'static str) -> ErrorAnswer {
    let shown: String = id.chars().take(SHOWN_CHARS).collect();
    ErrorAnswer::new(StatusCode::NOT_FOUND, code, format!("{what} with id '{shown}' not found."))
}

/// Whether a path is one of the API for stored objects: `/v1/responses/…`, also without `/v1`, with another version, or below a name
/// that providers put behind the version.
pub(crate) fn is_about_stored(path: &str) -> bool {
    is_below(path, &["responses", "conversations"])
}

fn is_below(path: &str, collections: &[&str]) -> bool {
    let segments: Vec<String> =
        path.split('/').skip(1).map(|segment| decode_segment(segment).to_ascii_lowercase()).collect();
    segments.iter().enumerate().any(|(at, segment)| {
        let begins = at == 0 || {
            let before = segments[at - 1].as_str();
            is_version(before) || matches!(before, "openai" | "openapi" | "compat")
        };
        begins && collections.contains(&segment.as_str())
    })
}

/// Whether the next segment of such a path is an id.
fn is_collection(segment: &str) -> bool {
    ["responses", "conversations", "items", "containers"]
        .iter()
        .any(|name| segment.eq_ignore_ascii_case(name))
}

/// A segment of a path, decoded until nothing is encoded any more.
fn decode_segment(segment: &str) -> String {
    let mut current = segment.to_owned();
    loop {
        let next = percent_decode_str(&current).decode_utf8_lossy().into_owned();
        if next == current {
            return current;
        }
        current = next;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn ids_with(secret: Option<&str>, tenant: &str) -> TenantIds {
        let signer = |(index, name): (usize, &str)| IdSigner {
            is_configured: true,
            index,
            name: name.to_owned(),
            secret: secret.map_or_else(|| rand::random::<[u8; 32]>().to_vec(), |secret| secret.into()),
        };
        let all =
            StoredIds::new(["one", "two"].into_iter().enumerate().map(signer).collect(), Arc::default());
        all.for_request(&tenant.parse().unwrap(), None, Form::Responses, "/").unwrap()
    }

    fn ids(tenant: &str) -> TenantIds {
        ids_with(Some("a secret"), tenant)
    }

    /// The tagged id that a tenant receives for an object.
    fn tagged(ids: &TenantIds, id: &str) -> String {
        ids.tags.add_to(id).unwrap()
    }

    #[test]
    fn paths_of_stored_objects_need_a_tag() {
        let acme = ids("acme");
        let (response, item) = (tagged(&acme, "resp_1"), tagged(&acme, "msg_1"));
        let address =
            |path: &str| ids("acme").address(&path.parse().unwrap()).map(|uri| uri.to_string()).ok();
        let right =
            |path: String, wanted: &str| assert_eq!(address(&path).as_deref(), Some(wanted), "{path}");
        right("/v1/responses".into(), "/v1/responses");
        right("/v1/responses/input_tokens".into(), "/v1/responses/input_tokens");
        right(format!("/v1/responses/{response}/cancel?a=1"), "/v1/responses/resp_1/cancel?a=1");
        right(
            format!("/v1/responses/{response}/input_items?after={item}"),
            "/v1/responses/resp_1/input_items?after=msg_1",
        );
        right(format!("/v1/conversations/{response}/items/{item}"), "/v1/conversations/resp_1/items/msg_1");
        for wrong in [
            "/v1/responses/resp_1".into(),
            "/v1/%72esponses/resp_1".into(),
            "/v1/Responses/resp_1".into(),
            format!("/v1/responses/{response}%2Fcancel"),
            format!("/v1/conversations/{response}/items/msg_1"),
            "/v1/conversations/input_tokens".into(),
        ] {
            assert_eq!(address(&wrong), None, "{wrong}");
        }
        let all = StoredIds::new(Vec::new(), Arc::default());
        let is_about = |path| all.for_request(&"acme".parse().unwrap(), None, Form::Plain, path).is_some();
        for path in [
            "/v1/%72esponses/x",
            "/v1/conversations",
            "/openai/responses/x",
            "/responses/x",
            "/api/v3/responses/x",
            "/compat/responses/x",
        ] {
            assert!(is_about(path), "{path}");
        }
        for path in ["/v1/models/x", "/forms/7/responses/8", "/v1/items/9"] {
            assert!(!is_about(path), "{path}");
        }
    }

    #[test]
    fn a_request_gets_the_ids_of_the_provider() {
        let acme = ids("acme");
        let claim = |value: Value| {
            let mut body = Body::parse(value.to_string().as_bytes()).unwrap();
            let claimed = ids("acme").claim_body(&mut body);
            claimed.map(|()| serde_json::from_slice::<Value>(&body.to_bytes()).unwrap())
        };
        let tagged = |id: &str| tagged(&acme, id);
        let sent = json!({
            "previous_response_id": tagged("resp_1"),
            "conversation": {"id": tagged("conv_1")},
            "metadata": {"id": tagged("resp_1")},
            "input": [
                {"type": "item_reference", "id": tagged("msg_1")},
                {"id": tagged("msg_2")},
                {"type": "message", "id": "my own", "role": "user", "content": "a"},
                {"role": "user", "content": [{"type": "input_text", "text": "\"id\":\"x\""}]},
            ],
        });
        let mut wanted = sent.clone();
        wanted["previous_response_id"] = "resp_1".into();
        wanted["conversation"]["id"] = "conv_1".into();
        wanted["input"][0]["id"] = "msg_1".into();
        wanted["input"][1]["id"] = "msg_2".into();
        assert_eq!(claim(sent).unwrap(), wanted);
        assert_eq!(claim(json!({"input": "a", "conversation": tagged("c")})).unwrap()["conversation"], "c");
        for foreign in [
            json!({"previous_response_id": "resp_1"}),
            json!({"conversation": "conv_1"}),
            json!({"conversation": {"id": "conv_1"}}),
            json!({"input": [{"type": "item_reference", "id": "msg_1"}]}),
            json!({"input": [{"id": "msg_1"}]}),
            json!({"items": [{"type": "reasoning", "id": "rs_1", "summary": []}]}),
        ] {
            let refused = claim(foreign.clone()).unwrap_err();
            assert!(format!("{refused:?}").contains("not found."), "{foreign}");
        }
        assert!(claim(json!({"input": [{"type": "item_reference", "id": 7}]})).is_err());
    }

    #[test]
    fn a_conversation_goes_on_after_the_secret_has_changed() {
        let (acme, before) = (ids("acme"), ids_with(None, "acme"));
        let claim = |item: Value| {
            let mut body = Body::parse(json!({"input": [item]}).to_string().as_bytes()).unwrap();
            let claimed = ids("acme").claim_body(&mut body);
            claimed.map(|()| {
                serde_json::from_slice::<Value>(&body.to_bytes()).unwrap()["input"][0]["id"].clone()
            })
        };
        let old = tagged(&before, "x_1");
        for whole in [
            json!({"type": "message", "role": "assistant", "content": []}),
            json!({"type": "function_call", "call_id": "call_1", "name": "f", "arguments": "{}"}),
            json!({"type": "reasoning", "summary": [], "encrypted_content": "gAAAAA"}),
        ] {
            // The last id is from before the upgrade.
            for id in [old.as_str(), &tagged(&acme, "x_1"), "x_1"] {
                let mut item = whole.clone();
                item["id"] = json!(id);
                assert_eq!(claim(item).unwrap(), "x_1", "{whole}");
            }
        }
        // The provider must not find another tenant's reasoning.
        let open =
            json!({"type": "reasoning", "id": old, "content": [{"type": "reasoning_text", "text": "a"}]});
        assert_eq!(claim(open).unwrap(), json!(old));
        for kind in ["reasoning", "item_reference"] {
            let empty = json!({"type": kind, "id": old, "content": [], "encrypted_content": null});
            assert!(claim(empty).is_err(), "{kind}");
        }
        let quoted =
            json!({"type": "item_reference", "id": old, "content": "abc", "encrypted_content": "abc"});
        assert!(claim(quoted).is_err());
    }

    #[test]
    fn a_request_goes_where_its_objects_are() {
        let mut acme = ids("acme");
        let first = tagged(&acme, "x_1");
        acme.set_upstream(1);
        let second = tagged(&acme, "x_1");
        let claim = |value: Value| {
            let mut ids = ids("acme");
            let claimed = ids.claim_body(&mut Body::parse(value.to_string().as_bytes()).unwrap());
            claimed.is_ok().then_some((ids.affinity.stored_at, ids.affinity.sealed_at))
        };
        let reference = |id: &str| json!({"type": "item_reference", "id": id});
        let message = |id: &str| json!({"type": "message", "id": id, "role": "assistant", "content": []});
        let sealed =
            |id: &str| json!({"type": "reasoning", "id": id, "summary": [], "encrypted_content": "gAAAAA"});
        let both = json!({"previous_response_id": second, "input": [message(&first)]});
        assert_eq!(claim(both), Some((Some(1), None)));
        assert_eq!(claim(json!({"input": [message(&first), message(&second)]})), Some((None, None)));
        assert_eq!(claim(json!({"previous_response_id": second, "input": [reference(&first)]})), None);
        // The last one counts, since an earlier one may be left over from before a change of the model.
        let input = [sealed(&first), message(&first), sealed(&second), sealed("rs_1"), message(&first)];
        assert_eq!(claim(json!({"input": input})), Some((None, Some(1))));
    }

    #[test]
    fn what_callers_have_written_stays() {
        let found = json!({"results": [{"attributes": {"id": "7"}}], "arguments": {"id": "8"}}).to_string();
        assert_eq!(ids("acme").tag_ids(found.clone().into()), found);
    }
}
