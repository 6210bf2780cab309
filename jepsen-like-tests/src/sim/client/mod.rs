//! A client of the simulated cluster: the client crate's logic over a lossy network.

mod lookout;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::core::{self, Advice, Kind, Reply, Routes, Step, Verdict};
use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::capacity::Wait;
use holdfast_ledger::command::{Command, PublishPlan};
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::{Plan, ReservationId};
use holdfast_node::propose::Decision;
use holdfast_node::testing::cluster::{SimNode, client_address_of};
use holdfast_proto::{ErrorReason, Failure};
use holdfast_sim_runtime::SimInstant;
use openraft_rt::{AsyncRuntime, Instant, Select2};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use self::lookout::{Path, SimLookout};
use super::Sim;
use super::convert::{failure_of, failure_of_read};
use super::world::World;
use crate::convert::build_sent_command;
use crate::drive::{CallEnd, TestClient};
use crate::history::{Answered, Call, ReceiptFacts};

/// Longest wait for a sign of life during an attempt.
const ATTEMPT: Duration = Duration::from_millis(800);

/// The answer to a call.
#[derive(Clone, Debug)]
struct Payload {
    revision: u64,
    answered: Answered,
}

/// The first client's id on the network. Nodes have lower ids.
pub const CLIENTS_FROM: u64 = 100;

/// The node with this address for clients.
fn node_at(address: &str) -> Option<u64> {
    address.strip_prefix("client-")?.split(':').next()?.parse().ok()
}

/// A client of the simulated cluster.
pub struct SimClient {
    world: World,
    routes: Routes,
    lookout: SimLookout,
    rng: ChaCha8Rng,
    timeout_ms: u64,
    /// The option to wait in line for a limit. It is sent with each reserve.
    pub(super) wait: Option<Wait>,
    /// The refusal of its last call.
    pub(super) refusal: Option<Failure>,
}

enum Request {
    Command(Box<Command>),
    Read(Option<ReservationId>),
}

impl SimClient {
    /// A client whose calls, with all retries, take at most `timeout_ms`.
    pub fn new(world: World, client: u32, mut rng: ChaCha8Rng, timeout_ms: u64) -> Self {
        let members = world.nodes().into_iter().map(client_address_of).collect();
        let routes = Routes::new(members, rng.random());
        let lookout = SimLookout::new(world.clone(), CLIENTS_FROM + u64::from(client));
        SimClient { world, routes, lookout, rng, timeout_ms, wait: None, refusal: None }
    }

    /// A client that starts at one member, and follows its hints to the leader.
    pub fn at(world: World, client: u32, rng: ChaCha8Rng, timeout_ms: u64, node: u64) -> Self {
        SimClient {
            routes: Routes::new(vec![client_address_of(node)], 0),
            ..SimClient::new(world, client, rng, timeout_ms)
        }
    }

    fn request(&self, id: &str, call: &Call, attempt: u32) -> Result<Request, Failure> {
        let invalid = |problem: String| Failure::new(ErrorReason::Invalid, problem);
        match call {
            Call::Get => Ok(Request::Read(id.parse().ok())),
            Call::Publish { document } => {
                let plan = Plan::parse(document).map_err(|problems| invalid(format!("{problems:?}")))?;
                let actor = ActorName::new("harness").map_err(|error| invalid(error.to_string()))?;
                let expected_generation = None;
                let document = document.as_str().into();
                let publish =
                    PublishPlan { expected_generation, force: false, document, plan: Arc::new(plan), actor };
                Ok(Request::Command(Box::new(Command::PublishPlan(publish))))
            }
            _ => match build_sent_command(id, call, attempt, self.wait)
                .map_err(|error| invalid(error.to_string()))?
            {
                Some(command) => Ok(Request::Command(Box::new(command))),
                None => Err(invalid("not a command".into())),
            },
        }
    }

