//! Keeps all configured upstreams, and selects those that can serve a request. The choice depends on the request's API,
//! its model, and the stored objects that it names.

use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_proto::ledger::ids::ModelName;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::Upstream;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::GatewayConfig;
use crate::llm::{Api, Form};

/// The path that lists the models. Each model has its own path below it.
pub(crate) const MODELS_PATH: &str = "/v1/models";

/// The model that a path below [`MODELS_PATH`] asks about.
pub(crate) fn model_in_path(path: &str) -> Option<String> {
    let id = path.strip_prefix(MODELS_PATH)?.strip_prefix('/')?;
    Some(percent_decode_str(id).decode_utf8_lossy().into_owned())
}

/// The upstreams, in the order of the configuration.
pub(crate) struct Upstreams {
    pub(super) all: Vec<Arc<Upstream>>,
    /// True for `[upstream]`, false for `[[upstreams]]`.
    pub(crate) is_only_one: bool,
    pub(super) is_reloaded: bool,
    /// For each upstream, the secret that signs the ids of the objects which it stores.
    pub(crate) signers: Vec<IdSigner>,
    /// The names of all upstreams since the start, by index.
    pub(super) names: Vec<String>,
    /// A random secret that signs ids while there is no other one. No other gateway knows it.
    pub(super) own_secret: [u8; 32],
}

/// The data with which the ids of one upstream's stored objects are signed, such as the ids of files.
#[derive(Clone)]
pub(crate) struct IdSigner {
    /// The index of the upstream.
    pub(crate) index: usize,
    pub(crate) name: String,
    pub(crate) secret: Vec<u8>,
    /// If not, the ledger's secret signs as soon as the gateway has it, and `secret` only checks earlier ids.
    pub(crate) is_configured: bool,
}

/// The upstreams that a request is bound to, by their indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UpstreamAffinity {
    /// The upstream that stores the objects which the request names. No other upstream can answer.
    pub(crate) stored_at: Option<usize>,
    /// The upstream that encrypted a part of the request, such as reasoning. Other upstreams cannot decrypt this part and refuse
    /// it.
    pub(crate) sealed_at: Option<usize>,
    /// Whether the request can go to an upstream with `hosted`, which has only a part of the API.
    pub(crate) fits_hosted: bool,
}

/// What decides where a request goes.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) api: &'static Api,
    pub(crate) path: &'a str,
    pub(crate) form: Form,
    /// The model that a parsed body names.
    pub(crate) model: Option<&'a ModelName>,
    /// The body if it is forwarded unread, otherwise empty.
    pub(crate) body: &'a [u8],
    pub(crate) affinity: UpstreamAffinity,
}

impl Upstreams {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Upstream>> {
        self.all.iter()
    }

    /// An upstream by its index. `None` if a reload has removed it.
    pub(crate) fn find_by_index(&self, index: usize) -> Option<Arc<Upstream>> {
        self.all.iter().find(|upstream| upstream.index == index).cloned()
    }

    /// The position of an upstream in the configuration.
    pub(crate) fn position(&self, upstream: &Upstream) -> Option<usize> {
        self.all.iter().position(|other| other.index == upstream.index)
    }

    /// Finds an upstream by name. An empty name selects the upstream without a name, or else the first upstream that stores
    /// responses, since that upstream may have been named later.
    pub(crate) fn find_by_name(&self, name: &str) -> Option<Arc<Upstream>> {
        let matches_name = |upstream: &&Arc<Upstream>| match name {
            "" => upstream.config.name.is_empty() || upstream.config.stores_responses(),
            _ => upstream.config.name == name,
        };
        self.all.iter().find(matches_name).cloned()
    }

