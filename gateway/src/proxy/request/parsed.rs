//! The parts of a forwarded request that the gateway reads, such as its model and its token limit. From them, this file
//! computes the tokens and the money to reserve.

use axum::http::{HeaderMap, Method};
use bytes::Bytes;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Metered, Price};
use holdfast_proto::ledger::{Amounts, Unit};

use super::media;
use super::owner::Owner;
use super::prices::Prices;
use crate::answer::{ErrorAnswer, refuse_key_as_model};
use crate::llm::{
    Body, BodyError, Estimate, Form, LinkedPrompt, Media, Multipart, OVERRIDING_BOUND, PromptTraits,
    RequestExtras, bound_completion, bound_of, estimate,
};

/// What a request asks for.
#[derive(Clone, Debug)]
pub(crate) struct ParsedRequest {
    pub(crate) form: Form,
    /// `None` for bodies that are forwarded unread.
    pub(crate) body: Option<Body>,
    /// The body if it is forwarded unread, otherwise empty.
    pub(crate) bytes: Bytes,
    /// The model that answers: a plan may replace the one that the caller names. `None` for bodies that are forwarded unread, and
    /// if a stored prompt names the model.
    pub(crate) model: Option<ModelName>,
    /// Whether the caller wants the answer as a stream.
    pub(crate) streams: bool,
    /// Whether the provider works on the request after its answer, and after its caller has hung up (`background`).
    pub(crate) is_background: bool,
    pub(crate) estimate: Estimate,
    /// Whether the caller limits its completion.
    pub(crate) is_bounded: bool,
    /// Whether the caller leaves the length to the API's own short default.
    pub(crate) has_default_bound: bool,
    /// Whether the completion has a limit after the gateway has shortened or degraded the request.
    pub(crate) is_bounded_after_change: bool,
    /// The maximum of each completion that the gateway adds because a budget is crowded. The estimate does not follow it.
    pub(crate) added_maximum: Option<u64>,
    pub(crate) linked: LinkedPrompt,
    /// The fewest tokens per completion that the caller accepts, if it said so.
    pub(crate) least: Option<u64>,
    /// The options and quantities that the request may use. The hold pays for them.
    pub(crate) requested: Metered,
    /// The memory of the largest container that the request names by id, once the provider has told it.
    pub(crate) container_gigabytes: Option<u64>,
    /// The further models that may write a part of the answer.
    pub(crate) other_models: Vec<String>,
    pub(crate) prices: Prices,
    /// Set if the request is for a medium.
    pub(crate) media: Option<Box<Media>>,
    /// The parts of a multipart body. `body` or `bytes` then has only its fields.
    pub(crate) upload: Option<Box<Multipart>>,
    /// The user whose objects at the provider the request makes or uses. `None`: the whole tenant.
    pub(crate) owner: Option<Owner>,
}

/// The header for [`ParsedRequest::least`].
const LEAST: &str = "x-quota-min-tokens";

impl ParsedRequest {
    /// A request whose body is forwarded unread.
    pub(crate) fn from_unread_body(bytes: Bytes) -> ParsedRequest {
        ParsedRequest {
            form: Form::Plain,
            body: None,
            bytes,
            model: None,
            streams: false,
            is_background: false,
            estimate: Estimate::default(),
            is_bounded: false,
            has_default_bound: false,
            is_bounded_after_change: false,
            added_maximum: None,
            linked: LinkedPrompt::Nothing,
            least: None,
            requested: Metered::default(),
            container_gigabytes: None,
            other_models: Vec::new(),
            prices: Prices::default(),
            media: None,
            upload: None,
            owner: None,
        }
    }

