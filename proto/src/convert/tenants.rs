//! Converts a tenant's record between the ledger's type and protobuf. The public service and the stored command use the
//! same message.

use std::collections::BTreeMap;

use holdfast_ledger::ids::LimitId;
use holdfast_ledger::plan::{Override, Overrides, TenantRecord, UtcTime};

use crate::field::{FieldError, name, optional_name, required};
use crate::table::nested;
use crate::times;
use crate::v1;
use crate::v1::limit_override::Rule;

nested! { TenantRecord as TenantRecord: |it| it.into(), |wire| wire.try_into(); }

impl From<&TenantRecord> for v1::TenantRecord {
    fn from(record: &TenantRecord) -> Self {
        let TenantRecord { tier, overrides, users, anchor } = record;
        v1::TenantRecord {
            anchor_ms: anchor.map(UtcTime::unix_ms),
            tier: tier.as_ref().map(|tier| tier.as_str().to_owned()),
            overrides: encode_overrides(overrides),
            users: users
                .iter()
                .map(|(user, overrides)| v1::UserOverrides {
                    user: user.as_str().to_owned(),
                    overrides: encode_overrides(overrides),
                })
                .collect(),
        }
    }
}

impl TryFrom<&v1::TenantRecord> for TenantRecord {
    type Error = FieldError;

    fn try_from(wire: &v1::TenantRecord) -> Result<Self, FieldError> {
        let mut users = BTreeMap::new();
        for (at, user) in wire.users.iter().enumerate() {
            let within = |error: FieldError| error.inside(&format!("users[{at}]"));
            let overrides = decode_overrides(&user.overrides).map_err(within)?;
            if users.insert(name("user", &user.user).map_err(within)?, overrides).is_some() {
                return Err(within(FieldError::new("user", "is named twice")));
            }
        }
        Ok(TenantRecord {
            tier: optional_name("tier", wire.tier.as_deref())?,
            overrides: decode_overrides(&wire.overrides)?,
            users,
            anchor: wire.anchor_ms.map(decode_anchor).transpose()?,
        })
    }
}

/// Reads the anchor of a tenant as a person writes it: an instant, or a date for its midnight in UTC.
pub fn parse_anchor(text: &str) -> Result<UtcTime, FieldError> {
    if let Ok(anchor) = text.parse() {
        return Ok(anchor);
    }
    let problem = |_| {
        FieldError::new(
            "anchor",
            "must be a date such as 2027-01-31, or a time with its zone such as 2027-01-31T09:30:00Z",
        )
    };
    decode_anchor(times::instant_ms(text).map_err(problem)?)
}

fn decode_anchor(unix_ms: u64) -> Result<UtcTime, FieldError> {
    UtcTime::from_unix_ms(unix_ms).ok_or_else(|| FieldError::new("anchor", "is after the year 9999"))
}

pub(crate) fn encode_overrides(overrides: &Overrides) -> Vec<v1::LimitOverride> {
    overrides.iter().map(encode_override).collect()
}

pub(crate) fn encode_override((limit, rule): (&LimitId, &Override)) -> v1::LimitOverride {
    let rule = match *rule {
        Override::Unlimited => Rule::Unlimited(v1::Unlimited {}),
        Override::Amount { amount, burst } => Rule::Amount(v1::AmountOverride { amount, burst }),
    };
    v1::LimitOverride { limit: limit.as_str().to_owned(), rule: Some(rule) }
}

pub(crate) fn decode_overrides(wire: &[v1::LimitOverride]) -> Result<Overrides, FieldError> {
    let mut overrides = Overrides::new();
    for (at, one) in wire.iter().enumerate() {
        let within = |error: FieldError| error.inside(&format!("overrides[{at}]"));
        let rule = match required("rule", one.rule.as_ref()).map_err(within)? {
            Rule::Unlimited(v1::Unlimited {}) => Override::Unlimited,
            Rule::Amount(v1::AmountOverride { amount, burst }) => {
                Override::Amount { amount: *amount, burst: *burst }
            }
        };
        if overrides.insert(name("limit", &one.limit).map_err(within)?, rule).is_some() {
            return Err(within(FieldError::new("limit", "is named twice")));
        }
    }
    Ok(overrides)
}