    /// The upstreams that a request may go to, the preferred one first.
    ///
    /// A request that names no model may be about something that only one upstream has, such as a file. So it goes to the first
    /// one only.
    ///
    /// # Errors
    /// No upstream fits. The message says why, without an address.
    pub(crate) fn for_request(
        &self,
        config: &GatewayConfig,
        Target { api, path, form, model, body, affinity }: Target<'_>,
    ) -> Result<Vec<Arc<Upstream>>, ErrorAnswer> {
        if self.is_only_one
            && form == Form::Plain
            && (affinity.fits_hosted || config.upstream.hosted.is_none())
        {
            return Ok(self.all.clone());
        }
        let unsupported_error = || {
            ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", config.describe_unsupported_api(Some(api)))
        };
        if self.list_supporting(api, affinity).next().is_none() {
            return Err(unsupported_error());
        }
        if let Some(model) = model {
            return self.for_model(api, model.as_str(), affinity);
        }
        if path == MODELS_PATH {
            return Ok(self.list_supporting(api, affinity).cloned().collect());
        }
        if let Some(id) = model_in_path(path) {
            return self.for_model(api, &id, affinity);
        }
        // An unparsed body may have anything in its `model` field. So the field is used only if an upstream serves that model.
        let body_model = serde_json::from_slice::<ModelField>(body).ok();
        if let Some(Ok(candidates)) =
            body_model.as_ref().map(|body_model| self.for_model(api, &body_model.model, affinity))
        {
            return Ok(candidates);
        }
        // Otherwise use the first upstream that supports the API and is not excluded by `other_models`. If all are
        // excluded, `for_model` makes the error.
        let may_take = |upstream: &&Arc<Upstream>| {
            let is_excluded = |body_model: &ModelField| {
                self.is_left_to_others(upstream, &body_model.model)
                    || upstream.config.is_foreign_model(&body_model.model)
            };
            (affinity.stored_at.is_some() || upstream.config.has_whole_api(api))
                && !body_model.as_ref().is_some_and(is_excluded)
        };
        match (self.list_supporting(api, affinity).find(may_take), &body_model) {
            (None, Some(body_model)) => self.for_model(api, &body_model.model, affinity),
            (None, None) => Err(unsupported_error()),
            (Some(first), _) => Ok(vec![Arc::clone(first)]),
        }
    }

    /// The upstreams that serve a model.
    ///
    /// # Errors
    /// No upstream serves the model.
    pub(crate) fn for_model(
        &self,
        api: &'static Api,
        model: &str,
        affinity: UpstreamAffinity,
    ) -> Result<Vec<Arc<Upstream>>, ErrorAnswer> {
        let mut candidates: Vec<_> = self
            .list_supporting(api, affinity)
            .filter(|upstream| self.serves(upstream, model) && upstream.config.speaks_for(api, model))
            .cloned()
            .collect();
        // If one of the candidates has encrypted a part of the request, keep only that one.
        let has_sealed = |upstream: &Arc<Upstream>| affinity.sealed_at == Some(upstream.index);
        if candidates.iter().any(has_sealed) {
            candidates.retain(has_sealed);
        }
        if !candidates.is_empty() {
            return Ok(candidates);
        }
        Err(self.model_not_found_error(api, model, affinity))
    }

    /// The error for a model that no upstream serves. It lists the available models.
    fn model_not_found_error(
        &self,
        api: &'static Api,
        model: &str,
        affinity: UpstreamAffinity,
    ) -> ErrorAnswer {
        let mut patterns: Vec<String> = Vec::new();
        let configs = self.list_supporting(api, affinity).map(|upstream| &upstream.config);
        let list_names = |config: &'_ crate::config::Upstream| {
            let models =
                if config.has_whole_api(api) { &config.models } else { &config.models_in_openai_api };
            Vec::from_iter(models.iter().chain(config.aliases.keys()).cloned())
        };
        for pattern in configs.flat_map(list_names) {
            if !patterns.contains(&pattern) {
                patterns.push(pattern);
            }
        }
        let model_text = format_for_message(model);
        let patterns = patterns.join(", ");
        let mut detail = match affinity.stored_at {
            Some(_) => format!(
                "the upstream that stores what this request continues does not take the model {model_text:?}; it takes {patterns}"
            ),
            None if patterns.is_empty() => {
                format!(
                    "this gateway has no model {model_text:?} on this path; its operator can add an upstream for the model's maker"
                )
            }
            None => format!("this gateway has no model {model_text:?} on this path; it has {patterns}"),
        };
        let serves_in_other_api =
            |upstream: &&Arc<Upstream>| !upstream.config.speaks(api) && upstream.config.lists_model(model);
        if let Some(upstream) = self.all.iter().find(serves_in_other_api) {
            let other = upstream.config.main_api().chat_path;
            detail.push_str(&format!("; this model answers at {other}"));
        }
        ErrorAnswer::new(StatusCode::NOT_FOUND, "model_not_found", detail)
    }

    /// Whether an upstream serves a model name or an alias. An upstream without a list of models does not serve the
    /// aliases of other upstreams.
    pub(crate) fn serves(&self, upstream: &Upstream, name: &str) -> bool {
        let is_alias_of_others = || upstream.config.models.is_empty() && self.is_alias(name);
        upstream.config.aliases.contains_key(name)
            || (upstream.takes_model(name)
                && !is_alias_of_others()
                && !upstream.config.is_foreign_model(name)
                && !self.is_left_to_others(upstream, name))
    }

    /// Whether an upstream must not get a model because of `other_models`. The API does not matter: a prompt for one's own model is
    /// better refused than sent to an outside provider.
    fn is_left_to_others(&self, upstream: &Upstream, model: &str) -> bool {
        let mut others = self.all.iter().filter(|other| other.index != upstream.index);
        others.any(|other| upstream.config.yields_to(&other.config, model))
    }

    /// Whether a name is an alias at any upstream.
    pub(crate) fn is_alias(&self, name: &str) -> bool {
        self.all.iter().any(|upstream| upstream.config.aliases.contains_key(name))
    }

    pub(crate) fn have_weights(&self) -> bool {
        self.all.iter().any(|upstream| upstream.config.weight > 0)
    }

    /// Whether any upstream has an alias.
    pub(crate) fn have_aliases(&self) -> bool {
        self.all.iter().any(|upstream| !upstream.config.aliases.is_empty())
    }

    /// The upstreams that support the API of a request. If the request names stored objects, only the upstream that stores them.
    pub(crate) fn list_supporting(
        &self,
        api: &'static Api,
        affinity: UpstreamAffinity,
    ) -> impl Iterator<Item = &Arc<Upstream>> {
        self.all.iter().filter(move |upstream| match affinity.stored_at {
            Some(index) => upstream.index == index,
            None => upstream.config.speaks(api) && (affinity.fits_hosted || upstream.config.hosted.is_none()),
        })
    }
}

