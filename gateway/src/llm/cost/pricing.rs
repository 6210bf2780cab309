//! Finds the price of each model that has worked on a request, and adds up their bills.

use std::sync::Arc;

use holdfast_client::admission::parts::policy::{Aliases, undated};
use holdfast_proto::ledger::plan::{
    Bill, BillItem, Metered, Price, PriceBook, TOKENS_PER_PRICE, TokenClasses, UnknownPrice, pattern_matches,
    pattern_of,
};
use holdfast_proto::usage::GUESSED_PRICE;

use super::{Asked, Charges, IMAGE_MODEL, IMAGE_MODEL_DEFAULT, IMAGES};
use crate::llm::answer::{AnswerNames, read_named_answer};
use crate::llm::media::image_tokens;
use crate::llm::usage::without;
use crate::llm::{Body, Form};

/// Options that change a provider's prices, and their values that do not.
const PRICED_OPTIONS: [&str; 3] = ["service_tier", "speed", "inference_geo"];
const USUAL_VALUES: [&str; 9] =
    ["", "auto", "default", "standard", "standard_only", "on_demand", "scale", "global", "not_available"];

/// The prices that one request may have.
#[derive(Clone, Copy)]
pub(crate) struct Pricing<'a> {
    /// `None`: the gateway does not know the plan.
    pub(crate) book: Option<&'a PriceBook>,
    /// The model of the request, and its price.
    pub(crate) model: &'a str,
    pub(crate) price: &'a Price,
    /// The other models that the request names.
    pub(crate) others: &'a [(String, Arc<Price>)],
    /// See [`Asked::assumed`].
    pub(crate) assumed: &'a Metered,
    /// The prices of the book that are guesses.
    pub(crate) guesses: &'a [Arc<Price>],
}

/// Whether a price says what this value of an option costs, or need not say it.
pub(crate) fn is_priced_option(price: &Price, option: &str, value: &str) -> bool {
    !PRICED_OPTIONS.contains(&option) || USUAL_VALUES.contains(&value) || price.knows(option, value)
}

/// The prices that are guesses: that for unknown models, and those under these keys. Nobody guesses that a model is free.
pub(crate) fn guesses_in(book: &PriceBook, keys: &[String]) -> Vec<Arc<Price>> {
    let unknown = match &book.unknown {
        UnknownPrice::Ceiling(price) => Some(price),
        UnknownPrice::Refuse => None,
    };
    let all = keys.iter().filter_map(|key| book.models.get(key)).chain(unknown);
    all.filter(|price| price.input > 0 || price.output > 0).cloned().collect()
}

/// What a gateway books for a whole answer to a request. `None`: the model has no price, or the answer reports no usage.
pub fn bill_of_answer(
    book: &PriceBook,
    form: Form,
    model: &str,
    request: &Body,
    answer: &[u8],
) -> Option<Bill> {
    let (answer, names) = read_named_answer(form, answer);
    let price_of = |model: &str| Aliases::default().price(book, model);
    let priced = |model: String| price_of(&model).cloned().map(|price| (model, price));
    let others: Vec<_> = request.other_models().into_iter().filter_map(priced).collect();
    let assumed = Asked::of(request).assumed;
    let (price, guesses) = (price_of(model)?, guesses_in(book, &[]));
    let pricing =
        Pricing { book: Some(book), model, price, others: &others, assumed: &assumed, guesses: &guesses };
    Some(pricing.bill(answer.usage?.classes, &names, false))
}

/// Whether a name in a request is the model of an answer, with a reseller's prefix or a variant such as `:free`.
fn is_form_of(asked: &str, answered: &str) -> bool {
    let plain = asked.rsplit_once(':').map_or(asked, |(plain, _)| plain);
    let is_end =
        |name: &str| name.strip_suffix(answered).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
    is_end(asked) || is_end(plain)
}

