//! Reads, checks and rewrites the lines of a batch. Each line is one request, and is parsed in the same way as a
//! request that comes alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::HeaderMap;
use bytes::Bytes;
use bytestring::ByteString;
use holdfast_client::TenantId;
use serde_json::value::RawValue;

use super::upstreams_for;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::PathRule;
use crate::limits::{BATCH_LINES_MAX, LARGE_BODY_BYTES, MODELS_PER_REQUEST_MAX};
use crate::llm::{BatchApi, BatchRequests, Body, elements};
use crate::proxy::request::media;
use crate::proxy::request::owner::Owner;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::stored::Store;
use crate::upstream::{RequestKind, Upstream, UpstreamAffinity};

/// After so many small lines, other tenants get their turn.
const LINES_PER_TURN: usize = 128;

/// The lines of a batch. They stay text, since parsed lines take many times the memory.
pub(super) struct Lines<'a> {
    store: &'a Store,
    pub(super) batches: &'static BatchApi,
    texts: Vec<Bytes>,
    /// The rule of the path that all lines are for.
    pub(super) rule: PathRule,
    /// The models that the lines ask. Known after [`Lines::claim`] or [`Lines::collect_models`].
    pub(super) models: BTreeSet<String>,
    /// The same, with the further models that they name.
    pub(super) named: BTreeSet<String>,
}

/// Adds the number of the line to an error. `at` counts from 0.
pub(super) fn add_line_number(at: usize) -> impl Fn(ErrorAnswer) -> ErrorAnswer {
    move |error| error.with_help(&format!("this is request {} of the batch", at + 1))
}

/// Whether a line's `url` is the path of this rule. Clients of Azure leave out `/v1`.
fn is_path(rule: &PathRule, url: &str) -> bool {
    rule.path == url || rule.path.strip_prefix("/v1") == Some(url)
}

impl<'a> Lines<'a> {
    pub(super) fn from_file(
        store: &'a Store,
        batches: &'static BatchApi,
        file: &Bytes,
    ) -> Result<Self, ErrorAnswer> {
        let lines = file.trim_prefix("\u{feff}".as_bytes()).split(|byte| *byte == b'\n');
        let filled = lines.filter(|line| !line.trim_ascii().is_empty());
        Lines::new(store, batches, filled.map(|line| file.slice_ref(line)))
    }

    pub(super) fn from_list(
        store: &'a Store,
        batches: &'static BatchApi,
        list: &ByteString,
    ) -> Result<Self, ErrorAnswer> {
        if !list.starts_with('[') {
            return Err(ErrorAnswer::invalid("requests must be a list"));
        }
        Lines::new(store, batches, elements(list).map(|line| list.slice_ref(line).into_bytes()))
    }

    fn new(
        store: &'a Store,
        batches: &'static BatchApi,
        texts: impl Iterator<Item = Bytes>,
    ) -> Result<Self, ErrorAnswer> {
        let texts: Vec<Bytes> = texts.take(BATCH_LINES_MAX + 1).collect();
        let Some(first) = texts.first().filter(|_| texts.len() <= BATCH_LINES_MAX) else {
            return Err(ErrorAnswer::invalid(&format!("a batch must have 1 to {BATCH_LINES_MAX} requests")));
        };
        // A line is parsed without yielding to other tenants, so its size is limited.
        let bytes_max = store.services.config.requests.body_bytes_max;
        if let Some(at) = texts.iter().position(|text| text.len() as u64 > bytes_max) {
            return Err(add_line_number(at)(ErrorAnswer::too_large("a line", bytes_max)));
        }
        let url = Body::from_bytes(first.clone())
            .map_err(ErrorAnswer::from)
            .and_then(|line| url_of(batches, &line));
        let url = url.map_err(add_line_number(0))?;
        let serves_lines =
            |rule: &PathRule| is_path(rule, &url) && rule.is_for_models() && rule.api() == Some(batches.api);
        let rule = store.services.config.forwarded().into_iter().find(serves_lines).ok_or_else(|| {
            ErrorAnswer::invalid(&format!(
                "this gateway cannot charge a batch of requests to {:?}",
                format_for_message(&url)
            ))
        })?;
        Ok(Lines { store, batches, texts, rule, models: BTreeSet::new(), named: BTreeSet::new() })
    }

    pub(super) fn len(&self) -> usize {
        self.texts.len()
    }

    /// Reads a line: its own members, and its request.
    pub(super) async fn read(&self, at: usize) -> Result<(Body, ParsedRequest), ErrorAnswer> {
        if at % LINES_PER_TURN == LINES_PER_TURN - 1 || self.texts[at].len() >= LARGE_BODY_BYTES {
            tokio::task::yield_now().await;
        }
        let read = || {
            let line = Body::from_bytes(self.texts[at].clone())?;
            let field = self.batches.body_field;
            self.check_endpoint(&url_of(self.batches, &line)?)?;
            let body = line
                .shared_text(field)
                .ok_or_else(|| ErrorAnswer::invalid(&format!("{field} is missing")))?;
            let bytes = body.as_bytes().clone();
            let default = self.store.services.config.requests.completion_tokens;
            let body = media::parse(&self.rule, &bytes)?;
            let parsed = media::read(&self.rule, &HeaderMap::new(), (bytes, body, None), default)?;
            let problem = if parsed.model.is_none() {
                "model is missing"
            } else if parsed.is_background {
                "background is true; leave it out in a batch"
            } else if !parsed.prices.assumed.quantities.is_empty() {
                "the answer to this search would not say what it has cost; send it outside a batch"
            } else {
                return Ok((line, parsed));
            };
            Err(ErrorAnswer::invalid(problem))
        };
        read().map_err(add_line_number(at))
    }