/// A body that names a model.
#[derive(Deserialize)]
struct ModelField {
    model: String,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;
    use crate::answer::Style;
    use crate::config;
    use crate::llm::{DEFAULT_API, Dialect};

    fn config(upstreams: &[(&str, Dialect, &[&str])]) -> GatewayConfig {
        let upstream = |(name, dialect, models): &(&str, Dialect, &[&str])| config::Upstream {
            name: (*name).to_owned(),
            dialect: *dialect,
            models: models.iter().map(|model| (*model).to_owned()).collect(),
            ..Default::default()
        };
        GatewayConfig { upstreams: upstreams.iter().map(upstream).collect(), ..GatewayConfig::default() }
    }

    /// The names of the upstreams for a request, or the text of the refusal.
    fn chosen(
        config: &GatewayConfig,
        form: Form,
        dialect: Dialect,
        path: &str,
        model: Option<&str>,
    ) -> String {
        let body = json!({"model": model, "max_tokens": 9}).to_string();
        let model = model.filter(|_| form != Form::Plain).map(|model| model.parse().unwrap());
        let target = Target {
            api: dialect.apis()[0],
            path,
            form,
            model: model.as_ref(),
            body: body.as_bytes(),
            affinity: UpstreamAffinity::default(),
        };
        match Upstreams::open(config).unwrap().for_request(config, target) {
            Ok(chosen) => names(&chosen),
            Err(error) => error.to_headers_and_body(Style::Problem).1,
        }
    }

