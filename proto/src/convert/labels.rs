//! Labels, the subjects that have them, and the commands that came with them.

use std::sync::Arc;

use holdfast_ledger::labels::{
    AmountVersion, Labels, LineageId, SentLabels, SetAmount, SetTenantLabels, TenantLabels, check_name,
};
use holdfast_ledger::limits::LABELS_PER_PLAN_MAX;
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::LineageKey;

use crate::field::{FieldError, InField, name, required};
use crate::raw_fields::{put_bytes, put_message};
use crate::v1;
use crate::v1::limit_amount::Rule;

/// The labels of a message, by name.
pub fn encode_labels(labels: &Labels) -> Vec<v1::Label> {
    labels.iter().map(|(name, value)| v1::Label { name: name.to_owned(), value: value.to_owned() }).collect()
}

/// Writes the same bytes as a field with [`encode_labels`].
#[inline]
pub(crate) fn put_labels(out: &mut Vec<u8>, field: u32, labels: &Labels) {
    for (name, value) in labels.iter() {
        put_message(out, field, |out| {
            put_bytes(out, 1, name.as_bytes());
            put_bytes(out, 2, value.as_bytes());
        });
    }
}

/// The labels in a field of a message.
#[inline]
pub fn decode_labels(field: &str, wire: &[v1::Label]) -> Result<Labels, FieldError> {
    if wire.is_empty() {
        return Ok(Labels::NONE);
    }
    Labels::new(wire.iter().map(|label| (&label.name, &label.value)))
        .map_err(|error| FieldError::new(field, error.to_string()))
}

/// The fields `labels` and `credential_labels` of a message.
#[inline]
pub fn decode_sent(named: &[v1::Label], of_credential: &[v1::Label]) -> Result<SentLabels, FieldError> {
    Ok(SentLabels {
        named: decode_labels("labels", named)?,
        of_credential: decode_labels("credential_labels", of_credential)?,
    })
}

impl From<&LineageId> for v1::LimitSubject {
    /// Leaves out the lane.
    fn from(id: &LineageId) -> Self {
        v1::LimitSubject { labels: encode_labels(&id.labels()), ..(&id.key()).into() }
    }
}

impl TryFrom<&v1::LimitSubject> for LineageId {
    type Error = FieldError;

    fn try_from(wire: &v1::LimitSubject) -> Result<Self, FieldError> {
        Ok(LineageId::new(&LineageKey::try_from(wire)?, &decode_labels("labels", &wire.labels)?))
    }
}

fn decode_subject(wire: Option<&v1::LimitSubject>) -> Result<Arc<LineageId>, FieldError> {
    LineageId::try_from(required("subject", wire)?).map(Arc::new).in_field("subject")
}

/// The flags that name a subject on the command line, each after a space. They are safe to paste into a shell.
pub fn subject_flags(subject: &v1::LimitSubject) -> String {
    let v1::LimitSubject { limit: _, tenant, user, route, model, region, labels } = subject;
    let names = [("tenant", tenant), ("user", user), ("route", route), ("model", model), ("region", region)];
    let names = names.into_iter().filter_map(|(flag, name)| Some((flag, name.clone()?)));
    let labels = labels.iter().map(|label| ("label", format!("{}={}", label.name, label.value)));
    let flag = |(flag, value): (&str, String)| {
        let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || "._:@/+-=".contains(c));
        // A value that begins like a flag must be joined to its own.
        let separator = if value.starts_with(['-', '=']) { '=' } else { ' ' };
        match is_plain {
            true => format!(" --{flag}{separator}{value}"),
            false => format!(" --{flag}{separator}'{}'", value.replace('\'', r"'\''")),
        }
    };
    names.chain(labels).map(flag).collect()
}

impl From<Override> for v1::LimitAmount {
    fn from(amount: Override) -> Self {
        let rule = match amount {
            Override::Unlimited => Rule::Unlimited(v1::Unlimited {}),
            Override::Amount { amount, burst } => Rule::Amount(v1::AmountOverride { amount, burst }),
        };
        v1::LimitAmount { rule: Some(rule) }
    }
}

impl TryFrom<v1::LimitAmount> for Override {
    type Error = FieldError;

    fn try_from(wire: v1::LimitAmount) -> Result<Self, FieldError> {
        Ok(match required("rule", wire.rule)? {
            Rule::Unlimited(v1::Unlimited {}) => Override::Unlimited,
            Rule::Amount(v1::AmountOverride { amount, burst }) => Override::Amount { amount, burst },
        })
    }
}

