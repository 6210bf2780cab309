//! The upstreams of a gateway that takes the place of LiteLLM. Callers keep their names for the models.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{At, Node};

use super::routing::{self, Share};
use crate::import::models::Group;
use crate::import::names::dashed;
use crate::import::notes::Notes;
use crate::import::setting::Setting;
use crate::show::one_line;

/// Providers that the gateway can call, each with the address that LiteLLM takes if a deployment has none.
const PROVIDERS: [(&str, &str); 13] = [
    ("openai", "https://api.openai.com/v1"),
    ("anthropic", "https://api.anthropic.com"),
    ("gemini", "https://generativelanguage.googleapis.com/v1beta/openai"),
    ("cerebras", "https://api.cerebras.ai/v1"),
    ("deepseek", "https://api.deepseek.com/v1"),
    ("fireworks_ai", "https://api.fireworks.ai/inference/v1"),
    ("groq", "https://api.groq.com/openai/v1"),
    ("mistral", "https://api.mistral.ai/v1"),
    ("ollama", "http://localhost:11434"),
    ("ollama_chat", "http://localhost:11434"),
    ("openrouter", "https://openrouter.ai/api/v1"),
    ("together_ai", "https://api.together.xyz/v1"),
    ("xai", "https://api.x.ai/v1"),
];

/// Providers whose own API the gateway does not speak.
const OTHER_APIS: [&str; 4] = ["bedrock", "bedrock_converse", "sagemaker", "vertex_ai"];

/// What LiteLLM puts between a provider and a model to choose one of the provider's APIs.
const API_ROUTES: [&str; 3] = ["responses/", "o_series/", "gpt5_series/"];

/// Where the requests of a deployment go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    provider: String,
    /// `None`: it is not in the file, or it may hold a secret.
    url: Option<String>,
    /// The environment variable with the key.
    key_variable: Option<String>,
}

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
}

/// The configuration of a gateway.
#[derive(Debug, Default)]
pub struct Upstreams {
    /// The `[[upstreams]]` in TOML. Empty without models.
    pub document: String,
    /// How many names are not those of the provider.
    pub aliases: usize,
    /// How many upstreams have no address yet.
    pub without_address: usize,
}

impl Address {
    /// Reads the address of a deployment. It never takes a key, only the name of its variable.
    pub fn of(provider: &str, params: &Node, config: &Node) -> Address {
        let name = params.word("litellm_credential_name");
        let mut credentials = config.get("credential_list").map(Node::items).unwrap_or_default().iter();
        let shared = credentials.find(|entry| name.is_some() && entry.word("credential_name") == name);
        let word = |key| params.word(key).or_else(|| shared?.get("credential_values")?.word(key));
        let usual = PROVIDERS.iter().find(|(name, _)| *name == provider).map(|(_, url)| *url);
        let is_plain = |url: &&str| {
            (url.starts_with("http://") || url.starts_with("https://"))
                && url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/._-".contains(&byte))
                && !url.contains("/sk-")
        };
        let url = word("api_base").map_or(usual, |url| Some(url).filter(is_plain));
        let is_variable = |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let named = word("api_key").and_then(|key| key.strip_prefix("os.environ/")).filter(is_variable);
        let provider = if provider.is_empty() || provider.starts_with("sk-") { "provider" } else { provider };
        let provider = dashed(provider, 40).replace(['.', '-'], "_");
        let needs_key = word("api_key").is_some()
            || !["ollama", "hosted_vllm"].iter().any(|own| provider.starts_with(own));
        Address {
            url: url.filter(|_| !OTHER_APIS.contains(&provider.as_str())).map(str::to_owned),
            key_variable: named
                .map(str::to_owned)
                .or(needs_key.then(|| format!("{}_API_KEY", provider.to_uppercase()))),
            provider,
        }
    }

    /// The region of OpenAI's addresses such as `eu.api.openai.com`.
    pub fn region(&self) -> Option<&str> {
        Some(self.url.as_deref()?.strip_prefix("https://")?.split_once(".api.openai.com")?.0)
    }
}

/// The name that a provider has for what LiteLLM calls `model`. `None`: it is not in the file.
pub fn name_at_provider<'a>(model: &'a str, provider: &str) -> Option<&'a str> {
    let name = model.strip_prefix(provider).and_then(|rest| rest.strip_prefix('/')).unwrap_or(model);
    let name = API_ROUTES.iter().find_map(|route| name.strip_prefix(route)).unwrap_or(name);
    let is_hidden = model.starts_with("os.environ/") || name.starts_with("sk-");
    Some(name).filter(|name| !is_hidden && (*name == "*" || name.parse::<ModelName>().is_ok()))
}

struct Upstream<'a> {
    target: &'a Target,
    /// What it takes, each with what it sends.
    names: BTreeMap<String, String>,
    /// `None`: none of its models has another deployment.
    weight: Option<u32>,
}

