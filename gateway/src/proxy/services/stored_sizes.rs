//! Remembers the sizes of recent answers, since a later request may continue one by its id.

use holdfast_client::TenantId;
use parking_lot::Mutex;
use quick_cache::unsync::Cache;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use crate::limits::STORED_SIZES_MAX;

/// A hash of a tenant and of the provider's id of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct AnswerKey(u128);

impl AnswerKey {
    pub(crate) fn new(tenant: &TenantId, id: &str) -> AnswerKey {
        AnswerKey(xxh3_128_with_seed(id.as_bytes(), xxh3_64(tenant.as_str().as_bytes())))
    }
}

/// For each answer, its tokens with those of its prompt.
pub(crate) struct StoredSizes(Mutex<Cache<AnswerKey, u64>>);

impl Default for StoredSizes {
    fn default() -> Self {
        StoredSizes(Mutex::new(Cache::new(STORED_SIZES_MAX)))
    }
}

impl StoredSizes {
    pub(crate) fn get(&self, key: AnswerKey) -> Option<u64> {
        self.0.lock().get(&key).copied()
    }

    /// No tokens say nothing about the size: the answer has failed, or has not ended.
    pub(crate) fn remember(&self, key: AnswerKey, tokens: u64) {
        if tokens > 0 {
            self.0.lock().insert(key, tokens);
        }
    }
}