impl<'a> Pricing<'a> {
    /// What a hold pays for: the dearest model that may answer, with or without the options that were asked for.
    pub(crate) fn most(&self, used: &Metered) -> u64 {
        let plain = Metered { options: Default::default(), ..used.clone() };
        let variants = || std::iter::once(used).chain((!used.options.is_empty()).then_some(&plain));
        let costs = self.named().flat_map(|(_, price)| variants().map(|used| price.bill(used).cost()));
        // The answer may have any number of pictures. The hold pays for one.
        let pictures = || self.pictures(&Charges::default(), &mut used.clone());
        let has_tool = used.quantities.contains_key(IMAGES) && !self.price.names(IMAGES);
        let pictures = has_tool.then(pictures).flatten().map_or(0, |(_, bill)| bill.cost());
        costs.max().unwrap_or(0).saturating_add(pictures)
    }

    /// Whether a quantity has a price. That of pictures may be the one of the tool's model.
    pub(crate) fn has_price_of(&self, quantity: &str) -> bool {
        self.price.names(quantity) || (quantity == IMAGES && self.picture_model().is_some())
    }

    fn picture_model(&self) -> Option<(&'a str, &'a Price)> {
        let model = self.assumed.options.get(IMAGE_MODEL).map_or(IMAGE_MODEL_DEFAULT, String::as_str);
        self.named().find(|(name, _)| *name == model).or_else(|| Some((model, self.listed(model)?)))
    }

    /// The bill of an answer with these tokens in all. `is_cut`: the answer ended before it could say which models have worked.
    pub(crate) fn bill(&self, tokens: TokenClasses, names: &AnswerNames, is_cut: bool) -> Bill {
        let charges = &names.charges;
        let own = charges.attempts.iter().fold(tokens, |rest, attempt| without(rest, attempt.tokens));
        let mut used = Metered { tokens: own, options: charges.options.clone(), ..self.assumed.clone() };
        used.quantities.extend(charges.counted.clone());
        used.quantities.extend(charges.quantities.clone());

        let answering = self.price_of(&names.model).filter(|_| !is_cut || self.others.is_empty());
        let main = answering.unwrap_or_else(|| self.dearest(&used));
        let named = charges.numbers.iter().filter(|(path, _)| main.names(path));
        used.quantities.extend(named.map(|(path, number)| (path.clone(), *number)));
        let pictures = if main.names(IMAGES) { None } else { self.pictures(charges, &mut used) };
        let mut bill = self.bill_at(main, &used);
        if answering.is_none() && !is_cut && !self.others.is_empty() {
            mark(&mut bill, "model", &names.model);
        }
        for attempt in &charges.attempts {
            let model = attempt.model.as_deref().unwrap_or(&names.model);
            let part =
                Metered { tokens: attempt.tokens, options: charges.options.clone(), ..Metered::default() };
            let part = part.with("requests", 0);
            let known = if model == names.model { Some(main) } else { self.price_of(model) };
            let ceiling = || Some(&**self.book?.price(model)?);
            bill.add(
                self.bill_at(known.or_else(ceiling).unwrap_or_else(|| self.dearest(&part)), &part),
                model,
            );
            if known.is_none() {
                mark(&mut bill, "model", model);
            }
        }
        if let Some((model, pictures)) = pictures {
            bill.add(pictures, model);
        }
        for (option, value) in self.options_with(&used.options) {
            if !is_priced_option(main, &option, &value) {
                mark(&mut bill, &option, &value);
            }
        }
        bill
    }

