//! Reads the model's name at the provider of a LiteLLM deployment, and the deployment's share of the traffic.

use std::collections::BTreeMap;

use holdfast_ledger::ids::ModelName;
use holdfast_yaml::{At, Node};

use super::address::Address;
use super::setting::Setting;
use crate::prices::Price;

/// What LiteLLM puts between a provider and a model to choose one of the provider's APIs.
const API_ROUTES: [&str; 4] = ["model_router/", "responses/", "o_series/", "gpt5_series/"];

/// A deployment, as the gateway needs it.
#[derive(Clone, Debug)]
pub struct Target {
    /// The location in the source file.
    pub at: At,
    /// Where its requests go.
    pub address: Address,
    /// The names or patterns that callers send, each with what the provider gets.
    pub names: Vec<(String, String)>,
    /// Its share of its model's requests.
    pub share: Share,
    /// Its prices, by the pattern of the names that callers send.
    pub prices: BTreeMap<String, Price>,
}

/// The name that a provider has for what LiteLLM calls `model`. `None`: it is not in the file.
pub fn name_at_provider<'a>(model: &'a str, provider: &str) -> Option<&'a str> {
    let name = model.strip_prefix(provider).and_then(|rest| rest.strip_prefix('/')).unwrap_or(model);
    let name = API_ROUTES.iter().find_map(|route| name.strip_prefix(route)).unwrap_or(name);
    let is_hidden = model.starts_with("os.environ/") || name.starts_with("sk-");
    Some(name).filter(|name| !is_hidden && (*name == "*" || name.parse::<ModelName>().is_ok()))
}

/// The keys by which LiteLLM shares requests. The first that a model's deployments have counts.
pub const SHARE_KEYS: [&str; 3] = ["weight", "rpm", "tpm"];

/// What a deployment says about its share.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// Deployments of a later order get a request only if the earlier ones fail.
    pub order: Option<u32>,
    /// In the order of [`SHARE_KEYS`].
    pub numbers: [Option<f64>; 3],
}

impl Share {
    /// Reads the parameters of a deployment.
    pub fn from_params(params: &Node) -> Share {
        let number = |key| {
            params.get(key)?.scalar()?.replace('_', "").parse::<f64>().ok().filter(|number| *number >= 0.0)
        };
        Share { order: number("order").map(|order| order as u32), numbers: SHARE_KEYS.map(number) }
    }
}

/// The note for a name that the gateway cannot turn into a provider's.
pub const NO_ALIAS: &str = "gets no alias at the gateway, which needs a whole name and a whole model: write `aliases` for the names that callers send";
