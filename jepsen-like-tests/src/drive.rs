//! Runs one client: gets calls from its session, makes them through a [`TestClient`], and records the results.

use std::future::Future;
use std::sync::Arc;

use holdfast_proto::Failure;
use parking_lot::Mutex;

use crate::codes;
use crate::history::{Answered, Call, Operation, Outcome, RefusalFacts};
use crate::workload::Session;

/// How one call ended.
#[derive(Clone, Debug)]
pub struct CallEnd {
    /// The outcome for the caller.
    pub outcome: Outcome,
    /// The error code.
    pub code: Option<String>,
    /// The revision in the answer.
    pub revision: Option<u64>,
    /// The contents of the answer.
    pub answered: Option<Answered>,
}

impl CallEnd {
    /// The call was answered.
    pub(crate) fn answered(revision: u64, answered: Answered) -> Self {
        CallEnd { outcome: Outcome::Ok, code: None, revision: Some(revision), answered: Some(answered) }
    }

    /// The call was refused or is malformed.
    pub(crate) fn rejected(failure: &Failure) -> Self {
        CallEnd {
            outcome: Outcome::Rejected,
            code: Some(failure.reason.to_string()),
            revision: failure.facts.revision,
            answered: Some(Answered::Refused(RefusalFacts::from(failure))),
        }
    }

    /// The call certainly has no effect.
    pub(crate) fn unavailable(failure: &Failure) -> Self {
        CallEnd {
            outcome: Outcome::Unavailable,
            code: Some(failure.reason.to_string()),
            revision: None,
            answered: None,
        }
    }

    /// The call may have an effect.
    pub(crate) fn unknown() -> Self {
        CallEnd {
            outcome: Outcome::Unknown,
            code: Some(codes::LOST.to_owned()),
            revision: None,
            answered: None,
        }
    }
}

/// A client's access to the cluster, on real or virtual time.
pub trait TestClient {
    /// Makes the call on the reservation `id`. Retries with the same id until its own deadline.
    fn call(&mut self, id: &str, call: &Call) -> impl Future<Output = CallEnd>;
    /// Waits after a call that failed.
    fn pause(&mut self) -> impl Future<Output = ()>;
    /// Waits between two calls, to reduce the number of calls. By default it does not wait.
    fn think(&mut self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
    /// Microseconds since the start of the run, on the clock that all clients share.
    fn now_us(&self) -> u64;
    /// Milliseconds since the Unix epoch, for new ids.
    fn wall_ms(&self) -> u64;
}

/// Records the operations of all clients in the order in which they returned.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<Vec<Operation>>>);

impl Recorder {
    /// Records an operation.
    pub fn push(&self, operation: Operation) {
        self.0.lock().push(operation);
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.0.lock().len()
    }

    /// Whether there are no operations yet.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Takes all operations.
    pub fn take(&self) -> Vec<Operation> {
        std::mem::take(&mut self.0.lock())
    }

    /// Calls `look` with all operations.
    pub fn read<T>(&self, look: impl FnOnce(&[Operation]) -> T) -> T {
        look(&self.0.lock())
    }
}

/// Makes one call and records it.
pub async fn call_once<D: TestClient>(
    client: u32,
    test_client: &mut D,
    recorder: &Recorder,
    id: String,
    call: Call,
) -> Operation {
    let invoked_us = test_client.now_us();
    let ended = test_client.call(&id, &call).await;
    let operation = Operation {
        client,
        id,
        call,
        invoked_us,
        returned_us: Some(test_client.now_us()),
        outcome: ended.outcome,
        code: ended.code,
        revision: ended.revision,
        digest: None,
        answered: ended.answered,
    };
    recorder.push(operation.clone());
    operation
}

/// Runs a session until it has no more calls. From when `is_winding_down` is true, it starts no new reservations. If `is_over` is
/// true, it ends at once, with reservations still open.
pub async fn drive<D: TestClient>(
    client: u32,
    mut session: Session,
    mut test_client: D,
    recorder: Recorder,
    is_winding_down: impl Fn() -> bool,
    is_over: impl Fn() -> bool,
) {
    loop {
        if is_winding_down() {
            session.wind_down();
        }
        if is_over() {
            return;
        }
        let Some((id, call)) = session.next_call(test_client.wall_ms()) else { return };
        let operation = call_once(client, &mut test_client, &recorder, id, call).await;
        session.observe(&operation);
        if matches!(operation.outcome, Outcome::Unavailable | Outcome::Unknown | Outcome::Rejected) {
            test_client.pause().await;
        }
        test_client.think().await;
    }
}
