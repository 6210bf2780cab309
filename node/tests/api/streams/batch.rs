//! The batched stream.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_proto::limits::MESSAGE_PARTS_MAX;
use holdfast_proto::v1::batch_command::Command;
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::client::*;
use crate::cluster::{Cluster, eventually};

/// The client's side of a batched stream.
pub struct Stream {
    pub send: mpsc::Sender<v1::BatchRequest>,
    pub answers: tonic::Streaming<v1::BatchResponse>,
}

impl Stream {
    pub async fn open(channel: Channel) -> Stream {
        let (send, receive) = mpsc::channel(64);
        let answers = Ledger::new(channel).batch(ReceiverStream::new(receive)).await.unwrap().into_inner();
        Stream { send, answers }
    }

    pub async fn say(&self, commands: Vec<v1::BatchCommand>) {
        self.send.send(v1::BatchRequest { commands }).await.unwrap();
    }

    /// The next `count` answers by correlation, and the number of their messages.
    pub async fn hear(&mut self, count: usize) -> (BTreeMap<u64, v1::batch_answer::Outcome>, usize) {
        let (mut heard, mut messages) = (BTreeMap::new(), 0);
        while heard.len() < count {
            let message = self.answers.message().await.unwrap().expect("the stream ended early");
            messages += 1;
            for answer in message.answers {
                let twice = heard.insert(answer.correlation, answer.outcome.unwrap());
                assert!(twice.is_none(), "two answers for {}", answer.correlation);
            }
        }
        (heard, messages)
    }
}

pub fn command(correlation: u64, command: Command) -> v1::BatchCommand {
    v1::BatchCommand { correlation, command: Some(command), ..v1::BatchCommand::default() }
}

pub fn failed(outcome: &v1::batch_answer::Outcome) -> Failure {
    match outcome {
        v1::batch_answer::Outcome::Failure(failure) => Failure::try_from(failure.clone()).unwrap(),
        v1::batch_answer::Outcome::Answer(answer) => panic!("was answered: {answer:?}"),
    }
}

fn answered(outcome: &v1::batch_answer::Outcome) -> &v1::CommandAnswer {
    match outcome {
        v1::batch_answer::Outcome::Answer(answer) => answer,
        v1::batch_answer::Outcome::Failure(failure) => panic!("failed: {failure:?}"),
    }
}

async fn with_plan() -> (Cluster, Channel) {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), PLAN).await;
    (cluster, channel)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_messages_commands_are_answered_together_each_by_its_number() {
    let (_cluster, channel) = with_plan().await;
    let mut stream = Stream::open(channel).await;
    let releases = |from: u64| -> Vec<_> {
        (from..from + 500).map(|n| command(n, Command::Release(v1::ReleaseRequest { id: id() }))).collect()
    };
    stream.say(releases(0)).await;
    stream.say(releases(500)).await;
    let (heard, messages) = stream.hear(1_000).await;
    assert!(messages <= 2, "{messages} messages for two");
    let revisions: Vec<_> = heard.values().map(|outcome| answered(outcome).revision).collect();
    // The book applied the commands in the order in which they were sent. Each has its own revision.
    assert!(revisions.windows(2).all(|pair| pair[0] < pair[1]), "{revisions:?}");
    drop(stream.send);
    assert!(stream.answers.message().await.unwrap().is_none(), "it ends when the client has said all");
}

