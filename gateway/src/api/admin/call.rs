//! One call of the admin API: who makes it, its parameters and its body.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path, Query, Request};
use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, Method, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use holdfast_ceiling::Permit;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Client, Labels, v1};
use holdfast_proto::access::Role;
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::ids::{ActorName, AdjustmentId, TenantId, UserId};
use holdfast_proto::ledger::plan::Plan;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::fields::{name, optional_name};
use super::operations::Operation;
use super::plans::run_blocking;
use super::problem::{Problem, allow_not_found};
use crate::answer::{ErrorAnswer, format_for_message};
use crate::api::JsonApi;
use crate::api::quota::convert_call_error;
use crate::api::reservations::read_whole_body;
use crate::identity::Visitor;
use crate::limits::{ADMIN_BODY_BYTES_MAX, ADMIN_DEADLINE, ADMIN_DOCUMENT_BYTES_MAX, USAGE_LINES_MAX};

/// Entries on a page if the caller does not say how many.
const ENTRIES_DEFAULT: u32 = 100;

pub(super) struct Call {
    pub(super) api: Arc<JsonApi>,
    pub(super) visitor: Arc<Visitor>,
    /// Acts with the caller's credential.
    pub(super) client: Client,
    pub(super) headers: HeaderMap,
    pub(super) query: Vec<(String, String)>,
    /// The variable part of the path.
    pub(super) part: Option<String>,
    body: Bytes,
    /// The policy of each plan that this call has read.
    policies: Mutex<Vec<Arc<Policy>>>,
    _permit: Permit,
}

/// How long a call of the ledger may take. During an outage, a quick error that names the cause is more useful than a
/// long wait. The ledger is still asked then, because some calls need no quorum.
fn choose_timeout(api: &JsonApi) -> Duration {
    if api.breaker.is_reachable() { ADMIN_DEADLINE } else { api.breaker.deadline.min(ADMIN_DEADLINE) }
}

impl Call {
    pub(super) async fn read(
        api: Arc<JsonApi>,
        operation: &Operation,
        request: Request,
    ) -> Result<Call, Problem> {
        let (mut head, body) = request.into_parts();
        let visitor = head.extensions.get::<Arc<Visitor>>().cloned().ok_or_else(ErrorAnswer::not_found)?;
        let client = visitor.client(&api.client)?.with_patience(choose_timeout(&api)).with_fast_failure();
        let _permit = api.admin_calls.take(visitor.share().as_ref(), 1).map_err(ErrorAnswer::gateway_busy)?;
        let bytes_max = if visitor.reads_all() { ADMIN_DOCUMENT_BYTES_MAX } else { ADMIN_BODY_BYTES_MAX };
        let arrival = Duration::from_millis(api.config.requests.arrival_ms);
        let body = read_whole_body(arrival, bytes_max, &head.headers, body).await?;
        if operation.body.is_none() && !matches!(body.trim_ascii(), b"" | b"{}") {
            return Err("this operation takes no body".into());
        }
        let has_condition = head.headers.contains_key(IF_MATCH) || head.headers.contains_key(IF_NONE_MATCH);
        if has_condition && !operation.is_conditional && !matches!(head.method, Method::GET | Method::HEAD) {
            return Err("this operation has no conditional form; leave out If-Match and If-None-Match".into());
        }
        let Query(query) =
            Query::<Vec<(String, String)>>::try_from_uri(&head.uri).map_err(|error| error.body_text())?;
        operation.check_query(&query)?;
        let part = match operation.variable() {
            Some(_) => Some(
                Path::<String>::from_request_parts(&mut head, &())
                    .await
                    .map_err(|error| error.body_text())?
                    .0,
            ),
            None => None,
        };
        Ok(Call {
            api,
            visitor,
            client,
            headers: head.headers,
            query,
            part,
            body,
            policies: Mutex::default(),
            _permit,
        })
    }

    /// The caller's name for a command. The node replaces it by the name that it has verified.
    pub(super) fn actor(&self) -> Result<ActorName, Problem> {
        name("your name", self.visitor.name())
    }

