//! Conversions of credentials between the wire, the log, snapshots and the ledger.
//!
//! A credential's *holder* is whom it identifies: a tenant (optionally with a user), an operator, or another role. A
//! message must set exactly one of `tenant`, `operator` and `role`.

use std::collections::BTreeMap;

use holdfast_ledger::Unit;
use holdfast_ledger::command::{RemoveCredential, SetCredential, SetKey};
use holdfast_ledger::credential::{
    Credential, CredentialRow, Holder, KeyOptions, SecretHash, SetChildKey, SetKeyExpiry,
};
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::limits::CREDENTIAL_LABEL_BYTES_MAX;
use holdfast_ledger::plan::{Override, Plan};

use crate::convert::labels::{decode_labels, encode_labels};
use crate::convert::tenants::{decode_overrides, encode_override};
use crate::field::{FieldError, InField, decode_fixed_bytes, name, optional_name, required};
use crate::money::is_below_cent;
use crate::table::{Decode, Encode, convert, field_types, nested};
use crate::v1;

convert! {
    SetCredential <=> SetCredentialRequest { id, credential by decode_checked_credential, actor; encode { only_new: false } }
    SetCredential <=> LogSetCredential { id, credential, actor }
    SetKey <=> SetKeyRequest { set, options by options_or_none, amounts by decode_key_amounts }
    SetKey <=> LogSetKey { set by decode_set_credential, options by options_or_none, amounts by decode_key_amounts }
    KeyOptions <=> KeyOptions { forward_only, names_users, labels, makes_keys; decode { parent: None } }
    RemoveCredential <=> RemoveCredentialRequest { id, actor }
    RemoveCredential <=> LogRemoveCredential { id, actor }
    SetKeyExpiry <=> SetKeyExpiryRequest { id, expires_at_ms, actor }
    SetKeyExpiry <=> LogSetKeyExpiry { id, expires_at_ms, actor }
    SetChildKey <=> LogSetChildKey {
        id, expires_at_ms, amounts by decode_key_amounts;
        encode { parent_secret_hash: parent_secret_hash.0.to_vec().into(), secret_hash: secret_hash.0.to_vec().into() }
        decode {
            parent_secret_hash: SecretHash(decode_fixed_bytes("parent_secret_hash", parent_secret_hash)?),
            secret_hash: SecretHash(decode_fixed_bytes("secret_hash", secret_hash)?),
        }
    }
    CredentialRow <=> StoredCredential {
        id, credential, created_at_ms, set_at_ms, actor;
        encode {
            forward_only: options.forward_only,
            names_users: options.names_users,
            labels: options.labels.to_wire(),
            makes_keys: options.makes_keys.clone(),
            parent: options.parent.to_wire(),
        }
        decode {
            options: KeyOptions {
                forward_only: *forward_only,
                names_users: *names_users,
                labels: decode_labels("labels", labels)?,
                makes_keys: makes_keys.clone(),
                parent: optional_name("parent", parent.as_deref())?,
            },
        }
    }
}

nested! { Credential as Credential: |it| it.into(), |wire| wire.try_into(); }
field_types! { (LimitId, Override) as v1::LimitOverride: |(limit, amount)| encode_override((limit, amount)); }

fn decode_checked_credential(field: &str, wire: &Option<v1::Credential>) -> Result<Credential, FieldError> {
    let credential = Credential::from_wire(field, wire)?;
    let length = credential.label.len();
    if length > CREDENTIAL_LABEL_BYTES_MAX {
        let problem = format!("has {length} bytes; at most {CREDENTIAL_LABEL_BYTES_MAX} are allowed");
        return Err(FieldError::new("label", problem).inside(field));
    }
    Ok(credential)
}

fn decode_set_credential(
    field: &str,
    wire: &Option<v1::LogSetCredential>,
) -> Result<SetCredential, FieldError> {
    required(field, wire.as_ref())?.try_into()
}

fn options_or_none(field: &str, wire: &Option<v1::KeyOptions>) -> Result<KeyOptions, FieldError> {
    Ok(Option::from_wire(field, wire)?.unwrap_or_default())
}

fn decode_key_amounts(
    field: &str,
    wire: &[v1::LimitOverride],
) -> Result<Vec<(LimitId, Override)>, FieldError> {
    Ok(decode_overrides(wire).in_field(field)?.into_iter().collect())
}

impl From<&Credential> for v1::Credential {
    fn from(Credential { secret_hash, holder, label, expires_at_ms }: &Credential) -> Self {
        let WireHolder { tenant, user, operator, role } = holder.into();
        v1::Credential {
            secret_hash: secret_hash.0.to_vec().into(),
            tenant,
            user,
            operator,
            label: label.clone(),
            expires_at_ms: *expires_at_ms,
            role,
        }
    }
}

