//! The gateway's copy of the tenants' records (their own settings, such as overrides of limits). It has the records
//! that were set by commands, not those in the plan. It is cheap to copy and change, even with very many tenants.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::plan::TenantRecord;

use super::Policy;
use crate::v1;

/// With a million tenants, a part has a thousand. Copying it takes less than 0.1 ms.
const PARTS: usize = 1_024;

/// Records by tenant, in parts by the hash of the tenant. A copy shares all parts, and a change copies only its own.
#[derive(Clone, Debug)]
pub(super) struct TenantRecords(Vec<Part>);

type Part = Arc<BTreeMap<TenantId, Arc<TenantRecord>>>;

impl Default for TenantRecords {
    fn default() -> Self {
        TenantRecords((0..PARTS).map(|_| Part::default()).collect())
    }
}

impl TenantRecords {
    pub(super) fn get(&self, tenant: &TenantId) -> Option<&TenantRecord> {
        self.0[find_part_index(tenant)].get(tenant).map(Arc::as_ref)
    }

    /// Applies an entry from the ledger. An entry without a record removes the tenant's record.
    pub(super) fn set(&mut self, entry: &v1::TenantEntry) {
        let Ok(tenant) = entry.tenant.parse::<TenantId>() else {
            tracing::warn!(
                tenant = entry.tenant.as_str(),
                "the ledger has a record of a tenant whose name this gateway cannot read"
            );
            return;
        };
        let record = match entry.record.as_ref().map(TenantRecord::try_from).transpose() {
            Ok(record) => record,
            Err(error) => {
                // Only the ledger decides by the record. The gateway needs it for the tenant's weight and for headers.
                tracing::warn!(
                    tenant = tenant.as_str(), %error,
                    "this gateway cannot read a tenant's record and leaves it out; start it with the program that the nodes run"
                );
                None
            }
        };
        let part = Arc::make_mut(&mut self.0[find_part_index(&tenant)]);
        match record {
            Some(record) => part.insert(tenant, Arc::new(record)),
            None => part.remove(&tenant),
        };
    }
}

impl Policy {
    /// Adds a tenant's record to a policy that follows no ledger.
    pub fn add_record(&mut self, entry: &v1::TenantEntry) {
        self.records.set(entry);
    }
}

fn find_part_index(tenant: &TenantId) -> usize {
    let mut hasher = DefaultHasher::new();
    tenant.hash(&mut hasher);
    (hasher.finish() % PARTS as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(tenant: &str, tier: Option<&str>) -> v1::TenantEntry {
        let record = tier.map(|tier| v1::TenantRecord { tier: Some(tier.to_owned()), ..Default::default() });
        v1::TenantEntry { tenant: tenant.to_owned(), record }
    }

    #[test]
    fn a_change_copies_one_part_and_earlier_copies_stay() {
        let mut records = TenantRecords::default();
        for number in 0..10_000 {
            records.set(&entry(&format!("t{number}"), Some("small")));
        }
        let before = records.clone();
        records.set(&entry("t7", Some("large")));
        records.set(&entry("t7", Some("huge")));
        let shared = records.0.iter().zip(&before.0).filter(|(now, before)| Arc::ptr_eq(now, before)).count();
        assert_eq!(shared, PARTS - 1);
        records.set(&entry("t8", None));
        records.set(&entry("no\nname", Some("large")));
        let tier = |records: &TenantRecords, tenant: &str| {
            let record = tenant.parse().ok().and_then(|tenant| records.get(&tenant).cloned());
            record.and_then(|record| record.tier).map(|tier| tier.to_string())
        };
        for (tenant, was, is) in [
            ("t7", Some("small"), Some("huge")),
            ("t8", Some("small"), None),
            ("t9", Some("small"), Some("small")),
        ] {
            assert_eq!(tier(&before, tenant).as_deref(), was);
            assert_eq!(tier(&records, tenant).as_deref(), is);
        }
    }
}
