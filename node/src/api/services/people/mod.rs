//! The `People` service: signs in, lists, freezes and removes the people who use SSO. Each person has one record in the
//! registry. Only this service writes these records.

mod list;
mod sessions;
mod stop;
pub(super) mod warning;

use std::sync::Arc;

use holdfast_ledger::event::Act;
use holdfast_ledger::ids::{ActorName, UserId};
use holdfast_ledger::registry::{EntryValue, WriteEntry, WriteId};
use holdfast_proto::people::PERSON_EVENT;
use holdfast_proto::{Failure, FieldError, v1};
use prost::Message;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::registry::WRITE_MS;
use super::search::SearchService;
use crate::api::access::records::{read_person_record, record_key};
use crate::api::{Context, deadline, fields};

pub(crate) struct PeopleService {
    pub(crate) cx: Arc<Context>,
    pub(crate) search: SearchService,
}

#[tonic::async_trait]
impl v1::people_server::People for PeopleService {
    async fn sign_in(
        &self,
        request: Request<v1::SignInRequest>,
    ) -> Result<Response<v1::SignInResponse>, Status> {
        self.cx.answer(self.begin_session(request).await)
    }

    async fn sign_out(
        &self,
        request: Request<v1::SignOutRequest>,
    ) -> Result<Response<v1::SignOutResponse>, Status> {
        self.cx.answer(self.end_session(request).await)
    }

    async fn find(
        &self,
        request: Request<v1::FindPersonRequest>,
    ) -> Result<Response<v1::FindPersonResponse>, Status> {
        self.cx.answer(self.read_for_gateway(request).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListPeopleRequest>,
    ) -> Result<Response<v1::ListPeopleResponse>, Status> {
        self.cx.answer(self.read_people(request).await)
    }

    async fn get(
        &self,
        request: Request<v1::GetPersonRequest>,
    ) -> Result<Response<v1::PersonReport>, Status> {
        let report = async {
            let at = self.wait_for_read_point(&request).await?;
            self.build_report(&self.parse_user(&request.get_ref().user)?, at).await
        };
        self.cx.answer(report.await)
    }

    async fn stop(
        &self,
        request: Request<v1::StopPersonRequest>,
    ) -> Result<Response<v1::PersonReport>, Status> {
        self.cx.answer(self.handle_stop(request).await)
    }
}

/// The event for a change of a record: the suffix of the event's kind, such as `FROZEN`, and who has made the change.
/// `None`: the change has no event.
type ChangeEvent = Option<(&'static str, ActorName)>;

impl PeopleService {
    /// Waits until this member has all earlier changes. Returns the deadline of the call.
    async fn wait_for_read_point<T: Sync>(&self, request: &Request<T>) -> Result<Instant, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        self.cx.wait_for_read_point(false, at).await?;
        Ok(at)
    }

    fn parse_user(&self, text: &str) -> Result<UserId, FieldError> {
        Ok(self.cx.access.spelling.user(fields::parse_name("user", text)?))
    }

    fn read_record(&self, user: &UserId) -> (v1::PersonRecord, Option<u64>) {
        self.cx.replica().read(|book| read_person_record(book, user))
    }
}

impl Context {
    /// Changes a person's record, and tries again after a concurrent change. Returns false if there was nothing to
    /// change.
    async fn change_person(
        &self,
        user: &UserId,
        (by_operator, at): (bool, Instant),
        edit: impl Fn(&mut v1::PersonRecord) -> Result<ChangeEvent, Failure>,
    ) -> Result<bool, Failure> {
        loop {
            let (before, expected) = self.replica().read(|book| read_person_record(book, user));
            let mut record = before.clone();
            let notice = edit(&mut record)?;
            if record == before {
                return Ok(false);
            }
            let bytes = Some(record.encode_to_vec()).filter(|bytes| !bytes.is_empty());
            let write = WriteEntry {
                key: record_key(user.as_str()),
                expected,
                value: bytes.map(|bytes| EntryValue { bytes: bytes.into(), ends_at_ms: None }),
                write: WriteId { id: rand::random(), deadline_ms: self.now_ms() + WRITE_MS },
                by_operator,
                event: notice.map(|(kind, actor)| Act {
                    kind: format!("{PERSON_EVENT}{kind}"),
                    actor,
                    what: user.to_string(),
                }),
            };
            if self.write_entry(write, at).await?.version.is_some() {
                return Ok(true);
            }
        }
    }
}

fn to_person_entry(user: &str, record: v1::PersonRecord) -> v1::PersonEntry {
    let v1::PersonRecord { facts, payer, signed_in_at_ms, frozen, removed, .. } = record;
    v1::PersonEntry { user: user.to_owned(), facts, payer, signed_in_at_ms, frozen, removed }
}
