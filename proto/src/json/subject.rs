//! The JSON documents for the subject of a limit, and for the amount of a limit.

use holdfast_ledger::plan::Override;

use super::Labels;
use crate::{documents, v1};

documents! {
    /// A limit with the values of its scope
    pub struct SubjectNames::of(subject: &v1::LimitSubject) {
        limit: String = subject.limit.clone(),
        tenant: Option<String> = subject.tenant.clone(),
        user: Option<String> = subject.user.clone(),
        route: Option<String> = subject.route.clone(),
        model: Option<String> = subject.model.clone(),
        region: Option<String> = subject.region.clone(),
        labels?: Labels = Labels::of(&subject.labels),
    }

    /// The amount of a limit
    pub struct LimitAmount::of(rule: Override) {
        /// `null`: unlimited
        amount: Option<u64> = if let Override::Amount { amount, .. } = rule { Some(amount) } else { None },
        burst?: Option<u64> = if let Override::Amount { burst, .. } = rule { burst } else { None },
    }
}

/// The amount in an entry of a record.
pub fn override_in(entry: &v1::LimitOverride) -> Override {
    match entry.rule {
        Some(v1::limit_override::Rule::Amount(v1::AmountOverride { amount, burst })) => {
            Override::Amount { amount, burst }
        }
        _ => Override::Unlimited,
    }
}
