//! The table `[oidc]` of a node's and of a gateway's configuration.
//!
//! It configures single sign-on by OpenID Connect. A token *counts* if it is accepted.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use holdfast_config::Findings;
use holdfast_proto::access::Role;
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::labels::{KEY, Labels};
use holdfast_proto::spelling::Spelling;
use hyper::Uri;
use serde::{Deserialize, Serialize};

use crate::claims::CAPTURE;
use crate::keys::ALGORITHMS;

/// The identity provider whose tokens are credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Settings {
    /// The provider, exactly as the claim `iss` of its tokens names it. Empty: no tokens count.
    pub issuer: String,
    /// The audiences whose tokens count, besides `client_id`.
    pub audience: Vec<String>,
    /// The algorithms whose signatures count.
    pub algorithms: Vec<String>,
    /// A file with the provider's public keys (JWKS). Empty: the provider is asked for them.
    pub keys_file: PathBuf,
    /// The console's name at the provider. Empty: the console has no sign-in by the provider.
    pub client_id: String,
    /// The environment variable with the console's secret at the provider. Empty: it has none.
    pub client_secret_env: String,
    /// What the console asks the provider for.
    pub scopes: Vec<String>,
    /// The address of the gateway in browsers, such as `https://llm.my.internal`. Empty: each request tells it.
    pub gateway_url: String,
    /// The claim with the name of the user.
    pub user_claim: String,
    /// Whether the claim `email` counts in a token that has no `email_verified`.
    pub trust_email: bool,
    /// What claims give a person.
    pub rules: Vec<Rule>,
    /// Most days for which a member or a lead can make a key.
    pub key_days_max: u32,
    /// Most keys that members and leads can make for one user.
    pub keys_max: u32,
    /// A member's keys pause if the member has not signed in for so many days. 0: never.
    pub key_idle_days: u32,
    /// Whether somebody in several teams chooses the team that pays for each key.
    pub choose_tenant: bool,
}

/// What a person gets if a claim has a value. In what it gives, `$1` stands for the text that the `*` of `value` has matched.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Rule {
    /// The claim. `a.b` is the claim of this name, or else `b` within `a`.
    pub claim: String,
    /// Its value, or one of its values, with at most one `*`. Empty: any.
    pub value: String,
    /// The tenant that pays for the person. The first rule that gives one counts.
    pub tenant: String,
    /// Labels of the person's requests and keys. For each label, the first rule that gives it counts.
    pub labels: BTreeMap<String, String>,
    /// `observer`, `operator` or `admin`. The highest counts.
    pub role: String,
    /// A tenant that the person leads.
    pub leads_tenant: String,
    /// `LABEL=VALUE`: the person leads all tenants that have this label.
    pub leads_group: String,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            issuer: String::new(),
            audience: Vec::new(),
            algorithms: vec!["RS256".into(), "ES256".into()],
            keys_file: PathBuf::new(),
            client_id: String::new(),
            client_secret_env: String::new(),
            scopes: vec!["openid".into(), "profile".into(), "email".into()],
            gateway_url: String::new(),
            user_claim: "sub".into(),
            trust_email: false,
            rules: Vec::new(),
            key_days_max: 90,
            keys_max: 20,
            key_idle_days: 0,
            choose_tenant: false,
        }
    }
}

impl Settings {
    /// See [`holdfast_config::Configuration::sample`].
    pub fn sample() -> Settings {
        let rule = Rule { labels: BTreeMap::from([("*".into(), CAPTURE.into())]), ..Rule::default() };
        Settings { audience: vec!["holdfast".into()], rules: vec![rule], ..Settings::default() }
    }

    /// Whether tokens count.
    pub fn is_on(&self) -> bool {
        !self.issuer.is_empty()
    }

    /// All audiences whose tokens count.
    pub(crate) fn audiences(&self) -> Vec<&str> {
        self.audience
            .iter()
            .chain([&self.client_id])
            .map(String::as_str)
            .filter(|name| !name.is_empty())
            .collect()
    }

    /// Reports if the names in tokens cannot have this spelling.
    pub fn check_spelling(&self, spelling: Spelling, findings: &mut Findings) {
        if self.is_on() && self.user_claim == "sub" && spelling == Spelling::LowerCase {
            findings.say(
                "oidc.user_claim",
                "is sub, where capitals can tell two people apart; name another claim, such as email, or set access.lower_case_users to false",
            );
        }
    }

    /// Reports every value that is wrong.
    pub fn check(&self, findings: &mut Findings) {
        let mut say = |key: &str, problem: &str| findings.say(&format!("oidc.{key}"), problem);
        self.check_gateway_url(&mut say);
        if !self.is_on() {
            // Without an issuer, only `gateway_url` may be set.
            if *self != (Settings { gateway_url: self.gateway_url.clone(), ..Settings::default() }) {
                say(
                    "issuer",
                    "is missing; write the address of the provider, as the claim `iss` of its tokens has it",
                );
            }
            return;
        }
        self.check_provider_and_tokens(&mut say);
        if self.key_days_max == 0 {
            say("key_days_max", "is 0; must be at least 1. To allow no keys, set oidc.keys_max to 0");
        }
        if self.rules.is_empty() {
            say(
                "rules",
                "is empty, so no token would give anything; add [[oidc.rules]] with a claim and a tenant",
            );
        }
        for (index, rule) in self.rules.iter().enumerate() {
            rule.check(&mut |key, problem| say(&format!("rules[{index}]{key}"), problem));
        }
    }

