//! Finds the price of each model that has worked on a request, and adds up their bills.
//!
//! An *attempt* here is a call of a model within the request that is billed separately, such as a fallback. A *mark* is
//! an item without a price, which shows that the bill may be inexact.

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::{
    AnsweredModel, NameForms, Policy, ResolvedModel, is_free, is_router_name, make_bill, strip_date,
    sum_token_prices,
};
use holdfast_proto::ledger::plan::{Bill, BillItem, CLASSES, Metered, Price, TOKENS_PER_PRICE, TokenClasses};

use super::extras::scale_containers;
use super::{
    CODE_RUNS, COMPLETION_WINDOW, CONTAINER, Charges, FREE, IMAGE_MODEL, IMAGE_MODEL_DEFAULT, IMAGES, REUSED,
    RequestExtras,
};
use crate::llm::answer::{AnswerNames, read_named_answer};
use crate::llm::media::image_tokens;
use crate::llm::usage::subtract_tokens;
use crate::llm::{Body, Form};

/// Options that change a provider's prices, and their values that do not.
const PRICED_OPTIONS: [&str; 4] = ["service_tier", "speed", "inference_geo", COMPLETION_WINDOW];
const USUAL_VALUES: [&str; 10] = [
    "",
    "soonest",
    "auto",
    "default",
    "standard",
    "standard_only",
    "on_demand",
    "scale",
    "global",
    "not_available",
];

/// Knows what a plan says about models.
pub trait ModelResolver {
    /// The price of a model, and where it comes from.
    fn resolve(&self, model: &str) -> Arc<ResolvedModel>;
}

impl ModelResolver for Policy {
    fn resolve(&self, model: &str) -> Arc<ResolvedModel> {
        Policy::resolve(self, model)
    }
}

/// The price that a model's work is billed at.
#[derive(Clone)]
struct BilledPrice<'a> {
    price: Cow<'a, Price>,
    is_guess: bool,
}

impl BilledPrice<'_> {
    /// The price that the plan has for a model, even if the plan would refuse a request for it.
    fn from_plan(resolved: &ResolvedModel) -> Option<BilledPrice<'static>> {
        let price = resolved.price.as_deref().or(resolved.refused_price.as_deref())?;
        Some(BilledPrice { price: Cow::Owned(price.clone()), is_guess: resolved.is_guess })
    }

    /// The bill of a usage, with a mark if the price is a guess.
    fn bill(&self, upstreams: &[String], used: &Metered) -> Bill {
        make_bill(&self.price, self.is_guess, upstreams, used)
    }
}

/// The prices that one request may have.
#[derive(Clone, Copy)]
pub(crate) struct Pricing<'a> {
    pub(crate) plan: &'a dyn ModelResolver,
    /// The model of the request, and its price.
    pub(crate) model: &'a str,
    pub(crate) price: &'a Price,
    /// Whether that price has `final`.
    pub(crate) is_final: bool,
    /// The other models that the request names.
    pub(crate) others: &'a [(String, Arc<Price>)],
    /// See [`RequestExtras::assumed`].
    pub(crate) assumed: &'a Metered,
    /// The upstreams that may answer. For a bill, the one that has.
    pub(crate) upstreams: &'a [String],
}

/// Whether a price says what this value of an option costs, or need not say it.
pub(crate) fn is_priced_option(price: &Price, option: &str, value: &str) -> bool {
    !PRICED_OPTIONS.contains(&option) || USUAL_VALUES.contains(&value) || price.knows(option, value)
}

/// What a gateway books for a whole answer to a request. `None`: the model has no price, or the answer reports no usage.
pub fn bill_of_answer(
    book: &dyn ModelResolver,
    form: Form,
    (model, upstream): (&str, &str),
    request: &Body,
    answer: &[u8],
) -> Option<Bill> {
    let (answer, names) = read_named_answer(form, answer);
    let price_of = |model: &str| book.resolve(model).price.clone();
    let priced = |model: String| price_of(&model).map(|price| (model, price));
    let others: Vec<_> = request.other_models().into_iter().filter_map(priced).collect();
    let assumed = RequestExtras::from_body(form, request, None).assumed;
    let price = price_of(model)?;
    let is_final = book.resolve(model).is_final && others.len() == request.other_models().len();
    let upstreams = &[upstream.to_owned()];
    let pricing =
        Pricing { plan: book, model, price: &price, is_final, others: &others, assumed: &assumed, upstreams };
    Some(pricing.bill(answer.usage?.classes, &names, false))
}

