//! Error answers. The same error is written as the error object of a provider's API, or as `application/problem+json`.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use axum::response::{IntoResponse, Response};
use holdfast_ceiling::Full;
use holdfast_client::admission::engine::Refusal;
use holdfast_client::admission::engine::link::outage::{Outage, OutageCause};
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{ErrorReason, Failure, ReservationId};
use holdfast_proto::json::{RefusedBy, object};
use holdfast_proto::ledger::answer::{Reason, Rejection};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::Limit;
use holdfast_proto::ledger::{Amounts, Unit};
use serde_json::{Map, Value};

use super::problem::{Facts, Problem, RefusingLimit, WhyRefused};
use super::quota::compute_advice;
use super::recent_errors::{Cause, RequestNotes};
use super::{RemainingQuota, Style};
use crate::limits::RETRY_WORTHWHILE;
use crate::llm::{Api, BodyError, ErrorFacts, Form, Prospect, data_of};

/// The detail of the answer to an expired credential.
pub(crate) const EXPIRED: &str = "the credential has expired; ask for a new one";

/// The message for frozen requests. It names both possible reasons, since the ledger does not say which one applies.
pub(crate) const FROZEN: &str = "such requests are frozen for you, by an operator or after a breach of the plan; an operator has to lift \
                      the freeze, and waiting does not help";

/// The error code for programs. docs/reference/llm-api.md lists all codes. An error that the gateway itself must recognise
/// has a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorCode {
    /// A total has refused.
    TotalExceeded,
    /// Any other limit has refused.
    RateExceeded,
    /// The tenant has as many values of a label as the plan allows.
    TooManyValues,
    CredentialExpired,
    Other(&'static str),
}

impl ErrorCode {
    fn as_str(self) -> &'static str {
        match self {
            ErrorCode::TotalExceeded => "insufficient_quota",
            ErrorCode::RateExceeded => "rate_limit_exceeded",
            ErrorCode::TooManyValues => "too_many_values",
            ErrorCode::CredentialExpired => "invalid_api_key",
            ErrorCode::Other(code) => code,
        }
    }
}

/// Whether the client may try again by itself. It learns this from the header `x-should-retry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryAdvice {
    /// The client follows its own rules, unless the wait is long.
    Unspecified,
    /// The client follows its own rules, however long the wait is. The debt of a rate must not end an agent's session.
    Transient,
    Retry,
    DoNotRetry,
}

/// Why a request was not served.
#[derive(Clone, Debug)]
pub struct ErrorAnswer {
    status: StatusCode,
    code: ErrorCode,
    /// The message for people.
    detail: String,
    /// How long to wait, ms. `None` if waiting does not help, or the time is not known.
    retry_after_ms: Option<u64>,
    retry: RetryAdvice,
    /// The refusal of a limit. Boxed, since most errors have none.
    refusal: Option<Box<LimitRefusal>>,
    /// The reservation of the request, if it ran upstream.
    reservation: Option<Box<str>>,
    /// Further members of the problem document. They replace those of the same name.
    members: Option<Box<Map<String, Value>>>,
    /// Set if the ledger has not answered.
    pub(crate) outage: Option<OutageCause>,
    /// Set if the cause is a refusal that the reports on traffic have not counted yet.
    pub(crate) uncounted_refusal: Option<Arc<UncountedRefusal>>,
}

/// What the reports on traffic need to count a refusal.
#[derive(Debug)]
pub(crate) struct UncountedRefusal {
    pub(crate) refusal: Refusal,
    pub(crate) request: Request,
}

/// The refusal of a limit.
#[derive(Clone, Debug)]
struct LimitRefusal {
    /// The limit and the reason.
    rejection: Option<Rejection>,
    /// What is left of the caller's quotas.
    remaining_quota: RemainingQuota,
    /// `None` for a freeze.
    limit: Option<RefusingLimit>,
}

impl ErrorAnswer {
    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// Whether the same request may succeed later, and costs nothing twice.
    pub(crate) fn allows_retry(&self) -> bool {
        self.retry != RetryAdvice::DoNotRetry
    }

