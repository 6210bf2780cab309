//! Computes the usage of a request from the provider's reports or the model's output. Adds the usage to the traffic and the
//! metrics, and gives the details for the usage record.
//!
//! The result is an `OperationEnd`: `used` for reported amounts, and `guessed` for an estimate.
//! An estimate charges the hold in each unit that it leaves out.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use holdfast_client::admission::engine::policy::PriceSource;
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::{Details, billed};
use holdfast_client::v1;
use holdfast_proto::ledger::ids::{ModelName, TenantId};
use holdfast_proto::ledger::plan::{Bill, Metered, Price, TokenClasses};
use holdfast_proto::ledger::{Amounts, Unit};
use holdfast_proto::money::decimal;
use holdfast_proto::usage::GUESSED_PRICE;

use super::batch_hold::BatchHold;
use super::trail::Trail;
use crate::large_work::run_blocking_if_large;
use crate::llm::{Answer, AnswerNames, Estimate, Form, Pricing, Seen, Usage, read_named_answer};
use crate::metrics::gen_ai::{Measurement, Operation};
use crate::proxy::request::owner::Owner;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::request::prices::Prices;
use crate::proxy::services::Services;
use crate::proxy::services::paid_containers::PaidContainers;
use crate::proxy::services::stored_sizes::AnswerKey;

/// What is known of a request while it runs.
#[derive(Clone)]
pub(crate) struct UsageTally {
    pub(crate) tenant: TenantId,
    pub(crate) owner: Option<Owner>,
    pub(crate) form: Form,
    /// The model that answers.
    pub(crate) model: Option<ModelName>,
    /// The estimate of the body that is sent.
    pub(crate) estimate: Estimate,
    /// Whether the request limits its completion.
    pub(crate) is_bounded: bool,
    /// What the request's reservation holds. Empty after a restart.
    pub(crate) held: Amounts,
    /// The most that the request may use as it was last sent, in the units in which that is less than `held`.
    pub(crate) below_hold: Amounts,
    /// The price of the model, also if no limit counts money.
    pub(crate) price: Option<Arc<Price>>,
    /// Whether a limit counts money.
    pub(crate) counts_money: bool,
    /// The provider that is asked.
    pub(crate) provider: &'static str,
    pub(crate) began: Instant,
    /// When the first token of a stream came.
    pub(crate) first_token: Option<Instant>,
    /// The tokens and the bill, as reported or as seen.
    pub(crate) used: Option<(TokenClasses, Bill)>,
    /// Whether the prompt in `used` is the estimate, because the provider has reported no usage.
    pub(crate) is_prompt_guessed: bool,
    pub(crate) prices: Prices,
    /// Whether the cost that the provider reports replaces the plan's prices (`use_reported_cost`).
    pub(crate) uses_reported_cost: bool,
    pub(crate) trail: Trail,
    /// Set if the request makes a batch.
    pub(crate) batch: Option<Arc<BatchHold>>,
    /// The estimated tokens that callers have received in the streams of a background response.
    pub(crate) received: u64,
    /// For a batch or a background response: a report of its hold, as text. It says who pays if a restore loses the reservation.
    pub(crate) report: Option<String>,
    /// An answer that a later request may continue, with its reported tokens.
    pub(crate) continuable: Option<(AnswerKey, u64)>,
}

impl UsageTally {
    /// `price`: `None` if no limit counts money. `price_of_model`: the price of the model in that case.
    pub(crate) fn new(
        tenant: TenantId,
        parsed: &ParsedRequest,
        price: Option<Arc<Price>>,
        price_of_model: impl FnOnce() -> Option<Arc<Price>>,
    ) -> UsageTally {
        UsageTally {
            tenant,
            owner: parsed.owner,
            // Metrics have no name for the operations of media.
            form: if parsed.media.is_some() { Form::Plain } else { parsed.form },
            batch: None,
            model: parsed.model.clone(),
            estimate: parsed.estimate,
            is_bounded: parsed.is_bounded || parsed.is_bounded_after_change,
            held: Amounts::NONE,
            below_hold: Amounts::NONE,
            counts_money: price.is_some(),
            price: price.or_else(price_of_model),
            provider: "",
            began: Instant::now(),
            first_token: None,
            used: None,
            is_prompt_guessed: false,
            prices: parsed.prices.clone(),
            uses_reported_cost: false,
            trail: Trail::default(),
            received: 0,
            report: None,
            continuable: None,
        }
    }

