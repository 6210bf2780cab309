//! The journal data that lets the gateway resume a background response after a restart. The data is JSON, and is a part of the
//! operation's record.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::Metered;
use holdfast_proto::ledger::{Amounts, Unit};
use serde::{Deserialize, Serialize};

use super::WorkLocation;
use super::price::StoredPrice;
use crate::llm::{BACKGROUND_FORM, EndedResponse, Estimate, Form};
use crate::proxy::request::owner::Owner;
use crate::proxy::request::prices::Prices;
use crate::proxy::usage::batch_hold::BatchHold;
use crate::proxy::usage::tally::UsageTally;
use crate::proxy::usage::trail::Trail;
use crate::unix_ms;
use crate::upstream::Upstream;

/// The journal record of a background response. A later release may add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The name of the upstream. Empty if there was only one without a name.
    pub(super) upstream: String,
    /// The provider's id of the response.
    id: String,
    /// The path and the query at which the gateway polls the response.
    address: String,
    /// The usage deadline of the reservation.
    pub(super) usage_deadline_ms: u64,
    /// The wall clock when the provider was asked.
    began_ms: u64,
    tenant: String,
    model: Option<String>,
    /// The estimated tokens of the prompt, and those held for the answer.
    prompt: u64,
    completion: u64,
    /// Whether the request limits its answer to the held tokens.
    is_bounded: bool,
    /// The price when the request was admitted.
    price: Option<StoredPrice>,
    /// Whether that price has `final`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_final: bool,
    /// Whether a limit counts money.
    counts_money: bool,
    /// The request's details for the usage record.
    #[serde(default, skip_serializing_if = "Trail::is_empty")]
    facts: Trail,
    /// The options that the request has asked for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    options: BTreeMap<String, String>,
    /// The prices of the other models that may answer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    others: BTreeMap<String, StoredPrice>,
    /// Set for a batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    batch: Option<BatchHold>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<Owner>,
    /// The estimated tokens that the caller has received in a stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    received: Option<NonZeroU64>,
    /// The encoded request, with which the usage can still be reported if the ledger has lost the reservation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    report: Option<String>,
    /// What unknown usage costs, if that is less than the hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tokens_below_hold: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    micros_below_hold: Option<u64>,
    /// Set in the journal while an ended response waits for its plan. The provider may delete the response meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ended: Option<Box<EndedResponse>>,
}