    /// Makes an error answer.
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        ErrorAnswer::from_code(status, ErrorCode::Other(code), detail.into())
    }

    fn from_code(status: StatusCode, code: ErrorCode, detail: String) -> Self {
        ErrorAnswer {
            status,
            code,
            detail,
            retry_after_ms: None,
            retry: RetryAdvice::Unspecified,
            refusal: None,
            reservation: None,
            members: None,
            outage: None,
            uncounted_refusal: None,
        }
    }

    pub(crate) fn with_uncounted_refusal(mut self, refusal: Refusal, request: &Request) -> Self {
        self.uncounted_refusal = Some(Arc::new(UncountedRefusal { refusal, request: request.clone() }));
        self
    }

    /// The request is malformed.
    pub fn invalid(detail: &str) -> Self {
        ErrorAnswer::new(StatusCode::BAD_REQUEST, "invalid_request", detail)
    }

    /// The caller is not known.
    pub fn unauthenticated(detail: &str) -> Self {
        ErrorAnswer::new(StatusCode::UNAUTHORIZED, "invalid_api_key", detail)
    }

    pub(crate) fn credential_expired() -> Self {
        ErrorAnswer::from_code(StatusCode::UNAUTHORIZED, ErrorCode::CredentialExpired, EXPIRED.to_owned())
    }

    pub(crate) fn is_credential_expired(&self) -> bool {
        self.code == ErrorCode::CredentialExpired
    }

    /// The path or the tenant does not exist, or the caller may not see it. The answer is the same for both.
    pub fn not_found() -> Self {
        ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", "not found, or this credential may not see it")
    }

    /// The gateway has no such path. `right` is the path that the caller probably meant.
    pub(crate) fn no_path(path: &str, right: Option<&str>) -> Self {
        let help = match right {
            Some(right) => format!("the right path is {right}"),
            // The client has the right base URL.
            None if path.starts_with("/v1/") || path.starts_with("/openai/") => {
                "to forward it, an operator adds a [[paths]] entry to gateway.toml".to_owned()
            }
            None => "check the base URL of your client: it ends in /v1".to_owned(),
        };
        let detail = format!("this gateway has no path {path}; {help}");
        ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail)
    }

    /// The ledger gave no decision. The caller learns only the general cause, and the log gets the details.
    pub fn ledger_unavailable(outage: &Outage) -> Self {
        tracing::debug!(why = outage.why, "the gateway refused a request, since the ledger did not decide");
        let answer = ErrorAnswer::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "limiter_unavailable",
            outage.cause.caller_message(),
        );
        ErrorAnswer { outage: Some(outage.cause), ..answer.with_retry_after(1_000) }
    }

    /// The gateway has refused the request because it has reached a ceiling.
    pub(crate) fn gateway_busy(full: Full) -> Self {
        ErrorAnswer::overloaded("gateway_busy", "the gateway", &full.into())
    }

    /// A ceiling of the ledger, or one on the way to it, has refused the request.
    pub(crate) fn limiter_busy(failure: &Failure) -> Self {
        let busy = ErrorAnswer::overloaded("limiter_unavailable", "the rate limiter", failure);
        if !failure.facts.metadata.contains_key("label") {
            return busy;
        }
        // The tenant has too many different values of a label. A value may take a day to expire, so a retry by an SDK
        // does not help.
        let code = ErrorCode::TooManyValues;
        let detail = failure.message.clone();
        ErrorAnswer { code, detail, retry_after_ms: None, retry: RetryAdvice::DoNotRetry, ..busy }
    }

    fn overloaded(code: &'static str, who: &str, failure: &Failure) -> Self {
        let ceiling = failure.facts.metadata.get("ceiling").map(|name| ("ceiling", name.as_str()));
        let why = match ceiling {
            Some((_, name)) if failure.is_over_share() => {
                &format!("this tenant has used its share of {name}")
            }
            _ => &failure.message,
        };
        let detail = format!("{who} is busy: {why}; try again later");
        let share = failure.is_over_share().then_some(("share", "tenant"));
        let members = [("reason", ErrorReason::Overloaded.as_str()), ("effect", "none")]
            .into_iter()
            .chain(ceiling)
            .chain(share);
        ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, code, detail)
            .with_retry_after(1_000)
            .with_members(members.map(|(name, value)| (name.to_owned(), value.into())).collect())
    }

    /// Sets the time after which another try may succeed, ms.
    #[must_use]
    pub fn with_retry_after(mut self, retry_after_ms: u64) -> Self {
        self.retry_after_ms = Some(retry_after_ms);
        self
    }

    /// The time after which another try may succeed, ms. `None` if waiting does not help, or the time is not known.
    pub(crate) fn retry_after_ms(&self) -> Option<u64> {
        self.retry_after_ms
    }

    /// Tells the client not to try again by itself.
    #[must_use]
    pub fn without_retry(mut self) -> Self {
        self.retry = RetryAdvice::DoNotRetry;
        self
    }

    /// Limits the wait that the caller is told; 0: no limit. A caller that comes too early is refused again.
    #[must_use]
    pub(crate) fn with_longest_wait(mut self, most_ms: u64) -> Self {
        if most_ms > 0 {
            // Decide about retries from the real wait, before it is shortened.
            self.retry = self.retry_advice();
            self.retry_after_ms = self.retry_after_ms.map(|ms| ms.min(most_ms));
        }
        self
    }

    /// Names the reservation of the request, so that an operator can look it up.
    #[must_use]
    pub(crate) fn with_reservation(mut self, reservation: Option<ReservationId>) -> Self {
        self.reservation = reservation.map(|id| id.to_string().into());
        self
    }

    /// Adds members to the problem document.
    #[must_use]
    pub(crate) fn with_members(mut self, members: Map<String, Value>) -> Self {
        self.members.get_or_insert_default().extend(members);
        self
    }

    /// Adds what the caller can do.
    #[must_use]
    pub(crate) fn with_help(mut self, help: &str) -> Self {
        self.detail = format!("{}; {help}", self.detail);
        self
    }

    /// The tokens and the money that the caller has left, if a smaller request could be admitted. If a global limit has refused,
    /// the amounts are unknown and left empty.
    pub(crate) fn remaining(&self) -> Option<Amounts> {
        let refusal = self.refusal.as_ref()?;
        let rejection = refusal.rejection.as_ref()?;
        let by_size = matches!(rejection.unit, Unit::Tokens | Unit::Micros)
            && matches!(rejection.reason, Reason::NeverFits | Reason::Held | Reason::Spent);
        by_size.then(|| refusal.remaining_quota.remaining(rejection.limit.as_str()))
    }

    /// Whether a total has refused the request.
    pub(super) fn is_of_total(&self) -> bool {
        self.code == ErrorCode::TotalExceeded
    }

    /// Whether the request would fit all its limits if other requests held nothing.
    pub(super) fn is_held(&self) -> bool {
        self.retry == RetryAdvice::Retry
            && self.rejection().is_some_and(|rejection| rejection.reason == Reason::Held)
    }

    /// Presents this refusal as the refusal of a rate limit, so that clients wait and try again.
    pub(super) fn as_rate(&self, wait_ms: u64) -> Self {
        let retry_after_ms = Some(self.retry_after_ms.map_or(wait_ms, |ms| ms.min(wait_ms)));
        ErrorAnswer {
            code: ErrorCode::RateExceeded,
            retry_after_ms,
            retry: RetryAdvice::Retry,
            ..self.clone()
        }
    }

    /// The same refusal with the status 402. `None` if it is no refusal, or a short wait may help.
    pub(super) fn to_payment_required(&self) -> Option<Self> {
        let is_lasting =
            self.status == StatusCode::TOO_MANY_REQUESTS && self.retry_advice() == RetryAdvice::DoNotRetry;
        is_lasting.then(|| ErrorAnswer {
            status: StatusCode::PAYMENT_REQUIRED,
            code: ErrorCode::TotalExceeded,
            ..self.clone()
        })
    }

    /// The unit of the limit that has refused.
    pub(crate) fn unit(&self) -> Option<Unit> {
        self.refused_by().map(|rejection| rejection.unit)
    }

    /// Whether the client may try again by itself. Official SDKs ignore long waits, and would come back at once.
    fn retry_advice(&self) -> RetryAdvice {
        let is_long = self.retry_after_ms.is_some_and(|ms| u128::from(ms) >= RETRY_WORTHWHILE.as_millis());
        if self.retry == RetryAdvice::Unspecified && is_long { RetryAdvice::DoNotRetry } else { self.retry }
    }

    /// The sentence for people.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    /// The error code for programs.
    pub fn code(&self) -> &'static str {
        self.code.as_str()
    }

    /// The answer to a refused admission.
    pub(crate) fn from_refusal(refusal: Refusal, request: &Request, policy: Option<Arc<Policy>>) -> Self {
        match refusal {
            Refusal::Limit(failure) => ErrorAnswer::from_limit_refusal(failure, request, policy, false),
            Refusal::Unavailable(outage) => ErrorAnswer::ledger_unavailable(&outage),
            Refusal::Busy(failure) => match ErrorAnswer::limiter_busy(&failure) {
                // After a 503, routers in front of the gateway would try another way to the provider.
                answer if answer.code == ErrorCode::TooManyValues => {
                    ErrorAnswer { status: StatusCode::TOO_MANY_REQUESTS, ..answer }
                }
                busy => busy,
            },
            Refusal::Repeated(repetition) => repetition.into(),
            Refusal::Invalid(failure) => ErrorAnswer::invalid(&failure.message),
        }
    }

    /// The refusal of a limit. Totals and rates have different codes. `has_rate_tokens`: the reserve had a separate amount for rates.
    pub(crate) fn from_limit_refusal(
        failure: Failure,
        request: &Request,
        policy: Option<Arc<Policy>>,
        has_rate_tokens: bool,
    ) -> Self {
        let RefusedBy { unit_name, labels, raise, .. } = RefusedBy::of(&failure, None);
        let advice = compute_advice(&failure, request, policy.as_deref(), has_rate_tokens);
        let retry_after_ms = advice.wait_ms;
        let Failure { message, facts, .. } = failure;
        let is_another_spent = advice.message.is_some();
        let mut message = advice.message.unwrap_or(message);
        let refused_by = facts.rejection.as_ref().filter(|rejection| !is_freeze(rejection));
        if refused_by.is_none() && facts.rejection.is_some() {
            message = FROZEN.to_owned();
        }
        let is_total = refused_by
            .zip(policy.as_ref())
            .is_some_and(|(rejection, policy)| policy.is_total(&rejection.limit));
        if let Some(reset) =
            advice.budget_reset_at_ms.filter(|_| is_total || is_another_spent).and_then(format_reset)
        {
            message += &format!("; the budget resets on {reset}");
        }
        let code = if is_total { ErrorCode::TotalExceeded } else { ErrorCode::RateExceeded };
        let mut answer = ErrorAnswer::from_code(StatusCode::TOO_MANY_REQUESTS, code, message);
        answer.retry_after_ms = retry_after_ms;
        // Coding agents treat the error code of a total as final. If only the holds of running requests are in the way
        // and the wait is short, tell them explicitly to retry.
        let is_held = is_total && refused_by.is_some_and(|rejection| rejection.reason == Reason::Held);
        let is_rate = refused_by
            .and_then(|rejection| policy.as_ref()?.limit(&rejection.limit))
            .is_some_and(Limit::is_rate);
        answer.retry = match retry_after_ms {
            None => RetryAdvice::DoNotRetry,
            Some(ms) if is_held && u128::from(ms) < RETRY_WORTHWHILE.as_millis() => RetryAdvice::Retry,
            Some(_) if is_rate && !is_another_spent => RetryAdvice::Transient,
            Some(_) => RetryAdvice::Unspecified,
        };
        let mut remaining_quota = RemainingQuota::from_refusal(&facts.quota, refused_by, request, policy);
        remaining_quota.has_rate_tokens = has_rate_tokens;
        let limit = refused_by.map(|rejection| RefusingLimit::of(rejection, unit_name, labels, raise));
        answer.refusal = Some(Box::new(LimitRefusal { rejection: facts.rejection, remaining_quota, limit }));
        answer
    }

    /// The answer, in the error format of a path.
    pub(crate) fn respond(&self, style: Style) -> Response {
        let (headers, body) = self.to_headers_and_body(style);
        (self.status, headers, body).into_response()
    }

    /// The headers and the body of the answer.
    pub(crate) fn to_headers_and_body(&self, style: Style) -> (HeaderMap, String) {
        crate::spans::note(|span| {
            span.record("holdfast.outcome", self.code());
            span.record("holdfast.limit", self.refused_by().map(|rejection| rejection.limit.as_str()));
        });
        RequestNotes::note_cause(|| self.to_cause());
        let (body, content_type) = match style {
            Style::Api(api) => ((api.error_body)(self.object(api)), "application/json"),
            Style::Problem => (Value::Object(self.problem()), "application/problem+json"),
            Style::Both => {
                let mut problem = self.problem();
                problem.insert("error".into(), Value::Object(self.object(style.api())));
                (Value::Object(problem), "application/problem+json")
            }
        };
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert("www-authenticate", HeaderValue::from_static("Bearer"));
        }
        self.write_wait_headers(&mut headers);
        if let Some(id) = self.reservation.as_ref().and_then(|id| HeaderValue::from_str(id).ok()) {
            headers.insert(super::RESERVATION, id);
        }
        if let Some(refusal) = &self.refusal {
            refusal.remaining_quota.write_as(style, &mut headers);
        }
        (headers, body.to_string())
    }

    /// What the list of recent errors keeps of it.
    pub(crate) fn to_cause(&self) -> Cause {
        Cause::new(self.status, self.code(), &self.detail)
    }

    /// This error as the last event of a stream. `before`: the event before it, if there was one.
    pub(crate) fn event(&self, api: &Api, form: Form, before: &[u8]) -> String {
        let before = data_of(before).and_then(|data| crate::llm::parse_abridged(&data));
        (api.error_event)((api.error_body)(self.object(api)), form, &before.unwrap_or_default())
    }

    /// This error as all events of a stream that has had only keep-alives.
    pub(crate) fn to_only_events(&self, api: &Api, form: Form) -> String {
        let prospect = match (self.retry_advice(), self.retry_after_ms) {
            (RetryAdvice::DoNotRetry, _) => Prospect::Final,
            (_, Some(wait_ms)) => Prospect::RetryAfter { wait_ms },
            (RetryAdvice::Retry, None) => Prospect::Retry,
            (RetryAdvice::Unspecified | RetryAdvice::Transient, None) => {
                Prospect::from_status(self.status.as_u16())
            }
        };
        (api.only_events)((api.error_body)(self.object(api)), form, prospect)
    }

    /// Why the ledger has refused the request.
    pub(crate) fn refusal_reason(&self) -> Option<Reason> {
        self.rejection().map(|rejection| rejection.reason)
    }

    /// Whether only spent money has refused the request, and no hard stop.
    pub(crate) fn may_degrade(&self) -> bool {
        self.rejection().is_some_and(|rejection| rejection.may_degrade)
    }

    fn rejection(&self) -> Option<&Rejection> {
        self.refusal.as_ref()?.rejection.as_ref()
    }

    /// The limit that refused. `None` also for a freeze.
    fn refused_by(&self) -> Option<&Rejection> {
        self.rejection().filter(|rejection| !is_freeze(rejection))
    }

    fn write_wait_headers(&self, headers: &mut HeaderMap) {
        if let Some(ms) = self.retry_after_ms {
            // Whole seconds, rounded up so that the client does not come too early.
            headers.insert(RETRY_AFTER, ms.div_ceil(1_000).into());
            headers.insert(HeaderName::from_static("retry-after-ms"), ms.into());
        }
        let should_retry = match self.retry_advice() {
            RetryAdvice::Unspecified | RetryAdvice::Transient => return,
            RetryAdvice::Retry => "true",
            RetryAdvice::DoNotRetry => "false",
        };
        headers.insert(HeaderName::from_static("x-should-retry"), HeaderValue::from_static(should_retry));
    }

    /// The error object of an API.
    fn object(&self, api: &Api) -> Map<String, Value> {
        let mut error = (api.error)(&ErrorFacts {
            status: self.status,
            code: self.code(),
            message: &self.detail,
            is_refusal: self.refusal.is_some(),
            unit: self.refused_by().map(|rejection| rejection.unit),
        });
        error.extend(object(self.facts()));
        error
    }

    fn problem(&self) -> Map<String, Value> {
        let title = self.status.canonical_reason().unwrap_or("Error");
        let status = self.status.as_u16();
        let mut problem =
            object(Problem { title, status, detail: &self.detail, code: self.code(), facts: self.facts() });
        problem.extend(self.members.iter().flat_map(|members| (**members).clone()));
        problem
    }

    fn facts(&self) -> Facts<'_> {
        let limit = self.refusal.as_ref().and_then(|refusal| refusal.limit.as_ref());
        Facts { reservation: self.reservation.as_deref(), limit, why: self.rejection().map(WhyRefused::of) }
    }
}