    /// Checks that a path is the one of the first line. It decides how the results are read.
    pub(super) fn check_endpoint(&self, url: &str) -> Result<(), ErrorAnswer> {
        if is_path(&self.rule, url) {
            return Ok(());
        }
        let url = format_for_message(url);
        let first_path = &self.rule.path;
        Err(ErrorAnswer::invalid(&format!(
            "the batch names the path {url:?}, but its first request is for {first_path}"
        )))
    }

    /// Finds the models of lines that [`Lines::claim`] has written.
    pub(super) async fn collect_models(&mut self) -> Result<(), ErrorAnswer> {
        for at in 0..self.len() {
            let (_, parsed) = self.read(at).await?;
            self.note_models(&parsed)?;
        }
        Ok(())
    }

    /// Checks that the ids of stored objects in the lines belong to the caller, and replaces them with the provider's
    /// ids. Also collects the models. Returns an upstream that can run all lines.
    pub(super) async fn claim(
        &mut self,
        tenant: &TenantId,
        owner: Option<Owner>,
    ) -> Result<Arc<Upstream>, ErrorAnswer> {
        let stored = &self.store.ids;
        let mut batch_affinity = UpstreamAffinity::default();
        let no_common_upstream = || {
            ErrorAnswer::invalid(
                "no upstream takes all requests of this batch; make one batch for each provider",
            )
        };
        for at in 0..self.len() {
            let (line, mut parsed) = self.read(at).await?;
            parsed.owner = owner;
            let mut ids = stored.for_request(tenant, owner, parsed.form, &self.rule.path);
            stored
                .claim(&mut ids, (tenant, self.batches.api), &mut parsed, false)
                .map_err(add_line_number(at))?;

            // The stored objects of all lines must be at one upstream.
            let line_affinity = ids.map(|ids| ids.affinity).unwrap_or_default();
            if line_affinity
                .stored_at
                .zip(batch_affinity.stored_at)
                .is_some_and(|(line_upstream, batch_upstream)| line_upstream != batch_upstream)
            {
                return Err(no_common_upstream());
            }
            batch_affinity = UpstreamAffinity {
                stored_at: batch_affinity.stored_at.or(line_affinity.stored_at),
                sealed_at: batch_affinity.sealed_at.or(line_affinity.sealed_at),
                fits_hosted: false,
            };
            self.note_models(&parsed)?;
            self.write(at, line, parsed.body.as_ref());
        }

        // Prefer an upstream that is not failing.
        let upstreams = upstreams_for(self.store, self.batches, self.models.iter(), batch_affinity)?;
        let kind =
            RequestKind { tenant: tenant.clone(), path: self.rule.path.as_str().into(), runs_model: true };
        let is_failing = |upstream: &Upstream| {
            self.models
                .iter()
                .any(|name| upstream.has_blocking_breaker(&kind, upstream.config.model_for(name)))
        };
        upstreams
            .iter()
            .find(|upstream| !is_failing(upstream))
            .or(upstreams.first())
            .cloned()
            .ok_or_else(no_common_upstream)
    }

    /// Puts the upstream's own models in place of its aliases.
    pub(super) async fn rename_models(&mut self, upstream: &Upstream) -> Result<(), ErrorAnswer> {
        let aliases = &upstream.config.aliases;
        if !self.named.iter().any(|name| aliases.contains_key(name)) {
            return Ok(());
        }
        for at in 0..self.len() {
            let (line, mut parsed) = self.read(at).await?;
            if let Some(body) = &mut parsed.body {
                body.rename_models(|name| aliases.get(name).map(String::as_str));
            }
            self.write(at, line, parsed.body.as_ref());
        }
        Ok(())
    }

    /// All lines, between a start and an end.
    pub(super) fn join(self, [start, between, end]: [&[u8]; 3]) -> Vec<u8> {
        let mut all =
            Vec::with_capacity(self.texts.iter().map(|text| text.len() + between.len()).sum::<usize>() + 2);
        for (at, text) in self.texts.into_iter().enumerate() {
            all.extend_from_slice(if at == 0 { start } else { between });
            all.extend_from_slice(&text);
        }
        all.extend_from_slice(end);
        all
    }

    fn note_models(&mut self, parsed: &ParsedRequest) -> Result<(), ErrorAnswer> {
        self.models.extend(parsed.model.iter().map(ToString::to_string));
        self.named.extend(parsed.body.iter().flat_map(Body::models));
        if self.named.len() > MODELS_PER_REQUEST_MAX {
            let detail = format!("the batch names more than {MODELS_PER_REQUEST_MAX} models; split it");
            return Err(ErrorAnswer::invalid(&detail));
        }
        Ok(())
    }

    /// Writes a line again. So a member that was there twice has the value that the gateway has read.
    fn write(&mut self, at: usize, mut line: Body, body: Option<&Body>) {
        let text = body.map(Body::to_bytes).unwrap_or_default();
        line.set(self.batches.body_field, &serde_json::from_slice::<&RawValue>(&text).ok());
        self.texts[at] = line.to_bytes();
    }
}

fn url_of(batches: &BatchApi, line: &Body) -> Result<String, ErrorAnswer> {
    match batches.requests {
        BatchRequests::Inline => Ok(batches.api.chat_path.to_owned()),
        BatchRequests::InFile(_) => line.read("url")?.ok_or_else(|| ErrorAnswer::invalid("url is missing")),
    }
}
