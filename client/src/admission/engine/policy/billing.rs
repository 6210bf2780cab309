//! Chooses the price at which a response is billed. A response may name a different model than its request did. That
//! can be another name of the same model, or really another model with its own price.

use holdfast_proto::ledger::plan::{Bill, BillItem, Metered, Price, TokenClasses};
use holdfast_proto::usage::GUESSED_PRICE;

use super::{NameForms, Policy, PriceSource, ResolvedModel, strip_date};

/// What the plan knows of the model that a response names.
pub struct AnsweredModel<'a> {
    /// The requested model is the same model if one of its forms is this name.
    pub name: &'a str,
    /// The requested model also counts as the same if one of its forms matches this pattern.
    pub family: Option<&'a str>,
    /// The price to bill if the two models differ. `None`: the price of the requested model applies anyway.
    pub own_price: Option<&'a Price>,
}

impl<'a> AnsweredModel<'a> {
    pub fn new(answered: &'a str, resolved: &'a ResolvedModel) -> AnsweredModel<'a> {
        // Ignore the default price for unknown models. An unknown name need not be another model: a server may name its
        // model by a file path.
        let is_known = resolved.source != PriceSource::Default;
        AnsweredModel {
            name: resolved.listed.as_deref().or_else(|| strip_date(answered)).unwrap_or(answered),
            family: resolved.key.as_deref().filter(|_| is_known && resolved.listed.is_none()),
            own_price: resolved.price.as_deref().or(resolved.refused_price.as_deref()).filter(|_| is_known),
        }
    }
}

impl ResolvedModel {
    /// Adds the fee of a router to the bill of the model that it has chosen.
    pub fn add_router_fee(&self, bill: &mut Bill, tokens: TokenClasses) {
        if let Some(fee) = self.router_fee {
            let item = BillItem { name: "router_input".into(), quantity: tokens.prompt(), price: Some(fee) };
            bill.add(Bill { items: vec![item], ..Bill::default() }, "");
        }
    }
}

/// The bill of a usage at the most expensive of these upstreams, with a mark if the price is a guess.
pub fn make_bill(price: &Price, is_guess: bool, upstreams: &[String], used: &Metered) -> Bill {
    let mut bill = price.bill_at_dearest(upstreams, used);
    if is_guess && !bill.items.is_empty() {
        bill.items.push(BillItem { name: GUESSED_PRICE.into(), quantity: 1, price: None });
    }
    bill
}

impl Policy {
    /// The bill of a request for one model. `None` if neither that model nor the one of the response has a price.
    pub(crate) fn bill(
        &self,
        requested: &str,
        answered: &str,
        upstream: &str,
        used: &Metered,
    ) -> Option<Bill> {
        let request_model = self.resolve(requested);
        let response_model = self.resolve(answered);
        let AnsweredModel { name, family, own_price } = AnsweredModel::new(answered, &response_model);
        let forms = NameForms::new(requested);
        let is_same_model = forms.contains(name) || family.is_some_and(|pattern| forms.fits(pattern));
        let (price, is_guess) = match request_model.price.as_deref() {
            Some(price) if request_model.is_final || is_same_model || own_price.is_none() => {
                (price, request_model.is_guess)
            }
            _ => (own_price?, response_model.is_guess),
        };
        let mut bill = make_bill(price, is_guess, &[upstream.to_owned()], used);
        request_model.add_router_fee(&mut bill, used.tokens);
        Some(bill)
    }
}
