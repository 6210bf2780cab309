//! Requests for capacity.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::FieldError;
use holdfast_proto::ledger::answer::LABEL_NAMES_FIELD;
use holdfast_proto::ledger::capacity::ReserveOptions;
use holdfast_proto::ledger::ids::IdError;
use holdfast_proto::ledger::labels::LabelError;
use holdfast_proto::ledger::{Amounts, Labels, OtherNames, ReservationId, SentLabels, Unit, command};

use super::keys::RequestKey;

/// A request for capacity: who, what, and how much of each unit.
///
/// `requests` and `slots` are 1 unless they are set. [`Client::reserve`](crate::Client::reserve) checks the names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    id: Option<ReservationId>,
    pub(crate) tenant: String,
    user: Option<String>,
    pub(crate) route: String,
    model: Option<String>,
    other_names: OtherNames,
    region: Option<String>,
    amounts: Amounts,
    minimum: Amounts,
    /// The tokens of the prompt, if the plan's prices apply.
    pub(crate) priced_input: Option<u64>,
    idempotency_key: Option<String>,
    hold_ttl: Option<Duration>,
    pub(crate) wait: Duration,
    pub(crate) options: Option<Arc<ReserveOptions>>,
    labels: Vec<(String, String)>,
    credential_labels: Vec<(String, String)>,
}

impl Request {
    /// A request of a tenant on a route of the plan.
    pub fn new(tenant: impl Into<String>, route: impl Into<String>) -> Self {
        Request { tenant: tenant.into(), route: route.into(), ..Request::default() }
    }

    /// Sets the id. By default the client makes a new one. For callers that remember their ids over a restart.
    #[must_use]
    pub fn id(mut self, id: ReservationId) -> Self {
        self.id = Some(id);
        self
    }

