//! A ledger in memory, for tests. It runs the real client and the real book. They talk gRPC through an in-memory pipe
//! and use Tokio's clock.

mod book;
mod calls;
mod server;
mod shards;

use std::fmt;
use std::sync::Arc;

use holdfast_proto::ledger::Book;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::book::ClockedBook;
use super::limiter::Limiter;
use super::options::{LimiterError, LimiterOptions};
use crate::Client;
use crate::admission::engine::Accounting;
use crate::admission::engine::journal::Journal;

/// Only a name: nothing connects to it.
const ADDRESS: &str = "127.0.0.1:0";

/// A handle of a ledger in memory.
#[derive(Clone)]
pub struct MemoryLedger {
    book: Arc<Mutex<ClockedBook>>,
    condition: watch::Sender<Condition>,
}

/// How the ledger treats its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Healthy,
    /// Calls wait until the condition changes.
    Late,
    /// Commands on reservations are refused for overload.
    Busy,
    /// Connections are closed and refused.
    Away,
}

impl Limiter {
    /// A limiter for tests, with a ledger of its own in memory. `plan` is the YAML text of a plan. It needs the feature `test-util`.
    ///
    /// The rules are those of a real cluster, but it uses no socket, file or thread, and it forgets every budget when it is dropped. Its
    /// time begins on 2030-01-01 at 00:00 UTC and follows Tokio's clock, so a test can pause and advance it. Its [client](Limiter::client)
    /// serves reservations, reports, quotas and events, but not the calls of operators.
    ///
    /// # Errors
    /// The plan is invalid.
    pub async fn in_memory(plan: &str) -> Result<Limiter, LimiterError> {
        let limiter = MemoryLedger::new(plan)?.open_limiter(|_| {})?;
        limiter.0.admission.wait_for_policy().await;
        Ok(limiter)
    }
}

impl MemoryLedger {
    pub fn new(plan: &str) -> Result<MemoryLedger, LimiterError> {
        let book = ClockedBook::new(plan)
            .map_err(|why| LimiterError::Invalid(format!("the plan is invalid: {why}")))?;
        Ok(MemoryLedger {
            book: Arc::new(Mutex::new(book)),
            condition: watch::Sender::new(Condition::Healthy),
        })
    }

    /// Opens a limiter on this ledger. Its `data_dir` is not used.
    pub fn open_limiter(&self, adjust: impl FnOnce(&mut LimiterOptions)) -> Result<Limiter, LimiterError> {
        let mut options = LimiterOptions::new("in-memory", "unused");
        adjust(&mut options);
        let estimator = options.estimator.clone();
        let client = Client::builder([ADDRESS]).build(Some(Arc::new(self.clone())));
        let client = client.map_err(|error| LimiterError::Invalid(error.to_string()))?;
        let accounting =
            Accounting::new(&options.into_settings()?, client, Arc::default(), Journal::without_file(), &[]);
        Ok(Limiter::start(accounting, estimator))
    }

    pub fn set_condition(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }

    /// Reads the book, whatever the condition is. `read` also gets the time.
    pub fn read<T>(&self, read: impl FnOnce(&Book, u64) -> T) -> T {
        let mut book = self.book.lock();
        book.serve_timers();
        read(&book.book, book.now_ms())
    }
}

impl fmt::Debug for MemoryLedger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemoryLedger").field(&*self.condition.borrow()).finish()
    }
}
