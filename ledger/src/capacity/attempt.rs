//! Describes one attempt at an upstream. The gateway reserves for it, and the leader's lines judge it in advance. Both make
//! the reserve from this description, so they agree on its quotas and its amounts.

use super::ReserveOptions;
use crate::command::Request;
use crate::ids::{ModelName, RouteName, UpstreamName};
use crate::labels::SentLabels;
use crate::plan::OtherNames;
use crate::unit::{Amounts, Unit};

/// What an attempt asks of the quotas of its upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamAttempt {
    /// Its name in the gateway's configuration.
    pub upstream: UpstreamName,
    /// The name of the request's route in the plan.
    pub route: RouteName,
    /// The provider's model.
    pub model: Option<ModelName>,
    /// The other names of that model.
    pub other_names: OtherNames,
    /// The tokens to hold.
    pub tokens: u64,
}

impl UpstreamAttempt {
    /// The request of the attempt's reserve. `admitted` is the tenant's own request.
    pub fn to_request(&self, admitted: &Request) -> Request {
        Request {
            route: self.route.clone(),
            model: self.model.clone(),
            other_names: self.other_names.clone(),
            region: None,
            labels: SentLabels::NONE,
            amounts: Amounts::NONE.with(Unit::Tokens, self.tokens),
            // With a minimum, the ledger cuts an amount that exceeds the limit's burst, instead of refusing it.
            minimum: Amounts::NONE.with(Unit::Tokens, 1),
            ..admitted.clone()
        }
    }

    /// The options of that reserve.
    pub fn to_options(&self) -> ReserveOptions {
        ReserveOptions { upstream: Some(self.upstream.clone()), full_rate: true, ..ReserveOptions::default() }
    }
}