/// Each receipt has 32 legs with long names, so that all answers together are larger than the largest message.
#[tokio::test(flavor = "multi_thread")]
async fn large_answers_come_in_several_messages() {
    let limit = |n| {
        format!("  l{n:0127}: {{ scope: tenant, unit: tokens, period: {{ limit: 9999, every: day }} }}\n")
    };
    let limits: String = (0..32).map(limit).collect();
    let plan = format!("schema: admissionBudget.v1\nroutes:\n  - name: chat.generate\nlimits:\n{limits}");
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), &plan).await;
    let mut stream = Stream::open(channel).await;
    let ids: Vec<_> = (0..1_024).map(|_| id()).collect();
    let say = async |stream: &Stream, want_quota: bool, what: &dyn Fn(&str) -> Command| {
        let batched = |(id, n): (&String, u64)| v1::BatchCommand { want_quota, ..command(n, what(id)) };
        let commands = ids.iter().zip(0..).map(batched);
        stream.say(commands.map(|one| v1::BatchCommand { deadline_ms: 60_000, ..one }).collect()).await;
    };
    say(&stream, true, &|id| Command::Reserve(reserve(id, "acme", 1))).await;
    let (reserved, _) = stream.hear(1_024).await;
    // Starts cost little, so one log entry has them all.
    say(&stream, false, &|id| Command::Start(start(id, "op"))).await;
    let (started, messages) = stream.hear(1_024).await;
    for outcome in reserved.values().chain(started.values()) {
        drop(receipt(answered(outcome).clone()));
    }
    assert!(messages >= 2, "{messages} messages");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_fails_by_itself_and_the_rest_goes_on() {
    let (_cluster, channel) = with_plan().await;
    let mut stream = Stream::open(channel).await;
    let good = id();
    let mut with_digest = command(3, Command::Release(v1::ReleaseRequest { id: id() }));
    with_digest.want_digest = true;
    stream
        .say(vec![
            command(1, Command::Reserve(reserve(&good, "acme", 10))),
            command(2, Command::Reserve(reserve("nonsense", "acme", 10))),
            with_digest,
            v1::BatchCommand { correlation: 4, ..v1::BatchCommand::default() },
            command(5, Command::Start(start(&good, "op"))),
            command(6, Command::Settle(settle(&good, "another", 1))),
        ])
        .await;
    let (heard, _) = stream.hear(6).await;
    assert_eq!(receipt(answered(&heard[&1]).clone()).state(), v1::ReservationState::Reserved);
    assert_eq!(failed(&heard[&2]).facts.violations[0].field, "reserve.id");
    let digest = answered(&heard[&3]).digest.clone().unwrap();
    assert!(digest.digest.len() == 16 && digest.revision >= answered(&heard[&3]).revision);
    assert_eq!(failed(&heard[&4]).facts.violations[0].field, "command");
    assert_eq!(receipt(answered(&heard[&5]).clone()).state(), v1::ReservationState::Started);
    let conflict = failed(&heard[&6]);
    assert_eq!(conflict.reason, ErrorReason::Conflict);
    assert!(conflict.facts.revision.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_commands_or_bytes_are_refused() {
    let (_cluster, channel) = with_plan().await;
    let mut stream = Stream::open(channel.clone()).await;
    let release = |n| command(n, Command::Release(v1::ReleaseRequest { id: id() }));
    stream.say((0..1_025).map(release).collect()).await;
    let (heard, _) = stream.hear(1_025).await;
    assert!(heard.values().all(|outcome| failed(outcome).reason == ErrorReason::Invalid));
    // The stream still works. A message that cannot be read ends it.
    stream.say(vec![release(1)]).await;
    stream.hear(1).await;
    let mut huge = reserve(&id(), "acme", 1);
    huge.id = "x".repeat(5 << 20);
    stream.say(vec![command(2, Command::Reserve(huge))]).await;
    let ended = end_of(stream).await;
    assert_eq!((ended.reason, ended.facts.violations[0].field.as_str()), (ErrorReason::Invalid, "message"));
    // The member counts commands before it decodes them, since an empty one takes 2 bytes and far more as a struct.
    let stream = Stream::open(channel).await;
    stream.say(vec![v1::BatchCommand::default(); MESSAGE_PARTS_MAX + 1]).await;
    let ended = end_of(stream).await;
    assert_eq!(ended.reason, ErrorReason::Invalid);
    assert!(ended.facts.violations[0].problem.contains("has more than 4096 parts"), "{ended}");
}

/// The failure that ends a stream.
async fn end_of(mut stream: Stream) -> Failure {
    loop {
        match stream.answers.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream ended without a word"),
            Err(status) => return failure(&status),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_whose_time_is_up_is_dropped_before_it_is_proposed_and_never_after() {
    // Only one entry may be under way, and the leader keeps leading for a while without the others. So the first command
    // stays under way without a decision, and the second one waits behind it.
    let mut cluster = Cluster::found(3, |config| {
        config.queue.entries_under_way_max = 1;
        config.raft.election_ms_min = 4_000;
        config.raft.election_ms_max = 5_000;
    });
    let release = |n, id: &str, deadline_ms| v1::BatchCommand {
        deadline_ms,
        ..command(n, Command::Release(v1::ReleaseRequest { id: id.into() }))
    };
    // On a busy machine, the leader may step down before the others have stopped. Then the test tries again.
    let (mut stream, others) = loop {
        let leader = cluster.leader().await;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        let stream = Stream::open(cluster.channel(leader)).await;
        cluster.stop_all(&others);
        stream.say(vec![release(1, &id(), 1_500)]).await;
        // Raft has the command when the log is longer than its committed part.
        let under_way = eventually("the first command is under way", async || {
            let mut members = v1::members_client::MembersClient::new(cluster.channel(leader));
            let status = members.status(v1::StatusRequest { only_this: true }).await.ok()?.into_inner();
            (status.members[0].last_index > status.members[0].committed_index).then_some(())
        });
        if tokio::time::timeout(Duration::from_secs(3), under_way).await.is_ok() {
            break (stream, others);
        }
        for other in others {
            cluster.start(other);
        }
    };
    let second = id();
    stream.say(vec![release(2, &second, 200)]).await;
    let (heard, _) = stream.hear(1).await;
    assert_eq!(failed(&heard[&2]).reason, ErrorReason::DroppedLate);
    let (heard, _) = stream.hear(1).await;
    let unknown = failed(&heard[&1]).reason;
    assert!(!unknown.has_no_side_effects(), "{unknown} says more than anybody knows");

    for other in others {
        cluster.start(other);
    }
    let leader = cluster.leader().await;
    let mut ledger = Ledger::new(cluster.channel(leader));
    // If the second command had been proposed, its tombstone would refuse this reserve with WRONG_STATE.
    publish(cluster.channel(leader), PLAN).await;
    receipt(ledger.reserve(reserve(&second, "acme", 1)).await.unwrap().into_inner());
}