    /// How the operation ended, by its whole answer.
    pub(crate) fn record_body(&mut self, body: &[u8], paid: &PaidContainers) -> OperationEnd {
        let (Answer { usage, completion, .. }, mut names) =
            run_blocking_if_large(body.len(), || read_named_answer(self.form, body));
        self.deduct_paid_containers(&mut names, paid);
        self.record_answer(usage, completion, &names)
    }

    /// Leaves out of an answer's charges what its containers have paid lately, and notes that they pay now. Call it once for an answer.
    pub(crate) fn deduct_paid_containers(&self, names: &mut AnswerNames, paid: &PaidContainers) {
        names
            .charges
            .deduct_containers(&self.prices.assumed, |id, gigabytes| paid.pay(&self.tenant, id, gigabytes));
    }

    /// As [`UsageTally::record_body`], for the parts of an [`Answer`] that is already read.
    pub(crate) fn record_answer(
        &mut self,
        usage: Option<Usage>,
        completion: Option<u64>,
        names: &AnswerNames,
    ) -> OperationEnd {
        self.trail.record_names(names);
        let lacks_completion = usage.is_none_or(|usage| usage.classes.completion() == 0);
        // The second value estimates a completion that the provider has not reported: from the text of the answer, or
        // from what callers have received in streams, whichever is larger.
        match (usage, completion.max(Some(self.received).filter(|tokens| *tokens > 0 && lacks_completion))) {
            // A completion of 0 is right if the model has written nothing.
            (Some(usage), None | Some(0)) => OperationEnd::used(self.record_usage(usage, names, false)),
            (Some(usage), Some(completion)) if usage.total > 0 => {
                self.record_partial_usage(usage, completion, names)
            }
            (_, Some(completion)) => OperationEnd::guessed(self.record_estimate(completion, names)),
            // The gateway cannot read the answer.
            (None, None) => self.record_sent_request(),
        }
    }

    /// How the operation ended, by the events of a stream. `is_unread`: the gateway could not read the whole stream.
    pub(crate) fn record_stream(&mut self, seen: &Seen, is_unread: bool) -> OperationEnd {
        self.trail.record_names(&seen.names);
        let unreported = seen.completion_estimate();
        let names = &seen.names;
        match seen.usage {
            Some(usage) if unreported == 0 => OperationEnd::used(self.record_usage(usage, names, false)),
            Some(usage) => self.record_partial_usage(usage, unreported, names),
            None if is_unread => self.record_sent_request(),
            // The stream broke off, ended with an error, or has no usage: what has arrived counts.
            None => OperationEnd::guessed(self.record_estimate(unreported, names)),
        }
    }

    /// How the operation ended if nobody knows its usage: the request that was sent counts, unless callers have received more.
    pub(crate) fn record_unknown_usage(&mut self) -> OperationEnd {
        if self.received > self.estimate.completion {
            return OperationEnd::guessed(self.record_estimate(self.received, &AnswerNames::default()));
        }
        self.record_sent_request()
    }

    /// The charge for unknown usage: the most that the sent body may use at the model that got it, but no more than the hold.
    pub(crate) fn record_sent_request(&mut self) -> OperationEnd {
        self.used = None;
        OperationEnd::guessed(self.below_hold)
    }