impl<'a> Pricing<'a> {
    /// The money to reserve: the cost at the most expensive model and upstream that may answer, with or without the requested
    /// options.
    pub(crate) fn max_cost(&self, used: &Metered) -> u64 {
        let plain = Metered { options: Default::default(), ..used.clone() };
        let variants = || std::iter::once(used).chain((!used.options.is_empty()).then_some(&plain));
        let costs =
            self.list_models().flat_map(|(_, price)| variants().map(|used| self.cost_at(price, used)));
        // The answer may have any number of pictures. The hold pays for one.
        let pictures = || self.bill_pictures(&Charges::default(), &mut used.clone());
        let has_tool = used.quantities.contains_key(IMAGES) && !self.price.names(IMAGES);
        let pictures = has_tool.then(pictures).flatten().map_or(0, |(_, bill)| bill.cost());
        costs.max().unwrap_or(0).saturating_add(pictures)
    }

    /// What a usage costs at the most expensive upstream.
    fn cost_at(&self, price: &Price, used: &Metered) -> u64 {
        price.bill_at_dearest(self.upstreams, used).cost()
    }

    /// Whether a quantity has a price. That of pictures may be the one of the tool's model.
    pub(crate) fn has_price_of(&self, quantity: &str) -> bool {
        self.price.names(quantity) || (quantity == IMAGES && self.picture_model().is_some())
    }

    fn picture_model(&self) -> Option<(&'a str, BilledPrice<'a>)> {
        let model = self.assumed.options.get(IMAGE_MODEL).map_or(IMAGE_MODEL_DEFAULT, String::as_str);
        let named =
            self.list_models().find(|(name, _)| *name == model).map(|named| self.price_as_held(named));
        Some((model, named.or_else(|| self.price_of(model))?))
    }

    /// The bill of an answer with these tokens in all. `is_cut`: the answer ended before it could say which models have worked.
    pub(crate) fn bill(&self, tokens: TokenClasses, names: &AnswerNames, is_cut: bool) -> Bill {
        let charges = &names.charges;
        let main_tokens =
            charges.attempts.iter().fold(tokens, |rest, attempt| subtract_tokens(rest, attempt.tokens));
        let mut used =
            Metered { tokens: main_tokens, options: charges.options.clone(), ..self.assumed.clone() };
        used.quantities.extend(charges.counted.clone());
        scale_containers(&mut used.quantities, self.assumed, charges.paid_gigabytes);
        used.quantities.extend(charges.quantities.clone());
        let container = self.assumed.options.get(CONTAINER).map(String::as_str);
        if container == Some(FREE) {
            used.quantities.remove(CODE_RUNS);
        }

        // The main part is billed at the price of the model that has answered. If that model is not certain, the most
        // expensive model of the request counts.
        let answering =
            self.price_of_answering(&names.model, &used).filter(|_| !is_cut || self.others.is_empty());
        let own_model = self.plan.resolve(self.model);
        let is_unknown = match own_model.router_fee {
            Some(_) => answering.is_none() || names.model.is_empty() || is_router_name(&names.model),
            None => answering.is_none() && !is_cut && !self.others.is_empty(),
        };
        let main_price = answering.unwrap_or_else(|| self.find_most_expensive(&used));
        let priced_numbers = charges.numbers.iter().filter(|(path, _)| main_price.price.names(path));
        used.quantities.extend(priced_numbers.map(|(path, number)| (path.clone(), *number)));
        let pictures =
            if main_price.price.names(IMAGES) { None } else { self.bill_pictures(charges, &mut used) };
        let mut bill = self.bill_at(&main_price, &used);
        if charges.refusals.frees_answer() {
            waive_tokens(&mut bill);
        }
        if container == Some(REUSED) && used.quantities.contains_key(CODE_RUNS) {
            mark(&mut bill, CONTAINER, REUSED);
        }
        if is_unknown {
            mark(&mut bill, "model", &names.model);
        }

        // Add each further attempt, at the price of its own model.
        for attempt in &charges.attempts {
            let model = attempt.model.as_deref().unwrap_or(&names.model);
            let part =
                Metered { tokens: attempt.tokens, options: charges.options.clone(), ..Metered::default() };
            // The fee per request is already in the main part.
            let part = part.with("requests", 0);
            let known = if model == names.model { Some(main_price.clone()) } else { self.price_of(model) };
            let is_known = known.is_some();
            let price = known.or_else(|| BilledPrice::from_plan(&self.plan.resolve(model)));
            let mut of_attempt =
                self.bill_at(&price.unwrap_or_else(|| self.find_most_expensive(&part)), &part);
            if charges.refusals.frees_attempts() && attempt.tokens.completion() == 0 {
                waive_tokens(&mut of_attempt);
            }
            bill.add(of_attempt, model);
            if !is_known {
                mark(&mut bill, "model", model);
            }
        }
        if let Some((model, pictures)) = pictures {
            bill.add(pictures, model);
        }
        own_model.add_router_fee(&mut bill, tokens);

        // Mark the options that have no price.
        for (option, value) in self.options_with(&used.options) {
            if !is_priced_option(&main_price.price, &option, &value) {
                mark(&mut bill, &option, &value);
            }
        }
        bill
    }

