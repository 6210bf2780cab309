//! Messages between gateways and members, and what a member does with a request.

use holdfast_client::core::{Advice, Reply, advice};
use holdfast_client::limits::{ATTEMPT_TIMEOUT, CALL_DEADLINE};
use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::{Command, Request, Sender, Start};
use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::{ErrorReason, Failure, LeaderHint};

use super::World;
use super::actors::{Actor, Brought, Driver, Envelope, NextAction};
use super::cluster::{Origin, Owed, Proposal};
use super::program::operation_of;

/// How long an actor waits for the answer to an attempt, ms.
const ATTEMPT_MS: u64 = ATTEMPT_TIMEOUT.as_millis() as u64;

/// How long after sending a member may still accept a command, ms.
const DEADLINE_MS: u64 = CALL_DEADLINE.as_millis() as u64;

/// A message that is not delivered yet.
pub struct Message {
    origin: Origin,
    member: usize,
    body: Body,
}

#[derive(Clone)]
enum Body {
    Request { command: Command, deadline_ms: u64 },
    Answer { reply: Reply, brought: Option<Brought> },
}

impl World<'_> {
    /// Adds an actor and starts what it needs first.
    pub fn enter(&mut self, gateway: usize, driver: Driver, next: NextAction) {
        self.enter_as(Envelope::default(), gateway, driver, next);
    }

    /// The same for an actor whose commands have a sender or labels.
    pub fn enter_as(&mut self, envelope: Envelope, gateway: usize, driver: Driver, next: NextAction) {
        self.actors.push(Actor { envelope, ..Actor::new(gateway, driver) });
        self.follow(self.actors.len() - 1, next);
    }

    /// Starts what an actor needs next.
    pub fn follow(&mut self, actor: usize, next: NextAction) {
        match next {
            NextAction::Send => self.send(actor),
            NextAction::Pause(ms) => self.actors[actor].due_ms = Some(self.now_ms + ms.max(1)),
            NextAction::Idle => {}
            NextAction::Over => {
                self.actors[actor].over_ms = Some(self.now_ms);
                self.on_over(actor);
            }
        }
    }

    fn send(&mut self, actor_index: usize) {
        let gateway = self.actors[actor_index].gateway;
        let member = member_of(self.routes[gateway].pick());
        let command = match (&self.actors[actor_index].driver, self.actors[actor_index].outgoing()) {
            (Driver::Shard(call), _) => call.command.clone(),
            (Driver::Cheat(cheat), _) => cheat.call.command.clone(),
            (_, Some(outgoing)) => {
                if self.late_left > 0 {
                    self.sent.push((outgoing.clone(), self.actors[actor_index].envelope.clone()));
                }
                self.actors[actor_index].envelope.around(outgoing)
            }
            (_, None) => return,
        };
        let actor = &mut self.actors[actor_index];
        actor.serial += 1;
        let origin = Origin { actor: actor_index, serial: actor.serial };
        actor.waiting = Some((actor.serial, member));
        actor.due_ms = Some(self.now_ms + ATTEMPT_MS);
        self.log_step(|| format!("gateway {gateway} sends {} to member {member}", words(&command)));
        if self.cut[gateway][member] {
            self.report.counts.lost += 1;
            return;
        }
        // The member's deadline is later than the end of the gateway's timeout. So an attempt that the gateway has given up may
        // still take effect.
        let body = Body::Request { command, deadline_ms: self.now_ms + DEADLINE_MS };
        self.transmit(Message { origin, member, body });
    }

    /// Sends a message. It may be lost or delivered twice.
    fn transmit(&mut self, message: Message) {
        if !self.healed && self.choices.chance(self.fault_settings.loss_percent) {
            self.report.counts.lost += 1;
            self.log_step(|| format!("lost: {}", message.describe()));
            return;
        }
        if !self.healed && self.choices.chance(self.fault_settings.repeat_percent) {
            self.report.counts.repeated += 1;
            // A second copy of a reserve counts as another caller with the same id.
            if let Body::Request { command, .. } = &message.body
                && let Command::Reserve(reserve) = command
            {
                self.shared.push(reserve.id);
            }
            self.messages.push(Message { body: message.body.clone(), ..message });
        }
        self.messages.push(message);
    }

    /// Delays a message, perhaps until its sender no longer waits for the answer.
    pub fn hold_up(&mut self) {
        let which = self.choices.index(self.messages.len());
        let message = self.messages.swap_remove(which);
        let until_ms = self.now_ms + ATTEMPT_MS * u64::from(1 + self.choices.below(5));
        self.log_step(|| format!("held up: {}", message.describe()));
        self.held_up.push((until_ms, message));
    }

    /// Sends on the delayed messages that are due.
    pub fn go_on_with_held_up(&mut self) {
        let now_ms = self.now_ms;
        self.messages.extend(
            self.held_up.extract_if(.., |(until_ms, _)| *until_ms <= now_ms).map(|(_, message)| message),
        );
    }

    /// Delivers one message.
    pub fn deliver(&mut self, which: usize) {
        let Message { origin, member, body } = self.messages.swap_remove(which);
        match body {
            Body::Request { command, deadline_ms } => self.on_request(origin, member, command, deadline_ms),
            Body::Answer { reply, brought } => self.on_answer(origin, member, reply, brought),
        }
    }

    fn on_request(&mut self, origin: Origin, member_index: usize, command: Command, deadline_ms: u64) {
        let member = &self.cluster.members[member_index];
        if !member.leads {
            let leader = if member.cut { None } else { self.cluster.leader };
            let hint =
                leader.map(|leader| LeaderHint { node_id: leader as u64, address: format!("m{leader}:1") });
            return self.answer(origin, member_index, Reply::Failed(Failure::not_leader(hint)), None);
        }
        if deadline_ms <= self.now_ms {
            let late = Failure::new(ErrorReason::DroppedLate, "the deadline passed");
            return self.answer(origin, member_index, Reply::Failed(late), None);
        }
        if let Some(refusal) = self.refuse_fast(member_index, &command) {
            self.report.counts.refused_fast += 1;
            self.log_step(|| format!("member {member_index} refuses {} without an entry", words(&command)));
            return self.answer(origin, member_index, Reply::Failed(refusal), None);
        }
        if !self.healed && self.choices.chance(1) {
            let full = Failure::overloaded("queue");
            return self.answer(origin, member_index, Reply::Failed(full), None);
        }
        let start = self.start_with(origin, member_index, &command);
        let queue = &mut self.cluster.members[member_index].queue;
        queue.push(Proposal { command, origin: Some(origin) });
        queue.extend(start.map(|command| Proposal { command, origin: None }));
    }

    /// The start that a member adds to a reserve, if the caller wants it and the id is new. The caller gets the answer to the
    /// reserve, so it learns of the start only from a later command.
    fn start_with(&self, origin: Origin, member_index: usize, command: &Command) -> Option<Command> {
        let (Driver::Proxied(proxied), Command::Reserve(reserve)) =
            (&self.actors[origin.actor].driver, command)
        else {
            return None;
        };
        let member = &self.cluster.members[member_index];
        let id = reserve.id;
        let is_new = !member.has_under_way(id) && !member.book.knows(id) && !self.shared.contains(&id);
        (proxied.at_once && is_new).then(|| Command::Start(Start::new(id, operation_of(id))))
    }

    /// The refusal of a first attempt from the leader's applied state, without a log entry.
    fn refuse_fast(&self, member_index: usize, command: &Command) -> Option<Failure> {
        let Command::Reserve(reserve) = command else { return None };
        let member = &self.cluster.members[member_index];
        if reserve.attempt != 1 || member.has_under_way(reserve.id) {
            return None;
        }
        let (refusal, causes_event) = member.book.preview_command(command, member.clock_ms(self.now_ms))?;
        // A refusal that causes an event needs a log entry.
        (!causes_event).then(|| Failure::from(&refusal).at_revision(member.book.revision()))
    }

    /// Sends answers of a member.
    pub fn settle_owed(&mut self, member: usize, owed: Vec<Owed>) {
        for Owed { origin, answer, revision } in owed {
            let (reply, brought) = match &answer {
                Answer::Refused(refusal) => {
                    (Reply::Failed(Failure::from(refusal).at_revision(revision)), None)
                }
                _ => (Reply::Done, convert_answer(answer, revision)),
            };
            self.answer(origin, member, reply, brought);
        }
    }

    /// Answers the attempts that waited for a leader that stepped down: the outcome is unknown, or the command was never
    /// proposed.
    pub fn tell_fate(&mut self, member: usize, (lost, never_proposed): (Vec<Origin>, Vec<Origin>)) {
        for origin in lost {
            if self.choices.chance(50) {
                let unknown = Failure::new(ErrorReason::OutcomeUnknown, "leadership was lost");
                self.answer(origin, member, Reply::Failed(unknown), None);
            }
        }
        for origin in never_proposed {
            self.answer(origin, member, Reply::Failed(Failure::not_leader(None)), None);
        }
    }

    fn answer(&mut self, origin: Origin, member: usize, reply: Reply, brought: Option<Brought>) {
        let gateway = self.actors[origin.actor].gateway;
        if self.cut[gateway][member] || !self.actors[origin.actor].is_alive() {
            return;
        }
        self.transmit(Message { origin, member, body: Body::Answer { reply, brought } });
    }

    fn on_answer(&mut self, origin: Origin, member: usize, reply: Reply, brought: Option<Brought>) {
        let actor_index = origin.actor;
        let actor = &self.actors[actor_index];
        // Nobody waits for a second or late answer.
        if !actor.is_alive() || actor.waiting != Some((origin.serial, member)) {
            return;
        }
        if let (Driver::Cheat(cheat), Reply::Done) = (&mut self.actors[actor_index].driver, &reply)
            && std::mem::take(&mut cheat.loses_answer)
        {
            self.report.counts.lost += 1;
            return self.log_step(|| "lost: the answer to a report".to_owned());
        }
        self.on_reply(actor_index, member, reply, brought);
    }

    /// Ends the current attempt of an actor, with or without an answer.
    pub fn on_reply(&mut self, actor_index: usize, member: usize, reply: Reply, brought: Option<Brought>) {
        let gateway = self.actors[actor_index].gateway;
        let address = format!("m{member}:1");
        let routes = &mut self.routes[gateway];
        match advice(&reply) {
            Advice::Keep => routes.keep(&address),
            Advice::Leader(hint) => routes.follow(&address, &hint.address),
            Advice::Leave => routes.leave(&address),
        }
        self.log_step(|| format!("gateway {gateway} hears {}", describe_reply(&reply, brought.as_ref())));
        let unknown_before = self.actors[actor_index].life().and_then(|life| life.unknown_since_ms());
        let random = self.choices.spread();
        let id_before = self.actors[actor_index].reservation();
        let next = self.actors[actor_index].on_reply(self.now_ms, reply, brought, random);
        let id_after = self.actors[actor_index].reservation();
        if id_after != id_before {
            // An idempotency key found this reservation, so the caller that made it may end it too.
            self.shared.extend(id_after);
        }
        let unknown_after = self.actors[actor_index].life().and_then(|life| life.unknown_since_ms());
        if let (Some(since_ms), None) = (unknown_before, unknown_after) {
            self.report.unknown_ms.push(self.now_ms - since_ms);
        }
        self.follow(actor_index, next);
    }

    /// Wakes an actor: its pause is over, or its attempt got no answer in time.
    pub fn wake(&mut self, actor_index: usize) {
        match self.actors[actor_index].waiting {
            Some((_, member)) => {
                self.on_reply(actor_index, member, Reply::Lost("no answer in time".to_owned()), None);
            }
            None => {
                let next = self.actors[actor_index].resume(self.now_ms);
                self.follow(actor_index, next);
            }
        }
    }
}