    /// Reads a body.
    pub(crate) fn from_body(
        form: Form,
        headers: &HeaderMap,
        mut body: Body,
        completion_default: u64,
    ) -> Result<ParsedRequest, ErrorAnswer> {
        let number =
            |value: &axum::http::HeaderValue| value.to_str().ok()?.parse::<u64>().ok().filter(|n| *n > 0);
        let wrong = || ErrorAnswer::invalid("X-Quota-Min-Tokens must be a whole number of at least 1");
        let least = headers.get(LEAST).map(|value| number(value).ok_or_else(wrong)).transpose()?;
        let model: Option<String> = body.read("model")?;
        // A stored prompt may name the model.
        if model.is_none() && !form.spec().is_stored {
            return Err(ErrorAnswer::invalid("model is missing"));
        }
        let other_models = body.other_models();
        for name in model.iter().chain(&other_models) {
            refuse_key_as_model(name)?;
        }
        let model = model.map(|model| model.parse::<ModelName>()).transpose();
        let model = model.map_err(|error| ErrorAnswer::invalid(&format!("model {error}")))?;
        let streams = body.read("stream")?.unwrap_or(false);
        let is_background = form.spec().is_stored && body.read("background")?.unwrap_or(false);
        let has_default_bound =
            form.spec().has_default_bound && !form.bound_fields().iter().any(|field| body.has(field));
        // For Ollama and llama.cpp, -1 means no limit. Other providers would refuse it.
        if !form.spec().needs_bound {
            for field in form.bound_fields() {
                if body.raw(field) == Some("-1") {
                    body.remove(field);
                }
            }
        }
        let bound = bound_of(form, &body)?;
        if bound.is_some() && body.raw(OVERRIDING_BOUND).is_some() {
            body.remove(OVERRIDING_BOUND);
        }
        check_answerable(form, &body, bound)?;
        let estimate = estimate(form, &body, completion_default)?;
        // The provider would not accept a smaller limit, so the ledger must not grant less.
        let least = least.filter(|_| estimate.choices > 0).map(|least| least.max(form.bound_min()));
        let RequestExtras { most: requested, assumed } = RequestExtras::from_body(form, &body, None);
        Ok(ParsedRequest {
            form,
            requested,
            container_gigabytes: None,
            other_models,
            prices: Prices { assumed, ..Prices::default() },
            media: None,
            upload: None,
            owner: None,
            body: Some(body),
            bytes: Bytes::new(),
            model,
            streams,
            is_background,
            estimate,
            is_bounded: bound.is_some(),
            has_default_bound,
            is_bounded_after_change: false,
            added_maximum: None,
            linked: LinkedPrompt::Nothing,
            least,
        })
    }

    /// Frees the memory of a request that is not sent again.
    pub(crate) fn drop_content(&mut self) {
        self.body = None;
        self.bytes = Bytes::new();
        self.upload = None;
    }

    /// Puts another model into the body.
    pub(crate) fn set_model(&mut self, name: &str) {
        let Some(body) = &mut self.body else { return };
        body.set("model", &name);
        // A suffix of the name may order a web search.
        self.read_extras();
    }

    /// Sets the memory of the largest container that the request names by id.
    pub(crate) fn set_container_gigabytes(&mut self, gigabytes: u64) {
        self.container_gigabytes = Some(gigabytes);
        self.read_extras();
    }

    fn read_extras(&mut self) {
        if let Some(body) = &self.body
            && self.media.is_none()
        {
            let RequestExtras { most, assumed } =
                RequestExtras::from_body(self.form, body, self.container_gigabytes);
            self.requested = most;
            self.prices.assumed = assumed;
        }
    }

    /// Estimates a body that the gateway has shortened or degraded. The usage of a medium or a batch does not follow from its body alone,
    /// so they keep their estimates.
    pub(crate) fn estimate_changed_body(&mut self) {
        let Some(body) = &self.body else { return };
        if self.form == Form::Plain || self.media.is_some() {
            return;
        }
        // A completion without a limit keeps the length that was reserved for it.
        let completion_default = self.estimate.completion.checked_div(self.estimate.choices).unwrap_or(0);
        let Ok(changed) = estimate(self.form, body, completion_default) else { return };
        self.estimate = changed;
        self.is_bounded_after_change = matches!(bound_of(self.form, body), Ok(Some(_)));
        self.requested = RequestExtras::from_body(self.form, body, self.container_gigabytes).most;
    }

    /// Limits each completion to `maximum`. If the gateway has given the body another limit already, the lower one stays.
    pub(crate) fn add_maximum(&mut self, maximum: Option<u64>) -> Result<(), BodyError> {
        self.added_maximum = None;
        let Some((maximum, body)) = maximum.zip(self.body.as_mut()) else { return Ok(()) };
        bound_completion(self.form, body, maximum)?;
        if self.is_bounded_after_change {
            self.estimate_changed_body();
        } else {
            self.added_maximum = Some(maximum);
        }
        Ok(())
    }

    /// Accepts fewer tokens than asked for, but at least `least` per completion. Nothing changes if the request has its own number,
    /// or if `least` is 0.
    pub(crate) fn take_at_least(&mut self, least: u64) {
        if self.least.is_none() && least > 0 && self.estimate.choices > 0 {
            self.least = Some(least.max(self.form.bound_min()));
        }
    }