    /// A bill with the cost that the provider reports. Tokens and fees stay as a record of what was used.
    pub(crate) fn as_reported(mut bill: Bill, names: &AnswerNames) -> Bill {
        if let Some(quantity) = names.charges.reported {
            // Remove the marks, whose names have the form `option=value`.
            bill.items.retain(|item| !item.name.contains('='));
            for item in &mut bill.items {
                item.price = Some(0);
            }
            bill.items.push(BillItem {
                name: "reported_cost".into(),
                quantity,
                price: Some(TOKENS_PER_PRICE),
            });
            bill.factors.clear();
        }
        bill
    }

    /// The tokens of an answer that its usage leaves out.
    pub(crate) fn tokens_outside_usage(names: &AnswerNames) -> u64 {
        names.charges.pictures.tokens.total()
    }

    /// Whether the price of the request's own model is a guess.
    pub(crate) fn is_guess(&self) -> bool {
        self.price_as_held((self.model, self.price)).is_guess
    }

    /// The bill of a usage at the price of the request's own model.
    pub(crate) fn bill_own(&self, used: &Metered) -> Bill {
        self.price_as_held((self.model, self.price)).bill(self.upstreams, used)
    }

    /// The bill of a second model that an answer names. If the plan does not know it, it is the one that the request names.
    pub(crate) fn bill_second(&self, model: &str, used: &Metered) -> Option<Bill> {
        let named = || self.list_models().nth(1).map(|named| self.price_as_held(named));
        let of_others = || BilledPrice::from_plan(&self.plan.resolve(model));
        let known = Some(model).filter(|model| !model.is_empty()).and_then(|model| self.price_of(model));
        Some(known.or_else(named).or_else(of_others)?.bill(self.upstreams, used))
    }

    /// A provider may ignore an option. So one that only the request names counts if it raises the cost, and never lowers it.
    fn bill_at(&self, price: &BilledPrice<'_>, used: &Metered) -> Bill {
        let mut used = used.clone();
        used.options.entry("search_context_size".to_owned()).or_insert_with(|| "medium".to_owned());
        let mut bill = price.bill(self.upstreams, &used);
        for (option, value) in &self.assumed.options {
            // No answer names these options, and every provider that has them follows the request.
            let is_followed = option == "search_context_size" || option == COMPLETION_WINDOW;
            if is_followed || !used.options.contains_key(option) {
                let usage_with_option = used.clone().with_option(option, value);
                let bill_with_option = price.bill(self.upstreams, &usage_with_option);
                if is_followed || bill_with_option.cost() > bill.cost() {
                    used = usage_with_option;
                    bill = bill_with_option;
                }
            }
        }
        bill
    }

    fn options_with(
        &self,
        answered: &std::collections::BTreeMap<String, String>,
    ) -> impl Iterator<Item = (String, String)> {
        let mut options = self.assumed.options.clone();
        options.extend(answered.clone());
        options.into_iter()
    }

    /// Takes the pictures out of a usage, and bills them at the price of the tool's model: by tokens if both know them, else by number.
    /// If the price knows only tokens and the answer has none, they are estimated.
    fn bill_pictures(&self, charges: &Charges, used: &mut Metered) -> Option<(&'a str, Bill)> {
        let has_tokens = charges.pictures.tokens.total() > 0;
        let count = used.quantities.get(IMAGES).copied().or(has_tokens.then_some(1))?;
        used.quantities.insert(IMAGES.to_owned(), count);
        let (model, billed) = self.picture_model()?;
        let price = &billed.price;
        used.quantities.remove(IMAGES);
        let by_tokens =
            (has_tokens || !price.names(IMAGES)) && (price.output > 0 || price.names("image_output"));
        let mut pictures = Metered { options: charges.options.clone(), ..charges.pictures.clone() };
        if by_tokens && !has_tokens {
            let option =
                |name| charges.options.get(name).or(self.assumed.options.get(name)).map(String::as_str);
            pictures.tokens.output = count.saturating_mul(image_tokens(option("quality"), option("size")));
            pictures.quantities.insert("image_output".to_owned(), pictures.tokens.output);
        }
        let pictures = pictures.with("requests", 0).with(IMAGES, if by_tokens { 0 } else { count });
        Some((model, self.bill_at(&billed, &pictures)))
    }

