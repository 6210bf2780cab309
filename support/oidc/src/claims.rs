//! Applies the configured rules to the claims of a verified SSO token. The result is a `Person`, with a user name,
//! tenants, labels and a role.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::ledger::Labels;
use holdfast_proto::ledger::ids::{IdError, TenantId, UserId};
use holdfast_proto::spelling::Spelling;
use serde_json::{Map, Value};

use crate::{Leads, Person, Rule, Settings, TokenError, actor_name};

pub(crate) type Claims = Map<String, Value>;

/// Stands for the text that the `*` of a rule's value has matched.
pub(crate) const CAPTURE: &str = "$1";

pub(crate) const EMAIL: &str = "email";
pub(crate) const NAME: &str = "name";
const VERIFIED: &str = "email_verified";

/// The person that results from applying the rules to the claims. The rules may give this person no access at all.
pub(crate) fn read_person(
    claims: &Claims,
    settings: &Settings,
    spelling: Spelling,
) -> Result<Person, TokenError> {
    let user = spelling.user(read_user(claims, settings)?);

    // Collect what the matching rules give. For a label the first value wins, and for the role the highest.
    let mut teams = Vec::new();
    let mut role = None;
    let mut leads = Leads::default();
    let mut labels = BTreeMap::new();
    for rule in &settings.rules {
        // An invalid name refuses the token. Skipping it could give the person another tenant, or free them from a
        // label's limit.
        let invalid_name_error =
            |error: IdError| TokenError::Claim(rule.claim.clone(), format!("gives a name that {error}"));
        for value in read_claim_values(claims, &rule.claim, settings) {
            let Some(matched) = rule.match_value(&value) else { continue };
            let substitute_capture = |template: &str| template.replace(CAPTURE, matched);
            if !rule.tenant.is_empty() {
                add_team(&mut teams, &substitute_capture(&rule.tenant)).map_err(invalid_name_error)?;
            }
            for (name, template) in &rule.labels {
                labels.entry(name).or_insert_with(|| substitute_capture(template));
            }
            role = role.max(rule.role());
            if !rule.leads_tenant.is_empty() {
                leads.tenants.insert(
                    TenantId::new(substitute_capture(&rule.leads_tenant)).map_err(invalid_name_error)?,
                );
            }
            leads.groups.extend(
                rule.leads_group
                    .split_once('=')
                    .map(|(name, template)| (name.to_owned(), substitute_capture(template))),
            );
        }
    }

    // Add the display name and the times, which need no rule. A token has its times in seconds.
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let time_ms = |name: &str| Some((claims.get(name)?.as_f64()? as u64).saturating_mul(1_000));
    Ok(Person {
        name: actor_name(&user)
            .map_err(|error| TokenError::Claim(settings.user_claim.clone(), error.to_string()))?,
        user,
        display_name: text(NAME).map(|name| name.chars().take(128).collect()),
        tenant: teams.first().cloned(),
        teams,
        labels: Labels::new(labels).map_err(|error| TokenError::Labels(error.to_string()))?,
        role,
        leads,
        expires_at_ms: time_ms("exp").unwrap_or_default(),
        issued_at_ms: time_ms("iat"),
        is_frozen: false,
    })
}

/// Adds a team, unless it is there already. The first team is the tenant that pays, so its name must be valid. Invalid
/// names of later teams are skipped.
fn add_team(teams: &mut Vec<TenantId>, name: &str) -> Result<(), IdError> {
    match TenantId::new(name) {
        Ok(team) if !teams.contains(&team) => teams.push(team),
        Err(error) if teams.is_empty() => return Err(error),
        _ => {}
    }
    Ok(())
}

fn read_user(claims: &Claims, settings: &Settings) -> Result<UserId, TokenError> {
    let claim = settings.user_claim.as_str();
    let mut values = read_claim_values(claims, claim, settings).into_iter();
    let problem = match (values.next(), values.next()) {
        (Some(name), None) => {
            return UserId::new(name).map_err(|error| TokenError::Claim(claim.into(), error.to_string()));
        }
        (Some(_), Some(_)) => "has several values, so it cannot name the user",
        (None, _) if claim == EMAIL && claims.contains_key(EMAIL) => {
            if claims.contains_key(VERIFIED) {
                "is not verified: `email_verified` is not true"
            } else {
                "is not verified: `email_verified` is missing (oidc.trust_email)"
            }
        }
        (None, _) => "is missing, and it names the user (oidc.user_claim)",
    };
    Err(TokenError::Claim(claim.into(), problem.into()))
}

/// The values of a claim as texts. They are sorted, since a provider may list groups in another order each time.
pub(crate) fn read_claim_values(claims: &Claims, name: &str, settings: &Settings) -> BTreeSet<String> {
    // At many providers, people can enter any address.
    let is_verified = || claims.get(VERIFIED).map_or(settings.trust_email, |is| *is == true || *is == "true");
    let text = |value: &Value| match value {
        // Another spelling of an address must not have a budget of its own.
        Value::String(address) if name == EMAIL => is_verified().then(|| address.to_ascii_lowercase()),
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    match find(claims, name) {
        Some(Value::Array(values)) => values.iter().filter_map(text).collect(),
        value => value.and_then(text).into_iter().collect(),
    }
}

/// A claim by its name, or by the names that lead to it with dots between them. Each of these names may have dots itself.
pub(crate) fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    let within = |(dot, _)| find(claims.get(&name[..dot])?.as_object()?, &name[dot + 1..]);
    claims.get(name).or_else(|| name.rmatch_indices('.').find_map(within))
}

impl Rule {
    /// The text that the `*` matches, which is at least one character. `None`: the rule is not for this value.
    pub(crate) fn match_value<'a>(&self, value: &'a str) -> Option<&'a str> {
        // An empty `value` works like a single `*`.
        match self.value.split_once('*').or(self.value.is_empty().then_some(("", ""))) {
            Some((before, after)) => {
                value.strip_prefix(before)?.strip_suffix(after).filter(|text| !text.is_empty())
            }
            None => (self.value == value).then_some(""),
        }
    }
}
