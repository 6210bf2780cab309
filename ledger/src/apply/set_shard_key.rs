//! Set shard key: add or remove a key that signs emergency shards.

use std::sync::Arc;

use super::invalid;
use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::event::EventKind;
use crate::limits::SHARD_KEYS_MAX;
use crate::shard::{SetShardKey, ShardKeyRow};

impl Book {
    pub(super) fn apply_set_shard_key(&mut self, set: &SetShardKey) -> Result<Answer, Refusal> {
        let SetShardKey { id, public, actor } = set;
        let known = self.shard_keys.get(id);
        if known.map(|row| row.public) == *public {
            return Ok(Answer::ShardKey { changed: false });
        }
        match (known, public) {
            (Some(_), Some(_)) => return Err(invalid("id", format!("{id} is the number of another key"))),
            (None, Some(_)) if self.shard_keys.len() >= SHARD_KEYS_MAX => {
                return Err(Refusal::Overloaded { ceiling: "shard_keys" });
            }
            _ => {}
        }
        let keys = Arc::make_mut(&mut self.shard_keys);
        if let Some(row) = keys.remove(id) {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
        }
        if let Some(public) = *public {
            let added_at_ms = self.header.clock_ms;
            let row = ShardKeyRow { id: *id, public, added_at_ms, actor: actor.clone() };
            self.small_sum = self.small_sum.wrapping_add(row.hash());
            keys.insert(*id, row);
        }
        self.push_event(EventKind::ShardKeySet { id: *id, removed: public.is_none(), actor: actor.clone() });
        Ok(Answer::ShardKey { changed: true })
    }
}