    /// Makes one attempt at one member. It ends early if that member is silent and another one leads. A repeatable
    /// command may wait until `call_deadline`, as long as the member confirms that it leads.
    async fn attempt(
        &mut self,
        request: Request,
        kind: Kind,
        member: &str,
        call_deadline: SimInstant,
    ) -> (Reply, Option<Payload>) {
        let Some(path) = self.lookout.find_path(member) else {
            return (Reply::NotSent(Failure::new(ErrorReason::Unreachable, "no connection")), None);
        };
        let usual_end = SimInstant::now() + ATTEMPT;
        let deadline = match kind {
            Kind::Once | Kind::Read => usual_end,
            _ => usual_end.max(call_deadline),
        };
        let sending = self.send(request, path, deadline);
        if kind == Kind::Once {
            return sending.await;
        }
        match Sim::select2(sending, self.lookout.watch_silence(self.routes.members(), member, ATTEMPT)).await
        {
            Select2::First(ended) => ended,
            Select2::Second(None) => (Reply::Lost("no answer in time".into()), None),
            Select2::Second(Some(leader)) => {
                self.routes.follow(member, &leader);
                (Reply::Lost(format!("{leader} leads now")), None)
            }
        }
    }

    async fn send(&self, request: Request, path: Path, deadline: SimInstant) -> (Reply, Option<Payload>) {
        let node = path.node;
        // `life` identifies this start of the node, so that a restart during the call is noticed.
        let Some((life, handle)) = self.world.handle(node) else {
            // The node is down, so the connection is refused.
            Sim::sleep(Duration::from_millis(1)).await;
            return (Reply::NotSent(Failure::new(ErrorReason::NoLeader, "connection refused")), None);
        };

        // A delay of `None` means that the network loses the message.
        let (request_delay, answer_delay) = path.draw(&self.world);
        let Some(request_delay) = request_delay else {
            Sim::sleep(ATTEMPT).await;
            return (Reply::Lost("no answer in time".into()), None);
        };
        let world = self.world.clone();
        // The node's machine handles the call, so a paused node does not.
        let handler = Sim::spawn(self.world.machine(node).run(async move {
            Sim::sleep(request_delay).await;
            if world.life(node) != Some(life) {
                return None;
            }
            let result = match request {
                Request::Command(command) => propose(&handle, *command, deadline).await,
                Request::Read(id) => read(&handle, id, deadline).await,
            };
            // A dead node sends no answer.
            (world.life(node) == Some(life)).then_some(result)
        }));

        // The node handles the request even if its answer is lost.
        let Some(answer_delay) = answer_delay else {
            Sim::sleep(ATTEMPT).await;
            return (Reply::Lost("no answer in time".into()), None);
        };
        match Sim::timeout_at(deadline, handler).await {
            Ok(Ok(Some(result))) => {
                Sim::sleep(answer_delay).await;
                match result {
                    Ok(payload) => (Reply::Done, Some(payload)),
                    Err(failure) => (Reply::Failed(failure), None),
                }
            }
            Ok(Ok(None)) => {
                // The node died, so the connection broke.
                (Reply::Lost("the connection broke".into()), None)
            }
            Ok(Err(_)) | Err(_) => (Reply::Lost("no answer in time".into()), None),
        }
    }

    /// Gives the client the present members if all that it knows were replaced. A real client asks for the members regularly.
    fn follow_replacements(&mut self) {
        let present = self.world.nodes();
        if !self
            .routes
            .members()
            .iter()
            .filter_map(|address| node_at(address))
            .any(|node| present.contains(&node))
        {
            self.routes.learn(present.into_iter().map(client_address_of));
        }
    }

    fn learn(&mut self, member: &str, reply: &Reply) {
        if matches!(reply, Reply::NotSent(_)) {
            self.follow_replacements();
        }
        match core::advice(reply) {
            Advice::Keep => self.routes.keep(member),
            Advice::Leader(leader) => {
                self.routes.follow(member, &leader.address);
                self.lookout.note_leader(member, leader);
            }
            Advice::Leave => self.routes.leave(member),
        }
    }

    fn now_ms(&self) -> u64 {
        self.world.now_us() / 1000
    }
}

type Handle = SimNode<Sim>;