impl Message {
    fn describe(&self) -> String {
        match &self.body {
            Body::Request { command, .. } => words(command),
            Body::Answer { reply, brought } => format!("answer {}", describe_reply(reply, brought.as_ref())),
        }
    }
}

fn member_of(address: &str) -> usize {
    address.trim_start_matches('m').split(':').next().and_then(|index| index.parse().ok()).unwrap_or(0)
}

fn convert_answer(answer: Answer, revision: u64) -> Option<Brought> {
    let done = match &answer {
        Answer::Reservation(receipt) => Done::Receipt(Box::new(receipt.as_ref().clone())),
        Answer::Tombstone { id } => Done::Tombstone(*id),
        Answer::Gateway(_) | Answer::Shard(_) => return Some(Brought::Shard(answer)),
        _ => return None,
    };
    Some(Brought::Decided(Decided { revision, digest: None, done, quota: Vec::new() }))
}

fn describe_request(request: &Request) -> String {
    let user = request.user.as_ref().map_or("nobody", |user| user.as_str());
    let amounts: Vec<_> = request.amounts.iter().map(|(unit, amount)| format!("{amount} {unit}")).collect();
    let model = request.model.as_ref().map_or(String::new(), |model| format!(" with {model}"));
    format!("{}/{user} on {}{model}: {}", request.tenant, request.route, amounts.join(", "))
}

