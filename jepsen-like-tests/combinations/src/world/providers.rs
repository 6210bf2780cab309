//! The mock providers. They treat each attempt as the case says, and keep one book of all attempts.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_stand_in::{Director, SeenRequest, StandIn};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::clock::Clock;
use super::triggers::Triggers;
use crate::case::Case;
use crate::case::acts::Trigger;
use crate::case::names::Model;
use crate::case::requests::{Behaviour, Request, Usage};
use crate::history::{Attempt, OWN_PROVIDER};

/// An answer's id has this number plus the id of its attempt, as 16 hexadecimal digits.
const ANSWER_ID_BASE: usize = 0xa77e_0000;
const TOKENS_PER_SECOND: u64 = 500;
/// The rest of a longer answer is reasoning, which takes no time.
const TEXT_TOKENS_MAX: u64 = 250;
/// After this many events, a stream of any API has sent some content, and not yet all of it.
const EVENTS_BEFORE_FAILURE: u64 = 8;

pub struct Providers {
    urls: BTreeMap<String, String>,
    book: Arc<Book>,
}

#[derive(Debug)]
struct Book {
    case: Arc<Case>,
    clock: Clock,
    triggers: Triggers,
    attempts: Mutex<Vec<Attempt>>,
}

#[derive(Debug)]
struct Provider {
    name: String,
    book: Arc<Book>,
    /// The attempt's id for each of this provider's own request numbers.
    attempt_ids: Mutex<BTreeMap<u64, usize>>,
}

impl Providers {
    pub async fn start(case: Arc<Case>, clock: Clock, triggers: Triggers) -> Result<Providers, String> {
        let book = Arc::new(Book { case, clock, triggers, attempts: Mutex::default() });
        let mut urls = BTreeMap::new();
        for upstream in &book.case.setup.upstreams {
            let name = upstream.name.clone();
            let provider =
                Provider { name: name.clone(), book: Arc::clone(&book), attempt_ids: Mutex::default() };
            let stand_in = StandIn::bind("127.0.0.1:0").await.map_err(|error| error.to_string())?;
            urls.insert(name, format!("http://{}", stand_in.address()));
            tokio::spawn(stand_in.with_director(Arc::new(provider)).run(std::future::pending()));
        }
        Ok(Providers { urls, book })
    }

    pub fn find_url(&self, upstream: &str) -> String {
        self.urls[upstream].clone()
    }

    pub fn list_attempts(&self) -> Vec<Attempt> {
        self.book.attempts.lock().clone()
    }

    pub fn has_attempt(&self, trace_id: &str) -> bool {
        self.book.attempts.lock().iter().any(|attempt| attempt.trace_id == trace_id)
    }

    /// The work of a program. Returns its usage, or `None` if it has failed at no cost.
    pub async fn work(&self, trace_id: &str, request: &Request) -> Option<Usage> {
        let attempt = self.book.add(trace_id, OWN_PROVIDER, &request.model, request.max_tokens);
        tokio::time::sleep(std::time::Duration::from_millis(request.delay_ms)).await;
        self.book.end(attempt.id);
        (attempt.behaviour == Behaviour::Answer).then_some(attempt.usage)
    }
}

/// The first half is the request's number, and the second half tells its calls apart.
pub fn make_trace_id(request: usize, call: usize) -> String {
    format!("{request:016x}{:016x}", call + 1)
}

fn find_request_number(trace_id: &str) -> Option<usize> {
    usize::from_str_radix(trace_id.get(..16)?, 16).ok()
}

/// The attempt that has made this answer.
pub fn find_attempt_id(answer: &str) -> Option<usize> {
    let prefix = format!("{:012x}", ANSWER_ID_BASE >> 16);
    usize::from_str_radix(answer.split_once(&prefix)?.1.get(..4)?, 16).ok()
}

impl Book {
    fn find_request(&self, trace_id: &str) -> &Request {
        &self.case.requests[find_request_number(trace_id).expect("the gateway passes the trace id on")]
    }

    fn add(&self, trace_id: &str, upstream: &str, model: &str, max_tokens: Option<u64>) -> Attempt {
        let request = self.find_request(trace_id);
        let mut attempts = self.attempts.lock();
        let is_of_request =
            |attempt: &&Attempt| find_request_number(&attempt.trace_id) == find_request_number(trace_id);
        let earlier = attempts.iter().filter(is_of_request).count();
        let of_model =
            if Model::find(model) == Some(Model::Large) { request.large_model_failure } else { None };
        let is_too_long = upstream != OWN_PROVIDER && self.case.setup.exceeds_output_max(model, max_tokens);
        let behaviour = if is_too_long {
            Behaviour::Fail(400)
        } else {
            of_model.or(request.behaviours.get(earlier).copied()).unwrap_or(Behaviour::Answer)
        };
        let completion = request.usage.completion.min(max_tokens.unwrap_or(u64::MAX));
        let attempt = Attempt {
            id: attempts.len(),
            trace_id: trace_id.to_owned(),
            upstream: upstream.to_owned(),
            model: model.to_owned(),
            max_tokens,
            has_callers_secret: false,
            behaviour,
            usage: Usage { completion, ..request.usage },
            arrived_ms: self.clock.now_ms(),
            ended_ms: None,
        };
        attempts.push(attempt.clone());
        self.triggers.note(Trigger::AttemptRuns);
        attempt
    }

    fn end(&self, id: usize) {
        self.attempts.lock()[id].ended_ms = Some(self.clock.now_ms());
    }
}

impl Director for Provider {
    fn choose_orders(&self, seen: &SeenRequest) -> Value {
        let trace_id =
            seen.headers.get("traceparent").and_then(|header| header.split('-').nth(1)).unwrap_or_default();
        let attempt = self.book.add(trace_id, &self.name, &seen.model, seen.max_tokens);
        self.attempt_ids.lock().insert(seen.number, attempt.id);
        let mut texts = seen.headers.values().chain([&seen.query]);
        self.book.attempts.lock()[attempt.id].has_callers_secret = texts.any(|text| text.contains("hf_"));

        let mut orders = json!({
            "stand_in_strict": 1,
            "stand_in_id": ANSWER_ID_BASE + attempt.id,
            "stand_in_delay_ms": self.book.find_request(trace_id).delay_ms,
            "stand_in_tokens_per_s": TOKENS_PER_SECOND,
            "stand_in_prompt_tokens": attempt.usage.prompt,
            "stand_in_cached_tokens": attempt.usage.cached,
            "stand_in_stop_after": attempt.usage.completion,
            "stand_in_reasoning_tokens": attempt.usage.completion.saturating_sub(TEXT_TOKENS_MAX),
        });
        match attempt.behaviour {
            Behaviour::Answer => {}
            Behaviour::OmitUsage => orders["stand_in_usage"] = "none".into(),
            Behaviour::Fail(status) => orders["stand_in_status"] = status.into(),
            Behaviour::Hang => orders["stand_in_stall_after"] = 0.into(),
            Behaviour::Disconnect => orders["stand_in_cut_after"] = 0.into(),
            Behaviour::Cut => orders["stand_in_cut_after"] = EVENTS_BEFORE_FAILURE.into(),
            Behaviour::BreakOff => orders["stand_in_error_after"] = EVENTS_BEFORE_FAILURE.into(),
        }
        orders
    }

    fn note_end(&self, seen: &SeenRequest) {
        if let Some(id) = self.attempt_ids.lock().get(&seen.number) {
            self.book.end(*id);
        }
    }
}