    /// The id of an adjustment or a refund: the body's `id`, that of an idempotency key, or a new one.
    pub(super) fn choose_change_id(
        &self,
        id: Option<&str>,
        key: Option<&str>,
        tenant: Option<&TenantId>,
    ) -> Result<AdjustmentId, Problem> {
        let header = crate::idempotency_key::read(&self.headers).map(String::from_utf8_lossy);
        if key.zip(header.as_deref()).is_some_and(|(key, header)| key != header) {
            return Err("key and Idempotency-Key differ; send one of them".into());
        }
        match (optional_name("id", id)?, key.or(header.as_deref())) {
            (Some(_), _) if key.is_some() => Err("send either id or key".into()),
            (Some(id), _) => Ok(id),
            (None, Some(key)) if key.trim().is_empty() => Err("the idempotency key is empty".into()),
            (None, Some(key)) => Ok(AdjustmentId::from_key(tenant, key)),
            (None, None) => Ok(AdjustmentId::from_parts(self.client.ledger_ms(), rand::random())),
        }
    }

    /// A user that the caller names.
    pub(super) fn user(&self, text: Option<&str>) -> Result<Option<UserId>, Problem> {
        Ok(self.api.config.access.spelling().optional(optional_name("user", text)?))
    }

    /// The body, which must be a JSON object.
    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        if !self.body.trim_ascii_start().starts_with(b"{") {
            return Err("the body must be a JSON object".into());
        }
        serde_json::from_slice(&self.body)
            .map_err(|error| format!("the body is wrong: {}", format_for_message(&error.to_string())).into())
    }

    /// The name or the id in the path.
    pub(super) fn parse_path_name<T: FromStr<Err: Display>>(&self, what: &str) -> Result<T, Problem> {
        name(what, self.part.as_deref().unwrap_or_default())
    }

    pub(super) fn get(&self, parameter: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == parameter).map(|(_, value)| value.as_str())
    }

    /// A parameter that is a name or a number.
    pub(super) fn parse_parameter<T: FromStr<Err: Display>>(
        &self,
        parameter: &str,
    ) -> Result<Option<T>, Problem> {
        self.get(parameter).map(|text| name(parameter, text)).transpose()
    }

    /// Whether a parameter has the second of its two words. The first is its default.
    pub(super) fn is_second(&self, parameter: &str, [first, second]: [&str; 2]) -> Result<bool, Problem> {
        match self.get(parameter).unwrap_or(first) {
            word if word == first || word == second => Ok(word == second),
            word => {
                Err(format!("{parameter} is {:?}; must be {first} or {second}", format_for_message(word))
                    .into())
            }
        }
    }

    /// The parameters `label`.
    pub(super) fn labels(&self) -> Result<Vec<v1::Label>, Problem> {
        let pairs = self.query.iter().filter(|(key, _)| key == "label").map(|(_, pair)| pair.split_once('='));
        let pairs = pairs.collect::<Option<Vec<_>>>().ok_or("label must be NAME=VALUE")?;
        Ok(encode_labels(&Labels::new(pairs).map_err(|error| error.to_string())?))
    }

    /// The subject that the parameters name. Its limit may be empty.
    pub(super) fn subject(&self) -> Result<v1::LimitSubject, Problem> {
        let [limit, tenant, user, route, model, region] =
            ["limit", "tenant", "user", "route", "model", "region"]
                .map(|part| self.get(part).map(str::to_owned));
        for (part, value) in
            [("tenant", &tenant), ("user", &user), ("route", &route), ("model", &model), ("region", &region)]
        {
            // All of them have the syntax of a tenant's name.
            optional_name::<TenantId>(part, value.as_deref())?;
        }
        let limit = limit.unwrap_or_default();
        Ok(v1::LimitSubject { limit, tenant, user, route, model, region, labels: self.labels()? })
    }

    /// The parameters `after` and `most`.
    pub(super) fn page(&self) -> Result<v1::Page, Problem> {
        let entries_max = self.parse_parameter("most")?.unwrap_or(ENTRIES_DEFAULT);
        if !(1..=USAGE_LINES_MAX).contains(&u64::from(entries_max)) {
            return Err(format!("most is {entries_max}; must be from 1 to {USAGE_LINES_MAX}").into());
        }
        let after = URL_SAFE_NO_PAD.decode(self.get("after").unwrap_or_default()).ok();
        let after = after.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or(NO_CURSOR)?;
        Ok(v1::Page { after, entries_max })
    }

    /// A client whose pages have the size that the caller wants, and where the page begins.
    pub(super) fn paging(&self) -> Result<(Client, String), Problem> {
        let v1::Page { after, entries_max } = self.page()?;
        Ok((self.client.with_page_size(entries_max), after))
    }

    /// The active plan and its generation (version number). It is read with the gateway's credential. Tenant members
    /// and leads may not read the plan, so show them only its names and units.
    ///
    /// This always asks the ledger for the generation. The gateway's copy may be a moment behind, and an amount must
    /// not be parsed in the unit of an earlier plan.
    pub(super) async fn plan(&self) -> Result<Option<(u64, Arc<Plan>)>, Problem> {
        let client = self.api.client.with_deadline(choose_timeout(&self.api)).with_fast_failure();
        let Some(head) = client.plans().await.map_err(convert_call_error)?.plans.into_iter().next() else {
            return Ok(None);
        };
        if let Some(policy) =
            self.api.admission.policy().filter(|policy| policy.generation() == head.generation)
        {
            return Ok(Some(self.keep_policy(policy)));
        }
        let Some(answer) = allow_not_found(client.plan(None).await).map_err(convert_call_error)? else {
            return Ok(None);
        };
        let document = answer.document;
        let plan = run_blocking(move || Plan::parse(&document).map(Arc::new))
            .await?
            .map_err(|_| unsupported("this gateway cannot read the active plan; upgrade it"))?;
        let generation = answer.head.unwrap_or_default().generation;
        let earlier =
            self.api.admission.policy().unwrap_or_else(|| Arc::new(Policy::for_plan(Arc::clone(&plan), 0)));
        let policy = Arc::new(earlier.with_plan(generation, plan));
        Ok(Some(self.keep_policy(policy.at(self.api.admission.ledger_ms()))))
    }

    /// Keeps a policy for [`Call::policy_for`], and returns its generation and its plan.
    pub(super) fn keep_policy(&self, policy: Arc<Policy>) -> (u64, Arc<Plan>) {
        let generation = policy.generation();
        let plan = policy.shared_plan();
        self.policies.lock().push(policy);
        (generation, plan)
    }

    /// As [`Call::plan`], for an operation that needs one.
    pub(super) async fn require_plan(&self) -> Result<Arc<Plan>, Problem> {
        let none = || Problem::new(StatusCode::CONFLICT, "refused", "no plan is published yet");
        Ok(self.plan().await?.ok_or_else(none)?.1)
    }

    /// How this gateway treats requests under a plan from [`Call::plan`] or [`Call::keep_policy`].
    pub(super) fn policy_for(&self, plan: &Arc<Plan>) -> Arc<Policy> {
        let kept =
            self.policies.lock().iter().find(|policy| Arc::ptr_eq(&policy.shared_plan(), plan)).cloned();
        kept.unwrap_or_else(|| Arc::new(Policy::for_plan(Arc::clone(plan), 0)))
    }

    pub(super) async fn currency(&self) -> Result<Option<String>, Problem> {
        Ok(self.plan().await?.and_then(|(_, plan)| plan.currency.clone()))
    }
}