async fn propose(handle: &Handle, command: Command, deadline: SimInstant) -> Result<Payload, Failure> {
    let Decision { refused, proposed } = handle.decide(&[command], deadline).await;
    if let Some((_, refused)) = refused.first() {
        let failure = Failure::from(&refused.refusal).at_revision(refused.revision);
        return Err(failure.unlogged_at(refused.at_ms));
    }
    let nothing =
        || Failure::new(ErrorReason::NodeFailed, "the node neither refused nor proposed the command");
    let answered = proposed.ok_or_else(nothing)?.map_err(|error| failure_of(&error))?;
    let revision = answered.first_revision;
    let answer = &answered.answers[0];
    if let Answer::Refused(refusal) = answer {
        return Err(Failure::from(refusal).at_revision(revision));
    }
    match Answered::of(answer) {
        Some(answered) => Ok(Payload { revision, answered }),
        None => Err(Failure::new(ErrorReason::Unsupported, format!("{answer:?}"))),
    }
}

async fn read(handle: &Handle, id: Option<ReservationId>, deadline: SimInstant) -> Result<Payload, Failure> {
    let at_ms = handle.now_ms();
    let (revision, receipt) = handle
        .read(deadline, |book| (book.revision(), id.and_then(|id| book.reservation(id, at_ms))))
        .await
        .map_err(|error| failure_of_read(&error))?;
    match receipt {
        Some(receipt) => {
            Ok(Payload { revision, answered: Answered::Receipt(Box::new(ReceiptFacts::of(&receipt))) })
        }
        None => Err(Failure::from(&Refusal::NotFound).at_revision(revision)),
    }
}

impl TestClient for SimClient {
    async fn call(&mut self, id: &str, call: &Call) -> CallEnd {
        let kind = match call {
            Call::Reserve { .. } => Kind::Reserve,
            Call::Get => Kind::Read,
            Call::Publish { .. } => Kind::Once,
            _ => Kind::Repeatable,
        };
        let mut state = core::Call::new(kind, self.now_ms() + self.timeout_ms);
        let deadline = SimInstant::now() + Duration::from_millis(self.timeout_ms);
        let mut step = state.resume(self.now_ms());
        let mut payload = None;
        loop {
            let request = match &step {
                Step::Send { attempt } => self.request(id, call, *attempt),
                Step::Close => self.request(id, &Call::Release, 1),
                Step::Pause { ms } => {
                    Sim::sleep(Duration::from_millis(*ms)).await;
                    step = state.resume(self.now_ms());
                    continue;
                }
                Step::End(verdict) => {
                    self.refusal =
                        if let Verdict::Rejected(failure) = verdict { Some(failure.clone()) } else { None };
                    return to_call_end(verdict.clone(), payload);
                }
            };
            let member = self.routes.pick().to_owned();
            let (reply, answer) = match request {
                Ok(request) => self.attempt(request, kind, &member, deadline).await,
                Err(failure) => (Reply::Failed(failure), None),
            };
            self.learn(&member, &reply);
            payload = answer;
            step = state.on_reply(self.now_ms(), reply, self.rng.random());
        }
    }

    fn pause(&mut self) -> impl Future<Output = ()> {
        Sim::sleep(Duration::from_millis(self.rng.random_range(5..50)))
    }

    /// Pauses between calls, since calls take most of the real time of a simulation. A few hundred calls per virtual second are
    /// enough to have some in progress at every fault.
    fn think(&mut self) -> impl Future<Output = ()> {
        Sim::sleep(Duration::from_millis(self.rng.random_range(2..40)))
    }

    fn now_us(&self) -> u64 {
        self.world.now_us()
    }

    fn wall_ms(&self) -> u64 {
        self.world.clock(1).true_ms()
    }
}

fn to_call_end(verdict: Verdict, payload: Option<Payload>) -> CallEnd {
    match (verdict, payload) {
        (Verdict::Done, Some(Payload { revision, answered })) => CallEnd::answered(revision, answered),
        (Verdict::Rejected(failure) | Verdict::Invalid(failure), _) => CallEnd::rejected(&failure),
        (Verdict::Unavailable(failure), _) => CallEnd::unavailable(&failure),
        (Verdict::Unknown(_), _) | (Verdict::Done, None) => CallEnd::unknown(),
    }
}