/// Writes an upstream for each address. It gets several if a name has several models there, or if its models have different weights.
pub fn write(source: &str, config: &Node, groups: &[Group], notes: &mut Notes) -> Upstreams {
    let mut upstreams: Vec<Upstream<'_>> = Vec::new();
    for group in groups {
        for (target, weight) in routing::weighted(&group.targets) {
            let own = target.names.iter().find(|(name, _)| *name == group.name && !name.ends_with('*'));
            let mut names = target.names.clone();
            for alias in &group.aliases {
                match own.filter(|_| !alias.contains(['*', '\\'])) {
                    Some((_, model)) => names.push((alias.clone(), model.clone())),
                    None => notes.add(&target.at, format!("model {alias}"), NO_ALIAS),
                }
            }
            for (name, model) in names {
                let fits = |known: &Upstream<'_>| {
                    known.target.address == target.address
                        && (weight.is_none() || known.weight.is_none() || known.weight == weight)
                        && known.names.get(&name).is_none_or(|known| *known == model)
                };
                let place = upstreams.iter().position(fits).unwrap_or_else(|| {
                    upstreams.push(Upstream { target, names: BTreeMap::new(), weight });
                    upstreams.len() - 1
                });
                upstreams[place].names.insert(name, model);
                upstreams[place].weight = weight.or(upstreams[place].weight);
            }
        }
    }
    // The gateway takes the first upstream that fits, and LiteLLM a whole name before a wildcard. Spare deployments come last.
    upstreams.sort_by_key(|upstream| {
        (upstream.names.keys().any(|name| name.ends_with('*')), upstream.weight == Some(0))
    });
    let aliases = upstreams.iter().flat_map(|upstream| &upstream.names).filter(|(name, model)| name != model);
    let mut found = Upstreams {
        aliases: aliases.map(|(name, _)| name).collect::<BTreeSet<_>>().len(),
        ..Upstreams::default()
    };
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for upstream in &upstreams {
        let count = counts.entry(&upstream.target.address.provider).or_default();
        *count += 1;
        found.document += &upstream.write(*count);
        found.without_address += usize::from(upstream.target.address.url.is_none());
    }
    let takes = |known: &String, name: &str| {
        known.strip_suffix('*').map_or(known == name, |beginning| name.starts_with(beginning))
    };
    let is_served = |name: &str| {
        upstreams.iter().flat_map(|upstream| upstream.names.keys()).any(|known| takes(known, name))
    };
    found.document += &routing::fallbacks(
        config,
        groups,
        |name| name.parse::<ModelName>().is_ok() && is_served(name),
        notes,
    );
    if !upstreams.is_empty() {
        let head = format!("# The models of {}, imported by `holdfast import litellm`.\n", one_line(source));
        found.document.insert_str(0, &head);
    }
    found
}

/// The note for a name that the gateway cannot turn into a provider's.
pub const NO_ALIAS: &str = "gets no alias at the gateway, which needs a whole name and a whole model: write `aliases` for the names that callers send";

impl Upstream<'_> {
    /// `number`: its place among those of its provider.
    fn write(&self, number: usize) -> String {
        let Address { provider, url, key_variable } = &self.target.address;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let host = format!("{}-{number}", provider.replace('_', "-").trim_matches('-'));
        let name = if number == 1 { host.trim_end_matches("-1") } else { &host };
        let at = one_line(&self.target.at.to_string());
        let mut text = format!("\n[[upstreams]] # {at}\nname = {}\n", quoted(name));
        text += &match url {
            Some(url) => format!("url = {}\n", quoted(url)),
            None => format!(
                "url = \"https://{name}.internal\" # CHANGE THIS to an address with the API of OpenAI\n"
            ),
        };
        text.extend(self.weight.filter(|weight| *weight > 0).map(|weight| format!("weight = {weight}\n")));
        if provider == "anthropic" {
            text += "dialect = \"both\"\n";
        }
        text += &key_variable
            .as_ref()
            .map_or_else(String::new, |name| format!("api_key_env = {}\n", quoted(name)));
        // Without `models`, callers could use every model of the provider.
        let pattern = |name: &String| match name.strip_suffix('*') {
            Some(beginning) => quoted(&format!("{}*", pattern_of(beginning))),
            None => quoted(&pattern_of(name)),
        };
        text += &format!("models = [{}]\n", self.names.keys().map(pattern).collect::<Vec<_>>().join(", "));
        let aliases = self.names.iter().filter(|(name, model)| name != model);
        let aliases: String =
            aliases.map(|(name, model)| format!("{} = {}\n", quoted(name), quoted(model))).collect();
        if aliases.is_empty() { text } else { format!("{text}[upstreams.aliases]\n{aliases}") }
    }
}
