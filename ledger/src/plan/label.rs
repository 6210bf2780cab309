//! The declarations of labels in a plan, and the check of a request's labels against them. Each label has a *source*:
//! the tenant, the credential or the caller.

use std::collections::{BTreeMap, BTreeSet};

use super::matching::part_matches;
use super::parse::did_you_mean;
use crate::ids::{TenantId, TierId};
use crate::labels::{KEY, Labels, SentLabels};
use crate::plan::Plan;

/// The header in which a caller can send any of its labels to a gateway.
pub const LABELS_HEADER: &str = "x-holdfast-labels";

/// Values of a list that an error names.
const VALUES_SHOWN_MAX: usize = 8;

/// A label of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// Where its value comes from.
    pub source: LabelSource,
    /// For a caller's label: the headers that a gateway reads, in lower case. The first that a request has counts.
    pub headers: Vec<String>,
    /// Whether a request without it is refused.
    pub required: bool,
    /// The only values that it may have. Empty: any.
    pub values: BTreeSet<String>,
    /// How long a value must be unused until it ends, ms; `None`: it never ends.
    pub idle_ms: Option<u64>,
    /// Most values that have accounts in one tenant.
    pub values_max: usize,
}

/// Where the value of a label comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelSource {
    /// The ledger, from what it knows of the tenant. Tenants with the same value are a group.
    Tenant,
    /// The caller's credential. The program that has checked the credential sends the value.
    Credential,
    /// The caller.
    Caller,
}

impl LabelSource {
    /// The word in a plan.
    pub fn as_str(self) -> &'static str {
        match self {
            LabelSource::Tenant => "tenant",
            LabelSource::Credential => "credential",
            LabelSource::Caller => "caller",
        }
    }
}

/// The tenants, tiers and labels that a limit applies to, as patterns. An empty part matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audience {
    /// Patterns on the tenant.
    pub tenant: Vec<String>,
    /// Patterns on the tenant's tier.
    pub tier: Vec<String>,
    /// Patterns on labels. A request without the label does not match.
    pub labels: BTreeMap<String, Vec<String>>,
}

impl Audience {
    /// The first part that does not match, as the plan names it. A missing label is a mismatch only if `is_known`
    /// returns true for its name.
    pub(crate) fn find_mismatch(
        &self,
        tenant: &TenantId,
        tier: Option<&TierId>,
        labels: &Labels,
        is_known: impl Fn(&str) -> bool,
    ) -> Option<&str> {
        if !part_matches(&self.tenant, Some(tenant.as_str())) {
            return Some("tenant");
        }
        if !part_matches(&self.tier, tier.map(TierId::as_str)) {
            return Some("tier");
        }
        let differs = |(name, patterns): &(&String, &Vec<String>)| {
            let value = labels.get(name);
            (value.is_some() || is_known(name)) && !part_matches(patterns, value)
        };
        self.labels.iter().find(differs).map(|(name, _)| name.as_str())
    }
}

impl Label {
    /// What is wrong with a value.
    pub(crate) fn check_value(&self, name: &str, value: &str) -> Result<(), String> {
        if self.values.is_empty() || self.values.contains(value) {
            return Ok(());
        }
        let shown: Vec<&str> = self.values.iter().take(VALUES_SHOWN_MAX).map(String::as_str).collect();
        let more = if self.values.len() > VALUES_SHOWN_MAX { " and others" } else { "" };
        Err(format!("the label {name} cannot be {value:?}; the plan allows {}{more}", shown.join(", ")))
    }

    /// What a request without the label is told.
    fn describe_missing(&self, name: &str) -> String {
        let way = match (self.source, self.headers.first()) {
            (LabelSource::Caller, Some(header)) => format!("send it in the header {header}, or in `labels`"),
            (LabelSource::Caller, None) => {
                format!("send `{name}=…` in the header {LABELS_HEADER}, or in `labels`")
            }
            (LabelSource::Credential, _) => "ask an operator for a key that has it".to_owned(),
            (LabelSource::Tenant, _) => "an operator has to set it for the tenant".to_owned(),
        };
        format!("the label {name} is required; {way}")
    }
}

