//! The `Registry` service: gives gateways access to some spaces of the registry. Only the node writes the others.

use std::sync::Arc;

use holdfast_ledger::event::Act;
use holdfast_ledger::registry::{EntryKey, WriteEntry, Written};
use holdfast_ledger::{Answer, Command};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use prost::Message;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures};
use crate::limits::{PAGE_BYTES_MAX, REGISTRY_PAGE_ROWS_MAX};

const UPSTREAM_OUTAGES: &str = "upstream_outages";
const SPACES_OF_GATEWAYS: [&str; 5] =
    ["gateway_secrets", "installation", "running_work", "stored_objects", UPSTREAM_OUTAGES];

/// The node sends a write of its own only once, so its deadline need only cover a slow commit.
pub(in crate::api) const WRITE_MS: u64 = 60_000;

pub(crate) struct RegistryService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::registry_server::Registry for RegistryService {
    async fn write(
        &self,
        request: Request<v1::WriteEntryRequest>,
    ) -> Result<Response<v1::WriteEntryResponse>, Status> {
        let written = async {
            let (_, at) = self.check(&request, "key", request.get_ref().key.as_ref())?;
            let mut write = WriteEntry::try_from(request.get_ref())?;
            if &*write.key.space == UPSTREAM_OUTAGES {
                write.event = self.announce_outage(&write)?;
            }
            self.cx.write_entry(write, at).await
        };
        self.cx.answer(written.await)
    }

    async fn get(
        &self,
        request: Request<v1::GetEntryRequest>,
    ) -> Result<Response<v1::GetEntryResponse>, Status> {
        let found = async {
            let (key, at) = self.check(&request, "key", request.get_ref().key.as_ref())?;
            self.cx.wait_for_read_point(false, at).await?;
            let now_ms = self.cx.now_ms();
            let entry = self.cx.replica().read(|book| book.entry(&key, now_ms));
            Ok(v1::GetEntryResponse { entry: entry.as_ref().map(Into::into) })
        };
        self.cx.answer(found.await)
    }

    async fn list(
        &self,
        request: Request<v1::ListEntriesRequest>,
    ) -> Result<Response<v1::ListEntriesResponse>, Status> {
        let page = async {
            let v1::ListEntriesRequest { after, all_tenants, entries_max } = request.get_ref();
            let (after, at) = self.check(&request, "after", after.as_ref())?;
            self.cx.wait_for_read_point(false, at).await?;
            let most = Some(*entries_max as usize)
                .filter(|most| (1..REGISTRY_PAGE_ROWS_MAX).contains(most))
                .unwrap_or(REGISTRY_PAGE_ROWS_MAX);
            let now_ms = self.cx.now_ms();
            let (found, next) =
                self.cx.replica().read(|book| book.entries_after(&after, *all_tenants, most, now_ms));
            let mut page =
                v1::ListEntriesResponse { entries: Vec::new(), next: next.as_ref().map(Into::into) };
            let mut bytes = 0;
            for entry in found.iter().map(v1::RegistryEntry::from) {
                if bytes >= PAGE_BYTES_MAX {
                    page.next = page.entries.last().and_then(|last| last.key.clone());
                    break;
                }
                bytes += entry.encoded_len();
                page.entries.push(entry);
            }
            Ok(page)
        };
        self.cx.answer(page.await)
    }
}

impl RegistryService {
    /// The event of a write that begins or ends an outage. The book makes it only if the write succeeds, so only once for all gateways.
    fn announce_outage(&self, write: &WriteEntry) -> Result<Option<Act>, Failure> {
        let name = &write.key.name;
        let (kind, what) = match (write.expected, &write.value) {
            (None, Some(value)) => {
                let v1::UpstreamOutage { gateway, problem, .. } = Message::decode(&*value.bytes)
                    .map_err(|_| FieldError::new("value", "must be an UpstreamOutage"))?;
                ("UPSTREAM_DOWN", format!("upstream {name} keeps failing at gateway {gateway}: {problem}"))
            }
            (Some(_), None) => ("UPSTREAM_RECOVERED", format!("upstream {name} works again")),
            _ => return Ok(None),
        };
        Ok(self.cx.actor(Some("gateway")).map(|actor| Act { kind: kind.to_owned(), actor, what }))
    }

    /// The key and the deadline of a call.
    fn check<T>(
        &self,
        request: &Request<T>,
        field: &str,
        key: Option<&v1::EntryKey>,
    ) -> Result<(EntryKey, Instant), Failure> {
        let key = EntryKey::try_from(key.ok_or_else(|| FieldError::missing(field))?)?;
        if !SPACES_OF_GATEWAYS.contains(&&*key.space) {
            return Err(Failure::new(
                ErrorReason::Denied,
                format!("{field}.space must be {}", SPACES_OF_GATEWAYS.join(" or ")),
            ));
        }
        Ok((key, deadline::for_call(request.metadata(), self.cx.bounds.deadline)?))
    }
}

impl Context {
    /// Writes to any space. The caller's rights must be checked before.
    pub(super) async fn write_entry(
        &self,
        write: WriteEntry,
        at: Instant,
    ) -> Result<v1::WriteEntryResponse, Failure> {
        match self.propose_one(Command::WriteEntry(Box::new(write)), at).await? {
            (Answer::Written(written), _) => match *written {
                Written::Done(version) => {
                    Ok(v1::WriteEntryResponse { version: Some(version), conflict: None })
                }
                Written::Conflict(entry) => {
                    Ok(v1::WriteEntryResponse { version: None, conflict: entry.as_ref().map(Into::into) })
                }
                _ => Err(Failure::new(
                    ErrorReason::IdTooOld,
                    "the deadline of this write has passed; read the entry, and decide again",
                )),
            },
            (Answer::Refused(refusal), revision) => Err(Failure::from(&refusal).at_revision(revision)),
            _ => Err(failures::lost_answer()),
        }
    }
}
