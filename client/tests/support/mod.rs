//! Members under the control of a test. The test gets each command, and answers it, refuses it, answers it twice, ends the
//! stream, or leaves it unanswered.

mod fast;
mod usage;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_client::v1::batch_answer::Outcome;
use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::v1::command_answer::Outcome as Done;
use holdfast_client::v1::fast_ledger_server::FastLedgerServer;
use holdfast_client::v1::ledger_server::{Ledger, LedgerServer};
use holdfast_client::v1::members_server::{Members, MembersServer};
use holdfast_client::v1::plans_server::{Plans, PlansServer};
use holdfast_client::v1::usage_server::UsageServer;
use holdfast_client::{Client, ErrorReason, Failure, v1};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tokio_stream::{Stream, StreamExt};
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// The longest time that a test waits for anything.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// A client whose calls and attempts may take as long as the test waits.
pub fn client(members: &[&str]) -> Client {
    Client::builder(members.iter().copied())
        .deadline(TIMEOUT)
        .attempt_timeout(TIMEOUT)
        .connect_lazy()
        .unwrap()
}

/// A member under the test's control.
pub struct Fake {
    pub address: String,
    received: mpsc::UnboundedReceiver<ReceivedCommand>,
    published: mpsc::UnboundedReceiver<Published>,
    member: Member,
}

/// A command that came over a stream.
pub struct ReceivedCommand {
    pub command: v1::BatchCommand,
    /// The operation that a reserve also starts; empty: none.
    pub start: String,
    /// Which message of the stream it came in, from 1.
    pub message: usize,
    answers: mpsc::Sender<Result<v1::BatchResponse, Status>>,
}

/// A call that publishes a plan.
pub struct Published {
    pub request: v1::PublishRequest,
    pub answer: tokio::sync::oneshot::Sender<Result<v1::PublishResponse, Status>>,
}

#[derive(Clone)]
struct Member {
    received: mpsc::UnboundedSender<ReceivedCommand>,
    published: mpsc::UnboundedSender<Published>,
    streams: Arc<AtomicUsize>,
    /// If set, new streams are refused with this status.
    refusal: Arc<Mutex<Option<Status>>>,
    list: Arc<Mutex<v1::ListMembersResponse>>,
    credential: Arc<Mutex<Option<String>>>,
    record: Arc<Mutex<PublishedRecord>>,
    reservation: Arc<Mutex<Option<v1::Receipt>>>,
}

/// The record of the only tenant, and the active generation.
#[derive(Clone, Debug, Default)]
pub struct PublishedRecord {
    pub generation: u64,
    pub record: Option<v1::TenantRecord>,
}