    /// Raises an estimate to `least` in each unit. An absent unit of `least` stands for the hold.
    pub(crate) fn raise_estimate(&mut self, end: &mut OperationEnd, least: Amounts) {
        for unit in [Unit::Tokens, Unit::Micros] {
            let least = least.get(unit).or(self.held.get(unit));
            if end.actual.get(unit).is_some_and(|estimate| Some(estimate) < least) {
                end.actual.set(unit, least);
                self.used = None;
            }
        }
    }

    /// The most that a body may use at these prices, in the units in which that is less than the hold.
    pub(crate) fn find_below_hold(
        &self,
        parsed: &ParsedRequest,
        price: Option<&Price>,
        prices: &Prices,
    ) -> Amounts {
        let mut below_hold = Amounts::NONE;
        // A batch holds each of its lines at that line's own price.
        if parsed.form == Form::Plain || self.batch.is_some() {
            return below_hold;
        }
        for (unit, amount) in parsed.amounts_at(price, prices).iter() {
            if self.held.get(unit).is_some_and(|held| amount < held) {
                below_hold.set(unit, Some(amount));
            }
        }
        below_hold
    }

    /// The usage of a request that the provider has refused.
    pub(crate) fn zero_tokens(&self) -> Amounts {
        let mut amounts = Amounts::NONE.with(Unit::Tokens, 0);
        amounts.set(Unit::Micros, self.counts_money.then_some(0));
        // A batch holds a request for each of its lines.
        amounts.set(Unit::Requests, self.batch.as_ref().map(|_| 1));
        amounts
    }

    /// Notes the usage of an answer, and returns it with its cost. `is_cut`: a part of it is an estimate.
    fn record_usage(&mut self, usage: Usage, names: &AnswerNames, is_cut: bool) -> Amounts {
        if !is_cut && self.form.spec().previous_answer.is_some() {
            self.continuable = Some((AnswerKey::new(&self.tenant, &names.id), usage.total));
        }
        let bill = self.bill(|pricing| pricing.bill(usage.classes, names, is_cut));
        let bill = if is_cut { bill } else { self.as_reported(bill, names) };
        self.book(usage.total.saturating_add(Pricing::tokens_outside_usage(names)), usage.classes, bill)
    }

    /// The bill with the cost that the provider reports, if `use_reported_cost` is set and the plan is in USD.
    pub(super) fn as_reported(&self, bill: Bill, names: &AnswerNames) -> Bill {
        let uses_provider_cost = self.uses_reported_cost && self.prices.currency() == Some("USD");
        if uses_provider_cost { Pricing::as_reported(bill, names) } else { bill }
    }

    /// Notes a usage that is no chat's, and returns it with its cost. All its options count.
    pub(crate) fn record_metered(&mut self, used: Metered) -> Amounts {
        let bill = self.bill(|pricing| pricing.bill_own(&used));
        self.book(used.tokens.total(), used.tokens, bill)
    }

