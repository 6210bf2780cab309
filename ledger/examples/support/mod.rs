//! Shared code of the memory measurements. Each of them uses a part of it.
#![allow(dead_code)]

pub mod live;

use std::error::Error;
use std::sync::Arc;

use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan, Request, Reserve};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Amounts, Book, Plan, ReservationId, Unit};

/// Three levels × two units, with limits that never refuse.
const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
limits:
  global-requests: { scope: global, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  global-tokens: { scope: global, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
  tenant-requests: { scope: tenant, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  tenant-tokens: { scope: tenant, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
  user-requests: { scope: tenant+user, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  user-tokens: { scope: tenant+user, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
";

const BEGIN_MS: u64 = 1_800_000_000_000;

/// A book under the newest rules version, with its time.
pub struct Run {
    pub book: Book,
    pub now_ms: u64,
    made: u128,
}

impl Run {
    /// A book with [`PLAN`].
    pub fn new() -> Result<Run, Box<dyn Error>> {
        Run::under_plan(PLAN)
    }

    /// A book with another plan.
    pub fn under_plan(document: &str) -> Result<Run, Box<dyn Error>> {
        let mut run = Run { book: Book::new(), now_ms: BEGIN_MS, made: 0 };
        run.apply(&[publish_document(document)?]);
        Ok(run)
    }

    pub fn apply(&mut self, commands: &[Command]) -> Vec<Answer> {
        let index = self.book.applied().0 + 1;
        let header = EntryHeader {
            index,
            term: 1,
            stamp_ms: self.now_ms,
            epoch_bounds: Vec::new(),
            // Only the first entry sets it.
            rules_version: Some(RULES_VERSION_MAX),
        };
        let answers = self.book.apply_entry(&header, commands);
        self.book.drain_effects();
        answers
    }

    /// A reserve with a new id.
    pub fn reserve(&mut self, request: Request) -> Reserve {
        self.made += 1;
        let id = ReservationId::from_parts(self.now_ms, self.made);
        Reserve::new(id, [7; 32], request)
    }

    /// Lets time pass, with the ticks that a leader proposes each minute.
    pub fn pass(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while self.now_ms < until_ms {
            self.now_ms = until_ms.min(self.now_ms + 60_000);
            while let Some(Answer::Ticked { more: true, .. }) = self.apply(&[Command::Tick]).first() {}
        }
    }
}

/// Publishes [`PLAN`] with another total for each limit of tokens.
pub fn publish(tokens: u64) -> Result<Command, Box<dyn Error>> {
    publish_document(&PLAN.replace("1000000000000000", &tokens.to_string()))
}

fn publish_document(document: &str) -> Result<Command, Box<dyn Error>> {
    let plan = Plan::parse(document).map_err(|errors| format!("{errors:?}"))?;
    Ok(Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: document.into(),
        plan: Arc::new(plan),
        actor: "example".parse()?,
    }))
}

/// The request of a user.
pub fn request(tenant: u64, user: u64) -> Result<Request, Box<dyn Error>> {
    Ok(Request {
        tenant: format!("tenant-{tenant}").parse()?,
        user: Some(format!("user-{user}").parse()?),
        route: "chat".parse()?,
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE.with(Unit::Tokens, 400),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    })
}

/// The number in the first argument, or a default.
pub fn count_from_arguments(otherwise: u64) -> Result<u64, Box<dyn Error>> {
    Ok(match std::env::args().nth(1) {
        Some(text) => text.parse()?,
        None => otherwise,
    })
}

/// Physical memory of the process as the kernel reports it, bytes.
pub fn resident_bytes() -> Result<u64, Box<dyn Error>> {
    let statm = std::fs::read_to_string("/proc/self/statm")?;
    let pages: u64 = statm.split_whitespace().nth(1).ok_or("statm has no second field")?.parse()?;
    Ok(pages * 4096)
}