    /// Whether two upstreams can safely run the request. An upstream that has not answered may still be running it. An unparsed
    /// request is known to be safe only if its method is read-only.
    pub(crate) fn may_run_twice(&self, method: &Method) -> bool {
        if self.body.is_none() { method == Method::GET } else { !self.has_remote_tools() }
    }

    /// Whether the provider may call remote tools (MCP). A model only generates output, but these may have any side effect.
    pub(crate) fn has_remote_tools(&self) -> bool {
        let Some(body) = &self.body else { return false };
        // Only the type counts. Coding agents give their local tools names that begin with `mcp` too.
        let is_remote =
            |kind: &str| serde_json::from_str::<String>(kind).is_ok_and(|kind| kind.starts_with("mcp"));
        // The provider stores which tools such a prompt has.
        let has_stored_prompt = self.form.spec().is_stored && body.raw("prompt").is_some();
        has_stored_prompt
            || body.raw("mcp_servers").is_some()
            || body.find_raw_values(&["tools", "*", "type"]).any(is_remote)
            || body.find_raw_values(&["input", "*", "tools", "*", "type"]).any(is_remote)
    }

    /// False for lists, token counts and other requests that the gateway forwards unread. They can fail while chats work, and
    /// the reverse.
    pub(crate) fn runs_model(&self) -> bool {
        self.form != Form::Plain || self.media.is_some()
    }

    /// The estimate of a refused request, and what would fit into `remaining`, as text for the caller.
    pub(crate) fn size_help(&self, remaining: Amounts, price: Option<&Price>) -> String {
        let Estimate { prompt, completion, choices } = self.estimate;
        let total = self.estimate.total();
        let fields = self.form.bound_fields();
        if self.media.is_some() {
            return "ask for fewer or smaller pieces".to_owned();
        }
        let Some(field) = fields.last().filter(|_| choices > 0) else {
            return format!("the request was estimated at {total} tokens");
        };
        let names = |field: &str| self.body.as_ref().is_some_and(|body| body.raw(field).is_some());
        let is_bounded = fields.iter().copied().any(names);
        let why = if is_bounded { String::new() } else { format!(", since it names no {field}") };
        let estimated = format!(
            "the request was estimated at {total} tokens: {prompt} for its prompt and {completion} for its answer{why}"
        );
        match self.granted_completion_tokens(remaining, price) {
            Some(most) if most > 0 => format!("{estimated}; send {field} of at most {most}"),
            _ if !is_bounded => format!("{estimated}; send {field} with the length that you need"),
            _ => estimated,
        }
    }

    /// The most that the request may cost with a completion of this length.
    fn cost(&self, price: &Price, completion: u64) -> u64 {
        self.cost_with(price, &self.prices, Estimate { completion, ..self.estimate })
    }

    fn cost_with(&self, price: &Price, prices: &Prices, size: Estimate) -> u64 {
        if let Some(media) = &self.media {
            return media::max_cost(media, price, prices);
        }
        let used = Metered { tokens: size.classes(size.completion), ..self.requested.clone() };
        prices.pricing("", price).max_cost(&used)
    }

    /// The cost by which the request is shortened, as a function of its completion's length.
    ///
    /// The estimate of a prompt is about a third too high, which can cross the threshold of a price for long prompts. So a conversation
    /// that accepts a shorter answer counts with the price for its likely size.
    fn make_shortened_cost(&self, price: &Price) -> impl Fn(u64) -> u64 {
        let likely_prompt = self.estimate.prompt / 4 * 3;
        let is_conversation = |body: &Body| PromptTraits::from_body(self.form, body).has_earlier_answer;
        let lower = (self.least.is_some()
            && self.prices.has_threshold_in(price, likely_prompt..self.estimate.prompt)
            && self.body.as_ref().is_some_and(is_conversation))
        .then(|| self.prices.remove_thresholds_from(price, likely_prompt));
        move |completion| {
            let lower_cost = lower.as_ref().map(|(price, prices)| {
                self.cost_with(price, prices, Estimate { completion, ..self.estimate })
            });
            self.cost(price, completion).min(lower_cost.unwrap_or(u64::MAX))
        }
    }

    /// The amounts that the request would reserve for one candidate alone. `price` is that of its model, and `prices` has those of its
    /// further models. Empty if `price` has nothing for the request's medium.
    pub(crate) fn amounts_at(&self, price: Option<&Price>, prices: &Prices) -> Amounts {
        self.amounts_of_size(self.estimate, price, prices)
    }

