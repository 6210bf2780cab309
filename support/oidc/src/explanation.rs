//! What a token says, and what each rule finds in it: for the log, and for `holdfast oidc check`.

use std::fmt;

use serde::Serialize;
use serde_json::Value;

use crate::claims::{Claims, EMAIL, find, read_claim_values};
use crate::limits::{SHOWN_CHARS_MAX, SHOWN_VALUES_MAX};
use crate::{Rule, Settings};

/// What the settings make of a token's claims. It proves nothing, and has nothing with which the token could be used.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Explanation {
    /// The claim `oidc.user_claim`, or else `sub`.
    pub who: String,
    /// The claim `iss`.
    pub issuer: String,
    /// The claim `aud`.
    pub audience: Vec<String>,
    /// The names of all claims.
    pub claims: Vec<String>,
    /// One for each of `oidc.rules`.
    pub rules: Vec<Finding>,
}

/// What one rule finds in a token.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// The rule's claim.
    pub claim: String,
    /// The rule's value.
    pub value: String,
    /// Whether the rule applies.
    pub matches: bool,
    /// The values that match, or why none does.
    pub found: String,
}

impl Explanation {
    pub(crate) fn from_claims(claims: &Claims, settings: &Settings) -> Explanation {
        let texts = |name: &str| match find(claims, name) {
            Some(Value::Array(values)) => values
                .iter()
                .filter_map(Value::as_str)
                .take(SHOWN_VALUES_MAX)
                .map(shorten_for_display)
                .collect(),
            value => Vec::from_iter(value.and_then(Value::as_str).map(shorten_for_display)),
        };
        let first = |name: &str| texts(name).into_iter().next();
        Explanation {
            who: first(&settings.user_claim).or_else(|| first("sub")).unwrap_or_default(),
            issuer: first("iss").unwrap_or_default(),
            audience: texts("aud"),
            claims: claims.keys().take(4 * SHOWN_VALUES_MAX).map(|name| shorten_for_display(name)).collect(),
            rules: settings.rules.iter().map(|rule| Finding::from_rule(rule, claims, settings)).collect(),
        }
    }
}

impl Finding {
    fn from_rule(rule: &Rule, claims: &Claims, settings: &Settings) -> Finding {
        let values = Vec::from_iter(read_claim_values(claims, &rule.claim, settings));
        let matching: Vec<String> =
            values.iter().filter(|value| rule.match_value(value).is_some()).cloned().collect();
        let is_left_out = claims.get("_claim_names").is_some_and(|names| names.get(&rule.claim).is_some());
        let has_path =
            |value: &String| value.rsplit_once('/').is_some_and(|(_, last)| rule.match_value(last).is_some());
        let found = match find(claims, &rule.claim) {
            _ if !matching.is_empty() => format!("matches {}", format_list(&matching)),
            None if is_left_out => {
                "the provider has left the claim out, as it does for people in too many groups".to_owned()
            }
            None => {
                "the token has no such claim; check oidc.scopes, and the provider's settings for the ID token"
                    .to_owned()
            }
            Some(_) if rule.claim == EMAIL && values.is_empty() => "the address is not verified".to_owned(),
            Some(_) if values.is_empty() => "the claim has no text".to_owned(),
            Some(_) if values.iter().any(has_path) => {
                format!(
                    "no match in {}; these are paths, so the rule needs the path too",
                    format_list(&values)
                )
            }
            Some(_) => format!("no match in {}", format_list(&values)),
        };
        Finding { claim: rule.claim.clone(), value: rule.value.clone(), matches: !matching.is_empty(), found }
    }
}

/// One line.
impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "iss {}; aud {}; claims {}", self.issuer, self.audience.join(" "), self.claims.join(" "))?;
        for (at, rule) in self.rules.iter().enumerate() {
            write!(f, "; rules[{at}] ({} = {:?}): {}", rule.claim, rule.value, rule.found)?;
        }
        Ok(())
    }
}

/// Short, and without control characters.
fn shorten_for_display(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).flat_map(char::escape_debug).collect()
}

fn format_list(values: &[String]) -> String {
    let first: Vec<String> = values
        .iter()
        .take(SHOWN_VALUES_MAX)
        .map(|value| format!("`{}`", shorten_for_display(value)))
        .collect();
    match values.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