    /// Sets the user. Limits of the user level apply only if there is one.
    #[must_use]
    pub fn user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(user.into());
        self
    }

    /// Sets the model.
    #[must_use]
    pub fn model(mut self, model: impl Into<String>) -> Self {
        self.model = Some(model.into());
        self
    }

    /// Sets the region that serves the request.
    #[must_use]
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Adds a label that the plan declares with `from: caller`, for example the id of a run.
    #[must_use]
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.push((name.into(), value.into()));
        self
    }

    /// Adds a label of the caller's credential: `key`, or one that the plan declares with `from: credential`. Only a gateway or an
    /// operator may state them. A tenant's key has its own without this call.
    #[must_use]
    pub fn credential_label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.credential_labels.push((name.into(), value.into()));
        self
    }

    /// Sets the amount of a unit.
    #[must_use]
    pub fn amount(mut self, unit: Unit, amount: u64) -> Self {
        self.amounts.set(unit, Some(amount));
        self
    }

    /// Accepts less of a unit, but at least `minimum`. The ledger grants as much as every limit has;
    /// [`Receipt::reserved`](crate::Receipt::reserved) says how much that is.
    #[must_use]
    pub fn at_least(mut self, unit: Unit, minimum: u64) -> Self {
        self.minimum.set(unit, Some(minimum));
        self
    }

    /// Holds the tokens of the prompt and of the longest completion. If a limit counts money, also holds their price in the plan, unless
    /// [`Request::micros`] states the money.
    ///
    /// Only a `Limiter` knows the prices. The request is *invalid* with a [`Client`](crate::Client), and if a price is needed and missing.
    #[must_use]
    pub fn estimate(mut self, input: u64, output_max: u64) -> Self {
        self.priced_input = Some(input);
        self.tokens(input.saturating_add(output_max).max(1))
    }

    /// Sets the amount of tokens. Limits on money do not count them: see [`Request::estimate`].
    #[must_use]
    pub fn tokens(self, tokens: u64) -> Self {
        self.amount(Unit::Tokens, tokens)
    }

    /// As [`Request::tokens`], for a plan that has its own `unit_name`.
    #[must_use]
    pub fn units(self, units: u64) -> Self {
        self.tokens(units)
    }

    /// Sets the amount of money, in millionths of the plan's currency.
    #[must_use]
    pub fn micros(self, micros: u64) -> Self {
        self.amount(Unit::Micros, micros)
    }

    /// Sets the tenant's own name for the request. The same request with the same key gives the receipt of the first
    /// reservation, also under another id, for as long as the ledger remembers that reservation.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Sets how long the amounts are held if the reservation is not started. By default the route decides. Rounded down to
    /// whole milliseconds.
    #[must_use]
    pub fn hold_ttl(mut self, hold_ttl: Duration) -> Self {
        self.hold_ttl = Some(hold_ttl);
        self
    }

    /// Waits up to this long for limits that have `wait_max`, instead of being refused at once. The shorter of both times counts. The
    /// client's deadline applies to each reserve, not to the whole wait.
    ///
    /// Each reserve needs a new id, so the request is *invalid* with [`Request::id`].
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// A hold of 0 tokens is no hold. The ledger would refuse it as invalid.
    pub(crate) fn without_empty_hold(mut self) -> Self {
        if self.amounts.get(Unit::Tokens) == Some(0) {
            self.amounts.set(Unit::Tokens, None);
            self.minimum.set(Unit::Tokens, None);
        }
        self
    }

    /// The amounts that must fit.
    pub(crate) fn minimum_amounts(&self) -> Amounts {
        self.minimum.iter().fold(self.amounts, |all, (unit, least)| all.with(unit, least))
    }

    pub(crate) fn key(&self) -> Option<RequestKey> {
        self.idempotency_key.clone().map(RequestKey::Plain)
    }

    /// Whether the caller has chosen the id.
    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    fn check_labels(&self) -> Result<SentLabels, FieldError> {
        let check = |field: &str, labels: &[(String, String)]| {
            if labels.is_empty() {
                return Ok(Labels::NONE);
            }
            Labels::new(labels.iter().map(|(name, value)| (name.as_str(), value.as_str()))).map_err(|error| {
                let has_wrong_name = field == "labels" && !matches!(error, LabelError::Value(..));
                FieldError::new(if has_wrong_name { LABEL_NAMES_FIELD } else { field }, error.to_string())
            })
        };
        Ok(SentLabels {
            named: check("labels", &self.labels)?,
            of_credential: check("credential_labels", &self.credential_labels)?,
        })
    }

    /// The request for the ledger.
    pub(crate) fn check(&self) -> Result<command::Request, FieldError> {
        Ok(command::Request {
            tenant: parse_name("tenant", &self.tenant)?,
            user: parse_optional_name("user", self.user.as_deref())?,
            route: parse_name("route", &self.route)?,
            model: parse_optional_name("model", self.model.as_deref())?,
            region: parse_optional_name("region", self.region.as_deref())?,
            other_names: self.other_names.clone(),
            labels: self.check_labels()?,
            amounts: self.amounts,
            minimum: self.minimum,
            hold_ttl_ms: self.hold_ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
        })
    }

    /// The reserve command. `now_ms` and `random` make up the id if none is set.
    pub(crate) fn to_reserve(&self, now_ms: u64, random: u128) -> Result<command::Reserve, FieldError> {
        let request = self.check()?;
        let id = self.id.unwrap_or_else(|| ReservationId::from_parts(now_ms, random));
        // The member computes the digest; this one is not sent.
        let key = parse_optional_name("idempotency_key", self.idempotency_key.as_deref())?;
        Ok(command::Reserve {
            attempt: 0,
            key,
            options: self.options.clone(),
            ..command::Reserve::new(id, [0; 32], request)
        })
    }
}

impl From<command::Request> for Request {
    fn from(request: command::Request) -> Self {
        let list = |labels: &Labels| {
            labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        };
        Request {
            id: None,
            tenant: request.tenant.as_str().to_owned(),
            user: request.user.map(|name| name.as_str().to_owned()),
            route: request.route.as_str().to_owned(),
            model: request.model.map(|name| name.as_str().to_owned()),
            region: request.region.map(|name| name.as_str().to_owned()),
            amounts: request.amounts,
            minimum: request.minimum,
            priced_input: None,
            idempotency_key: None,
            hold_ttl: request.hold_ttl_ms.map(Duration::from_millis),
            wait: Duration::ZERO,
            options: None,
            labels: list(&request.labels.named),
            credential_labels: list(&request.labels.of_credential),
            other_names: request.other_names,
        }
    }
}

/// Parses a name; the error says which field it was.
pub(crate) fn parse_name<T: std::str::FromStr<Err = IdError>>(
    field: &str,
    text: &str,
) -> Result<T, FieldError> {
    text.parse().map_err(|error: IdError| FieldError::new(field, error.to_string()))
}

fn parse_optional_name<T: std::str::FromStr<Err = IdError>>(
    field: &str,
    text: Option<&str>,
) -> Result<Option<T>, FieldError> {
    text.map(|text| parse_name(field, text)).transpose()
}