impl Fake {
    pub async fn spawn() -> Fake {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (received_to, received) = mpsc::unbounded_channel();
        let (published_to, published) = mpsc::unbounded_channel();
        let member = Member {
            received: received_to,
            published: published_to,
            streams: Arc::default(),
            refusal: Arc::default(),
            list: Arc::default(),
            credential: Arc::default(),
            record: Arc::default(),
            reservation: Arc::default(),
        };
        let serving = Server::builder()
            .add_service(LedgerServer::new(member.clone()))
            .add_service(FastLedgerServer::new(member.clone()))
            .add_service(MembersServer::new(member.clone()))
            .add_service(PlansServer::new(member.clone()))
            .add_service(UsageServer::new(member.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(serving);
        Fake { address, received, published, member }
    }

    /// Sets the list of members that this member returns.
    pub fn lists(&self, members: &[&str]) {
        let member = |(at, address): (usize, &&str)| v1::Member {
            id: at as u64 + 1,
            client_address: (*address).to_owned(),
            ..Default::default()
        };
        let members = members.iter().enumerate().map(member).collect();
        *self.member.list.lock().unwrap() = v1::ListMembersResponse { members, ..Default::default() };
    }

    /// Sets the leader and the term in its list.
    pub fn names(&self, leader: &Fake, term: u64) {
        let mut list = self.member.list.lock().unwrap();
        list.leader = Some(v1::Leader { node_id: 1, address: leader.address.clone() });
        list.term = term;
    }

    /// Refuses every new stream from now on.
    pub fn refuses_streams(&self, status: Status) {
        *self.member.refusal.lock().unwrap() = Some(status);
    }

    /// How many streams clients have opened.
    pub fn streams(&self) -> usize {
        self.member.streams.load(Ordering::SeqCst)
    }

    /// The `authorization` of the last stream.
    pub fn credential(&self) -> Option<String> {
        self.member.credential.lock().unwrap().clone()
    }

    /// The record of the tenant, which a test may also change.
    pub fn record(&self) -> Arc<Mutex<PublishedRecord>> {
        Arc::clone(&self.member.record)
    }

    /// Sets the reservation that this member shows, whatever id is asked for.
    pub fn has_reservation(&self, receipt: v1::Receipt) {
        *self.member.reservation.lock().unwrap() = Some(receipt);
    }

    /// Waits for the next command.
    pub async fn next(&mut self) -> ReceivedCommand {
        tokio::time::timeout(TIMEOUT, self.received.recv())
            .await
            .expect("a command should have come")
            .unwrap()
    }

    /// Waits for the next publish.
    pub async fn next_publish(&mut self) -> Published {
        let next = tokio::time::timeout(TIMEOUT, self.published.recv()).await;
        next.expect("a publish should have come").unwrap()
    }

    /// Whether no further command has come.
    pub fn nothing_came(&mut self) -> bool {
        self.received.try_recv().is_err()
    }
}

/// The receipt of a reservation in this state.
pub fn receipt(id: String, state: v1::ReservationState, operation: Option<String>) -> v1::Receipt {
    v1::Receipt {
        id,
        state: state as i32,
        tenant: "acme".into(),
        route: "chat".into(),
        request_digest: vec![0; 32].into(),
        tier: v1::Tier::Normal as i32,
        operation,
        ..Default::default()
    }
}

impl ReceivedCommand {
    pub fn id(&self) -> String {
        match self.command.command.as_ref().unwrap() {
            Wire::Reserve(command) => command.id.clone(),
            Wire::Start(command) => command.id.clone(),
            Wire::Settle(command) => command.id.clone(),
            Wire::Renew(command) => command.id.clone(),
            Wire::Release(command) => command.id.clone(),
            Wire::ReportUnknown(command) => command.id.clone(),
            Wire::Correct(command) => command.id.clone(),
        }
    }

    /// The attempt number, if it is a reserve.
    pub fn attempt(&self) -> Option<u32> {
        match self.command.command.as_ref().unwrap() {
            Wire::Reserve(command) => Some(command.attempt),
            _ => None,
        }
    }

    pub fn is_release(&self) -> bool {
        matches!(self.command.command, Some(Wire::Release(_)))
    }

    /// The receipt of a ledger that accepts the command.
    pub fn receipt(&self) -> v1::Receipt {
        use v1::ReservationState as State;
        let (state, operation) = match self.command.command.as_ref().unwrap() {
            Wire::Reserve(_) if !self.start.is_empty() => (State::Started, Some(self.start.clone())),
            Wire::Reserve(_) | Wire::Renew(_) => (State::Reserved, None),
            Wire::Start(command) => (State::Started, Some(command.operation.clone())),
            Wire::Settle(command) => (State::Settled, Some(command.operation.clone())),
            Wire::Correct(command) => (State::Settled, Some(command.operation.clone())),
            Wire::Release(_) => (State::Released, None),
            Wire::ReportUnknown(command) => (State::UsageUnknown, Some(command.operation.clone())),
        };
        receipt(self.id(), state, operation)
    }

    pub async fn answer(&self) {
        let done = Done::Receipt(self.receipt());
        self.answer_with(v1::CommandAnswer { revision: 1, digest: None, outcome: Some(done) }).await;
    }

    /// Answers a reserve that should also start as a member does that only reserves.
    pub async fn answer_without_start(&self) {
        let done = Done::Receipt(receipt(self.id(), v1::ReservationState::Reserved, None));
        self.answer_with(v1::CommandAnswer { revision: 1, digest: None, outcome: Some(done) }).await;
    }

    pub async fn tombstone(&self) {
        let done = Done::Tombstone(v1::Tombstone { id: self.id() });
        self.answer_with(v1::CommandAnswer { revision: 1, digest: None, outcome: Some(done) }).await;
    }

    pub async fn answer_with(&self, answer: v1::CommandAnswer) {
        self.send(Outcome::Answer(answer)).await;
    }

    pub async fn refuse(&self, failure: Failure) {
        self.send(Outcome::Failure(failure.into())).await;
    }

    pub async fn send(&self, outcome: Outcome) {
        let correlation = self.command.correlation;
        let answer = v1::BatchAnswer { correlation, outcome: Some(outcome), quota: Vec::new() };
        let _ = self.answers.send(Ok(v1::BatchResponse { answers: vec![answer] })).await;
    }

    /// Ends the stream as a proxy or a dying process does: with a status without our error domain.
    pub async fn end_stream(&self) {
        let _ = self.answers.send(Err(Status::unavailable("connection reset"))).await;
    }
}

impl Member {
    /// Opens a stream. `messages` has the commands of each message, and the operations that they also start.
    fn open(
        &self,
        metadata: &MetadataMap,
        mut messages: impl Stream<Item = Vec<(v1::BatchCommand, String)>> + Send + Unpin + 'static,
    ) -> Result<ReceiverStream<Result<v1::BatchResponse, Status>>, Status> {
        let credential = metadata.get("authorization");
        let credential = credential.map(|value| value.to_str().unwrap().to_owned());
        *self.credential.lock().unwrap() = credential;
        if let Some(refusal) = self.refusal.lock().unwrap().clone() {
            return Err(refusal);
        }
        self.streams.fetch_add(1, Ordering::SeqCst);
        let (answers, stream_of_answers) = mpsc::channel(1_024);
        let received = self.received.clone();
        tokio::spawn(async move {
            let mut message = 0;
            while let Some(commands) = messages.next().await {
                message += 1;
                for (command, start) in commands {
                    let answers = answers.clone();
                    let _ = received.send(ReceivedCommand { command, start, message, answers });
                }
            }
        });
        Ok(ReceiverStream::new(stream_of_answers))
    }
}

#[tonic::async_trait]
impl Ledger for Member {
    async fn get_reservation(
        &self,
        _: Request<v1::GetReservationRequest>,
    ) -> Result<Response<v1::GetReservationResponse>, Status> {
        let receipt = self.reservation.lock().unwrap().clone();
        Ok(Response::new(v1::GetReservationResponse { revision: 1, receipt }))
    }
}

#[tonic::async_trait]
impl Members for Member {
    async fn list(
        &self,
        _: Request<v1::ListMembersRequest>,
    ) -> Result<Response<v1::ListMembersResponse>, Status> {
        Ok(Response::new(self.list.lock().unwrap().clone()))
    }
}

#[tonic::async_trait]
impl Plans for Member {
    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        let _ = self.published.send(Published { request: request.into_inner(), answer });
        let answer = answered.await.map_err(|_| Status::internal("the test forgot it"))?;
        answer.map(Response::new)
    }
    async fn list(
        &self,
        _: Request<v1::ListPlansRequest>,
    ) -> Result<Response<v1::ListPlansResponse>, Status> {
        let generation = self.record.lock().unwrap().generation;
        Ok(Response::new(v1::ListPlansResponse { generation, ..Default::default() }))
    }
    async fn set_tenant(
        &self,
        request: Request<v1::SetTenantRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        let request = request.into_inner();
        let mut published = self.record.lock().unwrap();
        if request.expected_generation != Some(published.generation) {
            return Err(Failure::new(ErrorReason::GenerationMismatch, "another generation").to_status());
        }
        published.generation += 1;
        published.record = request.record;
        let generation = published.generation;
        Ok(Response::new(v1::PublishResponse { revision: generation, generation, changed: true }))
    }
    async fn get_tenant(
        &self,
        request: Request<v1::GetTenantRequest>,
    ) -> Result<Response<v1::GetTenantResponse>, Status> {
        let PublishedRecord { generation, record } = self.record.lock().unwrap().clone();
        if record.is_none() {
            return Err(Failure::new(ErrorReason::NotFound, "there is no record").to_status());
        }
        let tenant = Some(v1::TenantEntry { tenant: request.into_inner().tenant, record });
        Ok(Response::new(v1::GetTenantResponse { generation, tenant, ..Default::default() }))
    }
    /// Three tenants, one a page. Each page has a later generation.
    async fn list_tenants(
        &self,
        request: Request<v1::ListTenantsRequest>,
    ) -> Result<Response<v1::ListTenantsResponse>, Status> {
        let page =
            request.into_inner().page.ok_or_else(|| Status::unimplemented("only pages are scripted"))?;
        let all = ["acme", "beta", "gamma"];
        let at = all.iter().take_while(|tenant| **tenant <= page.after.as_str()).count();
        let tenants = vec![v1::TenantEntry { tenant: all[at].into(), record: None }];
        let next = if at + 1 < all.len() { all[at].into() } else { String::new() };
        Ok(Response::new(v1::ListTenantsResponse { revision: 0, generation: at as u64 + 1, tenants, next }))
    }
}