    /// The models of the request with their prices.
    fn list_models(&self) -> impl Iterator<Item = (&'a str, &'a Price)> + Clone + use<'a> {
        let others = self.others.iter().map(|(model, price)| (model.as_str(), &**price));
        std::iter::once((self.model, self.price)).chain(others)
    }

    /// A model of the request, at the price of its hold.
    fn price_as_held(&self, (model, price): (&str, &'a Price)) -> BilledPrice<'a> {
        BilledPrice {
            price: Cow::Borrowed(price),
            is_guess: self.plan.resolve(model).is_guess && !is_free(price),
        }
    }

    fn find_most_expensive(&self, used: &Metered) -> BilledPrice<'a> {
        let most_expensive = match self.others {
            [] => None,
            _ => self.list_models().max_by_key(|(_, price)| self.cost_at(price, used)),
        };
        self.price_as_held(most_expensive.unwrap_or((self.model, self.price)))
    }

    /// The price of a model that an answer names. Tries a model of the request with this name, then one of the same
    /// family, then the plan's own price for the name. `None` if neither the request nor the plan knows the model.
    fn price_of(&self, answered: &str) -> Option<BilledPrice<'a>> {
        if answered.is_empty() || (answered == self.model && self.others.is_empty()) {
            return Some(self.price_as_held((self.model, self.price)));
        }
        let resolved = self.plan.resolve(answered);
        let answered = AnsweredModel::new(answered, &resolved);
        self.find_in_request(&answered).or_else(|| {
            Some(BilledPrice { price: Cow::Owned(answered.own_price?.clone()), is_guess: resolved.is_guess })
        })
    }

    /// The price of the main part of an answer that names this model.
    fn price_of_answering(&self, answered: &str, used: &Metered) -> Option<BilledPrice<'a>> {
        if !self.is_final {
            return self.price_of(answered);
        }
        let own = self.price_as_held((self.model, self.price));
        if self.others.is_empty() {
            return Some(own);
        }
        // A further model may have answered, so the price is not final. But if the answer names none of them, listing
        // them must not make the request cheaper.
        let price = self.price_of(answered)?;
        let is_undercut = self.is_replaced_by(answered)
            && self.cost_at(&price.price, used) < self.cost_at(&own.price, used);
        Some(if is_undercut { own } else { price })
    }

    /// Whether an answer names a model that is none of the request's, and that has another price in the plan.
    pub(crate) fn is_replaced_by(&self, answered: &str) -> bool {
        if answered.is_empty() || answered == self.model {
            return false;
        }
        let resolved = self.plan.resolve(answered);
        let answered = AnsweredModel::new(answered, &resolved);
        answered.own_price.is_some_and(|price| !price.charges_as(self.price))
            && self.find_in_request(&answered).is_none()
    }

    /// The model of the request that has this name, or else one of the same family.
    fn find_in_request(&self, answered: &AnsweredModel<'_>) -> Option<BilledPrice<'a>> {
        let AnsweredModel { name: model, family, .. } = *answered;
        self.find_named(model, |forms| forms.contains(model))
            .or_else(|| self.find_named(model, |forms| family.is_some_and(|pattern| forms.fits(pattern))))
    }

    /// The most expensive model of the request whose name `fits`. A request may name both `m:free` and `m`, and the
    /// `model` in the answer does not tell them apart. A dated version with its own price is the last choice, because
    /// the answer would name its date.
    fn find_named(&self, model: &str, fits: impl Fn(&NameForms) -> bool) -> Option<BilledPrice<'a>> {
        let is_other_date = |requested: &str| {
            let has_choice = !self.others.is_empty();
            has_choice && self.plan.resolve(requested).listed.as_deref().and_then(strip_date) == Some(model)
        };
        let fitting = self.list_models().filter(|(requested, _)| fits(&NameForms::new(requested)));
        let best =
            fitting.max_by_key(|(requested, price)| (!is_other_date(requested), sum_token_prices(price)));
        best.map(|named| self.price_as_held(named))
    }
}

/// Keeps the tokens as a record of what was used, at the price 0.
fn waive_tokens(bill: &mut Bill) {
    for item in bill.items.iter_mut().filter(|item| CLASSES.contains(&&*item.name)) {
        item.price = Some(0);
    }
}

/// Notes that the plan has no price for a value of an option, or for a model.
fn mark(bill: &mut Bill, option: &str, value: &str) {
    let name = format!("{option}={value}");
    if !bill.items.iter().any(|item| item.name == name) {
        bill.items.push(BillItem { name: name.into(), quantity: 1, price: None });
    }
}