/// The fields that name a holder.
struct WireHolder {
    tenant: Option<String>,
    user: Option<String>,
    operator: bool,
    role: i32,
}

impl From<&Holder> for WireHolder {
    fn from(holder: &Holder) -> Self {
        let of = |operator, role: v1::HolderRole| WireHolder {
            tenant: None,
            user: None,
            operator,
            role: role.into(),
        };
        match holder {
            Holder::Tenant { tenant, user } => WireHolder {
                tenant: Some(tenant.to_string()),
                user: user.as_ref().map(|user| user.to_string()),
                ..of(false, v1::HolderRole::Unspecified)
            },
            Holder::Operator => of(true, v1::HolderRole::Unspecified),
            Holder::Gateway => of(false, v1::HolderRole::Gateway),
            Holder::Observer => of(false, v1::HolderRole::Observer),
            Holder::Admin => of(false, v1::HolderRole::Admin),
        }
    }
}

fn decode_holder(
    tenant: Option<&str>,
    user: Option<&str>,
    operator: bool,
    role: i32,
) -> Result<Holder, FieldError> {
    let tenant = optional_name("tenant", tenant)?;
    let user = optional_name("user", user)?;
    let role = v1::HolderRole::try_from(role)
        .map_err(|_| FieldError::new("role", format!("is {role}, which this program does not know")))?;
    let holder = match role {
        v1::HolderRole::Unspecified => None,
        v1::HolderRole::Gateway => Some(Holder::Gateway),
        v1::HolderRole::Observer => Some(Holder::Observer),
        v1::HolderRole::Admin => Some(Holder::Admin),
    };
    match (holder, tenant, user, operator) {
        (None, Some(tenant), user, false) => Ok(Holder::Tenant { tenant, user }),
        (None, None, None, true) => Ok(Holder::Operator),
        (Some(holder), None, None, false) => Ok(holder),
        (_, None, Some(_), _) => Err(FieldError::new("user", "needs a tenant")),
        (_, Some(_), _, true) => Err(FieldError::new("operator", "cannot be set together with a tenant")),
        (Some(_), ..) => Err(FieldError::new("role", "cannot be set together with a tenant or operator")),
        (None, None, None, false) => {
            Err(FieldError::new("tenant", "is missing; set it, or set operator or role"))
        }
    }
}

impl TryFrom<&v1::Credential> for Credential {
    type Error = FieldError;

    fn try_from(wire: &v1::Credential) -> Result<Self, FieldError> {
        Ok(Credential {
            secret_hash: SecretHash(decode_fixed_bytes("secret_hash", &wire.secret_hash)?),
            holder: decode_holder(wire.tenant.as_deref(), wire.user.as_deref(), wire.operator, wire.role)?,
            label: wire.label.clone(),
            expires_at_ms: wire.expires_at_ms,
        })
    }
}

/// The options of a listed credential.
impl TryFrom<&v1::CredentialEntry> for KeyOptions {
    type Error = FieldError;

    fn try_from(wire: &v1::CredentialEntry) -> Result<Self, FieldError> {
        Ok(KeyOptions {
            forward_only: wire.forward_only,
            names_users: wire.names_users,
            labels: decode_labels("labels", &wire.labels)?,
            makes_keys: wire.makes_keys.clone(),
            parent: optional_name("parent", wire.parent.as_deref())?,
        })
    }
}

/// A credential without its secret's hash.
impl From<&CredentialRow> for v1::CredentialEntry {
    fn from(
        CredentialRow { id, credential, options, created_at_ms, set_at_ms, actor }: &CredentialRow,
    ) -> Self {
        let Credential { secret_hash: _, holder, label, expires_at_ms } = credential;
        let WireHolder { tenant, user, operator, role } = holder.into();
        v1::CredentialEntry {
            id: id.to_string(),
            tenant,
            user,
            operator,
            label: label.clone(),
            expires_at_ms: *expires_at_ms,
            created_at_ms: *created_at_ms,
            set_at_ms: *set_at_ms,
            actor: actor.to_string(),
            role,
            forward_only: options.forward_only,
            names_users: options.names_users,
            labels: encode_labels(&options.labels),
            stopped: String::new(),
            person_frozen: false,
            freeze: None,
            makes_keys: options.makes_keys.clone(),
            parent: options.parent.to_wire(),
        }
    }
}

/// The holder of a listed credential.
impl TryFrom<&v1::CredentialEntry> for Holder {
    type Error = FieldError;

    fn try_from(wire: &v1::CredentialEntry) -> Result<Self, FieldError> {
        decode_holder(wire.tenant.as_deref(), wire.user.as_deref(), wire.operator, wire.role)
    }
}

