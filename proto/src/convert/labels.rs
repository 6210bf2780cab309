//! Converts labels between the ledger's types and protobuf. Also converts the subject of a limit, and the commands that
//! set an override or a tenant's labels.

use holdfast_ledger::labels::{
    AmountVersion, Labels, LineageId, SentLabels, SetAmount, SetTenantLabels, TenantLabels, check_name,
};
use holdfast_ledger::limits::LABELS_PER_PLAN_MAX;
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::LineageKey;

use crate::field::{FieldError, required};
use crate::field_writer::FieldWriter;
use crate::table::{convert, field_types, nested};
use crate::v1;
use crate::v1::limit_amount::Rule;

convert! {
    SetAmount <=> SetAmountRequest { subject, amount, actor }
    SetAmount <=> LogSetAmount { subject, amount, actor }
    AmountVersion <=> AmountEntry { subject, generation, amount, set_at_ms, actor }
    SetTenantLabels <=> SetTenantLabelsRequest {
        set, tenant, actor;
        encode { unset: unset.clone() }
        decode { unset: decode_unset_names(unset, set)? }
    }
    SetTenantLabels <=> LogSetTenantLabels {
        set, tenant, actor;
        encode { unset: unset.clone() }
        decode { unset: decode_unset_names(unset, set)? }
    }
    TenantLabels <=> StoredTenantLabels { tenant, labels, set_at_ms, actor }
}

nested! {
    LineageId as LimitSubject: |it| it.into(), |wire| wire.try_into();
    Override as LimitAmount: |it| (*it).into(), |wire| (*wire).try_into();
}

field_types! { Labels as Vec<v1::Label>: |it| encode_labels(it), |field, wire| decode_labels(field, wire); }

/// The labels of a message, by name.
pub fn encode_labels(labels: &Labels) -> Vec<v1::Label> {
    labels.iter().map(|(name, value)| v1::Label { name: name.to_owned(), value: value.to_owned() }).collect()
}

/// Writes the same bytes as a field with [`encode_labels`].
#[inline]
pub(crate) fn put_labels(out: &mut impl FieldWriter, field: u32, labels: &Labels) {
    for (name, value) in labels.iter() {
        out.put_message(field, |out| {
            out.put_bytes(1, name.as_bytes());
            out.put_bytes(2, value.as_bytes());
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
    /// A `LineageId` names a limit and its subject. The message leaves out its lane, which says whether it is enforced
    /// or a dry run.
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

/// The flags that name a subject on the command line, each after a space. They are safe to paste into a shell.
pub fn subject_flags(subject: &v1::LimitSubject) -> String {
    let v1::LimitSubject { limit: _, tenant, user, route, model, region, labels } = subject;
    let names = [("tenant", tenant), ("user", user), ("route", route), ("model", model), ("region", region)];
    let names = names.into_iter().filter_map(|(flag, name)| Some((flag, name.clone()?)));
    let labels = labels.iter().map(|label| ("label", format!("{}={}", label.name, label.value)));
    let flag = |(flag, value): (&str, String)| {
        let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || "._:@/+-=".contains(c));
        // After a space, such a value could be misread as another flag, so write `--flag=value`.
        let separator = if value.starts_with(['-', '=']) { '=' } else { ' ' };
        if is_plain {
            format!(" --{flag}{separator}{value}")
        } else {
            format!(" --{flag}{separator}'{}'", value.replace('\'', r"'\''"))
        }
    };
    names.chain(labels).map(flag).collect()
}

/// As [`subject_flags`], for a tenant alone.
pub fn tenant_flag(tenant: &str) -> String {
    subject_flags(&v1::LimitSubject { tenant: Some(tenant.to_owned()), ..Default::default() })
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

/// The names in `unset`, which must be names of labels that `set` does not have.
fn decode_unset_names(unset: &[String], set: &[v1::Label]) -> Result<Vec<String>, FieldError> {
    let set = decode_labels("set", set)?;
    if unset.len() > LABELS_PER_PLAN_MAX {
        return Err(FieldError::new("unset", format!("has more than {LABELS_PER_PLAN_MAX} labels")));
    }
    for label in unset {
        check_name(label).map_err(|error| FieldError::new("unset", error.to_string()))?;
        if set.get(label).is_some() {
            return Err(FieldError::new("unset", format!("has the label {label}, which `set` has too")));
        }
    }
    Ok(unset.to_vec())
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
