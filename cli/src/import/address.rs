//! Reads where a LiteLLM deployment sends its requests, and with which key. It never takes a key, only the name of its variable.
//!
//! What the files do not show for certain is [`Seen::No`]. A guess could send a prompt or a key to the wrong company.

use holdfast_yaml::Node;

use super::models::provider_of;
use super::names::sanitize;
use super::setting::Setting;
use super::target::name_at_provider;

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

/// Providers whose names people also use for other servers with the same API.
const IMITATED: [&str; 2] = ["openai", "anthropic"];

/// The beginnings of providers that are one's own server, and need no key.
const OWN_SERVERS: [&str; 2] = ["ollama", "hosted_vllm"];

/// What people write for a server that needs no key, in lower case.
const NO_KEYS: [&str; 8] = ["", "none", "empty", "dummy", "fake", "fake-key", "not-needed", "ollama"];

const CREDENTIAL: &str = "litellm_credential_name";

/// Words in the settings that tell two servers or accounts apart.
const PLACE_WORDS: [&str; 6] = ["api_base", "base_url", "api_key", CREDENTIAL, "aws_", "vertex_"];

/// A value that the import may not be able to see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen<T> {
    Yes(T),
    /// The text tells such values apart. It may have a secret, so it is never written.
    No(String),
}

/// Where the requests of a deployment go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The provider's name.
    pub provider: String,
    pub url: Seen<String>,
    /// The environment variable with the key. `None`: the server needs no key.
    pub key_variable: Seen<Option<String>>,
}

/// The mappings from which LiteLLM takes a deployment's settings.
struct Sources<'a> {
    /// The named credential, the router's defaults, and the deployment. The first wins.
    layers: Vec<&'a Node>,
    /// Whether the named credential is not in the file. It may replace any setting.
    lacks_credential: bool,
    config: &'a Node,
}

impl<'a> Sources<'a> {
    fn new(params: &'a Node, config: &'a Node) -> Sources<'a> {
        let defaults = config.get("router_settings").and_then(|router| router.get("default_litellm_params"));
        let mut layers = Vec::from_iter(defaults.into_iter().chain([params]));
        let name = layers.iter().find_map(|layer| layer.get_text(CREDENTIAL));
        let mut credentials = config.get("credential_list").map(Node::items).unwrap_or_default().iter();
        let credential =
            credentials.find(|entry| name.is_some() && entry.get_text("credential_name") == name);
        layers.splice(..0, credential.and_then(|credential| credential.get("credential_values")));
        Sources { layers, lacks_credential: name.is_some() && credential.is_none(), config }
    }

    fn get(&self, key: &str) -> Option<&'a str> {
        self.layers.iter().find_map(|layer| layer.get_text(key))
    }

    /// Whether a section of the configuration sets a key that `fits`.
    fn has_global(&self, section: &str, fits: impl Fn(&str) -> bool) -> bool {
        let entries = self.config.get(section).map(Node::entries).unwrap_or_default();
        entries.iter().any(|entry| fits(&entry.key) && !entry.node.is_null())
    }

    /// Whether LiteLLM may take the address and the key from a place that replaces the deployment's own.
    fn is_redirected(&self) -> bool {
        let is_switch = |key: &str| key.eq_ignore_ascii_case("use_litellm_proxy");
        self.lacks_credential
            || self.layers.iter().filter_map(|layer| layer.get("use_litellm_proxy")).any(Node::is_true)
            || ["litellm_settings", "environment_variables"]
                .iter()
                .any(|section| self.has_global(section, is_switch))
    }

    fn describe_place(&self) -> String {
        let entries = self.layers.iter().flat_map(|layer| layer.entries());
        let entries = entries.filter(|entry| PLACE_WORDS.iter().any(|word| entry.key.contains(word)));
        entries.map(|entry| format!("{}={};", entry.key, entry.node.text().unwrap_or_default())).collect()
    }

    fn find_url(&self, provider: &str, model: &str) -> Seen<String> {
        let stated = self.get("base_url").or_else(|| self.get("api_base"));
        if self.is_redirected() || OTHER_APIS.contains(&provider) {
            return Seen::No(self.describe_place());
        }
        if let Some(url) = stated {
            return if is_safe_url(url) { Seen::Yes(url.to_owned()) } else { Seen::No(url.to_owned()) };
        }
        let stem = provider.split('_').next().unwrap_or_default().to_uppercase();
        let is_url_variable = |name: &str| name.starts_with(&stem) && name.contains("_BASE");
        let has_other_default = self.has_global("litellm_settings", |key| key == "api_base")
            || self.has_global("environment_variables", is_url_variable);
        // Such a model works only if LiteLLM's environment has another address.
        let name = name_at_provider(model, provider).unwrap_or_default();
        let is_foreign = IMITATED.contains(&provider)
            && !name.ends_with('*')
            && (provider_of(name) != provider || name.contains("-oss"));
        match find_default_url(provider) {
            Some(url) if !has_other_default && !is_foreign => Seen::Yes(url.to_owned()),
            _ => Seen::No(String::new()),
        }
    }

    fn find_key_variable(&self, provider: &str, url: &Seen<String>) -> Seen<Option<String>> {
        let is_variable = |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let unseen = Seen::No(self.describe_place());
        if self.is_redirected() {
            return unseen;
        }
        if let Some(key) = self.get("api_key") {
            return match key.strip_prefix("os.environ/").filter(is_variable) {
                Some(variable) => Seen::Yes(Some(variable.to_owned())),
                None if NO_KEYS.contains(&key.to_lowercase().as_str()) => Seen::Yes(None),
                None => unseen,
            };
        }
        if self.has_global("litellm_settings", |key| key == "api_key" || key == format!("{provider}_key")) {
            return unseen;
        }
        if OWN_SERVERS.iter().any(|own| provider.starts_with(own)) {
            return Seen::Yes(None);
        }
        // LiteLLM sends a provider's usual key to any address. The gateway sends it only to that provider.
        let domain = find_default_url(provider)
            .map(find_host)
            .or(provider.starts_with("azure").then_some("azure.com"));
        match (url, domain) {
            (Seen::Yes(url), Some(domain))
                if format!(".{}", find_host(url)).ends_with(&format!(".{domain}")) =>
            {
                Seen::Yes(Some(format!("{}_API_KEY", provider.to_uppercase())))
            }
            _ => unseen,
        }
    }
}

fn find_default_url(provider: &str) -> Option<&'static str> {
    PROVIDERS.iter().find(|(name, _)| *name == provider).map(|(_, url)| *url)
}

fn find_host(url: &str) -> &str {
    url.split('/').nth(2).unwrap_or_default()
}

/// Whether a text is a URL that has no place for a secret.
fn is_safe_url(url: &str) -> bool {
    (url.starts_with("http://") || url.starts_with("https://"))
        && url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/._-".contains(&byte))
        && !url.contains("/sk-")
}

impl Address {
    /// Reads the address of a deployment.
    pub fn from_params(provider: &str, params: &Node, config: &Node) -> Address {
        let sources = Sources::new(params, config);
        let url = sources.find_url(provider, params.get_text("model").unwrap_or_default());
        let provider = if provider.is_empty() || provider.starts_with("sk-") { "provider" } else { provider };
        let provider = sanitize(provider, 40).replace(['.', '-'], "_");
        Address { key_variable: sources.find_key_variable(&provider, &url), url, provider }
    }

    /// The region of OpenAI's addresses such as `eu.api.openai.com`.
    pub fn region(&self) -> Option<&str> {
        let Seen::Yes(url) = &self.url else { return None };
        find_host(url).strip_suffix(".api.openai.com")
    }
}