    fn names(upstreams: &[Arc<Upstream>]) -> String {
        upstreams.iter().map(|upstream| upstream.config.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn model_and_api_choose_in_the_order_of_the_file() {
        use Dialect::{Anthropic, Both, OpenAi};
        let config = config(&[
            ("openai", OpenAi, &["gpt-*", "o1"]),
            ("claude", Anthropic, &["claude-*"]),
            ("local", Both, &["llama-*", "gpt-oss"]),
            ("spare", OpenAi, &["gpt-4o"]),
        ]);
        let chat = |model| chosen(&config, Form::Chat, OpenAi, "/v1/chat/completions", Some(model));
        assert_eq!((chat("gpt-4o"), chat("gpt-oss")), ("openai spare".into(), "openai local".into()));
        let no = chat("mistral-small");
        assert!(no.contains("mistral-small") && no.contains("gpt-*, o1, llama-*, gpt-oss, gpt-4o"), "{no}");
        assert!(!no.contains("claude-*") && !no.contains("127.0.0.1"), "{no}");
        assert!(chat("claude-opus").contains("this model answers at /v1/messages"));
        let messages = |model| chosen(&config, Form::Messages, Anthropic, "/v1/messages", Some(model));
        assert_eq!((messages("claude-opus"), messages("llama-3")), ("claude".into(), "local".into()));
        assert!(messages("gpt-4o").contains("this model answers at /v1/chat/completions"));

        let plain = |dialect, path, model| chosen(&config, Form::Plain, dialect, path, model);
        assert_eq!(plain(OpenAi, "/v1/files/file-1", None), "openai");
        assert_eq!(plain(Anthropic, "/v1/files/file-1", None), "claude");
        assert_eq!(plain(OpenAi, "/v1/rerank", Some("llama-rank")), "local");
        assert_eq!(plain(OpenAi, "/v1/rerank", Some("other")), "openai");
        assert_eq!(plain(OpenAi, "/v1/models", None), "openai local spare");
        assert_eq!(plain(OpenAi, "/v1/models/gpt%2D4o", None), "openai spare");
        assert!(plain(OpenAi, "/v1/models/other", None).contains("model_not_found"));
    }

    #[test]
    fn an_upstream_for_other_models_never_gets_a_model_that_another_one_names() {
        use Dialect::{Anthropic, Both, OpenAi};
        let mut config = config(&[
            ("router", Both, &["*"]),
            ("openai", OpenAi, &["gpt-*"]),
            ("own", OpenAi, &["llama-*", "gpt-oss"]),
            ("spare", OpenAi, &["*"]),
        ]);
        let mut as_spare = config.clone();
        as_spare.upstreams[3].other_models = Some(false);
        as_spare.upstreams[0].models.push("llama-3".into());
        for (model, wanted) in [("llama-3", "router own spare"), ("llama-4", "own spare")] {
            assert_eq!(chosen(&as_spare, Form::Chat, OpenAi, "/v1/x", Some(model)), wanted);
        }
        config.upstreams[1].other_models = Some(true);
        for (form, dialect, model, wanted) in [
            (Form::Chat, OpenAi, "llama-3", "own"),
            (Form::Chat, OpenAi, "gpt-oss", "own"),
            (Form::Chat, OpenAi, "gpt-4o", "openai"),
            (Form::Chat, OpenAi, "mistral", "router spare"),
            (Form::Plain, OpenAi, "llama-3", "own"),
            (Form::Messages, Anthropic, "claude", "router"),
        ] {
            assert_eq!(chosen(&config, form, dialect, "/v1/x", Some(model)), wanted, "{model}");
        }
        config.upstreams[2].aliases.insert("house".into(), "secret-7b".into());
        for near in ["Llama-3", "gpt-oss:latest", "House", "secret-7b"] {
            assert!(
                chosen(&config, Form::Chat, OpenAi, "/v1/x", Some(near)).contains("model_not_found"),
                "{near}"
            );
        }
        for form in [Form::Messages, Form::Plain] {
            assert!(chosen(&config, form, Anthropic, "/v1/x", Some("llama-3")).contains("model_not_found"));
        }
    }

    #[test]
    fn what_an_upstream_has_encrypted_goes_back_to_it_if_it_takes_the_model() {
        let config = config(&[
            ("one", Dialect::OpenAi, &["a"]),
            ("two", Dialect::OpenAi, &["a", "b"]),
            ("three", Dialect::OpenAi, &["a", "b"]),
        ]);
        let all = Upstreams::open(&config).unwrap();
        let chosen = |model, sealed_at| {
            let affinity = UpstreamAffinity { sealed_at, ..UpstreamAffinity::default() };
            names(&all.for_model(DEFAULT_API, model, affinity).unwrap())
        };
        assert_eq!((chosen("a", None), chosen("a", Some(1))), ("one two three".into(), "two".into()));
        assert_eq!(chosen("b", Some(0)), "two three");
    }

    #[test]
    fn the_only_upstream_gets_what_it_speaks_and_every_unread_request() {
        use Dialect::{Anthropic, OpenAi};
        let config = GatewayConfig::default();
        let chosen = |form, dialect| chosen(&config, form, dialect, "/v1/x", Some("any"));
        assert_eq!(
            (chosen(Form::Chat, OpenAi), chosen(Form::Plain, Anthropic)),
            (String::new(), String::new())
        );
        let no = chosen(Form::Messages, Anthropic);
        assert!(no.contains("upstream.dialect") && no.contains("404"), "{no}");
    }
}