    /// As [`ParsedRequest::amounts_at`], if the request has another size than its estimate.
    pub(crate) fn amounts_of_size(&self, size: Estimate, price: Option<&Price>, prices: &Prices) -> Amounts {
        let tokens = match &self.media {
            Some(media) if price.is_some_and(|price| !media.is_priced_by(price)) => return Amounts::NONE,
            Some(media) => media.usage_to_hold(price).tokens.total(),
            None => size.total(),
        };
        let mut amounts = Amounts::NONE.with(Unit::Tokens, tokens.max(1));
        amounts.set(Unit::Micros, price.map(|price| self.cost_with(price, prices, size)));
        amounts
    }

    /// The amounts to reserve. Without a `price`, no limit counts money.
    pub(crate) fn amounts(&self, price: Option<&Price>) -> Amounts {
        let mut amounts = Amounts::NONE;
        if self.form != Form::Plain {
            amounts.set(Unit::Tokens, Some(self.estimate.total().max(1)));
        }
        amounts.set(Unit::Micros, price.map(|price| self.cost(price, self.estimate.completion)));
        amounts
    }

    /// The smallest amounts that the caller accepts. Empty unless it said so.
    pub(crate) fn minimum(&self, price: Option<&Price>) -> Amounts {
        let Some(least) = self.least else { return Amounts::NONE };
        let completion = least.saturating_mul(self.estimate.choices).min(self.estimate.completion);
        let tokens = self.estimate.prompt.saturating_add(completion).max(1);
        let mut minimum = Amounts::NONE.with(Unit::Tokens, tokens);
        minimum.set(Unit::Micros, price.map(|price| self.make_shortened_cost(price)(completion)));
        minimum
    }

    /// How many tokens each completion may have with the granted amounts. `None` if as many as asked for.
    pub(crate) fn granted_completion_tokens(&self, granted: Amounts, price: Option<&Price>) -> Option<u64> {
        let Estimate { prompt, completion, choices } = self.estimate;
        let by_tokens = granted.get(Unit::Tokens).map_or(completion, |tokens| tokens.saturating_sub(prompt));
        let by_money = granted.get(Unit::Micros).zip(price).map_or(completion, |(micros, price)| {
            // Searches for the largest completion that the money pays for; the cost grows with its length.
            let compute_cost = self.make_shortened_cost(price);
            let mut fits = 0;
            let mut too_many = by_tokens.saturating_add(1);
            while too_many - fits > 1 {
                let middle = fits + (too_many - fits) / 2;
                let cost = compute_cost(middle);
                *(if cost <= micros { &mut fits } else { &mut too_many }) = middle;
            }
            fits
        });
        let total = by_tokens.min(by_money);
        (total < completion).then(|| total / choices.max(1))
    }
}