impl Visitor {
    /// The tenant whose share of the gateway's capacity this caller uses. A lead without a tenant gets a separate
    /// share, so that the lead cannot use up the whole capacity.
    pub(super) fn share(&self) -> Option<TenantId> {
        let of_lead = || self.role().is_none().then(|| self.name().parse().ok()).flatten();
        self.tenant().cloned().or_else(of_lead)
    }

    /// Whether the caller is at least an observer.
    pub(super) fn reads_all(&self) -> bool {
        self.role().is_some_and(|role| role.includes(Role::Observer))
    }
}

pub(super) const NO_CURSOR: &str = "after is no cursor; it must be `next` of the page before";

pub(super) fn unsupported(detail: &str) -> Problem {
    Problem::new(StatusCode::NOT_IMPLEMENTED, "unsupported", detail)
}

/// Encodes the position of the next page for the JSON field `next`. An empty position means that this was the last
/// page.
pub(super) fn cursor(position: &str) -> Option<String> {
    (!position.is_empty()).then(|| URL_SAFE_NO_PAD.encode(position))
}

/// Declares the JSON document of one page of a list. `page!(Things { things: Thing })` generates the struct `Things` with the
/// fields `things: Vec<Thing>` and `next`, and its constructor `Things::of(entries, next)`.
macro_rules! page {
    ($name:ident { $member:ident: $entry:ty }) => {
        holdfast_proto::documents! {
            pub(super) struct $name::of(entries: impl Iterator<Item = $entry>, next: &str) {
                $member: Vec<$entry> = entries.collect(),
                /// `after` for the next page. `null`: this is the last one
                next: Option<String> = $crate::api::admin::call::cursor(next),
            }
        }
    };
}
pub(super) use page;