/// Checks that `source` may set these labels, with these values.
pub(super) fn check_labels(
    declared: &BTreeMap<String, Label>,
    labels: &Labels,
    source: LabelSource,
) -> Result<(), String> {
    labels
        .iter()
        .try_for_each(|(name, value)| find_declaration(declared, name, source)?.check_value(name, value))
}

/// The declaration of a label that `source` may say.
fn find_declaration<'a>(
    declared: &'a BTreeMap<String, Label>,
    name: &str,
    source: LabelSource,
) -> Result<&'a Label, String> {
    let wrong_source = |from: LabelSource| {
        format!("the label {name} comes from the {}; a {} cannot set it", from.as_str(), source.as_str())
    };
    match declared.get(name) {
        Some(label) if label.source == source => Ok(label),
        Some(label) => Err(wrong_source(label.source)),
        None if name == KEY && source == LabelSource::Credential => {
            Err(format!("the label {KEY} is the name of the credential, and cannot be set"))
        }
        None if name == KEY => Err(wrong_source(LabelSource::Credential)),
        None => {
            let settable =
                || declared.iter().filter(|(_, label)| label.source == source).map(|(name, _)| name.as_str());
            let hint = match (did_you_mean(name, settable()), settable().collect::<Vec<_>>().join(", ")) {
                (hint, settable) if hint.is_empty() && !settable.is_empty() => {
                    format!("; a {} can set {settable}", source.as_str())
                }
                (hint, _) if hint.is_empty() => "; an operator can declare it under `labels`".to_owned(),
                (hint, _) => hint,
            };
            Err(format!("the plan has no label {name}{hint}"))
        }
    }
}

impl Plan {
    /// The source of a label; `None`: the plan does not have the label.
    pub fn source_of(&self, label: &str) -> Option<LabelSource> {
        if label == KEY {
            Some(LabelSource::Credential)
        } else {
            self.labels.get(label).map(|label| label.source)
        }
    }

    /// Checks that the plan declares each label with this source, and allows its value.
    pub fn check_labels(&self, labels: &Labels, source: LabelSource) -> Result<(), String> {
        check_labels(&self.labels, labels, source)
    }

    /// Splits labels into those of a credential and all others. This is for senders that may set both: gateways and
    /// operators.
    pub fn sort_labels(&self, labels: &Labels) -> SentLabels {
        let is_credentials = |name: &str| self.source_of(name) == Some(LabelSource::Credential);
        SentLabels {
            named: labels.filter(|name| !is_credentials(name)),
            of_credential: labels.filter(is_credentials),
        }
    }

    /// The labels of a request, without those of its tenant.
    ///
    /// # Errors
    /// The caller names a label that is not its own.
    pub fn accept_labels(&self, sent: &SentLabels) -> Result<Labels, String> {
        sent.named
            .iter()
            .try_for_each(|(name, _)| find_declaration(&self.labels, name, LabelSource::Caller).map(drop))?;
        let is_credential_label = |name: &str| self.source_of(name) == Some(LabelSource::Credential);
        Ok(sent.named.joined(&sent.of_credential.filter(is_credential_label)))
    }

    /// Checks that a request has the required labels from these sources, and only values that the plan allows.
    pub fn check_complete(&self, labels: &Labels, sources: &[LabelSource]) -> Result<(), String> {
        for (name, label) in self.labels.iter().filter(|(_, label)| sources.contains(&label.source)) {
            match labels.get(name) {
                // The caller can do nothing about a tenant's value that a later plan has dropped from its list.
                Some(_) if label.source == LabelSource::Tenant => {}
                Some(value) => label.check_value(name, value)?,
                None if label.required => return Err(label.describe_missing(name)),
                None => {}
            }
        }
        Ok(())
    }
}