/// The command for a parent's request. Its amounts are read in the units of this plan.
pub fn decode_child_key(
    wire: &v1::SetChildKeyRequest,
    parent_secret_hash: SecretHash,
    plan: &Plan,
) -> Result<SetChildKey, FieldError> {
    let mut amounts = BTreeMap::new();
    for v1::WrittenAmount { limit, amount } in &wire.amounts {
        let limit: LimitId = name("amounts", limit)?;
        let field = format!("amounts.{limit}");
        let unit = plan.limit(&limit).ok_or_else(|| FieldError::new(&field, plan.no_limit(&limit)))?.unit;
        if unit == Unit::Micros && amount.parse().is_ok_and(is_below_cent) {
            let currency = plan.currency.as_deref().unwrap_or("USD");
            return Err(FieldError::new(
                field,
                format!("is in millionths without a currency; write \"{amount} {currency}\""),
            ));
        }
        let amount = if amount == "unlimited" {
            Override::Unlimited
        } else {
            let parsed = Plan::parse_amount(amount, unit, plan.currency.as_deref());
            Override::Amount {
                amount: parsed.map_err(|problem| FieldError::new(&field, problem))?,
                burst: None,
            }
        };
        if amounts.insert(limit, amount).is_some() {
            return Err(FieldError::new(field, "is named twice"));
        }
    }
    Ok(SetChildKey {
        id: name("id", &wire.id)?,
        parent_secret_hash,
        secret_hash: SecretHash(decode_fixed_bytes("secret_hash", &wire.secret_hash)?),
        expires_at_ms: wire.expires_at_ms,
        amounts: amounts.into_iter().collect(),
    })
}

/// The secret's hash in a gateway's request.
pub fn decode_secret_hash(wire: &v1::FindCredentialRequest) -> Result<SecretHash, FieldError> {
    Ok(SecretHash(decode_fixed_bytes("secret_hash", &wire.secret_hash)?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_credential_has_exactly_one_holder() {
        let wire = |tenant: Option<&str>, user: Option<&str>, operator| v1::Credential {
            secret_hash: vec![7; 32].into(),
            tenant: tenant.map(str::to_owned),
            user: user.map(str::to_owned),
            operator,
            ..Default::default()
        };
        let refused = |wire: &v1::Credential| Credential::try_from(wire).map_err(|error| error.field).err();
        for good in [wire(Some("t"), None, false), wire(Some("t"), Some("u"), false), wire(None, None, true)]
        {
            assert_eq!(refused(&good), None);
        }
        assert_eq!(refused(&wire(None, None, false)).as_deref(), Some("tenant"));
        assert_eq!(refused(&wire(None, Some("u"), false)).as_deref(), Some("user"));
        assert_eq!(refused(&wire(None, Some("u"), true)).as_deref(), Some("user"));
        assert_eq!(refused(&wire(Some("t"), None, true)).as_deref(), Some("operator"));
        assert_eq!(refused(&wire(Some(""), None, false)).as_deref(), Some("tenant"));
        let with = |role, wire: v1::Credential| refused(&v1::Credential { role, ..wire });
        for (role, holder) in [(1, Holder::Gateway), (2, Holder::Observer), (3, Holder::Admin)] {
            let read = Credential::try_from(&v1::Credential { role, ..wire(None, None, false) }).unwrap();
            assert_eq!((&read.holder, v1::Credential::from(&read).role), (&holder, role));
            assert_eq!(with(role, wire(Some("t"), None, false)).as_deref(), Some("role"));
            assert_eq!(with(role, wire(None, None, true)).as_deref(), Some("role"));
        }
        assert_eq!(with(4, wire(None, None, false)).as_deref(), Some("role"));
        let short = v1::Credential { secret_hash: vec![7; 31].into(), ..wire(Some("t"), None, false) };
        assert_eq!(refused(&short).as_deref(), Some("secret_hash"));
    }

    #[test]
    fn a_label_is_a_sentence_at_most() {
        let set = |length| {
            let credential = v1::Credential {
                secret_hash: vec![7; 32].into(),
                operator: true,
                label: "x".repeat(length),
                ..Default::default()
            };
            let wire = v1::SetCredentialRequest {
                only_new: false,
                id: "k".into(),
                credential: Some(credential),
                actor: "kim".into(),
            };
            SetCredential::try_from(&wire).map_err(|error| error.field).err()
        };
        assert_eq!(set(CREDENTIAL_LABEL_BYTES_MAX), None);
        assert_eq!(set(CREDENTIAL_LABEL_BYTES_MAX + 1).as_deref(), Some("credential.label"));
    }
}
