//! Announces the expiry of each key a week ahead, by an event.
//!
//! The leader announces keys in the order of their expiry and id. The registry has the last one, and is written in the same log entry as
//! the events. So a change of leader neither repeats nor skips a key.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::credential::expiring::ExpiringKey;
use holdfast_ledger::ids::{ActorName, CredentialId};
use holdfast_ledger::registry::{EntryKey, EntryValue, WriteEntry, WriteId};
use holdfast_proto::{Failure, v1};
use prost::Message;
use tokio::time::{Instant, sleep};

use super::Context;
use super::services::registry::WRITE_MS;
use crate::limits::{CREDENTIALS_PER_LOOK, KEY_NOTICE_MS, KEY_NOTICE_PAUSE, KEY_NOTICES_PER_ENTRY};

const SPACE: &str = "key_notices";

/// Runs until the node stops.
pub(crate) async fn announce_expiring_keys(cx: Arc<Context>) {
    let mut stop = cx.stop.clone();
    let announcing = async {
        loop {
            sleep(KEY_NOTICE_PAUSE).await;
            if cx.node.seems_to_lead()
                && let Err(failure) = cx.announce_due_keys().await
            {
                tracing::debug!(%failure, "the expiry of keys is announced later");
            }
        }
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = announcing => {}
    }
}

impl Context {
    async fn announce_due_keys(&self) -> Result<(), Failure> {
        let mut due = self.list_due_keys().await;
        let key = EntryKey { space: SPACE.into(), tenant: None, name: "last".into() };
        while self.drop_announced(&mut due, &key).is_some() {
            // An earlier leader may have announced them.
            let at = Instant::now() + self.bounds.deadline;
            self.wait_for_read_point(false, at).await?;
            let Some(expected) = self.drop_announced(&mut due, &key) else { break };
            let next: Vec<ExpiringKey> = due.drain(..due.len().min(KEY_NOTICES_PER_ENTRY)).collect();
            self.propose_all(&self.make_commands(&next, key.clone(), expected), at).await?;
        }
        Ok(())
    }

    /// The keys that expire within the notice, sorted. One that was made for a shorter time surprises nobody.
    async fn list_due_keys(&self) -> Vec<ExpiringKey> {
        let now_ms = self.now_ms();
        let mut due: Vec<ExpiringKey> = Vec::new();
        let mut after: Option<CredentialId> = None;
        loop {
            after = self.replica().read(|book| {
                let rows: Vec<_> =
                    book.credentials_after(after.as_ref()).take(CREDENTIALS_PER_LOOK).collect();
                let is_due = |set_at_ms: u64, end_ms: u64| {
                    (now_ms..=now_ms + KEY_NOTICE_MS).contains(&end_ms) && set_at_ms + KEY_NOTICE_MS < end_ms
                };
                let due_rows = rows.iter().filter(|row| {
                    row.credential.expires_at_ms.is_some_and(|end_ms| is_due(row.set_at_ms, end_ms))
                });
                due.extend(due_rows.filter_map(|row| ExpiringKey::from_row(row)));
                rows.get(CREDENTIALS_PER_LOOK - 1).map(|row| row.id.clone())
            });
            if after.is_none() {
                due.sort_by(|one, other| (one.expires_at_ms, &one.id).cmp(&(other.expires_at_ms, &other.id)));
                return due;
            }
            // However many keys there are, the search takes little of the leader's time.
            sleep(KEY_NOTICE_PAUSE).await;
        }
    }

    /// Returns the version of the registry's entry, if it has one. `None`: no key is left.
    fn drop_announced(&self, due: &mut Vec<ExpiringKey>, key: &EntryKey) -> Option<Option<u64>> {
        let entry = self.replica().read(|book| book.entry(key, 0));
        let last = entry
            .as_ref()
            .and_then(|entry| v1::LastKeyNotice::decode(&*entry.value.bytes).ok())
            .unwrap_or_default();
        due.retain(|key| (key.expires_at_ms, key.id.as_str()) > (last.expires_at_ms, last.id.as_str()));
        (!due.is_empty()).then(|| entry.map(|entry| entry.version))
    }

    fn make_commands(&self, keys: &[ExpiringKey], key: EntryKey, expected: Option<u64>) -> Vec<Command> {
        let (Some(last), Ok(actor)) = (keys.last(), format!("node-{}", self.node_id).parse::<ActorName>())
        else {
            return Vec::new();
        };
        let last = v1::LastKeyNotice { expires_at_ms: last.expires_at_ms, id: last.id.to_string() };
        let write = WriteEntry {
            key,
            expected,
            value: Some(EntryValue { bytes: last.encode_to_vec().into(), ends_at_ms: None }),
            write: WriteId { id: rand::random(), deadline_ms: self.now_ms() + WRITE_MS },
            by_operator: true,
            event: None,
        };
        let events = keys.iter().map(|key| Command::RecordAct(Box::new(key.to_act(actor.clone()))));
        events.chain([Command::WriteEntry(Box::new(write))]).collect()
    }
}