    /// Without a price, the bill only says what was used.
    pub(crate) fn bill(&self, make: impl FnOnce(Pricing<'_>) -> Bill) -> Bill {
        let model = self.model.as_ref().map_or("", |model| model.as_str());
        let Some(price) = &self.price else {
            let mut bill = make(Prices::default().pricing(model, &Price::default()));
            // Items named `option=value` only mark a missing price, and are no usage.
            bill.items.retain(|item| !item.name.contains('='));
            for item in &mut bill.items {
                item.price = None;
            }
            return bill;
        };
        make(self.prices.pricing(model, price))
    }

    pub(crate) fn book(&mut self, tokens: u64, classes: TokenClasses, bill: Bill) -> Amounts {
        let mut amounts = Amounts::NONE.with(Unit::Tokens, tokens);
        amounts.set(Unit::Micros, self.counts_money.then(|| bill.cost()));
        self.used = Some((classes, bill));
        self.is_prompt_guessed = false;
        amounts
    }

    /// The recorded tokens and bill, if `end` was computed from them. `None` if `end` charges unknown usage, or nothing.
    fn bill_of(&self, end: &OperationEnd) -> Option<&(TokenClasses, Bill)> {
        let is_booked = |(tokens, bill): &&(TokenClasses, Bill)| match end.actual.get(Unit::Tokens) {
            // The request may have been made free after its bill was recorded, so compare the amounts.
            Some(0) => {
                tokens.total() == 0 && end.actual.get(Unit::Micros).is_none_or(|micros| micros == bill.cost())
            }
            booked => booked.is_some(),
        };
        self.used.as_ref().filter(is_booked)
    }

    /// The recorded tokens, if `end` was computed from them.
    pub(crate) fn tokens_of(&self, end: &OperationEnd) -> Option<TokenClasses> {
        self.bill_of(end).map(|(tokens, _)| *tokens)
    }

    /// What the caller is told of the cost, such as `0.003000 USD`. `None`: the model has no price, or the usage is not known.
    pub(crate) fn cost_text(&self, end: &OperationEnd) -> Option<String> {
        let micros = self.price.as_ref().and(self.bill_of(end))?.1.cost();
        Some(format!("{} {}", decimal(micros.into()), self.prices.currency()?))
    }

    /// Whether a guessed price has led to this end.
    pub(crate) fn is_by_guess(&self, end: &OperationEnd) -> bool {
        self.bill_of(end).is_some_and(|(_, bill)| bill.unpriced().any(|name| name == GUESSED_PRICE))
    }

    /// The most tokens that the completions may have.
    fn completion_max(&self) -> u64 {
        if self.is_bounded { self.estimate.completion } else { u64::MAX }
    }

    /// The end of a request whose usage was reported only in part. `unreported`: an estimate of the completion's other tokens.
    fn record_partial_usage(&mut self, usage: Usage, unreported: u64, names: &AnswerNames) -> OperationEnd {
        let remaining = self.completion_max().saturating_sub(usage.classes.completion());
        OperationEnd::guessed(self.record_usage(usage.and_output(unreported.min(remaining)), names, true))
    }

    /// The estimated prompt, and an estimate of the completion by what has arrived of it.
    fn record_estimate(&mut self, completion: u64, names: &AnswerNames) -> Amounts {
        let completion = completion.min(self.completion_max());
        let classes = self.estimate.classes(completion);
        let total = self.estimate.prompt.saturating_add(completion);
        let amounts = self.record_usage(Usage { total, classes }, names, true);
        self.is_prompt_guessed = true;
        amounts
    }

    /// Counts the request when it has ended, and returns its details. `error`: the gateway's code or the provider's status, if it
    /// has failed.
    pub(crate) fn end(
        &self,
        services: &Services,
        end: &OperationEnd,
        error: Option<Cow<'static, str>>,
    ) -> Details {
        self.add_to_figures(services, end, error);
        if let Some((key, tokens)) = self.continuable {
            services.stored_sizes.remember(key, tokens);
        }
        services.admission.make_details(self.details(end))
    }

    /// Adds the request to the metrics and the traffic.
    pub(crate) fn add_to_figures(
        &self,
        services: &Services,
        end: &OperationEnd,
        error: Option<Cow<'static, str>>,
    ) {
        self.measure(services, error);
        self.count(services, end);
        if let Some((_, bill)) = self.price.as_ref().and(self.bill_of(end)) {
            services.metrics.unpriced.note(self.model.as_ref().map_or("", |model| model.as_str()), bill);
        }
    }

    pub(crate) fn details(&self, end: &OperationEnd) -> v1::UsageDetails {
        let Trail {
            upstream,
            status,
            provider_id,
            model,
            trace_id,
            price_generation,
            free_attempts,
            asked_model,
            marks,
            attempts,
            waited_ms,
            waited_for,
        } = self.trail.clone();
        let items = match self.bill_of(end) {
            Some((_, bill)) => v1::UsageDetails {
                price_generation: if self.price.is_some() { price_generation } else { 0 },
                ..billed(bill)
            },
            None => v1::UsageDetails::default(),
        };
        let requested_model = self.model.as_ref().filter(|_| model.is_empty());
        let model = requested_model.map_or(model, ToString::to_string);
        v1::UsageDetails {
            model,
            upstream,
            status: status.into(),
            provider_id,
            trace_id,
            free_attempts,
            asked_model,
            attempts,
            marks,
            waited_ms,
            waited_for,
            ..items
        }
    }

    fn count(&self, services: &Services, end: &OperationEnd) {
        if end.actual.get(Unit::Requests) == Some(0) {
            // The request did not run.
            return;
        }
        let micros = match self.bill_of(end) {
            Some((_, bill)) => bill.cost(),
            None if end.estimated && end.actual.get(Unit::Tokens) != Some(0) => self.price_unknown_usage(end),
            None => 0,
        };
        crate::spans::note(|span| {
            span.record("holdfast.cost", self.price.as_ref().map(|_| micros as f64 / 1e6));
            span.record("holdfast.currency", self.price.as_ref().and(self.prices.currency()));
        });
        self.advise_final(services);
    }

    /// Tells the operator if the model of the response has replaced the price in the requested name's own entry.
    fn advise_final(&self, services: &Services) {
        let Some((model, price)) = self.model.as_ref().zip(self.price.as_deref()) else { return };
        let Some(policy) = self.prices.policy.as_ref() else {
            return;
        };
        let model = model.as_str();
        if !self.prices.is_final
            && self.prices.others.is_empty()
            && self.form != Form::Plain
            && self.prices.pricing(model, price).is_replaced_by(&self.trail.model)
            && policy.resolve(model).source == PriceSource::Entry
            && policy.resolve(model).router_fee.is_none()
        {
            services.final_advice.log_once(model, &self.trail.model);
        }
    }

    /// The tokens and the micros that the ledger books for unknown usage. If it books no money, the cost of these tokens.
    fn price_unknown_usage(&self, end: &OperationEnd) -> u64 {
        let booked = |unit: Unit| end.actual.get(unit).or(self.held.get(unit));
        let total = booked(Unit::Tokens).unwrap_or(self.estimate.total());
        let input = self.estimate.prompt.min(total);
        let tokens = TokenClasses { input, output: total - input, ..TokenClasses::default() };
        let cost = self.price.as_ref().map_or(0, |price| price.cost(tokens, None));
        booked(Unit::Micros).unwrap_or(cost)
    }

    fn measure(&self, services: &Services, error: Option<Cow<'static, str>>) {
        let Some(gen_ai_operation_name) = self.form.spec().operation else { return };
        let gen_ai = &services.metrics.gen_ai;
        let is_named = |model: &str| {
            let upstreams = services.config.used_upstreams().into_iter();
            let mut names = upstreams.flat_map(|(_, upstream)| &upstream.models);
            names.any(|name| name == model)
                || services.admission.policy().is_some_and(|policy| {
                    policy.plan().prices.as_ref().is_some_and(|prices| prices.models.contains_key(model))
                })
        };
        let label = |model: &str| gen_ai.model(model, error.is_none(), || is_named(model));
        let operation = Operation {
            gen_ai_operation_name,
            gen_ai_provider_name: self.provider,
            gen_ai_request_model: self
                .model
                .as_ref()
                .map_or_else(|| "".into(), |model| label(model.as_str())),
        };
        let tokens = self.used.as_ref().map(|(tokens, _)| (tokens.prompt(), tokens.completion()));
        let first_token_seconds = self.first_token.map(|at| at.duration_since(self.began).as_secs_f64());
        let seconds = self.began.elapsed().as_secs_f64();
        gen_ai.observe(&operation, Measurement { seconds, first_token_seconds, tokens, error });
    }
}