/// A short description of a command.
pub fn words(command: &Command) -> String {
    let mut text = match command.sender() {
        Some(Sender::Gateway) => "its own ".to_owned(),
        Some(Sender::Caller(tenant)) => format!("{tenant}'s "),
        Some(Sender::Operator(_)) | None => String::new(),
    };
    text += &describe_content(command);
    let of_credential = &command.request_labels().of_credential;
    if !(command.labels().is_empty() && of_credential.is_empty()) {
        text += &format!(" [{}; of the credential: {of_credential}]", command.labels());
    }
    text.extend(command.options().key_only.then_some(", by its key alone"));
    text.extend(command.rate_tokens().map(|tokens| format!(", {tokens} on rates")));
    text.extend(command.other_names().iter().map(|name| format!(", also named {name}")));
    text
}

fn describe_content(command: &Command) -> String {
    match command {
        Command::Reserve(reserve) => {
            let key = reserve.key.as_ref().map_or(String::new(), |key| format!(" as {key}"));
            format!(
                "reserve {}{key} for {} (attempt {})",
                reserve.id,
                describe_request(&reserve.request),
                reserve.attempt
            )
        }
        Command::Report(report) => {
            let key = report.key.as_ref().map_or(String::new(), |key| format!(" as {key}"));
            format!("report {}{key} of {}", report.id, describe_request(&report.request))
        }
        Command::ResolveDispute(resolve) => format!("decide dispute {}: {:?}", resolve.id, resolve.verdict),
        Command::Reverse(it) => format!("reverse {} as {}: {:?}", it.booking.id, it.id, it.amounts),
        Command::Start(start) => format!("start {} as {}", start.id, start.operation),
        Command::Settle(settle) => {
            let amounts: Vec<_> =
                settle.actual.iter().map(|(unit, amount)| format!("{amount} {unit}")).collect();
            format!("settle {} as {} with {}", settle.id, settle.operation, amounts.join(", "))
        }
        Command::Release(release) => format!("release {}", release.id),
        Command::Renew(renew) => format!("renew {} for {} ms", renew.id, renew.extend_ms),
        Command::LowerHold(lower) => format!("lower {} to {:?}", lower.id, lower.amounts),
        Command::ReportUnknown(report) => format!("report {} unknown", report.id),
        Command::PublishPlan(publish) => {
            format!("publish, expecting generation {:?}:\n{}", publish.expected_generation, publish.document)
        }
        Command::SetTenant(set) => format!("set tenant {}: {:?}", set.tenant, set.record),
        Command::Unfreeze(unfreeze) => {
            format!("unfreeze {}", unfreeze.scope)
        }
        Command::RollBack(roll_back) => format!("roll back to generation {}", roll_back.to),
        Command::Adjust(adjust) => format!("adjust {}: {:?}", adjust.lineage, adjust.what),
        Command::Correct(correct) => format!("correct {}: {:?}", correct.id, correct.actual),
        Command::ResolveUnknown(resolve) => format!("resolve {}: {:?}", resolve.id, resolve.actual),
        Command::Freeze(freeze) => format!("freeze {}", freeze.scope),
        Command::SetAmount(set) => format!("set the amount of {} to {:?}", set.subject, set.amount),
        Command::SetTenantLabels(set) => format!("set the labels {:?} of {}", set.set, set.tenant),
        Command::RegisterGateway(register) => format!("register gateway {}", register.name),
        Command::IssueShard(issue) => format!("issue shard {}: {:?}", issue.id, issue.amounts),
        Command::CloseShard(close) => format!("close shard {}: {:?}", close.id, close.spent),
        Command::AddRuns(add) => format!("add {} runs", add.runs.len()),
        Command::ReportTraffic(report) => {
            format!("report {} of the traffic of {}", report.sequence, report.gateway)
        }
        other => format!("{other:?}"),
    }
}

fn describe_reply(reply: &Reply, brought: Option<&Brought>) -> String {
    match (reply, brought) {
        (Reply::Done, Some(Brought::Decided(Decided { revision, done, .. }))) => match done {
            Done::Receipt(receipt) => {
                format!("{} is {} at revision {revision}", receipt.id, receipt.state.as_str())
            }
            Done::Tombstone(id) => format!("{id} is a tombstone at revision {revision}"),
        },
        (Reply::Done, Some(Brought::Shard(Answer::Shard(shard)))) => {
            format!("shard {} is {} with {:?}", shard.id, shard.state.as_str(), shard.amounts)
        }
        (Reply::Done, _) => "done".to_owned(),
        (Reply::Failed(failure) | Reply::NotSent(failure), _) => failure.to_string(),
        (Reply::Lost(why), _) => format!("nothing: {why}"),
    }
}