/// Whether a freeze caused the refusal. The ledger still names a limit. After an operator's freeze, it names an arbitrary limit
/// of the request.
fn is_freeze(rejection: &Rejection) -> bool {
    rejection.reason == Reason::Frozen
}

/// Lets the handlers of the gateway's own paths use `?`.
impl IntoResponse for ErrorAnswer {
    fn into_response(self) -> Response {
        self.respond(Style::Problem)
    }
}

/// A text that says what is wrong with a request.
impl From<String> for ErrorAnswer {
    fn from(detail: String) -> Self {
        ErrorAnswer::invalid(&detail)
    }
}

impl From<BodyError> for ErrorAnswer {
    fn from(error: BodyError) -> Self {
        ErrorAnswer::invalid(&error.to_string())
    }
}

/// For example `2027-02-01 at 00:00 UTC`. Rounded up to the minute.
fn format_reset(at_ms: u64) -> Option<String> {
    let at = jiff::Timestamp::from_second((at_ms.div_ceil(60_000) * 60).try_into().ok()?).ok()?;
    Some(at.strftime("%Y-%m-%d at %H:%M UTC").to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn sdks_do_not_retry_what_takes_a_minute() {
        let told = |ms: u64, most_ms: u64| {
            let busy = ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "busy", "busy").with_retry_after(ms);
            let (headers, _) = busy.with_longest_wait(most_ms).to_headers_and_body(Style::default());
            let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap().to_owned());
            (text("retry-after").unwrap(), text("x-should-retry"))
        };
        let no = Some("false".to_owned());
        assert_eq!(told(59_999, 0), ("60".into(), None));
        assert_eq!(told(60_000, 0), ("60".into(), no.clone()));
        assert_eq!(told(7_200_000, 0), ("7200".into(), no.clone()));
        // A shorter wait than the real one does not make the retry useful.
        assert_eq!(told(7_200_000, 30_000), ("30".into(), no));
        assert_eq!(told(10_000, 30_000), ("10".into(), None));
    }

    #[test]
    fn clients_of_anthropic_get_its_errors() {
        let kind = |status: u16, code: &'static str| {
            let answer = ErrorAnswer::new(StatusCode::from_u16(status).unwrap(), code, "why");
            let (_, body) = answer.to_headers_and_body(Style::Api(Form::Messages.spec().api));
            let body: Value = serde_json::from_str(&body).unwrap();
            assert_eq!((&body["type"], &body["error"]["message"]), (&json!("error"), &json!("why")));
            assert_eq!(body["error"]["code"], code);
            body["error"]["type"].as_str().unwrap().to_owned()
        };
        for (status, code, wanted) in [
            (400, "invalid_request", "invalid_request_error"),
            (401, "invalid_api_key", "authentication_error"),
            (403, "no_tenant", "permission_error"),
            (404, "not_found", "not_found_error"),
            (408, "body_too_slow", "timeout_error"),
            (409, "in_progress", "invalid_request_error"),
            (413, "body_too_large", "request_too_large"),
            (429, "rate_limit_exceeded", "rate_limit_error"),
            (500, "internal", "api_error"),
            (502, "upstream_failed", "api_error"),
            (503, "limiter_unavailable", "api_error"),
            (503, "upstream_overloaded", "api_error"),
            (504, "upstream_timeout", "timeout_error"),
        ] {
            assert_eq!(kind(status, code), wanted, "{status} {code}");
        }
    }

    #[test]
    fn a_wrong_path_is_told_to_every_client() {
        let wrong = ErrorAnswer::no_path("//v1/x\"", Some("/v1/x"));
        let (_, body) = wrong.to_headers_and_body(Style::Both);
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!((&body["code"], &body["error"]["code"]), (&json!("not_found"), &json!("not_found")));
        assert_eq!(body["detail"], body["error"]["message"]);
        assert_eq!(body["detail"], "this gateway has no path //v1/x\"; the right path is /v1/x");
        let help = |path: &str| ErrorAnswer::no_path(path, None).detail;
        assert!(help("/files").contains("check the base URL"));
        assert!(help("/openai/files").contains("an operator adds a [[paths]] entry"));
    }
}