    fn check_gateway_url(&self, say: &mut dyn FnMut(&str, &str)) {
        let url = self.gateway_url.trim_end_matches('/');
        // The path begins at the third slash, after the two of `https://`.
        let path = url.match_indices('/').nth(2).map_or("", |(at, _)| &url[at..]);
        let is_valid_url = is_safe_address(url) && is_prefix(path) && !path.ends_with("/console");
        if !(url.is_empty() || is_valid_url) {
            say(
                "gateway_url",
                "must be like https://llm.my.internal or https://my.internal/llm, without /console (http:// only on this machine)",
            );
        }
    }

    fn check_provider_and_tokens(&self, say: &mut dyn FnMut(&str, &str)) {
        let calls_provider = self.keys_file.as_os_str().is_empty() || !self.client_id.is_empty();
        if calls_provider && !is_safe_address(&self.issuer) {
            say("issuer", "must be an address that begins with https:// (http:// only on this machine)");
        }
        if self.audiences().is_empty() {
            say(
                "audience",
                "is missing, and so is oidc.client_id; without one, tokens for other programs would count",
            );
        }
        let is_known = |name: &String| ALGORITHMS.iter().any(|(known, _)| known == name);
        if self.algorithms.is_empty() || !self.algorithms.iter().all(is_known) {
            say("algorithms", &format!("must be some of {}", ALGORITHMS.map(|(name, _)| name).join(", ")));
        }
        if !self.scopes.iter().any(|scope| scope == "openid") {
            say("scopes", "must have openid");
        }
        if self.user_claim.is_empty() {
            say("user_claim", "is empty; write the name of a claim, such as sub or email");
        }
    }
}

impl Rule {
    /// `None`: it gives no role, or a wrong one.
    pub(crate) fn role(&self) -> Option<Role> {
        [Role::Observer, Role::Operator, Role::Admin].into_iter().find(|role| role.as_str() == self.role)
    }

    fn check(&self, say: &mut dyn FnMut(&str, &str)) {
        if self.claim.is_empty() {
            say(".claim", "is missing; write the name of a claim, such as groups");
        }
        if self.value.matches('*').count() > 1 {
            say(".value", "has more than one *");
        }
        if *self == (Rule { claim: self.claim.clone(), value: self.value.clone(), ..Rule::default() }) {
            say("", "gives nothing; add tenant, labels, role, leads_tenant or leads_group");
        }
        if !self.role.is_empty() && self.role().is_none() {
            say(
                ".role",
                "must be observer, operator or admin. For a member write `tenant`, for a lead `leads_tenant`",
            );
        }
        if !self.role.is_empty() && self.value.is_empty() {
            say(
                ".value",
                "is missing, so everybody with the claim would get the role; if you want that, write \"*\"",
            );
        }
        self.check_templates(say);
    }

    /// Checks the tenants, labels and group that the rule gives. Each is a template, which may contain `$1`.
    fn check_templates(&self, say: &mut dyn FnMut(&str, &str)) {
        let mut check = |key: &str, template: &str, problem: Option<String>| {
            if template.contains(CAPTURE) && !(self.value.is_empty() || self.value.contains('*')) {
                say(key, "has $1, but `value` has no *");
            } else if template.contains('*') {
                say(
                    key,
                    "has a *, which is no pattern here; write $1 for the text that the * of `value` has matched",
                );
            } else if let Some(problem) = problem {
                say(key, &problem);
            }
        };
        for (key, tenant) in [(".tenant", &self.tenant), (".leads_tenant", &self.leads_tenant)] {
            let problem = if tenant.is_empty() { None } else { TenantId::new(tenant).err() };
            check(key, tenant, problem.map(|error| error.to_string()));
        }
        let label_problem = |name: &str, value: &str| match name {
            KEY => Some(format!("names the label {KEY}, which only the name of a key can be")),
            _ => Labels::new([(name, value)]).err().map(|error| format!("is wrong: {error}")),
        };
        for (name, value) in &self.labels {
            check(&format!(".labels.{name}"), value, label_problem(name, value));
        }
        let problem = match self.leads_group.split_once('=') {
            Some((name, value)) => label_problem(name, value),
            None if self.leads_group.is_empty() => None,
            None => Some("must be LABEL=VALUE, such as department=$1".to_owned()),
        };
        check(".leads_group", &self.leads_group, problem);
    }
}

/// Whether nobody on the way to this address can read or change what is sent.
pub(crate) fn is_safe_address(address: &str) -> bool {
    let Ok(uri) = address.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    !host.is_empty() && (uri.scheme_str() == Some("https") || uri.scheme_str() == Some("http") && is_local)
}

/// Whether a text is empty, or a plain path below which a proxy may serve the gateway, such as `/llm`.
pub fn is_prefix(path: &str) -> bool {
    let is_plain = |segment: &str| {
        segment.starts_with(|first| first != '.')
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte))
    };
    path.is_empty() || path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain))
}
