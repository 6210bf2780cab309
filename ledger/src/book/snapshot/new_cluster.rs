//! Prepares the book from a backup for use in a new cluster.

use std::sync::Arc;

use crate::book::Book;
use crate::book::events::hash_event;
use crate::credential::SecretHash;
use crate::exact::Exact;
use crate::limits::{ID_AHEAD_MS, NUMBERS_PER_MS_MAX};
use crate::shard::{GatewayRow, ShardState};
use crate::webhook::WebhookRow;

/// A hash that matches no secret.
const NOBODY: SecretHash = SecretHash([0; 32]);

/// A restore skips the revisions and event numbers of at least this much time, ms.
const LEFT_OUT_MS_MIN: u64 = 1_000;

impl Book {
    /// Makes the book of a backup the first one of a new cluster. `now_ms` is the time of the restore.
    ///
    /// The old cluster kept running after the backup, and this book does not know what that cluster did. These changes keep the
    /// new cluster from repeating or continuing that work:
    ///
    /// - The id floor is later than every id that the old cluster can have admitted.
    /// - Revisions and event numbers continue after all that the old cluster can have used. Whoever follows events from an old
    ///   number is told that these events are gone.
    /// - Gateways have to register again. Nobody can extend the shards that they have. These are lost with the next
    ///   entry: they count as fully used until their gateways close them.
    /// - The usage record goes on with the next number, and its new rows have another id.
    /// - The keys of the old members no longer sign shards.
    /// - The ids of members that the old cluster removed are free again.
    pub fn begin_new_cluster(&mut self, now_ms: u64) {
        let now_ms = now_ms.max(self.header.clock_ms);
        let floor_ms = now_ms.saturating_add(ID_AHEAD_MS).saturating_add(1);
        self.header.id_floor_ms = self.header.id_floor_ms.max(floor_ms);
        // A book without a command gets its rules version with the first one, so its revision has to stay 0.
        if self.header.revision > 0 {
            let passed_ms = now_ms.minus(self.header.clock_ms).max(LEFT_OUT_MS_MIN);
            self.skip_numbers(passed_ms.saturating_mul(NUMBERS_PER_MS_MAX));
        }
        self.header.record_began_ms = 0;
        self.fence_gateways();
        let keys = std::mem::take(&mut self.shard_keys);
        for row in keys.values() {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
        }
        for row in std::mem::take(&mut self.retired).values() {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
        }
        self.end_entry();
    }

    /// Skips this many revisions and event numbers. The events that are kept get later numbers, since numbers have no gaps.
    fn skip_numbers(&mut self, count: u64) {
        self.header.revision = self.header.revision.saturating_add(count);
        self.header.event_sequence = self.header.event_sequence.saturating_add(count);
        let mut hash_sum = self.small_sum;
        for stored_event in &mut self.events {
            hash_sum = hash_sum.wrapping_sub(hash_event(stored_event));
            let event = Arc::make_mut(stored_event);
            event.sequence = event.sequence.saturating_add(count);
            hash_sum = hash_sum.wrapping_add(hash_event(event));
        }
        let webhooks: Vec<WebhookRow> = self.webhooks.values().cloned().collect();
        for mut webhook in webhooks {
            hash_sum = hash_sum.wrapping_sub(webhook.hash());
            webhook.cursor = webhook.cursor.saturating_add(count);
            hash_sum = hash_sum.wrapping_add(webhook.hash());
            self.webhooks.insert(webhook.tenant.clone(), webhook);
        }
        self.small_sum = hash_sum;
    }

    /// Revokes the registration and the open shards of every gateway process.
    fn fence_gateways(&mut self) {
        let registered: Vec<GatewayRow> = self.gateways.values().cloned().collect();
        for row in registered {
            self.put_gateway(GatewayRow { boot: NOBODY, ..row });
        }
        let open = self.shards.iter().filter(|(_, row)| row.state.is_open() && row.holder.returns_unused());
        let open: Vec<u32> = open.map(|(row_index, _)| row_index).collect();
        let clock_ms = self.header.clock_ms;
        for row_index in open {
            self.change_shard(row_index, |row| {
                row.state = ShardState::Expired;
                row.lost_at_ms = clock_ms;
            });
        }
    }
}