/// Refuses requests that the provider would refuse. Also refuses deferred requests that the gateway cannot track.
fn check_answerable(form: Form, body: &Body, bound: Option<u64>) -> Result<(), ErrorAnswer> {
    let least = form.bound_min();
    if let Some(bound) = bound.filter(|bound| *bound < least)
        && let Some(field) = form
            .bound_fields()
            .iter()
            .find(|field| body.read_whole(field).is_ok_and(|own| own == Some(bound)))
    {
        return Err(ErrorAnswer::invalid(&format!("{field} is {bound}; it must be at least {least}")));
    }
    if let Some(field) = form.later_field()
        && body.read::<bool>(field)? == Some(true)
    {
        let detail = format!(
            "{field} is true, which this gateway does not support: it could not charge what the answer uses later; \
             leave {field} out, and set stream to true for long answers"
        );
        return Err(ErrorAnswer::invalid(&detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    impl ParsedRequest {
        pub(crate) fn read(
            form: Form,
            headers: &HeaderMap,
            bytes: Bytes,
            completion_default: u64,
        ) -> Result<ParsedRequest, ErrorAnswer> {
            match form {
                Form::Plain => Ok(ParsedRequest::from_unread_body(bytes)),
                _ => ParsedRequest::from_body(form, headers, Body::from_bytes(bytes)?, completion_default),
            }
        }
    }

    #[test]
    fn what_cannot_be_admitted_is_named() {
        let headers = HeaderMap::new();
        let read = |text: &'static str| {
            ParsedRequest::read(Form::Chat, &headers, Bytes::from_static(text.as_bytes()), 10)
        };
        assert!(format!("{:?}", read("{}").unwrap_err()).contains("model is missing"));
        assert!(
            format!("{:?}", read(r#"{"model":"a "}"#).unwrap_err()).contains("model has white space at its")
        );
        assert!(
            format!("{:?}", read(r#"{"model":"a","stream":1}"#).unwrap_err()).contains("stream invalid type")
        );
        assert!(
            format!("{:?}", read(r#"{"model":"sk-a1b2c3d4e5f6g7h8"}"#).unwrap_err())
                .contains("looks like an API key")
        );
        assert!(read(r#"{"model":"a","stream":true}"#).unwrap().streams);
    }

    #[test]
    fn what_is_answered_later_is_followed_or_refused_by_name() {
        let read = |form, text: &str| {
            let parsed =
                ParsedRequest::read(form, &HeaderMap::new(), Bytes::copy_from_slice(text.as_bytes()), 10);
            parsed.map(|parsed| parsed.is_background)
        };
        let refused = read(Form::Chat, r#"{"model":"a","deferred":true}"#).unwrap_err();
        assert!(format!("{refused:?}").contains("deferred is true"), "{refused:?}");
        assert!(read(Form::Responses, r#"{"model":"a","background":true}"#).unwrap());
        for harmless in ["false", "null"] {
            assert!(!read(Form::Chat, &format!(r#"{{"model":"a","deferred":{harmless}}}"#)).unwrap());
            assert!(!read(Form::Responses, &format!(r#"{{"model":"a","background":{harmless}}}"#)).unwrap());
        }
    }

    #[test]
    fn a_limit_that_the_provider_refuses_is_not_reserved() {
        let read = |headers: &HeaderMap, most: u64| {
            let body = format!(r#"{{"model":"a","max_output_tokens":{most}}}"#);
            ParsedRequest::read(Form::Responses, headers, body.into(), 10)
        };
        let mut headers = HeaderMap::new();
        assert!(format!("{:?}", read(&headers, 15).unwrap_err()).contains("max_output_tokens is 15"));
        assert!(read(&headers, 16).is_ok());
        // A caller that accepts a shorter answer is still granted at least the provider's minimum.
        headers.insert(LEAST, "1".parse().unwrap());
        let parsed = read(&headers, 100).unwrap();
        assert_eq!(parsed.minimum(None).get(Unit::Tokens), Some(parsed.estimate.prompt + 16));
    }

    #[test]
    fn a_request_runs_twice_only_if_that_does_no_harm() {
        let twice = |form, method, text: &str| {
            let parsed =
                ParsedRequest::read(form, &HeaderMap::new(), Bytes::copy_from_slice(text.as_bytes()), 10);
            parsed.unwrap().may_run_twice(&method)
        };
        assert!(twice(Form::Chat, Method::POST, r#"{"model":"a","tools":[{"type":"function"}]}"#));
        assert!(twice(Form::Chat, Method::POST, r#"{"model":"a","tools":[{"name":"mcp__shop__find"}]}"#));
        assert!(!twice(Form::Responses, Method::POST, r#"{"model":"a","tools":[{"type":"mcp"}]}"#));
        assert!(!twice(Form::Responses, Method::POST, r#"{"model":"a","tools":[{"type":"\u006dcp"}]}"#));
        assert!(!twice(
            Form::Responses,
            Method::POST,
            r#"{"model":"a","input":[{"tools":[{"type":"mcp"}]}]}"#
        ));
        assert!(!twice(Form::Chat, Method::POST, r#"{"model":"a","mcp_servers":[{}]}"#));
        assert!(!twice(Form::Responses, Method::POST, r#"{"prompt":{"id":"pmpt_1"}}"#));
        assert!(twice(Form::Completions, Method::POST, r#"{"model":"a","prompt":"b"}"#));
        assert!(twice(Form::Plain, Method::GET, "") && !twice(Form::Plain, Method::POST, "{}"));
    }

    #[test]
    fn what_is_granted_bounds_each_completion() {
        let mut headers = HeaderMap::new();
        headers.insert(LEAST, "10".parse().unwrap());
        let body = Bytes::from_static(br#"{"model":"a","max_tokens":100,"n":2}"#);
        let parsed = ParsedRequest::read(Form::Chat, &headers, body, 10).unwrap();
        let prompt = parsed.estimate.prompt;
        let price = Price { input: 1_000_000, output: 3_000_000, ..Price::default() };
        let price = Some(&price);
        let minimum = parsed.minimum(price);
        assert_eq!(minimum.get(Unit::Tokens), Some(prompt + 20));
        assert_eq!(minimum.get(Unit::Micros), Some(prompt + 60));
        let granted = |tokens, micros| {
            parsed.granted_completion_tokens(
                Amounts::NONE.with(Unit::Tokens, prompt + tokens).with(Unit::Micros, prompt + micros),
                price,
            )
        };
        assert_eq!(granted(200, 600), None);
        assert_eq!(granted(50, 600), Some(25));
        assert_eq!(granted(50, 61), Some(10));
        assert_eq!(granted(50, 0), Some(0));
        headers.insert(LEAST, "0".parse().unwrap());
        assert!(ParsedRequest::read(Form::Chat, &headers, Bytes::from_static(b"{}"), 10).is_err());
    }

    #[test]
    fn a_changed_body_is_estimated_again() {
        let body = Bytes::from_static(br#"{"model":"a","n":2,"web_search_options":{}}"#);
        let mut parsed = ParsedRequest::read(Form::Chat, &HeaderMap::new(), body, 100).unwrap();
        parsed.body.as_mut().unwrap().remove("web_search_options");
        parsed.estimate_changed_body();
        assert_eq!((parsed.estimate.completion, parsed.is_bounded_after_change), (200, false));
        assert!(parsed.requested.quantities.is_empty());

        // A plan's maximum may be above the default.
        crate::llm::bound_completion(Form::Chat, parsed.body.as_mut().unwrap(), 300).unwrap();
        parsed.estimate_changed_body();
        assert_eq!((parsed.estimate.completion, parsed.is_bounded_after_change), (600, true));
    }

    #[test]
    fn a_refusal_says_at_how_many_tokens_the_request_was_estimated() {
        let headers = HeaderMap::new();
        let read = |form, text: &'static str| {
            ParsedRequest::read(form, &headers, Bytes::from_static(text.as_bytes()), 4_096).unwrap()
        };
        let remaining = Amounts::NONE.with(Unit::Tokens, 2_000);
        let parsed = read(Form::Chat, r#"{"model":"a"}"#);
        let prompt = parsed.estimate.prompt;
        let (estimate, most) = (prompt + 4_096, 2_000 - prompt);
        let text = parsed.size_help(remaining, None);
        assert!(text.contains(&format!("estimated at {estimate} tokens")), "{text}");
        assert!(
            text.ends_with(&format!("since it names no max_tokens; send max_tokens of at most {most}")),
            "{text}"
        );
        // The remaining quota is unknown or zero.
        assert!(
            parsed.size_help(Amounts::NONE, None).ends_with("send max_tokens with the length that you need")
        );
        let price = Price { input: 1_000_000, output: 1_000_000, ..Price::default() };
        let money = Amounts::NONE.with(Unit::Micros, prompt + 50);
        assert!(parsed.size_help(money, Some(&price)).ends_with("send max_tokens of at most 50"));

        let two = read(Form::Chat, r#"{"model":"a","max_completion_tokens":3000,"n":2}"#);
        let text = two.size_help(remaining, None);
        assert!(
            !text.contains("names no")
                && text.ends_with(&format!("at most {}", (2_000 - two.estimate.prompt) / 2))
        );
        assert!(two.size_help(Amounts::NONE.with(Unit::Tokens, 0), None).ends_with("6000 for its answer"));
        let responses = read(Form::Responses, r#"{"model":"a"}"#).size_help(remaining, None);
        assert!(responses.contains("names no max_output_tokens"), "{responses}");
        assert!(
            !read(Form::Embeddings, r#"{"model":"a","input":"b"}"#)
                .size_help(remaining, None)
                .contains("send")
        );
    }

    #[test]
    fn a_path_may_accept_less_for_its_requests() {
        let mut headers = HeaderMap::new();
        let read = |headers: &HeaderMap, least| {
            let mut parsed =
                ParsedRequest::read(Form::Chat, headers, Bytes::from_static(br#"{"model":"a"}"#), 100)
                    .unwrap();
            parsed.take_at_least(least);
            parsed.least
        };
        assert_eq!((read(&headers, 0), read(&headers, 7)), (None, Some(7)));
        headers.insert(LEAST, "10".parse().unwrap());
        assert_eq!((read(&headers, 0), read(&headers, 7)), (Some(10), Some(10)));
    }
}