impl Record {
    pub(super) fn new(
        tally: &UsageTally,
        upstream: &str,
        location: &WorkLocation,
        usage_deadline_ms: u64,
    ) -> Record {
        let age_ms = u64::try_from(tally.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Record {
            upstream: upstream.to_owned(),
            id: location.id.clone(),
            address: location.address.to_string(),
            usage_deadline_ms,
            began_ms: unix_ms().saturating_sub(age_ms),
            tenant: tally.tenant.to_string(),
            model: tally.model.as_ref().map(ToString::to_string),
            prompt: tally.estimate.prompt,
            completion: tally.estimate.completion,
            is_bounded: tally.is_bounded,
            price: tally.price.as_deref().map(StoredPrice::from_price),
            is_final: tally.prices.is_final,
            counts_money: tally.counts_money,
            facts: tally.trail.clone(),
            options: tally.prices.assumed.options.clone(),
            others: tally
                .prices
                .others
                .iter()
                .map(|(model, price)| (model.clone(), StoredPrice::from_price(price)))
                .collect(),
            batch: tally.batch.as_deref().cloned(),
            owner: tally.owner,
            received: NonZeroU64::new(tally.received),
            report: tally.report.clone(),
            tokens_below_hold: tally.below_hold.get(Unit::Tokens),
            micros_below_hold: tally.below_hold.get(Unit::Micros),
            ended: None,
        }
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        // The keys are strings and numbers, so this cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Record, String> {
        serde_json::from_slice(bytes).map_err(|error| format!("its record cannot be read: {error}"))
    }

    /// Restores the values from which [`Record::new`] built this record.
    pub(super) fn restore(&self, upstream: &Upstream) -> Result<(UsageTally, WorkLocation), String> {
        let wrong = |what: &str| format!("its record has an invalid {what}");
        let age = Duration::from_millis(unix_ms().saturating_sub(self.began_ms));
        let model = self.model.as_ref().map(|model| model.parse::<ModelName>()).transpose();
        let mut below_hold = Amounts::NONE;
        below_hold.set(Unit::Tokens, self.tokens_below_hold);
        below_hold.set(Unit::Micros, self.micros_below_hold);
        let tally = UsageTally {
            continuable: None,
            tenant: self.tenant.parse().map_err(|_| wrong("tenant"))?,
            owner: self.owner,
            form: if self.batch.is_some() { Form::Plain } else { BACKGROUND_FORM },
            batch: self.batch.clone().map(Arc::new),
            model: model.map_err(|_| wrong("model"))?,
            estimate: Estimate { prompt: self.prompt, completion: self.completion, choices: 1 },
            is_bounded: self.is_bounded,
            held: Amounts::NONE,
            below_hold,
            price: self.price.as_ref().map(|price| Arc::new(price.to_price())),
            counts_money: self.counts_money,
            provider: upstream.provider.unwrap_or(BACKGROUND_FORM.spec().api.name),
            began: Instant::now().checked_sub(age).unwrap_or_else(Instant::now),
            first_token: None,
            used: None,
            is_prompt_guessed: false,
            prices: Prices {
                is_final: self.is_final,
                upstreams: vec![self.upstream.clone()],
                assumed: Metered { options: self.options.clone(), ..Metered::default() },
                others: self
                    .others
                    .iter()
                    .map(|(model, price)| (model.clone(), Arc::new(price.to_price())))
                    .collect(),
                ..Prices::default()
            },
            uses_reported_cost: upstream.config.use_reported_cost,
            trail: self.facts.clone(),
            received: self.received.map_or(0, u64::from),
            report: self.report.clone(),
        };
        let address = self.address.parse().map_err(|_| wrong("address"))?;
        Ok((tally, WorkLocation { upstream: upstream.index, id: self.id.clone(), address }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::config;

    fn record() -> Record {
        let price = r#"{"classes":[1,2,3,4,5,6,7,8],"above":{"200000":[1,2,3,4,5,6,7,8]},"service_tiers":{"flex":50}}"#;
        let price = serde_json::from_str(price).unwrap();
        Record {
            upstream: "openai".into(),
            id: "resp_1".into(),
            address: "/v1/responses/resp_1?a=1".into(),
            usage_deadline_ms: 900_000,
            began_ms: 258,
            tenant: "auth0|5f7c".into(),
            model: Some("large".into()),
            prompt: 10,
            completion: 4_096,
            is_bounded: false,
            price: Some(price),
            is_final: false,
            counts_money: true,
            facts: Trail::default(),
            options: BTreeMap::new(),
            others: BTreeMap::new(),
            batch: None,
            owner: None,
            received: None,
            report: None,
            tokens_below_hold: None,
            micros_below_hold: None,
            ended: None,
        }
    }

    #[test]
    fn stored_text_does_not_change_by_accident() {
        let wanted = r#"{"upstream":"openai","id":"resp_1","address":"/v1/responses/resp_1?a=1","usage_deadline_ms":900000,"began_ms":258,"tenant":"auth0|5f7c","model":"large","prompt":10,"completion":4096,"is_bounded":false,"price":{"classes":[1,2,3,4,5,6,7,8],"above":{"200000":[1,2,3,4,5,6,7,8]},"service_tiers":{"flex":50}},"counts_money":true}"#;
        assert_eq!(String::from_utf8(record().to_bytes()).unwrap(), wanted);
        assert_eq!(Record::read(wanted.as_bytes()), Ok(record()));
        let streamed = Record { received: NonZeroU64::new(7), report: Some("AA==".into()), ..record() };
        assert!(streamed.to_bytes().ends_with(br#","received":7,"report":"AA=="}"#));
        // A later release may add fields.
        let longer = wanted.replacen('{', r#"{"later":1,"#, 1);
        assert_eq!(Record::read(longer.as_bytes()), Ok(record()));
        assert!(Record::read(&wanted.as_bytes()[..50]).is_err());
    }

    #[test]
    fn the_next_start_charges_unknown_usage_for_the_request_that_was_sent() {
        let upstream =
            Upstream::new(0, &config::Upstream { name: "openai".into(), ..Default::default() }).unwrap();
        let degraded =
            Record { is_final: true, tokens_below_hold: Some(60), micros_below_hold: Some(7), ..record() };
        let stored = degraded.to_bytes();
        assert!(stored.ends_with(br#","tokens_below_hold":60,"micros_below_hold":7}"#));
        let (mut tally, location) = Record::read(&stored).unwrap().restore(&upstream).unwrap();
        assert_eq!(Record { began_ms: 258, ..Record::new(&tally, "openai", &location, 900_000) }, degraded);
        let charged = Amounts::NONE.with(Unit::Tokens, 60).with(Unit::Micros, 7);
        assert_eq!(tally.record_unknown_usage().actual, charged);
    }

    #[test]
    fn the_next_start_has_the_same_prices_and_estimates() {
        let upstream =
            Upstream::new(0, &config::Upstream { name: "openai".into(), ..Default::default() }).unwrap();
        let (tally, location) = record().restore(&upstream).unwrap();
        let again = Record::new(&tally, "openai", &location, 900_000);
        assert_eq!(Record { began_ms: 258, ..again }, record());
        let facts = Trail { trace_id: "ab".into(), price_generation: 7, waited_ms: 40, ..Trail::default() };
        let stored = Record { facts: facts.clone(), ..record() }.to_bytes();
        assert_eq!(Record::read(&stored).unwrap().restore(&upstream).unwrap().0.trail, facts);
        let wrong = Record { tenant: "a\nb".into(), ..record() };
        assert!(wrong.restore(&upstream).is_err_and(|why| why.contains("invalid tenant")));
    }
}