    /// A bill with the cost that the provider reports. Tokens and fees stay as a record of what was used.
    pub(crate) fn as_reported(mut bill: Bill, names: &AnswerNames) -> Bill {
        if let Some(quantity) = names.charges.reported {
            bill.items.retain(|item| !item.name.contains('='));
            bill.items.iter_mut().for_each(|item| item.price = Some(0));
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
    pub(crate) fn tokens_apart(names: &AnswerNames) -> u64 {
        names.charges.pictures.tokens.total()
    }

    /// Whether a price of the book is a guess. A model's own price may have the same figures.
    pub(crate) fn is_guess(&self, price: &Price) -> bool {
        self.guesses.iter().any(|guess| std::ptr::eq(&**guess, price))
    }

    /// The bill of a usage at a price, with a mark if the price is a guess.
    pub(crate) fn marked(&self, price: &Price, used: &Metered) -> Bill {
        let mut bill = price.bill(used);
        if self.is_guess(price) && !bill.items.is_empty() {
            bill.items.push(BillItem { name: GUESSED_PRICE.into(), quantity: 1, price: None });
        }
        bill
    }

    /// A provider may ignore an option. So one that only the request names counts if it raises the cost, and never lowers it.
    fn bill_at(&self, price: &Price, used: &Metered) -> Bill {
        let mut used = used.clone();
        used.options.entry("search_context_size".to_owned()).or_insert_with(|| "medium".to_owned());
        let mut bill = self.marked(price, &used);
        for (option, value) in &self.assumed.options {
            // No answer names the size of a search, and every provider that has it follows the request.
            let is_followed = option == "search_context_size";
            if is_followed || !used.options.contains_key(option) {
                let with = used.clone().with_option(option, value);
                let other = self.marked(price, &with);
                if is_followed || other.cost() > bill.cost() {
                    (used, bill) = (with, other);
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
    fn pictures(&self, charges: &Charges, used: &mut Metered) -> Option<(&'a str, Bill)> {
        let has_tokens = charges.pictures.tokens.total() > 0;
        let count = used.quantities.get(IMAGES).copied().or(has_tokens.then_some(1))?;
        used.quantities.insert(IMAGES.to_owned(), count);
        let (model, price) = self.picture_model()?;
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
        Some((model, self.bill_at(price, &pictures)))
    }

    /// The models of the request with their prices.
    fn named(&self) -> impl Iterator<Item = (&'a str, &'a Price)> + Clone + use<'a> {
        let others = self.others.iter().map(|(model, price)| (model.as_str(), &**price));
        std::iter::once((self.model, self.price)).chain(others)
    }

    fn dearest(&self, used: &Metered) -> &'a Price {
        if self.others.is_empty() {
            return self.price;
        }
        self.named().map(|(_, price)| price).max_by_key(|price| price.bill(used).cost()).unwrap_or(self.price)
    }

    /// The price of a model that an answer names. `None`: neither the request nor the plan knows it.
    fn price_of(&self, answered: &str) -> Option<&'a Price> {
        if answered.is_empty() {
            return Some(self.price);
        }
        let find = |fits: &dyn Fn(&str) -> bool| {
            // A request may name both `m:free` and `m`, and the answer does not tell them apart.
            let fitting = self.named().filter(|(asked, _)| fits(asked)).map(|(_, price)| price);
            fitting.max_by_key(|price| price.input.saturating_add(price.output))
        };
        let exact = || Some(&**self.book?.models.get(&*pattern_of(answered))?);
        find(&|asked| is_form_of(asked, answered))
            .or_else(exact)
            .or_else(|| find(&|asked| is_form_of(asked.trim_end_matches("-latest"), undated(answered))))
            .or_else(|| self.listed(answered))
    }

    /// The price that the plan has for a model by its name. A server may call its model by the path of a file, so the price for all
    /// other models is not meant.
    fn listed(&self, model: &str) -> Option<&'a Price> {
        let models = &self.book?.models;
        let exact = [model, undated(model)].into_iter().find_map(|name| models.get(&*pattern_of(name)));
        let fitting =
            || models.iter().filter(|(pattern, _)| *pattern != "*" && pattern_matches(pattern, model));
        exact.or_else(|| Some(fitting().max_by_key(|(pattern, _)| pattern.len())?.1)).map(|price| &**price)
    }
}

/// Notes that the plan has no price for a value of an option, or for a model.
fn mark(bill: &mut Bill, option: &str, value: &str) {
    let name = format!("{option}={value}");
    if !bill.items.iter().any(|item| item.name == name) {
        bill.items.push(BillItem { name: name.into(), quantity: 1, price: None });
    }
}