fn decode_amount(wire: Option<v1::LimitAmount>) -> Result<Option<Override>, FieldError> {
    wire.map(Override::try_from).transpose().in_field("amount")
}

impl From<&SetAmount> for v1::SetAmountRequest {
    fn from(SetAmount { subject, amount, actor }: &SetAmount) -> Self {
        let (subject, amount) = (Some(subject.as_ref().into()), amount.map(Into::into));
        v1::SetAmountRequest { subject, amount, actor: actor.to_string() }
    }
}

impl TryFrom<&v1::SetAmountRequest> for SetAmount {
    type Error = FieldError;

    fn try_from(wire: &v1::SetAmountRequest) -> Result<Self, FieldError> {
        let subject = decode_subject(wire.subject.as_ref())?;
        Ok(SetAmount { subject, amount: decode_amount(wire.amount)?, actor: name("actor", &wire.actor)? })
    }
}

impl From<&AmountVersion> for v1::AmountEntry {
    fn from(AmountVersion { subject, generation, amount, set_at_ms, actor }: &AmountVersion) -> Self {
        v1::AmountEntry {
            subject: Some(subject.as_ref().into()),
            amount: amount.map(Into::into),
            generation: *generation,
            set_at_ms: *set_at_ms,
            actor: actor.to_string(),
        }
    }
}

impl TryFrom<&v1::AmountEntry> for AmountVersion {
    type Error = FieldError;

    fn try_from(wire: &v1::AmountEntry) -> Result<Self, FieldError> {
        Ok(AmountVersion {
            subject: decode_subject(wire.subject.as_ref())?,
            generation: wire.generation,
            amount: decode_amount(wire.amount)?,
            set_at_ms: wire.set_at_ms,
            actor: name("actor", &wire.actor)?,
        })
    }
}

impl From<&SetTenantLabels> for v1::SetTenantLabelsRequest {
    fn from(SetTenantLabels { tenant, set, unset, actor }: &SetTenantLabels) -> Self {
        let (tenant, actor) = (tenant.to_string(), actor.to_string());
        v1::SetTenantLabelsRequest { tenant, set: encode_labels(set), unset: unset.clone(), actor }
    }
}

impl TryFrom<&v1::SetTenantLabelsRequest> for SetTenantLabels {
    type Error = FieldError;

    fn try_from(wire: &v1::SetTenantLabelsRequest) -> Result<Self, FieldError> {
        let set = decode_labels("set", &wire.set)?;
        if wire.unset.len() > LABELS_PER_PLAN_MAX {
            return Err(FieldError::new("unset", format!("has more than {LABELS_PER_PLAN_MAX} labels")));
        }
        for label in &wire.unset {
            check_name(label).map_err(|error| FieldError::new("unset", error.to_string()))?;
            if set.get(label).is_some() {
                return Err(FieldError::new("unset", format!("has the label {label}, which `set` has too")));
            }
        }
        let (tenant, actor) = (name("tenant", &wire.tenant)?, name("actor", &wire.actor)?);
        Ok(SetTenantLabels { tenant, set, unset: wire.unset.clone(), actor })
    }
}

impl From<&TenantLabels> for v1::StoredTenantLabels {
    fn from(TenantLabels { tenant, labels, set_at_ms, actor }: &TenantLabels) -> Self {
        let (tenant, actor) = (tenant.to_string(), actor.to_string());
        v1::StoredTenantLabels { tenant, labels: encode_labels(labels), set_at_ms: *set_at_ms, actor }
    }
}

impl TryFrom<v1::StoredTenantLabels> for TenantLabels {
    type Error = FieldError;

    fn try_from(wire: v1::StoredTenantLabels) -> Result<Self, FieldError> {
        Ok(TenantLabels {
            tenant: name("tenant", &wire.tenant)?,
            labels: decode_labels("labels", &wire.labels)?,
            set_at_ms: wire.set_at_ms,
            actor: name("actor", &wire.actor)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_safe_to_paste() {
        let label = v1::Label { name: "run".into(), value: "it's $(night)".into() };
        let subject = v1::LimitSubject {
            tenant: Some("acme".into()),
            user: Some("-x".into()),
            labels: vec![label],
            ..Default::default()
        };
        assert_eq!(subject_flags(&subject), r" --tenant acme --user=-x --label 'run=it'\''s $(night)'");
    }
}
